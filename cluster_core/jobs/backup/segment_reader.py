"""Segment reader: reads one backup segment on any server with a replica of the partition.

Each segment is a separate scan, so none blocks compaction for long. The scan starts once the
backup's end is closed on the replica, and is valid only if the replica kept its history throughout.
"""

import asyncio
import logging
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import asynccontextmanager
from typing import Annotated, Final, Literal

import msgspec
from msgspec import Meta
from msgspec.structs import replace

from cluster_core.catalog.database_table import DatabaseId
from cluster_core.catalog.databases import Databases
from cluster_core.common.config import ClusterConfig
from cluster_core.common.hlc import TIMESTAMP_MAX
from cluster_core.common.partitions import Partitions
from cluster_core.common.ports import Engine
from cluster_core.common.scheduling.deadlines import within
from cluster_core.common.scheduling.pacer import SHARE
from cluster_core.common.scheduling.scheduler import SLICE_S, give_way
from cluster_core.common.types import Digest, GroupId, NodeId, Partition, name_of
from cluster_core.errors import BackupDamaged, InternalError, KotobaError, TargetFailed, Unavailable
from cluster_core.jobs.archive.manifests import Span
from cluster_core.jobs.archive.record_pages import RecordKind, RecordPageBuilder
from cluster_core.jobs.archive.repository import BackupRepository
from cluster_core.jobs.archive.rows import added, sum_of
from cluster_core.jobs.archive.segments import (
    Segment,
    SegmentBuilder,
    archive_of,
    compressed,
    root_of,
)
from cluster_core.jobs.archive.targets import Targets
from cluster_core.jobs.backup.jobs import Share
from cluster_core.jobs.backup.pins import collected
from cluster_core.jobs.backup.runs import read_runs
from cluster_core.jobs.backup.scanner import BackupScanner, Found
from cluster_core.replication.closed_timestamps import ClosedTimestamps
from cluster_core.replication.messaging.methods import Method
from cluster_core.replication.replica import Replica
from cluster_core.replication.router import Router
from cluster_core.storage import keys

__all__ = [
    "CLOSED_WITHIN_S",
    "POSITION_BYTES_MAX",
    "SegmentReader",
    "SegmentRequest",
    "SegmentResult",
]

log = logging.getLogger("kotoba.backup")

CLOSED_WITHIN_S: Final = 3.0
"""After this wait the request fails, so that the caller can try another replica."""

LOOKED_MAX: Final = 50_000
"""A segment ends after this many pairs were read, however few of them match."""

AT_ONCE: Final = 8
"""The most segments that a server holds in memory for one target."""

OPEN_TARGETS_MAX: Final = 32
"""The most targets that a server keeps open. It exceeds the limit on jobs."""

POSITION_BYTES_MAX: Final = 32

_Position = Annotated[bytes, Meta(max_length=POSITION_BYTES_MAX)]


class SegmentRequest(msgspec.Struct, array_like=True, frozen=True):
    """One step of a backup, sent to a server.

    - ``look``: check that ``target`` has this backup's ``job.json``.
    - ``write``: write the segment at ``position`` to the target.
    - ``send``: return that segment to the caller.
    - ``sum``: return the checksum of the rows from ``position`` to ``until`` or the end.
    - ``nodes``, ``edges``, ``all``: return the record page at ``position`` to the caller.

    ``partition`` is relative to the database, like every partition number in a backup.
    """

    wanted: Literal["look", "write", "send", "sum", "nodes", "edges", "all"]
    span: Span
    target: str
    share: Share
    partition: Partition = 0
    position: _Position = b""
    until: _Position | None = None
    by_time: bool = False
    database: DatabaseId = 0
    stored_in: Span | None = None
    """The backup, if ``span`` is that of one of its parts."""

    def __post_init__(self) -> None:
        if not all(0 <= one < TIMESTAMP_MAX for one in (self.span.after or 0, self.span.upto)):
            raise ValueError("the timestamps are out of range")


class SegmentResult(msgspec.Struct, array_like=True, frozen=True):
    """The result of a step. ``position`` is that of the next segment, or None after the last.

    An empty segment is not written and has no name.
    """

    sum: bytes = b""
    position: _Position | None = None
    name: Digest | None = None
    rows: int = 0
    size: int = 0
    packed: bytes = b""


_STEP: Final = Method("backup.step", SegmentRequest, SegmentResult, cancellable=True)


class _TargetState:
    """This server's state for one target."""

    def __init__(self, repository: BackupRepository | None) -> None:
        self.repository = repository
        self.room = asyncio.Semaphore(AT_ONCE)
        self.shared: Span | None = None
        """The backup whose ``job.json`` was last found in the target."""


class SegmentReader:
    """Sends segment requests to servers, and serves them from local replicas."""

    def __init__(
        self,
        router: Router,
        databases: Databases,
        closed: ClosedTimestamps,
        engine: Engine,
        targets: Targets,
        config: ClusterConfig,
        steady_s: Callable[[], float],
    ) -> None:
        self._router = router
        self._databases = databases
        self._closed = closed
        self._engine = engine
        self._targets = targets
        self._config = config
        self._steady_s = steady_s
        self._states: dict[str, _TargetState] = {}
        router.rpc.serve(_STEP, self._serve)

    def group_of(self, step: SegmentRequest) -> GroupId:
        """Return the group that ``step`` reads. Raises Unavailable."""
        return self._partitions_of(step).groups[step.partition]

    def _partitions_of(self, step: SegmentRequest) -> Partitions:
        """Requests name the database, since the group numbers of a dropped one are reused."""
        info = self._databases.by_id(step.database)
        if info is None or step.partition >= info.partitions.count:
            node = name_of(self._router.node_id)
            raise Unavailable(f"{node} knows no such database or partition")
        return info.partitions

    def readers(self, group: GroupId) -> list[NodeId]:
        """Return the reachable servers that should have a replica of ``group``."""
        reached = self.nodes()
        return [node for node in self._router.tables[group].nodes if node in reached]

    def nodes(self) -> list[NodeId]:
        """Return all reachable servers, including this one."""
        return [self._router.node_id, *sorted(self._router.rpc.peers)]

    async def ask(self, node: NodeId, step: SegmentRequest, deadline: float) -> SegmentResult:
        """Run ``step`` on a server.

        Raises HistoryCollected, TargetFailed, BackupDamaged (corrupt replica), InvalidRequest
        (target not allowed there) or a transient error.
        """
        if node != self._router.node_id:
            return await self._router.rpc.call(node, _STEP, step, deadline)
        try:
            async with asyncio.timeout_at(deadline):
                return await self._take(step)
        except TimeoutError:
            raise Unavailable(f"partition {step.partition} was not read in time") from None
        except KotobaError:
            raise
        except Exception:
            # Fail as a peer would, so that another replica is tried.
            log.exception("partition %d cannot be read for a backup", step.partition)
            raise InternalError(f"{name_of(node)} cannot read partition {step.partition}") from None

    async def _serve(self, peer: NodeId, step: SegmentRequest) -> SegmentResult:
        return await self._take(step)

    async def _take(self, step: SegmentRequest) -> SegmentResult:
        state, backup = self._state_of(step.target), step.stored_in or step.span
        try:
            if step.wanted in ("look", "write") and state.repository and state.shared != backup:
                await state.repository.require_shared(backup)
                state.shared = backup
            if step.wanted == "look":
                return SegmentResult()
            async with state.room:
                if step.wanted in ("nodes", "edges", "all"):
                    return await self._record_page(step, step.wanted)
                return await (self._sum if step.wanted == "sum" else self._page)(step, state)
        except (BackupDamaged, TargetFailed) as error:
            log.warning("a backup is held up here: %s", error)
            raise type(error)(f"at {name_of(self._router.node_id)}, {error.detail}") from None

    def _state_of(self, target: str) -> _TargetState:
        if target not in self._states:
            repository = BackupRepository(self._targets.open(target)) if target else None
            if len(self._states) == OPEN_TARGETS_MAX:
                del self._states[next(iter(self._states))]
            self._states[target] = _TargetState(repository)
        return self._states[target]

    async def _page(self, step: SegmentRequest, state: _TargetState) -> SegmentResult:
        draft = SegmentBuilder(self._config.backup.page_rows)
        position = await self._read(step, state, draft)
        page = draft.page
        async with self._slice(step):
            total = _sum_of(page)
        async with self._slice(step):
            root = root_of(page)
        async with self._slice(step):
            name, unpacked = archive_of(page, root)
        async with self._slice(step):
            packed = compressed(unpacked)
        if step.wanted == "send":
            return SegmentResult(
                total, position, name if page else None, len(page.rows), len(packed), packed
            )
        if not page or state.repository is None:
            return SegmentResult(total, position)
        await state.repository.put_page(step.stored_in or step.span, name, packed)
        return SegmentResult(total, position, name, len(page.rows), len(packed))

    async def _sum(self, step: SegmentRequest, state: _TargetState) -> SegmentResult:
        """Sum one segment's worth at a time: a diverged replica may have any number of rows."""
        total, position = 0, step.position
        while True:
            draft = SegmentBuilder(self._config.backup.page_rows)
            reached = await self._read(replace(step, position=position), state, draft)
            async with self._slice(step):
                total = added(total, sum_of(draft.page.rows))
            if reached is None:
                return SegmentResult(total.to_bytes(32, "big"))
            position = reached

    async def _read(
        self, step: SegmentRequest, state: _TargetState, draft: SegmentBuilder
    ) -> bytes | None:
        """Fill ``draft`` and return the next position, or None at the end."""
        replica = await self._closed_replica(step)
        recent_ms = self._config.replication.dedupe_retention_ms
        scanning = BackupScanner(
            self._engine,
            self._partitions_of(step),
            step.partition,
            step.span,
            recent_ms,
            room=draft.room,
        )
        found = (
            scanning.rows(step.position, step.until)
            if step.wanted == "sum"
            else (scanning.by_time if step.by_time else scanning.everything)(step.position)
        )
        try:
            return await self._fill(draft, found, step, replica) or scanning.next_pass
        finally:
            _require_kept(replica, step.span)  # also explains an error about a missing version

    async def _record_page(self, step: SegmentRequest, kind: RecordKind) -> SegmentResult:
        replica = await self._closed_replica(step)
        table = keys.table_prefix(replica.group, keys.ENTITY)
        runs = read_runs(self._engine, table + step.position, keys.after(table), step.span.upto)
        page, looked = RecordPageBuilder(kind, self._partitions_of(step).count), 0
        while True:
            async with self._slice(step) as is_over:
                _require_kept(replica, step.span)
                for run in runs:
                    page.add(map(keys.entity_id, run.keys), run.records)
                    if page.is_full or (looked := looked + run.pairs_read) >= LOOKED_MAX:
                        position = run.following.removeprefix(table)
                        return SegmentResult(position=position, packed=page.encoded(position))
                    if is_over():
                        break
                else:
                    return SegmentResult(packed=page.encoded(None))

    async def _closed_replica(self, step: SegmentRequest) -> Replica:
        loop, deadline = asyncio.get_running_loop(), within(CLOSED_WITHIN_S)
        while True:
            group = self.group_of(step)
            replica = self._router.host.replicas.get(group)
            if replica is None or not replica.has_joined:
                node = name_of(self._router.node_id)
                raise Unavailable(f"{node} has no copy of partition {step.partition}")
            replica.require_readable()
            if self._closed.of(group).timestamp >= step.span.upto:
                return replica
            if loop.time() >= deadline and replica.mode.name == "following":
                raise Unavailable(
                    "this standby has not reached the backup's time: the backup continues when it "
                    "has, or after kotoba standby promote"
                )
            if loop.time() >= deadline:
                raise Unavailable(
                    f"partition {step.partition} has not settled all up to the backup's time: it "
                    "lacks a majority, or a node with very many edges is being deleted"
                )
            await asyncio.sleep(self._config.raft.tick_ms / 4000)

    async def _fill(
        self, draft: SegmentBuilder, found: Iterator[Found], step: SegmentRequest, replica: Replica
    ) -> bytes | None:
        looked = 0
        while True:
            async with self._slice(step) as is_over:
                _require_intact(replica)
                for position, rows, requests, pairs_read in found:
                    draft.add(rows, requests)
                    looked += pairs_read
                    if draft.is_full or looked >= LOOKED_MAX:
                        return position
                    if is_over():
                        break
                else:
                    return None

    @asynccontextmanager
    async def _slice(self, step: SegmentRequest) -> AsyncIterator[Callable[[], bool]]:
        """Run a slice, which must not await. Yields a function that tells when it is over.

        A share above that of all background work is the operator's wish, and holds under load too.
        """
        await give_way()
        began, share = self._steady_s(), step.share
        yield lambda: self._steady_s() >= began + SLICE_S
        floor = share if share > SHARE else share / 4
        await self._router.host.pacer.rest(
            "backups", self._steady_s() - began, ceiling=share, floor=floor, job=step.target
        )


def _require_intact(replica: Replica) -> None:
    if replica.failed is not None:
        raise Unavailable("the copy of a partition was removed while it was being read")


def _require_kept(replica: Replica, span: Span) -> None:
    _require_intact(replica)
    if replica.kept_since > (span.upto if span.after is None else span.after):
        raise collected(replica.kept_since)


def _sum_of(page: Segment) -> bytes:
    return sum_of(page.rows).to_bytes(32, "big")
