"""Mutants of the overlay, through which a transaction reads the column cache after a write."""

from functools import partial
from typing import Any

import pytest

from cluster_core.columns.reads.overlay import OverlayView
from cluster_core.columns.reads.overlay_tables import OverlayGeneration, OverlayTable
from cluster_core.columns.reads.read_log import ReadRecorder
from cluster_core.columns.reads.view import GraphView
from cluster_core.columns.tables.value_index import ValueIndex
from tests.simulation.mutants.hunt import Mutant
from tests.simulation.schedules.column_cache import play_cached
from tests.simulation.schedules.overlay import go_off_call_together

__all__ = ["MUTANTS"]

_LOST = "an own write is lost"
_SKEW = "write skew"


def _without_logging(patch: pytest.MonkeyPatch, method: str) -> None:
    initialize = OverlayView.__init__
    assert hasattr(ReadRecorder, method)

    def forgetful(self: OverlayView, snapshot: Any, generation: Any) -> None:
        initialize(self, snapshot, generation)
        setattr(self.reads, method, lambda *_: None)

    patch.setattr(OverlayView, "__init__", forgetful)


def overlay_logs_no_entities(patch: pytest.MonkeyPatch) -> None:
    """Properties that are read after a write stay out of the read set."""
    _without_logging(patch, "entities")


def overlay_logs_no_lists(patch: pytest.MonkeyPatch) -> None:
    """So do adjacency lists."""
    _without_logging(patch, "lists")


def overlay_logs_no_searches(patch: pytest.MonkeyPatch) -> None:
    """So do scans and lookups."""
    _without_logging(patch, "search")


def overlay_keeps_deleted_edges(patch: pytest.MonkeyPatch) -> None:
    """An expansion follows the relationships that the transaction has deleted."""
    exist_at = OverlayTable.exist_at

    def lenient(self: OverlayTable, numbers: Any, timestamp: int) -> Any:
        stored = self.shared.exist_at(self.without_own(numbers), timestamp)
        return stored | exist_at(self, numbers, timestamp)

    patch.setattr(OverlayTable, "exist_at", lenient)


def overlay_omits_new_edges(patch: pytest.MonkeyPatch) -> None:
    """An expansion follows only committed relationships."""
    patch.setattr(OverlayGeneration, "new_edges", lambda self, *key: self._shared.new_edges(*key))


def overlay_finds_no_new_string(patch: pytest.MonkeyPatch) -> None:
    """A lookup knows only the strings of the shared dictionary."""
    key_of = ValueIndex.key_of
    patch.setattr(
        ValueIndex, "key_of", lambda self, text: -1 if self.own_keys else key_of(self, text)
    )


def overlay_loads_stored_records(patch: pytest.MonkeyPatch) -> None:
    """A changed node leaves the columns as a new object, which is loaded from the snapshot."""
    patch.setattr(OverlayView, "own_elements", GraphView.own_elements)


MUTANTS = [
    Mutant(
        broken=broken,
        area="Column cache",
        rule=f"an overlay {rule}",
        scenario=partial(play_cached, go_off_call_together),
        checker="schedule",
        message=message,
        within=1,
        quick=broken in (overlay_logs_no_entities, overlay_finds_no_new_string),
    )
    for broken, rule, message in (
        (overlay_logs_no_entities, "logs the entities that it reads", _SKEW),
        (overlay_logs_no_lists, "logs the adjacency lists that it reads", _SKEW),
        (overlay_logs_no_searches, "logs its searches", _SKEW),
        (overlay_keeps_deleted_edges, "hides deleted relationships", _LOST),
        (overlay_omits_new_edges, "has the new relationships", _LOST),
        (overlay_finds_no_new_string, "indexes uncommitted strings", _LOST),
        (overlay_loads_stored_records, "returns the transaction's own objects", _LOST),
    )
]
