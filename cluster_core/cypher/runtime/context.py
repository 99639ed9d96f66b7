"""One run of a statement: what it is given, and what it may spend.

*Time* is watched from outside: whoever runs a statement cancels it. So all that takes long counts
its work here, and pauses. *Memory* is what operators keep, and what was computed for the rows that
are on their way.
"""

from __future__ import annotations

from collections.abc import Hashable, Iterable, Iterator, Mapping
from dataclasses import dataclass
from itertools import islice
from typing import Final, TypeAlias

from cluster_core.common.config import LimitConfig
from cluster_core.cypher.comparison import equivalence_key
from cluster_core.cypher.functions import FunctionContext
from cluster_core.cypher.governor import CLAIM_BYTES, ResourceGovernor
from cluster_core.cypher.sizes import ITEM_BYTES, weight
from cluster_core.cypher.store import Store
from cluster_core.cypher.values import Datum, Element, Node, Path, Relationship
from cluster_core.errors import TooLarge

Row: TypeAlias = list[Datum]
"""A value for each slot. It belongs to the operator that has it, which may write into it."""
Rows: TypeAlias = list[Row]

BATCH: Final = 1_000
"""Rows that go from one operator to the next at a time."""
PAUSE_AFTER: Final = 2_000
"""Work is counted in about microseconds."""
READ_WORK: Final = 50
"""To ask the store for anything at all."""
UNPAUSED_MAX: Final = 400_000
"""One expression for one row cannot pause: this lets it handle six values of the largest size."""
BULKY: Final = frozenset((list, dict, str, bytes, Path))
"""The types whose values have no fixed size."""
_BYTES_PER_WORK: Final = 512
_BYTES_PER_EXAMINATION: Final = 48
_ELEMENT_BYTES: Final = 250
WITH_ELEMENTS: Final = frozenset((Node, Relationship, Path, list, dict))


@dataclass(slots=True)
class ResourceUsage:
    """What ``PROFILE`` tells of an operator."""

    rows: int = 0
    scanned: int = 0


@dataclass(slots=True)
class _Seen:
    items: list[Datum]
    size_bytes: int
    members: frozenset[Hashable] | None = None


class ExecutionContext:
    def __init__(
        self,
        store: Store,
        parameters: Mapping[str, Datum],
        world: FunctionContext,
        governor: ResourceGovernor,
        limits: LimitConfig,
    ) -> None:
        self.store = store
        self.parameters = parameters
        self.world = world
        self.turns = governor.turns
        self.limits = limits
        self.work = 0
        """Since the last pause."""
        self.kept_bytes = 0
        self.passing_bytes = 0
        self._governor = governor
        self._claimed_bytes = 0
        self._held_unread: set[int] = set()
        """The ``id`` of elements that are kept, and grow when they are read."""
        self.profile: dict[object, ResourceUsage] | None = None
        self._lists: dict[object, _Seen] = {}
        self.patterns: dict[object, str] = {}
        """For each ``=~`` the one that it saw last."""

    async def pause(self) -> None:
        self.work = 0
        self.turns.count(PAUSE_AFTER)
        await self.turns.next()

    async def spend(self, work: int) -> None:
        self.work += work
        if self.work > PAUSE_AFTER:
            await self.pause()

    def handle(self, value: Datum) -> int:
        """Count a look at all of ``value``, and say what it weighs. Raises TooLarge."""
        size = weight(value)
        self.charge(size // _BYTES_PER_WORK + (type(value) is not str))
        return size

    def examine(self, value: Datum) -> int:
        """As :meth:`handle`, before its items are looked at one by one, as to compare it."""
        size = self.handle(value)
        if type(value) is list or type(value) is dict:
            self.charge(size // _BYTES_PER_EXAMINATION)
        return size

    def charge(self, work: int) -> None:
        """Count work that is about to be done, and cannot pause. Raises TooLarge."""
        self.work += work
        if self.work > UNPAUSED_MAX:
            sentence = "one expression handles too much at a time: split it with WITH, or UNWIND"
            raise TooLarge(sentence, limit=UNPAUSED_MAX)
        self.turns.count(work)

    def key_of(self, values: Iterable[Datum]) -> tuple[Hashable, ...]:
        """Equal for rows that ``DISTINCT`` takes for the same."""
        key = []
        for value in values:
            if type(value) in BULKY:
                self.examine(value)
            key.append(equivalence_key(value))
        return tuple(key)

    def members_of(self, items: list[Datum], asker: object) -> frozenset[Hashable] | None:
        """Its keys, from the second time in a row that ``asker`` comes with the same list."""
        seen = self._lists.get(asker)
        if seen is None or seen.items is not items:
            self._lists[asker] = _Seen(items, size := 2 * self.handle(items))
            self.take(kept=size - (0 if seen is None else seen.size_bytes))
            return None
        if seen.members is None:
            self.charge(len(items) // 4)
            seen.members = frozenset(map(equivalence_key, items))
        return seen.members

    def take(self, *, kept: int = 0, passing: int = 0) -> None:
        """Count bytes of memory. Raises TooLarge, or Overloaded where others hold too much."""
        self.kept_bytes += kept
        self.passing_bytes += passing
        held = self.kept_bytes + self.passing_bytes
        if held > self.limits.cypher_memory_bytes_max:
            raise TooLarge.beyond(
                "cypher_memory_bytes_max",
                self.limits.cypher_memory_bytes_max,
                "the statement holds too much in memory: filter before it sorts, groups or writes",
            )
        if (more := held - self._claimed_bytes) > CLAIM_BYTES:
            self._governor.claim(more, self.limits)
            self._claimed_bytes = held

    def close(self) -> None:
        self._governor.release(self._claimed_bytes)

    async def load(self, values: Iterable[Datum]) -> None:
        """Read those of ``values`` that are unread elements."""
        unread = [it for it in values if isinstance(it, Element) and it.properties is None]
        if unread:
            await self.store.load(unread)
        for element in unread if self._held_unread else ():
            if id(element) in self._held_unread:
                self._held_unread.remove(id(element))
                self.take(kept=size_of(element) - _ELEMENT_BYTES)
                await self.spend(3)

    def held(self, value: Datum) -> int:
        """The bytes of a value that is going to be kept."""
        if type(value) not in WITH_ELEMENTS:
            return weight(value)
        size = self.handle(value)
        sample = list(islice(elements_in(value), BATCH))
        self._held_unread.update(id(it) for it in sample if it.properties is None)
        self.work += 2 * len(sample)
        # A longer list was made by something that has held its elements one by one.
        times = 1 if len(sample) < BATCH else size // (ITEM_BYTES * BATCH)
        return size + times * sum(map(size_of, sample))


def size_of(element: Element) -> int:
    """About its bytes, with those of its properties where they were read."""
    return _ELEMENT_BYTES + sum(map(weight, (element.properties or {}).values()))


def row_bytes(row: Row) -> int:
    """Without its values."""
    return 64 + 8 * len(row)


def elements_in(value: Datum) -> Iterator[Element]:
    if isinstance(value, Element):
        yield value
    elif type(value) is Path:
        yield from value.nodes
        yield from value.relationships
    elif type(value) is list or type(value) is dict:
        items = value.values() if isinstance(value, dict) else value
        if not WITH_ELEMENTS.isdisjoint(map(type, items)):
            for item in items:
                yield from elements_in(item)
