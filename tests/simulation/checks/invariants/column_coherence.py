"""Invariant: a generation of the column cache agrees with the store at the timestamps it serves.

A timestamp is compared only once a replica has closed it, so the check does not depend on the waits
by which the cache decides that a partition is complete. Adjacency, which the cache derives from the
edge records, is compared with the stored OUT and IN entries.
"""

import random
from collections.abc import Coroutine, Iterator
from typing import Any, Final, NamedTuple

import numpy as np

from cluster_core.columns.files.data_file import CacheFailed
from cluster_core.columns.generation import Generation
from cluster_core.columns.primitives.arrays import EMPTY, Array
from cluster_core.columns.reads.traversal import Traversal
from cluster_core.columns.reads.view import GraphView
from cluster_core.columns.tables.table import Table
from cluster_core.common.types import ID_BYTES, GroupId, NodeId, Timestamp, group_of
from cluster_core.graph.model.records import (
    VERTEX,
    record_kind,
    record_labels,
    split_edge,
    stripped,
)
from cluster_core.storage import keys, mvcc
from tests.simulation.checks.invariants.view import ReplicaView
from tests.simulation.harness.world import World

__all__ = ["ColumnCoherence"]


_INTERVAL_S: Final = 0.2
_PATIENCE_S: Final = 5.0
"""A sample is given up if no replica of some partition can be compared within this time."""

_Fact = tuple[Any, ...]
"""A vertex, an edge or an adjacency entry. It starts with the vertex that decides its partition."""


class _Sample(NamedTuple):
    node: NodeId
    generation: Generation
    timestamp: Timestamp
    turns: dict[GroupId, int]
    """The partitions that are still to be compared, with the turns of their modes."""
    until: float


class ColumnCoherence:
    """Samples each cache that has changed, at its watermark and at one earlier timestamp."""

    def __init__(self, world: World) -> None:
        self.compared = 0
        """The number of times that a partition was compared."""
        self.generations = 0
        """The number of generations that were sampled."""
        self._world = world
        self._random = random.Random(f"{world.seed}/columns")
        self._next = 0.0
        self._seen: dict[str, tuple[Generation, Timestamp]] = {}
        self._samples: list[_Sample] = []

    def check(self, replicas: list[ReplicaView]) -> None:
        now = self._world.loop.time()
        if now < self._next:
            return
        self._next = now + _INTERVAL_S
        self._samples += self._new_samples(now + _PATIENCE_S)
        for sample in self._samples:
            try:
                self._compare(sample, replicas)
            except CacheFailed:  # a statement would read the store
                sample.turns.clear()
        self._samples = [one for one in self._samples if one.turns and one.until > now]

    def _new_samples(self, until: float) -> Iterator[_Sample]:
        for node in self._world.nodes:
            server, database = node.founded, node.database
            if server is None or database is None or "statements" not in vars(database):
                continue
            if (current := database.statements.columns._current) is None:
                continue
            generation = current.generation
            seen = self._seen.get(node.name, (None, 0))
            if seen == (generation, generation.watermark):
                continue
            self.generations += seen[0] is not generation
            self._seen[node.name] = generation, generation.watermark
            for timestamp in sorted({generation.watermark, self._earlier(generation)}):
                turns = {group_of(it): state.turn for it, state in current.cursor.states.items()}
                yield _Sample(server.node_id, generation, timestamp, turns, until)

    def _earlier(self, generation: Generation) -> Timestamp:
        """Choose the floor, the timestamp of a version in the tail, or the one just before it."""
        tables = generation.vertices, generation.edges
        written = [it for table in tables for it in table.begin[table.base_end : table.end]]
        timestamp = int(self._random.choice([generation.floor, *written]))
        timestamp -= self._random.randrange(2)
        return min(max(timestamp, generation.floor), generation.watermark)

    def _compare(self, sample: _Sample, replicas: list[ReplicaView]) -> None:
        """Compare with the server's own replicas where possible, and otherwise with any."""
        cached: list[_Fact] | None = None
        for view in sorted(replicas, key=lambda it: it.node != sample.node):
            if not _is_comparable(view, sample):
                continue
            del sample.turns[view.group]
            cached = list(_cached(sample)) if cached is None else cached
            here = [it for it in cached if self._world.partitions.group_of(it[0]) == view.group]
            held = sample.generation.held
            is_foreign = held is not None and view.group not in map(group_of, held)
            stored = set(_stored(view, sample.timestamp, is_foreign))
            assert len(here) == len(stored) and set(here) == stored, (  # noqa: PT018
                f"group {view.group} at {sample.timestamp}: the column cache of {sample.node} "
                f"lacks {stored - set(here)}, and the store of {view.node} {set(here) - stored}"
            )
            self.compared += 1


def _is_comparable(view: ReplicaView, sample: _Sample) -> bool:
    replica = view.replica
    return (
        sample.turns.get(view.group) == replica.mode.turn
        and view.founded.host.replicas.get(view.group) is replica
        and replica.failed is None
        and replica.kept_since <= sample.timestamp <= view.founded.closed.of(view.group).timestamp
    )


def _stored(view: ReplicaView, timestamp: Timestamp, is_foreign: bool) -> Iterator[_Fact]:
    for table in (keys.ENTITY, keys.OUT, keys.IN):
        prefix = keys.table_prefix(view.group, table)
        for key, written, whole in mvcc.scan_at(view.engine, prefix, keys.after(prefix), timestamp):
            first = key[len(prefix) :][:ID_BYTES]
            record = stripped(whole) if is_foreign and table == keys.ENTITY else whole
            if table != keys.ENTITY:
                yield first, table, *keys.split_adjacency(key)
            elif record_kind(record) == VERTEX:
                yield first, record_labels(record), written, record
            else:
                label, ends, properties = split_edge(record)
                yield ends[:ID_BYTES], ends[ID_BYTES:], first, (label,), properties


def _cached(sample: _Sample) -> Iterator[_Fact]:
    generation = sample.generation
    view = GraphView(generation, sample.timestamp, (), _spend_nothing, None)
    vertices, edges = generation.vertices, generation.edges
    for numbers in view.scan(edges, (), view.sizes()):
        rows = view.rows(edges, numbers)
        ends = (vertices.ids(it.take(numbers)) for it in (generation.source, generation.target))
        kinds = [edges.kinds.names[it] for it in edges.kind.take(rows)]
        yield from zip(*ends, edges.ids(numbers), kinds, _payloads(edges, rows), strict=True)
    numbers = np.concatenate([EMPTY, *view.scan(vertices, (), view.sizes())])
    ids, rows = vertices.ids(numbers), view.rows(vertices, numbers)
    kinds = [vertices.kinds.names[it] for it in vertices.kind.take(rows)]
    written = vertices.written.take(rows).tolist()
    yield from zip(ids, kinds, written, _payloads(vertices, rows), strict=True)
    for table, direction in ((keys.OUT, "out"), (keys.IN, "in")):
        for (label,) in edges.kinds.names[1:]:
            traversal = _at_once(Traversal.of(view, direction, (label,)))
            for hops in traversal.expand(numbers, view.sizes(), with_edges=True):
                found = zip(
                    hops.owners, vertices.ids(hops.fars), edges.ids(hops.edges), strict=True
                )
                yield from ((ids[owner], table, label, far, edge) for owner, far, edge in found)
    view.close()


def _payloads(table: Table, rows: Array) -> list[bytes]:
    async def read() -> list[bytes]:
        return [payload async for _, some in table.stripped_payloads(rows) for payload in some]

    return _at_once(read())


async def _spend_nothing(_: int) -> None:
    return None


def _at_once[T](work: Coroutine[Any, Any, T]) -> T:
    """Run a coroutine that never suspends. Invariants are checked between turns of the loop."""
    try:
        work.send(None)
    except StopIteration as done:
        result: T = done.value
        return result
    raise RuntimeError("the coroutine was suspended")
