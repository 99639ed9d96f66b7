"""``toString``: the text of any value. A node or a relationship shows no properties.

>>> stringified({"b": [1.5, None], "a": "x"})
'{a: x, b: [1.5, null]}'
"""

from collections.abc import Iterable
from typing import Final

from cluster_core.cypher.errors import type_error
from cluster_core.cypher.semantics.arithmetic import text_of
from cluster_core.cypher.semantics.sizes import bounded, require_room
from cluster_core.cypher.values import KINDS, Datum, Kind, Node, NotLoaded, Path, Relationship

__all__ = ["SCALARS", "are_scalars", "require_scalar", "stringified"]

_COMPOUND: Final = Kind.LIST | Kind.MAP | Kind.BYTES | Kind.ELEMENT | Kind.PATH
SCALARS: Final = Kind.ANY & ~_COMPOUND
"""The types that Cypher 5 converts."""
_COMPOUND_TYPES: Final = frozenset(it for it, kind in KINDS.items() if kind in _COMPOUND)
_BYTE_CHARACTERS: Final = len("-128, ")


def are_scalars(values: Iterable[Datum]) -> bool:
    return _COMPOUND_TYPES.isdisjoint(map(type, values))


def require_scalar(value: Datum) -> Datum:
    """Return ``value``, unless the ``toString`` of Cypher 5 refuses it."""
    if type(value) in _COMPOUND_TYPES:
        message = f"toString() takes {SCALARS}, not {KINDS[type(value)]}"
        raise type_error(message, "InvalidArgumentValue")
    return value


def stringified(value: Datum) -> str:
    if type(value) not in _COMPOUND_TYPES:
        return "null" if value is None else text_of(value)
    try:
        return bounded(_compound(value))
    except NotLoaded as missing:
        missing.within = value
        raise


def _compound(value: Datum) -> str:
    match value:
        case Node():
            return f"({''.join(f':{label}' for label in sorted(value.current_labels()))})"
        case Relationship():
            return f"[:{value.type}]"
        case Path():
            steps = map(_step, value.nodes, value.relationships, value.nodes[1:])
            return _compound(value.nodes[0]) + _joined("", steps)
        case dict():
            entries = (f"{key}: {stringified(value[key])}" for key in sorted(value))
            return f"{{{_joined(', ', entries)}}}"
        case bytes():
            require_room(_BYTE_CHARACTERS * len(value))
            return str(memoryview(value).cast("b").tolist())
    return f"[{_joined(', ', map(stringified, value))}]"


def _joined(separator: str, texts: Iterable[str]) -> str:
    """The weight of a list says nothing about the labels of its nodes, so count as they come."""
    parts, length = [], 0
    for text in texts:
        require_room(length := length + len(text))
        parts.append(text)
    return separator.join(parts)


def _step(before: Node, relationship: Relationship, after: Node) -> str:
    arrow = "-{}->" if relationship.source == before else "<-{}-"
    return arrow.format(_compound(relationship)) + _compound(after)
