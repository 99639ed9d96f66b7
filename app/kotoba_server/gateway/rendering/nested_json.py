"""Incremental serializer for nested values of any depth and length."""

from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Any, Final

import orjson

from cluster_core.errors import TooLarge

__all__ = [
    "BYTES_PER_TURN",
    "VALUES_PER_TURN",
    "Write",
    "check_size",
    "json_list",
    "json_map",
    "separated",
    "write_nested",
]

VALUES_PER_TURN: Final = 4_000
"""A value takes about 1 µs."""
BYTES_PER_TURN: Final = 128 << 10
"""Bounds a time slice of graph nodes, which take ten times as long as plain values."""

Write = Callable[[Any, bytearray], Iterator[Any] | None]
"""Writes a scalar, or starts a container and returns an iterator over its items."""


def write_nested(
    values: Iterator[Any], out: bytearray, write: Write, bytes_max: int
) -> Iterator[None]:
    """Append ``values`` to ``out``, yielding after each time slice. Raises TooLarge."""
    stack = [values]
    left, pause_at = VALUES_PER_TURN, len(out) + BYTES_PER_TURN
    while stack:
        for value in stack[-1]:
            left -= 1
            if not left or len(out) > pause_at:
                check_size(len(out), bytes_max)
                yield
                left, pause_at = VALUES_PER_TURN, len(out) + BYTES_PER_TURN
            inner = write(value, out)
            if inner is not None:
                stack.append(inner)
                break
        else:
            stack.pop()


def json_list(items: Iterable[Any], out: bytearray) -> Iterator[Any]:
    out += b"["
    yield from separated(items, out, b",")
    out += b"]"


def separated(items: Iterable[Any], out: bytearray, separator: bytes) -> Iterator[Any]:
    before = b""
    for item in items:
        out += before
        before = separator
        yield item


def json_map(entries: Mapping[str, Any], out: bytearray) -> Iterator[Any]:
    out += b"{"
    separator = b""
    for key, item in entries.items():
        out += b"%b%b:" % (separator, orjson.dumps(key))
        separator = b","
        yield item
    out += b"}"


def check_size(size: int, bytes_max: int) -> None:
    """Raise TooLarge if a response of ``size`` bytes is not allowed."""
    if size > bytes_max:
        detail = f"The response exceeds {bytes_max} bytes. Return less data, or stream a read"
        raise TooLarge.beyond("cypher_response_bytes_max", bytes_max, detail)
