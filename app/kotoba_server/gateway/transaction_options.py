"""Transaction options: what a client asks of a transaction, in terms that all protocols share."""

import re
import time
from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import TYPE_CHECKING, Any, Final, NamedTuple

import msgspec

from cluster_core.common.hlc import (
    WALL_MS_MAX,
    format_timestamp,
    last_of_ms,
    parse_timestamp,
    rfc3339,
)
from cluster_core.common.types import Consistency, IsolationLevel, Timestamp
from cluster_core.errors import HistoryCollected, InvalidRequest
from cluster_core.graph.model.temporal import DateTime

if TYPE_CHECKING:
    from cluster_core.cypher.notifications import Notification
    from cluster_core.cypher.statements import Streaming

__all__ = ["CONSISTENCY_KEY", "NotificationFilter", "TransactionOptions", "moment_in"]

ISOLATION_KEY: Final = "kotoba.isolation"
AS_OF_KEY: Final = "kotoba.as_of"
CONSISTENCY_KEY: Final = "kotoba.consistency"
_KEYS: Final = (AS_OF_KEY, CONSISTENCY_KEY, ISOLATION_KEY)
_LIKE_A_KEY: Final = re.compile(
    r"\s*kotoba(\.|[\W_]*(as[\W_]?of|consistency|isolation)\s*$)", re.IGNORECASE
)
"""The prefix is reserved. The other keys of the metadata belong to the application."""


class NotificationFilter(NamedTuple):
    """The notifications that a client wants."""

    minimum_severity: str = "INFORMATION"
    disabled: frozenset[str] = frozenset()

    def overridden(self, severity: str | None, disabled: list[str] | None) -> NotificationFilter:
        """Apply the options of a connection or transaction. Absent ones change nothing."""
        if severity is None and disabled is None:
            return self
        categories = self.disabled if disabled is None else frozenset(disabled)
        return NotificationFilter(severity or self.minimum_severity, categories)

    @property
    def is_on(self) -> bool:
        return self.minimum_severity != "OFF"

    def select(self, notifications: Sequence[Notification]) -> list[Notification]:
        return [
            notification
            for notification in notifications
            if self.minimum_severity in ("INFORMATION", notification.severity)
            and notification.category not in self.disabled
        ]


class TransactionOptions(msgspec.Struct, kw_only=True):
    """The options of an explicit or auto-commit transaction. None selects the server's default."""

    read_only: bool = False
    write_advice: str = "use a write transaction"
    """Ends the error message for a write that :attr:`read_only` refuses."""
    consistency: Consistency = "strong"
    as_of: Timestamp | None = None
    session: Timestamp | None = None
    """The latest timestamp that the client has seen. Each commit advances it."""
    max_staleness_ms: int | None = None
    isolation: IsolationLevel | None = None
    timeout_ms: int | None = None
    """As requested. 0 means the longest that the server allows."""
    metadata: Mapping[str, Any] | None = None
    notifications: NotificationFilter = NotificationFilter()
    streams: Streaming = True
    is_implicit: bool = False
    """The first statement of the explicit transaction may use ``IN TRANSACTIONS``."""

    def apply_metadata(self, metadata: Mapping[str, Any], retention_ms: int) -> None:
        """Take the options for which Neo4j's protocols have no field.

        Raises InvalidRequest or HistoryCollected.
        """
        if ISOLATION_KEY in metadata:
            self.isolation = metadata[ISOLATION_KEY]
            if self.isolation not in ("serializable", "read-committed"):
                raise _invalid(ISOLATION_KEY, "'serializable' or 'read-committed'")
        if (as_of := moment_in(metadata)) is not None:
            self.as_of, self.read_only, moment = as_of, True, metadata[AS_OF_KEY]
            _require_retained(as_of, retention_ms)
            self.write_advice = f"a transaction with {AS_OF_KEY} reads the past, and cannot write"
            self.metadata = {**metadata, AS_OF_KEY: str(moment)}  # logs would abridge a datetime


def moment_in(metadata: Mapping[str, Any]) -> Timestamp | None:
    """Return the past time that metadata names. Raises InvalidRequest, also for a misspelt key."""
    for key, value in metadata.items():
        is_nested = key == "kotoba" and isinstance(value, Mapping)
        if key not in _KEYS and (is_nested or _LIKE_A_KEY.match(key)):
            raise InvalidRequest(
                f"The transaction metadata {key[:100]} is unknown. The options are "
                + ", ".join(_KEYS)
            )
    moment = metadata.get(AS_OF_KEY)
    return None if moment is None else _timestamp_of(moment)


def _timestamp_of(moment: object) -> Timestamp:
    if isinstance(moment, DateTime):
        return last_of_ms(min(max(moment.epoch_ns // 1_000_000, 0), WALL_MS_MAX))
    if isinstance(moment, str):
        with suppress(InvalidRequest):
            return parse_timestamp(moment)
    raise _invalid(
        AS_OF_KEY,
        "a datetime with a time zone, an RFC 3339 time such as '2026-11-23T14:36:40Z', or a "
        "timestamp such as '1795444600123.00000'",
    )


def _require_retained(as_of: Timestamp, retention_ms: int) -> None:
    """Until its first garbage collection, a database would read any earlier time as empty."""
    if as_of < (oldest := last_of_ms(max(time.time_ns() // 1_000_000 - retention_ms, 0))):
        raise HistoryCollected(
            f"{AS_OF_KEY} is older than the retained history, which begins at {rfc3339(oldest)} "
            "(history_retention_ms)",
            kept_since=format_timestamp(oldest),
        )


def _invalid(key: str, expected: str) -> InvalidRequest:
    return InvalidRequest(f"The transaction metadata {key} must be {expected}")
