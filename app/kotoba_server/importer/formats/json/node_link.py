"""The node-link form of JSON, as NetworkX, D3, Cytoscape and graphology write it.

No standard says how an edge names its ends: by a key of the nodes, or by their position in the
array. So the ends are compared with each key and with the positions, and the best fit is chosen.
"""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Callable, Container, Iterator, Mapping
from itertools import islice
from typing import Any, Final

import orjson

from cluster_core.files.errors import Unreadable
from kotoba_server.importer.formats.graph_rows import TYPE_PROPERTIES, GraphRows
from kotoba_server.importer.model.content import Batch, Document
from kotoba_server.importer.model.rows import BadRow, Row
from kotoba_server.importer.model.sources import Kind, Source

__all__ = ["OBJECT_KEY", "find_id_key", "name_of", "node_link_batches", "unwrapped"]

OBJECT_KEY: Final = "\0key"
"""The field that carries the key of a record in an object, as in JSON Graph Format 2."""
_END_KEYS: Final = (
    *(("source", "target"), ("from", "to"), ("Source", "Target"), ("From", "To")),
    ("src", "dst"),
)
_WRAPPERS: Final = ("data", "attributes")
"""Cytoscape and graphology keep the properties in an object under this key."""
_ID_LIKE: Final = re.compile(
    r"(?i:(.*[\W_]|node|vertex|u{1,2})?(id|key)|name|index|node)|.*[a-z]I[dD]"
)
_ENDS_MAX: Final = 2_000
"""The distinct ends that are compared with the nodes."""
_KEYS_MAX: Final = 100

_Parts = tuple[dict[str, Any], dict[str, Any]]
"""The fields of a node or an edge, and the entries of its object ``properties``."""
_Fit = dict[str, int]
"""For each end that names a node, the position of that node."""
_Objects = Iterator[tuple[int, dict[str, Any]]]
"""Nodes or edges, with their positions."""


def node_link_batches(
    source: Source, documents: Iterator[Document], id_key: str | None
) -> Iterator[Batch]:
    """Build the rows. Without ``id_key``, a node's name is its position."""
    rows = GraphRows(source, "node-link")
    for position, (line, value, end) in enumerate(documents):
        row: Row
        if not isinstance(value, dict):
            row = value if isinstance(value, BadRow) else BadRow(line, "not an object")
        elif source.kind == "edges":
            row = _edge(source, rows, line, *_parts(value, source.kept_wrappers))
        else:
            row = _node(rows, line, position, id_key, *_parts(value, source.kept_wrappers))
        yield Batch([row], [end])


def _parts(element: dict[str, Any], kept: frozenset[str]) -> _Parts:
    """Unwrap the objects that are not ``kept``, and separate the object ``properties``.

    Its keys are never structure: an edge may have a property ``source`` as well as a source.
    """
    fields = unwrapped(element, {key for key in kept if not _wraps_structure(element, key)})
    inner = fields.get("properties")
    if not isinstance(inner, dict) or "/" in inner or "properties" in kept:
        return fields, {}
    return {name: value for name, value in fields.items() if name != "properties"}, inner


def _wraps_structure(element: dict[str, Any], key: str) -> bool:
    """Return whether only the wrapper ``key`` has the id or the ends, as in Cytoscape's files."""
    if key not in _WRAPPERS or not isinstance(inner := element.get(key), dict):
        return False
    names = ("id", *(start for start, _ in _END_KEYS))
    is_outside = any(name in names or _ID_LIKE.fullmatch(name) for name in element)
    return not is_outside and any(name in inner for name in names)


def _conflict(fields: dict[str, Any], inner: dict[str, Any]) -> str | None:
    """Say why the parts cannot be joined. An ``id`` beside the properties yields to theirs."""
    for name, value in inner.items():
        if name != "id" and fields.get(name) not in (None, value):
            return f"{name!r} has one value in properties, another beside"
    return None


def unwrapped(fields: dict[str, Any], kept: Container[str]) -> dict[str, Any]:
    """Lift the properties out of the objects that wrap them, except out of ``kept``."""
    metadata = fields.get("metadata")
    if isinstance(metadata, dict) and "/" not in metadata and "metadata" not in kept:
        fields = {name: value for name, value in fields.items() if name != "metadata"}
        fields |= {
            f"metadata.{name}" if name in fields else name: value
            for name, value in metadata.items()
        }
    for key in _WRAPPERS:
        if isinstance(inner := fields.get(key), dict) and "/" not in inner and key not in kept:
            outer = {name: value for name, value in fields.items() if name != key}
            if isinstance(place := outer.get("position"), dict):
                del outer["position"]
                outer |= place
            return inner | outer | (inner if key == "data" else {})
    return fields


def _node(
    rows: GraphRows,
    line: int,
    position: int,
    key: str | None,
    fields: dict[str, Any],
    inner: dict[str, Any],
) -> Row:
    if (name := position if key is None else fields.get(key, inner.get(key))) is None:
        return BadRow(line, f"the node has no {key}")
    if OBJECT_KEY in fields:
        fields.setdefault("id", fields.pop(OBJECT_KEY))
    labels = fields.get("labels")
    if isinstance(labels, list) and all(isinstance(label, str) for label in labels):
        del fields["labels"]
    else:
        labels = []
    if why := _conflict(fields, inner):
        return BadRow(line, why, ("", name_of(name)))
    return rows.node(line, name_of(name), labels, fields | inner)


def _edge(
    source: Source, rows: GraphRows, line: int, fields: dict[str, Any], inner: dict[str, Any]
) -> Row:
    if not (ends := _pop_ends(fields)):
        return BadRow(line, "the edge needs a source and a target")
    label = ""
    for name in TYPE_PROPERTIES if inner and not source.labels else ():
        if not label and isinstance(fields.get(name), str) and name not in source.columns:
            label = fields.pop(name)
    if why := _conflict(fields, inner):
        return BadRow(line, why)
    return rows.edge(line, ends[0], ends[1], label, fields | inner)


def _pop_ends(fields: dict[str, Any]) -> list[str]:
    """Remove and return the names of both ends, or of none."""
    keys = next((pair for pair in _END_KEYS if pair[0] in fields), ())
    ends = [fields.pop(key, None) for key in keys]
    # A D3 simulation replaces each end with its node.
    ends = [end.get("id", end.get("index", end)) if isinstance(end, dict) else end for end in ends]
    return [] if None in ends else list(map(name_of, ends))


def name_of(id: Any) -> str:
    """Convert an id to a name. NetworkX writes a tuple as a list."""
    if isinstance(id, float) and id.is_integer():
        return str(int(id))
    return id if isinstance(id, str) else orjson.dumps(id).decode()


# Finding the id


def find_id_key(
    documents: Callable[[Kind], Iterator[Document]],
    declared: Mapping[str, bool],
    kept: frozenset[str],
) -> str | None:
    """Return the key of the nodes that the edges refer to, or None for their positions.

    ``declared`` says whether keys in ``--map`` are the id, and ``kept`` are the wrappers that stay
    whole. Raises Unreadable if several choices fit, and would connect different nodes.
    """

    def objects(kind: Kind, count_max: int | None = None) -> _Objects:
        for position, document in enumerate(islice(documents(kind), count_max)):
            if isinstance(document.value, dict):
                fields, inner = _parts(document.value, kept)
                yield position, inner | fields if kind == "nodes" else fields

    first = next(objects("nodes"), (0, {}))[1]
    default = next((key for key in (*filter(declared.get, declared), "id") if key in first), None)
    ends = _sampled_ends(objects("edges", None if default is None else _ENDS_MAX))
    fits = _fits(objects("nodes"), ends, default)
    best = max(map(len, fits.values()), default=0)
    if default is not None and len(fits[default]) * (2 if declared.get(default) else 1) >= best:
        return default
    if 2 * best <= len(ends):
        return default
    excluded = {key for key, is_id in declared.items() if not is_id}
    keys = [key for key, fit in fits.items() if len(fit) == best]
    if None in keys:  # Any numbers may look like positions by chance.
        keys = [
            None,
            *(key for key in keys if key and _ID_LIKE.fullmatch(key) and key not in excluded),
        ]
    else:
        keys = [key for key in keys if key and _ID_LIKE.fullmatch(key)] or keys
    if default is not None and fits[default] and default not in declared:
        keys.append(default)  # An end may lack its node.
    chosen, *others = keys
    for other in others:
        if other is not None and fits[other] != fits[chosen]:
            raise Unreadable(_ambiguity(chosen, other))
    return chosen


def _ambiguity(first: str | None, second: str) -> str:
    by_first = f"{first}={first}:ID" if first else f"{second}={second}"
    what = repr(first) if first else "position"
    return (
        f"its edges may refer to the nodes by {second!r} or by {what}; add "
        f"--map '{second}={second}:ID' for {second!r}, or --map '{by_first}' for {what}"
    )


def _sampled_ends(edges: _Objects) -> set[str]:
    """Return the first ends, and the extremes, which tell ids from 1 from positions from 0."""
    ends: set[str] = set()
    extremes: list[tuple[int, str]] = []
    for _, fields in edges:
        names = _pop_ends(fields)
        if len(ends) < _ENDS_MAX:
            ends.update(names)
        elif names:
            ordered = sorted([*extremes, *((len(name), name) for name in names)])
            extremes = [ordered[0], ordered[-1]]
    return ends | {name for _, name in extremes}


def _fits(nodes: _Objects, ends: set[str], default: str | None) -> dict[str | None, _Fit]:
    """Match the ends with the positions and with each key, until ``default`` has them all."""
    fits: dict[str | None, _Fit] = defaultdict(dict)
    repeating: set[str | None] = set()
    for position, fields in nodes:
        for key, value in [(None, position), *islice(fields.items(), _KEYS_MAX)]:
            is_end = (name := name_of(value)) in ends and (key in fits or len(fits) < _KEYS_MAX)
            if is_end and fits[key].setdefault(name, position) != position:
                repeating.add(key)
        if default is not None and len(fits[default]) == len(ends):
            break
    return {key: fit for key, fit in fits.items() if key not in repeating or key == default}
