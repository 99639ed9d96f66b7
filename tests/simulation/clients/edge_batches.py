"""Edge batch workload: exercises the bundled commit of new edges (``txn/edge_batches.py``).

Most edges connect *pegs*, vertices that are never deleted. Others have an end that is being deleted
or never existed. Each edge has a unique number, by which the final audit finds it: exactly once if
it was acknowledged, not at all if it definitely failed, and never twice. Merged edges have few
distinct keys, so merges conflict, even within one batch.
"""

import asyncio
from collections import Counter
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import Any, Final

from cluster_core.common.types import Digest
from cluster_core.errors import KotobaError, NotFound, RetryError
from cluster_core.graph.evaluation.keyed_operations import FindingOperation, MergeEdge
from cluster_core.graph.model.entities import Edge
from cluster_core.graph.requests.operations import (
    BatchOperation,
    CreateEdge,
    CreateNode,
    DeleteNode,
    OperationResult,
)
from cluster_core.scan.plan import FindEdges, Get
from cluster_core.txn.edge_batches import EDGES_MIN
from tests.simulation.clients.workload import Client, NotExecuted, Unsure

__all__ = ["EdgeBatchClient", "EdgeBatchHistory"]

_PEGS: Final = 6
_THINK_S: Final = 0.1
_NOBODY: Final = bytes(32)


@dataclass(slots=True)
class _Thread:
    """One requested edge and its reported outcome."""

    edge: CreateEdge
    result: OperationResult | None = None
    unsure: bool = False


class EdgeBatchHistory:
    """The pegs and requested edges that all edge batch clients share."""

    def __init__(self) -> None:
        self.pegs: list[Digest] = []
        self.threads: list[_Thread] = []
        self.merged: dict[tuple[str, Digest, Digest], Digest] = {}
        self.merges = 0

    @property
    def bundled(self) -> int:
        """The number of edges committed in bundles, inferred from equal timestamps."""
        times = Counter(one.result.timestamp for one in self.threads if one.result)
        return sum(count for count in times.values() if count >= EDGES_MIN)

    def stays(self, edge: CreateEdge) -> bool:
        return edge.source in self.pegs and edge.target in self.pegs


class EdgeBatchClient(Client):
    """Sends batches of edge creations and merges. :meth:`audit` verifies them after the run."""

    def __init__(self, edge_history: EdgeBatchHistory, *args: Any, **kwargs: Any) -> None:
        super().__init__(*args, **kwargs)
        self.edge_history = edge_history

    async def _do_something(self) -> None:
        kind = self.random.random()
        with suppress(Unsure):
            if len(self.edge_history.pegs) < _PEGS:
                self.edge_history.pegs.append(await self._vertex())
                return
            if kind < 0.25:
                await self.merge()
            elif kind < 0.5:
                doomed = await self._vertex()
                await asyncio.gather(self.weave(doomed), self._delete(doomed))
            else:
                await self.weave(_NOBODY if kind < 0.7 else self.edge_history.pegs[0])
        await asyncio.sleep(_THINK_S)

    async def _vertex(self) -> Digest:
        return (await self._write(CreateNode(("Peg",))))[0].digest

    async def _delete(self, vertex: Digest) -> None:
        await asyncio.sleep(self.random.uniform(0, 0.02))
        with suppress(Unsure, NotExecuted):
            await self._write(DeleteNode(vertex, detach=True))

    async def weave(self, odd: Digest) -> None:
        """Send a batch in which two edges have ``odd`` as an end.

        The batch is sent once without an idempotency key, or twice with one, possibly concurrently.
        """
        ends = [self.random.choices(self.edge_history.pegs, k=2) for _ in range(EDGES_MIN + 3)]
        for pair in self.random.sample(ends, 2):
            pair[self.random.randrange(2)] = odd
        threads = [
            _Thread(CreateEdge("WOVEN", source, target, {"number": self.history.value()}))
            for source, target in ends
        ]
        self.edge_history.threads += threads
        key = self.random.choice([None, f"woven-{self.history.value()}"])
        delays_s = [0.0, self.random.choice([0.0, 0.01, 0.3])] if key else [0.0]
        await asyncio.gather(*(self._try(threads, key, delay_s) for delay_s in delays_s))

    async def _try(self, threads: list[_Thread], key: str | None, delay_s: float) -> None:
        await asyncio.sleep(delay_s)
        try:
            outcomes = await self._send([BatchOperation(one.edge) for one in threads], key)
        except NotExecuted:
            return
        except Unsure:
            for one in threads:
                one.unsure = True
            return
        for one, outcome in zip(threads, outcomes, strict=True):
            self._hear(one, outcome)
        with suppress(Unsure, NotExecuted):
            await self._read_back(threads)

    def _hear(self, thread: _Thread, outcome: OperationResult | KotobaError) -> None:
        stays = self.edge_history.stays(thread.edge)
        if isinstance(outcome, OperationResult):
            first = thread.result = thread.result or outcome
            assert first == outcome or not stays, f"two answers: {first} and {outcome}"
        elif isinstance(outcome, NotFound):
            assert not stays, f"an edge failed for the fault of another: {outcome!r}"
        elif not isinstance(outcome, RetryError):
            thread.unsure = True

    async def _read_back(self, threads: list[_Thread]) -> None:
        made = [
            one.result.digest for one in threads if one.result and self.edge_history.stays(one.edge)
        ]
        if made:
            assert len(await self._edges(Get(cids=tuple(made)))) == len(made), "an edge is not seen"

    async def merge(self) -> None:
        self.edge_history.merges += 1
        label = f"TIED{self.edge_history.merges // 3}"
        ends = [self.random.choices(self.edge_history.pegs, k=2) for _ in range(2 * EDGES_MIN)]
        merges = [MergeEdge(label=label, source=source, target=target) for source, target in ends]
        outcomes = await self._send([FindingOperation(one) for one in merges], None)
        for one, outcome in zip(merges, outcomes, strict=True):
            if isinstance(outcome, OperationResult):
                first = self.edge_history.merged.setdefault(
                    (label, one.source, one.target), outcome.digest
                )
                assert first == outcome.digest, "merges have made an edge twice"

    async def _send(
        self, operations: Sequence[BatchOperation | FindingOperation], key: str | None
    ) -> list[OperationResult | KotobaError]:
        outcomes, note = await self._attempt(
            lambda cluster, timeout_ms: cluster.execute_batch(
                operations, idempotency_key=key, timeout_ms=timeout_ms
            ),
            attempts=1,
        )
        told = Counter(type(one).__name__ for one in outcomes)
        self.world.note(f"{self.name} sends {key}: {dict(told)} [{note}]")
        return outcomes

    async def _edges(self, query: Get | FindEdges) -> list[Edge]:
        result, _ = await self._attempt(
            lambda cluster, timeout_ms: cluster.execute_query(query, timeout_ms=timeout_ms)
        )
        return [row for row in result.rows if isinstance(row, Edge)]

    async def audit(self) -> None:
        """Compare the stored edges with the reported outcomes. Requires quiescence."""
        edges = await self._edges(FindEdges(limit=self.world.config.limits.query_rows_max))
        woven = [edge for edge in edges if edge.label == "WOVEN"]
        for one in self.edge_history.threads:
            found = [edge.digest for edge in woven if edge.properties == one.edge.properties]
            assert len(found) <= 1, f"{one} was made twice"
            if one.result is None:
                assert one.unsure or not found, f"{one} was said to have failed"
            elif self.edge_history.stays(one.edge):
                assert found == [one.result.digest], f"{one} is lost"
        tied = Counter((e.label, e.source, e.target) for e in edges if e.label.startswith("TIED"))
        assert set(tied.values()) <= {1}, "merges have made an edge twice"
        assert tied.keys() >= self.edge_history.merged.keys(), "a merged edge is lost"
