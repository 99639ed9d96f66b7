"""Cypher API: single statements and explicit transactions."""

# Public signatures name types that are imported lazily. `inspect.signature` would evaluate them.
from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping
from typing import TYPE_CHECKING, Literal, get_args

from cluster_core.catalog.databases import not_found
from cluster_core.common.reports.activity import (
    DATABASE,
    SYSTEM_DATABASE,
    ClientInfo,
    RunningTransactions,
    Termination,
    database_of_transaction,
)
from cluster_core.common.reports.statement_statistics import StatementStatistics
from cluster_core.common.scheduling.deadlines import in_ms
from cluster_core.common.types import (
    META_GROUP,
    Consistency,
    IsolationLevel,
    Timestamp,
)
from cluster_core.coordinator.read.follower_reads import Freshness
from cluster_core.errors import InvalidRequest
from cluster_core.facade.base import FacadeBase, invalid_argument

if TYPE_CHECKING:
    from cluster_core.coordinator.statements.execution.statements import Statements
    from cluster_core.cypher.statements import (
        Access,
        CypherResult,
        CypherTransaction,
        Statement,
        Streaming,
    )
    from cluster_core.cypher.values import Datum

__all__ = ["CypherApi"]


class CypherApi(FacadeBase):
    """Runs Cypher statements."""

    async def cypher_access(self, statement: str) -> Access | Literal["load"]:
        """Return the access that ``statement`` needs, without running it.

        "load" is a read that uses ``LOAD CSV``.
        Raises the statement's syntax or semantic error, if it has one.
        """
        return (await self.prepare_cypher(statement)).required_access

    async def prepare_cypher(
        self,
        statement: str,
        parameters: Mapping[str, Datum] | None = None,
        *,
        integer_ids: bool = False,
        convert: bool = True,
    ) -> Statement:
        """Prepare one run of ``statement``, for a caller that must authorize it first.

        :meth:`execute_cypher` and a transaction's ``run`` take the result in place of these
        arguments. Raises the statement's syntax or semantic error, if it has one.

        With ``convert=False``, the parameters must be Cypher values already, as those decoded from
        HTTP and Bolt are. They are then not traversed.
        """
        prepared = await self._prepare(statement, parameters, integer_ids, self._deadline(None))
        return _converted(prepared) if convert else prepared

    def _prepare(
        self, text: str, parameters: Mapping[str, Datum] | None, integer_ids: bool, deadline: float
    ) -> Awaitable[Statement]:
        return self.lifecycle.retry_read(
            deadline,
            lambda node: node.default.statements.prepare(
                text, parameters, integer_ids=integer_ids, database=self._name
            ),
        )

    async def resolve_use(
        self, statement: Statement, resolve: Callable[[str], Awaitable[str]]
    ) -> Statement:
        """Bind a prepared statement to the database that ``resolve`` gives for its ``USE``."""
        needs = statement.program.requirements
        if (name := needs.use or needs.inner_use) is None or (
            target := await resolve(name)
        ) == name:
            return statement
        for_target = await self.node.default.statements.prepare(  # plans are cached by database
            statement.text, None, integer_ids=statement.integer_ids, database=target
        )
        return statement._replace(program=for_target.program, target=target)

    async def execute_cypher(
        self,
        statement: str | Statement,
        parameters: Mapping[str, Datum] | None = None,
        *,
        consistency: Consistency | None = None,
        as_of: Timestamp | None = None,
        session: Timestamp | None = None,
        max_staleness_ms: int | None = None,
        idempotency_key: str | None = None,
        principal: str = "",
        timeout_ms: int | None = None,
        integer_ids: bool = False,
        stream: Streaming = False,
        client: ClientInfo | None = None,
    ) -> CypherResult:
        """Run one statement. A read sees one snapshot, chosen as in :meth:`execute_query`.

        ``USE`` selects another database than this one. Parameters may hold data frames, arrays and
        ``datetime`` values, as in the Python client.

        A write is one strictly serializable transaction and is retried after a conflict. Conflict
        is raised if it still conflicts at the deadline.

        With ``integer_ids``, ``id()`` returns an integer, as over Bolt, instead of the CID.

        A result above ``query_bytes_max`` raises TooLarge, and nothing is committed. With
        ``stream``, that of a read comes in parts instead; see ``CypherResult.rest``. The time
        between the parts does not count against the timeout.

        ResultLost is raised if a write has committed under ``idempotency_key`` before, and its rows
        were too large to keep.

        ``client`` identifies the caller in :meth:`running_transactions`.
        """
        deadline = self._cypher_deadline(timeout_ms)
        if isinstance(statement, str):
            prepared = await self._prepare(statement, parameters, integer_ids, deadline)
            prepared = _converted(await self.resolve_use(prepared, self.resolve_for_session))
        else:
            prepared = statement
        if prepared.program.access == "schema":  # report an outage before the long timeout
            soon = min(deadline, self._deadline(None))
            await self.node.router.leader_for_client(META_GROUP, soon)

        needs = prepared.requirements
        name = SYSTEM_DATABASE if needs.command else needs.database_in(self._name)
        through_alias = prepared.target is not None or (self._through_alias and name == self._name)
        freshness = Freshness(
            consistency or "strong", session, max_staleness_ms, through_alias=through_alias
        )
        if name != DATABASE and needs.uses_graph:
            await self.node.database_catalog.resolve(name, min(deadline, self._deadline(None)))

        def run(_: object = None) -> Awaitable[CypherResult]:
            return self._statements(name, client, uses_graph=needs.uses_graph).run(
                prepared,
                freshness,
                as_of,
                idempotency_key,
                principal,
                deadline,
                stream=stream,
                client=client,
            )

        is_read = prepared.program.access == "read"
        return await (self.lifecycle.retry_read(deadline, run) if is_read else run())

    def begin_cypher(
        self,
        *,
        read_only: bool = False,
        consistency: Consistency = "strong",
        session: Timestamp | None = None,
        max_staleness_ms: int | None = None,
        timeout_ms: int | None = None,
        eager_constraints: bool = False,
        integer_ids: bool = False,
        stream: Streaming = False,
        client: ClientInfo | None = None,
        isolation: IsolationLevel | None = None,
        as_of: Timestamp | None = None,
    ) -> CypherTransaction:
        """Begin an explicit transaction, whose statements can use only this database.

        ``consistency`` and ``max_staleness_ms`` apply only if it is ``read_only``. With ``as_of``,
        it is read-only, and sees the graph of that time.

        ``timeout_ms`` covers the whole transaction. Without it, ``LimitConfig`` gives the timeouts
        of the transaction and of each statement. With ``eager_constraints``, a constraint
        violation fails the statement instead of the commit. ``integer_ids`` and ``stream`` are as
        in :meth:`execute_cypher`. ``isolation`` replaces the level of ``LimitConfig``.
        """
        self._cypher_deadline(timeout_ms)  # validates the timeout
        if isolation is not None and isolation not in get_args(IsolationLevel):
            raise InvalidRequest("isolation must be 'serializable' or 'read-committed'")
        freshness = Freshness(
            consistency, session, max_staleness_ms, through_alias=self._through_alias
        )
        client = client or ClientInfo()
        may_use_graph = self._name != SYSTEM_DATABASE and client.principal.may("access", self._name)
        return self._statements(self._name, client, uses_graph=may_use_graph).begin(
            freshness,
            as_of,
            read_only=read_only or as_of is not None,
            timeout_ms=timeout_ms,
            eager_constraints=eager_constraints,
            integer_ids=integer_ids,
            stream=stream,
            client=client,
            isolation=isolation,
        )

    def _statements(self, name: str, client: ClientInfo | None, *, uses_graph: bool) -> Statements:
        """Return the coordinator of a database.

        What needs no graph runs on ``system`` if the database is unusable or the client has no
        access to it. The outcome then does not reveal whether it exists.
        """
        node = self.node
        if uses_graph and name == DATABASE:
            return _for_client(node.default.statements, name, client)
        info = node.database_catalog.find(name)
        if uses_graph:
            if info is None:
                raise not_found(name)
        elif (
            info is None
            or info.state != "online"
            or not (client is None or client.principal.may("access", name))
        ):
            return node.default.statements.of_system
        return _for_client(self._opened(info).statements, name, client)

    def _cypher_deadline(self, timeout_ms: int | None) -> float:
        limits = self.config.limits
        wanted = limits.cypher_timeout_ms if timeout_ms is None else timeout_ms
        if not 1 <= wanted <= limits.cypher_timeout_ms_max:
            why = f"must be 1 to {limits.cypher_timeout_ms_max} (cypher_timeout_ms_max)"
            raise invalid_argument("timeout_ms", why)
        return in_ms(wanted)

    async def running_transactions(
        self, *, client: ClientInfo | None = None
    ) -> RunningTransactions:
        """List the Cypher transactions on all servers, as far as ``client`` may see them."""
        found = await self.node.activity.running(client or ClientInfo())
        own = [running for running in found.transactions if self._covers(running.id)]
        return RunningTransactions(own, found.unreachable)

    async def terminate_transaction(
        self, id: str, *, client: ClientInfo | None = None
    ) -> Termination:
        """Stop a Cypher transaction on any server. A commit that has begun is not interrupted."""
        if not self._covers(id):
            return Termination(id, None, "not_found")
        return (await self.node.activity.terminate(client or ClientInfo(), [id]))[0]

    async def statement_statistics(
        self, *, limit: int | None = None, client: ClientInfo | None = None
    ) -> StatementStatistics:
        """Report the ``limit`` statements of this database with the most time on all servers, and
        the indexes that they lack, as far as ``client`` may see them.
        """
        reports, indexes = self.node.statement_reports, self._open.indexes
        return await reports.report(client or ClientInfo(), self._name, indexes, limit)

    async def reset_statement_statistics(self, *, client: ClientInfo | None = None) -> list[str]:
        """Forget the statements that ``client`` may see. Return the servers that did not answer."""
        return await self.node.statement_reports.reset(client or ClientInfo(), self._open.name)

    def _covers(self, transaction: str) -> bool:
        selected = self._selected
        return selected is None or database_of_transaction(transaction) == selected.name


def _converted(statement: Statement) -> Statement:
    from cluster_core.cypher.parameters import with_converted_parameters  # Cypher loads lazily

    return with_converted_parameters(statement)


def _for_client(statements: Statements, database: str, client: ClientInfo | None) -> Statements:
    if client is None or not (client.principal.policies or client.principal.write_policies):
        return statements
    policies = client.principal.policy_on(database), client.principal.write_policy_on(database)
    return statements.restricted_to(*policies) if any(policies) else statements
