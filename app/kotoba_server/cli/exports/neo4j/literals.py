"""Prepares names and values for APOC's Cypher writer, where Neo4j would misread its plain text."""

import re
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, Final

from cluster_core.graph.model.temporal.types import SECOND_NS, DateTime, Time, offset_text
from cluster_core.graph.model.values import Value
from kotoba_server.command_errors import CommandFailed

__all__ = [
    "ENCODING_CHECK",
    "escaped_name",
    "has_offset_seconds",
    "needs_escapes",
    "prepared",
    "prepared_value",
    "zone_of",
]

ENCODING_CHECK: Final = (
    "RETURN date(CASE WHEN 'é' <> '\\u00E9' "
    "THEN 'This file needs a UTF-8 locale, such as LC_ALL=C.UTF-8' END) IS NULL AS isUtf8;\n"
)
"""A script's first statement. In another locale, cypher-shell would silently damage the text."""
_UNSAFE_IN_NAME: Final = re.compile(r"\\+(?=[u`\r]|\Z)|\r")
"""Neo4j decodes Unicode escapes even in a quoted name, cypher-shell overlooks a backtick after a
backslash, and programs that read text turn a carriage return into a line feed."""


@dataclass(frozen=True, slots=True)
class _Expression:
    """Cypher text, which the writer copies."""

    text: str

    def __str__(self) -> str:
        return self.text


def escaped_name(name: str) -> str:
    """Return the text that Neo4j reads as ``name`` between backticks. Raises CommandFailed."""
    if "\0" in name:
        raise CommandFailed(f"Neo4j cannot hold the null character in {name!r:.200}; rename it")
    return _UNSAFE_IN_NAME.sub(lambda found: f"\\u{ord(found[0][0]):04X}" * len(found[0]), name)


def needs_escapes(name: str) -> bool:
    """Test for a name whose :func:`escaped_name` Kotoba would misread: it decodes no escapes."""
    return _UNSAFE_IN_NAME.search(name) is not None


def prepared(properties: Mapping[str, Value]) -> dict[str, Any]:
    return {escaped_name(name): prepared_value(value) for name, value in properties.items()}


def has_offset_seconds(value: object) -> bool:
    """Test for an offset such as ``+00:53:28``, which Neo4j stores but does not parse."""
    return isinstance(value, Time | DateTime) and value.offset_s % 60 != 0


def zone_of(value: DateTime) -> str:
    return value.zone or offset_text(value.offset_s)


def prepared_value(value: Value) -> Any:
    if isinstance(value, list):
        has_offsets = value and type(value[0]) in (Time, DateTime)
        return list(map(prepared_value, value)) if has_offsets else value
    # Neo4j refuses a text whose offset is not the one that its own rules give for the zone.
    if type(value) is DateTime and (value.zone or has_offset_seconds(value)):
        seconds, nanos = divmod(value.epoch_ns, SECOND_NS)
        fields = f"epochSeconds: {seconds}, nanosecond: {nanos}"
        return _Expression(f"datetime({{{fields}, timezone: '{zone_of(value)}'}})")
    if type(value) is Time and has_offset_seconds(value):
        zone = offset_text(value.offset_s)
        local = str(value).removesuffix(zone)
        return _Expression(f"time({{time: localtime('{local}'), timezone: '{zone}'}})")
    return value
