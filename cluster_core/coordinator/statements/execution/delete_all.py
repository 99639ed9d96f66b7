"""Bulk delete of all nodes or edges, or all with a label, in resumable steps.

Each step deletes some entities of the first step's snapshot and returns a cursor into that
snapshot. No state is kept here, so any server can run any step, and a repeated step finds most of
its work done. Entities written in the meantime stay, except edges of deleted nodes.

A node that is selected by label is deleted atomically with its edges, so it keeps them if it loses
the label first. Otherwise, and for a hub, the edges go first, in many small transactions instead of
a large one that blocks other writers.

A few hundred deletions per transaction are several times faster than single ones. A transaction
that meets an obstacle is retried as single deletions. Those would add to an overload, so a slow one
is retried in parts, and one that is not admitted is left to the next step.
"""

import asyncio
import logging
from collections.abc import Sequence
from math import ceil
from typing import Final, NamedTuple

import msgspec

from cluster_core.common.scheduling.time_slice import in_chunks
from cluster_core.common.types import Digest, Timestamp
from cluster_core.coordinator.read.queries import Queries
from cluster_core.coordinator.write.writes import Writes
from cluster_core.errors import (
    InvalidRequest,
    KotobaError,
    NotFound,
    OutcomeUnknown,
    Overloaded,
    PreconditionFailed,
)
from cluster_core.graph.model.entities import Edge, Vertex
from cluster_core.graph.requests.operations import (
    BatchOperation,
    DeleteEdge,
    DeleteNode,
    Operation,
    OperationResult,
)
from cluster_core.scan.cursor import encode_cursor
from cluster_core.scan.local_scan import scan_position
from cluster_core.scan.plan import Count, FindEdges, FindNodes, Get, Query, Traverse
from cluster_core.scan.results import CountRow, QueryResult, TraversedEdge

__all__ = ["BulkDelete", "Cleared"]

log = logging.getLogger("kotoba.delete_all")

DELETIONS_PER_TRANSACTION: Final = 500
"""Deletions per transaction. Writers of these entities wait for the whole transaction."""

DELETIONS_IN_FLIGHT: Final = 2_000
"""Deletions in flight: half of the writes that a server admits."""

PARTS_AFTER_TIMEOUT: Final = 4
"""Half of the time is left then, in which half of the deletions would time out again."""


class Cleared(msgspec.Struct, frozen=True, kw_only=True):
    """The result of one step."""

    nodes: int
    edges: int
    left: int | None
    """Entities of the snapshot that remain, or None if there are too many to count."""
    cursor: str | None
    """The cursor of the next step, or None when the deletion is complete."""


class _Position(NamedTuple):
    """The position of a step: the number of remaining entities, and the query's cursor."""

    left: int | None
    cursor: str

    @classmethod
    def parse(cls, text: str) -> _Position:
        left, dot, cursor = text.partition(".")
        if not dot or not (left == "" or (left.isascii() and left.isdigit() and len(left) < 20)):
            why = "not a cursor of this database"
            raise InvalidRequest(f"cursor: {why}", errors=[{"where": "cursor", "why": why}])
        return cls(int(left) if left else None, cursor)

    def __str__(self) -> str:
        return f"{'' if self.left is None else self.left}.{self.cursor}"


class _Tally:
    """The counts of one step, and its last failure."""

    def __init__(self) -> None:
        self.deleted_nodes: set[Digest] = set()
        self.edges = 0
        self.failure: KotobaError | None = None

    @property
    def nodes(self) -> int:
        return len(self.deleted_nodes)


class BulkDelete:
    """Runs the steps of a bulk delete."""

    def __init__(self, queries: Queries, writes: Writes) -> None:
        self._queries = queries
        self._writes = writes

    async def step(
        self, find: FindNodes | FindEdges, cursor: str | None, deadline: float
    ) -> Cleared:
        """Delete one page of ``find``: edges, or nodes with their edges."""
        place = None if cursor is None else _Position.parse(cursor)
        if place is not None:
            find = msgspec.structs.replace(find, cursor=place.cursor)
        found = await self._ask(find, deadline)
        if place is None:
            beginning = encode_cursor(find, found.timestamp, scan_position(0, b""))
            place = _Position(await self._count(find, found.timestamp, deadline), beginning)
        tally = _Tally()
        if isinstance(find, FindNodes):
            vertices = [row for row in found.rows if isinstance(row, Vertex)]
            delete = self._delete_labelled if find.labels else self._delete_edges_first
            still_there = await delete(vertices, find.labels, tally, deadline)
        else:
            edges = [row for row in found.rows if isinstance(row, Edge)]
            still_there = await self._delete_edges(edges, tally, deadline)
        if still_there:
            if tally.failure is not None and not (tally.nodes or tally.edges):
                raise tally.failure
            left = None if place.left is None else place.left - len(found.rows) + still_there
            return Cleared(nodes=tally.nodes, edges=tally.edges, left=left, cursor=str(place))
        left = None if place.left is None else max(0, place.left - len(found.rows))
        following = None if found.cursor is None else str(_Position(left, found.cursor))
        return Cleared(
            nodes=tally.nodes,
            edges=tally.edges,
            left=left if following else 0,
            cursor=following,
        )

    async def _delete_edges(self, edges: Sequence[Edge], tally: _Tally, deadline: float) -> int:
        """Delete ``edges`` and return how many remain."""
        operations = [DeleteEdge(edge.digest, edge.source) for edge in edges]
        outcomes = await self._execute(operations, tally, deadline)
        deleted = sum(isinstance(one, OperationResult) for one in outcomes)
        tally.edges += deleted
        return len(edges) - deleted - sum(isinstance(one, NotFound) for one in outcomes)

    async def _delete_labelled(
        self, vertices: Sequence[Vertex], labels: Sequence[str], tally: _Tally, deadline: float
    ) -> int:
        """Delete ``vertices`` in groups with a bounded number of edges. Return how many remain."""
        clock, enough = asyncio.get_running_loop().time, _half_way(deadline)
        todo = await self._labelled([vertex.digest for vertex in vertices], labels, deadline)
        size = len(todo)
        while todo:
            group = todo[:size]
            edges = await self._edges_of(group, deadline)
            if len(edges) < DELETIONS_IN_FLIGHT:
                remaining = await self._detach(group, labels, tally, deadline)
                deleted = tally.deleted_nodes
                tally.edges += sum(it.source in deleted or it.target in deleted for it in edges)
            elif len(group) == 1:
                remaining = await self._delete_edges_first(group, labels, tally, deadline)
            else:
                size = len(group) // 2
                continue
            todo = todo[size:]
            if remaining or clock() >= enough:
                return remaining + len(todo)
            if 2 * len(edges) < DELETIONS_IN_FLIGHT:
                size *= 2
        return 0

    async def _delete_edges_first(
        self, vertices: Sequence[Vertex], labels: Sequence[str], tally: _Tally, deadline: float
    ) -> int:
        """Delete ``vertices`` and return how many remain after a timeout or a failure."""
        clock, enough = asyncio.get_running_loop().time, _half_way(deadline)
        while True:
            if labels:  # a node that has lost the label since the snapshot keeps its edges too
                vertices = await self._labelled([one.digest for one in vertices], labels, deadline)
            edges = await self._edges_of(vertices, deadline)
            if not edges:
                break
            await self._delete_edges(edges, tally, deadline)
            if tally.failure is not None or clock() >= enough:
                return len(vertices)
            if len(edges) < DELETIONS_IN_FLIGHT:
                break
        return await self._detach(vertices, labels, tally, deadline)

    async def _detach(
        self, vertices: Sequence[Vertex], labels: Sequence[str], tally: _Tally, deadline: float
    ) -> int:
        """Delete each vertex that still has ``labels``, with its edges. Return how many remain."""
        clock, todo = asyncio.get_running_loop().time, list(vertices)
        while todo and tally.failure is None and clock() < deadline:
            todo = await self._try_detach(todo, labels, tally, deadline)
        return len(todo)

    async def _try_detach(
        self, vertices: Sequence[Vertex], labels: Sequence[str], tally: _Tally, deadline: float
    ) -> list[Vertex]:
        """Delete vertices and return those that remain. A changed one may have lost the label, and
        is read again.
        """
        remaining: list[Vertex] = []
        changed: list[Digest] = []
        operations = [
            DeleteNode(one.digest, detach=True, if_version=one.version if labels else None)
            for one in vertices
        ]
        outcomes = await self._execute(operations, tally, deadline)
        for vertex, outcome in zip(vertices, outcomes, strict=True):
            if isinstance(outcome, PreconditionFailed):
                changed.append(vertex.digest)
            elif isinstance(outcome, OperationResult):
                tally.deleted_nodes.add(vertex.digest)
            elif not isinstance(outcome, NotFound):
                remaining.append(vertex)
        return remaining + await self._labelled(changed, labels, deadline)

    async def _labelled(
        self, digests: Sequence[Digest], labels: Sequence[str], deadline: float
    ) -> list[Vertex]:
        """Return the current versions that still have ``labels``. This may take several queries."""
        there: list[Vertex] = []
        while digests:
            now = await self._ask(Get(cids=tuple(digests)), deadline)
            there += [row for row in now.rows if isinstance(row, Vertex)]
            digests = [one for one in digests if one not in now.found] if now.truncated else ()
        return [vertex for vertex in there if set(labels) <= set(vertex.labels)]

    async def _execute(
        self, operations: Sequence[Operation], tally: _Tally, deadline: float
    ) -> list[OperationResult | KotobaError]:
        """Return the outcome of each operation. A missing or changed entity is not a failure."""
        outcomes: list[OperationResult | KotobaError] = []
        for some in in_chunks(operations, DELETIONS_IN_FLIGHT):
            works = (
                self._together(chunk, deadline)
                for chunk in in_chunks(some, DELETIONS_PER_TRANSACTION)
            )
            for done in await asyncio.gather(*works):
                outcomes += done
        for outcome in outcomes:
            if isinstance(outcome, KotobaError) and not isinstance(
                outcome, NotFound | PreconditionFailed
            ):
                tally.failure = outcome
        return outcomes

    async def _together(
        self, operations: Sequence[Operation], deadline: float, *, may_split: bool = True
    ) -> Sequence[OperationResult | KotobaError]:
        """Run the operations in one transaction, or else in parts or individually."""
        steps = [BatchOperation(one) for one in operations]
        try:
            together = await self._writes.transaction(
                steps, idempotency_key=None, principal="", deadline=_half_way(deadline)
            )
            return together.results
        except (Overloaded, OutcomeUnknown) as error:
            if may_split and isinstance(error, OutcomeUnknown):
                return await self._in_parts(operations, deadline)
            return [error] * len(steps)
        except KotobaError as error:
            log.debug("deleting one by one: %s", error.detail)
        try:
            return await self._writes.batch(
                steps, eventual=False, idempotency_key=None, principal="", deadline=deadline
            )
        except KotobaError as error:
            return [error] * len(steps)

    async def _in_parts(
        self, operations: Sequence[Operation], deadline: float
    ) -> Sequence[OperationResult | KotobaError]:
        """Run smaller transactions in turn, until one of them is too much as well."""
        outcomes: list[OperationResult | KotobaError] = []
        for part in in_chunks(operations, ceil(len(operations) / PARTS_AFTER_TIMEOUT)):
            if outcomes and isinstance(outcomes[-1], Overloaded | OutcomeUnknown):
                outcomes += outcomes[-1:] * len(part)
            else:
                outcomes += await self._together(part, deadline, may_split=False)
        return outcomes

    async def _edges_of(self, vertices: Sequence[Vertex], deadline: float) -> list[Edge]:
        if not vertices:
            return []
        query = Traverse(
            start=tuple(vertex.digest for vertex in vertices),
            direction="both",
            return_="edges",
            limit=DELETIONS_IN_FLIGHT,
        )
        rows = (await self._ask(query, deadline)).rows
        return [row.edge for row in rows if isinstance(row, TraversedEdge)]

    async def _count(
        self, find: FindNodes | FindEdges, at: Timestamp, deadline: float
    ) -> int | None:
        """Count the entities of the snapshot, in at most half of the remaining time."""
        query = (
            Count(labels=find.labels)
            if isinstance(find, FindNodes)
            else Count(of="edges", label=find.label)
        )
        try:
            counted = await self._ask(query, _half_way(deadline), at=at)
        except KotobaError:
            return None
        (row,) = counted.rows
        return row.count if isinstance(row, CountRow) and not counted.truncated else None

    async def _ask(
        self, query: Query, deadline: float, *, at: Timestamp | None = None
    ) -> QueryResult:
        return await self._queries.run(query, consistency="strong", as_of=at, deadline=deadline)


def _half_way(deadline: float) -> float:
    now = asyncio.get_running_loop().time()
    return now + (deadline - now) / 2
