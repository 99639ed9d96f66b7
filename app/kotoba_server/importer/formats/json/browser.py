"""The JSON that Neo4j Browser exports: records whose values are nodes, relationships or paths.

An element is imported once, however many records contain it. The ids that were seen stay in memory,
as the whole result did in the browser.
"""

from collections.abc import Iterator
from typing import Any

from cluster_core.files.unpacking import Stream, unpacked
from kotoba_server.importer.formats.graph_rows import GraphRows
from kotoba_server.importer.formats.json import apoc, json_arrays
from kotoba_server.importer.formats.json.json_stream import JsonStream
from kotoba_server.importer.model.content import Batch, Document, Graph
from kotoba_server.importer.model.rows import BadRow
from kotoba_server.importer.model.sources import Source

__all__ = ["holds_both", "read"]


def read(source: Source, raw: Stream) -> Graph:
    rows = GraphRows(source, "Neo4j Browser")
    batches = (
        Batch([apoc.row_of(rows, line, element)], [end])
        for line, element, end in _distinct_elements(source, raw)
        if apoc.kind_of(element) == source.kind
    )
    return Graph(batches, [f"the {source.kind} in records of Neo4j Browser, without other columns"])


def holds_both(source: Source, raw: Stream) -> bool:
    elements = _distinct_elements(source, raw)
    return any(apoc.kind_of(element.value) != source.kind for element in elements)


def _distinct_elements(source: Source, raw: Stream) -> Iterator[Document]:
    json_arrays.check_syntax(source)
    stream = JsonStream(unpacked(raw, refuse_bombs=False), source.options.encoding)
    seen: set[tuple[str, str]] = set()
    line = 0
    for record in stream.top_level_documents():
        if isinstance(record.value, BadRow):
            line = max(line + 1, record.line)
            yield Document(line, BadRow(line, record.value.why), record.end)
        for element in _elements_in(record.value):
            if (key := (element["type"], str(element["id"]))) not in seen:
                seen.add(key)
                line = max(line + 1, record.line)
                yield Document(line, element, record.end)


def _elements_in(record: Any) -> Iterator[dict[str, Any]]:
    """Yield the nodes and relationships at any depth, in the form of APOC."""
    values = [record]
    for value in values:  # visits the appended values too
        match value:
            case {"identity": identity, "properties": dict(properties)}:
                plain = {name: _plain(item) for name, item in properties.items()}
                element = {"id": _plain(identity), "properties": plain}
                if "type" in value:
                    ends = {side: {"id": _plain(value.get(side))} for side in ("start", "end")}
                    yield {"type": "relationship", "label": value["type"], **ends, **element}
                else:
                    yield {"type": "node", "labels": value.get("labels"), **element}
            case dict():
                values += value.values()
            case list():
                values += value


def _plain(value: Any) -> Any:
    """Join the halves in which the JavaScript driver keeps an integer."""
    match value:
        case {"low": int(low), "high": int(high)}:
            return (high << 32) | (low & 0xFFFF_FFFF)
        case list():
            return [_plain(item) if isinstance(item, dict) else item for item in value]
    return value
