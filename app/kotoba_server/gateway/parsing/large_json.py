"""Incremental JSON parser for bodies that are too large to parse in one turn of the event loop.

A C parser holds the GIL, so a thread would not help. Instead an array or object is cut into *runs*
of whole items that fit in a window, and each run is parsed in one call. A vectorized scan of the
brackets and commas outside strings finds the cuts. An item that is longer than the window is
entered, and cut in the same way.
"""

import re
from codecs import BOM_UTF8
from itertools import chain
from typing import Any, Final

import msgspec
import numpy as np

from cluster_core.common.scheduling.time_slice import TimeSlice
from cluster_core.errors import InvalidRequest
from kotoba_server.gateway.parsing.json_checks import refuse_repeated_keys, without_escapes
from kotoba_server.gateway.parsing.parameter_memory import AddMemory, TextSize
from kotoba_server.gateway.problems import invalid

__all__ = ["parse_object"]

WINDOW_BYTES: Final = 128 << 10
"""A run of this size takes 1 to 10 ms."""
_DEPTH_MAX: Final = 128
"""Bounds the recursion. Callers have lower limits, with errors that name the value."""
_ITEM_BYTES: Final = 32
_ESCAPE_BYTES: Final = len(r"\u0000")

_BRACKETS: Final = {b"[": b"]", b"{": b"}"}
_IS_STRUCTURAL: Final = bytes(byte in b'"[]{},:' for byte in range(256))
_DEPTH_CHANGE: Final = np.array([(byte in b"[{") - (byte in b"]}") for byte in range(256)])
_TEXT: Final = re.compile(rb"[^ \t\r\n]")
_LITERAL: Final = re.compile(rb"[\w.+-]{1,1024}")


async def parse_object(
    body: bytes, time_slice: TimeSlice, claim: AddMemory, *, is_lenient: bool = False
) -> dict[str, Any]:
    """Parse a JSON object. Raises InvalidRequest, also for a duplicate key.

    ``claim`` is called with the memory that each run has taken, or that a long string is about to
    take. It may raise. With ``is_lenient``, a byte order mark is skipped, and the last of
    duplicate keys wins.
    """
    parser = _Parser(body, time_slice, claim, is_lenient=is_lenient)
    if await parser.peek() != b"{":
        raise invalid("body", "must be a JSON object")
    document: dict[str, Any] = await parser.value(0)
    if await parser.peek():
        raise parser.malformed("trailing characters")
    return document


class _Parser:
    def __init__(
        self, body: bytes, time_slice: TimeSlice, claim: AddMemory, *, is_lenient: bool
    ) -> None:
        self._body = body
        self._at = len(BOM_UTF8) if is_lenient and body.startswith(BOM_UTF8) else 0
        self._is_lenient = is_lenient
        self._time_slice = time_slice
        self._claim = claim

    def malformed(self, why: str) -> InvalidRequest:
        return invalid("body", f"is not valid JSON from byte {self._at} on: {why}")

    async def peek(self) -> bytes:
        """Skip whitespace, and return the next byte; nothing at the end."""
        while self._at < len(self._body):
            if found := _TEXT.search(self._body, self._at, self._at + WINDOW_BYTES):
                self._at = found.start()
                return found[0]
            self._at += WINDOW_BYTES
            await self._time_slice.yield_now()
        return b""

    async def value(self, depth: int) -> Any:
        first = await self.peek()
        if first in _BRACKETS:
            return await self._container(first, depth + 1)
        text = TextSize()
        if first == b'"':
            end = await self._string_end(text)
            self._claim(text.size_bytes, text.scratch_bytes)
        elif literal := _LITERAL.match(self._body, self._at):
            end = literal.end()
        else:
            raise self.malformed("expected a value")
        scalar = self._decode(memoryview(self._body)[self._at : end])
        self._claim(scalar.__sizeof__() - text.size_bytes)
        self._at = end
        return scalar

    async def _container(self, opening: bytes, depth: int) -> Any:
        _require_shallow(depth)
        closing = _BRACKETS[opening]
        whole: Any = [] if opening == b"[" else {}
        self._at += 1
        if await self.peek() == closing:
            self._at += 1
            return whole
        while True:
            await self._time_slice.yield_now()
            items = self._run(opening) or await self._long_item(opening, depth)
            if opening == b"[":
                whole += items
            elif not self._is_lenient and (repeated := whole.keys() & items.keys()):
                raise invalid("body", f"the key {min(repeated)!r:.100} appears twice in one object")
            else:
                whole |= items
            if await self._expect(b",", closing) == closing:
                return whole

    def _run(self, opening: bytes) -> Any:
        """Parse the items that end within the window, if there are any."""
        window = self._body[self._at : self._at + WINDOW_BYTES]
        length, colons = _whole_items(window)
        text = opening + window[:length] + _BRACKETS[opening]
        items = self._decode(text)
        size, keys = _measure(items)
        if not self._is_lenient:
            refuse_repeated_keys(text, keys, colons)
        self._claim(size)
        self._at += length
        return items

    async def _long_item(self, opening: bytes, depth: int) -> Any:
        if opening == b"[":
            return [await self.value(depth)]
        if await self.peek() != b'"':
            raise self.malformed("expected a key")
        key = await self.value(depth)
        await self._expect(b":")
        return {key: await self.value(depth)}

    async def _expect(self, *allowed: bytes) -> bytes:
        found = await self.peek()
        if found not in allowed:
            raise self.malformed(f"expected {b' or '.join(allowed).decode()}")
        self._at += 1
        return found

    async def _string_end(self, text: TextSize) -> int:
        """Return the end of the string that starts here, and measure it in ``text``."""
        at = self._at + 1
        while window := without_escapes(self._body[at : at + WINDOW_BYTES]):
            if (quote := window.find(b'"')) >= 0:
                text.add_json(window[:quote])
                return at + quote + 1
            # An escape that the window cuts is left to the next, so that it is measured whole.
            cut = window.find(b"\\", max(1, len(window) - _ESCAPE_BYTES))
            text.add_json(window := window[:cut] if cut > 0 else window)
            at += len(window) + window.endswith(b"\\")
            await self._time_slice.yield_now()
        raise self.malformed("a string does not end")

    def _decode(self, text: bytes | memoryview) -> Any:
        try:
            return msgspec.json.decode(text)
        except (msgspec.DecodeError, UnicodeDecodeError) as error:
            raise self.malformed(str(error)) from None


def _require_shallow(depth: int) -> None:
    if depth > _DEPTH_MAX:
        raise invalid("body", f"is nested more than {_DEPTH_MAX} deep")


def _whole_items(window: bytes) -> tuple[int, int]:
    """Return the length of the whole items that ``window`` starts with, and the keys in them."""
    text = without_escapes(window)
    places = np.flatnonzero(np.frombuffer(text.translate(_IS_STRUCTURAL), np.bool_))
    marks = np.frombuffer(text, np.uint8)[places]
    marks[np.logical_xor.accumulate(marks == ord('"'))] = 0  # these are inside strings
    depths = _DEPTH_CHANGE[marks].cumsum()
    _require_shallow(int(depths.max(initial=0)))
    ends = np.flatnonzero(depths < 0)[:1]
    if not len(ends):
        ends = np.flatnonzero((depths == 0) & (marks == ord(",")))
    if not len(ends):
        return 0, 0
    return int(places[ends[-1]]), int(np.count_nonzero(marks[: ends[-1]] == ord(":")))


def _measure(document: Any) -> tuple[int, int]:
    """Return the approximate memory of ``document`` and its number of keys, level by level."""
    size = key_count = 0
    level = [document]
    while level:
        kinds = set(map(type, level))
        texts, lists, maps = (
            list(filter(kind.__instancecheck__, level)) if kind in kinds else []
            for kind in (str, list, dict)
        )
        keys = list(chain.from_iterable(maps))
        key_count += len(keys)
        texts += dict(zip(map(id, keys), keys, strict=True)).values()  # rows share their keys
        size += _ITEM_BYTES * (len(level) + 2 * len(lists))
        size += sum(map(str.__sizeof__, texts)) + sum(map(dict.__sizeof__, maps))
        level = list(chain(*lists, *map(dict.values, maps)))
    return size, key_count
