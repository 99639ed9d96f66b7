"""A graph in TinkerPop's GraphSON 1, with arrays of ``vertices`` and ``edges``.

TinkerPop 2 writes the properties beside fields such as ``_id``, and TinkerPop 3 under
``properties``, where each key of a vertex has a list of values.
"""

from collections.abc import Iterator
from typing import Any, Final

from kotoba_server.importer.formats.graph_rows import GraphRows
from kotoba_server.importer.formats.json.elements import name_of
from kotoba_server.importer.model.content import Batch, Document
from kotoba_server.importer.model.rows import BadRow, Row
from kotoba_server.importer.model.sources import Source

__all__ = ["graphson_batches", "is_graphson_edge"]

_FIELDS: Final = ("_id", "_type", "_label", "_outV", "_inV")


def is_graphson_edge(value: Any) -> bool:
    return isinstance(value, dict) and ("_outV" in value or "outV" in value)


def graphson_batches(source: Source, documents: Iterator[Document]) -> Iterator[Batch]:
    rows = GraphRows(source, "GraphSON")
    for line, value, end in documents:
        row: Row
        if not isinstance(value, dict):
            row = value if isinstance(value, BadRow) else BadRow(line, "not an object")
        else:
            row = (_node if source.kind == "nodes" else _edge)(rows, line, *_parts(value))
        yield Batch([row], [end])


def _parts(element: dict[str, Any]) -> tuple[dict[str, Any], dict[str, Any]]:
    """Return the fields, under the names of TinkerPop 3, and the properties."""
    if "_id" in element or "_outV" in element:
        fields = {name[1:]: element.pop(name) for name in _FIELDS if name in element}
    else:
        fields = {name: element.pop(name, None) for name in ("id", "label", "outV", "inV")}
        for name in ("type", "outVLabel", "inVLabel"):
            element.pop(name, None)
        if isinstance(element.get("properties"), dict):
            element |= element.pop("properties")
    return fields, {name: _value(value) for name, value in element.items()}


def _value(value: Any) -> Any:
    """Remove the types of the mode ``EXTENDED``, and the ids of a vertex's properties."""
    match value:
        case {"type": str(), "value": inner} if len(value) == 2:
            return _value(inner)
        case {"id": _, "value": inner} if len(value) == 2:
            return inner
        case [{"id": _, "value": _} as single]:
            return _value(single)
        case list():
            return [_value(item) if isinstance(item, dict) else item for item in value]
    return value


def _node(rows: GraphRows, line: int, fields: dict[str, Any], properties: dict[str, Any]) -> Row:
    if fields.get("id") is None:
        return BadRow(line, "the vertex has no id")
    labels = [label] if (label := fields.get("label")) and isinstance(label, str) else []
    return rows.node(line, name_of(fields["id"]), labels, properties)


def _edge(rows: GraphRows, line: int, fields: dict[str, Any], properties: dict[str, Any]) -> Row:
    start, end, label = fields.get("outV"), fields.get("inV"), fields.get("label") or ""
    if start is None or end is None or not isinstance(label, str):
        return BadRow(line, "the edge needs outV, inV and a label")
    return rows.edge(line, name_of(start), name_of(end), label, properties)
