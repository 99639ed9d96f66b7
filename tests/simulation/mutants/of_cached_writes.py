"""Mutants of writing statements that read the column cache: read sets and their own writes."""

from functools import partial
from typing import Any

import pytest

from cluster_core.columns.reads.read_log import EntityClass, ReadLog, ReadRecorder
from cluster_core.coordinator.statements.execution.store import SnapshotStore
from cluster_core.coordinator.statements.reads import cached_reads
from cluster_core.coordinator.statements.reads.read_tracker import ReadTracker
from cluster_core.cypher.runtime.cached import scans
from cluster_core.cypher.runtime.cached.materialize import Materialize
from cluster_core.graph.model.records import VERTEX
from tests.simulation.mutants.hunt import Break, Mutant
from tests.simulation.schedules import cached_writes as schedules
from tests.simulation.schedules.column_cache import Schedule, play_cached

__all__ = ["MUTANTS"]

_UNSEEN = "committed after a write unseen"


def exempts_every_read_after_a_scan(patch: pytest.MonkeyPatch) -> None:
    """A scan's predicate is taken to cover the entities that an expansion reaches too."""
    entities = ReadRecorder.entities

    def exempting(self: ReadRecorder, table: Any, numbers: Any) -> None:
        if self._candidates is None:
            entities(self, table, numbers)

    patch.setattr(ReadRecorder, "entities", exempting)


def logs_the_first_key_of_a_join(patch: pytest.MonkeyPatch) -> None:
    """A join by value has a predicate read for its first row only."""
    among = scans._among
    patch.setattr(scans, "_among", lambda name, keys: among(name, keys[:1]))


def drops_reads_without_room(patch: pytest.MonkeyPatch) -> None:
    """Reads that are too many to list are left out of the read set."""
    enter = cached_reads._list
    patch.setattr(cached_reads, "_list", lambda *arguments: enter(*arguments) or True)


def widens_no_relationships(patch: pytest.MonkeyPatch) -> None:
    """A large read widens to the labels of its nodes, but not to its types."""
    fewest = cached_reads._fewest
    patch.setattr(
        cached_reads, "_fewest", lambda classes: [it for it in fewest(classes) if it.kind == VERTEX]
    )


def forgets_a_full_log(patch: pytest.MonkeyPatch) -> None:
    """The ids that the read log has no room for are forgotten."""
    arrays_for = ReadLog.arrays_for

    def forgetting(self: ReadLog, key: Any, count: int) -> Any:
        if (arrays := arrays_for(self, key, count)) is None:
            del self.ids[key]
        return arrays

    patch.setattr(ReadLog, "arrays_for", forgetting)


def widens_to_all_labels(patch: pytest.MonkeyPatch) -> None:
    """A large read counts as one of all nodes or all relationships."""
    patch.setattr(
        cached_reads, "_fewest", lambda classes: [EntityClass(it.kind, ()) for it in classes]
    )


def widens_loads_to_nothing(patch: pytest.MonkeyPatch) -> None:
    """The labels of loaded entities are taken for known, but are not recorded."""
    found = ReadTracker.found

    def forgetting(self: ReadTracker, kind: int, results: Any) -> None:
        found(self, kind, results)
        self._entries[kind].label_sets.clear()

    patch.setattr(ReadTracker, "found", forgetting)


def widens_loads_to_all_labels(patch: pytest.MonkeyPatch) -> None:
    """Many loads from the store count as a read of all nodes or all relationships."""
    patch.setattr(ReadTracker, "found", lambda *_: None)


def lists_the_candidates_of_a_scan(patch: pytest.MonkeyPatch) -> None:
    """The nodes that a scan's own predicate rejects enter the read set."""
    patch.setattr(ReadRecorder, "candidates", lambda *_: None)


def writes_to_copies(patch: pytest.MonkeyPatch) -> None:
    """Each row from the cache keeps its own object for a node."""
    patch.setattr(SnapshotStore, "intern", lambda _, value: value)


def reads_the_cache_after_a_write(patch: pytest.MonkeyPatch) -> None:
    """The clauses after a write still expand in the cache."""

    async def finish(self: Materialize) -> Any:
        yield []

    patch.setattr(Materialize, "finish", finish)


def _seen_by(broken: Break, rule: str, schedule: Schedule, message: str) -> Mutant:
    return Mutant(
        broken=broken,
        area="Column cache",
        rule=rule,
        scenario=partial(play_cached, schedule),
        checker="schedule",
        message=message,
        within=2,
    )


MUTANTS = [
    _seen_by(
        exempts_every_read_after_a_scan,
        "a scan's predicate stands only for the reads of its own filter",
        schedules.change_listed_reads,
        _UNSEEN,
    ),
    _seen_by(
        logs_the_first_key_of_a_join,
        "the read set of a cached join has all its keys, found or not",
        schedules.change_listed_reads,
        _UNSEEN,
    ),
    _seen_by(
        drops_reads_without_room,
        "cached reads that are too many to list become predicate reads",
        schedules.change_widened_reads,
        _UNSEEN,
    ),
    _seen_by(
        widens_no_relationships,
        "so do cached reads of relationships",
        schedules.change_widened_reads,
        _UNSEEN,
    ),
    _seen_by(
        forgets_a_full_log,
        "cached reads that are too many to log become predicate reads",
        schedules.change_unlogged_reads,
        _UNSEEN,
    ),
    _seen_by(
        widens_to_all_labels,
        "a large cached read widens only to the labels and types that it read",
        schedules.change_other_labels,
        "a needless conflict",
    ),
    _seen_by(
        widens_loads_to_nothing,
        "loads that are too many to list become predicate reads of their labels",
        schedules.change_widened_loads,
        _UNSEEN,
    ),
    _seen_by(
        widens_loads_to_all_labels,
        "many loads widen only to the labels and types that they found",
        schedules.change_widened_loads,
        "a needless conflict",
    ),
    _seen_by(
        lists_the_candidates_of_a_scan,
        "a cached scan conflicts only with writes that match its predicate",
        schedules.change_a_rejected_node,
        "a needless conflict",
    ),
    _seen_by(
        writes_to_copies,
        "a statement has one object for each node that it has read from the cache",
        schedules.read_own_writes,
        "is not seen",
    ),
    _seen_by(
        reads_the_cache_after_a_write,
        "a view of the cache ends before the next write",
        schedules.read_own_writes,
        "is not seen",
    ),
]
