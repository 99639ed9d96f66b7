"""Request admission: authenticates, authorizes and rate-limits a request before its body is read.

The result is kept in its :class:`Caller`.
"""

from collections.abc import Callable, Iterable
from contextlib import AbstractContextManager, nullcontext
from typing import TYPE_CHECKING, Final

from starlette.routing import BaseRoute
from starlette.types import Message, Receive, Scope

from cluster_core.common.reports.activity import SYSTEM_DATABASE
from cluster_core.common.security.actions import ADMINISTRATION, SCHEMA_CHANGES
from cluster_core.common.security.principals import Principal
from cluster_core.errors import PasswordChangeRequired, Terminated
from kotoba_server.audit import AuditLog
from kotoba_server.gateway.access.audit import Auditor
from kotoba_server.gateway.access.authentication import Authenticator, PasswordUnchecked
from kotoba_server.gateway.access.caller import Caller, UsedPrivileges, caller_of
from kotoba_server.gateway.access.rate_limits import RateLimits, TokenBucket
from kotoba_server.gateway.access.roles import (
    SIGNED_IN,
    RouteTable,
    authorize,
    is_data_request,
    require_default_home,
    require_seen,
)
from kotoba_server.gateway.ports import Database
from kotoba_server.gateway.problems import Forbidden
from kotoba_server.query_log import QueryLog

if TYPE_CHECKING:
    from cluster_core.cypher.requirements import Requirements
    from cluster_core.cypher.statements import Statement
    from kotoba_server.gateway.access.tokens import SingleSignOn

__all__ = ["Access", "is_audited", "require_still"]

_UNAUDITED: Final = nullcontext()
_OF_CLUSTER: Final = ADMINISTRATION | {"admin"}
_AUDITED: Final = SCHEMA_CHANGES | _OF_CLUSTER


def is_audited(needs: Requirements) -> bool:
    return bool(needs.command) or not _AUDITED.isdisjoint(needs.privileges)


def require_still(identity: Principal, used: UsedPrivileges) -> None:
    """Raise Forbidden if a privilege on which a transaction relies has been revoked."""
    for privilege, database in used:
        if not identity.may(privilege, database):
            raise Forbidden(f"The privilege {privilege} on database {database} has been revoked")


def _require_no_less(before: Principal, identity: Principal, used: UsedPrivileges) -> None:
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
        self.authenticator: Final = Authenticator(database, wants_keys=wants_keys, sign_on=sign_on)
        self.query_log: Final = query_log
        self._database = database
        self._routes = RouteTable(routes)
        self._limits = RateLimits(database.config.limits)

    def classify(self, scope: Scope) -> None:
        """Tell an HTTP caller what its route requires. Raises Forbidden if that is not known."""
        caller = caller_of(scope)
        caller.need = self._routes.need_of(scope)
        caller.is_data_request = self.query_log is not None and is_data_request(scope, caller.need)

    def admit(self, caller: Caller) -> None:
        """Admit a request and store its identity. Call :meth:`leave` when it ends.

        Raises Unauthorized, Forbidden, RateLimited, or Unavailable if this server's copy of the
        keys is too stale or its query log is unwritable. Takes 3 to 4 µs.
        """
        identity = caller.identity = self.authenticator.identify(caller)
        if caller.log_entry is not None:  # opened by Bolt
            caller.log_entry.caller = identity
        elif caller.is_data_request and self.query_log is not None:
            caller.log_entry = self.query_log.open(caller, caller.database)
            if caller.query_string and caller.need is not SIGNED_IN:  # Cypher takes none
                caller.log_entry.details.note_query_string(caller.query_string)
        authorize(identity, caller.need, caller.database)
        if caller.names_database and caller.need is not SIGNED_IN:
            require_seen(identity, caller.database)
        elif identity.home is not None and caller.need.uses_graph:
            require_default_home(identity)
        if identity.id:
            self._count(caller)

    async def log_in_and_admit(self, caller: Caller) -> None:
        """Like :meth:`admit`, but check a password or a new token if the caller has one."""
        if caller.names_database and self._database.may_be_alias(caller.database):
            try:  # a stranger must not cause requests to the meta leader
                caller.identity = self.authenticator.identify(caller)
            except PasswordUnchecked:
                await self.authenticator.log_in(caller)
            await self.follow_alias(caller)
        try:
            self.admit(caller)
        except PasswordUnchecked:
            await self.authenticator.log_in(caller)
            self.admit(caller)

    async def follow_alias(self, caller: Caller) -> None:
        """Replace the caller's database by its target, if it is an alias. Authorize it next."""
        if (target := await self.target_of(caller, caller.database)) != caller.database:
            caller.alias, caller.database = caller.database, target

    async def target_of(self, caller: Caller, name: str) -> str:
        """Resolve an alias, but not for a caller whose refusal would then reveal the target."""
        target = await self._database.resolve_for_session(name)
        principal = self.authenticator.identify(caller, has_begun=True)
        if caller.impersonated is not None:
            principal = (
                self._database.impersonated(principal, caller.impersonated.name) or principal
            )
        return target if principal.lists(target) or principal.lists(name) else name

    def admit_more(self, caller: Caller) -> None:
        """Admit another statement of a transaction that already holds a read slot."""
        self.check(caller)
        if (identity := caller.identity).id:
            self._limits.usage_of(identity).requests.take()

    def impersonate(self, caller: Caller, name: str, uid: str | None = None) -> None:
        """Execute as the user ``name`` until :meth:`leave`. Raises Forbidden.

        A transaction that continues passes its user's ``uid``, which a later namesake lacks.
        """
        target = self._database.impersonated(caller.identity, name)
        if (entry := caller.log_entry) is not None:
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
        caller.impersonated = target
        if entry is not None:
            entry.impersonated, entry.requested_user = target, None

    def authorizing_statement(
        self,
        caller: Caller,
        statement: Statement,
        database: str,
        transaction: Callable[[], str | None],
    ) -> AbstractContextManager[None]:
        """Check the privileges of a Cypher statement, and audit it if it administers anything.

        Raises Forbidden.
        """
        needs = statement.program.requirements
        try:
            needs.authorize(caller.principal, database)
        except Forbidden as error:
            self.audit.note_refusal(caller, error)
            raise
        if writes := statement.program.access != "read":
            caller.may_write = True
        caller.used |= {(name, database) for name in needs.privileges if name not in _OF_CLUSTER}
        if needs.command:
            given = ((name, statement.parameters.get(name)) for name in needs.name_parameters)
            names = ", ".join(f"${name}={value}" for name, value in given if isinstance(value, str))
            return self.audit.statement(
                caller,
                statement.text,
                names,
                writes=writes,
                is_command=True,
                transaction=transaction,
            )
        if not is_audited(needs):
            return _UNAUDITED
        text = statement.text if statement.program.access == "schema" else ""
        return self.audit.statement(caller, text, writes=writes, transaction=transaction)

    def leave(self, caller: Caller) -> None:
        """Release the read slot of a finished request or transaction, and log a data request."""
        if caller.log_entry and caller.need is not SIGNED_IN:  # else its statements have lines
            caller.log_entry.end()
        if caller.read_slot is not None:
            caller.read_slot.leave()
        caller.used, caller.impersonated, caller.read_slot = frozenset(), None, None

    def receiving(self, caller: Caller, receive: Receive, declared: int | None) -> Receive:
        """Wrap ``receive`` to charge the request body to the key's byte limit.

        A ``declared`` length is charged before anything is read; otherwise each chunk is charged as
        it arrives. Both this method and the wrapper may raise RateLimited.
        """
        if (received := self.byte_limit(caller)) is None:
            return receive
        received.take(declared or 0)
        if declared is not None:
            return receive

        async def receive_and_count() -> Message:
            message = await receive()
            received.take(len(message.get("body", b"")))
            return message

        return receive_and_count

    def byte_limit(self, caller: Caller) -> TokenBucket | None:
        """Return the limit on the bytes that the request's key transfers; None without a key."""
        return self._limits.usage_of(caller.identity).bytes if caller.identity.id else None

    def charge_bytes(self, caller: Caller, size: int) -> None:
        """Charge ``size`` transferred bytes to the key. Only its next request can be refused."""
        if caller.identity.id:
            self._limits.usage_of(caller.identity).bytes.spend(size)

    def check(self, caller: Caller, *, outlives_token: bool = True) -> None:
        """Repeat authentication and authorization for a long-running request. Takes 2 µs."""
        identity = self.authenticator.identify(caller, has_begun=outlives_token)
        if (target := caller.impersonated) is not None:
            caller.identity = identity
            self.impersonate(caller, target.name, target.uid)
            _require_no_less(target, caller.principal, caller.used)
        elif identity is not caller.identity:  # a principal is immutable
            authorize(identity, caller.need, caller.database)
            _require_no_less(caller.identity, identity, caller.used)
            caller.identity = identity

    def subscribing(self, identity: Principal) -> AbstractContextManager[None]:
        """Hold one of the key's subscriber slots. Raises RateLimited."""
        return self._limits.usage_of(identity).subscribers.held() if identity.id else nullcontext()

    def principal(self, caller: Caller, idempotency_key: str | None) -> str:
        """Return the principal that scopes idempotency keys.

        Raises RateLimited if the key has created too many idempotency records.
        """
        if idempotency_key is not None and caller.identity.id:
            with self.audit.noting_refusals(caller):
                self._limits.usage_of(caller.identity).idempotency_records.take()
        return caller.identity.idempotency_scope

    def _count(self, caller: Caller) -> None:
        usage = self._limits.usage_of(caller.identity)
        is_read = caller.need.role == "reader" and caller.protocol != "websocket"
        if is_read:
            usage.reads.require_free()  # so that a refused read costs no token
        usage.requests.take()
        if is_read:
            usage.reads.enter()
            caller.read_slot = usage.reads
