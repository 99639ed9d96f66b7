"""Backup job table, stored in the meta group.

A job and its pin change in one command, so the pin is always where the job needs it. Each
partition's progress is stored beside the job, and the next leader resumes from it. Only segments
listed there count, whatever an abandoned server may still write.
"""

from collections.abc import Callable, Mapping
from hashlib import sha256
from typing import Final

import msgspec

from cluster_core.catalog.databases import Databases
from cluster_core.catalog.meta_group import MetaGroup
from cluster_core.common.config import BackupConfig
from cluster_core.common.hlc import COUNTER_BITS, HybridClock
from cluster_core.common.types import META_GROUP, Digest, NodeId, Timestamp
from cluster_core.errors import KotobaError, NoLeader, NotFound, TooLarge
from cluster_core.graph.model.values import invalid
from cluster_core.jobs.archive.manifests import Span
from cluster_core.jobs.backup.jobs import ALL_DATABASES, Backup, BackupJob, BackupRequest
from cluster_core.jobs.backup.pins import OF_BACKUPS, Pin, Pins
from cluster_core.jobs.backup.sources import online
from cluster_core.replication.evaluation import Draft, Evaluation
from cluster_core.replication.messaging.methods import EMPTY, Method
from cluster_core.replication.router import confirm
from cluster_core.storage import keys

__all__ = ["JOBS_MAX", "JobTable", "PartitionProgress"]

JOBS_MAX: Final = 16
"""Each job takes its own share of a core."""

LEASE_INTERVALS: Final = 3

_JOBS: Final = b"backups"


class PartitionProgress(msgspec.Struct, array_like=True, frozen=True):
    """The progress of one partition. ``position`` is that of its next segment, or None when
    done.
    """

    span: Span
    position: bytes | None = b""
    pages: tuple[Digest, ...] = ()
    rows: int = 0
    size: int = 0
    sum: bytes = b""


_encode: Final = msgspec.msgpack.Encoder().encode
_decode_jobs: Final = msgspec.msgpack.Decoder(dict[str, BackupJob]).decode
_decode_copied: Final = msgspec.msgpack.Decoder(PartitionProgress).decode

_START: Final = Method("backup.ask", BackupRequest, BackupJob)
_STOP: Final = Method("backup.stop", str, BackupJob)
_LIST: Final = Method("backup.jobs", EMPTY, dict[str, BackupJob])


class JobTable:
    """Reads and updates backup jobs. ``on_change`` runs on the leader after an admin's change."""

    def __init__(
        self,
        meta: MetaGroup,
        pins: Pins,
        clock: HybridClock,
        config: BackupConfig,
        cluster_id: str,
        databases: Databases,
        on_change: Callable[[], None],
    ) -> None:
        self._meta = meta
        self._pins = pins
        self._clock = clock
        self._config = config
        self._cluster = cluster_id
        self._databases = databases
        self._on_change = on_change
        meta.serve(_START, self._serve_ask)
        meta.serve(_STOP, self._serve_stop)
        meta.serve(_LIST, self._serve_jobs)

    # On any server.

    async def ask(self, wish: BackupRequest, deadline: float) -> BackupJob:
        return await self._meta.ask(_START, wish, deadline)

    async def stop(self, job_id: str, deadline: float) -> BackupJob:
        return await self._meta.ask(_STOP, job_id, deadline)

    async def all(self, deadline: float) -> list[BackupJob]:
        return list((await self._meta.ask(_LIST, None, deadline)).values())

    def known(self) -> list[BackupJob]:
        """Return the jobs in the local replica of the meta group, which may be stale."""
        replica = self._meta.replica
        return list(_jobs_in(None if replica is None else replica.state(_JOBS)).values())

    # At the meta leader.

    def newest(self, evaluation: Evaluation) -> dict[str, BackupJob]:
        """Return the leader's latest jobs.

        A job loses its chain, making its next backup a full one, if its pin has expired or if the
        cluster was recovered since and may lack what the chain has.
        """
        jobs = _jobs_in(evaluation.plain(keys.state(META_GROUP, _JOBS)))
        pins = self._pins.newest(evaluation).pins if jobs else {}
        for job in list(jobs.values()):
            is_ours = job.chain is not None and job.chain.last.cluster == self._cluster
            if not (is_ours and OF_BACKUPS + job.id in pins):
                jobs[job.id] = msgspec.structs.replace(job, chain=None)
        return jobs

    def partition_count(self, backup: Backup) -> int:
        """Return the number of partitions that ``backup`` copies; that of ``neo4j`` if unknown."""
        return backup.partition_count or self._databases.default.partitions.count

    def copied(
        self, evaluation: Evaluation, job_id: str, span: Span, count: int
    ) -> list[PartitionProgress]:
        """Return the progress of the ``count`` partitions of all parts, in their order."""
        values = (evaluation.plain(_copied_key(job_id, number)) for number in range(count))
        found = (value and _decode_copied(value) for value in values)
        return [one if one and one.span == span else PartitionProgress(span) for one in found]

    async def change(
        self,
        led: Evaluation,
        job_id: str,
        change: Callable[[BackupJob, Timestamp], BackupJob],
        copied: Mapping[int, PartitionProgress] = {},
    ) -> BackupJob:
        """Commit ``change`` to a job, provided that the leadership ``led`` still holds.

        Raises NoLeader, or NotFound if the job was stopped.
        """
        replica, evaluation = self._meta.leading()
        if evaluation is not led:
            raise NoLeader("the leader of the meta group has changed")
        before = self.newest(evaluation).get(job_id)
        if before is None:
            raise NotFound(f"the job {job_id} was stopped")
        job = change(before, self._clock.now())
        draft = self._meta.draft(replica)
        for partition, one in copied.items():
            draft.put(_copied_key(job_id, partition), _encode(one))
        self._write(draft, evaluation, job_id, job, has_progressed=bool(copied))
        await self._meta.propose(replica, draft)
        return job

    async def _serve_ask(self, peer: NodeId, wish: BackupRequest) -> BackupJob:
        replica, evaluation = self._meta.leading()
        try:
            job = _granted(self._checked(wish), self.newest(evaluation), self._clock.now())
            is_restoring = evaluation.mode.name == "restoring"
            if is_restoring and not online(self._databases, evaluation, job.databases):
                raise evaluation.mode.refusal()
        except KotobaError:
            await confirm(replica)
            raise
        draft = self._meta.draft(replica)
        self._write(draft, evaluation, job.id, job)
        await self._meta.propose(replica, draft)
        self._on_change()
        return job

    def _checked(self, wish: BackupRequest) -> BackupRequest:
        """Return ``wish`` with the stored spelling of its databases. Raises NotFound."""
        if wish.databases is None or ALL_DATABASES in wish.databases:
            return wish
        names = set()
        targets = {alias.name: alias.target for alias in self._databases.aliases()}
        for name in wish.databases:
            if (info := self._databases.find(targets.get(name.lower(), name))) is None:
                raise NotFound(f"there is no database `{name[:63]}`")
            names.add(info.name)
        return msgspec.structs.replace(wish, databases=tuple(sorted(names)))

    async def _serve_stop(self, peer: NodeId, job_id: str) -> BackupJob:
        replica, evaluation = self._meta.leading()
        job = self.newest(evaluation).get(job_id)
        if job is None:
            await confirm(replica)
            raise NotFound(f"there is no job {job_id[:64]}; kotoba backups lists them")
        draft = self._meta.draft(replica)
        self._write(draft, evaluation, job_id, None)
        await self._meta.propose(replica, draft)
        self._on_change()
        return job

    async def _serve_jobs(self, peer: NodeId, request: None) -> dict[str, BackupJob]:
        replica, evaluation = self._meta.leading()
        jobs = self.newest(evaluation)
        await confirm(replica)
        return jobs

    def _write(
        self,
        draft: Draft,
        evaluation: Evaluation,
        job_id: str,
        job: BackupJob | None,
        *,
        has_progressed: bool = False,
    ) -> None:
        jobs = self.newest(evaluation)
        before = jobs.pop(job_id, None)
        if job is not None:
            jobs[job_id] = job
        draft.put(keys.state(META_GROUP, _JOBS), _encode(dict(sorted(jobs.items()))))
        if before and before.current and (job is None or job.last_ended != before.last_ended):
            count = self.partition_count(before.current)
            for key in (_copied_key(job_id, number) for number in range(count)):
                if evaluation.plain(key) is not None:
                    draft.delete(key)
        name = OF_BACKUPS + job_id
        old = self._pins.newest(evaluation).pins.get(name)
        new = self._pin(job, before, old, draft.timestamp, has_progressed=has_progressed)
        self._pins.write(draft, evaluation, name, new)

    def _pin(
        self,
        job: BackupJob | None,
        before: BackupJob | None,
        old: Pin | None,
        now: Timestamp,
        *,
        has_progressed: bool,
    ) -> Pin | None:
        """Compute the job's pin.

        Only progress renews the lease, and not progress of a retry after a failure, which could
        repeat forever. A pin that expired during a backup returns only when that backup completes,
        because a disk may be full.
        """
        if job is None or job.needs is None:
            return None
        if before is None or before.needs is None or job.chain != before.chain:
            return Pin(job.needs, self._lease(job, now))
        is_stuck = job.chain and job.last_ended and job.last_ended.state == "failed"
        renews = has_progressed and not is_stuck
        return old and Pin(job.needs, self._lease(job, now) if renews else old.ends)

    def _lease(self, job: BackupJob, now: Timestamp) -> Timestamp:
        """Return the lease end. Without a schedule, infer an external one from the last
        increment.
        """
        interval = (job.every_s or 0) * 1000 << COUNTER_BITS
        if not interval and job.chain and job.chain.last.after:
            interval = job.chain.last.upto - job.chain.last.after
        return now + max(LEASE_INTERVALS * interval, self._config.lease_ms << COUNTER_BITS)


def _granted(wish: BackupRequest, jobs: dict[str, BackupJob], now: Timestamp) -> BackupJob:
    if wish.after is not None and wish.after >= now:
        raise invalid([{"where": "after", "why": "is in the future"}])
    job = next((one for one in jobs.values() if one.target == wish.target), None)
    if job is None and len(jobs) >= JOBS_MAX:
        raise TooLarge(
            f"the cluster already has backup jobs for {JOBS_MAX} targets: remove one with kotoba "
            "backups --stop",
            limit=JOBS_MAX,
        )
    job_id = sha256(_encode((wish.target, now))).hexdigest()[:8]
    return (job or BackupJob(job_id, wish.target)).asked(wish, now)


def _jobs_in(value: bytes | None) -> dict[str, BackupJob]:
    return {} if value is None else _decode_jobs(value)


def _copied_key(job_id: str, partition: int) -> bytes:
    return keys.state(META_GROUP, f"backup/{job_id}/{partition}".encode())
