"""Memory budget: one total for everything that a server holds in memory.

A fixed part of the total is set aside for the process and its store. It includes replication, which
therefore never asks for memory and is never refused. The rest is held in reservations:

- A *cache* takes what is free, and shrinks when anything else needs the memory.
- *Work* (a request, statement or transaction) reserves as it grows, and is refused if the caches
  cannot make room. It waits only while it holds nothing, so no two wait for each other.
- Search indexes, named graphs and plugins take memory from caches as work does, but keep it.
- A worker process borrows what is free for one task, and is held to that (``common/workers/``).

Caches and large work leave a margin free, so that they cannot crowd out small work.

Work that finds no memory *preempts* that of a database or user which holds over twice as much
(``tenants.py``). That one is then also kept to two thirds for a while, so that neither its retries
nor its work that cannot be aborted take the memory again.

Reservations are estimates, and miss some things, such as the intents of transactions that other
servers coordinate. Where the process can measure its memory, that limits large work as well.
"""

import asyncio
import logging
import weakref
from collections import Counter
from collections.abc import AsyncIterator, Callable, Iterable
from contextlib import asynccontextmanager, suppress
from math import inf
from typing import Final, Literal, NamedTuple, Protocol, get_args

from cluster_core.common.reports.metrics import MemoryMetrics
from cluster_core.common.resources.tenants import (
    OWNER,
    Owner,
    Shortages,
    Tenant,
    dominant,
    fits_reserve,
)
from cluster_core.errors import Overloaded, TooLarge

__all__ = [
    "SETTING",
    "SMALL_BYTES",
    "Ceiling",
    "MemoryBudget",
    "Reservation",
    "Share",
    "preempted",
]

log = logging.getLogger("kotoba.memory")

_CacheShare = Literal["record_cache", "column_cache", "search_history"]
_WorkShare = Literal[
    "search_indexes",
    "named_graphs",
    "bodies",
    "parameters",
    "queries",
    "results",
    "statements",
    "transactions",
    "workers",
    "plugins",
]
Share = Literal["process", "store", _CacheShare, _WorkShare]

SETTING: Final = "memory_bytes_max"
SMALL_BYTES: Final = 1 << 20
"""Work up to this size may use the margin."""
PATIENCE_S: Final = 1.0
"""How long new work waits for memory."""
RESTRAINT_S: Final = 10.0
_UNRESTRAINED_BYTES: Final = 64 << 10
_FREEING_S: Final = 2.0
"""The memory of preempted work may stay resident for this long."""
_TRANSIENT: Final = frozenset(get_args(_WorkShare)) - {"search_indexes", "named_graphs", "plugins"}
_POLL_S: Final = 0.05
_TRIM_INTERVAL_S: Final = 0.5
_WARNING_INTERVAL_S: Final = 60.0
_UNLIMITED: Final = 1 << 62
_INTERPRETER_BYTES: Final = 192 << 20
"""Python and its libraries, with the small caches of log entries, plans and responses, and the
fixed allowances of worker processes."""
_SLACK_BYTES_MAX: Final = 1 << 30
_UNBUDGETED_CACHE_BYTES: Final = 128 << 20
_WRITE_BUFFER_BYTES_MAX: Final = 64 << 20
_WRITE_BUFFERS: Final = 8
"""Four each for the log and the data."""


class Ceiling(NamedTuple):
    """The setting that limits a share. Reservations up to ``small_bytes`` are exempt from it."""

    name: str
    bytes_max: int
    small_bytes: int = SMALL_BYTES


class _Restraint(NamedTuple):
    tenants: frozenset[Tenant] = frozenset()
    bytes_max: int = 0
    until: float = -inf


class Process(Protocol):
    """The server's process, as the operating system sees it."""

    def cpu_s(self) -> float: ...

    def resident_bytes(self) -> int: ...

    def trim(self) -> None:
        """Return freed memory to the operating system."""


class Reservation:
    """The memory of one cache or piece of work. Dropping the reservation releases it."""

    __slots__ = (
        "__weakref__",
        "_budget",
        "ceiling",
        "owner",
        "share",
        "shrink",
        "size_bytes",
        "task",
    )

    def __init__(self, budget: MemoryBudget, share: Share, ceiling: Ceiling | None = None) -> None:
        self.size_bytes = 0
        self.share: Final = share
        self.ceiling: Final = ceiling
        self.owner = OWNER.get() if share in _TRANSIENT else Owner(OWNER.get().tenant)
        self.shrink: Callable[[int], None] = lambda _size_bytes: None
        self.task: weakref.ref[asyncio.Task[object]] | None = None
        """The reservations of one task belong to one request, and must fit together."""
        self._budget = budget

    def __del__(self) -> None:
        self.release()

    @property
    def room_bytes(self) -> int:
        """The size that a cache may have now."""
        return max(0, self.size_bytes + self._budget.free_bytes)

    def resize(self, size_bytes: int) -> None:
        """Raises TooLarge if the size can never fit, and Overloaded if it does not fit now."""
        if size_bytes > self.size_bytes:
            self._budget.make_room(self, size_bytes)
        self.record(size_bytes)

    def record(self, size_bytes: int) -> None:
        """Set the size to that of memory which is in use already. This is never refused."""
        more, self.size_bytes = size_bytes - self.size_bytes, size_bytes
        self._budget.used_bytes[self.share] += more
        self._budget.free_bytes -= more

    def release(self) -> None:
        """Return the memory. The reservation may be used again."""
        self.record(0)


class MemoryBudget:
    """The memory of one server. Without ``total_bytes``, only the ceilings limit it."""

    def __init__(self, total_bytes: int | None = None) -> None:
        self.total_bytes: Final = total_bytes
        total = _UNLIMITED if total_bytes is None else total_bytes
        self.block_cache_bytes: Final = (
            total_bytes // 32 if total_bytes else _UNBUDGETED_CACHE_BYTES
        )
        """It also holds the indexes and filters of the SST files, which grow with the store."""
        self.write_buffer_bytes: Final = min(total // 64, _WRITE_BUFFER_BYTES_MAX)
        self._slack_bytes = min(total // 8, _SLACK_BYTES_MAX)
        """For replication, and for errors of the estimates."""
        self.used_bytes: Final[dict[Share, int]] = dict.fromkeys(get_args(Share), 0)
        self.used_bytes["process"] = min(_INTERPRETER_BYTES + self._slack_bytes, total // 2)
        self.used_bytes["store"] = self.block_cache_bytes + _WRITE_BUFFERS * self.write_buffer_bytes
        shared = total - sum(self.used_bytes.values())
        self._margin_bytes = min(shared, _SLACK_BYTES_MAX) // 16
        self.capacity_bytes: Final = shared - self._margin_bytes
        """What caches, search indexes and large work may hold together."""
        self.free_bytes = self.capacity_bytes
        """The rest of the capacity. It is negative while small work uses the margin."""
        self.process: Process | None = None
        """Set only by a program that runs nothing but this server."""
        self.worker_turn: Final = asyncio.Lock()
        """Held by the task that may borrow memory for a worker process."""
        self._next_trim = 0.0
        self._caches: weakref.WeakSet[Reservation] = weakref.WeakSet()
        self._large: weakref.WeakSet[Reservation] = weakref.WeakSet()
        self._work: weakref.WeakKeyDictionary[Reservation, None] = weakref.WeakKeyDictionary()
        """In order of creation, so that a seed determines which is preempted."""
        self._restraint = _Restraint()
        self._preempted_bytes, self._freed_at = 0, -inf
        self.shortages: Final = Shortages()
        self._refusals: dict[Share, int] = dict.fromkeys(get_args(_WorkShare), 0)
        self._evicted_bytes: dict[Share, int] = dict.fromkeys(get_args(_CacheShare), 0)
        self._quiet_until: dict[Share, float] = {}

    @property
    def attainable_bytes(self) -> int:
        """What one cache or request could have once all other work has ended."""
        kept = self.used_bytes["search_indexes"] + self.used_bytes["named_graphs"]
        return self.capacity_bytes - kept - self.used_bytes["plugins"]

    def metrics(self) -> MemoryMetrics:
        return MemoryMetrics(
            self.total_bytes,
            tuple(self.used_bytes.items()),
            tuple(self._refusals.items()),
            tuple(self._evicted_bytes.items()),
        )

    def reserve(
        self, share: Share, size_bytes: int = 0, ceiling: Ceiling | None = None
    ) -> Reservation:
        """Return a reservation for work. Raises like :meth:`Reservation.resize`."""
        reservation = Reservation(self, share, ceiling)
        self._work[reservation] = None
        reservation.resize(size_bytes)
        return reservation

    def holdings(self, share: Share) -> Counter[Tenant]:
        return _holdings(work for work in self._work if work.share == share)

    def register(self, share: _CacheShare, shrink: Callable[[int], None]) -> Reservation:
        """Return the reservation of a cache, which records its size there.

        ``shrink`` must bring the cache down to the given size, as far as it can at once.
        """
        reservation = Reservation(self, share)
        reservation.shrink = shrink
        self._caches.add(reservation)
        return reservation

    async def admit(self, share: Share, size_bytes: int, patience_s: float = PATIENCE_S) -> None:
        """Wait until ``size_bytes`` are free, without reserving them. Raises like :meth:`reserve`.

        It yields only if they are not free at once.
        """
        probe = Reservation(self, share)
        for _ in range(round(patience_s / _POLL_S)):
            if self._find_room(probe, size_bytes):
                return
            await asyncio.sleep(_POLL_S)
        self.make_room(probe, size_bytes)

    @asynccontextmanager
    async def lending(self, least_bytes: int, wanted_bytes: int) -> AsyncIterator[int]:
        """Reserve up to ``wanted_bytes`` for a worker process, and yield the size.

        Waits for ``least_bytes`` like :meth:`admit`. What the fixed shares are measured not to use
        is lent first, so that the capacity stays free for requests.
        """
        loan, unused = self.reserve("workers"), Reservation(self, "process")
        for _ in range(round(PATIENCE_S / _POLL_S)):
            if (size_bytes := self._free_for_loan(wanted_bytes)) >= least_bytes:
                break
            task = _current_task()
            others = (work for work in self._transient_work() if work.task != task)
            if size_bytes + _holdings(others).total() < least_bytes:
                raise self._too_large("workers", size_bytes)
            await asyncio.sleep(_POLL_S)
        if size_bytes < least_bytes or self._is_restrained(loan, size_bytes):
            raise self.refusal("workers")
        unused.record(-min(size_bytes, self._unused_fixed_bytes(self._headroom_bytes())))
        loan.record(size_bytes)
        try:
            yield size_bytes
        finally:
            loan.release()
            unused.release()

    def _free_for_loan(self, wanted_bytes: int) -> int:
        """Shrink the caches until ``wanted_bytes`` can be lent. Return how many of them can."""
        if (missing := wanted_bytes - self._lendable_bytes()) > 0:
            self._shrink_caches(missing)
            if self.process is not None:
                self.process.trim()
        return min(wanted_bytes, self._lendable_bytes())

    def _lendable_bytes(self) -> int:
        if (headroom := self._headroom_bytes()) is None:
            return self.free_bytes
        return min(headroom, self.free_bytes + self._unused_fixed_bytes(headroom))

    def _headroom_bytes(self) -> int | None:
        """Return what the process and half the slack leave of the total, if that is known."""
        resident = self.process.resident_bytes() if self.process else 0
        if not resident or self.total_bytes is None:
            return None
        return self.total_bytes - self._slack_bytes // 2 - resident - self.used_bytes["plugins"]

    def _unused_fixed_bytes(self, headroom_bytes: int | None) -> int:
        """Return the headroom that would be left if work took all that it may."""
        return max(0, (headroom_bytes or 0) - self.capacity_bytes - self._margin_bytes)

    def make_room(self, reservation: Reservation, size_bytes: int) -> None:
        """Shrink caches until ``reservation`` can grow to ``size_bytes``, or refuse that."""
        share, ceiling = reservation.share, reservation.ceiling
        if ceiling is not None and size_bytes > ceiling.small_bytes:
            self._require_below(ceiling, reservation, size_bytes)
        if self._is_restrained(reservation, size_bytes):
            raise self.refusal(share)
        while not self._find_room(reservation, size_bytes):
            if not self._preempt_for(reservation, size_bytes):
                raise self.refusal(share)

    def _require_below(self, ceiling: Ceiling, reservation: Reservation, size_bytes: int) -> None:
        share, name, limit = reservation.share, ceiling.name, ceiling.bytes_max
        peers = [other for other in self._others(reservation) if other.ceiling == ceiling]
        if size_bytes + sum(peer.size_bytes for peer in peers) <= limit:
            return
        self.shortages.note(name, f"memory for {share}", holdings := _holdings(peers))
        if not fits_reserve(holdings, reservation.owner.tenant, size_bytes, limit):
            detail = f"The {share} on this server use all their memory ({name})"
            self._refuse(share, detail)
            raise Overloaded(f"{detail}. Try again", limit=limit, name=name)

    def _transient_work(self) -> list[Reservation]:
        return [work for work in self._work if work.size_bytes and work.share in _TRANSIENT]

    def _is_restrained(self, reservation: Reservation, size_bytes: int) -> bool:
        tenants, bytes_max, until = self._restraint
        if reservation.owner.tenant not in tenants or size_bytes <= _UNRESTRAINED_BYTES:
            return False
        if reservation.share not in _TRANSIENT or asyncio.get_running_loop().time() > until:
            return False
        holdings = _holdings(work for work in self._transient_work() if work is not reservation)
        return size_bytes + sum(holdings[tenant] for tenant in tenants) > bytes_max

    def _preempt_for(self, reservation: Reservation, size_bytes: int) -> bool:
        """Abort the largest work of a dominant database or user. Return False if there is none."""
        everything, now = self._transient_work(), asyncio.get_running_loop().time()
        self.shortages.note(SETTING, "memory", holdings := _holdings(everything))
        rivals = dominant(holdings, reservation.owner.tenant, size_bytes - reservation.size_bytes)
        if not rivals or reservation.share == "search_indexes":  # their builds wait instead
            return False
        self._restraint = _Restraint(rivals, holdings.total() * 2 // 3, now + RESTRAINT_S)
        sizes = Counter[Owner]()
        for work in everything:
            if work.owner.tenant in rivals and work.owner.preempt is not None:
                sizes[work.owner] += work.size_bytes
        available = self.free_bytes + sum(cache.size_bytes for cache in self._caches)
        if size_bytes - reservation.size_bytes > sizes.total() + available + self._margin_bytes:
            return False
        for owner, freed_bytes in sizes.most_common():
            if owner.preempt is not None and owner.preempt():
                for work in everything:
                    if work.owner == owner:
                        work.release()
                self._preempted_bytes = self._freeing_bytes() + freed_bytes
                self._freed_at = now + _FREEING_S
                return True
        return False

    def _freeing_bytes(self) -> int:
        """Return the memory of preempted work that may still be resident."""
        if self._preempted_bytes and asyncio.get_running_loop().time() > self._freed_at:
            self._preempted_bytes = 0
        return self._preempted_bytes

    def refusal(self, share: Share) -> Overloaded:
        """Count and return the error for work that finds no memory."""
        detail = f"This server has no memory left for {_words(share)} ({SETTING})"
        self._refuse(share, detail)
        detail = f"{detail}: {self._usage()}. Try again"
        return Overloaded(detail, limit=self.total_bytes, name=SETTING)

    def settle(self) -> None:
        """Shrink the caches if recorded sizes exceed the capacity."""
        self._shrink_caches(-self.free_bytes)

    def _find_room(self, reservation: Reservation, size_bytes: int) -> bool:
        """Return True if there is room now. Raises TooLarge if there never will be."""
        more = size_bytes - reservation.size_bytes
        missing = more - self.free_bytes
        if size_bytes <= _small_bytes(reservation):
            self._shrink_caches(missing - self._margin_bytes)
            return more <= self.free_bytes + self._margin_bytes
        task = reservation.task = _current_task()
        others = self._others(reservation)
        own = [other for other in others if task is not None and other.task == task]
        if size_bytes + sum(other.size_bytes for other in own) > self.attainable_bytes:
            raise self._too_large(reservation.share, self.attainable_bytes)
        excess = self._excess_bytes(more, size_bytes + sum(other.size_bytes for other in others))
        required = wanted = max(missing, excess)
        if len(own) == len(others):  # waiting for other work would not help this request
            required = max(missing - self._margin_bytes, excess - self._slack_bytes * 3 // 4)
        if required > sum(cache.size_bytes for cache in self._caches):
            return False
        self._large.add(reservation)
        return self._shrink_caches(wanted) >= required

    def _excess_bytes(self, more_bytes: int, work_bytes: int) -> int:
        """Return how far the process would reach into the slack with ``more_bytes``.

        The allocator keeps freed memory resident. It is made to return that if the process would
        get so far once all work had allocated the ``work_bytes`` that it has reserved.
        """
        if self.process is None or self.total_bytes is None:
            return -_UNLIMITED
        children = self.used_bytes["workers"] + self.used_bytes["plugins"]
        limit = self.total_bytes - self._slack_bytes - children
        resident = self.process.resident_bytes()
        if resident + work_bytes > limit:
            now = asyncio.get_running_loop().time()
            if now >= self._next_trim or more_bytes > self._slack_bytes // 8:
                self.process.trim()
                self._next_trim, resident = now + _TRIM_INTERVAL_S, self.process.resident_bytes()
        return resident - min(self._freeing_bytes(), self._slack_bytes // 2) + more_bytes - limit

    def _others(self, reservation: Reservation) -> list[Reservation]:
        """Return all other large work."""
        others = (other for other in self._large if other is not reservation)
        return [other for other in others if other.size_bytes > _small_bytes(other)]

    def _shrink_caches(self, wanted_bytes: int) -> int:
        """Return the bytes freed. The smallest cache goes first, as the quickest to refill."""
        if wanted_bytes <= 0:
            return 0
        freed = 0
        for cache in sorted(self._caches, key=lambda cache: (cache.size_bytes, cache.share)):
            if freed < wanted_bytes and (before := cache.size_bytes):
                cache.shrink(max(0, before - (wanted_bytes - freed)))
                if (evicted := before - cache.size_bytes) > 0:
                    freed += evicted
                    self._evicted_bytes[cache.share] += evicted
                    self._warn(cache.share, f"The {_words(cache.share)} gave up memory ({SETTING})")
        return freed

    def _too_large(self, share: Share, attainable_bytes: int) -> TooLarge:
        assert self.total_bytes is not None
        detail = (
            f"The request needs more than the {max(0, attainable_bytes) >> 20:,} MiB that "
            f"this server's memory has left for {_words(share)} when nothing else runs"
        )
        self._refuse(share, f"{detail} ({SETTING})")
        return TooLarge.beyond(SETTING, self.total_bytes, f"{detail}. Split it into smaller ones")

    def _refuse(self, share: Share, detail: str) -> None:
        self._refusals[share] += 1
        self._warn(share, detail)

    def _warn(self, share: Share, message: str) -> None:
        now = asyncio.get_running_loop().time()
        if now >= self._quiet_until.get(share, now):
            self._quiet_until[share] = now + _WARNING_INTERVAL_S
            log.warning("%s: %s", message, self._usage())

    def _usage(self) -> str:
        largest = sorted(self.used_bytes.items(), key=lambda item: -item[1])
        shown = (f"{_words(share)} {size >> 20:,} MiB" for share, size in largest if size >> 20)
        return ", ".join(shown)


def preempted() -> Overloaded:
    """Return the error of work that was aborted for the sake of another tenant."""
    detail = f"Another user or database needed the memory that this request held ({SETTING})"
    return Overloaded(f"{detail}. Try again", name=SETTING)


def _holdings(reservations: Iterable[Reservation]) -> Counter[Tenant]:
    holdings = Counter[Tenant]()
    for reservation in reservations:
        holdings[reservation.owner.tenant] += reservation.size_bytes
    return holdings


def _small_bytes(reservation: Reservation) -> int:
    return SMALL_BYTES if reservation.ceiling is None else reservation.ceiling.small_bytes


def _current_task() -> weakref.ref[asyncio.Task[object]] | None:
    with suppress(RuntimeError):  # no event loop is running
        if (task := asyncio.current_task()) is not None:
            return weakref.ref(task)
    return None


def _words(share: Share) -> str:
    return "request bodies" if share == "bodies" else share.replace("_", " ")
