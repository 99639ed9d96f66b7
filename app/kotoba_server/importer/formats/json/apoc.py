"""The JSON of Neo4j's ``apoc.export.json``, in each of its four values of ``jsonFormat``."""

import re
from collections.abc import Iterator
from typing import Any, Final

from cluster_core.files.unpacking import Stream, unpacked
from cluster_core.graph.model.spatial import Point
from cluster_core.graph.model.values import value_to_json
from kotoba_server.importer.formats.graph_rows import GraphRows
from kotoba_server.importer.formats.json import json_arrays, ndjson
from kotoba_server.importer.formats.json.json_stream import JsonStream
from kotoba_server.importer.formats.signatures import head_of, is_json_lines, text_of
from kotoba_server.importer.model.content import Batch, Document, Graph
from kotoba_server.importer.model.rows import BadRow, Row
from kotoba_server.importer.model.sources import Source

__all__ = ["holds_both", "kind_of", "read", "row_of"]

_GROUPED: Final = re.compile(r'\{\s*"(nodes|rels)"')
_FIELDS: Final = frozenset({"type", "id", "labels", "label", "properties", "start", "end"})


def read(source: Source, raw: Stream) -> Graph:
    rows = GraphRows(source, "APOC")
    return Graph(
        Batch([row_of(rows, line, value)], [end])
        for line, value, end in _documents(source, raw)
        if kind_of(value) == source.kind
    )


def holds_both(source: Source, raw: Stream) -> bool:
    return any(kind_of(document.value) != source.kind for document in _documents(source, raw))


def _documents(source: Source, raw: Stream) -> Iterator[Document]:
    head = head_of(source.path)
    is_grouped = _GROUPED.match(text_of(head))
    if not is_grouped and is_json_lines(head):
        yield from ndjson.read(source, raw).documents
        return
    json_arrays.check_syntax(source)
    stream = JsonStream(unpacked(raw, refuse_bombs=False), source.options.encoding)
    while is_grouped and stream.peek():
        for _ in stream.items():
            yield from stream.documents()
    yield from stream.top_level_documents()


def kind_of(value: Any) -> str:
    """Count an unreadable entry among the nodes, so that it is listed once."""
    return "edges" if isinstance(value, dict) and value.get("type") == "relationship" else "nodes"


def row_of(rows: GraphRows, line: int, entity: Any) -> Row:
    if isinstance(entity, BadRow):
        return entity
    if not isinstance(entity, dict) or entity.get("type") not in ("node", "relationship"):
        return BadRow(line, "neither a node nor a relationship of an APOC export")
    if unknown := entity.keys() - _FIELDS:
        return BadRow(line, f"{min(unknown)[:80]!r} is not a field of an APOC export")
    if not isinstance(properties := entity.get("properties") or {}, dict):
        return BadRow(line, "properties are not an object")
    try:
        properties = {name: _value(value) for name, value in properties.items()}
    except (TypeError, ValueError) as error:
        return BadRow(line, f"invalid point: {error}")
    return (_node if entity["type"] == "node" else _edge)(rows, line, entity, properties)


def _node(rows: GraphRows, line: int, entity: dict[str, Any], properties: dict[str, Any]) -> Row:
    name, labels = _id(entity), entity.get("labels") or []
    if not name:
        return BadRow(line, "the node has no id")
    if not isinstance(labels, list) or not all(isinstance(label, str) for label in labels):
        return BadRow(line, "labels are not a list of strings", ("", name))
    return rows.node(line, name, labels, properties)


def _edge(rows: GraphRows, line: int, entity: dict[str, Any], properties: dict[str, Any]) -> Row:
    start, end, label = _id(entity.get("start")), _id(entity.get("end")), entity.get("label")
    if not (start and end and label and isinstance(label, str)):
        return BadRow(line, "a relationship needs label, start.id and end.id")
    return rows.edge(line, start, end, label, properties)


def _id(entity: Any) -> str:
    found = entity.get("id") if isinstance(entity, dict) else None
    return str(found) if isinstance(found, str | int) else ""


def _value(value: Any) -> Any:
    """Convert points, the only objects among the values."""
    if isinstance(value, list):
        return [_value(item) if isinstance(item, dict) else item for item in value]
    if isinstance(value, dict) and ("crs" in value or "srid" in value):
        entries = {name: item for name, item in value.items() if item is not None}
        return value_to_json(Point.from_map(entries))
    return value
