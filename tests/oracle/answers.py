"""A server's answers, as JSON values without ids.

Values stay as Bolt sent them, because the driver's own types cannot hold extreme ones. A structure
becomes a map with one key: ``{"$Date": [19782]}``, ``{"$Node": [labels, properties]}``.
"""

from collections.abc import Mapping, Sequence
from contextlib import contextmanager
from typing import Any, Final, NamedTuple
from unittest.mock import patch

from neo4j._codec.hydration import HydrationScope
from neo4j._codec.packstream import Structure

__all__ = ["Answer", "answer_of", "plain", "raw_structures"]

_STRUCTURES: Final = {
    b"D": "$Date",
    b"t": "$LocalTime",
    b"T": "$Time",
    b"d": "$LocalDateTime",
    b"I": "$DateTime",
    b"i": "$DateTime",
    b"E": "$Duration",
    b"X": "$Point",
    b"Y": "$Point",
    b"P": "$Path",
    b"V": "$Vector",
}


class Answer(NamedTuple):
    columns: Sequence[str] = ()
    rows: Sequence[Sequence[Any]] = ()
    counters: Mapping[str, int] | None = None
    notifications: Sequence[str] = ()
    """The last parts of their codes."""
    query_type: str = ""
    error: str = ""
    """The whole code, such as ``Neo.ClientError.Statement.TypeError``."""
    message: str = ""
    """The error's text, which is not compared."""
    statuses: Sequence[str] = ()
    """The GQL status of the outcome, or that of the error followed by those of its causes."""


@contextmanager
def raw_structures():
    """Keep the driver from converting the structures that it receives."""
    initialize = HydrationScope.__init__

    def without_hooks(scope, *arguments, **named):
        initialize(scope, *arguments, **named)
        scope.hydration_hooks = {}

    with patch.object(HydrationScope, "__init__", without_hooks):
        yield


def plain(value):
    match value:
        case list():
            return [plain(item) for item in value]
        case dict():
            return {key: plain(value[key]) for key in sorted(value)}
        case bytes() | bytearray():
            return {"$Bytes": value.hex()}
        case Structure(tag=b"N", fields=[_, labels, properties, _]):
            return {"$Node": [sorted(labels), plain(properties)]}
        case (
            Structure(tag=b"R", fields=[_, _, _, name, properties, *_])
            | Structure(tag=b"r", fields=[_, name, properties, _])
        ):
            return {"$Relationship": [name, plain(properties)]}
        case Structure():
            return {_STRUCTURES[value.tag]: plain(value.fields)}
    return value


def answer_of(result) -> Answer:
    """Consume a result of the driver."""
    rows = [plain(list(record)) for record in result]
    summary = result.consume().metadata
    counters = {name: count for name, count in sorted(summary.get("stats", {}).items()) if count}
    statuses = filter(_is_comparable, summary.get("statuses", ()))
    codes = sorted({status["neo4j_code"].rpartition(".")[2] for status in statuses})
    outcome = [it["gql_status"] for it in summary.get("statuses", ()) if "neo4j_code" not in it]
    columns, query_type = list(result.keys()), summary.get("type", "")
    return Answer(columns, rows, counters, codes, query_type, statuses=outcome)


def _is_comparable(status) -> bool:
    """Neo4j never forgets a label, type or key, so its warnings about them depend on earlier cases.

    They are compared only for names that contain "absent", which no case may create. Neo4j has
    no advice about order or stored types: see ``test_order_advice.py`` and ``test_notifier.py``.
    """
    code = status.get("neo4j_code", "")
    if code.endswith((".OrderDependentResult", ".PropertyTypeMismatchWarning")):
        return False
    return "absent" in status["description"].lower() if ".Unknown" in code else bool(code)
