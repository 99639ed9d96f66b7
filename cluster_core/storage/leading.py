"""Size-bounded prefix of a scan, shared by the engines' bulk ``read``."""

from collections.abc import Iterable
from typing import Any

__all__ = ["leading"]


def leading(pairs: Iterable[tuple[Any, Any]], size: int) -> tuple[list[bytes], list[bytes]]:
    """The keys and values of ``pairs``, through the pair that reaches ``size`` bytes."""
    keys: list[bytes] = []
    values: list[bytes] = []
    for key, value in pairs:
        keys.append(key)
        values.append(value)
        size -= len(key) + len(value)
        if size <= 0:
            break
    return keys, values
