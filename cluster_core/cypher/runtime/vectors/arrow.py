"""Access to Arrow's compute functions, which the runtime uses for strings only.

Importing pyarrow takes 150 ms and 30 MB, so that happens in a thread, when a statement first has
many strings. Arrays are built from buffers and read as buffers, because pyarrow's conversions from
Python and to numpy would import pandas too. They contain no nulls: vectors keep their own masks.
"""

import asyncio
from functools import cache
from typing import Any, Final

import numpy as np

from cluster_core.columns.primitives.arrays import Array

__all__ = [
    "ROWS_MIN",
    "call",
    "cast",
    "integers",
    "library",
    "load",
    "numbers_in",
    "strings",
]

ROWS_MIN: Final = 256
"""Fewer strings are not worth the fixed cost of converting them and calling Arrow."""


@cache
def library() -> Any:
    """Return the module ``pyarrow``. On the event loop, :func:`load` must come first."""
    import pyarrow.compute

    return pyarrow


async def load() -> None:
    if not library.cache_info().currsize:
        await asyncio.to_thread(library)


def call(name: str, *arguments: Any, **options: Any) -> Any:
    """Call a compute function. It uses ``malloc``, since Arrow's own pool keeps what is freed."""
    pa = library()
    return getattr(pa.compute, name)(*arguments, **options, memory_pool=pa.system_memory_pool())


def cast(array: Any, type_name: str) -> Any:
    return call("cast", array, library().type_for_alias(type_name))


def strings(offsets: Array, data: Array) -> Any:
    """Wrap UTF-8 bytes and their 64-bit offsets, without copying them."""
    pa = library()
    buffers = [None, pa.py_buffer(offsets), pa.py_buffer(data)]
    return pa.Array.from_buffers(pa.large_string(), len(offsets) - 1, buffers)


def integers(data: Array) -> Any:
    pa = library()
    buffer = pa.py_buffer(np.ascontiguousarray(data, np.int64))
    return pa.Array.from_buffers(pa.int64(), len(data), [None, buffer])


def numbers_in(array: Any) -> Array:
    """Return an array of booleans or floats as such, and any integers as 64-bit ones."""
    kind = str(array.type)
    if kind == "bool":
        bits = np.unpackbits(np.frombuffer(array.buffers()[1], np.uint8), bitorder="little")
        return bits[array.offset : array.offset + len(array)].view(np.bool_)
    data: Array = np.frombuffer(array.buffers()[1], kind, array.offset + len(array))[array.offset :]
    return data if kind == "double" else data.astype(np.int64, copy=False)
