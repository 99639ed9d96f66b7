"""Backup job state: immutable values and their transitions. There is one job per target.

A backup is *queued*, then *starting* (history is pinned), then *copying* (its span is fixed), and
finally *done* or *failed*. A job runs one backup at a time.

A job's *chain* marks where its next increment starts. Where possible, a full backup is taken at
the end of an increment. That leaves no gap in time and gives two checksums of the same state to
compare, so a hole in the chain is found then rather than at restore time.
"""

from __future__ import annotations

from typing import Annotated, Final, Literal

import msgspec
from msgspec import Meta
from msgspec.structs import replace

from cluster_core.common.hlc import COUNTER_BITS, rfc3339
from cluster_core.common.types import NodeId, Timestamp
from cluster_core.errors import AlreadyExists
from cluster_core.graph.model.values import Problem, invalid
from cluster_core.jobs.archive.manifests import Manifest, Span
from cluster_core.jobs.archive.rows import added
from cluster_core.jobs.backup.throttle import SHARE_MIN, Share

__all__ = ["EVERY_S_MAX", "Backup", "BackupJob", "BackupRequest", "ChainEnd"]

ENDED_KEPT: Final = 10
"""The number of finished backups that a job keeps for display."""

AGAIN_AFTER_S: Final = 600
"""The longest delay before a failed scheduled backup is retried."""

EVERY_S_MAX: Final = 366 * 86_400

_Every = Annotated[int, Meta(ge=1, le=EVERY_S_MAX)]


class BackupRequest(msgspec.Struct, array_like=True, frozen=True):
    """An administrator's request; see :meth:`~cluster_core.cluster.KotobaCluster.back_up`."""

    target: str
    full: bool = False
    after: Timestamp | None = None
    every_s: _Every | None = None
    full_every_s: _Every | None = None
    share: Share | None = None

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


class ChainEnd(msgspec.Struct, array_like=True, frozen=True):
    full: Span
    last: Span
    total: bytes
    """The checksum of the graph at the end of ``last``."""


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

        The schedule is kept unless the request has a new one. Raises AlreadyExists.
        """
        waiting = [one for one in self.backups if one.ended is None and not one.scheduled]
        if waiting:
            raise AlreadyExists(
                f"a backup to {self.target} is under way since {rfc3339(waiting[0].asked)}: wait "
                f"for it, or end it with kotoba backups --stop {self.id}"
            )
        job = replace(self, share=wish.share or self.share)
        if wish.every_s is not None:
            job = replace(job, every_s=wish.every_s, full_every_s=wish.full_every_s)
        return job._with_next(Backup(self.count + 1, now, False, wish.full, wish.after))

    def scheduled(self, now: Timestamp) -> BackupJob:
        return self._with_next(Backup(self.count + 1, now, scheduled=True))

    def _with_next(self, backup: Backup) -> BackupJob:
        return replace(self, count=backup.number, backups=(*self.backups, backup))

    def started(self, now: Timestamp) -> BackupJob:
        after = self._current.after
        return self.noted(state="starting", needs=now if after is None else after)

    def planned(self, cluster: str, upto: Timestamp, *, may_go_on: bool) -> BackupJob:
        """Fix the span of the current backup.

        ``may_go_on`` says that the chain's history and its backups still exist.
        """
        backup = self._current
        if backup.after is not None:
            return self.noted(state="copying", span=Span(cluster, backup.after, upto))
        whole = replace(backup, state="copying", needs=upto, span=Span(cluster, None, upto))
        if self.chain is None or not may_go_on:
            return replace(self, chain=None)._instead(whole)
        increment = replace(whole, span=Span(cluster, self.chain.last.upto, upto))
        every_s = self.full_every_s
        if not (backup.full or (every_s and upto >= self.chain.full.upto + _of_s(every_s))):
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
        job = job.noted(partitions_done=count, rows=manifest.rows, size=manifest.size)
        return job._ended("done", None, now, node)

    def failed(self, why: str, now: Timestamp, node: NodeId) -> BackupJob:
        return self._ended("failed", why, now, node)

    def _extended(self, manifest: Manifest) -> BackupJob:
        span, chain, doubt = manifest.span, self.chain, self.doubt
        if span.after is not None:
            if chain is None:
                return self  # its pin has ended meanwhile
            total = added(int.from_bytes(chain.total, "big"), manifest.total)
            return replace(self, chain=ChainEnd(chain.full, span, total.to_bytes(32, "big")))
        end = ChainEnd(span, span, manifest.total.to_bytes(32, "big"))
        if chain is not None and chain.last.upto == span.upto:
            doubt = None
            if chain.total != end.total:
                doubt = (
                    f"the backups from {rfc3339(chain.full.upto)} until {rfc3339(span.upto)} do "
                    "not add up to the full one that followed them"
                )
        return replace(self, chain=end, doubt=doubt)

    def _ended(self, state: str, detail: str | None, now: Timestamp, node: NodeId) -> BackupJob:
        job = self.noted(state=state, detail=detail, needs=None, ended=now, ended_by=node)
        ended = sum(one.ended is not None for one in job.backups)
        return replace(job, backups=job.backups[max(0, ended - ENDED_KEPT) :])

    @property
    def _current(self) -> Backup:
        assert self.current is not None
        return self.current

    def _instead(self, *new: Backup) -> BackupJob:
        at = self.backups.index(self._current)
        return replace(self, backups=(*self.backups[:at], *new, *self.backups[at + 1 :]))


def _is_interval(seconds: int | None) -> bool:
    return seconds is None or 1 <= seconds <= EVERY_S_MAX


def _of_s(seconds: int) -> int:
    return seconds * 1000 << COUNTER_BITS
