"""Request admission: authenticates, authorizes and rate-limits a request before its body is read.

The result is kept in ``scope["state"]``: the ``identity``, the ``need``, the slot that a read holds
(``reads``), the privileges that its statements have ``used``, and whether it ``writes``.

With impersonation, the ``impersonated`` user supplies the privileges. The ``identity`` remains the
caller, to whom rate limits and the audit log refer.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable
from contextlib import AbstractContextManager, nullcontext
from typing import TYPE_CHECKING, Final

from starlette.routing import BaseRoute
from starlette.types import Message, Receive, Scope

from cluster_core.common.reports.activity import DATABASE, SYSTEM_DATABASE
from cluster_core.common.security.principals import Permission, Principal
from cluster_core.errors import PasswordChangeRequired, Terminated
from kotoba_server.audit import AuditLog
from kotoba_server.gateway.access.audit import Auditor
from kotoba_server.gateway.access.authentication import (
    Authenticator,
    PasswordUnchecked,
    executor_of,
    identity_of,
)
from kotoba_server.gateway.access.rate_limits import RateLimits, TokenBucket
from kotoba_server.gateway.access.roles import (
    SIGNED_IN,
    Need,
    RouteTable,
    authorize,
    is_data_request,
    require_seen,
)
from kotoba_server.gateway.ports import Database
from kotoba_server.gateway.problems import Forbidden, RateLimited
from kotoba_server.query_log import QueryLog

if TYPE_CHECKING:
    from cluster_core.cypher.statements import Statement
    from kotoba_server.gateway.access.tokens import SingleSignOn

__all__ = ["Access", "database_of", "note_write", "require_still", "used_by"]

_UNAUDITED: Final = nullcontext()
_AUDITED: Final = frozenset(("index", "constraint", "admin"))


def database_of(scope: Scope) -> str:
    """Return the name of the database that a request addresses."""
    name: str = scope.get("database", DATABASE)
    return name


def used_by(scope: Scope) -> set[tuple[Permission, str]]:
    """Return the privileges, with their databases, on which a request or transaction relies."""
    used: set[tuple[Permission, str]] = scope["state"].setdefault("used", set())
    return used


def note_write(scope: Scope) -> None:
    """Record that a request may commit, so that its outcome is unknown if a shutdown cancels it."""
    scope["state"]["writes"] = True


def require_still(identity: Principal, used: Iterable[tuple[Permission, str]]) -> None:
    """Raise Forbidden if a privilege on which a transaction relies has been revoked."""
    for privilege, database in used:
        if not identity.may(privilege, database):
            raise Forbidden(f"The privilege {privilege} on database {database} has been revoked")


def _require_no_less(
    before: Principal, identity: Principal, used: Collection[tuple[Permission, str]]
) -> None:
    """Like :func:`require_still`. Also raise Terminated if unsent rows may have become hidden."""
    require_still(identity, used)
    for _, database in () if identity is before else used:
        policy = None if database == SYSTEM_DATABASE else identity.policy_on(database)
        if policy is not None and policy.may_hide_more_than(before.policy_on(database)):
            raise Terminated(
                "the transaction was terminated because its read privileges have changed"
            )


class Access:
    """Applies authentication, roles and rate limits to the requests of one server.

    ``routes`` returns FastAPI's. For ``wants_keys`` and ``sign_on`` see :class:`Authenticator`.
    """

    def __init__(
        self,
        database: Database,
        routes: Callable[[], Iterable[BaseRoute]],
        audit: AuditLog,
        *,
        wants_keys: bool = False,
        sign_on: SingleSignOn | None = None,
        query_log: QueryLog | None = None,
    ) -> None:
        self.audit: Final = Auditor(audit)
        self._authenticator = Authenticator(database, wants_keys=wants_keys, sign_on=sign_on)
        self.query_log: Final = query_log
        self._database = database
        self._routes = RouteTable(routes)
        self._limits = RateLimits(database.config.limits)

    def admit(self, scope: Scope, need: Need | None = None) -> Principal:
        """Admit a request and store its identity in the scope. Call :meth:`leave` when it ends.

        Pass ``need`` to skip the route lookup. Raises Unauthorized, Forbidden, RateLimited, or
        Unavailable if this server's copy of the keys is too stale or its query log is unwritable.
        After PasswordUnchecked, call :meth:`log_in` and try again. Takes 3 to 4 µs.
        """
        need = need or self._routes.need_of(scope)
        state = scope.setdefault("state", {})
        identity = state["identity"] = self._authenticator.identify(scope, need)
        state["need"] = need
        if self.query_log is not None:
            if "logged" in state:  # opened by Bolt, or by an earlier attempt
                state["logged"].caller = identity
            elif scope["type"] != "bolt" and is_data_request(scope, need):
                self.query_log.open(scope, database_of(scope))
        authorize(identity, need, database_of(scope))
        if "served" in scope and need is not SIGNED_IN:
            require_seen(identity, scope["database"])
        if identity.id:
            self._count(identity, scope, need)
        return identity

    async def log_in(self, scope: Scope, need: Need | None = None) -> None:
        """Check a request's password or token; see :meth:`Authenticator.log_in`."""
        await self._authenticator.log_in(scope, need or self._routes.need_of(scope))

    async def log_in_and_admit(self, scope: Scope, need: Need | None = None) -> Principal:
        """Like :meth:`admit`, but check a password if the request has one."""
        try:
            return self.admit(scope, need)
        except PasswordUnchecked:
            await self.log_in(scope, need)
        return self.admit(scope, need)

    def admit_more(self, scope: Scope) -> None:
        """Admit another statement of a transaction that already holds a read slot."""
        self.check(scope)
        if (identity := identity_of(scope)).id:
            self._limits.usage_of(identity).requests.take()

    def impersonate(self, scope: Scope, name: str, uid: str | None = None) -> None:
        """Execute as the user ``name`` until :meth:`leave`. Raises Forbidden.

        A transaction that continues passes its user's ``uid``, which a later namesake lacks.
        """
        target = self._database.impersonated(identity_of(scope), name)
        if (entry := scope["state"].get("logged")) is not None:
            entry.requested_user = name
        if target is None or uid not in (None, target.uid):
            raise Forbidden(  # the same for every cause, so that it reveals no user
                "Cannot impersonate this user. It takes the privilege IMPERSONATE, and an active "
                "user who is no administrator"
            )
        if target.must_change_password:
            raise PasswordChangeRequired(
                f"Cannot impersonate user '{target.name}', who must first change their password. "
                "An administrator can waive that with ALTER USER … SET PASSWORD CHANGE NOT REQUIRED"
            )
        scope["state"]["impersonated"] = target
        if entry is not None:
            entry.impersonated, entry.requested_user = target, None

    def authorizing_statement(
        self, scope: Scope, statement: Statement, database: str
    ) -> AbstractContextManager[None]:
        """Check the privileges of a Cypher statement, and audit it if it administers anything.

        Raises Forbidden.
        """
        needs = statement.program.requirements
        try:
            needs.authorize(executor_of(scope), database)
        except Forbidden as error:
            self.audit.note_refusal(scope, error)
            raise
        if writes := statement.program.access != "read":
            note_write(scope)
        used_by(scope).update((name, database) for name in needs.privileges if name != "admin")
        if needs.command:
            given = ((name, statement.parameters.get(name)) for name in needs.name_parameters)
            names = ", ".join(f"${name}={value}" for name, value in given if isinstance(value, str))
            return self.audit.statement(scope, statement.text, names, writes=writes)
        if _AUDITED.isdisjoint(needs.privileges):
            return _UNAUDITED
        return self.audit.statement(scope, writes=writes)

    def leave(self, scope: Scope) -> None:
        """Release the read slot of a finished request or transaction, and log a data request."""
        state = scope["state"]
        if "logged" in state and state["need"] is not SIGNED_IN:  # else its statements have lines
            state["logged"].end()
        state.pop("used", None)
        state.pop("impersonated", None)
        reads = state.pop("reads", None)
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

    def check(self, scope: Scope, *, outlives_token: bool = True) -> None:
        """Repeat authentication and authorization for a long-running request. Takes 2 µs."""
        state = scope["state"]
        need = state["need"]
        identity = self._authenticator.identify(scope, need, has_begun=outlives_token)
        if "impersonated" in state:
            state["identity"], target = identity, state["impersonated"]
            self.impersonate(scope, target.name, target.uid)
            _require_no_less(target, state["impersonated"], state.get("used", ()))
        elif identity is not state["identity"]:  # a principal is immutable
            authorize(identity, need, database_of(scope))
            _require_no_less(state["identity"], identity, state.get("used", ()))
            state["identity"] = identity

    def lacks_key(self, scope: Scope) -> bool:
        """Return True if the route requires a key and the headers contain none."""
        return self._authenticator.lacks_key(scope, self._routes.need_of(scope))

    def subscribing(self, identity: Principal) -> AbstractContextManager[None]:
        """Hold one of the key's subscriber slots. Raises RateLimited."""
        return self._limits.usage_of(identity).subscribers.held() if identity.id else nullcontext()

    def principal(self, scope: Scope, idempotency_key: str | None) -> str:
        """Return the principal that scopes idempotency keys.

        Raises RateLimited if the key has created too many idempotency records.
        """
        identity = identity_of(scope)
        if idempotency_key is not None and identity.id:
            try:
                self._limits.usage_of(identity).idempotency_records.take()
            except RateLimited as error:
                self.audit.note_refusal(scope, error)
                raise
        return identity.idempotency_scope

    def _count(self, identity: Principal, scope: Scope, need: Need) -> None:
        usage = self._limits.usage_of(identity)
        is_read = need.role == "reader" and scope["type"] != "websocket"
        if is_read:
            usage.reads.require_free()  # so that a refused read costs no token
        usage.requests.take()
        if is_read:
            usage.reads.enter()
            scope["state"]["reads"] = usage.reads
