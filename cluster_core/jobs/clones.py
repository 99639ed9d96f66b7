"""Clones: restores whose source is a live database of the same cluster.

A clone is planned like the restore of a full backup, filled like a standby's initial copy, and
verified and opened like any ingest job. The meta leader does the work, and its successor resumes.

1. The source's history is pinned before the timestamp is chosen, so the snapshot is readable and
   has every write that was acknowledged before the request.
2. One log entry creates the database, its job and its own pin. That pin ends once the job reads no
   more, however that comes about.
3. The job names its source by id, and is given up if that snapshot is gone.
"""

from collections.abc import Awaitable, Callable
from typing import Annotated, Final

import msgspec
from msgspec.structs import replace

from cluster_core.catalog.credentials import Accounts, Credentials
from cluster_core.catalog.database_table import DatabaseInfo, valid_name
from cluster_core.catalog.databases import PARTITIONS_MAX, Databases, not_found
from cluster_core.catalog.meta_group import MetaGroup
from cluster_core.common.hlc import HybridClock, first_of_ms
from cluster_core.common.reports.status import RestoreStatus
from cluster_core.common.scheduling.deadlines import within
from cluster_core.common.types import NodeId, Timestamp
from cluster_core.errors import HistoryLost, OutcomeUnknown, Unavailable
from cluster_core.graph.model.values import invalid
from cluster_core.jobs.archive.manifests import Manifest, Span
from cluster_core.jobs.backup.backups import Backups
from cluster_core.jobs.backup.definitions import archived_expiry, archived_indexes, history_of
from cluster_core.jobs.backup.pins import LEASE_S_MAX, Pin, collected
from cluster_core.jobs.backup.sources import Part, Source, is_intact, online
from cluster_core.jobs.ingest.job import CloneSource, Copy, IngestJob, Tally, newest_job
from cluster_core.jobs.ingest.key_buffer import PAGES_GATHERED
from cluster_core.jobs.ingest.new_databases import begin_job
from cluster_core.jobs.ingest.partitions import TIMEOUT_S
from cluster_core.jobs.ingest.planning import RestorePlanner
from cluster_core.jobs.ingest.segment_loader import SegmentLoader
from cluster_core.jobs.standby.snapshot_copy import copy_round
from cluster_core.replication.evaluation import Evaluation
from cluster_core.replication.messaging.methods import Method

__all__ = ["Clones"]

SEGMENTS_PER_ROUND: Final = PAGES_GATHERED
"""Bounds the memory of a clone, and the work that is repeated after a crash."""

PIN_TIMEOUT_S: Final = 4.0
"""The time in which all partitions of the source must take the pin."""

_PIN_PREFIX: Final = "clone:"
"""The id of the new database follows. No client can name a pin with a colon."""


class _CloneRequest(msgspec.Struct, array_like=True, frozen=True):
    source: str
    name: str
    as_of: Timestamp | None
    partition_count: Annotated[int, msgspec.Meta(ge=1, le=PARTITIONS_MAX)] | None


_CLONE: Final = Method("restore.clone", _CloneRequest, IngestJob)


class Clones:
    """Begins clones, and copies their sources for the ingest driver. Each server has one."""

    def __init__(
        self,
        meta: MetaGroup,
        databases: Databases,
        backups: Backups,
        planner: RestorePlanner,
        clock: HybridClock,
        *,
        cluster_id: str,
        credentials: Callable[[float], Awaitable[Credentials]],
    ) -> None:
        self._meta = meta
        self._databases = databases
        self._backups = backups
        self._pins = backups.pins
        self._planner = planner
        self._clock = clock
        self._cluster_id = cluster_id
        self._credentials = credentials
        self._pins.release_rules.append(self._is_released)
        meta.serve(_CLONE, self._serve_clone)

    async def begin(
        self,
        source: str,
        name: str,
        as_of: Timestamp | None,
        partition_count: int | None,
        deadline: float,
    ) -> RestoreStatus:
        """See :meth:`~cluster_core.cluster.KotobaCluster.clone_database`.

        A repeated request is refused: the running clone may lack writes acknowledged since.
        """
        request = _CloneRequest(source, valid_name(name), as_of, partition_count)
        return (await self._meta.ask(_CLONE, request, deadline)).status()

    async def _serve_clone(self, peer: NodeId, request: _CloneRequest) -> IngestJob:
        self._meta.leading()
        deadline = within(PIN_TIMEOUT_S)
        info = await self._databases.resolve(request.source, deadline)
        async with self._pins.temporary(request.as_of) as table:
            try:
                kept = await self._pins.hold(table, deadline, [info])
            except OutcomeUnknown as error:
                raise Unavailable(f"cannot read `{info.name}`: {error.detail}") from None
            accounts = (await self._credentials(deadline)).accounts
            return await self._create(request, Source(info, kept[info.id]), accounts)

    async def _create(
        self, request: _CloneRequest, source: Source, accounts: Accounts
    ) -> IngestJob:
        replica, meta = await self._databases.leading()
        self._require_online(meta, source.info)
        count = source.info.partitions.count
        part = source.part(None, self._timestamp(meta, source, request.as_of))
        job = self._planner.of_clone(
            self._manifest(meta, part, accounts),
            request.name,
            meta.for_database(part.database).definitions.values(),
            is_past=request.as_of is not None,
        )
        job = replace(job, count=count, clone=CloneSource(part.database, Copy((b"",) * count)))
        # A draft must be proposed, so every refusal comes before it.
        info, draft = self._databases.draft_restoring(
            request.name, request.partition_count or count
        )
        job = begin_job(job, info.id, meta, draft)
        pin = Pin(job.as_of, draft.timestamp + first_of_ms(1000 * LEASE_S_MAX))
        self._pins.write(draft, meta, f"{_PIN_PREFIX}{info.id}", pin)
        await self._meta.propose(replica, draft)
        return job

    def _require_online(self, meta: Evaluation, source: DatabaseInfo) -> None:
        if self._databases.was_dropped(source.id):
            raise not_found(source.name)
        if not online(self._databases, meta, [source.name]):
            raise Unavailable(f"`{source.name}` is being restored; clone it when that is done")

    def _timestamp(self, meta: Evaluation, source: Source, as_of: Timestamp | None) -> Timestamp:
        now, mode = self._clock.now(), meta.for_database(source.info.id).mode
        if as_of is None:
            return now
        if as_of > now:
            raise invalid([{"where": "as_of", "why": "is in the future"}])
        as_of = mode.kept(as_of, "a client")
        if as_of < (earliest := max(source.kept_since, source.info.created_at, mode.begins, 1)):
            raise collected(earliest)
        return as_of

    def _manifest(self, meta: Evaluation, part: Part, accounts: Accounts) -> Manifest:
        """Return the definitions that a full backup of ``part`` would have if it ended now."""
        span, catalog = Span(self._cluster_id, None, part.upto), meta.for_database(part.database)
        return Manifest(
            span=span,
            database=part.name,
            partition_count=part.partition_count,
            pages=(),
            sums=(),
            rows=0,
            indexes=archived_indexes(catalog, part.upto),
            expiry=archived_expiry(catalog),
            accounts=accounts,
            history=history_of(meta, span, [part]),
        )

    async def copy(self, job: IngestJob, loader: SegmentLoader) -> IngestJob:
        """Copy one round, and return the next state of ``job``.

        Raises HistoryLost or HistoryCollected if the snapshot is gone.
        """
        source = job.clone
        assert source is not None
        self._require_intact(job, Part(source.database, job.archived, job.count, None, job.as_of))

        async def read(partition: int, cursor: bytes) -> tuple[bytes, bytes | None]:
            page = await self._backups.page(
                partition, None, job.as_of, cursor, within(TIMEOUT_S), database=source.database
            )
            return page.packed, page.cursor

        copy = await copy_round(
            job, source.copy, read, loader, segments=SEGMENTS_PER_ROUND, lingers=True
        )
        job = replace(job, clone=replace(source, copy=copy), tally=Tally(copy.rows), problem="")
        if (done := copy.cursors.count(None)) < job.count:
            return replace(job, done=done)
        return replace(
            job, state="checking", total=copy.total, done=0, count=loader.partition_count
        )

    def _require_intact(self, job: IngestJob, part: Part) -> None:
        if job.cluster != self._cluster_id:
            raise HistoryLost("the cluster was recovered from a loss meanwhile")
        if not is_intact(self._databases, self._meta.leading()[1], part):
            raise HistoryLost(f"the source `{part.name}` was dropped or replaced meanwhile")

    def _is_released(self, pin: str, meta: Evaluation) -> bool:
        if not pin.startswith(_PIN_PREFIX):
            return False
        database = int(pin.removeprefix(_PIN_PREFIX))
        if self._databases.was_dropped(database):
            return True
        job = newest_job(meta.for_database(database))
        return job is None or job.state not in ("preparing", "indexing", "loading")
