"""Mutants of index maintenance and backfill."""

from collections.abc import Iterable

import pytest

from cluster_core.catalog.schema.partition_indexes import PartitionIndexes
from cluster_core.graph.evaluation import evaluate
from cluster_core.graph.indexes import definitions as indexes
from cluster_core.graph.indexes.definitions import IndexDefinition, IndexState
from cluster_core.replication.evaluation import Evaluation
from tests.simulation.mutants.hunt import Everywhere, Mutant
from tests.simulation.schedules.index_builds import (
    declare_over_an_intent,
    index_existing_vertices,
    write_behind_a_backfill,
)

__all__ = ["MUTANTS"]

AREA = "Indexes"


def keeps_old_entries(patch: pytest.MonkeyPatch) -> None:
    """A write adds the new index entry and keeps the old one."""

    def only_new(before: Iterable[bytes], after: Iterable[bytes]) -> list[tuple[bytes, bytes]]:
        return [(key, indexes.PRESENT) for key in after if key not in before]

    patch.setattr(evaluate, "entry_changes", only_new)


def maintains_only_ready_indexes(patch: pytest.MonkeyPatch) -> None:
    """Writes do not maintain an index while it is being built."""

    define = Evaluation._define

    def only_ready(self: Evaluation, changed: list[IndexDefinition]) -> None:
        define(self, changed)
        if self.group:
            known = self.definitions.values()
            self.indexes = indexes.maintained(it for it in known if it.state is IndexState.READY)

    patch.setattr(Evaluation, "_define", only_ready)


def maintains_new_index_from_next_term(patch: pytest.MonkeyPatch) -> None:
    """Writes evaluated after BUILDING in the same term do not maintain the index."""

    define = Evaluation._define

    def later(self: Evaluation, changed: list[IndexDefinition]) -> None:
        if self.group and hasattr(self, "has_loaded"):
            self.definitions |= {one.id: one for one in changed}
        else:
            define(self, changed)
            vars(self)["has_loaded"] = True

    patch.setattr(Evaluation, "_define", later)


def skips_backfill(patch: pytest.MonkeyPatch) -> None:
    """An index becomes ready without a backfill."""
    patch.setattr(PartitionIndexes, "labelled", lambda *_: [])


def backfills_before_intents_resolve(patch: pytest.MonkeyPatch) -> None:
    """The backfill starts while intents that predate the index are undecided."""

    async def at_once(self: PartitionIndexes, definitions: list[IndexDefinition]) -> None:
        return None

    patch.setattr(PartitionIndexes, "_wait_for_earlier", at_once)


MUTANTS = [
    Mutant(
        broken=keeps_old_entries,
        area=AREA,
        rule="an index has no entries for old values",
        scenario=Everywhere(write_behind_a_backfill),
        checker="index consistency",
        within=3,
        quick=False,
    ),
    Mutant(
        broken=maintains_only_ready_indexes,
        area=AREA,
        rule="writes maintain an index from BUILDING on",
        scenario=Everywhere(write_behind_a_backfill),
        checker="index consistency",
        within=3,
        quick=False,
    ),
    Mutant(
        broken=maintains_new_index_from_next_term,
        area=AREA,
        rule="writes maintain an index in the term of BUILDING too",
        scenario=Everywhere(write_behind_a_backfill),
        checker="index consistency",
        within=3,
        quick=False,
    ),
    Mutant(
        broken=skips_backfill,
        area=AREA,
        rule="READY follows a backfill",
        scenario=Everywhere(index_existing_vertices),
        checker="index consistency",
        within=3,
        quick=False,
    ),
    Mutant(
        broken=backfills_before_intents_resolve,
        area=AREA,
        rule="the backfill waits for intents from before BUILDING",
        scenario=Everywhere(declare_over_an_intent),
        checker="unique ownership",
        within=3,
    ),
]
