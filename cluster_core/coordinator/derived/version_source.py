"""Version source: reads entity versions from any replica, for the column cache and search indexes.

It reads a whole snapshot, or the versions written between two timestamps. The latter come from the
change log that the changefeed and incremental backups use, so the write path does no work for
either. Before a partition is read, its replica has applied the read point's index and has no intent
left that could commit at or below the timestamp. Nothing can then be added to what was read.

Two kinds of intents are not waited for:

- A reader with a *scope* passes those whose footprint lacks its labels.
- The column cache passes those that only lock the edges of a hub (``txn/detach.py``), and is told
  the hub. It still waits for the intent that deletes the hub itself, so it knows whether and when
  the deletion has committed. All edges of the hub end at that time, whenever they are logged.
"""

import asyncio
import logging
from collections.abc import AsyncGenerator, Callable, Iterator, Sequence
from contextlib import aclosing, suppress
from itertools import islice
from typing import Final, NamedTuple

import msgspec

from cluster_core.common.partitions import Partitions
from cluster_core.common.ports import DATA, Engine
from cluster_core.common.scheduling.deadlines import Milliseconds, in_ms
from cluster_core.common.scheduling.time_slice import TimeSlice
from cluster_core.common.types import (
    FIRST_PARTITION_GROUP,
    ID_BYTES,
    EntityId,
    GroupId,
    NodeId,
    Partition,
    Timestamp,
    group_of,
    partition_of_group,
)
from cluster_core.coordinator.derived import version_scans
from cluster_core.coordinator.derived.version_scans import Run
from cluster_core.coordinator.read.read_points import Reads
from cluster_core.errors import NoLeader, OutcomeUnknown, Overloaded, StorageDamaged, Unavailable
from cluster_core.graph.evaluation.footprint import ReadScope
from cluster_core.graph.model.records import stripped
from cluster_core.replication.messaging.methods import Method
from cluster_core.replication.replica import Replica
from cluster_core.replication.router import Router
from cluster_core.scan.host import ReadAgain, ReadPoint
from cluster_core.storage import keys, mvcc

__all__ = ["ChangeCursor", "PartitionState", "VersionPage", "VersionSource", "is_large_partition"]

log = logging.getLogger("kotoba.columns")

PAGE_VERSIONS: Final = 2_000
PAGE_BYTES: Final = 256 << 10
LARGE_GRAPH_VERSIONS: Final = 20_000
"""For a graph with fewer versions, the cache is built in a tenth of a second."""
_PAIRS_PER_VERSION: Final = 8
"""A page also ends after the work for its versions, if most of what it reads is out of scope."""
_PAGE_TIMEOUT_SHARE: Final = 0.2
"""And after this share of its timeout. Each change takes a random read, which is slow in a store
beyond the page cache, and a timeout would discard all pages of an advance.
"""
_PAIRS_PER_SLICE: Final = 2_000
_LAG_S_MAX: Final = 0.5
_RECORDS_PER_RUN: Final = 256
RESUMED_S_MIN: Final = 1.0
"""A snapshot that has been read for this long is resumed after a transient error."""
RESUME_PAUSE_S: Final = 0.25


class PartitionState(NamedTuple):
    """A replica's state at the time when a read of its partition ended."""

    turn: int = 0
    """The turn of its mode. A change of mode can rewrite history without a change log."""
    quiet_index: int = -1
    """A log index up to which there is neither an intent nor a version above those read."""


class ChangeCursor:
    """The position of derived data in the change logs of the partitions in ``states``.

    ``epoch`` grows when the cluster's mode changes, and when a replica is found to have diverged.
    Either can change history outside the change log.
    """

    def __init__(self, router: Router, epoch: Callable[[], int]) -> None:
        self.states: dict[Partition, PartitionState] = {}
        self._replicas = router.replicas
        self._epoch = epoch
        self._first_epoch = epoch()

    def stale(self, point: ReadPoint) -> list[Partition]:
        """Return the partitions that may have unread versions at or below ``point``."""
        states, applied = self.states, point.applied.items()
        return [it for it, index in applied if it in states and index > states[it].quiet_index]

    def is_valid(self) -> bool:
        """Return False if the epoch or the mode of a local replica has changed."""
        for group, replica in self._replicas.items():  # every cached statement runs this
            turn = replica.mode.turn
            partition = group - FIRST_PARTITION_GROUP
            if turn and partition in self.states and turn > self.states[partition].turn:
                return False
        return self._first_epoch == self._epoch()

    def is_continued_by(self, states: dict[Partition, PartitionState]) -> bool:
        """Return False if the later read that ended in ``states`` found another mode."""
        return all([state.turn == self.states[it].turn for it, state in states.items()])  # noqa: C419 (faster)

    def has_news(self) -> bool:
        """Return True if the log of a local replica has grown since it was read."""
        return any(
            replica.applied > state.quiet_index
            for group, replica in self._replicas.items()
            if (state := self.states.get(partition_of_group(group))) is not None
        )


class VersionPage(msgspec.Struct, array_like=True):
    """Versions of some partitions. An entity's changes are in timestamp order.

    A page of a snapshot has the stored pairs as they are, so the reader applies MVCC visibility.
    """

    keys: list[bytes] = []
    """Versioned ENTITY keys."""
    records: list[bytes] = []
    deletions: list[int] = []
    """The indexes of deletions, whose records are those of the versions before them."""
    finished: list[PartitionState] = []
    """The state of each partition that this page completes."""
    after: bytes = b""
    """The key at which the next partition resumes."""
    turn: int = 0
    """The turn of that partition's mode, which must last until the partition is finished."""
    hubs: list[EntityId] = []
    """The vertices whose chunked deletions were unfinished. Their edges may appear to exist."""

    @property
    def partial(self) -> float:
        """In a snapshot, the share of the unfinished partition that has been read."""
        return int.from_bytes(keys.entity_id(self.after)) / (1 << 8 * ID_BYTES)


class _PageRequest(msgspec.Struct, array_like=True, frozen=True):
    point: ReadPoint
    since: Timestamp | None
    partitions: list[Partition]
    after: bytes
    turn: int
    timeout_ms: Milliseconds
    held: frozenset[Partition] | None = None
    """The records of all other partitions are stripped of their properties."""
    scope: ReadScope | None = None
    """Other entities may be left out."""
    passes_hubs: bool = False

    def __post_init__(self) -> None:
        if not self.partitions or not self.point.applied.keys() >= set(self.partitions):
            raise ValueError("the partitions are not those of the snapshot")
        if not (self.since or 0) <= self.point.timestamp < keys.TIMESTAMP_MAX:
            raise ValueError("the timestamps are out of range")
        table = keys.ENTITY if self.since is None else keys.CHANGE
        prefix = keys.table_prefix(group_of(self.partitions[0]), table)
        if self.after and not self.after.startswith(prefix):
            raise ValueError("the key at which to resume is outside the table")


_PAGE: Final = Method("versions", _PageRequest, VersionPage, cancellable=True)


class VersionSource:
    """Reads pages of versions for this server's cache, and serves those of its peers."""

    def __init__(self, router: Router, reads: Reads, timeout_ms: int) -> None:
        self._router = router
        self._reads = reads
        self.timeout_ms: Final = timeout_ms
        router.rpc.serve(_PAGE, self._serve)

    @property
    def slack_s(self) -> float:
        return self._router.host.slack_s

    def has_large_graph(self) -> bool:
        replicas, partitions = self._router.replicas, self._router.partitions
        return bool(replicas) and is_large_partition(self._reads.engine, max(replicas), partitions)

    def by_server(
        self, partitions: Sequence[Partition], point: ReadPoint
    ) -> dict[NodeId, list[Partition]]:
        """Group partitions by the server that serves them.

        This server comes last, so that a build does no local work in vain if a peer refuses.
        """
        servers: dict[NodeId, list[Partition]] = {}
        for partition, server in self._reads.serving_nodes(partitions, point).items():
            servers.setdefault(server, []).append(partition)
        return dict(sorted(servers.items(), key=lambda it: it[0] == self._reads.node_id))

    def with_fewer_peers(
        self, servers: dict[NodeId, list[Partition]]
    ) -> dict[NodeId, list[Partition]] | None:
        """Regroup the result of :meth:`by_server`, if that saves a request (greedy set cover).

        A peer that is asked anyway then also serves partitions that it only follows.
        """
        here, tables = self._reads.node_id, self._router.tables
        offers = {peer: set(some) for peer, some in servers.items() if peer != here}
        if len(offers) < 2:
            return None
        left = set().union(*offers.values())
        for partition in left:
            for peer in offers.keys() & tables[group_of(partition)].nodes:
                offers[peer].add(partition)
        chosen = {here: servers[here]} if here in servers else {}
        while left:
            _, peer = max([(len(some & left), peer) for peer, some in offers.items()])
            chosen[peer] = sorted(offers[peer] & left)
            left -= offers[peer]
        return chosen if len(chosen) < len(servers) else None

    async def pages(
        self,
        server: NodeId,
        partitions: list[Partition],
        point: ReadPoint,
        since: Timestamp | None,
        states: dict[Partition, PartitionState],
        held: frozenset[Partition] | None = None,
        scope: ReadScope | None = None,
        last: VersionPage | None = None,
    ) -> AsyncGenerator[VersionPage]:
        """Yield the snapshot at ``point``, or with ``since`` the later versions up to it.

        Finished partitions are entered in ``states``. Raises a KotobaError. Partitions outside
        ``held`` come stripped. Without a ``scope``, the caller must take account of
        :attr:`VersionPage.hubs`.
        """
        page, options = last or VersionPage(), (self.timeout_ms, held, scope, scope is None)
        while partitions:
            request = _PageRequest(point, since, partitions, page.after, page.turn, *options)
            if server == self._reads.node_id:
                page = await self._page(request)
            else:
                page = await self._router.rpc.call(server, _PAGE, request, in_ms(self.timeout_ms))
            states.update(zip(partitions, page.finished, strict=False))
            partitions = partitions[len(page.finished) :]
            yield page

    async def snapshot(
        self,
        partitions: list[Partition],
        point: ReadPoint,
        cursor: ChangeCursor,
        held: frozenset[Partition] | None = None,
        scope: ReadScope | None = None,
    ) -> AsyncGenerator[VersionPage]:
        """Like :meth:`pages` for a snapshot, from whichever servers have the partitions.

        After a transient error it resumes at the last page, on any replica. It keeps trying for as
        long as it had been reading, since starting again would cost that much.
        """
        now, states, page = asyncio.get_running_loop().time, cursor.states, VersionPage()
        began, read_s, gives_up, some = now(), 0.0, None, list[Partition]()
        while left := [it for it in partitions if it not in states]:
            some = [it for it in some if it not in states][:1] if page.after else left
            try:
                server, some = next(iter(self.by_server(some, point).items()))
                pages = self.pages(server, some, point, None, states, held, scope, page)
                async with aclosing(pages):
                    async for page in pages:
                        read_s, gives_up = now() - began, None
                        yield page
            except (NoLeader, OutcomeUnknown, Overloaded, Unavailable) as error:
                gives_up = gives_up or now() + read_s
                if read_s < RESUMED_S_MIN or now() > gives_up or not cursor.is_valid():
                    raise
                log.debug("the read of a snapshot is resumed: %s", error.detail)
                await asyncio.sleep(RESUME_PAUSE_S)

    async def records(
        self, point: ReadPoint, partitions: list[Partition], ids: list[EntityId]
    ) -> AsyncGenerator[list[bytes]]:
        """Yield the records at ``point`` of existing entities in local partitions, in runs.

        Raises TimeoutError if a replica lags, since another can serve them sooner.
        """
        reads, time_slice, distinct = self._reads, TimeSlice(_PAIRS_PER_SLICE), set(partitions)
        replicas = reads.require_histories(distinct, point.timestamp)
        for partition in reads.unsettled(distinct, point):
            async with asyncio.timeout(_LAG_S_MAX + self.slack_s):
                await reads.wait_applied(partition, point.applied[partition])
            await self._settle(partition, point, None, passes_hubs=True)
        records, size = list[bytes](), 0
        for done, (partition, entity) in enumerate(zip(partitions, ids, strict=True), 1):
            key = keys.entity(group_of(partition), entity)
            records.append((mvcc.read_at(reads.engine, key, point.timestamp) or (0, b""))[1])
            size += max(len(records[-1]), PAGE_BYTES // _RECORDS_PER_RUN)
            if size >= PAGE_BYTES or done == len(ids):
                if replicas != reads.require_histories(distinct, point.timestamp):
                    raise NoLeader("a replica was replaced while it was read")
                if not all(records):
                    raise NoLeader(f"{reads.node_id} lacks an entity that a peer has")
                yield records
                await time_slice.spend(_PAIRS_PER_SLICE * size // PAGE_BYTES)
                records, size = [], 0

    async def _serve(self, peer: NodeId, request: _PageRequest) -> VersionPage:
        return await self._page(request)

    async def _page(self, request: _PageRequest) -> VersionPage:
        try:
            async with asyncio.timeout(request.timeout_ms / 1000):
                return await self._read(request)
        except TimeoutError:
            raise OutcomeUnknown("a replica did not reach the snapshot in time") from None
        except StorageDamaged as error:  # this server is about to give up its replicas
            raise NoLeader(f"the store of {self._reads.node_id} is damaged") from error

    async def _read(self, request: _PageRequest) -> VersionPage:
        page, after, size, pairs = VersionPage(), request.after, 0, 0
        point, time_slice = request.point, TimeSlice(_PAIRS_PER_SLICE)
        now = asyncio.get_running_loop().time
        due = now() + _PAGE_TIMEOUT_SHARE * request.timeout_ms / 1000
        for partition in request.partitions:
            replica = self._require_history(partition, request)
            await self._settle(partition, point, request.scope, passes_hubs=request.passes_hubs)
            group = group_of(partition)
            if request.passes_hubs and (hubs := self._replica(group).intents.detaching):
                page.hubs = sorted(hubs.union(page.hubs))
            state = self._state(group, point.timestamp)
            turn = request.turn if after else state.turn
            is_foreign = request.held is not None and partition not in request.held
            runs = self._scan(request, group, after)
            for read, found, records, are_deletions, after in runs:  # noqa: B007 (kept for the page)
                if are_deletions:
                    page.deletions += range(len(page.keys), len(page.keys) + len(found))
                page.keys += found
                page.records += (sent := list(map(stripped, records)) if is_foreign else records)
                size += sum(map(len, sent))
                await time_slice.spend(read)
                is_full = len(page.keys) >= PAGE_VERSIONS or 2 * size >= PAGE_BYTES or now() > due
                if is_full or (pairs := pairs + read) >= _PAIRS_PER_VERSION * PAGE_VERSIONS:
                    break
            else:
                after = b""
            if replica is not self._require_history(partition, request):
                raise NoLeader("a replica was replaced while it was read")
            if self._replica(group).mode.turn != turn:
                raise NoLeader("the mode of a partition changed while it was read")
            if after:
                page.after, page.turn = after, turn
                break
            page.finished.append(state)
        return page

    def _scan(self, request: _PageRequest, group: GroupId, after: bytes) -> Iterator[Run]:
        engine, upto, scope = self._reads.engine, request.point.timestamp, request.scope
        if request.since is not None:
            return version_scans.changed(engine, group, request.since, upto, after, scope)
        if scope is not None:
            return version_scans.labelled(engine, group, upto, after, scope)
        return version_scans.stored(engine, group, upto, after, PAGE_BYTES)

    def _require_history(self, partition: Partition, request: _PageRequest) -> object:
        if request.since is not None:
            self._reads.require_history(partition, request.since)
        return self._reads.require_history(partition, request.point.timestamp)

    async def _settle(
        self, partition: Partition, point: ReadPoint, scope: ReadScope | None, *, passes_hubs: bool
    ) -> None:
        """Wait until the replica has every version in ``scope`` at or below the timestamp.

        An intent that commits above the timestamp needs no restart: every transaction that was
        acknowledged before a cluster-wide snapshot was taken is at or below it.
        """
        reads = self._reads
        await reads.wait_applied(partition, point.applied[partition])
        while True:
            with suppress(ReadAgain):
                return await reads.settle(
                    partition, point.timestamp, None, scope=scope, skip_detach_locks=passes_hubs
                )

    def _replica(self, group: GroupId) -> Replica:
        replica = self._router.replicas.get(group)
        if replica is None:
            raise NoLeader("a replica was removed while it was read")
        return replica

    def _state(self, group: GroupId, timestamp: Timestamp) -> PartitionState:
        replica = self._replica(group)
        end = keys.after(keys.table_prefix(group, keys.CHANGE))
        later = self._reads.engine.first(DATA, keys.change(group, timestamp + 1, b""), end)
        is_quiet = later is None and not replica.intents
        return PartitionState(replica.mode.turn, replica.applied if is_quiet else -1)


def is_large_partition(engine: Engine, group: GroupId, partitions: Partitions) -> bool:
    """Estimate from one local partition if the graph is large. Ids spread entities evenly."""
    prefix = keys.table_prefix(group, keys.ENTITY)
    with suppress(StorageDamaged):  # the engine reports it
        scan = engine.scan(DATA, prefix, keys.after(prefix))
        return next(islice(scan, LARGE_GRAPH_VERSIONS // partitions.count, None), None) is not None
    return False
