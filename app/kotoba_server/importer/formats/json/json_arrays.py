"""JSON documents: an array of objects, alone or inside an object, or a graph.

The file is first checked as a whole, so a truncated one is refused before anything is written.
"""

from collections.abc import Generator, Iterator
from contextlib import closing
from dataclasses import replace
from functools import lru_cache
from pathlib import Path

from cluster_core.files.errors import Unreadable
from cluster_core.files.unpacking import Stream, unpacked
from kotoba_server.importer.formats.json.elements import OBJECT_KEY, unwrapped
from kotoba_server.importer.formats.json.graphson import graphson_batches, is_graphson_edge
from kotoba_server.importer.formats.json.json_layout import Keys, Layout, layout_of
from kotoba_server.importer.formats.json.json_stream import JsonStream
from kotoba_server.importer.formats.json.node_ids import find_references
from kotoba_server.importer.formats.json.node_link import node_link_graph
from kotoba_server.importer.formats.signatures import head_of, is_cytoscape_list
from kotoba_server.importer.model.content import Document, Documents, Graph
from kotoba_server.importer.model.sources import Kind, References, Source

__all__ = ["check_syntax", "holds_both", "read"]


def read(source: Source, raw: Stream) -> Documents | Graph:
    if "data" not in source.columns and is_cytoscape_list(head_of(source.path)):
        raise Unreadable("it is Cytoscape JSON in one list; group the elements as nodes and edges")
    layout = layout_of(source.path, source.stamp, source.options.encoding)
    stream = JsonStream(unpacked(raw, refuse_bombs=False), source.options.encoding)
    if layout is None or (layout.is_flat and not layout.arrays):
        if source.part is not None:
            raise Unreadable(f"it has no array named {source.part!r}")
        return Documents(stream.top_level_documents())
    if source.part is None and (graph := layout.graph()):
        documents = _documents(stream, graph[source.kind])
        skipped = layout.skipped(*graph.values())
        if _is_graphson(source, graph):
            return Graph(graphson_batches(source, documents), ["GraphSON", *skipped])
        return _node_link(source, documents, skipped)
    if graph := _keyed_graph(source, layout):
        keys = graph[source.kind]
        skipped = layout.skipped(*graph.values())
        if source.kind == "nodes":
            return _node_link(source, _documents(stream, keys), skipped)
        return Documents(_records(source, stream, keys), [f"edges in {_name(keys)!r}", *skipped])
    keys = _chosen(source, layout)
    if keys in layout.keyed:
        return Documents(
            _records(source, stream, keys), [f"object {_name(keys)!r}", *layout.skipped(keys)]
        )
    return Documents(_documents(stream, keys), [f"array {_name(keys)!r}", *layout.skipped(keys)])


def holds_both(source: Source, raw: Stream) -> bool:
    layout = layout_of(source.path, source.stamp, source.options.encoding)
    if source.part is not None or layout is None:
        return False
    named: Kind = "edges" if source.kind == "nodes" else "nodes"
    if graph := layout.graph():
        return layout.arrays[graph[named]]
    graph = _keyed_graph(replace(source, kind=named), layout)
    return source.kind in graph


def check_syntax(source: Source) -> None:
    """Raise Unreadable unless the whole file is JSON."""
    layout_of(source.path, source.stamp, source.options.encoding)


def _keyed_graph(source: Source, layout: Layout) -> dict[str, Keys]:
    """Return the parts of a keyed graph that are imported if the command names ``source``.

    An array of nodes is an ordinary table: an object ``links`` beside it may hold URLs.
    """
    graph = layout.keyed_graph() if source.part is None else {}
    is_table = source.kind == "nodes" and graph.get("nodes") in layout.arrays
    if source.kind not in graph or is_table:
        return {}
    is_whole = not source.has_nodes_elsewhere and all(map(layout.has_records, graph.values()))
    return graph if is_whole else {source.kind: graph[source.kind]}


def _node_link(source: Source, documents: Iterator[Document], skipped: list[str]) -> Graph:
    columns, kept = tuple(source.columns.items()), source.kept_wrappers
    references = _references(
        source.path, source.stamp, source.options.encoding, columns, kept, source.table_ends
    )
    return node_link_graph(source, documents, references, skipped)


def _records(source: Source, stream: JsonStream, keys: Keys) -> Iterator[Document]:
    """Yield the rows of a table. A record's key becomes its ``id``, unless it has one."""
    for document in _documents(stream, keys):
        if isinstance(document.value, dict):
            fields = unwrapped(document.value, source.columns)
            if OBJECT_KEY in fields:
                fields.setdefault("id", fields.pop(OBJECT_KEY))
            yield document._replace(value=fields)
        else:
            yield document


@lru_cache(maxsize=64)
def _references(
    path: Path,
    stamp: object,
    encoding: str | None,
    columns: tuple[tuple[str, str], ...],
    kept: frozenset[str],
    table_ends: frozenset[str],
) -> References:
    layout = layout_of(path, stamp, encoding)
    assert layout is not None
    graph = layout.graph() or layout.keyed_graph()
    if "edges" not in graph:
        return References(None, OBJECT_KEY)
    return find_references(
        lambda kind: _array_in(path, encoding, graph[kind]), dict(columns), kept, table_ends
    )


def _is_graphson(source: Source, graph: dict[str, Keys]) -> bool:
    if graph["nodes"][-1] != "vertices":
        return False
    with closing(_array_in(source.path, source.options.encoding, graph["edges"])) as edges:
        return is_graphson_edge(next(edges).value)


def _array_in(path: Path, encoding: str | None, keys: Keys) -> Generator[Document]:
    with path.open("rb") as raw:
        yield from _documents(JsonStream(unpacked(raw, refuse_bombs=False), encoding), keys)


def _chosen(source: Source, layout: Layout) -> Keys:
    for keys in (*layout.arrays, *layout.keyed):
        if _name(keys) == source.part:
            return keys
    arrays = [keys for keys, has_any in layout.arrays.items() if has_any] or list(layout.arrays)
    if not arrays:
        raise Unreadable(
            'it has no array of objects, like [{"name": "Ada"}, …]; from pandas, write it with '
            'orient="records"'
        )
    names = ", ".join(repr(_name(keys)) for keys in arrays[:10])
    if source.part is not None:
        raise Unreadable(f"it has no array named {source.part!r}, only {names}")
    if len(arrays) > 1:
        example = f"{source.path}#{_name(arrays[0])}"
        raise Unreadable(f"it has the arrays {names}; choose one, as in {example!r}")
    return arrays[0]


def _name(keys: Keys) -> str:
    return ".".join(keys)


def _documents(stream: JsonStream, keys: Keys) -> Iterator[Document]:
    if not keys:
        is_keyed = stream.peek() == "{"
        for key in stream.items():
            document = stream.document()
            if is_keyed and isinstance(document.value, dict):
                document = document._replace(value={OBJECT_KEY: key} | document.value)
            yield document
        return
    for key in stream.items():
        if key == keys[0]:
            yield from _documents(stream, keys[1:])
            return
        _skip_deeply(stream)


def _skip_deeply(stream: JsonStream) -> None:
    for _ in stream.items() if stream.peek() == "{" else [""]:
        stream.skip_items()
