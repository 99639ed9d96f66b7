"""Data API: writes, transactions, bulk deletion, queries and the change feed."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from typing import Literal

from cluster_core.common.types import (
    Consistency,
    Digest,
    Timestamp,
)
from cluster_core.coordinator.changefeed.bus import Subscription
from cluster_core.coordinator.read.point_reads import ReadCallback
from cluster_core.coordinator.statements.delete_all import Cleared
from cluster_core.errors import (
    KotobaError,
)
from cluster_core.facade.base import FacadeBase
from cluster_core.graph.keyed_operations import FindingOperation, MergeEdge, MergeNode
from cluster_core.graph.operations import (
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
        """Execute one operation, wherever its partition is led.

        ``strong`` returns when a majority has it on its disks; ``eventual`` when the leader has.
        With ``forward=False`` raises NotLeader (``leader``: node id and address; ``nonce``: of a
        creation) instead of asking another node, but for operations that find before they write.
        ``timeout_ms`` is at most the configured limit.
        """
        eventual = consistency == "eventual"
        if isinstance(operation, MergeNode | MergeEdge):
            operation = FindingOperation(operation)
        if isinstance(operation, FindingOperation):
            return await self.node.writes.finding(
                operation,
                eventual=eventual,
                idempotency_key=idempotency_key,
                principal=principal,
                deadline=self._deadline(timeout_ms),
            )
        return await self.node.writes.operation(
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
        """Execute operations, each for itself; results in order, an error in place of a failure."""
        return await self.node.writes.batch(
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
        """Execute all of ``operations`` or none, over any partitions, at one timestamp.

        Each sees what those before it do. Raises the error of the first operation that failed, with
        its ``index``, and Conflict when it lost against other transactions until its time was over.
        """
        return await self.node.writes.transaction(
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
        """Delete up to ``limit`` nodes with ``label``, or of all, and their edges.

        Ask again with the ``cursor`` of the answer, at any node, until there is none: then all are
        gone that there were at the first time. What is written meanwhile stays.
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
        """As :meth:`delete_nodes`, edges alone."""
        return await self._clear(FindEdges(label=label, limit=limit), cursor, timeout_ms)

    async def _clear(
        self, find: FindNodes | FindEdges, cursor: str | None, timeout_ms: int | None
    ) -> Cleared:
        return await self.node.clearing.step(find, cursor, self._deadline(timeout_ms))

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
        """Run a query on one snapshot: the present (``strong``), what this node has
        (``eventual``), or a past moment (``as_of``).

        ``read_your_writes`` sees all up to ``session``: the latest ``timestamp`` of your writes or
        ``session`` of your reads, which need not be the last one. ``eventual`` does as well when it
        is given, and is no older than ``max_staleness_ms``. Both are served here when this node has
        what they ask for, else as a strong read: the statistics of the answer say which was given.
        """
        deadline = self._deadline(timeout_ms)
        return await self.lifecycle.retry_read(
            deadline,
            lambda node: node.queries.run(
                query,
                consistency=consistency,
                as_of=as_of,
                deadline=deadline,
                session=session,
                max_staleness_ms=max_staleness_ms,
            ),
        )

    def read_promptly(self, digest: Digest, timeout_ms: int, tell: ReadCallback) -> bool:
        """Try a strong read of one vertex without a task. ``tell`` hears of it, or None where
        :meth:`execute_query` has to be asked; after False it hears nothing. Never raises."""
        try:
            return self.node.queries.promptly(digest, self._deadline(timeout_ms), tell)
        except Exception:
            return False

    async def explain_query(
        self, query: Query | KeyedQuery, *, as_of: Timestamp | None = None
    ) -> Explanation:
        """How :meth:`execute_query` would find what ``query`` asks for."""
        return await self.node.queries.explain(query, as_of, self._deadline(None))

    def subscribe_events(
        self,
        types: Collection[str] | None = None,
        *,
        labels: Collection[str] | None = None,
        partitions: Collection[int] | None = None,
        changes: bool = True,
        entities: bool = False,
        since: Timestamp | None = None,
    ) -> Subscription:
        """Cluster events from now on, and changes of the graph from now on or behind ``since``, the
        timestamp of a Resolved; an asynchronous iterator. With ``entities`` each change but a
        deletion has its ``entity``: the node or edge as it was at that version.

        Changes come complete and in the order of their timestamps. Iterating raises SlowReader, or
        HistoryCollected where changes after ``since`` are not kept any more. Raises InvalidRequest
        when ``since`` is in the future, and HistoryLost where some before it were lost. Ends when
        this node stops, or is removed.
        """
        bus = self.lifecycle.bus()
        feed = None if since is None else self.node.feed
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
