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
        """What ``statement`` may do, before anything runs. Raises what is wrong with its text."""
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
    ) -> CypherResult:
        """Run a statement. One that reads sees one snapshot, chosen as by :meth:`execute_query`.

        One that writes is one strictly serializable transaction, and runs again where it loses
        against another: Conflict says that it did so until its time was over.

        With ``integer_ids``, ``id()`` returns an integer, as over Bolt, instead of the CID.
        """
        deadline = self._deadline(timeout_ms)
        prepared = await self.lifecycle.retry_read(
            deadline,
            lambda node: node.statements.prepare(statement, parameters, integer_ids=integer_ids),
        )
        freshness = Freshness(consistency or "strong", session, max_staleness_ms)

        def run(node: Server) -> Awaitable[CypherResult]:
            return node.statements.run(
                prepared, freshness, as_of, idempotency_key, principal, deadline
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
    ) -> CypherTransaction:
        """A transaction of several statements; ``consistency`` counts where it is ``read_only``.

        ``timeout_ms`` is for all of it. Without that it may last as long as a request at most, and
        each statement as long as a request does by default. With ``eager_constraints`` a statement
        that leaves a duplicate unique key fails, instead of the commit. ``integer_ids`` is as for
        :meth:`execute_cypher`.
        """
        self._deadline(timeout_ms)  # raises for one that is too long
        freshness = Freshness(consistency, session)
        return self.node.statements.begin(
            freshness,
            read_only=read_only,
            timeout_ms=timeout_ms,
            eager_constraints=eager_constraints,
            integer_ids=integer_ids,
        )
