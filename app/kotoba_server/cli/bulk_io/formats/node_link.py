"""The node-link form of JSON, as NetworkX and D3 write it."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import orjson

from kotoba_server.cli.bulk_io.formats.graph_rows import GraphRows
from kotoba_server.cli.bulk_io.model.content import Batch, Document
from kotoba_server.cli.bulk_io.model.rows import BadRow, Row
from kotoba_server.cli.bulk_io.model.sources import Source

__all__ = ["node_link_batches"]


def node_link_batches(source: Source, documents: Iterator[Document]) -> Iterator[Batch]:
    rows = GraphRows(source, "node-link")
    by_position = None
    for position, (line, value, end) in enumerate(documents):
        row: Row
        if not isinstance(value, dict):
            row = value if isinstance(value, BadRow) else BadRow(line, "not an object")
        elif source.kind == "edges":
            row = _edge(rows, line, value)
        else:
            by_position = "id" not in value if by_position is None else by_position
            row = _node(rows, line, position if by_position else value.get("id"), value)
        yield Batch([row], [end])


def _node(rows: GraphRows, line: int, id: Any, fields: dict[str, Any]) -> Row:
    if id is None:
        return BadRow(line, "the node has no id")
    labels = fields.get("labels")
    if isinstance(labels, list) and all(isinstance(label, str) for label in labels):
        return rows.node(line, _name(id), fields.pop("labels"), fields)
    return rows.node(line, _name(id), [], fields)


def _edge(rows: GraphRows, line: int, fields: dict[str, Any]) -> Row:
    names = ("source", "target") if "source" in fields else ("from", "to")
    start, end = (fields.pop(name, None) for name in names)
    if start is None or end is None:
        return BadRow(line, "the edge needs a source and a target")
    return rows.edge(line, _name(start), _name(end), "", fields)


def _name(id: Any) -> str:
    """Convert an id to a name. NetworkX writes a tuple as a list."""
    if isinstance(id, float) and id.is_integer():
        return str(int(id))
    return id if isinstance(id, str) else orjson.dumps(id).decode()
