"""Mutants of batches that look up keys and pairs by columns: their read set and their waits."""

from typing import Any

import pytest

from cluster_core.coordinator.statements.execution.locking.write_locks import WriteLocks
from cluster_core.coordinator.statements.reads.read_tracker import ReadTracker
from cluster_core.scan.task_context import TaskContext
from tests.simulation.mutants.hunt import Break, Everywhere, Mutant
from tests.simulation.schedules.column_writes import commit_a_batch_after, look_up_unresolved_keys

__all__ = ["MUTANTS"]


def omits_unloaded_nodes_from_the_read_set(patch: pytest.MonkeyPatch) -> None:
    """A node that was found by its key, and never loaded, is not validated."""
    patch.setattr(ReadTracker, "vertices", lambda *_: None)


def omits_the_missed_keys_of_a_batch(patch: pytest.MonkeyPatch) -> None:
    """A key without an owner is not validated."""
    patch.setattr(ReadTracker, "unique_keys", lambda *_: None)


def omits_the_probed_pairs_of_a_batch(patch: pytest.MonkeyPatch) -> None:
    """The absence of a relationship between two nodes is not validated."""
    patch.setattr(ReadTracker, "edges_between", lambda *_: None)


def omits_the_unique_index_of_a_batch(patch: pytest.MonkeyPatch) -> None:
    """The commit does not check that the index still exists."""
    patch.setattr(ReadTracker, "unique_index", lambda *_: None)
    patch.setattr(ReadTracker, "unique_keys", lambda *_: None)  # a missed key checks it too


def looks_up_a_batch_past_intents(patch: pytest.MonkeyPatch) -> None:
    """Lookups of keys do not wait for intents, and no claim reveals that."""

    async def at_once(*_: Any, **__: Any) -> bool:
        return True

    patch.setattr(TaskContext, "settle_each", at_once)
    patch.setattr(WriteLocks, "before_response", at_once)


def _mutant(broken: Break, rule: str, *rivals: str) -> Mutant:
    schedule = lambda world: commit_a_batch_after(world, *rivals)  # noqa: E731
    return Mutant(
        broken=broken,
        area="Statements",
        rule=rule,
        scenario=Everywhere(schedule if rivals else look_up_unresolved_keys),
        checker="schedule",
        message="a write unseen" if rivals else "lacks a write",
        within=3,
    )


MUTANTS = [
    _mutant(
        omits_unloaded_nodes_from_the_read_set,
        "a node that a batch finds by its key is a premise",
        "MATCH (p:P {k: 7}) SET p.k = -7",
    ),
    _mutant(omits_the_missed_keys_of_a_batch, "so is a key that it misses", "CREATE (:P {k: 41})"),
    _mutant(
        omits_the_probed_pairs_of_a_batch,
        "so is a pair that it probes",
        "MATCH (a:P {k: 7}), (b:P {k: 1}) CREATE (a)-[:T {by: 'rival'}]->(b)",
    ),
    _mutant(
        omits_the_unique_index_of_a_batch,
        "so is the index that it uses",
        "DROP CONSTRAINT keyed",
        "CREATE (:P {k: 7})",
    ),
    _mutant(looks_up_a_batch_past_intents, "a batch's lookups wait for intents"),
]
