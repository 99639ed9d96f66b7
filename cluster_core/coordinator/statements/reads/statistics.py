"""Planner statistics by sampling, at no cost to writes.

Ids are hashes, so the first entries of a label in a partition are a uniform sample, and the
position of the last one in the id space estimates their number (Bar-Yossef et al., Counting
Distinct Elements in a Data Stream, 2002). Sixteen entries from each of 64 partitions are accurate
to a few percent. A server samples its own replicas on demand and caches the result briefly. One
without a replica of the database asks a server that has some.

A sample is *outdated* before it expires once the local replicas have applied as many changes as it
has entities, so the cost of sampling stays a small share of the cost of those writes. A commit may
be acknowledged before they have applied it. :meth:`Sampler.catch_up` waits for a large one.
"""

import asyncio
from collections import Counter
from collections.abc import Iterable
from contextlib import suppress
from operator import attrgetter
from typing import Annotated, Final, NamedTuple

import msgspec

from cluster_core.common.scheduling.time_slice import TimeSlice
from cluster_core.common.types import ID_BYTES, EntityId, GroupId, partition_of_group
from cluster_core.coordinator.read.read_points import Reads
from cluster_core.errors import KotobaError
from cluster_core.graph.evaluation.footprint import ANY_LABEL, ReadScope
from cluster_core.graph.model.ordering import order_key
from cluster_core.graph.model.records import EDGE, VERTEX, record_kind, record_properties
from cluster_core.graph.model.values import Value
from cluster_core.graph.model.work import SLICE_WORK, record_work
from cluster_core.replication.messaging.methods import Codec, Method
from cluster_core.replication.router import Router
from cluster_core.scan.host import ReadAgain
from cluster_core.scan.plan import Where
from cluster_core.scan.predicates import compile_where
from cluster_core.storage import keys, mvcc

__all__ = ["Sample", "Sampler"]

PER_PARTITION: Final = 16
RECORDS_MAX: Final = 200
RECORD_BYTES_MAX: Final = 128 << 10
"""Limit on the total size of the records of one sample."""
SAMPLES_MAX: Final = 256
"""Limit on cached samples. One statement may use a quarter of them."""
PAIRS_MAX: Final = 8_192
"""Limit on the pairs read for one sample. The next sample skips the dead ones among them."""
PAIRS_PER_TURN: Final = 1_024
_SEEK_PAIRS: Final = 32

SAMPLE_TTL_S: Final = (1.0, 30.0)
"""Bounds on a sample's lifetime: one second per hundred entities, as small counts change
quickly.
"""

CHANGES_MIN: Final = 100
"""Fewer changes outdate no sample, nor do fewer than the entries that a new one would read."""

ASK_TIMEOUT_S: Final = 0.3
CATCH_UP_TIMEOUT_S: Final = 2.0
_PAUSE_S: Final = 10.0
"""After either timeout, plans do without for so long, rather than wait each time."""
_CHANGE_BYTES: Final = 128
"""About the least that a change takes in a Raft log."""

_IDS: Final = 1 << 8 * ID_BYTES


class Sample:
    """A ``cypher.store.Population``: an estimated count, and the properties of sampled entities."""

    def __init__(self, count: float, drawn: list[dict[str, Value]]) -> None:
        self.count: Final = count
        self._drawn = drawn
        self._per_value: dict[str, float] = {}
        self._types: dict[str, set[type]] | None = None

    def types_of(self, name: str) -> set[type] | None:
        """Return the types that a property has in the sample, or None if it is absent."""
        if self._types is None:
            self._types = {}
            for properties in self._drawn:
                for key, value in properties.items():
                    self._types.setdefault(key, set()).add(type(value))
        return self._types.get(name)

    def matching(self, where: Where) -> float:
        if not self._drawn:
            return self.count
        hits = sum(map(compile_where(where), self._drawn))
        return self.count * (hits or 0.5) / len(self._drawn)

    def per_value(self, name: str) -> float:
        """Estimate the entities per value of a property, from the equal pairs in the sample."""
        if name not in self._per_value:
            values = Counter(order_key(one[name]) for one in self._drawn if name in one)
            if not values:
                return min(self.count, 1.0)
            pairs = sum(count * (count - 1) for count in values.values())
            others = pairs / (values.total() * max(1, len(self._drawn) - 1))
            self._per_value[name] = 1 + max(0.0, self.count - 1) * others
        return self._per_value[name]


_UNKNOWN: Final = Sample(1_000.0, [])

_Subject = tuple[Annotated[int, msgspec.Meta(ge=VERTEX, le=EDGE)], str | None]
"""A kind of entity, and a label."""
_Drawn = tuple[float, list[bytes]] | None
"""An estimated count and some records, or None without a replica."""
_SAMPLE: Final = Method[_Subject, _Drawn](
    "sample", Codec.msgpack(_Subject), Codec.msgpack(_Drawn), cancellable=True
)


class _Cached(NamedTuple):
    sample: Sample
    until: float
    """Its expiry, in event loop time."""
    changes: int
    reloads: int
    """The counters of the database's ``Scope`` before it was drawn."""


class Sampler:
    """Samples the local replicas and caches the samples."""

    def __init__(self, router: Router, reads: Reads) -> None:
        self._router = router
        self._reads = reads
        self._asks_again_at = self._waits_again_at = 0.0
        self._known: dict[_Subject, _Cached] = {}
        self._changes_min = max(CHANGES_MIN, PER_PARTITION * router.partitions.count)
        self._settled_bytes = 0
        """The bytes that had been logged when the replicas last had no large backlog."""
        self.epoch = object()
        """Keeps the plans of one sampler from another, since a process has one plan cache."""
        router.rpc.serve(_SAMPLE, lambda _, request: self._draw_here(*request))

    async def of_each(self, kind: int, labels: Iterable[str]) -> dict[str | None, Sample]:
        """Return a sample per label, and under None the largest, which stands for all entities."""
        found: dict[str | None, Sample] = {}
        for label in dict.fromkeys((None, *labels)):
            is_asked = len(found) < SAMPLES_MAX // 4 and "\0" not in (label or "")
            found[label] = await self.of(kind, label) if is_asked else _UNKNOWN
        found[None] = max(found.values(), key=attrgetter("count"))
        return found

    async def of(self, kind: int, label: str | None) -> Sample:
        now, scope = asyncio.get_running_loop().time(), self._router.scope
        if (cached := self._known.get(subject := (kind, label))) is not None:
            if now < cached.until and not self._is_outdated(subject):
                return cached.sample
            # During the refresh, other statements may use a sample that has merely expired.
            self._known[subject] = cached._replace(until=now + SAMPLE_TTL_S[0])
        counters = scope.changes_applied, scope.reloads
        sample = await self._draw(kind, label) or (cached.sample if cached else _UNKNOWN)
        ttl_s = min(max(SAMPLE_TTL_S[0], sample.count / 100), SAMPLE_TTL_S[1])
        self._known.pop(subject, None)
        self._known[subject] = _Cached(sample, now + ttl_s, *counters)
        if len(self._known) > SAMPLES_MAX:
            del self._known[next(iter(self._known))]
        return sample

    def _is_outdated(self, subject: _Subject, pending: float = 0) -> bool:
        """Return True if a cached sample is outdated, or will be after ``pending`` changes."""
        if (cached := self._known.get(subject)) is None:
            return False
        scope = self._router.scope
        changes = self._in_all_partitions(scope.changes_applied - cached.changes + pending)
        if changes < self._changes_min:
            return cached.reloads != scope.reloads
        # The samples of all nodes and of all relationships read the same entries.
        shared = [subject] if subject[1] is not None else [(VERTEX, None), (EDGE, None)]
        count = sum(self._known[it].sample.count for it in shared if it in self._known)
        return changes >= count or cached.reloads != scope.reloads

    def _in_all_partitions(self, local: float) -> float:
        return local * self._router.partitions.count / (len(self._router.replicas) or 1)

    async def catch_up(self, labels: Iterable[str], types: Iterable[str], deadline: float) -> bool:
        """Wait until the local replicas have applied the commits that outdate these samples.

        Returns True if there are any, so that the samples should be asked for again.
        """
        logged, now = self._router.scope.bytes_logged, asyncio.get_running_loop().time()
        recent = self._in_all_partitions(logged - self._settled_bytes) / _CHANGE_BYTES
        if recent < self._changes_min or now < self._waits_again_at:
            return False
        if self._in_all_partitions(pending := self._pending_changes()) < self._changes_min:
            self._settled_bytes, pending = logged, 0
        subjects: list[_Subject] = [(VERTEX, label) for label in (None, *labels)]
        subjects += [(EDGE, name) for name in (None, *types)]
        outdated = [subject for subject in subjects if self._is_outdated(subject, pending)]
        if outdated and pending:
            deadline = min(now + CATCH_UP_TIMEOUT_S, (now + deadline) / 2)
            try:
                async with asyncio.timeout_at(deadline):
                    await self._settle(outdated, deadline)
            except TimeoutError, KotobaError:
                self._waits_again_at = now + _PAUSE_S
        return bool(outdated)

    def _pending_changes(self) -> float:
        """Estimate the changes in the intents and the unapplied log entries of local replicas."""
        changes = 0.0
        for replica in self._router.replicas.values():
            if replica.failed is None and (log := replica.log).last_index() > replica.applied:
                changes += (log.size - log.bytes_up_to(replica.applied)) / _CHANGE_BYTES
            if replica.intents:
                changes += sum(intent.estimated_changes for intent in replica.intents.stored())
        return changes

    async def _settle(self, subjects: list[_Subject], deadline: float) -> None:
        """Wait for what a strong scan of ``subjects`` on the local replicas would wait for."""
        reads, point = self._reads, (await self._reads.snapshot(deadline)).point
        local = map(partition_of_group, self._router.replicas)
        for partition in reads.unsettled(local, point):
            await reads.wait_applied(partition, point.applied.get(partition, 0))
            for kind, label in subjects:
                with suppress(ReadAgain):
                    scope = ReadScope(kind, [label or ANY_LABEL])
                    await reads.settle(partition, point.timestamp, None, scope=scope)

    def latest(self, kind: int, label: str | None) -> Sample | None:
        """Return the cached sample, however old, and draw none."""
        return cached.sample if (cached := self._known.get((kind, label))) else None

    def discard(self, label: str | None) -> None:
        """Forget the samples of ``label``, or all, and make the database's plans stale."""
        self.epoch = object()
        self._known = {key: it for key, it in self._known.items() if label not in (None, key[1])}

    async def _draw(self, kind: int, label: str | None) -> Sample | None:
        drawn = await self._draw_here(kind, label) or await self._ask_holder(kind, label)
        if drawn is None:
            return None
        properties, time_slice = [], TimeSlice(SLICE_WORK)
        for record in drawn[1]:
            properties.append(record_properties(record))
            await time_slice.spend(record_work(record))
        return Sample(drawn[0], properties)

    async def _ask_holder(self, kind: int, label: str | None) -> _Drawn:
        router, now = self._router, asyncio.get_running_loop().time
        holders = router.rpc.peers & router.electorate(router.partitions.groups)
        if not holders or now() < self._asks_again_at:
            return None
        leader = router.leader(router.partitions.groups[0])
        holder = leader if leader is not None and leader in holders else min(holders)
        try:
            deadline = now() + ASK_TIMEOUT_S + router.host.slack_s
            return await router.rpc.call(holder, _SAMPLE, (kind, label), deadline)
        except KotobaError:
            self._asks_again_at = now() + _PAUSE_S
            return None

    async def _draw_here(self, kind: int, label: str | None) -> _Drawn:
        count, seen = 0.0, 0
        drawn: list[tuple[EntityId, GroupId]] = []
        partitions, time_slice = self._router.partitions, TimeSlice(PAIRS_PER_TURN)
        for group in partitions.groups:
            replica = self._router.replicas.get(group)
            if replica is None or replica.failed is not None:
                continue
            here, ids = await self._first_of(group, kind, label, time_slice)
            count, seen = count + here, seen + 1
            drawn += [(one, group) for one in ids]
            await time_slice.spend(_SEEK_PAIRS)
        return (
            (count * partitions.count / seen, await self._records(sorted(drawn))) if seen else None
        )

    async def _first_of(
        self, group: GroupId, kind: int, label: str | None, time_slice: TimeSlice
    ) -> tuple[float, list[bytes]]:
        """Return a partition's estimated count and its first ids."""
        if label is None:
            prefix = keys.table_prefix(group, keys.ENTITY)
        else:
            prefix = keys.label_prefix(group, kind, label)
        scan = self._router.host.record_cache.dead_spans.scan(prefix, keys.after(prefix))
        first: list[tuple[bytes, bytes]] = []
        left = max(PAIRS_MAX // self._router.partitions.count, 4 * PER_PARTITION)
        for work, live in scan.batches():
            first += live
            left -= work
            await time_slice.spend(work)
            if len(first) > PER_PARTITION or left < 0:
                break
        place = slice(len(prefix), len(prefix) + ID_BYTES)
        ids = [
            key[place]
            for key, value in first[:PER_PARTITION]
            if label is not None or record_kind(value) == kind
        ]
        if len(first) <= PER_PARTITION and scan.is_done:
            return len(ids), ids
        reached = first[PER_PARTITION][0] if len(first) > PER_PARTITION else scan.position
        share = (1 + int.from_bytes(reached[place].ljust(ID_BYTES, b"\0"), "big")) / _IDS
        return len(ids) / share, ids

    async def _records(self, drawn: list[tuple[EntityId, GroupId]]) -> list[bytes]:
        found: list[bytes] = []
        size, time_slice = 0, TimeSlice(SLICE_WORK)
        for entity, group in drawn[:RECORDS_MAX]:
            _, record = mvcc.newest(self._reads.engine, keys.entity(group, entity)) or (0, b"")
            size += len(record)
            if size > RECORD_BYTES_MAX:
                break
            if record:
                found.append(record)
                await time_slice.spend(1)
        return found
