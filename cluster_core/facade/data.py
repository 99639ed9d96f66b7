"""Data API: writes, transactions, bulk deletion, queries and the change feed."""

from collections.abc import Collection, Sequence
from typing import Literal

import msgspec

from cluster_core.catalog.partition_count import require_count
from cluster_core.common.types import (
    Consistency,
    Digest,
    Timestamp,
)
from cluster_core.common.versioning.versions import V0_10_ALIAS_CURSORS
from cluster_core.coordinator.changefeed.bus import EventBus, Subscription
from cluster_core.coordinator.read.point_reads import ReadCallback
from cluster_core.coordinator.statements.execution.delete_all import Cleared
from cluster_core.errors import (
    KotobaError,
)
from cluster_core.facade.alias_cursors import bound_cursor, unbound_cursor, with_unbound_cursor
from cluster_core.facade.base import FacadeBase
from cluster_core.graph.evaluation.keyed_operations import FindingOperation, MergeEdge, MergeNode
from cluster_core.graph.requests.operations import (
    BatchOperation,
    Operation,
    OperationResult,
    TransactionResult,
)
from cluster_core.query.by_key import KeyedQuery
from cluster_core.scan.access_path import Explanation
from cluster_core.scan.plan import FindEdges, FindNodes, Query
from cluster_core.scan.results import QueryResult

__all__ = ["DataApi"]


class DataApi(FacadeBase):
    """Reads and writes the graph with operations and JSON queries."""

    async def execute_operation(
        self,
        operation: Operation | MergeNode | MergeEdge | FindingOperation,
        *,
        consistency: Literal["strong", "eventual"] = "strong",
        idempotency_key: str | None = None,
        principal: str = "",
        nonce: bytes | None = None,
        forward: bool = True,
        timeout_ms: int | None = None,
    ) -> OperationResult:
        """Execute one operation at the leader of its partition.

        ``strong`` returns once the write is durable on a majority, ``eventual`` once it is durable
        on the leader. With ``forward=False``, NotLeader is raised instead of forwarding, except for
        keyed operations; it carries ``leader`` (id and address) and, for a creation, ``nonce``.
        ``timeout_ms`` must not exceed the configured limit.
        """
        eventual = consistency == "eventual"
        if isinstance(operation, MergeNode | MergeEdge):
            operation = FindingOperation(operation)
        if isinstance(operation, FindingOperation):
            return await self._open.writes.finding(
                operation,
                eventual=eventual,
                idempotency_key=idempotency_key,
                principal=principal,
                deadline=self._deadline(timeout_ms),
            )
        return await self._open.writes.operation(
            operation,
            eventual=eventual,
            idempotency_key=idempotency_key,
            principal=principal,
            nonce=nonce,
            forward=forward,
            deadline=self._deadline(timeout_ms),
        )

    async def execute_batch(
        self,
        operations: Sequence[BatchOperation | FindingOperation],
        *,
        consistency: Literal["strong", "eventual"] = "strong",
        idempotency_key: str | None = None,
        principal: str = "",
        timeout_ms: int | None = None,
    ) -> list[OperationResult | KotobaError]:
        """Execute operations independently, and return the result or error of each, in order."""
        return await self._open.writes.batch(
            operations,
            eventual=consistency == "eventual",
            idempotency_key=idempotency_key,
            principal=principal,
            deadline=self._deadline(timeout_ms),
        )

    async def execute_transaction(
        self,
        operations: Sequence[BatchOperation | FindingOperation],
        *,
        idempotency_key: str | None = None,
        principal: str = "",
        timeout_ms: int | None = None,
    ) -> TransactionResult:
        """Execute ``operations`` atomically, across any partitions, at one timestamp.

        Each operation sees the effects of those before it. Raises the error of the first failed
        operation, with its ``index``, or Conflict if the transaction still conflicts at the
        deadline.
        """
        return await self._open.writes.transaction(
            operations,
            idempotency_key=idempotency_key,
            principal=principal,
            deadline=self._deadline(timeout_ms),
        )

    async def delete_nodes(
        self,
        label: str | None = None,
        *,
        cursor: str | None = None,
        limit: int = 1_000,
        timeout_ms: int | None = None,
    ) -> Cleared:
        """Delete up to ``limit`` nodes and their edges, optionally only those with ``label``.

        Repeat the call with the result's ``cursor``, on any server, until there is none. All nodes
        that existed at the first call are then gone. Data written meanwhile stays.
        """
        labels = () if label is None else (label,)
        return await self._clear(FindNodes(labels=labels, limit=limit), cursor, timeout_ms)

    async def delete_edges(
        self,
        label: str | None = None,
        *,
        cursor: str | None = None,
        limit: int = 1_000,
        timeout_ms: int | None = None,
    ) -> Cleared:
        """Delete edges only, in steps like :meth:`delete_nodes`."""
        return await self._clear(FindEdges(label=label, limit=limit), cursor, timeout_ms)

    async def _clear(
        self, find: FindNodes | FindEdges, cursor: str | None, timeout_ms: int | None
    ) -> Cleared:
        cursor = cursor and unbound_cursor(cursor, self._name)
        step = await self._open.clearing.step(find, cursor, self._deadline(timeout_ms))
        return self._with_bound_cursor(step)

    def _with_bound_cursor[Page: (Cleared, QueryResult)](self, page: Page) -> Page:
        if not self._through_alias or page.cursor is None:
            return page
        if self.node.router.cluster_version() < V0_10_ALIAS_CURSORS:
            return page
        return msgspec.structs.replace(page, cursor=bound_cursor(page.cursor, self._name))

    async def execute_query(
        self,
        query: Query | KeyedQuery,
        *,
        consistency: Consistency = "strong",
        as_of: Timestamp | None = None,
        session: Timestamp | None = None,
        max_staleness_ms: int | None = None,
        timeout_ms: int | None = None,
    ) -> QueryResult:
        """Run a query on one snapshot: the present (``strong``), this server's replicas
        (``eventual``), or a past time (``as_of``).

        ``read_your_writes`` sees everything up to ``session``: the highest ``timestamp`` of your
        writes or ``session`` of your reads, which need not be the most recent one. ``eventual``
        also honours ``session`` if given, and is at most ``max_staleness_ms`` old. Both are served
        locally if this server is recent enough, and otherwise as a strong read. The result's
        statistics say which.
        """
        deadline = self._deadline(timeout_ms)
        query = with_unbound_cursor(query, self._name)
        result = await self.lifecycle.retry_read(
            deadline,
            lambda _: self._open.queries.run(
                query,
                consistency=consistency,
                as_of=as_of,
                deadline=deadline,
                session=session,
                max_staleness_ms=max_staleness_ms,
                through_alias=self._through_alias,
            ),
        )
        return self._with_bound_cursor(result)

    def read_promptly(self, digest: Digest, timeout_ms: int, tell: ReadCallback) -> bool:
        """Try the point-read fast path: a strong read of one node without creating a task.

        ``tell`` receives the result, or None if the caller must use :meth:`execute_query`. It is
        not called if this returns False. Never raises.
        """
        try:
            return self._open.queries.promptly(digest, self._deadline(timeout_ms), tell)
        except Exception:
            return False

    async def explain_query(
        self, query: Query | KeyedQuery, *, as_of: Timestamp | None = None
    ) -> Explanation:
        """Return the access path that :meth:`execute_query` would use for ``query``."""
        query = with_unbound_cursor(query, self._name)
        return await self._open.queries.explain(query, as_of, self._deadline(None))

    def subscribe_events(
        self,
        types: Collection[str] | None = None,
        *,
        labels: Collection[str] | None = None,
        partitions: Collection[int] | None = None,
        changes: bool = True,
        entities: bool = False,
        since: Timestamp | None = None,
        partition_count: int | None = None,
    ) -> Subscription:
        """Subscribe to cluster events and the change feed, as an asynchronous iterator.

        Cluster events start now. Changes start now or after ``since``, the timestamp of a Resolved.
        They are complete and in timestamp order. With ``entities``, each change except a deletion
        carries its ``entity``: the node or edge at that version.

        ``partition_count`` is the count to which ``partitions`` refers. It must be the database's,
        and is required once that has followed a primary, or restored a backup, with another.

        Raises InvalidRequest if ``since`` is in the future, and HistoryLost if changes before it
        were lost. Iteration raises SlowReader, or HistoryCollected if the changes after ``since``
        are no longer kept. It ends when this server stops or is removed.
        """
        bus = self._bus()
        if partitions is not None:
            database = self._open
            require_count(database.meta, database.router.partitions.count, partition_count)
        feed = None if since is None else self._open.feed
        subscription = bus.subscribe(
            types,
            labels=labels,
            partitions=partitions,
            changes=changes,
            entities=entities,
            since=since,
        )
        if feed is not None:
            try:
                feed.resume(subscription)
            except KotobaError:
                subscription.close()
                raise
        return subscription

    def _bus(self) -> EventBus:
        return self.lifecycle.bus()
