"""Versioned rows of a search index: which entity each row belongs to, and when it is visible.

A row is one version of an entity's indexed content. Rows are only appended: a change ends the
entity's row and appends another. A snapshot at T sees the rows with ``begin <= T < end``. The rows
answer for the timestamps from ``floor`` to ``watermark``, and anything above the watermark is
invisible there, so they may be advanced while searches run.
"""

from collections import Counter
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from itertools import repeat
from typing import Any, Final, NamedTuple

import numpy as np

from cluster_core.columns.primitives.arrays import EMPTY, Array
from cluster_core.common.partitions import Partitions
from cluster_core.common.types import ID_BYTES, Partition, Timestamp

__all__ = ["DIGEST_BYTES", "Change", "RowImage", "VersionedRows"]

DIGEST_BYTES: Final = 16
OPEN: Final = np.iinfo(np.int64).max
"""The end of a row that is still current."""

_ROW_BYTES: Final = 17 + 2 * ID_BYTES + DIGEST_BYTES
_LIVE_ROW_BYTES: Final = 130
"""A live row's key, number and dictionary slot."""


class Change(NamedTuple):
    """A version of an entity. Without an ``entry`` the entity is deleted, or is not indexed."""

    identity: bytes
    """A node's id, or a relationship's id followed by that of its source."""
    timestamp: Timestamp
    digest: bytes = b""
    """A hash of the indexed properties."""
    entry: Any = None
    size_bytes: int = 0
    """The encoded size of the indexed properties."""


class RowImage(NamedTuple):
    """The rows as of their watermark, for a saved copy."""

    floor: Timestamp
    watermark: Timestamp
    begins: bytes
    ends: bytes
    identities: bytes
    digests: bytes


class VersionedRows:
    """The rows of one index. Only the event loop's thread changes them."""

    def __init__(self, timestamp: Timestamp, *, of_relationships: bool) -> None:
        self.floor = self.watermark = timestamp
        self.count = 0
        self.released = 0
        """The number of rows that ended at or below the floor."""
        self._settled = 0
        """The number of rows that begin at or below the watermark."""
        self._width = ID_BYTES * (1 + of_relationships)
        self._identities = bytearray()
        self._digests = bytearray()
        self._begins = np.zeros(0, np.int64)
        self._ends = np.zeros(0, np.int64)
        self._is_live = np.zeros(0, np.bool_)
        self._live: dict[bytes, int] = {}
        self._changed_at = 0
        """The timestamp of the newest change."""
        self._masks: dict[Timestamp, Array] = {}
        """The latest masks, by the earliest timestamp for which they are known to hold."""
        self._readers: Counter[Timestamp] = Counter()
        self._partitions: Array = np.zeros(0, np.uint32)
        """The relative partition of each row, as far as :meth:`within` has needed it."""
        self._within: tuple[Array, list[Partition], Array] = EMPTY, [], EMPTY
        """The arguments and the result of the latest call of :meth:`within`."""

    @property
    def live_count(self) -> int:
        return len(self._live)

    @property
    def size_bytes(self) -> int:
        size = _ROW_BYTES * len(self._ends) + _LIVE_ROW_BYTES * len(self._live)
        return size + self._partitions.nbytes

    @property
    def revision(self) -> tuple[int, int]:
        """A value that changes whenever a row begins or ends."""
        return self.count, len(self._live)

    @property
    def is_settled(self) -> bool:
        """False while changes above the watermark are being applied, which an image leaves out."""
        return self._changed_at <= self.watermark

    def identity(self, row: int) -> bytes:
        return bytes(self._identities[row * self._width : (row + 1) * self._width])

    def digest(self, identity: bytes) -> bytes:
        """Return the digest of an entity's live row, or ``b""`` if it has none."""
        if (row := self._live.get(identity)) is None:
            return b""
        return bytes(self._digests[row * DIGEST_BYTES : (row + 1) * DIGEST_BYTES])

    # Writing.

    def apply(self, changes: list[Change]) -> list[Any]:
        """Apply changes, each entity's in timestamp order. Return the entries of the new rows."""
        self._reserve(self.count + len(changes))
        entries = []
        for identity, timestamp, digest, entry, _ in changes:
            if identity in self._live:
                if digest == self.digest(identity):
                    continue
                self._end(identity, timestamp)
            if entry is not None:
                self._append(identity, timestamp, digest)
                entries.append(entry)
        return entries

    def _end(self, identity: bytes, timestamp: Timestamp) -> None:
        row = self._live.pop(identity)
        self._ends[row], self._is_live[row] = timestamp, False
        self._changed_at = max(self._changed_at, timestamp)

    def _append(self, identity: bytes, timestamp: Timestamp, digest: bytes) -> None:
        row = self._live[identity] = self.count
        self._begins[row], self._ends[row], self._is_live[row] = timestamp, OPEN, True
        self._identities += identity
        self._digests += digest
        self._changed_at = max(self._changed_at, timestamp)
        self.count += 1

    def _reserve(self, count: int) -> None:
        if count > len(self._ends):
            more = (0, count + count // 4 - len(self._ends))
            self._begins, self._ends = np.pad(self._begins, more), np.pad(self._ends, more)
            self._is_live = np.pad(self._is_live, more)

    def settle(self, watermark: Timestamp) -> None:
        """Declare that every change up to ``watermark``, and no later one, has been applied."""
        self.watermark, self._settled = watermark, self.count

    def release(self, before: Timestamp) -> Array:
        """Raise the floor as far towards ``before`` as readers allow. Return the freed rows."""
        floor = min(before, self.watermark, *self._readers)
        if floor <= self.floor or self.count == self.released + len(self._live):
            return EMPTY
        ends = self._ends[: self.count]
        freed = ((ends > self.floor) & (ends <= floor)).nonzero()[0]
        self.floor = floor
        self.released += len(freed)
        return freed

    # Reading.

    @contextmanager
    def pinned(self, timestamp: Timestamp) -> Iterator[None]:
        """Keep the rows that a snapshot sees from being released."""
        assert self.floor <= timestamp <= self.watermark
        self._readers[timestamp] += 1
        try:
            yield
        finally:
            self._readers[timestamp] -= 1
            if not self._readers[timestamp]:
                del self._readers[timestamp]

    def visible(self, timestamp: Timestamp) -> Array:
        """Return the mask of the rows that a snapshot sees. It is shared and never changes."""
        since = min(timestamp, self._changed_at)
        if (mask := self._masks.get(since)) is None:
            count = self.count
            if since == self._changed_at:
                mask = self._is_live[:count].copy()
            else:
                mask = (self._begins[:count] <= since) & (since < self._ends[:count])
            self._masks = dict([*self._masks.items()][-1:]) | {since: mask}
        return mask

    def visible_without(self, timestamp: Timestamp, identities: Iterable[bytes]) -> Array:
        """As :meth:`visible`, without the live rows of some entities.

        An entity that has changed since ``timestamp`` keeps its older row.
        """
        mask = self.visible(timestamp)
        rows = [row for it in identities if (row := self._live.get(it, len(mask))) < len(mask)]
        if rows:
            mask = mask.copy()
            mask[rows] = False
        return mask

    def live_rows(self, identities: Iterable[bytes]) -> Array:
        """Return the current rows of those entities that have one."""
        rows = np.fromiter(map(self._live.get, identities, repeat(-1)), np.int64)
        found: Array = rows[rows >= 0]
        return found

    def ended(self, mask: Array) -> Array:
        """Return the rows of a mask that are no longer current."""
        return (mask > self._is_live[: len(mask)]).nonzero()[0]

    def within(self, mask: Array, chosen: list[Partition], partitions: Partitions) -> Array:
        """Restrict a mask to the rows of some partitions. The result never changes either."""
        if mask is not self._within[0] or chosen != self._within[1]:
            new = self._identities[len(self._partitions) * self._width :]
            # An identity ends with the id of the node, or of the relationship's source.
            ids = np.frombuffer(new, ">u8").reshape(-1, self._width // ID_BYTES)[:, -1]
            relative = (ids % partitions.count).astype(np.uint32)
            self._partitions = np.concatenate([self._partitions, relative])
            is_chosen = np.zeros(partitions.count, np.bool_)
            is_chosen[list(map(partitions.relative, chosen))] = True
            self._within = mask, chosen, mask & is_chosen.take(self._partitions[: len(mask)])
        return self._within[2]

    # Saving.

    def image(self) -> RowImage:
        count, ends = self._settled, self._ends[: self._settled]
        return RowImage(
            self.floor,
            self.watermark,
            self._begins[:count].tobytes(),
            np.where(ends > self.watermark, OPEN, ends).tobytes(),
            bytes(self._identities[: count * self._width]),
            bytes(self._digests[: count * DIGEST_BYTES]),
        )

    @classmethod
    def restored(cls, image: RowImage, *, of_relationships: bool) -> VersionedRows:
        rows = cls(image.floor, of_relationships=of_relationships)
        rows._begins = np.frombuffer(image.begins, np.int64).copy()
        rows._ends = np.frombuffer(image.ends, np.int64).copy()
        rows._is_live = rows._ends == OPEN
        rows._identities, rows._digests = bytearray(image.identities), bytearray(image.digests)
        rows._live = {rows.identity(row): row for row in rows._is_live.nonzero()[0].tolist()}
        rows._changed_at, rows.count = image.watermark, len(rows._ends)
        rows.released = int(np.count_nonzero(rows._ends <= image.floor))
        rows.settle(image.watermark)
        return rows
