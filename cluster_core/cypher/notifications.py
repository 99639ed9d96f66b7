"""Notifications: warnings and advice about a statement that has succeeded.

Codes, titles, severities and categories are those of Neo4j, because drivers and tools match them.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from typing import Final, Literal, NamedTuple

import msgspec
from msgspec.structs import replace

__all__ = [
    "NOTHING_TO_REVIEW",
    "UNSTABLE_PAGE",
    "Name",
    "NameKind",
    "Notification",
    "Position",
    "Review",
    "cartesian_product",
    "gql_status_of",
    "unknown_name",
    "unreachable_servers",
]

NameKind = Literal["label", "type", "key"]
Name = tuple[NameKind, str]
"""A label, a relationship type or a property key."""


class Position(msgspec.Struct, frozen=True):
    """A place in a statement. ``offset`` counts characters from 0, the others from 1."""

    offset: int
    line: int
    column: int


class Notification(msgspec.Struct, frozen=True):
    code: str
    title: str
    description: str
    severity: Literal["WARNING", "INFORMATION"]
    category: Literal["UNRECOGNIZED", "PERFORMANCE", "TOPOLOGY"]
    position: Position


class Review(NamedTuple):
    """The findings in a statement's text."""

    notifications: tuple[Notification, ...]
    """Those that hold whatever the graph contains."""
    names: Mapping[Name, int]
    """The names that it reads and does not create, each with an offset at or before it."""

    def moved(self, text: str, offset_of: Callable[[int], int]) -> Review:
        """Return these findings at their places in an equivalent ``text``."""
        notifications = tuple(
            replace(found, position=_position(text, offset_of(found.position.offset)))
            for found in self.notifications
        )
        return Review(notifications, {name: offset_of(at) for name, at in self.names.items()})


NOTHING_TO_REVIEW: Final = Review((), {})


class _Kind(NamedTuple):
    code: str
    title: str
    gql_status: str
    condition: str


_CARTESIAN_PRODUCT: Final = _Kind(
    "Neo.ClientNotification.Statement.CartesianProduct",
    "This query builds a cartesian product between disconnected patterns.",
    "03N90",
    "info: cartesian product",
)
_UNKNOWN: Final[dict[NameKind, _Kind]] = {
    "label": _Kind(
        "Neo.ClientNotification.Statement.UnknownLabelWarning",
        "The provided label is not in the database.",
        "01N50",
        "warn: label does not exist",
    ),
    "type": _Kind(
        "Neo.ClientNotification.Statement.UnknownRelationshipTypeWarning",
        "The provided relationship type is not in the database.",
        "01N51",
        "warn: relationship type does not exist",
    ),
    "key": _Kind(
        "Neo.ClientNotification.Statement.UnknownPropertyKeyWarning",
        "The provided property key is not in the database",
        "01N52",
        "warn: property key does not exist",
    ),
}
_UNSTABLE_PAGE: Final = _Kind(
    "Neo.ClientNotification.Statement.UnstablePageWarning",
    "The pages of this query may overlap or miss rows.",
    "01000",
    "warn: unstable page",
)
UNSTABLE_PAGE: Final = Notification(
    _UNSTABLE_PAGE.code,
    _UNSTABLE_PAGE.title,
    "There are too many rows to put into a stable order. If you read them in pages, write SKIP 0 "
    "on the first, or page by a key with WHERE and ORDER BY.",
    "WARNING",
    "PERFORMANCE",
    Position(0, 1, 1),
)
_UNREACHABLE: Final = _Kind(
    "Neo.ClientNotification.Cluster.ServerNotAvailable",
    "Some servers did not respond.",
    "01000",
    "warn: server is not available",
)
_BY_CODE: Final = {
    kind.code: kind
    for kind in (_CARTESIAN_PRODUCT, _UNSTABLE_PAGE, _UNREACHABLE, *_UNKNOWN.values())
}
_ABSENCE: Final = {
    "label": "No node has the label",
    "type": "No relationship has the type",
    "key": "No node or relationship has the property",
}


def unknown_name(name: Name, text: str, start: int) -> Notification:
    """Build the warning about ``name``, which is written in ``text`` at or after ``start``."""
    of, spelling = name
    kind = _UNKNOWN[of]
    description = f"{_ABSENCE[of]} `{spelling}`. Check its spelling."
    is_string = text.startswith(("'", '"'), start)
    is_key = of == "key" or text.startswith("{", start)
    marks = "'\"" if is_string else ".{," if is_key else ":|&!"
    written = re.compile(rf"[{marks}][\s(]*+(`?{re.escape(spelling)})(?!\w)").search(text, start)
    position = _position(text, written.start(1) if written else start)
    return Notification(kind.code, kind.title, description, "WARNING", "UNRECOGNIZED", position)


def cartesian_product(text: str, start: int) -> Notification:
    """Build the advice about the ``MATCH`` clause at ``start``."""
    kind, position = _CARTESIAN_PRODUCT, _position(text, start)
    description = (
        "The patterns of this MATCH are not connected, so every match of one is combined with "
        "every match of the others. That is slow if several of them match many rows."
    )
    return Notification(kind.code, kind.title, description, "INFORMATION", "PERFORMANCE", position)


def unreachable_servers(names: list[str]) -> Notification:
    description = f"The figures of {', '.join(names)} are missing: there was no response."
    kind, position = _UNREACHABLE, Position(0, 1, 1)
    return Notification(kind.code, kind.title, description, "WARNING", "TOPOLOGY", position)


def gql_status_of(notification: Notification) -> tuple[str, str]:
    """Return the GQL status of a notification, and its description."""
    kind = _BY_CODE[notification.code]
    return kind.gql_status, f"{kind.condition}. {notification.description}"


def _position(text: str, offset: int) -> Position:
    return Position(offset, text.count("\n", 0, offset) + 1, offset - text.rfind("\n", 0, offset))
