"""The caller: everything that access control keeps about an HTTP request or a Bolt connection."""

from collections.abc import Callable, Iterable
from functools import partial
from operator import itemgetter
from typing import TYPE_CHECKING, Final

from starlette.types import Scope

from cluster_core.common.reports.activity import DATABASE, ClientInfo
from cluster_core.common.resources.memory import Reservation
from cluster_core.common.security.principals import Permission, Principal
from kotoba_server.gateway.access.credentials import Credentials, credentials_in
from kotoba_server.gateway.access.rate_limits import ConcurrencyLimit
from kotoba_server.gateway.access.roles import SIGNED_IN
from kotoba_server.query_log import Entry
from kotoba_server.query_log.details import AnyOperation
from kotoba_server.request_info import RequestInfo

if TYPE_CHECKING:
    from kotoba_server.gateway.access.tokens import VerifiedToken

__all__ = ["Caller", "UsedPrivileges", "attach_caller", "caller_of"]

UsedPrivileges = frozenset[tuple[Permission, str]]
"""The privileges, with their databases, on which a request or transaction relies."""


class Caller(RequestInfo):
    """A protocol supplies the first group of attributes, and ``Access`` maintains the others."""

    credentials: Credentials | None = None
    database = DATABASE
    alias: str | None = None
    """The name that the client gave, once ``database`` has been replaced by its target."""
    names_database = False
    """True if the path of an HTTP request has the database."""
    query_string = b""
    need = SIGNED_IN
    is_data_request = False
    """True if its admission opens an entry of the query log. Bolt opens one for each message."""
    audited_name = ""
    """The subject of an administrative request, if its path does not show that."""
    body_memory: Reservation | None = None

    login: Principal | None = None
    token: VerifiedToken | None = None
    """A checked password or token. Later checks only renew it."""
    used: UsedPrivileges = frozenset()
    read_slot: ConcurrencyLimit | None = None
    may_write = False
    """True if its outcome is unknown when a shutdown cancels it."""
    awaits_audit = False
    log_entry: Entry | None = None

    @property
    def principal(self) -> Principal:
        """The principal whose privileges apply."""
        return self.impersonated or self.identity

    @property
    def given_database(self) -> str:
        return self.alias or self.database

    def client_info(self) -> ClientInfo:
        """Describe an admitted caller to the database."""
        principal = self.principal
        return ClientInfo(
            principal.name,
            principal.id,
            principal.is_admin,
            self.protocol,
            self.address,
            principal=principal,
            on_login=partial(setattr, self, "login"),
            on_lock_wait=self.read_slot.note_lock_wait if self.read_slot else None,
            impersonator=self.identity if self.impersonated else None,
        )

    def log_statement(self, text: str) -> None:
        """Announce the next statement, which is then logged even if it never runs.

        Raises Unavailable.
        """
        if (entry := self.log_entry) is None:
            return
        if (previous := entry).is_watching:
            entry = self.log_entry = previous.log.open(self, self.database)
            entry.transaction_id, entry.metadata = previous.transaction_id, previous.metadata
        entry.unparsed = text

    def log_body(self, request: object) -> None:
        if self.log_entry is not None:
            self.log_entry.details.note_body(request)

    def log_operations(self, operations: Iterable[AnyOperation]) -> None:
        if self.log_entry is not None:
            self.log_entry.details.note_operations(operations)

    def log_failure(self, error: BaseException) -> None:
        """Log that the request has failed, if its entry is still pending."""
        if self.log_entry is not None:
            self.log_entry.end(error)


def attach_caller(scope: Scope) -> Caller:
    """Create the caller of an ASGI request, which :data:`caller_of` returns from then on."""
    path = scope["given_path" if "given_path" in scope else "path"]
    caller = scope["caller"] = Caller(scope["type"], scope.get("client"), scope.get("method"), path)
    caller.headers, caller.query_string = scope["headers"], scope.get("query_string", b"")
    caller.credentials = credentials_in(caller.headers)
    if "database" in scope:
        caller.database, caller.names_database = scope["database"], True
    return caller


caller_of: Final[Callable[[Scope], Caller]] = itemgetter("caller")
