"""Lays a transaction's write buffer over a view of the column cache."""

from typing import Final

from cluster_core.columns.reads.overlay import OverlayView
from cluster_core.columns.reads.overlay_tables import Change
from cluster_core.columns.reads.view import GraphView
from cluster_core.common.scheduling.time_slice import in_slices
from cluster_core.coordinator.statements.writes.change_index import labels_of
from cluster_core.coordinator.statements.writes.write_buffer import WriteBuffer
from cluster_core.cypher.values import Element, Relationship
from cluster_core.scan.task_context import PAUSE_AFTER

__all__ = ["overlay_of"]

_CHANGE_BYTES: Final = 300


async def overlay_of(snapshot: GraphView, buffer: WriteBuffer) -> GraphView:
    """Return ``snapshot`` with the present changes of ``buffer``. Raises CacheFailed."""
    snapshot.generation.file.budget.make_room(_CHANGE_BYTES * len(buffer.touched))
    vertices, edges = list[Change](), list[Change]()
    async for elements in in_slices(list(buffer.touched.values()), PAUSE_AFTER):
        for change in map(_change_of, elements):
            (edges if change.ends else vertices).append(change)
    return await OverlayView.of(snapshot, vertices, edges)


def _change_of(element: Element) -> Change:
    return Change(
        element.id,
        tuple(labels_of(element)),
        (element.source.id, element.target.id) if type(element) is Relationship else (),
        None if element.deleted else element.properties,
        {} if element.record is None else element.record.properties,
        element,
    )
