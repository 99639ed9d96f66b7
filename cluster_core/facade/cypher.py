"""Cypher API: single statements and explicit transactions."""

from __future__ import annotations

from collections.abc import Awaitable, Mapping
from typing import TYPE_CHECKING

from cluster_core.common.types import (
    Consistency,
    Timestamp,
)
from cluster_core.coordinator.read.follower_reads import Freshness
from cluster_core.facade.base import FacadeBase
from cluster_core.server.server import Server

if TYPE_CHECKING:
    from cluster_core.cypher.statements import Access, CypherResult, CypherTransaction
    from cluster_core.cypher.values import Datum

__all__ = ["CypherApi"]


class CypherApi(FacadeBase):
    """Runs Cypher statements."""

    async def cypher_access(self, statement: str) -> Access:
        """Return the access that ``statement`` needs, without running it.

        Raises the statement's syntax or semantic error, if it has one.
        """
        prepared = await self.lifecycle.retry_read(
            self._deadline(None), lambda node: node.statements.prepare(statement, None)
        )
        return prepared.program.access

    async def execute_cypher(
        self,
        statement: str,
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
        stream: bool = False,
    ) -> CypherResult:
        """Run one statement. A read sees one snapshot, chosen as in :meth:`execute_query`.

        A write is one strictly serializable transaction and is retried after a conflict. Conflict
        is raised if it still conflicts at the deadline.

        With ``integer_ids``, ``id()`` returns an integer, as over Bolt, instead of the CID.

        With ``stream``, a large result of a read is not truncated but returned in parts; see
        ``CypherResult.rest``. The time between the parts does not count against the timeout.
        """
        deadline = self._deadline(timeout_ms)
        prepared = await self.lifecycle.retry_read(
            deadline,
            lambda node: node.statements.prepare(statement, parameters, integer_ids=integer_ids),
        )
        freshness = Freshness(consistency or "strong", session, max_staleness_ms)

        def run(node: Server) -> Awaitable[CypherResult]:
            return node.statements.run(
                prepared, freshness, as_of, idempotency_key, principal, deadline, stream=stream
            )

        is_read = prepared.program.access == "read"
        return await (self.lifecycle.retry_read(deadline, run) if is_read else run(self.node))

    def begin_cypher(
        self,
        *,
        read_only: bool = False,
        consistency: Consistency = "strong",
        session: Timestamp | None = None,
        timeout_ms: int | None = None,
        eager_constraints: bool = False,
        integer_ids: bool = False,
        stream: bool = False,
    ) -> CypherTransaction:
        """Begin an explicit transaction. ``consistency`` applies only if it is ``read_only``.

        ``timeout_ms`` covers the whole transaction. Without it, the transaction has the maximum
        request timeout and each statement the default one. With ``eager_constraints``, a duplicate
        unique key fails the statement instead of the commit. ``integer_ids`` and ``stream`` are as
        in :meth:`execute_cypher`.
        """
        self._deadline(timeout_ms)  # validates the timeout
        freshness = Freshness(consistency, session)
        return self.node.statements.begin(
            freshness,
            read_only=read_only,
            timeout_ms=timeout_ms,
            eager_constraints=eager_constraints,
            integer_ids=integer_ids,
            stream=stream,
        )
