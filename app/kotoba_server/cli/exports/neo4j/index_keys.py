"""The size limits of Neo4j's index keys. Kotoba indexes values of any size.

One key beyond its limit fails the whole index, or stops the script at the index's constraint.
"""

from collections import Counter
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Any, Final, NamedTuple

from cluster_core.graph.model.spatial import Point
from cluster_core.graph.model.temporal import types as temporal
from cluster_core.graph.model.uuids import UuidValue
from cluster_core.graph.model.values import Scalar, Value
from cluster_core.graph.model.vectors import VectorValue

__all__ = ["IndexKeys"]

_RANGE_KEY_BYTES_MAX: Final = 8_167
"""For all properties of a key. A single string may have three bytes fewer."""
_TERM_BYTES_MAX: Final = 32_766
"""For a term of Lucene, which holds text and full-text indexes."""
_ITEM_BYTES: Final[dict[type, int]] = {
    bool: 1,
    int: 8,
    float: 8,
    temporal.Date: 8,
    temporal.LocalTime: 8,
    temporal.Time: 12,
    temporal.LocalDateTime: 12,
    temporal.DateTime: 16,
    temporal.Duration: 28,
    UuidValue: 16,
}
_HEADER_BYTES: Final[dict[type, int]] = {int: 1, float: 1, Point: 3}
"""The type of numbers and the coordinate system of points, which a list stores once."""


class _Limit(NamedTuple):
    index_name: str
    properties: Sequence[str]
    is_exceeded: Callable[[list[Value]], bool]


class IndexKeys:
    """Counts, for each index, the exported elements whose key Neo4j cannot hold."""

    def __init__(self) -> None:
        self.oversized: Final[Counter[str]] = Counter()
        self._limits: dict[tuple[str, str], list[_Limit]] = {}

    def watch(self, indexes: Iterable[Mapping[str, Any]]) -> None:
        """Take the rows of ``SHOW INDEXES``."""
        for row in indexes:
            is_keyword = row["options"]["indexConfig"].get("fulltext.analyzer") == "keyword"
            if is_exceeded := _has_long_keyword if is_keyword else _TESTS.get(row["type"]):
                limit = _Limit(row["name"], row["properties"], is_exceeded)
                for label in row["labelsOrTypes"]:
                    self._limits.setdefault((row["entityType"], label), []).append(limit)

    def measure(self, entity: Mapping[str, Any], stored: Mapping[str, Value]) -> None:
        """Take a node or an edge in the API's JSON form, and the properties that Neo4j gets."""
        is_node = "labels" in entity
        kind = "NODE" if is_node else "RELATIONSHIP"
        exceeded = {
            limit.index_name
            for label in (entity["labels"] if is_node else [entity["label"]])
            for limit in self._limits.get((kind, label), ())
            if limit.is_exceeded([stored.get(key) for key in limit.properties])
        }
        if exceeded:
            self.oversized.update(exceeded)


def _is_long_range_key(values: list[Value]) -> bool:
    """An element that lacks one of the properties is not indexed."""
    return None not in values and sum(map(_range_bytes, values)) > _RANGE_KEY_BYTES_MAX


def _range_bytes(value: Value) -> int:
    """Count a byte for the type, two for the length of a list, its header, and its items."""
    if isinstance(value, bytes):
        return 3 + _HEADER_BYTES[int] + len(value)
    if not isinstance(value, list):
        return 1 + _HEADER_BYTES.get(type(value), 0) + _item_bytes(value)
    header = _HEADER_BYTES.get(type(value[0]), 0) if value else 0
    return 3 + header + sum(map(_item_bytes, value))


def _item_bytes(item: Scalar) -> int:
    if isinstance(item, str):
        return 2 + len(item.encode())
    if isinstance(item, VectorValue):
        return 2 + len(item.data)
    return 8 * len(item.coordinates) if isinstance(item, Point) else _ITEM_BYTES[type(item)]


def _has_long_text(values: Sequence[Value]) -> bool:
    return any(type(value) is str and len(value.encode()) > _TERM_BYTES_MAX for value in values)


def _has_long_keyword(values: list[Value]) -> bool:
    """The analyzer ``keyword`` makes one term of each string. The others split long words."""
    return any(_has_long_text(value if isinstance(value, list) else [value]) for value in values)


_TESTS: Final[dict[str, Callable[[list[Value]], bool]]] = {
    "RANGE": _is_long_range_key,
    "TEXT": _has_long_text,
}
