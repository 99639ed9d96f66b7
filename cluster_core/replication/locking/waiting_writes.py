"""Waiting writes: keeps a stream of read locks from starving a writer.

Read sets do not conflict with each other, so new ones could be locked faster than old ones are
released. Once a write has waited for some time, the younger read sets that it touches are refused.
Only the leader's memory has this, and no guarantee but progress depends on it.
"""

from collections.abc import Callable, Iterator, Sequence
from typing import Final, NamedTuple

from cluster_core.common.scheduling.deadlines import now, within
from cluster_core.common.types import Timestamp

__all__ = ["WaitingWrites"]

PATIENCE_S: Final = 0.05
"""Most read locks end by themselves within this time."""

FORGOTTEN_S: Final = 0.5
"""A writer that is not refused again in this time has given up. It exceeds the longest backoff."""

Writes = Sequence[tuple[bytes, bytes]]


class _Waiting(NamedTuple):
    writes: Writes
    begin: Timestamp
    replaces: bytes
    """The record under its first key. The write is over when that changes."""
    due: float
    expires: float


class WaitingWrites:
    """The writes of one partition that read locks have refused, by their first key."""

    def __init__(self, record: Callable[[bytes], bytes]) -> None:
        self._record = record
        self._waiting: dict[bytes, _Waiting] = {}

    def __bool__(self) -> bool:
        return bool(self._waiting)

    def note_refused(self, writes: Writes, begin: Timestamp) -> None:
        """``begin`` is the age of their transaction, or 0 for a single-partition write."""
        if not writes:
            return
        key, due = writes[0][0], within(PATIENCE_S)
        if (earlier := self._waiting.pop(key, None)) is not None and self._waits(key, earlier):
            begin, due = min(begin, earlier.begin), earlier.due
        self._waiting[key] = _Waiting(writes, begin, self._record(key), due, within(FORGOTTEN_S))
        while (oldest := next(iter(self._waiting))) != key:
            if self._waits(oldest, self._waiting[oldest]):
                break
            del self._waiting[oldest]

    def ahead_of(self, begin: Timestamp, writes: Writes) -> Iterator[Writes]:
        """Yield the overdue writes that are older than ``begin``, unless ``writes`` repeat them."""
        moment, own = now(), {key for key, _ in writes}
        for key, waiting in list(self._waiting.items()):
            if not self._waits(key, waiting):
                del self._waiting[key]
            elif waiting.due <= moment and waiting.begin < begin and key not in own:
                yield waiting.writes

    def _waits(self, key: bytes, waiting: _Waiting) -> bool:
        return now() < waiting.expires and self._record(key) == waiting.replaces
