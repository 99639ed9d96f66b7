"""Parses a large JSON document in slices, and yields to the event loop between them.

The decoder finds the members of an array or object much faster than it builds them. Small members
are then parsed in runs, and large ones are divided again.
"""

from collections.abc import Iterable, Iterator
from contextlib import suppress
from typing import Final

import msgspec
from msgspec import Raw

from cluster_core.cypher.functions.apoc.json_parser import parse_json
from cluster_core.cypher.procedures.signatures import Invocation
from cluster_core.cypher.semantics.sizes import ITEM_BYTES, require_room, weight
from cluster_core.cypher.values import Datum

__all__ = ["SlicedParser"]

_SLICE_BYTES: Final = 64 << 10
_LEVELS_MAX: Final = 16
_MEMBER_BYTES: Final = 64
_MEMBERS: Final = msgspec.json.Decoder(dict[str, Raw] | list[Raw])


class SlicedParser:
    """Counts the values that it builds as memory of ``call``, until :meth:`release`."""

    def __init__(self, call: Invocation) -> None:
        self._call = call
        self._kept_bytes = 0

    async def parse(self, text: str, level: int = 0) -> Datum:
        """Raises CypherError and TooLarge. Only standard JSON can be divided."""
        members = None if self.is_whole(text) or level >= _LEVELS_MAX else self._members(text)
        if members is None:
            value = parse_json(self._call.meter, text)
            require_room((size := weight(value)) - ITEM_BYTES)
            self._keep(size)
            await self._call.spend(10 + size // 64)
            return value
        self._keep(borrowed := len(text) + _MEMBER_BYTES * len(members))
        await self._call.spend(len(text) // 256)
        values: list[Datum] = []
        for run in _runs(members.values() if isinstance(members, dict) else members):
            joined = b",".join(run).decode()
            if len(run) == 1:
                values.append(await self.parse(joined, level + 1))
            else:
                values += await self.parse(f"[{joined}]", _LEVELS_MAX)
        if isinstance(members, dict):  # What was borrowed now stands for the keys.
            return dict(zip(members, values, strict=True))
        self._keep(-borrowed)
        return values

    def is_whole(self, text: str) -> bool:
        """Return True if ``text`` is parsed as one value, and so has the size limit of one."""
        return len(text) <= _SLICE_BYTES

    def release(self) -> None:
        self._keep(-self._kept_bytes)

    def _members(self, text: str) -> dict[str, Raw] | list[Raw] | None:
        members = None
        self._keep(bound := _MEMBER_BYTES * text.count(","))
        with suppress(msgspec.DecodeError, RecursionError):
            members = _MEMBERS.decode(text)
        self._keep(-bound)
        return members

    def _keep(self, size_bytes: int) -> None:
        self._kept_bytes += size_bytes
        self._call.keep(size_bytes)


def _runs(members: Iterable[Raw]) -> Iterator[list[Raw]]:
    """Yield runs that fit in a slice, and each larger member alone."""
    run: list[Raw] = []
    size = 0
    for member in members:
        if run and size + len(member) > _SLICE_BYTES:
            yield run
            run, size = [], 0
        run.append(member)
        size += len(member) + 1
    yield run
