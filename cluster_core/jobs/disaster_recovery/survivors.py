"""One group in all that is left: which of its replicas may go on by itself, and what that loses."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Literal

from cluster_core.common.types import NodeName, ReplicaId, Timestamp
from cluster_core.graph.indexes import IndexDefinition
from cluster_core.jobs.disaster_recovery.inspection import GroupInspection, ReplicaInspection
from cluster_core.raft import VoteResult

__all__ = ["Loss", "SurvivingGroup"]

Loss = Literal["nothing", "last writes", "damaged parts", "everything"]
"""A majority of the replicas is there; none is, and what was acknowledged last may have been
elsewhere; the only replica left has gaps as well; nothing of the group is there."""


class SurvivingGroup:
    """``found`` is what each survivor has of it."""

    def __init__(self, found: Mapping[NodeName, GroupInspection]) -> None:
        self._found = found
        self.replicas: dict[NodeName, ReplicaInspection] = {
            name: one.replica for name, one in found.items() if one.replica is not None
        }

    @property
    def next_id(self) -> ReplicaId:
        """Above every replica id that any survivor has heard of."""
        return 1 + max(one.highest for one in self._found.values())

    @property
    def next_term(self) -> int:
        """Above every term that any of them has entered."""
        return 1 + max((one.term for one in self.replicas.values()), default=0)

    def heirs(self) -> list[NodeName]:
        """Those whose replica may go on: all are equally good. None where nothing is left.

        Each has all that any survivor has applied, which surely was acknowledged. Of these one wins
        that has not differed from the others, and then by its log, as in an election (§5.4.1).
        A salvaged replica with gaps is the last resort.
        """
        left = {name: one for name, one in self.replicas.items() if one.last}
        left = {name: one for name, one in left.items() if one.salvaged != "gaps"} or left
        if not left:
            return []
        furthest = max(left.values(), key=lambda one: one.applied)
        committed = furthest.applied, furthest.term_at(furthest.applied)
        ranks = {
            name: (not one.differs, one.term_at(one.last), one.last)
            for name, one in left.items()
            if one.has(*committed)
        }
        best = max(ranks.values())
        return [name for name, rank in sorted(ranks.items()) if rank == best]

    def loss(self, heir: NodeName | None) -> Loss:
        """What may be lost where ``heir`` goes on, or nobody can."""
        if heir is None:
            return "everything"
        if self.replicas[heir].salvaged == "gaps":
            return "damaged parts"
        present = {one.id: True for one in self.replicas.values() if one.salvaged == "no"}
        vote = self.replicas[heir].configuration.vote_result(present)
        return "nothing" if vote is VoteResult.WON else "last writes"

    def written_at(self, heir: NodeName | None) -> Timestamp:
        """Of the last write that is left."""
        return 0 if heir is None else self.replicas[heir].written_at

    def indexes(self, heir: NodeName | None) -> tuple[IndexDefinition, ...]:
        """What is left of property indexes."""
        return () if heir is None else self._found[heir].indexes
