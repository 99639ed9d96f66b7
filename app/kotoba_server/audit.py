"""Audit log: structured lines for refused requests and administrative actions.

Each line has the time, the user or API key id if known, the client address from the ASGI scope, the
route and the outcome. Keys, passwords and bodies are never logged, nor is the name of a failed
login, which may be a misplaced password. Client text is escaped, so that a client cannot forge a
line. The log is rate-limited: a flood yields a few lines, then one that counts the rest.
"""

from __future__ import annotations

import asyncio
import logging
from collections import Counter
from typing import Final

from starlette.types import Scope

from cluster_core.common.security.principals import USER_PREFIX
from kotoba_server.peers.standby_client import FOLLOWERS_PATH
from kotoba_server.request_ids import request_id_of

__all__ = ["AUDIT_LOG", "AuditLog"]

AUDIT_LOG: Final = "kotoba.audit"

LINES_MAX: Final = 20
"""Maximum lines of one kind per :data:`WINDOW_S`."""
WINDOW_S: Final = 10.0
FOLLOWERS_WINDOW_S: Final = 60.0
"""A standby polls several times a second; its lines must not crowd out those of operators."""
TEXT_CHARACTERS_MAX: Final = 200

_log: Final = logging.getLogger(AUDIT_LOG)
_log.setLevel(logging.INFO)  # regardless of --log-level


class AuditLog:
    """Writes audit lines, with a rate limit for each kind. ``scope`` is the ASGI request scope."""

    def __init__(self) -> None:
        self._refusals = _RateLimitedLog("refused")
        self._acts = _RateLimitedLog("administration")
        self._acts_of_others = _RateLimitedLog("administration")
        """Any user may change its password, and must not crowd out the lines of admins."""
        self._followers = _RateLimitedLog("following", 1, FOLLOWERS_WINDOW_S)

    def refused(self, scope: Scope, outcome: str, key_id: str = "") -> None:
        """Log a refused request; ``outcome`` is its error code."""
        self._refusals.write(scope, outcome, key_id)

    def administered(
        self,
        scope: Scope,
        status: int,
        key_id: str,
        statement: str = "",
        *,
        names: str = "",
        is_admin: bool = True,
    ) -> None:
        """Log an administrative request and its response ``status``.

        ``names`` has the users, roles and databases that neither path nor statement shows.
        """
        acts = self._acts if is_admin else self._acts_of_others
        lines = self._followers if scope["path"] == FOLLOWERS_PATH else acts
        lines.write(scope, str(status), key_id, statement, names)


class _RateLimitedLog:
    """Rate-limited writer for one kind of audit line."""

    def __init__(self, event: str, lines_max: int = 0, window_s: float = 0.0) -> None:
        """A limit of 0 selects the module's default."""
        self._event = event
        self._lines_max = lines_max
        self._window_s = window_s
        self._lines = 0
        self._left_out: Counter[str] = Counter()

    def write(
        self, scope: Scope, outcome: str, key_id: str, statement: str = "", names: str = ""
    ) -> None:
        if self._lines >= (self._lines_max or LINES_MAX):
            self._left_out[outcome] += 1
            return
        if not self._lines:
            asyncio.get_running_loop().call_later(self._window_s or WINDOW_S, self._end_window)
        self._lines += 1
        client = scope.get("client") or ("unknown", 0)
        is_user = key_id.startswith(USER_PREFIX)
        fields = {
            "outcome": outcome,
            **(
                {"user": key_id.removeprefix(USER_PREFIX)}
                if is_user
                else {"key_id": key_id or None}
            ),
            "client": f"{client[0]}:{client[1]}",
            "method": _escaped(scope.get("method", "WEBSOCKET")),
            "path": _escaped(scope.get("given_path") or scope["path"]),
            "request_id": request_id_of(scope).decode(),
        }
        if statement:
            fields["statement"] = _escaped(statement)
        if names:
            fields["names"] = _escaped(names)
        _log.info(self._event, extra=fields)

    def _end_window(self) -> None:
        if self._left_out:
            fields = {"count": self._left_out.total(), "outcomes": dict(self._left_out)}
            _log.info("%s, and more of them", self._event, extra=fields)
        self._lines = 0
        self._left_out.clear()


def _escaped(text: str) -> str:
    """Truncate client text and escape it to one line of ASCII."""
    return text[:TEXT_CHARACTERS_MAX].encode("unicode_escape").decode("ascii")
