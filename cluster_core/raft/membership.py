"""Raft membership changes: single-server changes and joint consensus (§6, D §4).

**A configuration takes effect when it is appended**, committed or not, as in the paper, and is
reverted if its entry is overwritten. The log alone thus determines it, and the host can neither
miss nor repeat a change. etcd waits until the entry is applied. That is safe there because etcd
persists the commit index with later entries. Here the commit index is not durable: a restarted
replica may have two changes in its log and know neither to be committed. Under the configuration
before both, it could be elected by a majority disjoint from a majority of the new one.

**One change at a time** (§6, D §4.1). A change is accepted only when the previous one is applied
and complete, and the leader has committed an entry of its own term. Without the second condition,
two leaders could each move one step from the same configuration to disjoint majorities (Ongaro,
raft-dev, July 2015).

**One step or two.** Adding or removing one voter keeps all majorities overlapping, so it takes one
step (D §4.1). Any other change uses joint consensus (§6, D §4.3), and the leader leaves the joint
configuration as soon as it is committed. Learners are in no quorum, so either kind of change may
add or remove them.

**An entry holds the whole configuration**, never a delta. Applying it means storing it.
"""

from collections.abc import Callable, Iterable
from typing import Final

import msgspec

from cluster_core.common.types import ReplicaId
from cluster_core.raft.messages import CONFIGURATION, Entry
from cluster_core.raft.quorum import Configuration

__all__ = [
    "Change",
    "ConfigurationLog",
    "changed",
    "decode_configuration",
    "encode_configuration",
    "left",
    "unfit",
]

_Members = tuple[ReplicaId, ...]
_encode: Final = msgspec.msgpack.Encoder().encode
_decode: Final = msgspec.msgpack.Decoder(tuple[_Members, _Members, _Members]).decode


class Change(msgspec.Struct, frozen=True, kw_only=True):
    """One atomic membership change. No replica may be named twice.

    A replica is added as a learner and promoted when it has caught up. Its id is never reused.
    """

    add_learners: tuple[ReplicaId, ...] = ()
    promote: tuple[ReplicaId, ...] = ()
    """Learners that become voters."""
    demote: tuple[ReplicaId, ...] = ()
    """Voters that become learners."""
    remove: tuple[ReplicaId, ...] = ()
    """Voters or learners that leave the group."""


def encode_configuration(configuration: Configuration) -> bytes:
    """The data of an entry of kind :data:`~cluster_core.raft.messages.CONFIGURATION`."""
    return _encode((configuration.voters, configuration.outgoing, configuration.learners))


def decode_configuration(data: bytes) -> Configuration:
    return Configuration(*_decode(data))


def unfit(old: Configuration, change: Change) -> bool:
    """True if ``change`` is empty or invalid for the configuration ``old``."""
    named = (*change.add_learners, *change.promote, *change.demote, *change.remove)
    members = set(old.members)
    return (
        not named
        or len(set(named)) != len(named)
        or 0 in named
        or not members.isdisjoint(change.add_learners)
        or not set(old.learners).issuperset(change.promote)
        or not set(old.voters).issuperset(change.demote)
        or not members.issuperset(change.remove)
        or not _voters_after(old, change)
    )


def changed(old: Configuration, change: Change) -> Configuration:
    """The configuration after ``old``. It is joint if majorities might otherwise not overlap."""
    assert not old.is_joint
    voters = _voters_after(old, change)
    learners = {*old.learners, *change.add_learners, *change.demote}
    learners -= {*change.promote, *change.remove}
    one_step = len(voters ^ set(old.voters)) <= 1
    return Configuration(
        tuple(sorted(voters)), () if one_step else old.voters, tuple(sorted(learners))
    )


def _voters_after(old: Configuration, change: Change) -> set[ReplicaId]:
    return {*old.voters, *change.promote} - {*change.demote, *change.remove}


def left(joint: Configuration) -> Configuration:
    """The configuration that ends joint consensus (§6 ``C-new``)."""
    assert joint.is_joint
    return Configuration(joint.voters, (), joint.learners)


class _Unapplied(msgspec.Struct, frozen=True):
    """An unapplied configuration, with the index and term of its entry."""

    index: int
    term: int
    configuration: Configuration


class ConfigurationLog:
    """The configurations in one log, oldest first: the applied one and its successors.

    ``applied`` is the state machine's, and ``latest`` is in effect. A leader accepts one change at
    a time, so all but the last are committed, even if this replica does not know that yet.
    """

    __slots__ = ("_later", "applied")

    def __init__(self, applied: Configuration) -> None:
        self.applied = applied
        self._later: list[_Unapplied] = []

    @property
    def latest(self) -> Configuration:
        return self._later[-1].configuration if self._later else self.applied

    @property
    def latest_index(self) -> int:
        """Index of the entry of :attr:`latest`; 0 once that is applied."""
        return self._later[-1].index if self._later else 0

    @property
    def change_pending(self) -> bool:
        """True while a change is unapplied or in joint consensus."""
        return bool(self._later) or self.applied.is_joint

    def undecided(self, committed: int) -> list[Configuration]:
        """The last configuration known to be committed, and all later ones."""
        found = [self.applied]
        for later in self._later:
            if later.index <= committed:
                found.clear()
            found.append(later.configuration)
        return found

    def append(self, entries: Iterable[Entry]) -> None:
        """Record the configurations among the appended ``entries``, skipping known ones."""
        newest = self.latest_index
        self._later += [
            _Unapplied(entry.index, entry.term, decode_configuration(entry.data))
            for entry in entries
            if entry.kind == CONFIGURATION and entry.index > newest
        ]

    def retain(self, contains: Callable[[int, int], bool]) -> None:
        """Drop the configurations whose entries were overwritten: not ``contains(index, term)``."""
        self._later = [later for later in self._later if contains(later.index, later.term)]

    def applied_to(self, index: int) -> None:
        while self._later and self._later[0].index <= index:
            self.applied = self._later.pop(0).configuration

    def restore(self, configuration: Configuration) -> None:
        """Reset to the configuration of a snapshot."""
        self.applied = configuration
        self._later = []
