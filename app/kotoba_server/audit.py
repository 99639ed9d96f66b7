"""Audit log: structured lines for refused requests and administrative actions.

Each line has the time, the user or API key id if known, the client address, the
route and the outcome. Keys, tokens, passwords and bodies are never logged, nor is the name of a
failed login, which may be a misplaced password. Client text is escaped, so that a client cannot
forge a line.

Every request that may have changed something has a line of its own. Refusals and reads are
rate-limited: a flood of them yields a few lines, then one that counts the rest.
"""

import asyncio
import logging
from collections import Counter
from typing import Final

from cluster_core.common.security.principals import OIDC_PREFIX, USER_PREFIX, Principal
from kotoba_server.peers.standby_client import FOLLOWERS_PATH
from kotoba_server.request_info import RequestInfo

__all__ = ["AUDIT_LOG", "AuditLog"]

AUDIT_LOG: Final = "kotoba.audit"

LINES_MAX: Final = 20
"""Maximum lines of one rate-limited kind per :data:`WINDOW_S`."""
WINDOW_S: Final = 10.0
FOLLOWERS_WINDOW_S: Final = 60.0
"""A standby polls several times a second; its lines must not crowd out those of operators."""
TEXT_CHARACTERS_MAX: Final = 200
"""Longer texts are cut, except those of an admin's change."""

_ADMINISTRATION: Final = "administration"

_log: Final = logging.getLogger(AUDIT_LOG)
_log.setLevel(logging.INFO)  # regardless of --log-level


class AuditLog:
    """Writes audit lines."""

    def __init__(self) -> None:
        self._refusals = _RateLimitedLog("refused")
        self._reads = _RateLimitedLog(_ADMINISTRATION)
        self._reads_of_others = _RateLimitedLog(_ADMINISTRATION)
        """Other users must not crowd out the lines of admins."""
        self._polls = _RateLimitedLog("following", 1, FOLLOWERS_WINDOW_S)

    def refused(self, request: RequestInfo, outcome: str, names: str, reason: str) -> None:
        """Log a refused request; ``outcome`` is its error code."""
        self._refusals.write(request, outcome, request.identity.id, names=names, reason=reason)

    def administered(
        self,
        request: RequestInfo,
        status: int,
        identity: Principal,
        statement: str = "",
        *,
        names: str = "",
        is_change: bool,
        transaction: str | None = None,
    ) -> None:
        """Log an administrative request and its response ``status``.

        ``names`` has the users, roles and databases that neither path nor statement shows.
        ``is_change`` is false only if the request is known to have changed nothing. A change in an
        explicit ``transaction`` takes effect only with its commit.
        """
        line = (request, str(status), identity.id, statement, names)
        if is_change:
            fields = _fields(*line, is_whole=identity.administers)
            if transaction is not None:
                fields["transaction"] = transaction
            _log.info(_ADMINISTRATION, extra=fields)
        elif request.path == FOLLOWERS_PATH:
            self._polls.write(*line)
        else:
            (self._reads if identity.administers else self._reads_of_others).write(*line)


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
        self,
        request: RequestInfo,
        outcome: str,
        key_id: str,
        statement: str = "",
        names: str = "",
        *,
        reason: str = "",
    ) -> None:
        if self._lines >= (self._lines_max or LINES_MAX):
            self._left_out[outcome] += 1
            return
        if not self._lines:
            asyncio.get_running_loop().call_later(self._window_s or WINDOW_S, self._end_window)
        self._lines += 1
        _log.info(
            self._event, extra=_fields(request, outcome, key_id, statement, names, reason=reason)
        )

    def _end_window(self) -> None:
        if self._left_out:
            fields = {"count": self._left_out.total(), "outcomes": dict(self._left_out)}
            _log.info("%s, and more of them", self._event, extra=fields)
        self._lines = 0
        self._left_out.clear()


def _fields(
    request: RequestInfo,
    outcome: str,
    key_id: str,
    statement: str,
    names: str,
    *,
    is_whole: bool = False,
    reason: str = "",
) -> dict[str, str | None]:
    def escaped(text: str) -> str:
        """Escape client text to one line of ASCII."""
        shown = text if is_whole else text[:TEXT_CHARACTERS_MAX]
        return shown.encode("unicode_escape").decode("ascii")

    client = request.address or ("unknown", 0)
    is_user = key_id.startswith((USER_PREFIX, OIDC_PREFIX))
    fields = {
        "outcome": outcome,
        **({"user": key_id.removeprefix(USER_PREFIX)} if is_user else {"key_id": key_id or None}),
        "client": f"{client[0]}:{client[1]}",
        "method": escaped(request.method or "WEBSOCKET"),
        "path": escaped(request.path),
        "request_id": request.request_id.decode(),
    }
    if request.impersonated is not None:
        fields["impersonated_user"] = escaped(request.impersonated.name)
    if statement:
        fields["statement"] = escaped(statement)
    if names:
        fields["names"] = escaped(names)
    if reason:
        fields["reason"] = escaped(reason)
    return fields
