"""The layout of a JSON file: where its records are, in arrays or in objects that key them by id."""

from dataclasses import dataclass, field
from functools import lru_cache
from pathlib import Path
from typing import Final

from cluster_core.files.errors import Unreadable
from cluster_core.files.unpacking import unpacked
from kotoba_server.importer.formats.json.json_stream import JsonStream
from kotoba_server.importer.model.role_names import word_of

__all__ = ["Keys", "Layout", "layout_of"]

Keys = tuple[str, ...]
"""The keys that lead to a value."""

_NODE_KEYS: Final = ("nodes", "vertices")
_EDGE_KEYS: Final = ("links", "edges", "relationships", "rels")
_NODE_WORDS: Final = (*_NODE_KEYS, "entities", "nodedataarray")
_EDGE_WORDS: Final = (*_EDGE_KEYS, "relations", "connections", "linkdataarray")
_DEPTH_MAX: Final = 2
_LISTED_MAX: Final = 100
_NAMED_MAX: Final = 10


@dataclass(slots=True)
class Layout:
    """The layout of a top-level JSON object."""

    arrays: dict[Keys, bool] = field(default_factory=dict)
    """The arrays of objects, and whether each has any."""
    keyed: dict[Keys, bool] = field(default_factory=dict)
    """The objects that hold objects or are named like nodes, and whether each holds any."""
    members: dict[Keys, list[str]] = field(default_factory=dict)
    """The first keys of the outer objects."""
    is_flat: bool = True

    def graph(self) -> dict[str, Keys] | None:
        """Return the arrays of nodes and edges, if this is a graph.

        If ``vertices`` or its edges are empty, the other array is an ordinary table.
        """
        filled = [keys for keys, has_any in self.arrays.items() if has_any]
        for wanted, arrays in (("nodes", list(self.arrays)), ("vertices", filled)):
            for *outer, name in arrays:
                edges = [keys for key in _EDGE_KEYS if (keys := (*outer, key)) in arrays]
                if name == wanted and len(edges) == 1:
                    return {"nodes": (*outer, name), "edges": edges[0]}
        return None if self.keyed_graph() else _graph_by_words(filled)

    def keyed_graph(self) -> dict[str, Keys]:
        """Return the nodes and any edges of a graph that keys either by id, or else nothing."""
        filled = [keys for keys, has_any in self.arrays.items() if has_any]
        wrappers = {keys[:-1] for keys in filled}
        places = [*self.arrays, *(keys for keys in self.keyed if keys not in wrappers)]
        for nodes in (keys for keys in places if keys[-1] in _NODE_KEYS):
            edges = [keys for key in _EDGE_KEYS if (keys := (*nodes[:-1], key)) in places]
            edges.sort(key=filled.__contains__, reverse=True)
            graph = dict(zip(("nodes", "edges"), (nodes, *edges), strict=False))
            others = [keys for keys in filled if keys != nodes and keys[-1] != "hyperedges"]
            is_clear = not others or len(set(edges) & set(others)) == 1
            if is_clear and any(keys in self.keyed for keys in graph.values()):
                return graph
        return {}

    def has_records(self, keys: Keys) -> bool:
        return bool(self.arrays.get(keys) or self.keyed.get(keys))

    def skipped(self, *used: Keys) -> list[str]:
        """Return a note that names what lies beside ``used``, records first."""
        outers = dict.fromkeys(keys[:depth] for keys in used for depth in range(len(keys)))
        beside = ((*outer, key) for outer in outers for key in self.members.get(outer, ()))
        skipped = [keys for keys in beside if keys not in outers and keys not in used]
        skipped.sort(key=self.has_records, reverse=True)
        names = ", ".join(repr(".".join(keys)) for keys in skipped[:_NAMED_MAX])
        return [f"skipped the keys {names}{', …' * (len(skipped) > _NAMED_MAX)}"] if names else []


def _graph_by_words(filled: list[Keys]) -> dict[str, Keys] | None:
    """Accept less usual names, in any case, if just one array has a name of each kind."""
    nodes = [keys for keys in filled if word_of(keys[-1]) in _NODE_WORDS]
    edges = [keys for keys in filled if word_of(keys[-1]) in _EDGE_WORDS]
    is_clear = len(nodes) == len(edges) == 1 and nodes[0][:-1] == edges[0][:-1]
    return {"nodes": nodes[0], "edges": edges[0]} if is_clear else None


@lru_cache(maxsize=64)
def layout_of(path: Path, _stamp: object, encoding: str | None) -> Layout | None:
    """Check the syntax of the whole file, and describe it if it is a single object."""
    with path.open("rb") as raw:
        stream = JsonStream(unpacked(raw, refuse_bombs=True), encoding)
        layout = None
        if not stream.peek():
            raise Unreadable("the file is empty")
        if stream.peek() == "{":
            _survey(stream, (), layout := Layout())
        while stream.peek():
            stream.skip_items()
            layout = None
        return layout


def _survey(stream: JsonStream, outer: Keys, layout: Layout) -> None:
    members: list[str] = []
    if len(layout.members) < _LISTED_MAX:
        layout.members[outer] = members
    has_objects = False
    for key in stream.items():
        keys, first = (*outer, key), stream.peek()
        has_objects |= first == "{" and key != "/"
        if len(members) < _LISTED_MAX:
            members.append(key)
        if len(keys) > _DEPTH_MAX:
            stream.skip()
        elif first == "[":
            starts = set()
            for _ in stream.items():
                starts.add(stream.skip()[0])
            layout.is_flat &= starts.isdisjoint("[{")
            if keys in layout.arrays:
                raise Unreadable(f"the key {key[:80]!r} occurs twice in one object")
            if ("{" in starts or not starts) and len(layout.arrays) < _LISTED_MAX:
                layout.arrays[keys] = bool(starts)
        elif first == "{":
            layout.is_flat &= not outer or key == "/"
            _survey(stream, keys, layout)
        else:
            layout.is_flat &= not outer or key == "/"
            stream.skip()
    if outer and (has_objects or outer[-1] in _NODE_KEYS):
        _add_keyed(layout, outer, has_objects=has_objects)


def _add_keyed(layout: Layout, keys: Keys, *, has_objects: bool) -> None:
    """Each depth has its own limit, so that records do not crowd out the object that keys them."""
    if len(layout.keyed) < _LISTED_MAX * (_DEPTH_MAX + 1 - len(keys)):
        layout.keyed[keys] = has_objects
