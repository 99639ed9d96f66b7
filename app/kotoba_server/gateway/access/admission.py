"""Request admission: authenticates, authorizes and rate-limits a request before its body is read.

The result is kept in ``scope["state"]``: the ``identity``, the ``need``, and the slot that a read
holds (``reads``).
"""

from __future__ import annotations

from collections.abc import Iterable
from contextlib import AbstractContextManager, nullcontext
from typing import Final, Literal

from starlette.routing import BaseRoute
from starlette.types import Message, Receive, Scope

from cluster_core.catalog.api_keys import ApiKey
from kotoba_server.audit import AuditLog
from kotoba_server.gateway.access.audit import Auditor
from kotoba_server.gateway.access.authentication import Authenticator, identity_of
from kotoba_server.gateway.access.rate_limits import RateLimits, TokenBucket
from kotoba_server.gateway.access.roles import ADMIN, STATEMENTS, Need, RouteTable, require_role
from kotoba_server.gateway.ports import Database
from kotoba_server.gateway.problems import Forbidden, RateLimited

__all__ = ["Access"]

_UNAUDITED: Final = nullcontext()


class Access:
    """Applies authentication, roles and rate limits to the requests of one server.

    ``routes`` are FastAPI's. For ``wants_keys`` see :class:`Authenticator`.
    """

    def __init__(
        self,
        database: Database,
        routes: Iterable[BaseRoute],
        audit: AuditLog,
        *,
        wants_keys: bool = False,
    ) -> None:
        self.audit: Final = Auditor(audit)
        self._authenticator = Authenticator(database, wants_keys=wants_keys)
        self._routes = RouteTable(routes)
        self._limits = RateLimits(database.config.limits)

    def admit(self, scope: Scope, need: Need | None = None) -> ApiKey:
        """Admit a request and store its identity in the scope. Call :meth:`leave` when it ends.

        Pass ``need`` to skip the route lookup. Raises Unauthorized, Forbidden, RateLimited, or
        Unavailable if this server's copy of the keys is too stale. Takes 3 to 4 µs.
        """
        need = need or self._routes.need_of(scope)
        identity = self._authenticator.identify(scope, need)
        state = scope.setdefault("state", {})
        state["identity"] = identity
        state["need"] = need
        require_role(identity, need)
        if identity.id:
            self._count(identity, scope, need)
        return identity

    def admit_more(self, scope: Scope) -> None:
        """Admit another statement of a transaction that already holds a read slot."""
        self.check(scope)
        if (identity := identity_of(scope)).id:
            self._limits.usage_of(identity).requests.take()

    def authorizing_statement(
        self, scope: Scope, kind: Literal["read", "load", "write", "schema"]
    ) -> AbstractContextManager[None]:
        """Check the role that a Cypher statement requires, and audit it if that is ``admin``.

        Raises Forbidden.
        """
        need = STATEMENTS[kind]
        try:
            require_role(identity_of(scope), need)
        except Forbidden as error:
            self.audit.note_refusal(scope, error)
            raise
        scope["state"]["need"] = need
        return self.audit.statement(scope) if need is ADMIN else _UNAUDITED

    def leave(self, scope: Scope) -> None:
        """Release the read slot of a finished request."""
        reads = scope["state"].pop("reads", None)
        if reads is not None:
            reads.leave()

    def receiving(self, scope: Scope, receive: Receive, declared: int | None) -> Receive:
        """Wrap ``receive`` to charge the request body to the key's byte limit.

        A ``declared`` length is charged before anything is read; otherwise each chunk is charged as
        it arrives. Both this method and the wrapper may raise RateLimited.
        """
        identity = identity_of(scope)
        if not identity.id:
            return receive
        received = self._limits.usage_of(identity).bytes
        received.take(declared or 0)
        if declared is not None:
            return receive

        async def receive_and_count() -> Message:
            message = await receive()
            received.take(len(message.get("body", b"")))
            return message

        return receive_and_count

    def byte_limit(self, scope: Scope) -> TokenBucket | None:
        """Return the limit on the bytes that the request's key transfers; None without a key."""
        identity = identity_of(scope)
        return self._limits.usage_of(identity).bytes if identity.id else None

    def charge_bytes(self, scope: Scope, size: int) -> None:
        """Charge ``size`` transferred bytes to the key. Only its next request can be refused."""
        identity = identity_of(scope)
        if identity.id:
            self._limits.usage_of(identity).bytes.spend(size)

    def check(self, scope: Scope) -> None:
        """Repeat authentication and the role check for a long-running request. Takes 2 µs."""
        need = scope["state"]["need"]
        require_role(self._authenticator.identify(scope, need), need)

    def lacks_key(self, scope: Scope) -> bool:
        """Return True if the route requires a key and the headers contain none."""
        return self._authenticator.lacks_key(scope, self._routes.need_of(scope))

    def subscribing(self, identity: ApiKey) -> AbstractContextManager[None]:
        """Hold one of the key's subscriber slots. Raises RateLimited."""
        return self._limits.usage_of(identity).subscribers.held() if identity.id else nullcontext()

    def principal(self, scope: Scope, idempotency_key: str | None) -> str:
        """Return the principal that scopes idempotency keys.

        It is the name of the API key, so a retry with a rotated key counts as the same request.
        Raises RateLimited if the key has created too many idempotency records.
        """
        identity = identity_of(scope)
        if idempotency_key is not None and identity.id:
            try:
                self._limits.usage_of(identity).idempotency_records.take()
            except RateLimited as error:
                self.audit.note_refusal(scope, error)
                raise
        return identity.name

    def _count(self, identity: ApiKey, scope: Scope, need: Need) -> None:
        usage = self._limits.usage_of(identity)
        is_read = need.role == "reader" and scope["type"] != "websocket"
        if is_read:
            usage.reads.require_free()  # so that a refused read costs no token
        usage.requests.take()
        if is_read:
            usage.reads.enter()
            scope["state"]["reads"] = usage.reads
