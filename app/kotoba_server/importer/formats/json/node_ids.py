"""Finds the key of a JSON graph's nodes that its edges refer to.

No standard says how an edge names its ends: by a key of the nodes, or by their position in the
array. So the ends are compared with each key and with the positions, and the best fit is chosen.
"""

from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping
from itertools import islice
from typing import Any, Final

from cluster_core.files.errors import Unreadable
from kotoba_server.importer.formats.json.elements import (
    FIRST_EDGES,
    OBJECT_KEY,
    end_names,
    find_ends,
    keys_of_ends,
    name_of,
    parts_of,
)
from kotoba_server.importer.model.content import Document
from kotoba_server.importer.model.headers import declared_ids
from kotoba_server.importer.model.role_names import RESERVED_ENDS, Pair, is_id_like
from kotoba_server.importer.model.sources import Kind, References

__all__ = ["find_references"]

_ENDS_MAX: Final = 2_000
"""The distinct ends that are compared with the nodes."""
_KEYS_MAX: Final = 100

_Fit = dict[str, int]
"""For each end that names a node, the position of that node."""
_Objects = Iterator[tuple[int, dict[str, Any]]]
"""Nodes or edges, with their positions."""


def find_references(
    documents: Callable[[Kind], Iterator[Document]],
    columns: Mapping[str, str],
    kept: frozenset[str],
    table_ends: frozenset[str] = frozenset(),
) -> References:
    """Find the keys of the ends, and the key of the nodes that they refer to.

    ``columns`` are the mappings, ``table_ends`` those that yield to reserved ends, and ``kept`` the
    wrappers that stay whole. Raises Unreadable if several choices fit, and would connect different
    nodes.
    """

    def objects(kind: Kind, count_max: int | None) -> _Objects:
        for position, document in enumerate(islice(documents(kind), count_max)):
            if isinstance(document.value, dict):
                fields, inner = parts_of(document.value, kept)
                yield position, inner | fields if kind == "nodes" else fields

    def are_nodes(names: set[str]) -> bool:
        fits = _fits(objects("nodes", None), names, None)
        return any(2 * len(fit) > len(names) for fit in fits.values())

    edges = [fields for _, fields in objects("edges", FIRST_EDGES)]
    own = {key: spec for key, spec in columns.items() if key not in table_ends}
    if (ends := find_ends(edges, own, are_nodes)) not in RESERVED_ENDS and table_ends:
        ends = find_ends(edges, columns, are_nodes)
    return References(ends, _id_key(objects, ends, declared_ids(columns) | {OBJECT_KEY: True}))


def _id_key(
    objects: Callable[[Kind, int | None], _Objects],
    usual: Pair | None,
    declared: Mapping[str, bool],
) -> str | None:
    """Choose the best fit. ``declared`` says whether keys in ``--map`` are the id."""
    first = next(objects("nodes", None), (0, {}))[1]
    default = next((key for key in (*filter(declared.get, declared), "id") if key in first), None)
    ends = _sampled_ends(objects("edges", None if default is None else _ENDS_MAX), usual)
    fits = _fits(objects("nodes", None), ends, default)
    best = max(map(len, fits.values()), default=0)
    if default is not None and len(fits[default]) * (2 if declared.get(default) else 1) >= best:
        return default
    if 2 * best <= len(ends):  # Most ends have no node.
        is_open = default is None and None not in fits
        likely = [key for key in fits if key and key not in declared and is_id_like(key)]
        return max(likely if is_open else [], key=lambda key: len(fits[key]), default=default)
    excluded = {key for key, is_id in declared.items() if not is_id}
    keys = [key for key, fit in fits.items() if len(fit) == best]
    if None in keys:  # Any numbers may look like positions by chance.
        keys = [
            None,
            *(key for key in keys if key and is_id_like(key) and key not in excluded),
        ]
    else:
        keys = [key for key in keys if key and is_id_like(key)] or keys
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


def _sampled_ends(edges: _Objects, usual: Pair | None) -> set[str]:
    """Return the first ends, and the extremes, which tell ids from 1 from positions from 0."""
    ends: set[str] = set()
    extremes: list[tuple[int, str]] = []
    for _, fields in edges:
        names = end_names(fields, keys_of_ends(fields, usual))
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
