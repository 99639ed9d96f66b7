"""Memory budget for Cypher requests: their bytes on the wire and their decoded parameters.

A request claims memory as it arrives and as it is decoded, and holds it until its statement ends.
It never waits for memory, because requests that each hold a part would wait for each other.
"""

from __future__ import annotations

from copy import copy
from typing import Final

from cluster_core.errors import Overloaded, TooLarge

__all__ = ["SPLIT_ADVICE", "Claim", "ParameterMemory"]

UNCLAIMED_BYTES: Final = 1 << 20
"""A request up to this size is outside the budget, so that large ones cannot crowd it out."""
SPLIT_ADVICE: Final = "Send the rows in several statements"
_SETTING: Final = "cypher_parameter_bytes_max"


class ParameterMemory:
    """The budget that HTTP and Bolt share on one server."""

    def __init__(self, bytes_max: int) -> None:
        self.bytes_max: Final = bytes_max
        self.claimed_bytes = 0


class Claim:
    """The memory of one request."""

    __slots__ = ("_claimed", "_memory", "_size")

    def __init__(self, memory: ParameterMemory) -> None:
        self._memory = memory
        self._size = self._claimed = 0

    def add(self, size: int) -> None:
        self.resize(self._size + size)

    def resize(self, size: int) -> None:
        """Raises TooLarge if ``size`` can never fit, and Overloaded if it does not fit now."""
        memory, limit = self._memory, self._memory.bytes_max
        if size > limit:
            detail = f"The request needs more than {limit} bytes of memory. {SPLIT_ADVICE}"
            raise TooLarge.beyond(_SETTING, limit, detail)
        claimed = size if size > UNCLAIMED_BYTES else 0
        total = memory.claimed_bytes - self._claimed + claimed
        if total > limit:
            detail = f"Other large requests use this server's memory for parameters ({_SETTING})"
            raise Overloaded(f"{detail}. Try again", limit=limit, name=_SETTING)
        memory.claimed_bytes, self._size, self._claimed = total, size, claimed

    def hand_over(self) -> Claim:
        """Move everything to a new claim, and return that."""
        other = copy(self)
        self._size = self._claimed = 0
        return other

    def close(self) -> None:
        """Release everything. The claim may be used again."""
        self.resize(0)
