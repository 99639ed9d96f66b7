"""Cypher executor: the one path from Bolt, Neo4j's HTTP APIs and ``/v1`` to the database.

::

    configure ──┬─────────────► prepare ──► run                            auto-commit
                └──► begin ──┬► prepare ──► run ──► … ──► commit           explicit
                     resume ─┘

A protocol admits its :class:`Caller`, decodes :class:`TransactionOptions` and statements, and
encodes results and errors. The executor authorizes, logs, audits, runs and cancels each statement,
and knows whether a failure may have committed. :class:`Dialect` lists where protocols differ.
"""

from collections.abc import Callable, Mapping
from contextlib import nullcontext
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final, NamedTuple

from cluster_core.common.reports.activity import DATABASE, SYSTEM_DATABASE, ClientInfo
from cluster_core.common.scheduling.cancellation import CancelScope
from cluster_core.common.types import Timestamp
from cluster_core.coordinator.statements.activity.registry import abridged_map
from cluster_core.errors import InvalidRequest, KotobaError
from kotoba_server.gateway.access import Access, Caller
from kotoba_server.gateway.access.admission import is_audited, require_still
from kotoba_server.gateway.access.caller import UsedPrivileges
from kotoba_server.gateway.access.roles import ACCESS, authorize, require_default_home
from kotoba_server.gateway.databases import has_graph
from kotoba_server.gateway.ports import CypherDatabase, Database
from kotoba_server.gateway.problems import ClientGone
from kotoba_server.gateway.transaction_options import TransactionOptions

if TYPE_CHECKING:
    from cluster_core.cypher.statements import CypherResult, CypherTransaction, Statement
    from cluster_core.cypher.values import Datum

__all__ = [
    "BOLT",
    "NEO4J_HTTP",
    "V1",
    "CypherExecutor",
    "Interrupted",
    "Transaction",
    "WriteInReadMode",
]

_CANCELLED: Final = "The transaction has been terminated. The client cancelled the statement"


class WriteInReadMode(InvalidRequest):
    """A write statement was sent in read access mode."""


class Interrupted(InvalidRequest):
    """The client reset or closed its Bolt connection before the response."""


class Dialect(NamedTuple):
    """The differences between the protocols."""

    integer_ids: bool = True
    """``id()`` returns an integer instead of the CID."""
    follows_use: bool = False
    """A transaction moves to the database of its first statement that needs a graph."""
    begin_needs_access: bool = False
    """Otherwise, a user without access to the database gets a transaction on ``system``."""
    has_idle_timeout: bool = False
    """Each request restarts the default timeout of its transaction."""
    abridges_metadata: bool = False
    """Metadata may be large, and outlive the memory budget of its request."""
    ignores_home: bool = False
    """A request that names no database is for ``neo4j``, whatever its user's home database."""
    interruption: Callable[[], Exception] = ClientGone
    """The error of a statement that its client has cancelled."""


BOLT: Final = Dialect(follows_use=True, interruption=lambda: Interrupted(_CANCELLED))
NEO4J_HTTP: Final = Dialect(begin_needs_access=True, has_idle_timeout=True, abridges_metadata=True)
V1: Final = Dialect(integer_ids=False, ignores_home=True)


@dataclass(slots=True)
class Transaction:
    """An explicit transaction. Over HTTP, it passes from one request's executor to the next."""

    handle: CypherTransaction
    client: ClientInfo
    options: TransactionOptions
    database: str
    may_move: bool
    targets: dict[str, str]
    """The aliases that it has resolved. It keeps their targets, even if they are switched."""
    names_database: bool
    """True if the path of its first HTTP request had the database."""
    used: UsedPrivileges = frozenset()
    has_commands: bool = False
    """True if it has audited changes, which take effect only if its commit is audited too."""


class CypherExecutor:
    """Runs the statements of one HTTP request or Bolt connection, one at a time."""

    transaction: Transaction | None = None
    may_have_committed = False
    """Describes the latest statement or commit, until the protocol has answered and clears it."""
    is_interrupted = False
    """While it is set, no statement starts."""
    on_client: Callable[[ClientInfo], None] | None = None
    """Adds what only the protocol knows to the client of each new transaction."""
    _client: ClientInfo | None = None

    def __init__(self, cluster: Database, access: Access, dialect: Dialect, caller: Caller) -> None:
        self._cluster, self._access, self.dialect, self.caller = cluster, access, dialect, caller
        self.options = TransactionOptions()
        self._cancel_scope = CancelScope(dialect.interruption)

    def impersonate(self, name: str, uid: str | None = None) -> None:
        """Execute as the user ``name``. Raises Forbidden."""
        with self._access.audit.noting_refusals(self.caller, name):
            self._access.impersonate(self.caller, name, uid)

    def check_access(self) -> None:
        """Raise an error if the caller has lost a privilege that it has used, or its login."""
        try:
            self._access.check(self.caller)
        except KotobaError as error:
            self._access.audit.note_refusal(self.caller, error)
            raise

    async def configure(self, options: TransactionOptions, *, must_exist: bool = False) -> None:
        """Set the options of the next transaction on the caller's database.

        Raises InvalidRequest, or DatabaseNotFound if that ``must_exist`` and the caller has access.
        """
        caller, self.options = self.caller, options
        if options.metadata:
            retention_ms = self._cluster.config.replication.history_retention_ms
            options.apply_metadata(options.metadata, retention_ms)
            if self.dialect.abridges_metadata:
                options.metadata = abridged_map(options.metadata)
        if caller.log_entry is not None:
            caller.log_entry.database, caller.log_entry.metadata = caller.database, options.metadata
        if must_exist and caller.database != DATABASE:
            await has_graph(self._cluster, caller.principal, caller.database, is_required=True)

    @property
    def timeout_ms(self) -> int | None:
        """The requested timeout, within the server's limit."""
        if (requested := self.options.timeout_ms) is None:
            return None
        longest = self._cluster.config.limits.cypher_timeout_ms_max
        return min(requested or longest, longest)

    @property
    def reports_client_timeout(self) -> bool:
        """True if the timeout has a Neo4j code of its own. One that the server shortens has not."""
        return self.timeout_ms is not None and self.timeout_ms == self.options.timeout_ms

    # Explicit transactions.

    def begin(self, database: str, *, through_alias: bool = False) -> Transaction:
        """Begin a transaction, in which all statements run from now on. Raises Forbidden."""
        caller, options, dialect = self.caller, self.options, self.dialect
        client = self._new_client()
        if database != SYSTEM_DATABASE and not client.principal.may("access", database):
            if dialect.begin_needs_access:
                authorize(client.principal, ACCESS, database)
            database = SYSTEM_DATABASE
        if self._access.query_log is not None:
            self._access.query_log.watch_transaction(caller, client)
        handle = self._served(database, through_alias=through_alias).begin_cypher(
            read_only=options.read_only,
            consistency=options.consistency,
            session=options.session,
            max_staleness_ms=options.max_staleness_ms,
            timeout_ms=self.timeout_ms,
            eager_constraints=True,
            integer_ids=dialect.integer_ids,
            stream=options.streams,
            client=client,
            isolation=options.isolation,
            as_of=options.as_of,
        )
        handle.is_implicit = options.is_implicit
        targets = {} if caller.alias is None else {caller.alias: caller.database}
        self.transaction = Transaction(
            handle, client, options, database, dialect.follows_use, targets, caller.names_database
        )
        return self.transaction

    def resume(self, transaction: Transaction) -> None:
        """Continue a transaction with the present privileges of its users. Raises Forbidden."""
        client = self._client = transaction.client
        if client.impersonator is not None:
            self.impersonate(client.principal.name, client.principal.uid)
        if (principal := self.caller.principal) is not client.principal:
            require_still(principal, transaction.used)
            client.principal, client.is_admin = principal, principal.is_admin
        self.transaction, self.options = transaction, transaction.options

    async def commit(self) -> Timestamp:
        """Commit the transaction, and return the timestamp that the client's next read must see."""
        assert self.transaction is not None
        self.check_access()
        self.may_have_committed = not self.options.read_only
        self.caller.may_write |= self.may_have_committed
        # A commit can precede its session, if that came from a server with a faster clock.
        handle, has_commands = self.transaction.handle, self.transaction.has_commands
        with self._access.audit.commit(self.caller, handle.id) if has_commands else nullcontext():
            timestamp = await handle.commit()
        self.options.session = max(timestamp, self.options.session or 0)
        return self.options.session

    def rollback(self) -> None:
        """Leave the transaction, if there is one, and roll it back unless it has ended."""
        if self.transaction is not None:
            self.transaction.handle.rollback()
            self.transaction = None

    # Statements.

    async def prepare(
        self, text: str, parameters: Mapping[str, Datum], *, is_logged: bool = True
    ) -> Statement:
        """Parse a statement for :meth:`run`. The parameters must be Cypher values."""
        statement = await self._served(self.caller.database).prepare_cypher(
            text, parameters, integer_ids=self.dialect.integer_ids, convert=False
        )
        if (needs := statement.program.requirements).use or needs.inner_use:
            statement = await self._cluster.resolve_use(statement, self._target_of)
        entry = self.caller.log_entry
        return entry.watch(statement, self.options.as_of) if entry and is_logged else statement

    async def _target_of(self, name: str) -> str:
        """Resolve the name in a ``USE``, at most once in a transaction."""
        caller, transaction = self.caller, self.transaction
        if name == caller.given_database:
            return caller.database
        targets = {} if transaction is None else transaction.targets
        if name not in targets and self._cluster.may_be_alias(name):
            targets[name] = await self._access.target_of(caller, name)
            self.check_access()  # the target's denials may have arrived with the alias
            if transaction is not None:
                self.resume(transaction)
        return targets.get(name, name)

    async def run(self, statement: Statement, idempotency_key: str | None = None) -> CypherResult:
        """Authorize a statement, and run it in the open transaction or else in its own."""
        caller, options, program = self.caller, self.options, statement.program
        database = statement.requirements.database_in(caller.database)
        writes = program.access != "read"
        with self._access.authorizing_statement(caller, statement, database, self._transaction_id):
            if self.dialect.ignores_home and caller.principal.home is not None:
                self._require_unambiguous_database(statement)
            if writes and options.read_only:
                raise WriteInReadMode(
                    f"Writing in read access mode not allowed: {options.write_advice}"
                )
            if (transaction := self.transaction) is not None:
                if database != transaction.database or transaction.may_move:
                    transaction = await self._enter_database(transaction, statement, database)
                transaction.used |= caller.used
                transaction.has_commands |= writes and is_audited(statement.requirements)
                transaction.client.wants_notifications = options.notifications.is_on
                batches = options.is_implicit and program.in_transactions
                self.may_have_committed = writes and batches
                with self.interruptible():
                    return await transaction.handle.run(statement)
            self.may_have_committed, client = writes, self._new_client()
            client.wants_notifications = options.notifications.is_on
            with self.interruptible():
                result = await self._served(caller.database).execute_cypher(
                    statement,
                    consistency=options.consistency,
                    as_of=options.as_of,
                    session=options.session,
                    max_staleness_ms=options.max_staleness_ms,
                    idempotency_key=idempotency_key,
                    principal=self._access.principal(caller, idempotency_key),
                    timeout_ms=self.timeout_ms,
                    stream=options.streams,
                    client=client,
                )
        options.session = result.session
        return result

    def _require_unambiguous_database(self, statement: Statement) -> None:
        needs, session = statement.requirements, self.transaction or self.caller
        if needs.uses_graph and not (needs.use or needs.inner_use or session.names_database):
            require_default_home(self.caller.principal)

    def _transaction_id(self) -> str | None:
        return None if self.transaction is None else self.transaction.handle.id

    def interrupt(self) -> None:
        """Stop the running statement, because the client stopped waiting. A commit goes on."""
        self.is_interrupted = True
        if not self.may_have_committed:
            self._cancel_scope.cancel()
        elif self._client is not None:
            self._client.leave()

    def interruptible(self) -> CancelScope:
        """Return a block that :meth:`interrupt` cancels, unless the work may commit."""
        if self.is_interrupted:
            raise self.dialect.interruption()
        return self._cancel_scope

    async def _enter_database(
        self, transaction: Transaction, statement: Statement, database: str
    ) -> Transaction:
        """Return the transaction for a statement on ``database``. Raises CypherError."""
        needs, targets = statement.requirements, transaction.targets
        if transaction.may_move and needs.uses_graph:
            through_alias = statement.target is not None
            may_precede_switch = through_alias and self.options.consistency != "strong"
            must_move = database != transaction.database or may_precede_switch
            if must_move and transaction.handle.is_open:
                await self._cluster.find_database(database)
                self.rollback()
                transaction = self.begin(database, through_alias=through_alias)
                transaction.targets = targets
            transaction.may_move = False
        elif statement.program.traits.is_administration:  # a move would discard its changes
            transaction.may_move = False
        needs.require_transaction_on(transaction.database, database)
        return transaction

    def _new_client(self) -> ClientInfo:
        client = self._client = self.caller.client_info()
        client.metadata = self.options.metadata
        if self.on_client is not None:
            self.on_client(client)
        return client

    def _served(self, database: str, *, through_alias: bool = False) -> CypherDatabase:
        if through_alias or (self.caller.alias is not None and database == self.caller.database):
            return self._cluster.database(database, through_alias=True)
        return self._cluster if database == DATABASE else self._cluster.database(database)
