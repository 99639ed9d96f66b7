"""The statement statistics of one server: a bounded table of totals, by fingerprint.

Each client's credentials have their own entries in each database, so a report can leave out those
of others. When the table is full, entries are evicted from the largest owner, starting with those
that took the least time recently. A tenant that keeps sending new statements evicts only its own.
"""

from collections.abc import Iterator
from dataclasses import dataclass, field
from math import log2
from operator import attrgetter
from typing import Annotated, Final

import msgspec

from cluster_core.common.reports.statement_usage import (
    CANDIDATES_MAX,
    IndexCandidate,
    MergeKey,
    Usage,
)

__all__ = ["Entry", "StatementTable", "StatementTotals", "upper_bound_s"]

BYTES_MAX: Final = 8 << 20
_ENTRY_BYTES: Final = 2_000
"""An allowance for an entry with its histogram, without its text and its plan."""
_NAME_BYTES: Final = 64
_EVICTED_SHARE: Final = 8
_DECAY: Final = 0.99
"""Each eviction ages the entries that stay, so that those of a past workload leave in the end."""
BUCKETS_PER_DOUBLING: Final = 8
_BUCKET_MAX: Final = 48 * BUCKETS_PER_DOUBLING
_RUNS_WITHOUT_SCAN_MAX: Final = 20
"""Advice is withdrawn after so many runs without its scan, or one that the column cache served."""
_GAIN_MIN: Final = 2

_Histogram = dict[Annotated[int, msgspec.Meta(ge=0, le=_BUCKET_MAX)], int]


def upper_bound_s(bucket: int) -> float:
    """Return a duration that exceeds all those in a bucket of a histogram."""
    bound_s: float = 2 ** ((bucket + 1) / BUCKETS_PER_DOUBLING) / 1e6
    return bound_s


class StatementTotals(msgspec.Struct, array_like=True, frozen=True):
    """The counters of all statements of a server. Eviction and reset do not lower them."""

    errors: int
    histogram: _Histogram


class Miss(msgspec.Struct, array_like=True, gc=False):
    """The scans of a statement that an index would have spared."""

    candidate: IndexCandidate
    saved_rows: int = 0
    saved_s: float = 0.0
    runs_since: int = 0


class Entry(msgspec.Struct, array_like=True, gc=False):
    """The totals of one fingerprint for one client. Servers exchange it as it is."""

    database: str
    fingerprint: str
    calls: int = 0
    total_s: float = 0.0
    longest_s: float = 0.0
    wait_s: float = 0.0
    rows_read: int = 0
    rows_returned: int = 0
    retries: int = 0
    errors: int = 0
    last_run_ms: Annotated[int, msgspec.Meta(ge=0, lt=1 << 47)] = 0
    histogram: _Histogram = {}
    """The calls by the logarithm of their microseconds."""
    misses: list[Miss] = []
    plan: bytes = b""
    weight: float = 0.0
    """Like ``total_s``, with decay."""
    merge_keys: tuple[MergeKey, ...] = ()


@dataclass(slots=True)
class _Share:
    """The entries of one client in one database."""

    entries: dict[str, Entry] = field(default_factory=dict)
    size_bytes: int = 0


class StatementTable:
    def __init__(self) -> None:
        self._shares: dict[tuple[str, str], _Share] = {}
        self._size_bytes = 0
        self._errors = 0
        self._calls_by_bucket = [0] * (_BUCKET_MAX + 1)

    def totals(self) -> StatementTotals:
        buckets = enumerate(self._calls_by_bucket)
        return StatementTotals(self._errors, {bucket: calls for bucket, calls in buckets if calls})

    def record(
        self, database: str, key_id: str, usage: Usage, elapsed_s: float, *, has_failed: bool
    ) -> None:
        """Add one run. Every statement passes here, so a known one makes few calls."""
        added_bytes = 0
        try:
            share = self._shares[database, key_id]
            entry = share.entries[usage.fingerprint]
        except KeyError:
            share = self._shares.setdefault((database, key_id), _Share())
            entry = share.entries[usage.fingerprint] = Entry(database, usage.fingerprint)
            added_bytes = _size_of(entry)
        entry.calls += 1
        entry.total_s += elapsed_s
        entry.weight += elapsed_s
        entry.longest_s = max(entry.longest_s, elapsed_s)
        if elapsed_s > usage.running_s:
            entry.wait_s += elapsed_s - usage.running_s
        entry.rows_read += usage.scanned_earlier + usage.scanned
        entry.rows_returned += 0 if has_failed else usage.rows
        entry.retries += usage.attempts and usage.attempts - 1
        entry.errors += has_failed
        entry.last_run_ms = usage.now_ms
        bucket = int(BUCKETS_PER_DOUBLING * log2(1 + 1e6 * elapsed_s))
        entry.histogram[bucket] = entry.histogram.get(bucket, 0) + 1
        self._calls_by_bucket[bucket] += 1
        self._errors += has_failed
        if usage.scans or entry.misses:
            _note_scans(entry, usage, elapsed_s)
        if usage.plan and usage.plan is not entry.plan:
            added_bytes += len(usage.plan) - len(entry.plan)
            entry.plan = usage.plan
        if usage.merge_keys and not entry.merge_keys:
            entry.merge_keys = usage.merge_keys
            added_bytes += _size_of_keys(entry)
        if added_bytes:
            share.size_bytes += added_bytes
            self._size_bytes += added_bytes
            while self._size_bytes > BYTES_MAX:
                self._evict()

    def _evict(self) -> None:
        owner, share = max(self._shares.items(), key=lambda item: item[1].size_bytes)
        ranked = sorted(share.entries.values(), key=attrgetter("weight"))
        for entry in ranked[: 1 + len(ranked) // _EVICTED_SHARE]:
            del share.entries[entry.fingerprint]
            share.size_bytes -= (size_bytes := _size_of(entry))
            self._size_bytes -= size_bytes
        for entry in share.entries.values():
            entry.weight *= _DECAY
        if not share.entries:
            del self._shares[owner]

    def _owners(self, database: str | None, key_id: str | None) -> list[tuple[str, str]]:
        return [
            (name, key)
            for name, key in self._shares
            if database in (None, name) and key_id in (None, key)
        ]

    def entries(self, database: str | None, key_id: str | None) -> Iterator[Entry]:
        """Yield the entries of a database and a client. None stands for all."""
        for owner in self._owners(database, key_id):
            yield from self._shares[owner].entries.values()

    def reset(self, database: str | None, key_id: str | None = None) -> None:
        for owner in self._owners(database, key_id):
            self._size_bytes -= self._shares.pop(owner).size_bytes


def _size_of(entry: Entry) -> int:
    text = entry.fingerprint
    text_bytes = len(text) * (1 if text.isascii() else 4)
    return _ENTRY_BYTES + text_bytes + len(entry.plan) + _size_of_keys(entry)


def _size_of_keys(entry: Entry) -> int:
    names = (name for key in entry.merge_keys for name in (key.label, *key.properties))
    return sum(_NAME_BYTES + len(name) for name in names)


def _note_scans(entry: Entry, usage: Usage, elapsed_s: float) -> None:
    misses = {miss.candidate: miss for miss in entry.misses}
    for miss in entry.misses:
        miss.runs_since += _RUNS_WITHOUT_SCAN_MAX if usage.has_read_cache else 1
    examined = sum(tally.examined for tally in usage.scans.values())
    rows_read = max(usage.scanned_earlier + usage.scanned, examined)
    for candidate, tally in usage.scans.items():
        if tally.examined > _GAIN_MIN * tally.with_index:
            miss = misses.setdefault(candidate, Miss(candidate))
            miss.saved_rows += (saved := tally.examined - tally.with_index)
            miss.saved_s += elapsed_s * saved / rows_read
            miss.runs_since = 0
    current = [miss for miss in misses.values() if miss.runs_since < _RUNS_WITHOUT_SCAN_MAX]
    entry.misses = current[:CANDIDATES_MAX]
