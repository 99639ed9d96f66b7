"""Key-value batches that are sorted, split and sent without a Python object per key.

The keys form one array of fixed-width strings, each followed by a marker and zero padding. No key
is a prefix of another (``storage/mvcc.py``), so padding does not change their order.

Three quarters of all pairs are adjacency and label entries, whose value is ``PRESENT``. A batch of
only those has no object per value either.
"""

from collections.abc import Iterable, Iterator, Sequence
from itertools import pairwise
from typing import Annotated, Final

import msgspec
from msgspec import Meta

from cluster_core.graph.indexes.definitions import PRESENT
from cluster_core.graph.indexes.derived import Pair
from cluster_core.jobs.ingest.byte_matrix import (
    Column,
    Matrix,
    np,
    numbers_in,
    padded_strings_in,
    side_by_side,
    strings_in,
)
from cluster_core.storage.keys import TIMESTAMP_BYTES

__all__ = ["PairBatch"]

_MARK: Final = b"\1"
"""numpy treats trailing zeros as padding, and a key may end in zero."""

_Width = Annotated[int, Meta(gt=3 + len(_MARK), le=1 << 17)]
"""A key is longer than its group and table prefix."""

_encode: Final = msgspec.msgpack.Encoder().encode
_decode: Final = msgspec.msgpack.Decoder(tuple[_Width, bytes, list[bytes]]).decode


class PairBatch:
    """An immutable batch of keys and values."""

    __slots__ = ("_keys", "_values")

    def __init__(self, keys: Column, values: Column) -> None:
        self._keys = keys
        self._values = values

    @classmethod
    def of(cls, pairs: Sequence[Pair]) -> PairBatch:
        keys = np.array([key + _MARK for key, _ in pairs], bytes)
        return cls(keys, _column_of([value for _, value in pairs]))

    @classmethod
    def of_fields(cls, *fields: Matrix | bytes, values: list[bytes] | None = None) -> PairBatch:
        """Build a batch whose keys are the concatenated ``fields``; by default, of entries."""
        keys = side_by_side(*fields, _MARK)
        column = np.full(len(keys), PRESENT) if values is None else _column_of(values)
        assert len(keys) == len(column)
        return cls(keys.view(f"S{keys.shape[1]}")[:, 0], column)

    @classmethod
    def joined(cls, some: Sequence[PairBatch]) -> PairBatch:
        keys = np.concatenate([one._keys for one in some])
        return cls(keys, np.concatenate([one._values for one in some]))

    @classmethod
    def joined_by_kind(cls, some: Iterable[PairBatch]) -> list[PairBatch]:
        """Join the batches that have only entries, and separately all others."""
        kinds: dict[bool, list[PairBatch]] = {}
        for one in filter(None, some):
            kinds.setdefault(one._are_entries, []).append(one)
        return list(map(cls.joined, kinds.values()))

    @classmethod
    def merged(cls, some: Sequence[PairBatch]) -> PairBatch:
        """Merge into one sorted batch, keeping duplicates. Fastest if each input is sorted."""
        joined = cls.joined(some)
        return joined._in_order(joined._keys.argsort(kind="stable"))

    @classmethod
    def decode(cls, encoded: bytes) -> PairBatch:
        """Raises ValueError or a msgspec error."""
        width, keys, values = _decode(encoded)
        if not values or len(keys) != width * len(values):
            raise ValueError("malformed key-value batch")
        return cls(np.frombuffer(keys, f"S{width}"), _column_of(values))

    def encode(self) -> bytes:
        return _encode((self._keys.itemsize, self._keys.tobytes(), self._value_list()))

    def __len__(self) -> int:
        return len(self._keys)

    def __getitem__(self, which: slice | Column) -> PairBatch:
        return PairBatch(self._keys[which], self._values[which])

    def __iter__(self) -> Iterator[Pair]:
        rows = self._matrix
        if self and rows[:, -1].all():  # all keys have one length
            keys = strings_in(rows[:, :-1])
        else:
            rows, sizes = rows.copy(), np.strings.str_len(self._keys) - len(_MARK)
            rows[np.arange(len(rows)), sizes] = 0
            keys = padded_strings_in(rows, sizes)
        return zip(keys, self._value_list(), strict=True)

    def _in_order(self, order: Column) -> PairBatch:
        return PairBatch(self._keys.take(order), self._values.take(order))

    @property
    def _are_entries(self) -> bool:
        return not self._values.dtype.hasobject

    def _value_list(self) -> list[bytes]:
        return [PRESENT] * len(self) if self._are_entries else self._values.tolist()

    @property
    def _matrix(self) -> Matrix:
        return self._keys.view(np.uint8).reshape(-1, self._keys.itemsize)

    @property
    def size(self) -> int:
        """The size of keys and values in bytes."""
        keys = int(np.strings.str_len(self._keys).sum()) - len(self) * len(_MARK)
        return keys + (self._values.nbytes if self._are_entries else sum(map(len, self._values)))

    @property
    def estimated_size(self) -> int:
        """The encoded size, if all values are like the shorter of the first and the last."""
        return len(self) * (self.width + 2 + min(len(self._values[0]), len(self._values[-1])))

    @property
    def width(self) -> int:
        """The padded size of each key."""
        return self._keys.itemsize

    def key(self, place: int) -> bytes:
        return bytes(self._keys[place])[:-1]

    def narrowed(self) -> PairBatch:
        """Reduce the padding to fit the longest key."""
        width = np.strings.str_len(self._keys).max(initial=1 + len(_MARK))
        return PairBatch(self._keys.astype(f"S{width}", copy=False), self._values)

    def parted_by(self, tables: bytes) -> tuple[PairBatch, PairBatch]:
        """Split into the pairs of ``tables`` and the rest."""
        is_listed = np.zeros(256, bool)
        is_listed[list(tables)] = True
        are_of = is_listed.take(self._matrix[:, 2:3].ravel())
        return (self[are_of], self[~are_of]) if are_of.any() else (self[:0], self)

    def presorted(self) -> PairBatch:
        """Sort stably by at least the first four bytes, which include the group and table.

        That is a sort of integers: ten times as fast as one of keys, which it leaves half the work.
        """
        places = np.arange(len(self), dtype=np.uint64)
        heads = numbers_in(self._keys.astype("S8").view(np.uint8).reshape(-1, 8))
        bits = len(self).bit_length()
        order = np.sort(heads >> bits << bits | places) & (1 << bits) - 1
        return self._in_order(order.astype(np.intp))

    def cut(self, count: int) -> list[PairBatch]:
        """Split into at most ``count`` non-empty parts."""
        count = min(count, len(self))
        cuts = pairwise(len(self) * number // max(count, 1) for number in range(count + 1))
        return [self[begin:end] for begin, end in cuts]

    # These methods require a sorted batch.

    def below(self, key: bytes) -> int:
        """Count the keys below ``key``. Here and in :meth:`up_to`, it may be a key prefix."""
        return int(self._keys.searchsorted(key))

    def up_to(self, key: bytes) -> int:
        count = self.below(key)
        is_there = count < len(self) and self.key(count) == key
        return int(self._keys.searchsorted(key + _MARK, "right")) if is_there else count

    def distinct(self) -> PairBatch:
        """Drop duplicate keys."""
        are_first = np.ones(len(self), bool)
        are_first[1:] = self._keys[1:] != self._keys[:-1]
        return self if are_first.all() else self[are_first]

    def garbage_candidates(self) -> PairBatch:
        """Keep the tombstones and the versions that share a user key, given distinct keys.

        The first and last pair are kept too, since they may share one with another batch.
        """
        if not self:
            return self
        rows, user_sizes = (
            self._matrix,
            np.strings.str_len(self._keys) - len(_MARK) - TIMESTAMP_BYTES,
        )
        is_shared = np.ones(len(self) + 1, bool)
        is_shared[1:-1] = (rows[1:] != rows[:-1]).argmax(axis=1) >= user_sizes[1:]
        return self[is_shared[:-1] | is_shared[1:] | (self._values == b"")]

    def by_prefix(self, size: int) -> Iterator[tuple[bytes, PairBatch]]:
        """Group by the first ``size`` bytes of the key."""
        if not self:
            return
        differs = np.zeros(len(self) - 1, bool)
        for byte in self._matrix[:, :size].T:
            differs |= byte[1:] != byte[:-1]
        changes = np.flatnonzero(differs) + 1
        for begin, end in pairwise((0, *changes.tolist(), len(self))):
            yield self.key(begin)[:size], self[begin:end]


def _column_of(values: list[bytes]) -> Column:
    if values[:1] == [PRESENT] and values.count(PRESENT) == len(values):
        return np.full(len(values), PRESENT)
    return np.fromiter(values, object, len(values))
