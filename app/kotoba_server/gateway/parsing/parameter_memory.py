"""Memory accounting of Cypher requests: their bytes on the wire and their decoded parameters.

A request is charged as it arrives and as it is decoded, until its statement ends.
"""

import re
from typing import Final, NamedTuple, Protocol

from cluster_core.common.resources.memory import Ceiling, MemoryBudget, Reservation
from cluster_core.common.resources.tenants import Owner
from cluster_core.errors import TooLarge

__all__ = [
    "SPLIT_ADVICE",
    "UNCLAIMED_BYTES",
    "AddMemory",
    "Allocation",
    "ParameterMemory",
    "TextSize",
]

UNCLAIMED_BYTES: Final = 64 << 10
"""A request up to this size is outside the budget."""
SPLIT_ADVICE: Final = "Send the rows in several statements"

_WIDTHS: Final = bytes([1] * 0x80 + [0] * 0x40 + [1] * 4 + [2] * 0x2C + [4] * 0x10)
"""By the first byte of a character in UTF-8: its bytes in a ``str``. 0 for a continuation byte."""
_ESCAPED_WIDTHS: Final = ((4, re.compile(rb"\\u[dD][89abAB]")), (2, re.compile(rb"\\u(?!00)")))


class ParameterMemory(NamedTuple):
    """The share of a server's memory that HTTP and Bolt use for parameters."""

    budget: MemoryBudget
    ceiling: Ceiling


class AddMemory(Protocol):
    """:meth:`Allocation.add`, as a decoder takes it."""

    def __call__(self, size: int, scratch: int = 0, /) -> None: ...


class Allocation:
    """The memory of one request."""

    __slots__ = ("_memory", "_size", "owner", "reservation")

    def __init__(self, memory: ParameterMemory) -> None:
        self.owner: Owner | None = None
        """By default, that of the running task."""
        self._memory = memory
        self._size = 0
        self.reservation: Reservation | None = None

    def add(self, size: int, scratch: int = 0, /) -> None:
        """``scratch`` more bytes are needed only in this turn, and are exempt from the ceiling."""
        if self._size + size > UNCLAIMED_BYTES:
            self.resize(self._size + size)
        else:
            self._size += size
        if scratch > UNCLAIMED_BYTES:
            reservation = self._memory.budget.reserve("parameters")
            reservation.owner = self.owner or reservation.owner
            reservation.resize(scratch)
            reservation.release()

    def resize(self, size: int) -> None:
        """Raises TooLarge if ``size`` can never fit, and Overloaded if it does not fit now."""
        if size > UNCLAIMED_BYTES:
            budget, ceiling = self._memory
            if size > (limit := ceiling.bytes_max):
                detail = f"The request needs more than {limit} bytes of memory. {SPLIT_ADVICE}"
                raise TooLarge.beyond(ceiling.name, limit, detail)
            if self.reservation is None:
                self.reservation = budget.reserve("parameters", ceiling=ceiling)
            self.reservation.owner = self.owner or self.reservation.owner
            self.reservation.resize(size)
        elif self.reservation is not None:
            self.reservation.release()
        self._size = size

    def hand_over(self) -> Allocation:
        """Move everything to a new allocation, and return that."""
        other = Allocation(self._memory)
        other._size, other.reservation = self._size, self.reservation
        self._size, self.reservation = 0, None
        return other

    def close(self) -> None:
        """Release everything. The allocation may be used again."""
        self._size = 0
        if self.reservation is not None:
            self.reservation.release()


class TextSize:
    """Predicts the memory of a long string from pieces of its encoding, before it is decoded.

    CPython stores all characters at the width of the widest, so one emoji quadruples a string.
    """

    def __init__(self) -> None:
        self._characters = 0
        self._width = 1
        self._is_ascii = True
        self._encoded_bytes = 0
        self._has_escapes = False

    @property
    def size_bytes(self) -> int:
        return self._characters * self._width

    @property
    def scratch_bytes(self) -> int:
        """The decoder's copies: one without escapes, and one from before it had to widen."""
        narrower = 0 if self._is_ascii else self._characters * max(1, self._width // 2)
        return narrower + self._encoded_bytes * self._has_escapes

    def add_utf8(self, piece: bytes) -> None:
        self._encoded_bytes += len(piece)
        self._characters += len(piece)
        if not piece.isascii():
            widths = piece.translate(_WIDTHS)
            self._characters -= widths.count(0)
            self._widen(4 if 4 in widths else 2 if 2 in widths else 1)

    def add_json(self, piece: bytes) -> None:
        """``piece`` is part of a JSON string, with escaped backslashes overwritten."""
        self.add_utf8(piece)
        if b"\\" in piece:
            self._has_escapes = True
            escapes = piece.count(b"\\u")
            self._characters -= piece.count(b"\\") + 4 * escapes
            if escapes:
                self._widen(next((it for it, sign in _ESCAPED_WIDTHS if sign.search(piece)), 1))

    def _widen(self, width: int) -> None:
        self._width, self._is_ascii = max(self._width, width), False
