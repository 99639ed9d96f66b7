"""Result rows: traversal of their elements, and encoding for idempotency records and replay."""

from collections.abc import Iterator
from itertools import chain
from typing import Any, Final

import msgspec
from msgspec.structs import astuple, replace

from cluster_core.common.hlc import format_timestamp
from cluster_core.common.types import Timestamp, id_of
from cluster_core.cypher.statements import CypherResult, Effects
from cluster_core.cypher.values import (
    NESTED,
    Datum,
    Element,
    Node,
    Path,
    Relationship,
    with_elements,
)
from cluster_core.errors import ResultLost
from cluster_core.graph.model.entities import Edge, Entity, Vertex
from cluster_core.graph.model.values import encode_message, encode_within, message_decoder

__all__ = [
    "are_scalars",
    "decode_stored_result",
    "element_of",
    "elements_in",
    "encode_rows",
    "encode_stored_result",
    "load_record",
    "stamp",
]

STORED_BYTES_MAX: Final = 64 << 10
"""Limit on a response stored under an Idempotency-Key. A larger one is stored without its rows."""
ROWS_MAX: Final = 1_000
"""A result with more rows is assumed to be too large, without being encoded."""

_NODE, _RELATIONSHIP, _PATH = range(3)
"""Integer map keys that mark encoded elements. Cypher maps have only string keys."""


def are_scalars(rows: list[list[Datum]]) -> bool:
    """Return True if no value in ``rows`` is an element or a container."""
    return NESTED.isdisjoint(map(type, chain.from_iterable(rows)))


def elements_in(value: Datum) -> Iterator[Element]:
    """Yield the elements at any depth of ``value``, possibly with repeats."""
    open_ = [[value]]
    while open_:
        items = open_.pop()
        if NESTED.isdisjoint(map(type, items)):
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


def element_of(record: Entity) -> Element:
    """Return a detached element that belongs to no statement."""
    if isinstance(record, Vertex):
        node = Node(id_of(record.digest))
        node.read(record)
        return node
    ends = Node(id_of(record.source)), Node(id_of(record.target))
    relationship = Relationship(id_of(record.digest), record.label, *ends)
    relationship.read(record)
    return relationship


def load_record(element: Element, record: Entity) -> None:
    """Load ``record``, which must be of the same kind, into ``element``."""
    if isinstance(element, Node) and isinstance(record, Vertex):  # noqa: SIM114 (types)
        element.read(record)
    elif isinstance(element, Relationship) and isinstance(record, Edge):
        element.read(record)


def stamp(element: Element, timestamp: Timestamp) -> None:
    """Fill in the element's unknown times with the commit timestamp."""
    record = element.record
    if record is not None and not record.updated_at:
        created_at = record.created_at or timestamp
        load_record(element, replace(record, created_at=created_at, updated_at=timestamp))


class _StoredResult(msgspec.Struct, array_like=True, frozen=True):
    columns: list[str]
    rows: Any
    effects: Effects
    bound: str | None = None
    """Set if the rows were left out."""
    read_at: Timestamp = 0
    """The snapshot time of a statement that wrote nothing, which is its serialization point."""


_decode: Final = message_decoder(_StoredResult)


def encode_rows(rows: list[list[Datum]]) -> Iterator[bytes]:
    """Encode what a client can observe of each row."""
    return map(encode_message, rows if are_scalars(rows) else _plain_rows(rows))


def _plain_rows(rows: list[list[Datum]]) -> list[list[Datum]]:
    return with_elements(rows, _plain, lambda *steps: {_PATH: steps})  # type: ignore[no-any-return]


def _encode_with_rows(result: CypherResult, read_at: Timestamp) -> bytes | None:
    if len(result.rows) > ROWS_MAX:
        return None
    rows = _plain_rows(result.rows)
    answer = _StoredResult(list(result.columns), rows, result.effects, None, read_at)
    return encode_within(answer, STORED_BYTES_MAX)


def _plain(element: Element) -> Datum:
    assert element.record is not None
    return {_NODE if type(element) is Node else _RELATIONSHIP: astuple(element.record)}


def encode_stored_result(result: CypherResult, read_at: Timestamp = 0) -> bytes:
    """Encode ``result`` for an idempotency record. The rows are left out if they are too large."""
    if (encoded := _encode_with_rows(result, read_at)) is not None:
        return encoded
    return encode_message(_StoredResult([], [], result.effects, "remembered", read_at))


def decode_stored_result(answer: bytes, timestamp: Timestamp) -> CypherResult:
    """Decode the result of an idempotency record that was committed at ``timestamp``.

    The record has only the net effect, which then stands for the operations too.
    Raises ResultLost if it has no rows because they were too large.
    """
    found = _decode(answer)
    if found.bound is not None:
        raise ResultLost(
            f"{ResultLost.PREAMBLE}only {ROWS_MAX:,} rows or {STORED_BYTES_MAX >> 10} KiB are kept "
            "for a retry. Do not run it again; read the data with another statement",
            timestamp=format_timestamp(found.read_at or timestamp),
        )
    rows = _decode_value(found.rows)
    for element in elements_in(rows):
        stamp(element, timestamp)
    return CypherResult(
        columns=found.columns,
        rows=rows,
        access="write",
        timestamp=found.read_at or timestamp,
        effects=found.effects,
        operations=found.effects,
    )


def _decode_value(value: Any) -> Datum:
    if type(value) is list:
        return list(map(_decode_value, value))
    if type(value) is not dict:
        return value
    if _NODE in value:
        vertex = Vertex(*value[_NODE])
        return element_of(replace(vertex, labels=tuple(vertex.labels)))
    if _RELATIONSHIP in value:
        return element_of(Edge(*value[_RELATIONSHIP]))
    if _PATH in value:
        return Path(*_decode_value(value[_PATH]))
    return {key: _decode_value(item) for key, item in value.items()}
