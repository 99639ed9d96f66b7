"""Changefeed buffering: exactly-once delivery across reconnects.

A ``Resolved`` event follows all changes up to its timestamp, so changes are buffered until one
arrives. If the stream breaks, the buffer is discarded and a new stream, on any server, resumes
after the last ``Resolved``.
"""

from typing import Any, Final, TypeAlias

import msgspec

from kotoba_client.errors import ProblemError, error_of
from kotoba_client.models import Change, ClusterEvent, Problem, Resolved

__all__ = ["Event", "Feed", "error_of_close"]

Event: TypeAlias = Change | Resolved | ClusterEvent

_TYPES: Final[dict[str, type[Event]]] = {"Change": Change, "Resolved": Resolved}
_CODES: Final = {
    400: "invalid_request",
    401: "unauthorized",
    403: "forbidden",
    404: "not_found",
    410: "history_collected",
    429: "rate_limited",
    500: "internal",
    504: "timeout",
}


class Feed:
    """Buffer of unresolved changes. ``since``, the last resolved timestamp, is the resume point."""

    def __init__(self, since: str | None) -> None:
        self.since = since
        self._held: list[Event] = []

    def begin(self) -> None:
        """Discard the buffer before a new stream resumes after ``since``."""
        self._held.clear()

    def receive(self, text: str | bytes) -> list[Event]:
        """Process one message and return the events that can now be delivered."""
        document: dict[str, Any] = msgspec.json.decode(text)
        event = msgspec.convert(document, _TYPES.get(document["type"], ClusterEvent))
        if isinstance(event, ClusterEvent):
            return [event]
        self._held.append(event)
        if isinstance(event, Change):
            return []
        self.since = event.timestamp
        certain, self._held = self._held, []
        return certain


def error_of_close(code: int, reason: str) -> ProblemError:
    """Map a WebSocket close code to an exception. Most codes allow a retry on another server."""
    status = {1011: 500}.get(code, code - 4000 if code > 4000 else 503)
    named = _CODES.get(status, "unavailable")
    return error_of(
        Problem(type="about:blank", title=named, status=status, detail=reason or named, code=named)
    )
