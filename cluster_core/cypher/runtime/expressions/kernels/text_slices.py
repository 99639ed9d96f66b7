"""The frame of the text kernels: converts their operands, and runs them in slices.

A call of Arrow can neither yield nor count what it allocates. So it gets a slice of bounded bytes,
and the most that it can make of them is counted first. Strings that rows share are computed once.
"""

from collections.abc import Awaitable, Callable, Sequence
from functools import reduce
from itertools import repeat
from types import NoneType
from typing import Any, Final

import numpy as np

from cluster_core.columns.primitives.arrays import Array, cuts
from cluster_core.columns.primitives.dense_ids import DenseIds
from cluster_core.cypher.runtime.context import BATCH, BatchTooLong, ExecutionContext
from cluster_core.cypher.runtime.expressions.kernels.operands import either
from cluster_core.cypher.runtime.vectors import (
    Objects,
    Repeated,
    Scalar,
    Strings,
    TextBuffer,
    Texts,
    Vector,
    arrow,
    concatenated,
)
from cluster_core.cypher.values import Datum

__all__ = [
    "SLICE_BYTES",
    "TEXT_BYTES_MAX",
    "Declined",
    "TextCall",
    "constant_text",
    "is_text",
    "making",
    "text_kernel",
    "texts_of",
]

SLICE_BYTES: Final = 256 << 10
"""The slowest kernels take about 2 ms for so much."""
TEXT_BYTES_MAX: Final = 16 << 10
"""Longer strings are left to the closures, which check the limit on the size of a value."""

_CONSTANT_CHARACTERS_MAX: Final = 1_000
_ROW_BYTES: Final = 16
"""An offset and an index."""
_BYTES_PER_WORK: Final = 256
_CALL_WORK: Final = 30
_ENCODED_AT_A_TIME: Final = 2_048
_CHARACTER_BYTES_MAX: Final = 4
_MEMORY_SHARE: Final = 8
"""A long batch may take one in so many bytes of the statement's memory for one kernel."""


class Declined(Exception):
    """The operands must be evaluated value by value."""


def is_text(vector: Vector) -> bool:
    """Return True if there are strings, and otherwise only nulls."""
    if type(vector) in (Scalar, Objects, Repeated):
        return set(map(type, vector.objects())) - {NoneType} == {str}
    return type(vector) in (Strings, Texts)


def constant_text(vector: Vector) -> str:
    """Return a short constant string, or else decline."""
    if type(vector) is not Scalar or type(text := vector.value) is not str:
        raise Declined
    if len(text) > _CONSTANT_CHARACTERS_MAX:
        raise Declined
    text.encode()  # declines a lone surrogate
    return text


def texts_of(array: Any) -> Texts:
    """Wrap an array of Arrow."""
    return Texts(TextBuffer.of_arrow(array), np.arange(len(array)))


def making(name: str, **options: Any) -> Callable[[TextBuffer], Vector]:
    """Return a computation by one of Arrow's functions that gives strings."""
    return lambda texts: texts_of(arrow.call(name, texts.as_arrow(), **options))


def text_kernel(body: Callable[..., Awaitable[Vector]]) -> Callable[..., Awaitable[Vector | None]]:
    """Make a kernel of ``body(call, *operands)``, which may raise :class:`Declined`."""

    async def kernel(run: ExecutionContext, *operands: Vector) -> Vector | None:
        if len(operands[0]) < arrow.ROWS_MIN:
            return None
        call = TextCall(run, is_divisible=len(operands[0]) > BATCH)
        try:
            result = await body(call, *operands)
        except Declined, UnicodeEncodeError:
            return None
        finally:
            call.close()
        run.take(passing=_size_of(result))
        return result

    return kernel


def _size_of(vector: Vector) -> int:
    return vector.size_bytes + sum(map(_size_of, vector.children()))


def _dictionary_of(strings: Strings) -> tuple[Array, list[Datum]]:
    """Return each row's index into a list of strings, which are hardly more than the rows."""
    low, high = int(strings.codes.min()), int(strings.codes.max())
    if high - low < len(strings) + len(strings) // 8:
        return strings.codes - low, strings.dictionary[low : high + 1]
    entries, firsts = DenseIds().assign(strings.codes)
    return entries, strings.with_codes(strings.codes.take(firsts)).values()


class TextCall:
    """One application of a kernel, and its memory until :meth:`close`.

    With ``is_divisible``, the caller can repeat it for shorter batches.
    """

    def __init__(self, run: ExecutionContext, *, is_divisible: bool) -> None:
        self.run: Final = run
        self._is_divisible = is_divisible
        self._bytes = 0

    def reserve(self, size_bytes: int) -> None:
        """Count memory, or give way if it is scarce: a closure may need less."""
        run, limit = self.run, self.run.limits.cypher_memory_bytes_max
        is_scarce = run.kept_bytes + run.passing_bytes + size_bytes > limit // 2
        if self._is_divisible and (is_scarce or self._bytes + size_bytes > limit // _MEMORY_SHARE):
            raise BatchTooLong
        if is_scarce:
            raise Declined
        self._bytes += size_bytes
        run.take(passing=size_bytes)

    def _release(self, size_bytes: int) -> None:
        self._bytes -= size_bytes
        self.run.passing_bytes -= size_bytes

    def close(self) -> None:
        self._release(self._bytes)

    async def texts(self, vector: Vector) -> Texts:
        """Convert a vector that :func:`is_text`. Raises UnicodeEncodeError."""
        await arrow.load()
        if type(vector) is Texts:
            return vector
        if type(vector) is Strings:
            entries, items = _dictionary_of(vector)
        else:
            items = vector.objects()
            entries = (
                vector.indexes if type(vector) is Repeated else np.arange(len(vector)) % len(items)
            )
        if all(items):
            return Texts(await self._encoded(items), entries)
        return Texts(await self._encoded([item or "" for item in items]), entries, vector.nulls())

    async def _encoded(self, texts: list[Datum]) -> TextBuffer:
        buffers = []
        for begin in range(0, len(texts), _ENCODED_AT_A_TIME):
            some = texts[begin : begin + _ENCODED_AT_A_TIME]
            sizes = np.fromiter(map(len, some), np.int64, len(some))
            if sizes.max() * _CHARACTER_BYTES_MAX > TEXT_BYTES_MAX:
                raise Declined
            self.reserve(most := _CHARACTER_BYTES_MAX * int(sizes.sum()) + _ROW_BYTES * len(some))
            buffers.append(buffer := TextBuffer.of(some, sizes))
            self._release(most - 2 * buffer.size_bytes)  # chaining copies it
            await self.run.spend(len(some) // 8 + buffer.size_bytes // (4 * _BYTES_PER_WORK))
        return TextBuffer.chained(buffers)

    async def mapped(
        self,
        vectors: Sequence[Vector],
        compute: Callable[..., Vector],
        *,
        growth: int = 1,
        slice_bytes: int = SLICE_BYTES,
    ) -> Vector:
        """Apply ``compute`` to a :class:`TextBuffer` for each vector. A null in any gives null.

        It allocates at most ``growth`` times the bytes of its arguments.
        """
        if not all(map(is_text, vectors)):
            raise Declined
        operands = [await self.texts(vector) for vector in vectors]
        mask = reduce(either, [operand.mask for operand in operands])
        if mask is not None and mask.all():
            return Scalar(None, len(mask))
        entries = [it.entries if mask is None else it.entries[~mask] for it in operands]
        places = np.arange(len(entries[0]))
        varying = [index for index, vector in enumerate(vectors) if type(vector) is not Scalar]
        if len(varying) == 1:
            (index,) = varying
            used, places = Texts(operands[index].buffer, entries[index]).used()
            entries = [np.zeros_like(used)] * len(entries)
            entries[index] = used
        columns = [(it.buffer, chosen) for it, chosen in zip(operands, entries, strict=True)]
        results = await self._sliced(columns, compute, growth, slice_bytes)
        if mask is not None:
            results.append(Scalar(None, 1))
            present, places = places, np.full(len(mask), len(entries[0]))
            places[~mask] = present
        return concatenated(results).take(places)

    async def _sliced(
        self,
        columns: list[tuple[TextBuffer, Array]],
        compute: Callable[..., Vector],
        growth: int,
        slice_bytes: int,
    ) -> list[Vector]:
        sizes = np.sum([buffer.sizes(entries) for buffer, entries in columns], axis=0)
        if sizes.max() > min(TEXT_BYTES_MAX, slice_bytes):
            raise Declined
        sizes += _ROW_BYTES
        results = []
        for cut in cuts(sizes, repeat(slice_bytes)):
            size = int(sizes[cut].sum())
            self.reserve(most := (1 + growth) * size)
            results.append(compute(*(buffer.take(entries[cut]) for buffer, entries in columns)))
            self._release(most)
            self.reserve(2 * _size_of(results[-1]))  # concatenating copies it
            await self.run.spend(_CALL_WORK + size * SLICE_BYTES // slice_bytes // _BYTES_PER_WORK)
        return results
