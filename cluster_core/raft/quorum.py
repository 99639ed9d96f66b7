"""Raft quorums: majorities of simple and joint configurations (§5, D §4.3).

Commit indexes, votes, ReadIndex rounds and CheckQuorum are all counted here, so "majority" is
defined in one place.
"""

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from enum import Enum
from typing import Final

from cluster_core.common.types import ReplicaId

__all__ = ["UNKNOWN", "Configuration", "VoteResult"]


class VoteResult(Enum):
    """The state of an election."""

    PENDING = "pending"
    WON = "won"
    LOST = "lost"


@dataclass(frozen=True, slots=True)
class Configuration:
    """The members of a group. All tuples are sorted and free of duplicates.

    During joint consensus (D §4.3), ``outgoing`` holds the old voters, and every decision needs a
    majority of both sets; otherwise it is empty. Learners receive the log but do not vote. A
    learner that is also in ``outgoing`` is being demoted.

    The empty configuration is :data:`UNKNOWN`. A joining replica has it until it receives one.
    """

    voters: tuple[ReplicaId, ...]
    outgoing: tuple[ReplicaId, ...] = ()
    learners: tuple[ReplicaId, ...] = ()

    def __post_init__(self) -> None:
        """Raise ValueError if invalid. Configurations also arrive from the network."""
        if not self.voters and (self.outgoing or self.learners):
            raise ValueError("a group has a voter")
        if any(
            list(ids) != sorted(set(ids)) for ids in (self.voters, self.outgoing, self.learners)
        ):
            raise ValueError("members are sorted, and each is there once")
        if 0 in self.members or set(self.learners) & set(self.voters):
            raise ValueError("replica id 0 is reserved, and a voter cannot also be a learner")

    @classmethod
    def of(cls, voters: Iterable[ReplicaId], learners: Iterable[ReplicaId] = ()) -> Configuration:
        """The configuration with these members, in any order."""
        voters = set(voters)
        if not voters:
            raise ValueError("a group has a voter")
        return cls(tuple(sorted(set(voters))), (), tuple(sorted(set(learners))))

    @property
    def is_joint(self) -> bool:
        return bool(self.outgoing)

    @property
    def members(self) -> tuple[ReplicaId, ...]:
        """All voters and learners, sorted."""
        return tuple(sorted({*self.voters, *self.outgoing, *self.learners}))

    def is_voter(self, replica: ReplicaId) -> bool:
        return replica in self.voters or replica in self.outgoing

    def committed(self, acked: Callable[[ReplicaId], int]) -> int:
        """The highest number that a quorum has acknowledged; ``acked`` gives each voter's own."""
        number = _majority_number(self.voters, acked)
        if self.outgoing:
            number = min(number, _majority_number(self.outgoing, acked))
        return number

    def vote_result(self, votes: Mapping[ReplicaId, bool]) -> VoteResult:
        """Tally ``votes``. Voters that are missing from it have not responded yet."""
        result = _majority_result(self.voters, votes)
        if not self.outgoing or result is VoteResult.LOST:
            return result
        other = _majority_result(self.outgoing, votes)
        return other if result is VoteResult.WON or other is VoteResult.LOST else result


UNKNOWN: Final = Configuration(())
"""The empty configuration. It has no quorum, and a replica that has it never campaigns."""


def _majority_number(voters: tuple[ReplicaId, ...], acked: Callable[[ReplicaId], int]) -> int:
    numbers = sorted([acked(voter) for voter in voters])
    # A majority has acknowledged everything up to the lower median: of 3 the second, of 4 the
    # second lowest (three are at or above it).
    return numbers[(len(numbers) - 1) // 2]


def _majority_result(voters: tuple[ReplicaId, ...], votes: Mapping[ReplicaId, bool]) -> VoteResult:
    granted = rejected = 0
    for voter in voters:
        vote = votes.get(voter)
        if vote is True:
            granted += 1
        elif vote is False:
            rejected += 1
    majority = len(voters) // 2 + 1
    if granted >= majority:
        return VoteResult.WON
    if len(voters) - rejected < majority:
        return VoteResult.LOST
    return VoteResult.PENDING
