"""Audit policy: decides which requests are written to the audit log."""

import re
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager
from typing import Final

from starlette.types import Message, Send

from cluster_core.cypher.masking import masked
from cluster_core.errors import KotobaError, LoginThrottled, OutcomeUnknown
from kotoba_server.audit import AuditLog
from kotoba_server.gateway.access.authentication import PasswordUnchecked
from kotoba_server.gateway.access.caller import Caller
from kotoba_server.gateway.problems import Forbidden, RateLimited, TokenRefused, Unauthorized
from kotoba_server.peers.standby_client import FOLLOWERS_PATH

__all__ = ["Auditor"]

_LEADING_COMMENTS: Final = re.compile(r"\A(?:\s+|//[^\n]*|/\*.*?\*/)*+", re.DOTALL)
"""They could fill a line that is abridged."""


class Auditor:
    """Records refused requests and the outcome of every request that requires an admin."""

    def __init__(self, log: AuditLog) -> None:
        self._log = log

    @contextmanager
    def noting_refusals(self, caller: Caller, names: str = "") -> Iterator[None]:
        """Pass any error raised in the block to :meth:`note_refusal`."""
        try:
            yield
        except KotobaError as error:
            self.note_refusal(caller, error, names)
            raise

    def note_refusal(self, caller: Caller, error: Exception, names: str = "") -> None:
        """Record ``error`` if it is a refusal by authentication, role or rate limit.

        ``names`` has the user that the caller has asked to impersonate.
        """
        if isinstance(error, PasswordUnchecked):  # its outcome is still to come
            return
        if isinstance(error, Unauthorized | Forbidden | RateLimited | LoginThrottled):
            reason = error.detail if isinstance(error, TokenRefused) else ""
            self._log.refused(caller, error.code, names, reason)

    def audited(self, caller: Caller, send: Send) -> Send:
        """Wrap ``send`` to record the response status if the route requires an admin.

        Call :meth:`note_end` when the request ends.
        """
        if caller.need.role != "admin":
            return send
        caller.awaits_audit = True

        async def send_and_note(message: Message) -> None:
            if message["type"] == "http.response.start":
                self.note_end(caller, message["status"])
            await send(message)

        return send_and_note

    def note_end(self, caller: Caller, status: int = OutcomeUnknown.status) -> None:
        """Record an audited request once. One that got no response may still have taken effect."""
        if caller.awaits_audit:
            caller.awaits_audit, names = False, caller.audited_name
            is_poll = caller.path == FOLLOWERS_PATH and not names
            is_change = caller.method not in ("GET", "HEAD") and not is_poll
            self._log.administered(
                caller, status, caller.identity, names=names, is_change=is_change
            )

    def commit(self, caller: Caller, transaction: str) -> AbstractContextManager[None]:
        """Record the commit of a transaction whose changes were recorded."""
        return self.statement(caller, "COMMIT", writes=True, transaction=lambda: transaction)

    @contextmanager
    def statement(
        self,
        caller: Caller,
        text: str,
        names: str = "",
        *,
        writes: bool,
        is_command: bool = False,
        transaction: Callable[[], str | None] = lambda: None,
    ) -> Iterator[None]:
        """Record the outcome of a statement, and the text of a schema or administration command.

        ``transaction`` returns the id of its explicit transaction, which the statement may replace.
        """
        identity = caller.identity
        status = OutcomeUnknown.status
        try:
            yield
            status = 200
        except KotobaError as error:
            status = error.status
            raise
        finally:
            # Any user can fail to change its password, and must not flood the log that way.
            is_harmless = is_command and not identity.administers and 400 <= status < 500
            text = masked(_LEADING_COMMENTS.sub("", text))
            self._log.administered(
                caller,
                status,
                identity,
                text,
                names=names,
                is_change=writes and not is_harmless,
                transaction=transaction(),
            )
