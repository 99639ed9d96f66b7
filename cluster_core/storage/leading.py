"""The first pairs of a scan, as engines give them to who reads many."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

__all__ = ["leading"]


def leading(pairs: Iterable[tuple[Any, Any]], size: int) -> tuple[list[bytes], list[bytes]]:
    """Their keys and values, up to the pair with which they have ``size`` bytes."""
    keys: list[bytes] = []
    values: list[bytes] = []
    for key, value in pairs:
        keys.append(key)
        values.append(value)
        size -= len(key) + len(value)
        if size <= 0:
            break
    return keys, values
