"""Schedules for dead spans: keys are written, read and validated where scans have learned spans."""

import asyncio
from contextlib import suppress
from random import Random
from typing import Any, Final

from cluster_core.common.ports import DATA, Engine
from cluster_core.errors import Conflict
from cluster_core.replication.mvcc_gc import GcPass
from cluster_core.scan.plan import FindNodes
from cluster_core.storage import MemoryEngine, keys, mvcc
from cluster_core.storage.cache import RecordCache
from tests.simulation.checks.invariants.span_coherence import check_spans
from tests.simulation.checks.watch import Watch
from tests.simulation.clients.workload import History
from tests.simulation.harness.eager_spans import eager_spans
from tests.simulation.harness.world import SimNode, World
from tests.simulation.schedules.steps import ask, at_home, at_rest, replica_of, set_links, update

__all__ = [
    "SpanModel",
    "commit_after_a_list_died",
    "interleave_scans",
    "refill_a_queue",
    "refill_behind_a_snapshot",
]

_GROUP: Final = 1
_PREFIX: Final = keys.label_prefix(_GROUP, 1, "Job")
_KEYS: Final = 120
_ADD: Final = "MATCH (t) SET t:Job"
_TAKE: Final = "MATCH (j:Job) REMOVE j:Job"


async def _rows(node: SimNode, statement: str) -> Any:
    return (await node.ask(lambda cluster: cluster.execute_cypher(statement))).rows


async def _drain_a_queue(world: World) -> None:
    await _rows(world.nodes[0], _ADD)
    await _rows(world.nodes[0], _TAKE)
    await asyncio.sleep(1.5)
    for node in world.nodes:
        assert not (await ask(node, FindNodes(labels=("Job",)))).rows
        assert node.cluster.node.host.record_cache.dead_spans.count


async def refill_a_queue(world: World) -> None:
    """One transaction writes into the spans of all partitions."""
    with eager_spans():
        watch = Watch(world)
        await at_home(world)
        await _drain_a_queue(world)
        added = await _rows(world.nodes[0], f"{_ADD} RETURN 1")
        await at_rest(world, watch, History())
        assert await _rows(world.nodes[1], f"{_TAKE} RETURN 1") == added


async def refill_behind_a_snapshot(world: World) -> None:
    """An isolated server gets the new keys by a snapshot, so it applies no write to its spans."""
    with eager_spans():
        watch = Watch(world)
        node, second, away = world.nodes
        group, vertex = next(iter((await at_home(world)).items()))
        await _drain_a_queue(world)
        before = replica_of(away, group)
        set_links(world, away, node, second, cut=True)
        await asyncio.sleep(5)
        await _rows(node, _ADD)
        for turn in range(30):
            await update(node, vertex, turn=turn, filling="x" * 2_000)
        await asyncio.sleep(3)
        set_links(world, away, node, second, cut=False)
        await at_rest(world, watch, History())
        assert replica_of(away, group) is not before, "it has caught up without a snapshot"


async def commit_after_a_list_died(world: World) -> None:
    """The edges that a transaction has counted are deleted, and become a span before it commits."""
    with eager_spans():
        await at_home(world)
        node = world.nodes[0]
        [[hub]] = await _rows(node, "CREATE (h)-[:T]->(), (h)-[:T]->() RETURN elementId(h)")
        edges = f"MATCH (h) WHERE elementId(h) = '{hub}' MATCH (h)-[r:T]->()"

        async def begin(cluster: Any) -> Any:
            transaction = cluster.begin_cypher(timeout_ms=60_000)
            await transaction.run(f"{edges} WITH count(*) AS n CREATE (:Total {{n: n}}) RETURN n")
            return transaction

        transaction = await node.ask(begin)
        for other in (node, *world.nodes):
            await _rows(other, f"{edges} DELETE r")
        with suppress(Conflict):
            await node.ask(lambda _: transaction.commit())
        assert not await _rows(node, "MATCH (t:Total) RETURN t"), "a stale count was committed"


def interleave_scans(seed: int) -> None:
    with eager_spans():
        SpanModel(seed, MemoryEngine()).run(100)


class SpanModel:
    """Compares skipping scans with plain ones, amid late commits, ingestion and collection."""

    def __init__(self, seed: int, engine: Engine) -> None:
        self._random = Random(seed)
        self._engine = engine
        self._now, self._horizon = 10, 0
        self._cache = RecordCache(engine, 0, now=lambda: self._now)
        self._cache.begin(_GROUP)
        self.spans = self._cache.dead_spans

    def run(self, steps: int) -> None:
        actions = (self._write, self._scan, self._probe, self._ingest, self._collect)
        for action in self._random.choices(actions, (10, 10, 5, 1, 1), k=steps):
            action()
            check_spans(self.spans, self._engine, _GROUP)

    def _pairs(self, above: int) -> dict[bytes, bytes]:
        random = self._random
        self._now += 3
        timestamp = random.randint(max(above, self._horizon, self._now - 12) + 1, self._now)
        first, count = random.randrange(_KEYS), random.choice((1, 3, 20, 80))
        live = random.choice((0, 0, 0.1, 1))
        return {
            keys.versioned(_key(number % _KEYS), timestamp): b"1" * (random.random() < live)
            for number in range(first, first + count)
        }

    def _write(self, above: int = 0) -> None:
        pairs, batch = self._pairs(above), self._engine.batch()
        batch.put_all(DATA, list(pairs), list(pairs.values()))
        self._cache.forget(_GROUP, pairs)
        self._engine.write(batch)

    def _ingest(self) -> None:
        batch = self._engine.batch()
        with self._engine.table() as table:
            table.add(sorted(self._pairs(0).items()))
            batch.ingest(table.finish())
        self._cache.begin(_GROUP)
        self._engine.write(batch)

    def _collect(self) -> None:
        self._horizon = max(self._horizon, self._now - 15)
        collection = GcPass(self._engine, _GROUP, self._horizon)
        while collection.step():
            pass

    def _read(self) -> tuple[bytes, bytes, int]:
        """A range, which may begin or end among the versions of a key, and a timestamp."""
        random = self._random
        bounds = [_key(number) for number in sorted(random.sample(range(_KEYS), 2))]
        within = [keys.versioned(key, random.randint(self._horizon, self._now)) for key in bounds]
        begin, end = random.choice(([_PREFIX, keys.after(_PREFIX)], bounds, within))
        return begin, end, random.choice((self._now, random.randint(self._horizon, self._now)))

    def _scan(self) -> None:
        begin, end, timestamp = self._read()
        begin = begin[: len(_key(0))]
        expected = [key for key, _, _ in mvcc.scan_at(self._engine, begin, end, timestamp)]
        scan, found = self.spans.scan(begin, end, timestamp), []
        scan.is_point_in_time = self._random.random() < 0.3
        for _, visible in scan.batches():
            found += [key[:-8] for key, _ in visible]
            if self._random.random() < 0.2:
                self._write(above=0 if scan.is_point_in_time else timestamp)
            if self._random.random() < 0.1:
                list(self.spans.scan(*self._read()).versions())
        assert found == expected, "a skipping scan differs from a plain one"

    def _probe(self) -> None:
        begin, end, timestamp = self._read()
        skipped = set(self._engine.scan(DATA, begin, end))
        skipped -= set(self.spans.scan(begin, end, timestamp).versions())
        assert all(keys.split_version(key)[1] <= timestamp for key, _ in skipped)
        begin = begin[: len(_key(0))]
        if visible := list(mvcc.scan_at(self._engine, begin, end, timestamp)):
            assert not self.spans.is_empty(begin, end, timestamp)
            last = self.spans.last_pairs(begin, end, timestamp)
            assert last
            assert last[0][0] > visible[-1][0]


def _key(number: int) -> bytes:
    return _PREFIX + number.to_bytes(8, "big")
