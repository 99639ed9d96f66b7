"""Conversion of property values to what Neo4j can store, with a report of the changes."""

from base64 import b64encode
from collections import Counter
from collections.abc import Mapping
from typing import Any, Final

from cluster_core.graph.model.spatial import Point
from cluster_core.graph.model.temporal.types import DateTime
from cluster_core.graph.model.uuids import UuidValue
from cluster_core.graph.model.values import Link, Scalar, Value, value_from_json
from cluster_core.graph.model.vectors import VectorValue
from kotoba_server.cli.exports.properties import json_text

__all__ = ["Conversion"]

_FLOAT_EXACT_MAX: Final = 1 << 53
_UNKNOWN_ZONES: Final = frozenset(
    {"America/Coyhaique", "EST", "Factory", "GMT+0", "GMT-0", "HST", "MST", "ROC", "localtime"}
)
"""The names of the time zone database that Neo4j 5.26 refuses."""
_NEWER_TYPES: Final[dict[type, str]] = {
    VectorValue: "a vector needs Cypher 25 in the Enterprise Edition of Neo4j 2025.10 or later",
    UuidValue: "a UUID needs Cypher 25 in a release of Neo4j that has this type",
}
"""These stay as they are, since a list or a string would not equal them."""


class Conversion:
    """Converts properties, and counts the changed values for each key and reason."""

    def __init__(self) -> None:
        self._changes: Counter[tuple[str, str]] = Counter()

    def properties(self, entity: Mapping[str, Any]) -> dict[str, Value]:
        """Return the properties of a node or an edge in the API's JSON form."""
        return {key: self._value(key, value) for key, value in entity["properties"].items()}

    def without_bytes(self, properties: dict[str, Value]) -> dict[str, Value]:
        """Convert properties further for a script, since Cypher has no literal for bytes."""
        texts = {key: b64encode(it).decode() for key, it in properties.items() if type(it) is bytes}
        self._changes.update((key, "bytes are Base64 text") for key in texts)
        return properties | texts

    def report(self) -> list[str]:
        return [
            f"the property {key!r}: {change} ({count:,} value{'s' * (count > 1)})"
            for (key, change), count in sorted(self._changes.items())
        ]

    def _value(self, key: str, document: Any) -> Value:
        value = value_from_json(document)
        first = value[0] if isinstance(value, list) and value else value
        if requirement := _NEWER_TYPES.get(type(first)):
            self._changes[key, requirement] += 1
        if type(value) is Link:
            self._changes[key, "a link is the text of its CID"] += 1
            return str(value)
        if not isinstance(value, list):
            return self._in_known_zone(key, value)
        types = {(Point, item.srid) if type(item) is Point else type(item) for item in value}
        if len(types) <= 1 and types.isdisjoint((Link, bytes, type(None))):
            return (
                [self._in_known_zone(key, item) for item in value] if DateTime in types else value
            )
        if types == {int, float} and all(map(_is_exact_as_float, value)):
            self._changes[key, "the integers in a list with floats are floats"] += 1
            return [float(item) if type(item) is int else item for item in value]
        self._changes[key, "a list with mixed types, nulls, bytes or links is JSON text"] += 1
        return json_text(document)

    def _in_known_zone(self, key: str, value: Scalar) -> Scalar:
        if type(value) is not DateTime or value.zone not in _UNKNOWN_ZONES:
            return value
        self._changes[key, f"the time zone {value.zone} is a fixed offset"] += 1
        return DateTime(value.days, value.nanos, value.offset_s)


def _is_exact_as_float(number: object) -> bool:
    return not isinstance(number, int) or abs(number) <= _FLOAT_EXACT_MAX
