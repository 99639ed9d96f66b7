"""Previews of results for notebooks, in the same form as those of the Python client."""

from collections.abc import Callable, Mapping, Sequence
from typing import TYPE_CHECKING, Any

import msgspec

from cluster_core.graph.model.entities import Edge, Vertex

if TYPE_CHECKING:
    from kotoba_client.previews import Preview

__all__ = ["html_of_records", "preview"]


def preview(
    columns: Sequence[str],
    rows: Sequence[Sequence[Any]],
    *,
    truncated: bool,
    counters: Mapping[str, int] | None = None,
    stored: Callable[[Any], Any] = lambda value: value,
) -> Preview:
    """Return the preview of rows. ``stored`` gives the record of an element, or its argument.

    For a path, ``stored`` gives a tuple of the records of its nodes and edges, alternating.
    """
    from kotoba_client.previews import Chain, Element, Preview  # a server does not load the client

    def notation(value: Any) -> Any:
        record = stored(value)
        if isinstance(record, Vertex):
            return Element("({})", record.labels, record.properties)
        if isinstance(record, Edge):
            return Element("[{}]", [record.label], record.properties)
        if record is value:
            return value
        hops = zip(record[1::2], record[2::2], strict=True)
        return Chain(record[0], ((edge, edge.target == node.digest, node) for edge, node in hops))

    return Preview(
        columns=columns,
        rows=rows,
        row_count=len(rows),
        notation=notation,
        truncated=truncated,
        counters=counters or {},
    )


def html_of_records(records: Sequence[msgspec.Struct], *, truncated: bool) -> str:
    """Return a table of records of one type: one column of entities, or one for each field."""
    if not records or isinstance(records[0], Vertex | Edge):
        return preview(["entity"], [(record,) for record in records], truncated=truncated).html()
    rows = [msgspec.structs.astuple(record) for record in records]
    return preview(records[0].__struct_fields__, rows, truncated=truncated).html()
