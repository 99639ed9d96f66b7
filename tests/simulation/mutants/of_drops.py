"""Mutants of dropping constraints: unfinished builds, stale catalogs and successors."""

from collections.abc import Sequence
from typing import Any

import pytest

from cluster_core.catalog.schema import indexes
from cluster_core.catalog.schema.index_progress import IndexProgress
from cluster_core.catalog.schema.partition_indexes import PartitionIndexes
from cluster_core.graph.indexes.definitions import IndexDefinition, IndexState
from tests.simulation.mutants.hunt import Break, Everywhere, Mutant
from tests.simulation.schedules import drops

__all__ = ["MUTANTS"]


def lifts_unfinished_indexes_at_once(patch: pytest.MonkeyPatch) -> None:
    """A partition that is still building a dropped unique index stops releasing its keys."""
    retire = PartitionIndexes.retire

    async def hasty(self: PartitionIndexes, definitions: Sequence[IndexDefinition]) -> None:
        await self.lift([one for one in definitions if self.state_of(one.id) < IndexState.READY])
        await retire(self, definitions)

    patch.setattr(PartitionIndexes, "retire", hasty)


def lifts_only_built_constraints(patch: pytest.MonkeyPatch) -> None:
    """An unfinished constraint is enforced until the running backfills have finished."""
    enforces = PartitionIndexes.enforces

    def if_built(self: PartitionIndexes, index: int) -> bool:
        return self.state_of(index) >= IndexState.READY and enforces(self, index)

    patch.setattr(PartitionIndexes, "enforces", if_built)


def answers_a_drop_before_all_servers_know(patch: pytest.MonkeyPatch) -> None:
    """DROP CONSTRAINT waits only for the partitions."""

    async def at_once(*_: object, **__: object) -> None:
        return None

    patch.setattr(IndexProgress, "await_forgotten", at_once)


def drops_under_any_name(patch: pytest.MonkeyPatch) -> None:
    """A drop hits the index that now has the label and properties of the named one."""
    may_drop = indexes._Change.may_drop

    def ignoring_names(self: indexes._Change, index: IndexDefinition) -> bool:
        return self.building is None or may_drop(self, index)

    patch.setattr(indexes._Change, "may_drop", ignoring_names)


def cancels_finished_builds(patch: pytest.MonkeyPatch) -> None:
    """A CREATE that has seen a violation drops its constraint even if it is ready by then."""
    may_drop = indexes._Change.may_drop

    def in_any_state(self: indexes._Change, index: IndexDefinition) -> bool:
        return index.id == self.building or may_drop(self, index)

    patch.setattr(indexes._Change, "may_drop", in_any_state)


def _seen_by(broken: Break, rule: str, schedule: Any, message: str, nodes: int = 3) -> Mutant:
    return Mutant(
        broken=broken,
        area="Constraints",
        rule=rule,
        scenario=Everywhere(schedule, nodes=nodes),
        checker="schedule",
        message=message,
        within=3,
    )


MUTANTS = [
    _seen_by(
        lifts_unfinished_indexes_at_once,
        "an unfinished unique index is maintained until all partitions have retired it",
        drops.drop_during_a_conflicted_build,
        "a key that it has given up",
    ),
    _seen_by(
        lifts_only_built_constraints,
        "lifting an unfinished constraint does not wait for a backfill",
        drops.drop_what_waits_for_a_backfill,
        "still enforced",
    ),
    _seen_by(
        answers_a_drop_before_all_servers_know,
        "dropping a constraint waits for the catalogs of all servers",
        drops.drop_before_a_server_hears,
        "a stale catalog",
        nodes=5,
    ),
    _seen_by(
        drops_under_any_name,
        "a drop by name spares a successor with another name",
        drops.drop_a_name_that_is_gone,
        "by the name of another",
    ),
    _seen_by(
        cancels_finished_builds,
        "a failed creation drops only an unfinished constraint",
        drops.fail_a_creation_that_is_repaired,
        "nobody has dropped",
    ),
]
