"""Key-value batches that are sorted, split and sent without a Python object per key.

The keys form one array of fixed-width strings, each followed by a marker and zero padding. No key
is a prefix of another (``storage/mvcc.py``), so padding does not change their order.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from itertools import pairwise
from typing import Annotated, Final

import msgspec
from msgspec import Meta

from cluster_core.graph.indexes.derived import Pair
from cluster_core.jobs.ingest.byte_matrix import Column, Matrix, np, side_by_side, strings_in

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
        return cls(keys, _objects([value for _, value in pairs]))

    @classmethod
    def of_fields(cls, *fields: Matrix | bytes, values: list[bytes]) -> PairBatch:
        """Build a batch whose keys are the concatenated ``fields``."""
        keys = side_by_side(*fields, _MARK)
        assert len(keys) == len(values)
        return cls(keys.view(f"S{keys.shape[1]}")[:, 0], _objects(values))

    @classmethod
    def merged(cls, some: Sequence[PairBatch]) -> PairBatch:
        """Merge into one sorted batch, keeping duplicates. Fastest if each input is sorted."""
        keys = np.concatenate([one._keys for one in some])
        values = np.concatenate([one._values for one in some])
        return cls(keys, values)[keys.argsort(kind="stable")]

    @classmethod
    def decode(cls, encoded: bytes) -> PairBatch:
        """Raises ValueError or a msgspec error."""
        width, keys, values = _decode(encoded)
        if not values or len(keys) != width * len(values):
            raise ValueError("malformed key-value batch")
        return cls(np.frombuffer(keys, f"S{width}"), _objects(values))

    def encode(self) -> bytes:
        return _encode((self._keys.itemsize, self._keys.tobytes(), self._values.tolist()))

    def __len__(self) -> int:
        return len(self._keys)

    def __getitem__(self, which: slice | Column) -> PairBatch:
        return PairBatch(self._keys[which], self._values[which])

    def __iter__(self) -> Iterator[Pair]:
        rows = self.narrowed()._matrix
        if rows[:, -1].all():  # all keys have one length, as is usual
            keys = strings_in(rows[:, :-1])
        else:
            keys = [key[:-1] for key in self._keys.tolist()]
        return zip(keys, self._values.tolist(), strict=True)

    @property
    def _matrix(self) -> Matrix:
        return self._keys.view(np.uint8).reshape(-1, self._keys.itemsize)

    @property
    def size(self) -> int:
        """The size of keys and values in bytes."""
        keys = int(np.strings.str_len(self._keys).sum()) - len(self) * len(_MARK)
        return keys + sum(map(len, self._values.tolist()))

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
        are_of = np.isin(self._matrix[:, 2:3].ravel(), list(tables))
        return (self[are_of], self[~are_of]) if are_of.any() else (self[:0], self)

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

    def by_prefix(self, size: int) -> Iterator[tuple[bytes, PairBatch]]:
        """Group by the first ``size`` bytes of the key."""
        if not self:
            return
        prefixes = self._keys.astype(f"S{size}")
        changes = np.flatnonzero(prefixes[1:] != prefixes[:-1]) + 1
        for begin, end in pairwise((0, *changes.tolist(), len(self))):
            yield self.key(begin)[:size], self[begin:end]


def _objects(values: list[bytes]) -> Column:
    return np.fromiter(values, object, len(values))
