"""Text vectors: strings as UTF-8 bytes and offsets, which is the layout of Arrow's kernels.

Unlike in :class:`Strings`, equal strings need not have equal codes, and none is a Python object.
UTF-8 sorts by code point, as Cypher does. A string with a lone surrogate has no UTF-8 form, and is
never in such a vector. Whoever makes one loads Arrow first.
"""

from collections.abc import Sequence
from typing import Any, Final

import numpy as np

from cluster_core.columns.primitives.arrays import Array
from cluster_core.cypher.runtime.vectors import arrow
from cluster_core.cypher.runtime.vectors.flat import Scalar, Vector, joined_nulls
from cluster_core.cypher.semantics.sizes import ITEM_BYTES
from cluster_core.cypher.values import Datum

__all__ = ["TextBuffer", "Texts"]

_CHARACTER_BYTES_MAX: Final = 4
"""One wide character makes Python store all characters of its string in so many bytes."""
_HASHED_BYTES_MAX: Final = 8 << 20


class TextBuffer(Vector):
    """Consecutive strings, at least one: entry ``i`` is ``data[offsets[i] : offsets[i + 1]]``.

    Both arrays are contiguous, of ``int64`` and ``uint8``.
    """

    __slots__ = ("data", "offsets")

    def __init__(self, offsets: Array, data: Array) -> None:
        self.offsets: Final = offsets
        self.data: Final = data

    @classmethod
    def of(cls, texts: Sequence[str], sizes: Array | None = None) -> TextBuffer:
        """Encode ``texts``, whose lengths are ``sizes``. Raises UnicodeEncodeError."""
        if (whole := "".join(texts)).isascii():
            data = whole.encode()
            sizes = np.fromiter(map(len, texts), np.int64, len(texts)) if sizes is None else sizes
        else:
            data = b"".join(encoded := list(map(str.encode, texts)))
            sizes = np.fromiter(map(len, encoded), np.int64, len(texts))
        return cls(_offsets_of(sizes), np.frombuffer(data, np.uint8))

    @classmethod
    def of_arrow(cls, array: Any) -> TextBuffer:
        _, offsets, data = array.buffers()
        ends = np.frombuffer(offsets, np.int64, array.offset + len(array) + 1)[array.offset :]
        return cls(ends - ends[0], np.frombuffer(data, np.uint8)[ends[0] : ends[-1]])

    @classmethod
    def chained(cls, buffers: Sequence[TextBuffer]) -> TextBuffer:
        """Concatenate buffers that have no bytes outside their entries."""
        if len(buffers) == 1:
            return buffers[0]
        sizes = np.concatenate([np.diff(buffer.offsets) for buffer in buffers])
        return cls(_offsets_of(sizes), np.concatenate([buffer.data for buffer in buffers]))

    def as_arrow(self) -> Any:
        return arrow.strings(self.offsets, self.data)

    def __len__(self) -> int:
        return len(self.offsets) - 1

    def sizes(self, entries: Array) -> Array:
        """Return the number of bytes in each of ``entries``."""
        sizes: Array = self.offsets.take(entries + 1) - self.offsets.take(entries)
        return sizes

    def take(self, indexes: Array) -> TextBuffer:
        """It copies the bytes unless the entries are consecutive, so the caller bounds them."""
        if (np.diff(indexes) == 1).all():
            ends = self.offsets[indexes[0] : indexes[-1] + 2]
            return TextBuffer(ends - ends[0], self.data[ends[0] : ends[-1]])
        return self.copied(indexes)

    def copied(self, entries: Array) -> TextBuffer:
        return TextBuffer.of_arrow(arrow.call("take", self.as_arrow(), arrow.integers(entries)))

    def decoded(self, entries: Array) -> list[Datum]:
        if len(entries) >= arrow.ROWS_MIN:
            return self.take(entries).values()
        starts, ends = self.offsets.take(entries).tolist(), self.offsets.take(entries + 1).tolist()
        data = self.data.data
        return [str(data[start:end], "utf-8") for start, end in zip(starts, ends, strict=True)]

    def values(self) -> list[Datum]:
        values: list[Datum] = self.as_arrow().to_pylist()
        return values

    def nulls(self) -> None:
        return None

    @property
    def size_bytes(self) -> int:
        return self.offsets.nbytes + self.data.nbytes


def _offsets_of(sizes: Array) -> Array:
    offsets = np.zeros(len(sizes) + 1, np.int64)
    sizes.cumsum(out=offsets[1:])
    return offsets


class Texts(Vector):
    """Strings, each an entry of ``buffer``. Rows may share one, and that of a null is arbitrary."""

    __slots__ = ("buffer", "entries", "mask")

    def __init__(self, buffer: TextBuffer, entries: Array, mask: Array | None = None) -> None:
        self.buffer: Final = buffer
        self.entries: Final = entries
        self.mask: Final = mask

    def __len__(self) -> int:
        return len(self.entries)

    def take(self, indexes: Array) -> Texts:
        mask = None if self.mask is None else self.mask.take(indexes)
        taken = Texts(self.buffer, self.entries.take(indexes), mask)
        if 2 * len(indexes) >= len(self.buffer):
            return taken
        entries, places = taken.used()  # a few rows must not keep all strings alive
        buffer = self.buffer.copied(entries) if len(entries) else TextBuffer.of([""])
        return Texts(buffer, places, mask)

    def used(self) -> tuple[Array, Array]:
        """Return the entries in use, ascending, and each row's index among them."""
        entries = self.entries
        if (entries[1:] > entries[:-1]).all():
            return entries, np.arange(len(entries))
        if len(self.buffer) > 8 * len(entries):
            return np.unique(entries, return_inverse=True)
        is_used = np.zeros(len(self.buffer), np.bool_)
        is_used[entries] = True
        return is_used.nonzero()[0], (is_used.cumsum() - 1).take(entries)

    def values(self) -> list[Datum]:
        entries, places = self.used()
        texts = [*self.buffer.decoded(entries), None]
        places = places if self.mask is None else np.where(self.mask, -1, places)
        return list(map(texts.__getitem__, places.tolist()))

    def nulls(self) -> Array | None:
        return self.mask

    def key_columns(self) -> list[Array]:
        """Equal strings get equal keys too, unless hashing them would take long."""
        keys = self.entries
        if len(self) >= arrow.ROWS_MIN:
            entries, places = self.used()
            if self.buffer.sizes(entries).sum() <= _HASHED_BYTES_MAX:
                encoded = arrow.call("dictionary_encode", self.buffer.take(entries).as_arrow())
                keys = arrow.numbers_in(encoded.indices).take(places)
        return [keys if self.mask is None else np.where(self.mask, -1, keys)]

    def ranks(self) -> Array:
        """Return integers that compare as the strings do. That of a null is arbitrary."""
        entries, places = self.used()
        ranks = arrow.call("rank", self.buffer.take(entries).as_arrow(), tiebreaker="dense")
        return arrow.numbers_in(ranks).take(places)

    def joined(self, vectors: Sequence[Vector]) -> Texts | None:
        parts = [part for vector in vectors if (part := _as_texts(vector)) is not None]
        if len(parts) < len(vectors):
            return None
        buffers = list(dict.fromkeys(part.buffer for part in parts))
        firsts = dict(zip(buffers, np.cumsum([0, *map(len, buffers)]).tolist(), strict=False))
        entries = [part.entries + firsts[part.buffer] for part in parts]
        return Texts(TextBuffer.chained(buffers), np.concatenate(entries), joined_nulls(vectors))

    def children(self) -> Sequence[Vector]:
        return (self.buffer,)

    def weight_max(self, depth: int = 0) -> float:
        longest = int(self.buffer.sizes(self.entries).max(initial=0))
        return ITEM_BYTES + _CHARACTER_BYTES_MAX * longest


def _as_texts(vector: Vector) -> Texts | None:
    """Convert a constant string, or the constant null without its mask."""
    if type(vector) is Scalar and (vector.value is None or type(vector.value) is str):
        try:
            return Texts(TextBuffer.of([vector.value or ""]), np.zeros(len(vector), np.int64))
        except UnicodeEncodeError:
            return None
    return vector if type(vector) is Texts else None
