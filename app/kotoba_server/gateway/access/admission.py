"""Request admission: authenticates, authorizes and rate-limits a request before its body is read.

The result is kept in ``scope["state"]``: the ``identity``, the ``need``, and the slot that a read
holds (``reads``).
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from contextlib import AbstractContextManager, contextmanager, nullcontext
from typing import Final, Literal

from starlette.routing import BaseRoute
from starlette.types import Message, Receive, Scope

from cluster_core.catalog.api_keys import ApiKey
from kotoba_server.audit import AuditLog
from kotoba_server.gateway.access.audit import Auditor
from kotoba_server.gateway.access.authentication import Authenticator, identity_of
from kotoba_server.gateway.access.rate_limits import RateLimits
from kotoba_server.gateway.access.roles import STATEMENTS, Need, RouteTable, require_role
from kotoba_server.gateway.ports import Database
from kotoba_server.gateway.problems import RateLimited

__all__ = ["Access"]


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
        """Let a request in, and note in it whose it is; :meth:`leave` follows when it is answered.
        ``need``: of one that has no route.

        Raises Unauthorized, Forbidden, RateLimited, or Unavailable where this node cannot know.
        Takes 3 to 4 us.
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
        """As :meth:`admit`, of one more statement of a transaction that has its place."""
        self.check(scope)
        if (identity := identity_of(scope)).id:
            self._limits.usage_of(identity).requests.take()

    @contextmanager
    def authorizing_statement(
        self, scope: Scope, kind: Literal["read", "write", "schema"]
    ) -> Iterator[None]:
        """Around a statement of Cypher, which needs a role by what it does. Raises Forbidden."""
        need, identity = STATEMENTS[kind], identity_of(scope)
        with self.audit.noting_refusals(scope):
            require_role(identity, need)
        scope["state"]["need"] = need
        with self.audit.statement(scope):
            yield

    def leave(self, scope: Scope) -> None:
        """The request is over."""
        reads = scope["state"].pop("reads", None)
        if reads is not None:
            reads.leave()

    def receiving(self, scope: Scope, receive: Receive, declared: int | None) -> Receive:
        """``receive`` for a body of ``declared`` bytes, which are counted before any is read; where
        that is not known, as they come. Raises RateLimited, and so may what is returned."""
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

    def require_bytes(self, scope: Scope) -> None:
        """Raise RateLimited where the key has sent, or got, more than it may."""
        if (identity := identity_of(scope)).id:
            self._limits.usage_of(identity).bytes.take(0)

    def charge_bytes(self, scope: Scope, size: int) -> None:
        """So many bytes went to the client: they count for his next request."""
        identity = identity_of(scope)
        if identity.id:
            self._limits.usage_of(identity).bytes.spend(size)

    def check(self, scope: Scope) -> None:
        """Raise what :meth:`admit` would by now, for a request that goes on and on.

        Takes 2 us.
        """
        need = scope["state"]["need"]
        require_role(self._authenticator.identify(scope, need), need)

    def lacks_key(self, scope: Scope) -> bool:
        """Return True if the route requires a key and the headers contain none."""
        return self._authenticator.lacks_key(scope, self._routes.need_of(scope))

    def subscribing(self, identity: ApiKey) -> AbstractContextManager[None]:
        """One of the subscribers of this key. Raises RateLimited."""
        return self._limits.usage_of(identity).subscribers.held() if identity.id else nullcontext()

    def principal(self, scope: Scope, idempotency_key: str | None) -> str:
        """On whose behalf: the name of the API key, so that a retry with its successor is the same
        request. Raises RateLimited where the cluster remembers too many requests for the key."""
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
            usage.reads.require_free()  # who is refused has taken nothing
        usage.requests.take()
        if is_read:
            usage.reads.enter()
            scope["state"]["reads"] = usage.reads
