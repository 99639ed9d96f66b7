"""Client methods that write nodes and edges."""

from collections.abc import AsyncGenerator, Iterable

import msgspec

from kotoba_client._async.base import AsyncBase
from kotoba_client._async.bulk import Outcome, write_many
from kotoba_client._async.world import Source
from kotoba_client.array_values import named_values
from kotoba_client.models import OperationAnswer
from kotoba_client.operations import (
    CreateEdge,
    CreateNode,
    DeleteEdge,
    DeleteNode,
    Labels,
    MergeEdge,
    MergeNode,
    NodeRef,
    Operation,
    Properties,
    UpdateEdge,
    UpdateNode,
    place_of,
)
from kotoba_client.routing import Request, new_key

__all__ = ["AsyncWrites"]


class AsyncWrites(AsyncBase):
    """Single writes, transactions and batches."""

    async def create_node(
        self,
        labels: Labels = (),
        properties: Properties | None = None,
        *,
        idempotency_key: str | None = None,
    ) -> OperationAnswer:
        """Create a node. The response contains its ``cid``."""
        return await self.write(CreateNode(labels, named_values(properties)), idempotency_key)

    async def update_node(
        self,
        cid: NodeRef,
        properties: Properties | None = None,
        *,
        labels: Labels | None = None,
        if_version: str | None = None,
        idempotency_key: str | None = None,
    ) -> OperationAnswer:
        """Merge ``properties`` into the node and, if ``labels`` is given, replace its labels.

        A value of None removes the property. Raises PreconditionFailed if the node's version
        differs from ``if_version``.
        """
        operation = UpdateNode(cid, named_values(properties), labels, if_version)
        return await self.write(operation, idempotency_key)

    async def delete_node(
        self,
        cid: NodeRef,
        *,
        detach: bool = False,
        if_version: str | None = None,
        idempotency_key: str | None = None,
    ) -> OperationAnswer:
        """Delete a node. Raises HasEdges if it has edges, unless ``detach`` deletes them too."""
        return await self.write(DeleteNode(cid, detach, if_version), idempotency_key)

    async def merge_node(
        self,
        label: str,
        key: Properties,
        properties: Properties | None = None,
        *,
        labels: Labels = (),
        on_create: Properties | None = None,
        idempotency_key: str | None = None,
    ) -> OperationAnswer:
        """Find or create the node with this unique key. Concurrent calls never create duplicates.

        ``properties`` and ``labels`` are always applied. ``on_create`` is applied only to a new
        node, where it overrides ``properties``.
        """
        operation = MergeNode(label, key, named_values(properties), labels, named_values(on_create))
        return await self.write(operation, idempotency_key)

    async def create_edge(
        self,
        label: str,
        source: NodeRef,
        target: NodeRef,
        properties: Properties | None = None,
        *,
        idempotency_key: str | None = None,
    ) -> OperationAnswer:
        return await self.write(
            CreateEdge(label, source, target, named_values(properties)), idempotency_key
        )

    async def update_edge(
        self,
        cid: str,
        properties: Properties,
        *,
        source: NodeRef | None = None,
        if_version: str | None = None,
        idempotency_key: str | None = None,
    ) -> OperationAnswer:
        """Like :meth:`update_node`. Passing the edge's ``source`` node avoids a search."""
        return await self.write(UpdateEdge(cid, properties, source, if_version), idempotency_key)

    async def delete_edge(
        self,
        cid: str,
        *,
        source: NodeRef | None = None,
        if_version: str | None = None,
        idempotency_key: str | None = None,
    ) -> OperationAnswer:
        """Delete an edge. Passing its ``source`` node avoids a search."""
        return await self.write(DeleteEdge(cid, source, if_version), idempotency_key)

    async def merge_edge(
        self,
        label: str,
        source: NodeRef,
        target: NodeRef,
        properties: Properties | None = None,
        *,
        key: Properties | None = None,
        idempotency_key: str | None = None,
    ) -> OperationAnswer:
        """Find or create the edge with this label between the two nodes.

        With a ``key`` such as ``{"role": "author"}``, there can be one edge per key value.
        """
        operation = MergeEdge(label, source, target, named_values(properties), key)
        return await self.write(operation, idempotency_key)

    async def write(
        self, operation: Operation, idempotency_key: str | None = None
    ) -> OperationAnswer:
        """Execute one operation.

        Pass your own ``idempotency_key`` if the program may restart and retry. For one hour, the
        same key returns the original response.
        """
        request = Request(
            method="POST",
            path="/v1/operations",
            body=operation,
            idempotency_key=idempotency_key or new_key(),
            repeatable=True,
            cid=place_of(operation),
            forwarded=True,
        )
        return await self._answer(request, OperationAnswer)

    async def transact(
        self, operations: Iterable[Operation], *, idempotency_key: str | None = None
    ) -> list[OperationAnswer]:
        """Execute up to 1,000 operations atomically.

        An operation that creates an entity can set ``ref="a"``. Later operations can then use
        ``"$a"`` in place of its CID.
        """
        request = Request(
            method="POST",
            path="/v1/transactions",
            body={"operations": list(operations)},
            idempotency_key=idempotency_key or new_key(),
            repeatable=True,
        )
        return (await self._answer(request, _Transaction)).results

    def write_many(
        self, operations: Source[Operation], *, batch_size: int = 1_000, at_once: int = 4
    ) -> AsyncGenerator[Outcome]:
        """Execute any number of independent operations in batches.

        Nothing is sent until you iterate over the result. It yields each operation's response or
        error in input order. These errors are not raised.

        ``operations`` is consumed lazily, with ``at_once`` batches in flight. If you stop early,
        the outcome of those batches is unknown. So is the outcome of an operation whose error is a
        RetryError. Batches may execute in any order, so write nodes in one call and their edges in
        the next. With ``at_once=1``, an edge can refer to an earlier node with :class:`ByKey`.
        """
        if batch_size < 1 or at_once < 1:
            raise ValueError("batch_size and at_once must be 1 or more")
        return write_many(
            self._connection,
            operations,
            batch_size=batch_size,
            at_once=at_once,
            timeout_s=self._timeout_s,
        )


class _Transaction(msgspec.Struct):
    results: list[OperationAnswer]
