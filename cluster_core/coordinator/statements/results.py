"""The elements in the rows of an answer, and an answer as bytes: remembered, or compared."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Any, Final

import msgspec
from msgspec.structs import astuple, replace

from cluster_core.common.types import Timestamp, id_of
from cluster_core.cypher.statements import CypherResult, Effects
from cluster_core.cypher.values import Datum, Element, Node, Path, Relationship
from cluster_core.graph.entities import Edge, Entity, Vertex
from cluster_core.graph.values import encode_message, message_decoder

__all__ = [
    "as_remembered",
    "element_of",
    "elements_in",
    "encode_answer",
    "give",
    "recalled",
    "stamp",
    "with_elements",
]

REMEMBERED_BYTES_MAX: Final = 64 << 10
"""Of an answer under an Idempotency-Key; a retry gets a larger one without its rows."""
ROWS_MAX: Final = 1_000
"""More are not even encoded, to see whether they fit."""

_NESTED: Final = frozenset((list, dict, Node, Relationship, Path))
_NODE, _RELATIONSHIP, _PATH = range(3)
"""What stands for one of these is a map with that key, for those of Cypher have only strings."""


def elements_in(value: Datum) -> Iterator[Element]:
    """At any depth; some may come several times."""
    open_ = [[value]]
    while open_:
        items = open_.pop()
        if _NESTED.isdisjoint(map(type, items)):
            continue
        for item in items:
            kind = type(item)
            if kind is Node or kind is Relationship:
                yield item
            elif kind is list:
                open_.append(item)
            elif kind is dict:
                open_.append(list(item.values()))
            elif kind is Path:
                open_ += (item.nodes, item.relationships)


def with_elements(
    value: Datum, other: Callable[[Any], Datum], path: Callable[[Any, Any], Datum] = Path
) -> Datum:
    """``value``, with what ``other`` gives in the place of each element."""
    kind = type(value)
    if kind not in _NESTED:
        return value
    if kind is list:
        if _NESTED.isdisjoint(map(type, value)):
            return value
        return [with_elements(item, other, path) for item in value]
    if kind is dict:
        return {key: with_elements(item, other, path) for key, item in value.items()}
    if kind is Path:
        return path(list(map(other, value.nodes)), list(map(other, value.relationships)))
    return other(value)


def element_of(record: Entity) -> Element:
    """One that belongs to no statement."""
    if isinstance(record, Vertex):
        node = Node(id_of(record.digest))
        node.read(record)
        return node
    ends = Node(id_of(record.source)), Node(id_of(record.target))
    relationship = Relationship(id_of(record.digest), record.label, *ends)
    relationship.read(record)
    return relationship


def give(element: Element, record: Entity) -> None:
    """``record`` is of its kind."""
    if isinstance(element, Node) and isinstance(record, Vertex):  # noqa: SIM114 (types)
        element.read(record)
    elif isinstance(element, Relationship) and isinstance(record, Edge):
        element.read(record)


def stamp(element: Element, timestamp: Timestamp) -> None:
    """What had no time yet was committed at ``timestamp``."""
    record = element.record
    if record is not None and not record.updated_at:
        created_at = record.created_at or timestamp
        give(element, replace(record, created_at=created_at, updated_at=timestamp))


class _Answer(msgspec.Struct, array_like=True, frozen=True):
    columns: list[str]
    rows: Any
    effects: Effects
    bound: str | None = None
    read_at: Timestamp = 0
    """Of a statement that wrote nothing: it happened then, and not when it was remembered."""


_decode: Final = message_decoder(_Answer)


def encode_answer(result: CypherResult, read_at: Timestamp = 0) -> bytes | None:
    """What a client can act upon; None where that is much."""
    if len(result.rows) > ROWS_MAX:
        return None
    rows = with_elements(result.rows, _plain, lambda *steps: {_PATH: steps})
    answer = _Answer(list(result.columns), rows, result.effects, result.bound, read_at)
    encoded = encode_message(answer)
    return encoded if len(encoded) <= REMEMBERED_BYTES_MAX else None


def _plain(element: Element) -> Datum:
    assert element.record is not None
    return {_NODE if type(element) is Node else _RELATIONSHIP: astuple(element.record)}


def as_remembered(result: CypherResult, read_at: Timestamp = 0) -> bytes:
    """All of ``result``, or else that it was done."""
    without_rows = _Answer([], [], result.effects, "remembered", read_at)
    return encode_answer(result, read_at) or encode_message(without_rows)


def recalled(answer: bytes, timestamp: Timestamp) -> CypherResult:
    """The result that was remembered at ``timestamp``."""
    found = _decode(answer)
    rows = _revived(found.rows)
    for element in elements_in(rows):
        stamp(element, timestamp)
    return CypherResult(
        columns=found.columns,
        rows=rows,
        access="write",
        timestamp=found.read_at or timestamp,
        effects=found.effects,
        bound=found.bound,
    )


def _revived(value: Any) -> Datum:
    if type(value) is list:
        return list(map(_revived, value))
    if type(value) is not dict:
        return value
    if _NODE in value:
        vertex = Vertex(*value[_NODE])
        return element_of(replace(vertex, labels=tuple(vertex.labels)))
    if _RELATIONSHIP in value:
        return element_of(Edge(*value[_RELATIONSHIP]))
    if _PATH in value:
        return Path(*_revived(value[_PATH]))
    return {key: _revived(item) for key, item in value.items()}
