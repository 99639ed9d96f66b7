"""JSON documents: an array of objects, alone or inside an object, or a graph.

The file is first checked as a whole, so a truncated one is refused before anything is written.
"""

from __future__ import annotations

from collections.abc import Generator, Iterator
from contextlib import closing
from dataclasses import dataclass, field
from functools import lru_cache
from pathlib import Path
from typing import Final

from cluster_core.files.errors import Unreadable
from cluster_core.files.unpacking import Stream, unpacked
from kotoba_server.importer.formats.json.graphson import graphson_batches, is_graphson_edge
from kotoba_server.importer.formats.json.json_stream import JsonStream
from kotoba_server.importer.formats.json.node_link import find_id_key, node_link_batches
from kotoba_server.importer.formats.signatures import head_of, is_cytoscape_list
from kotoba_server.importer.model.content import Document, Documents, Graph
from kotoba_server.importer.model.headers import declared_ids
from kotoba_server.importer.model.sources import Source

__all__ = ["check_syntax", "holds_both", "read"]

_Keys = tuple[str, ...]
"""The keys that lead to a value."""

_EDGE_KEYS: Final = ("links", "edges", "relationships", "rels")
_DEPTH_MAX: Final = 2
_LISTED_MAX: Final = 100


@dataclass(slots=True)
class _Layout:
    """What a top-level object contains."""

    arrays: dict[_Keys, bool] = field(default_factory=dict)
    """The arrays of objects, and whether each has any."""
    keys: list[str] = field(default_factory=list)
    is_flat: bool = True

    def graph(self) -> dict[str, _Keys] | None:
        """Return the arrays of nodes and edges, if this is a graph.

        If ``vertices`` or its edges are empty, the other array is an ordinary table.
        """
        filled = [keys for keys, has_any in self.arrays.items() if has_any]
        for wanted, arrays in (("nodes", list(self.arrays)), ("vertices", filled)):
            for *outer, name in arrays:
                edges = [keys for key in _EDGE_KEYS if (keys := (*outer, key)) in arrays]
                if name == wanted and len(edges) == 1:
                    return {"nodes": (*outer, name), "edges": edges[0]}
        return None


def read(source: Source, raw: Stream) -> Documents | Graph:
    if "data" not in source.columns and is_cytoscape_list(head_of(source.path)):
        raise Unreadable("it is Cytoscape JSON in one list; group the elements as nodes and edges")
    layout = _layout(source.path, source.stamp, source.options.encoding)
    stream = JsonStream(unpacked(raw, refuse_bombs=False), source.options.encoding)
    if layout is None or (layout.is_flat and not layout.arrays):
        if source.part is not None:
            raise Unreadable(f"it has no array named {source.part!r}")
        return Documents(stream.top_level_documents())
    if source.part is None and (graph := layout.graph()):
        documents = _documents(stream, graph[source.kind])
        skipped = _skipped(layout, *graph.values())
        if _is_graphson(source, graph):
            return Graph(graphson_batches(source, documents), ["GraphSON", *skipped])
        declared = tuple(declared_ids(source).items())
        key = _id_key(
            source.path, source.stamp, source.options.encoding, declared, tuple(source.columns)
        )
        by = "" if key == "id" else f", with nodes named by {repr(key) if key else 'position'}"
        return Graph(node_link_batches(source, documents, key), [f"node-link form{by}", *skipped])
    keys = _chosen(source, layout)
    return Documents(_documents(stream, keys), [f"array {_name(keys)!r}", *_skipped(layout, keys)])


def holds_both(source: Source, raw: Stream) -> bool:
    layout = _layout(source.path, source.stamp, source.options.encoding)
    if source.part is not None or layout is None or (graph := layout.graph()) is None:
        return False
    return layout.arrays[graph["edges" if source.kind == "nodes" else "nodes"]]


def check_syntax(source: Source) -> None:
    """Raise Unreadable unless the whole file is JSON."""
    _layout(source.path, source.stamp, source.options.encoding)


@lru_cache(maxsize=64)
def _layout(path: Path, _stamp: object, encoding: str | None) -> _Layout | None:
    """Check the syntax of the whole file, and describe it if it is a single object."""
    with path.open("rb") as raw:
        stream = JsonStream(unpacked(raw, refuse_bombs=True), encoding)
        layout = None
        if not stream.peek():
            raise Unreadable("the file is empty")
        if stream.peek() == "{":
            _survey(stream, (), layout := _Layout())
        while stream.peek():
            stream.skip_items()
            layout = None
        return layout


@lru_cache(maxsize=64)
def _id_key(
    path: Path,
    stamp: object,
    encoding: str | None,
    declared: tuple[tuple[str, bool], ...],
    mapped: tuple[str, ...],
) -> str | None:
    layout = _layout(path, stamp, encoding)
    assert layout is not None
    graph = layout.graph() or {}
    return find_id_key(lambda kind: _array_in(path, encoding, graph[kind]), dict(declared), mapped)


def _is_graphson(source: Source, graph: dict[str, _Keys]) -> bool:
    if graph["nodes"][-1] != "vertices":
        return False
    with closing(_array_in(source.path, source.options.encoding, graph["edges"])) as edges:
        return is_graphson_edge(next(edges).value)


def _array_in(path: Path, encoding: str | None, keys: _Keys) -> Generator[Document, None, None]:
    with path.open("rb") as raw:
        yield from _documents(JsonStream(unpacked(raw, refuse_bombs=False), encoding), keys)


def _survey(stream: JsonStream, outer: _Keys, layout: _Layout) -> None:
    for key in stream.items():
        keys, first = (*outer, key), stream.peek()
        if not outer and len(layout.keys) < _LISTED_MAX:
            layout.keys.append(key)
        if first == "[":
            starts = set()
            for _ in stream.items():
                starts.add(stream.skip()[0])
            layout.is_flat &= starts.isdisjoint("[{")
            if keys in layout.arrays:
                raise Unreadable(f"the key {key[:80]!r} occurs twice in one object")
            if ("{" in starts or not starts) and len(layout.arrays) < _LISTED_MAX:
                layout.arrays[keys] = bool(starts)
        elif first == "{" and len(keys) < _DEPTH_MAX:
            _survey(stream, keys, layout)
        else:
            layout.is_flat &= not outer or key == "/"
            stream.skip()


def _chosen(source: Source, layout: _Layout) -> _Keys:
    arrays = [keys for keys, has_any in layout.arrays.items() if has_any] or list(layout.arrays)
    if not arrays:
        raise Unreadable(
            'it has no array of objects, like [{"name": "Ada"}, …]; from pandas, write it with '
            'orient="records"'
        )
    names = ", ".join(repr(_name(keys)) for keys in arrays[:10])
    if source.part is not None:
        for keys in layout.arrays:
            if _name(keys) == source.part:
                return keys
        raise Unreadable(f"it has no array named {source.part!r}, only {names}")
    if len(arrays) > 1:
        example = f"{source.path}#{_name(arrays[0])}"
        raise Unreadable(f"it has the arrays {names}; choose one, as in {example!r}")
    return arrays[0]


def _name(keys: _Keys) -> str:
    return ".".join(keys)


def _skipped(layout: _Layout, *used: _Keys) -> list[str]:
    names = [repr(key) for key in layout.keys if all(key != keys[0] for keys in used)]
    return [f"skipped the keys {', '.join(names[:10])}"] if names else []


def _documents(stream: JsonStream, keys: _Keys) -> Iterator[Document]:
    if not keys:
        yield from stream.documents()
        return
    for key in stream.items():
        if key == keys[0]:
            yield from _documents(stream, keys[1:])
            return
        _skip_deeply(stream)


def _skip_deeply(stream: JsonStream) -> None:
    for _ in stream.items() if stream.peek() == "{" else [""]:
        stream.skip_items()
