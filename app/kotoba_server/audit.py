"""The audit log: who was refused, and who changed the cluster, as structured lines.

Each has the time, the id of the key where it is known, the address of the socket (never what a
header claims), the route and the outcome. Keys and bodies are in none. What a client wrote is
escaped, so that nobody forges a line; a flood gives few lines, then one with the count of the rest.
"""

from __future__ import annotations

import asyncio
import logging
from collections import Counter
from typing import Final

from starlette.types import Scope

from kotoba_server.peers.standby_client import FOLLOWERS_PATH
from kotoba_server.request_ids import request_id_of

__all__ = ["AUDIT_LOG", "AuditLog"]

AUDIT_LOG: Final = "kotoba.audit"

LINES_MAX: Final = 20
"""Of one kind, in :data:`WINDOW_S`."""
WINDOW_S: Final = 10.0
FOLLOWERS_WINDOW_S: Final = 60.0
"""A cluster that follows asks several times a second: it must not crowd out what people do."""
TEXT_CHARACTERS_MAX: Final = 200

_log: Final = logging.getLogger(AUDIT_LOG)
_log.setLevel(logging.INFO)  # however little else is logged


class AuditLog:
    """See the module. ``scope`` is the request, as ASGI has it."""

    def __init__(self) -> None:
        self._refusals = _Bounded("refused")
        self._acts = _Bounded("administration")
        self._followers = _Bounded("following", 1, FOLLOWERS_WINDOW_S)

    def refused(self, scope: Scope, outcome: str, key_id: str = "") -> None:
        """A request was not let in; ``outcome`` is the code of its problem."""
        self._refusals.write(scope, outcome, key_id)

    def administered(self, scope: Scope, status: int, key_id: str) -> None:
        """A request that only an admin may make was answered with ``status``."""
        lines = self._followers if scope["path"] == FOLLOWERS_PATH else self._acts
        lines.write(scope, str(status), key_id)


class _Bounded:
    """Lines of one kind."""

    def __init__(self, event: str, lines_max: int = 0, window_s: float = 0.0) -> None:
        """Without bounds of its own, those of the module."""
        self._event = event
        self._lines_max = lines_max
        self._window_s = window_s
        self._lines = 0
        self._left_out: Counter[str] = Counter()

    def write(self, scope: Scope, outcome: str, key_id: str) -> None:
        if self._lines >= (self._lines_max or LINES_MAX):
            self._left_out[outcome] += 1
            return
        if not self._lines:
            asyncio.get_running_loop().call_later(self._window_s or WINDOW_S, self._end_window)
        self._lines += 1
        client = scope.get("client") or ("unknown", 0)
        fields = {
            "outcome": outcome,
            "key_id": key_id or None,
            "client": f"{client[0]}:{client[1]}",
            "method": _escaped(scope.get("method", "WEBSOCKET")),
            "path": _escaped(scope["path"]),
            "request_id": request_id_of(scope).decode(),
        }
        _log.info(self._event, extra=fields)

    def _end_window(self) -> None:
        if self._left_out:
            fields = {"count": self._left_out.total(), "outcomes": dict(self._left_out)}
            _log.info("%s, and more of them", self._event, extra=fields)
        self._lines = 0
        self._left_out.clear()


def _escaped(text: str) -> str:
    """One line of ASCII, whatever a client wrote."""
    return text[:TEXT_CHARACTERS_MAX].encode("unicode_escape").decode("ascii")
