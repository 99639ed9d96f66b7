"""Backup job state: immutable values and their transitions. There is one job per target.

A backup is *queued*, then *starting* (history is pinned), then *copying* (its span is fixed), and
finally *done* or *failed*. A job runs one backup at a time.

A job's *chain* marks where its next increment starts. Where possible, a full backup is taken at
the end of an increment. That leaves no gap in time and gives two checksums of the same state to
compare, so a hole in the chain is found then rather than at restore time.

Fields that b302fe0 lacks have defaults that mean ``neo4j`` alone, since it drops them.
"""

from collections.abc import Sequence
from typing import Annotated, Final, Literal

import msgspec
from msgspec import Meta
from msgspec.structs import replace

from cluster_core.catalog.database_table import DatabaseId
from cluster_core.common.hlc import COUNTER_BITS, rfc3339
from cluster_core.common.types import NodeId, Timestamp
from cluster_core.errors import AlreadyExists
from cluster_core.graph.model.values import Problem, invalid
from cluster_core.jobs.archive.manifests import Manifest, Span
from cluster_core.jobs.archive.rows import added
from cluster_core.jobs.backup.sources import Part, Source

__all__ = [
    "ALL_DATABASES",
    "EVERY_S_MAX",
    "SHARE_MIN",
    "Backup",
    "BackupJob",
    "BackupRequest",
    "ChainEnd",
    "Share",
]

ENDED_KEPT: Final = 10
"""The number of finished backups that a job keeps for display."""

AGAIN_AFTER_S: Final = 600
"""The longest delay before a failed scheduled backup is retried."""

EVERY_S_MAX: Final = 366 * 86_400

FULL_EVERY_S: Final = 86_400
"""The interval of a new schedule's full backups, which bounds the chain that a restore reads."""

ALL_DATABASES: Final = "*"

SHARE_MIN: Final = 0.01

Share = Annotated[float, Meta(ge=SHARE_MIN, le=1.0)]
_Every = Annotated[int, Meta(ge=1, le=EVERY_S_MAX)]


class BackupRequest(msgspec.Struct, array_like=True, frozen=True):
    """An administrator's request; see :meth:`~cluster_core.cluster.KotobaCluster.back_up`."""

    target: str
    full: bool = False
    after: Timestamp | None = None
    every_s: _Every | None = None
    full_every_s: _Every | None = None
    share: Share | None = None
    databases: tuple[str, ...] | None = None

    def check(self) -> None:
        """Raises InvalidRequest."""
        within = f"must be 1 to {EVERY_S_MAX}"
        is_scheduled, is_after = self.every_s is not None, self.after is not None
        checks = (
            ("every_s", within, not _is_interval(self.every_s)),
            ("full_every_s", within, not _is_interval(self.full_every_s)),
            ("full_every_s", "requires every_s", bool(self.full_every_s) and not is_scheduled),
            (
                "after",
                "cannot be combined with full or every_s",
                is_after and (self.full or is_scheduled),
            ),
            (
                "share",
                f"must be {SHARE_MIN} to 1",
                self.share is not None and not SHARE_MIN <= self.share <= 1,
            ),
            ("databases", f"must have a name, or {ALL_DATABASES} for all", self.databases == ()),
        )
        problems = [Problem(where=where, why=why) for where, why, is_wrong in checks if is_wrong]
        if problems:
            raise invalid(problems)


class Backup(msgspec.Struct, array_like=True, frozen=True):
    """One queued, running or finished backup."""

    number: int
    asked: Timestamp
    scheduled: bool = False
    full: bool = False
    after: Timestamp | None = None
    """An explicit start time. Such a backup belongs to no chain."""
    state: Literal["queued", "starting", "copying", "done", "failed"] = "queued"
    needs: Timestamp | None = None
    """History must be kept from this time on."""
    span: Span | None = None
    partitions_done: int = 0
    rows: int = 0
    size: int = 0
    detail: str | None = None
    """The reason why it is waiting or has failed."""
    ended: Timestamp | None = None
    ended_by: NodeId = ""
    parts: tuple[Part, ...] = ()
    """Fixed with the span, and discarded when the backup ends."""
    partition_count: int = 0
    """The partitions of all parts, once they are known."""
    progress: float = 0.0
    """The estimated fraction that is copied."""

    def copying(self, span: Span, parts: Sequence[Part]) -> Backup:
        count = sum(part.partition_count for part in parts)
        return replace(self, state="copying", span=span, parts=tuple(parts), partition_count=count)


class ChainEnd(msgspec.Struct, array_like=True, frozen=True):
    full: Span
    last: Span
    total: bytes
    """The checksum of ``neo4j`` at the end of ``last``, or empty if ``last`` lacks it."""
    others: dict[DatabaseId, bytes] = {}
    """The same for the other databases in ``last``."""

    @classmethod
    def of(cls, full: Span, last: Span, totals: dict[DatabaseId, bytes]) -> ChainEnd:
        others = {database: total for database, total in totals.items() if database}
        return cls(full, last, totals.get(0, b""), others)

    @property
    def totals(self) -> dict[DatabaseId, bytes]:
        return ({0: self.total} if self.total else {}) | self.others

    def continues(self, source: Source) -> bool:
        """True if an increment of ``source`` can follow."""
        database = source.info.id
        is_saved = database in self.others if database else bool(self.total)
        return is_saved and source.kept_since <= self.last.upto


class BackupJob(msgspec.Struct, array_like=True, frozen=True):
    id: str
    target: str
    share: float = 0.2
    every_s: int | None = None
    full_every_s: int | None = None
    count: int = 0
    """The number of backups ever created for this job."""
    backups: tuple[Backup, ...] = ()
    """In execution order."""
    chain: ChainEnd | None = None
    doubt: str | None = None
    """The mismatch found by the last checksum comparison, if any."""
    saved: Timestamp | None = None
    """The end of the chain's last backup, even if the chain cannot be continued."""
    databases: tuple[str, ...] = ()
    """The names of the chosen databases, or none for all."""

    @property
    def current(self) -> Backup | None:
        return next((one for one in self.backups if one.ended is None), None)

    @property
    def last_ended(self) -> Backup | None:
        return next((one for one in reversed(self.backups) if one.ended is not None), None)

    @property
    def needs(self) -> Timestamp | None:
        """The timestamp that the pin must hold. It advances only when a backup has finished."""
        needed = [one.needs for one in self.backups if one.needs is not None]
        return min(needed + ([self.chain.last.upto] if self.chain else []), default=None)

    @property
    def due(self) -> Timestamp | None:
        """The time of the next scheduled backup."""
        last = self.last_ended
        if self.every_s is None or self.current is not None or last is None or last.ended is None:
            return None
        if last.state == "failed":
            return last.ended + _of_s(min(self.every_s, AGAIN_AFTER_S))
        return last.asked + _of_s(self.every_s)

    def asked(self, wish: BackupRequest, now: Timestamp) -> BackupJob:
        """Add a requested backup, which may queue only behind a scheduled one.

        The two intervals and the choice of databases are kept unless the request has new ones.
        Raises AlreadyExists.
        """
        waiting = [one for one in self.backups if one.ended is None and not one.scheduled]
        if waiting:
            raise AlreadyExists(
                f"a backup to {self.target} is under way since {rfc3339(waiting[0].asked)}: wait "
                f"for it, or end it with kotoba backups --stop {self.id}"
            )
        job = replace(self, share=wish.share or self.share)
        if wish.every_s is not None:
            full_every_s = FULL_EVERY_S if self.every_s is None else self.full_every_s
            job = replace(job, every_s=wish.every_s, full_every_s=wish.full_every_s or full_every_s)
        if wish.databases is not None:
            job = replace(job, databases=() if ALL_DATABASES in wish.databases else wish.databases)
        return job._with_next(Backup(self.count + 1, now, False, wish.full, wish.after))

    def scheduled(self, now: Timestamp) -> BackupJob:
        return self._with_next(Backup(self.count + 1, now, scheduled=True))

    def _with_next(self, backup: Backup) -> BackupJob:
        return replace(self, count=backup.number, backups=(*self.backups, backup))

    def started(self, now: Timestamp) -> BackupJob:
        after = self._current.after
        return self.noted(state="starting", needs=now if after is None else after)

    def planned(
        self, cluster: str, upto: Timestamp, sources: Sequence[Source], *, may_go_on: bool
    ) -> BackupJob:
        """Fix the span and the parts of the current backup.

        ``may_go_on`` says that the chain's backups still exist, and that it continues a database.
        """
        backup, chain = self._current, self.chain
        if (after := backup.after) is not None:
            existing = {source.info.id for source in sources if source.info.created_at <= after}
            parts = _changes(sources, existing, after, upto)
            return self._instead(backup.copying(Span(cluster, after, upto), parts))
        parts = [source.part(None, upto) for source in sources]
        whole = replace(backup, needs=upto).copying(Span(cluster, None, upto), parts)
        if chain is None or not may_go_on:
            return replace(self, chain=None)._instead(whole)
        continued = {source.info.id for source in sources if chain.continues(source)}
        parts = _changes(sources, continued, chain.last.upto, upto)
        increment = whole.copying(Span(cluster, chain.last.upto, upto), parts)
        every_s = self.full_every_s
        if not (backup.full or (every_s and upto >= chain.full.upto + _of_s(every_s))):
            return self._instead(increment)
        number = self.count + 1
        before = replace(increment, number=number, scheduled=True)
        return replace(self, count=number)._instead(before, whole)

    def noted(self, **changes: object) -> BackupJob:
        """Update fields of the current backup."""
        return self._instead(replace(self._current, **changes))

    def finished(self, manifest: Manifest, now: Timestamp, node: NodeId) -> BackupJob:
        job = self
        if self._current.after is None:
            job = replace(self._extended(manifest), saved=manifest.span.upto)
        count = manifest.partition_count
        job = job.noted(
            partitions_done=count, partition_count=count, rows=manifest.rows, size=manifest.size
        )
        return job._ended("done", None, now, node)

    def failed(self, why: str, now: Timestamp, node: NodeId) -> BackupJob:
        return self._ended("failed", why, now, node)

    def _extended(self, manifest: Manifest) -> BackupJob:
        span, chain, doubt = manifest.span, self.chain, self.doubt
        if span.after is not None and chain is None:
            return self  # its pin has ended meanwhile
        before = {} if chain is None else chain.totals
        ids = {part.name: part.database for part in self._current.parts}
        totals: dict[DatabaseId, bytes] = {}
        for part in manifest.contents:
            database = ids.get(part.database, 0)
            base = b"" if part.span.after is None else totals.get(database) or before[database]
            totals[database] = added(int.from_bytes(base, "big"), part.total).to_bytes(32, "big")
        if span.after is not None and chain is not None:
            return replace(self, chain=ChainEnd.of(chain.full, span, totals))
        end = ChainEnd.of(span, span, totals)
        if chain is not None and chain.last.upto == span.upto:
            doubt = None
            if any(before.get(database, total) != total for database, total in totals.items()):
                doubt = (
                    f"the backups from {rfc3339(chain.full.upto)} until {rfc3339(span.upto)} do "
                    "not add up to the full one that followed them"
                )
        return replace(self, chain=end, doubt=doubt)

    def _ended(self, state: str, detail: str | None, now: Timestamp, node: NodeId) -> BackupJob:
        job = self.noted(state=state, detail=detail, needs=None, parts=(), ended=now, ended_by=node)
        ended = sum(one.ended is not None for one in job.backups)
        return replace(job, backups=job.backups[max(0, ended - ENDED_KEPT) :])

    @property
    def _current(self) -> Backup:
        assert self.current is not None
        return self.current

    def _instead(self, *new: Backup) -> BackupJob:
        at = self.backups.index(self._current)
        return replace(self, backups=(*self.backups[:at], *new, *self.backups[at + 1 :]))


def _changes(
    sources: Sequence[Source], based: set[DatabaseId], after: Timestamp, upto: Timestamp
) -> list[Part]:
    """Return the parts of an increment, whose base has the databases ``based``."""
    parts: list[Part] = []
    for source in sources:
        is_based = source.info.id in based
        parts += [source.part(after, upto)] if is_based else source.first_parts(after, upto)
    return parts


def _is_interval(seconds: int | None) -> bool:
    return seconds is None or 1 <= seconds <= EVERY_S_MAX


def _of_s(seconds: int) -> int:
    return seconds * 1000 << COUNTER_BITS
