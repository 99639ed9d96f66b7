"""The nodes and edges of a JSON graph: the objects that wrap their values, and the keys of ends."""

from collections.abc import Callable, Container, Iterable, Mapping
from functools import lru_cache
from typing import Any, Final

from kotoba_server.importer.model.columns import parse_column
from kotoba_server.importer.model.nested_values import json_text
from kotoba_server.importer.model.role_names import (
    END_PAIRS,
    RARE_END_PAIRS,
    RESERVED_ENDS,
    Pair,
    end_pairs,
    is_id_like,
    is_period,
    word_of,
)

__all__ = [
    "FIRST_EDGES",
    "OBJECT_KEY",
    "end_names",
    "find_ends",
    "keys_of_ends",
    "name_of",
    "parts_of",
    "unwrapped",
]

OBJECT_KEY: Final = "\0key"
"""The field that carries the key of a record in an object, as in JSON Graph Format 2."""
FIRST_EDGES: Final = 100
"""The edges by which the keys of the ends are chosen."""
_WRAPPERS: Final = ("data", "attributes")
"""Cytoscape and graphology keep the properties in an object under this key."""

_Parts = tuple[dict[str, Any], dict[str, Any]]
"""The fields of a node or an edge, and the entries of its object ``properties``."""


def parts_of(element: dict[str, Any], kept: frozenset[str]) -> _Parts:
    """Unwrap the objects that are not ``kept``, and separate the object ``properties``.

    Its keys are never structure: an edge may have a property ``source`` as well as a source.
    """
    whole = kept and {key for key in kept if not _wraps_structure(element, key)}
    fields = unwrapped(element, whole)
    inner = fields.get("properties")
    if not isinstance(inner, dict) or "/" in inner or "properties" in kept:
        return fields, {}
    return {name: value for name, value in fields.items() if name != "properties"}, inner


def _wraps_structure(element: dict[str, Any], key: str) -> bool:
    """Return whether only the wrapper ``key`` has the id or the ends, as in Cytoscape's files."""
    if key not in _WRAPPERS or not isinstance(inner := element.get(key), dict):
        return False
    is_outside = any(map(is_id_like, element)) or _ranked_pairs(tuple(element), ())
    return not is_outside and bool("id" in inner or _ranked_pairs(tuple(inner), ()))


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


def name_of(id: Any) -> str:
    """Convert an id to a name. NetworkX writes a tuple as a list."""
    if isinstance(id, float) and id.is_integer():
        return str(int(id))
    return id if isinstance(id, str) else json_text(id)


# Ends


def find_ends(
    objects: Iterable[dict[str, Any]],
    columns: Mapping[str, str],
    are_nodes: Callable[[set[str]], bool] = lambda _: False,
) -> Pair | None:
    """Return the keys of the ends: the best pair that any object has.

    A period comes last, unless ``are_nodes`` finds that its years or dates name nodes.
    """
    mappings = tuple(columns.items())
    ranks: dict[Pair, int] = {}
    starts: dict[Pair, set[str]] = {}
    for fields in objects:
        for pair, rank in _ranked_pairs(tuple(fields), mappings).items():
            ranks[pair] = rank
            values = starts.setdefault(pair, set())
            if fields[pair[0]] is not None and len(values) < FIRST_EDGES:
                values.add(name_of(fields[pair[0]]))

    def order(pair: Pair) -> tuple[bool, int]:
        is_doubtful = ranks[pair] >= 0 and is_period(pair[0], starts[pair])
        return is_doubtful and not are_nodes(starts[pair]), ranks[pair]

    return min(ranks, key=order, default=None)


@lru_cache(maxsize=1_024)
def _ranked_pairs(keys: tuple[str, ...], mappings: tuple[tuple[str, str], ...]) -> dict[Pair, int]:
    """Return the candidates among ``keys``. Those that ``--map`` declares have negative ranks."""
    mapped = {key: parse_column(spec) for key, spec in mappings if key in keys}
    declared = {column.role: key for key, column in mapped.items()}
    start, end = declared.get("start"), declared.get("end")
    reserved = {key: key for key in keys if key not in (start, end)}
    names = {key: (mapped[key].name or "") if key in mapped else key for key in reversed(reserved)}
    words = {word_of(name): key for key, name in names.items()}
    rules = [(reserved, pair) for pair in RESERVED_ENDS]
    rules += ((words, pair) for pair in (*END_PAIRS, *RARE_END_PAIRS))
    ranks: dict[Pair, int] = {}
    for rank, (found, pair) in enumerate(rules, 0 if start is end is None else -len(rules)):
        for candidate in end_pairs(found, [pair], start, end):
            ranks.setdefault(candidate, rank)
    return ranks


def keys_of_ends(fields: dict[str, Any], usual: Pair | None) -> Pair | None:
    """Return the ``usual`` keys of a file, or the reserved ones that this edge has instead."""
    if usual is not None and usual[0] in fields:
        return usual
    return next((pair for pair in RESERVED_ENDS if pair[0] in fields), None)


def end_names(fields: dict[str, Any], keys: Pair | None) -> list[str]:
    """Return the names of both ends, or of none."""
    ends = [fields.get(key) for key in keys or ()]
    # A D3 simulation replaces each end with its node.
    ends = [end.get("id", end.get("index", end)) if isinstance(end, dict) else end for end in ends]
    return [] if None in ends else list(map(name_of, ends))
