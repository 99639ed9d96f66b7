"""Surviving replicas of one group: chooses the one that continues, and estimates the data loss."""

from collections.abc import Mapping
from typing import Literal

from cluster_core.common.types import NodeName, ReplicaId, Timestamp
from cluster_core.graph.indexes.definitions import IndexDefinition
from cluster_core.jobs.disaster_recovery.inspection import GroupInspection, ReplicaInspection
from cluster_core.raft import VoteResult

__all__ = ["Loss", "SurvivingGroup"]

Loss = Literal["nothing", "last writes", "damaged parts", "everything"]
"""In order: a majority survives; no majority survives, so the last acknowledged writes may be lost;
the only surviving replica also has gaps; no replica survives.
"""


class SurvivingGroup:
    """One group across all survivors. ``found`` has each survivor's inspection of it."""

    def __init__(self, found: Mapping[NodeName, GroupInspection]) -> None:
        self._found = found
        self.replicas: dict[NodeName, ReplicaInspection] = {
            name: one.replica for name, one in found.items() if one.replica is not None
        }

    @property
    def next_id(self) -> ReplicaId:
        """An id above every replica id that any survivor has seen."""
        return 1 + max(one.highest for one in self._found.values())

    @property
    def next_term(self) -> int:
        """A term above every term that any surviving replica has entered."""
        return 1 + max((one.term for one in self.replicas.values()), default=0)

    def heirs(self) -> list[NodeName]:
        """Return the equally good servers whose replica may continue; empty if none survives.

        Each has every entry that any survivor applied, since those were surely acknowledged. A
        replica that has not diverged is preferred, then the most up-to-date log (Raft §5.4.1). A
        salvaged replica with gaps is the last resort.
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
        """Return the possible loss if ``heir`` continues. None means that no replica can."""
        if heir is None:
            return "everything"
        if self.replicas[heir].salvaged == "gaps":
            return "damaged parts"
        present = {one.id: True for one in self.replicas.values() if one.salvaged == "no"}
        vote = self.replicas[heir].configuration.vote_result(present)
        return "nothing" if vote is VoteResult.WON else "last writes"

    def written_at(self, heir: NodeName | None) -> Timestamp:
        """Return the timestamp of the last surviving write."""
        return 0 if heir is None else self.replicas[heir].written_at

    def indexes(self, heir: NodeName | None) -> tuple[IndexDefinition, ...]:
        """Return the surviving property index definitions."""
        return () if heir is None else self._found[heir].indexes
