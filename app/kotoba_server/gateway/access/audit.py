"""Audit policy: decides which requests are written to the audit log."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager

from starlette.types import Message, Scope, Send

from cluster_core.common.security.principals import Principal
from cluster_core.errors import KotobaError, LoginThrottled, OutcomeUnknown
from kotoba_server.audit import AuditLog
from kotoba_server.gateway.access.authentication import VISITOR, PasswordUnchecked, identity_of
from kotoba_server.gateway.problems import Forbidden, RateLimited, Unauthorized

__all__ = ["Auditor"]


class Auditor:
    """Records refused requests and the outcome of every request that requires an admin."""

    def __init__(self, log: AuditLog) -> None:
        self._log = log

    @contextmanager
    def noting_refusals(self, scope: Scope) -> Iterator[None]:
        """Pass any error raised in the block to :meth:`note_refusal`."""
        try:
            yield
        except KotobaError as error:
            self.note_refusal(scope, error)
            raise

    def note_refusal(self, scope: Scope, error: Exception) -> None:
        """Record ``error`` if it is a refusal by authentication, role or rate limit."""
        if isinstance(error, PasswordUnchecked):  # its outcome is still to come
            return
        if isinstance(error, Unauthorized | Forbidden | RateLimited | LoginThrottled):
            identity: Principal = scope.get("state", {}).get("identity", VISITOR)
            self._log.refused(scope, error.code, identity.id)

    def audited(self, scope: Scope, send: Send) -> Send:
        """Wrap ``send`` to record the response status if the route requires an admin."""
        state = scope["state"]
        if state["need"].role != "admin":
            return send

        async def send_and_note(message: Message) -> None:
            if message["type"] == "http.response.start":
                identity, status = identity_of(scope), message["status"]
                names = state.get("audited_name", "")
                self._log.administered(
                    scope, status, identity.id, names=names, is_admin=identity.is_admin
                )
            await send(message)

        return send_and_note

    @contextmanager
    def statement(self, scope: Scope, redacted: str = "", names: str = "") -> Iterator[None]:
        """Record the outcome of a Cypher statement, and the text of an administration command."""
        identity = identity_of(scope)
        status = OutcomeUnknown.status
        try:
            yield
            status = 200
        except KotobaError as error:
            status = error.status
            raise
        finally:
            self._log.administered(
                scope, status, identity.id, redacted, names=names, is_admin=identity.is_admin
            )
