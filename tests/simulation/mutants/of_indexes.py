"""Mutants of index maintenance and backfill."""

from __future__ import annotations

from collections.abc import Iterable

import pytest

from cluster_core.catalog.index_backfill import IndexBackfill
from cluster_core.common.types import Digest, GroupId, Timestamp
from cluster_core.graph import evaluate, indexes
from cluster_core.graph.indexes import IndexDefinition, Indexes, IndexState
from cluster_core.replication import evaluation
from cluster_core.replication.evaluation import Evaluation
from cluster_core.replication.replica import Replica
from tests.simulation.mutants.hunt import Mutant, Whole
from tests.simulation.runs import Plan

__all__ = ["MUTANTS"]

AREA = "Indexes"
MIXED = Whole(Plan(seconds=15))


def keeps_old_entries(patch: pytest.MonkeyPatch) -> None:
    """A write adds the new index entry and keeps the old one."""

    def only_new(before: Iterable[bytes], after: Iterable[bytes]) -> list[tuple[bytes, bytes]]:
        return [(key, indexes.PRESENT) for key in after if key not in before]

    patch.setattr(evaluate, "entry_changes", only_new)


def maintains_only_ready_indexes(patch: pytest.MonkeyPatch) -> None:
    """Writes do not maintain an index while it is being built."""

    def only_ready(definitions: Iterable[IndexDefinition]) -> Indexes:
        return indexes.maintained(one for one in definitions if one.state is IndexState.READY)

    patch.setattr(evaluation, "maintained", only_ready)


def maintains_new_index_from_next_term(patch: pytest.MonkeyPatch) -> None:
    """Writes evaluated after BUILDING in the same term do not maintain the index."""

    def later(self: Evaluation, definition: IndexDefinition) -> None:
        self.definitions[definition.id] = definition

    patch.setattr(Evaluation, "_define", later)


def skips_backfill(patch: pytest.MonkeyPatch) -> None:
    """An index becomes ready without a backfill."""

    def nothing(
        self: IndexBackfill, group: GroupId, kind: int, label: str, after: Digest
    ) -> list[Digest]:
        return []

    patch.setattr(IndexBackfill, "_labelled", nothing)


def backfills_before_intents_resolve(patch: pytest.MonkeyPatch) -> None:
    """The backfill starts while intents that predate the index are undecided."""

    async def at_once(self: IndexBackfill, replica: Replica, since: Timestamp) -> None:
        return None

    patch.setattr(IndexBackfill, "_wait_for_earlier", at_once)


MUTANTS = [
    Mutant(
        broken=keeps_old_entries,
        area=AREA,
        rule="an index has no entries for old values",
        scenario=MIXED,
        first=5000,
        within=10,
        quick=False,
    ),
    Mutant(
        broken=maintains_only_ready_indexes,
        area=AREA,
        rule="writes maintain an index from BUILDING on",
        scenario=MIXED,
        first=5005,
        within=10,
        quick=False,
    ),
    Mutant(
        broken=maintains_new_index_from_next_term,
        area=AREA,
        rule="writes maintain an index in the term of BUILDING too",
        scenario=MIXED,
        first=5000,
        within=10,
        quick=False,
    ),
    Mutant(
        broken=skips_backfill,
        area=AREA,
        rule="READY follows a backfill",
        scenario=MIXED,
        first=5000,
        within=10,
        quick=False,
    ),
    Mutant(
        broken=backfills_before_intents_resolve,
        area=AREA,
        rule="the backfill waits for intents from before BUILDING",
        # One seed in six detects it, given few faults and many transactions.
        scenario=Whole(Plan(seconds=15, pace=3.0)),
        first=5016,
        within=30,
        quick=False,
    ),
]
