"""Detach-delete workload: checks that deleting a vertex and its edges in chunks appears atomic.

A *hub* is created in one transaction, with edges (*spokes*) to and from a few shared leaves. The
spokes have a label that is unique to the hub. After that, none is added or removed, but their
properties may change. A delete with ``detach`` must remove the hub and all its edges at one
timestamp: every kind of query, at any timestamp, sees all of them or none.
"""

from dataclasses import dataclass, replace
from typing import Any, Final

from cluster_core.common.types import Digest, Timestamp
from cluster_core.errors import HistoryCollected, InvalidRequest, NotFound
from cluster_core.graph.model.values import Value
from cluster_core.graph.requests.operations import (
    BatchOperation,
    CreateEdge,
    CreateNode,
    DeleteNode,
    TransactionResult,
    UpdateEdge,
)
from cluster_core.scan.plan import Count, FindEdges, FindNodes, Get, Query, Traverse
from cluster_core.scan.results import CountRow, QueryResult
from tests.simulation.clients.workload import Client, NotExecuted, Unsure
from tests.simulation.harness.world import SIM_CONFIG

__all__ = ["HUB_LIMITS", "DetachClient", "Hub", "Hubs"]

HUB_LIMITS: Final = replace(SIM_CONFIG.limits, detach_step_edges_max=2, detach_chunk_keys_max=1)
"""Limits that force chunked deletion: one key (half an edge) per chunk, four edges per page."""

_SPOKES: Final = (3, 20)
_LEAVES: Final = 3


@dataclass(slots=True, eq=False)
class Hub:
    label: str
    digest: Digest
    edges: list[Digest]
    sources: list[Digest]
    """The source vertex of each edge."""
    made: Timestamp
    untouched: Timestamp
    """A timestamp by which no client had tried to delete the hub."""
    tried: bool = False
    """True if a deletion is in progress or may have committed."""
    gone: Timestamp = 0
    """The timestamp of the deletion, or 0 while none is known."""


class Hubs:
    """The hubs, leaves and counters that all detach clients share."""

    def __init__(self, *, with_cypher: bool = False) -> None:
        self.with_cypher = with_cypher
        """True if half of the hubs are deleted by a Cypher statement."""
        self.leaves: list[Digest] = []
        self.hubs: list[Hub] = []
        self.seen_whole = 0
        self.seen_gone = 0
        self._names = 0

    def name(self) -> str:
        self._names += 1
        return f"SPOKE{self._names}"


class DetachClient(Client):
    """Creates, updates, queries and deletes hubs. Seeing part of a hub fails the run."""

    def __init__(self, hubs: Hubs, *args: Any, **kwargs: Any) -> None:
        super().__init__(*args, **kwargs)
        self.hubs = hubs

    async def _do_something(self) -> None:
        standing = [hub for hub in self.hubs.hubs if not hub.tried]
        kind = self.random.random()
        if len(self.hubs.leaves) < _LEAVES:
            await self.plant()
        elif not standing or (len(standing) < 3 and kind < 0.15):
            await self.build()
        elif kind < 0.25:
            await self.tear_down(self.random.choice(standing))
        elif kind < 0.4:
            await self.paint(self._recent_hub())
        elif kind < 0.5:
            await self.visit(self._recent_hub())
        else:
            await self.look(self._recent_hub())

    def _recent_hub(self) -> Hub:
        """Pick a recent hub, whose deletion may be in progress."""
        return self.random.choice(self.hubs.hubs[-4:])

    async def plant(self) -> None:
        try:
            result, _ = await self._write(CreateNode(labels=("Leaf",)))
        except Unsure:
            return
        self.hubs.leaves.append(result.digest)

    async def build(self) -> None:
        label = self.hubs.name()
        operations = [BatchOperation(CreateNode(("Hub", label)), "hub")]
        leaves = []
        for number in range(self.random.randint(*_SPOKES)):
            leaf = self.random.choice(self.hubs.leaves)
            leaves.append(leaf)
            if number % 2:
                spoke = CreateEdge(label, b"", leaf, {"paint": 0})
                operations.append(BatchOperation(spoke, None, {"source_cid": "hub"}))
            else:
                spoke = CreateEdge(label, leaf, b"", {"paint": 0})
                operations.append(BatchOperation(spoke, None, {"target_cid": "hub"}))
        try:
            made, note = await self._transact(operations)
        except Unsure, NotFound:
            return
        hub, *edges = made.results
        sources = [hub.digest if number % 2 else leaf for number, leaf in enumerate(leaves)]
        digests = [edge.digest for edge in edges]
        self.hubs.hubs.append(
            Hub(label, hub.digest, digests, sources, made.timestamp, made.timestamp)
        )
        self.world.note(f"{self.name} builds {label} {hub.digest[:4].hex()} [{note}]")

    async def _transact(self, operations: list[BatchOperation]) -> tuple[TransactionResult, str]:
        self._requests += 1
        key = f"{self.name}-{self._requests}"
        return await self._attempt(
            lambda cluster, timeout_ms: cluster.execute_transaction(
                operations, idempotency_key=key, timeout_ms=timeout_ms
            )
        )

    async def tear_down(self, hub: Hub) -> None:
        hub.tried = True
        try:
            gone, note = await self._delete(hub)
        except NotFound:
            self._complain(hub, "is not there to be deleted")
        except Unsure:
            self.world.note(f"{self.name} tears {hub.label} down: unknown")
        except NotExecuted:
            hub.tried = False
            raise
        else:
            hub.gone = gone
            self.world.note(f"{self.name} tears {hub.label} down at {hub.gone} [{note}]")

    async def _delete(self, hub: Hub) -> tuple[Timestamp, str]:
        if not (self.hubs.with_cypher and self.random.random() < 0.5):
            done, note = await self._write(DeleteNode(digest=hub.digest, detach=True))
            return done.timestamp, note
        self._requests += 1
        key, statement = f"{self.name}-{self._requests}", f"MATCH (h:{hub.label}) DETACH DELETE h"
        result, note = await self._attempt(
            lambda cluster, timeout_ms: cluster.execute_cypher(
                statement, idempotency_key=key, timeout_ms=timeout_ms
            )
        )
        effects = result.effects
        if effects.nodes_deleted != 1 or effects.relationships_deleted < len(hub.edges):
            self._complain(hub, f"is deleted with {effects}")
        return result.timestamp, note

    async def paint(self, hub: Hub) -> None:
        """Update one or two spokes, racing with the deletion of their hub."""
        paint: dict[str, Value] = {"paint": self.history.value()}
        spokes = [self.random.randrange(len(hub.edges)) for _ in "ab"]
        changes = [UpdateEdge(hub.edges[one], paint, hub.sources[one]) for one in spokes]
        try:
            if self.random.random() < 0.5:
                await self._write(changes[0])
            else:
                await self._transact([BatchOperation(change) for change in changes])
        except NotFound:
            if not hub.tried:
                self._complain(hub, "lacks an edge that is to be painted")
        except Unsure:
            pass

    async def visit(self, hub: Hub) -> None:
        """Add an edge with a label that no query counts, racing with the deletion of the hub."""
        ends = [hub.digest, self.random.choice(self.hubs.leaves)]
        self.random.shuffle(ends)
        try:
            await self._write(CreateEdge("VISITS", ends[0], ends[1]))
        except NotFound:
            if not hub.tried:
                self._complain(hub, "is not there to be visited")
        except Unsure:
            pass

    async def look(self, hub: Hub) -> None:
        past = self.random.random() < 0.3
        moment = self.random.choice([hub.made, hub.untouched, hub.gone or hub.untouched])
        standing, gone = not hub.tried, bool(hub.gone)
        query, whole = self._some_query(hub)
        try:
            result, note = await self._attempt(
                lambda cluster, timeout_ms: cluster.execute_query(
                    query, as_of=moment if past else None, timeout_ms=timeout_ms
                )
            )
        except HistoryCollected, InvalidRequest, Unsure, NotExecuted:
            return  # below the GC threshold, ahead of the server's clock, or no response
        if past:
            standing, gone = moment <= hub.untouched, bool(hub.gone) and moment >= hub.gone
        elif standing and not hub.tried:
            hub.untouched = max(hub.untouched, result.timestamp)
        else:
            standing = False
        seen = _how_many(result)
        self.hubs.seen_whole += seen == whole
        self.hubs.seen_gone += seen == 0
        allowed = {whole} if standing else {0, whole}
        if gone:
            allowed = {0}
        if seen not in allowed:
            self._complain(hub, f"{seen} of {whole} are seen by {query} [{note}] as of {past}")

    def _some_query(self, hub: Hub) -> tuple[Query, int]:
        """Return a random query about the hub, and its expected count while the hub exists."""
        edges = len(hub.edges)
        leaves = tuple(self.hubs.leaves)
        choice = self.random.randrange(8)
        if choice == 0:
            return Count(of="edges", label=hub.label), edges
        if choice == 1:
            return FindEdges(label=hub.label, limit=100), edges
        if choice == 2:
            return Get(cids=(hub.digest, *hub.edges)), edges + 1
        if choice == 3:
            return Get(cids=tuple(hub.edges)), edges
        if choice == 4:
            return Get(cids=(hub.digest,)), 1
        if choice == 5:
            return Count(labels=(hub.label,)), 1
        if choice == 6:
            return FindNodes(labels=(hub.label,), limit=10), 1
        around = Traverse(
            start=leaves,
            direction="both",
            edge_labels=(hub.label,),
            max_depth=1,
            limit=100,
            return_="edges",
        )
        return around, edges

    def _complain(self, hub: Hub, what: str) -> None:
        self.world.failures.append(
            f"half a hub: {hub.label} {hub.digest[:4].hex()} {what}, made {hub.made}, "
            f"untouched {hub.untouched}, gone {hub.gone}"
        )


def _how_many(result: QueryResult) -> int:
    if len(result.rows) == 1 and isinstance(result.rows[0], CountRow):
        return result.rows[0].count
    return len(result.rows)
