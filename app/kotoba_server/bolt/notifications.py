"""Notifications in a Bolt summary: a client's filter, and the form of each protocol version."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, Final, NamedTuple

import msgspec

from cluster_core.cypher.notifications import Notification, gql_status_of
from kotoba_server.bolt.framing import Version
from kotoba_server.bolt.messages import NotificationOptions

__all__ = ["NotificationFilter", "notification_metadata"]

_WITH_STATUSES: Final = Version(5, 6)
_PRECEDENCE: Final = ("02", "01", "00", "03")
"""GQL's order of status classes: no data, warning, success, information."""


class NotificationFilter(NamedTuple):
    """The notifications that a client wants."""

    minimum_severity: str = "INFORMATION"
    disabled: frozenset[str] = frozenset()

    def overridden(self, options: NotificationOptions) -> NotificationFilter:
        """Apply the options of a connection or transaction. Absent ones change nothing."""
        severity = options.notifications_minimum_severity
        disabled = options.notifications_disabled_classifications
        if disabled is None:
            disabled = options.notifications_disabled_categories
        if severity is None and disabled is None:
            return self
        return NotificationFilter(
            severity or self.minimum_severity,
            self.disabled if disabled is None else frozenset(disabled),
        )

    @property
    def is_off(self) -> bool:
        return self.minimum_severity == "OFF"

    def select(self, notifications: Sequence[Notification]) -> list[Notification]:
        return [
            it
            for it in notifications
            if self.minimum_severity in ("INFORMATION", it.severity)
            and it.category not in self.disabled
        ]


def notification_metadata(
    outcome: tuple[str, str], notifications: Sequence[Notification], version: Version
) -> dict[str, Any]:
    """Build that part of a summary. ``outcome`` is the GQL status of the statement itself."""
    if version < _WITH_STATUSES:
        return {"notifications": msgspec.to_builtins(notifications)} if notifications else {}
    statuses = [{"gql_status": outcome[0], "status_description": outcome[1]}]
    if notifications:
        statuses += map(_status, notifications)
        statuses.sort(key=lambda status: _PRECEDENCE.index(status["gql_status"][:2]))
    return {"statuses": statuses}


def _status(notification: Notification) -> dict[str, Any]:
    status, description = gql_status_of(notification)
    return {
        "gql_status": status,
        "status_description": description,
        "neo4j_code": notification.code,
        "title": notification.title,
        "description": notification.description,
        "diagnostic_record": {
            "_severity": notification.severity,
            "_classification": notification.category,
            "_position": msgspec.structs.asdict(notification.position),
        },
    }
