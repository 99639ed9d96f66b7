"""Execution context: the inputs of one run of a statement, and its time and memory accounting.

The caller enforces the timeout by cancellation, so every long computation counts its work here and
yields. Memory consists of what operators retain (*kept*) and what is computed for the rows in
flight (*passing*).
"""

from collections.abc import Awaitable, Callable, Collection, Hashable, Iterable, Iterator, Mapping
from dataclasses import dataclass, field, replace
from functools import cached_property
from itertools import chain, islice
from typing import Any, Final, NamedTuple, TypeAlias

from cluster_core.columns.primitives.arrays import VECTOR_ROWS
from cluster_core.columns.reads.view import GraphView
from cluster_core.columns.shard import Traffic
from cluster_core.common.config import LimitConfig
from cluster_core.common.resources.memory import Reservation
from cluster_core.common.scheduling.scheduler import Scheduler, give_way, scheduler
from cluster_core.cypher.dynamic_order import DynamicOrder
from cluster_core.cypher.fragments import FragmentAnswer, Piece
from cluster_core.cypher.functions import FunctionContext
from cluster_core.cypher.governor import CLAIM_BYTES, ResourceGovernor
from cluster_core.cypher.regex.jobs import Job
from cluster_core.cypher.regex.matcher import Matcher, SlowMatch
from cluster_core.cypher.semantics.comparison import Members
from cluster_core.cypher.semantics.sizes import (
    ITEM_BYTES,
    WEIGHED_BYTES_PER_US,
    scalars_weight,
    weight,
)
from cluster_core.cypher.statements import Program
from cluster_core.cypher.store import BLIND, Assignment, Intent, Store
from cluster_core.cypher.values import Datum, Element, Node, NotLoaded, Path, Relationship
from cluster_core.errors import TooLarge
from cluster_core.graph.model.vectors import VectorValue

Row: TypeAlias = list[Datum]
"""One value per slot. The operator that holds a row owns it and may modify it."""
Rows: TypeAlias = list[Row]
Keep: TypeAlias = Callable[[int], None]
"""Accounts for retained bytes, or for freed ones if negative. Raises TooLarge."""

BATCH: Final = 1_000
"""The number of rows passed between operators at a time, if they hold Python objects."""
PAUSE_AFTER: Final = 2_000
"""The work between two yields to the scheduler. A unit of work is about a microsecond."""
TIMED_WORK_MIN: Final = 64
"""After a step of so much work, the clock is read too."""
READ_WORK: Final = 50
"""The fixed work of one request to the store."""
UNPAUSED_MAX: Final = 400_000
"""Work limit of one expression on one row, which cannot yield."""
_UNPAUSED_VALUES: Final = 6
"""The same limit in values of the largest size. The higher of the two applies."""
_MEASURED_TOGETHER_MIN: Final = 32
BULKY: Final = frozenset((list, dict, str, bytes, Path, VectorValue))
"""The types whose values have no fixed size."""
_BYTES_PER_WORK: Final = 512
_BYTES_PER_EXAMINATION: Final = 48
_ELEMENT_BYTES: Final = 250
_SMALL_PROPERTIES_MAX: Final = 32
_BYTES_PER_BATCH_ROW: Final = 1_024
"""A batch has at most one row for so much of a statement's memory, as many are in flight."""
_PARAMETER_ROWS_MAX: Final = 50_000
"""Collecting so many identities takes about 4 ms. Further rows are weighed like other values."""
_VECTOR_SHARE: Final = 16
"""The values of one vector may take one in so many bytes of the statement's memory."""
_SPARE_SHARE: Final = 8
_SHORT_LIST: Final = 16
_LARGE_BYTES: Final = 400
_LARGE_MAX: Final = 8
WITH_ELEMENTS: Final = frozenset((Node, Relationship, Path, list, dict))


class BatchTooLong(Exception):
    """An expression makes large values, so it must be evaluated again for shorter batches."""


class PieceUsage(NamedTuple):
    """One answer to a fragment, for ``PROFILE``."""

    server: str
    partitions: int
    size_bytes: int
    answer: FragmentAnswer


@dataclass(slots=True)
class ResourceUsage:
    """The counters that ``PROFILE`` reports for an operator."""

    rows: int = 0
    scanned: int = 0
    seconds: float = 0.0
    row_loops: int = 0
    """The batches of rows that it produced, and the expressions that it evaluated row by row."""
    column_batches: int = 0
    value_lookups: int = 0
    """Its lookups in value indexes of the column cache."""
    pieces: list[PieceUsage] = field(default_factory=list)
    """For the first operator of a fragment: the pieces that were answered by request."""
    searched: Traffic = field(default_factory=Traffic)
    """In the statement's totals, whose key is None: the answers to its sharded searches."""


class _Weighed(NamedTuple):
    value: Datum
    """Kept alive, so that no other gets its ``id()``."""
    length: int
    """An operator's own list may still grow."""
    size_bytes: int


@dataclass(slots=True)
class _Seen:
    items: list[Datum]
    size_bytes: int
    members: Members | None = None


class ExecutionContext:
    """The state that all operators share during one run of a statement."""

    piece: Piece | None = None
    """The piece of a fragment that is running."""
    has_unstable_page = False
    """The rows of a page were too many to put into a stable order."""
    loop_rows = 0
    """The most input rows that one of the running subplans which write has."""
    is_prefetching = False
    """Lookups must leave their results in the store's cache."""
    on_pause: Callable[[], Awaitable[None]] | None = None
    value_lookups = 0
    """The number of lookups in value indexes of the column cache."""
    store_cost = 0.0
    """The estimated cost of the statement without the column cache, if it has fragments."""

    def __init__(
        self,
        store: Store,
        parameters: Mapping[str, Datum],
        function_context: FunctionContext,
        governor: ResourceGovernor,
        limits: LimitConfig,
        prepare: Callable[[str, LimitConfig, str, DynamicOrder], Awaitable[Program]] | None = None,
    ) -> None:
        self.store = self.initial_store = store
        """``store`` is wrapped while the plan reads the column cache."""
        self.view: GraphView | None = None
        """The column cache at the statement's snapshot, if the plan reads it."""
        self.parameters = parameters
        self.function_context = function_context
        self.limits = limits
        self.work = 0
        """The work done since the last yield."""
        self.kept_bytes = 0
        self.passing_bytes = 0
        self.peak_bytes = 0
        """The most memory held since an operator last reset this."""
        self.holders: list[Callable[[Datum], bool]] = []
        """For each operator that is running a subplan, tests whether it has counted a value."""
        self.charge_group: Callable[[int], None] | None = None
        """Counts work against the budget of the grouped subplan that is running, if any."""
        self.subqueries: dict[int, Any] = {}
        """The state that a subquery or write group keeps outside its stages, by its own slot."""
        self.governor = governor
        self._claimed_bytes = 0
        self.profile: dict[object, ResourceUsage] | None = None
        self.row_loops = 0
        """The number of times that a closure was evaluated for several rows."""
        self._large: dict[int, _Weighed] = {}
        """The last large values by their ``id()``."""
        self._lists: dict[object, _Seen] = {}
        self.patterns: dict[object, str] = {}
        """The last pattern used by each ``=~``."""
        self.draws: dict[Hashable, Datum] = {}
        """The random values of the row that is being evaluated, which :meth:`resumed` repeats."""
        value_work = _UNPAUSED_VALUES * limits.cypher_value_bytes_max // _BYTES_PER_WORK
        self.unpaused_max = max(UNPAUSED_MAX, value_work)
        self.matcher = Matcher(limits, has_threads=governor.has_threads)
        self.prepare = prepare
        """Prepares the dynamic Cypher of a procedure."""

    @cached_property
    def scheduler(self) -> Scheduler:
        return scheduler()

    def fork(self, store: Store) -> ExecutionContext:
        """Return a context for an inner transaction on ``store``. The caller must close it."""
        functions = replace(self.function_context, digest_of=store.digest_of)
        inner = ExecutionContext(store, self.parameters, functions, self.governor, self.limits)
        inner.profile, inner.prepare = self.profile, self.prepare
        return inner

    def intent_of(self, assignment: Assignment) -> Intent:
        """Return the intent of ``assignment`` in this run, after the reads of other statements."""
        if not self.store.is_restricted:
            return BLIND
        if (own := self._intents.get(assignment)) is None:
            own = self._intents[assignment] = assignment(self.parameters)
        return own._replace(reads=(*own.reads, *self.function_context.key_reads))

    @cached_property
    def _intents(self) -> dict[Assignment, Intent]:
        return {}

    @property
    def graph(self) -> GraphView:
        assert self.view is not None
        return self.view

    @property
    def batch_rows(self) -> int:
        """The length of the longest batch that an operator may build."""
        return min(self.limits.cypher_memory_bytes_max // _BYTES_PER_BATCH_ROW, VECTOR_ROWS)

    @property
    def spare_bytes(self) -> int:
        """The memory for a shortcut that the statement can do without."""
        held = self.kept_bytes + self.passing_bytes + self.governor.outer_bytes
        return (self.limits.cypher_memory_bytes_max - held) // _SPARE_SHARE

    @cached_property
    def parameter_ids(self) -> frozenset[int]:
        """The identities of the parameters, and of the values in those that are maps.

        The request accounts for their memory. They may be larger than a value that the statement
        builds, so they are passed on without being weighed.
        """
        given = list(islice(self.parameters.values(), BATCH))
        for value in given:  # visits the appended values too
            if type(value) is dict:
                given += islice(value.values(), BATCH - len(given))
        return frozenset(id(value) for value in given if type(value) in (list, dict))

    @cached_property
    def parameter_row_ids(self) -> frozenset[int]:
        """Like :attr:`parameter_ids`, with the maps in lists. Holding one takes no more memory."""
        lists = (it for it in islice(self.parameters.values(), BATCH) if type(it) is list)
        items = chain.from_iterable(it for it in lists if it and type(it[0]) is dict)
        return self.parameter_ids.union(map(id, islice(items, _PARAMETER_ROWS_MAX)))

    async def pause(self) -> None:
        self.work, self.matcher.unpaused_s = 0, 0.0
        self.scheduler.count(PAUSE_AFTER)
        await give_way()
        if self.on_pause is not None:
            await self.on_pause()

    async def spend(self, work: int) -> None:
        self.work += work
        if self.work > PAUSE_AFTER or (work >= TIMED_WORK_MIN and self.scheduler.is_overdue()):
            await self.pause()

    async def resumed[T](self, compute: Callable[[], T], job: Job | None = None) -> T:
        """Call ``compute`` until it lacks no slow match and no record. It is known to need ``job``.

        Each call repeats the one before, random values included, and gets one match further.
        """
        memo: dict[Hashable, Any] = dict(self.draws)
        missing: Job | Element | None = job
        held = 0
        try:
            while True:
                if isinstance(missing, Job):
                    result = await self.matcher.finish(missing, self.governor.memory)
                    memo[missing] = result
                    held += (size := weight(missing.text) + weight(result))
                    self.take(kept=size)
                    await self.pause()
                elif missing is not None:
                    await self.load([missing])
                    await self.spend(READ_WORK)
                self.matcher.memo, supplied = memo, missing
                try:
                    return compute()
                except SlowMatch as slow:
                    missing = slow.job
                except NotLoaded as unloaded:
                    missing = unloaded.element
                finally:
                    self.matcher.memo = None
                assert missing is not supplied
        finally:
            self.kept_bytes -= held

    def weigh(self, value: Datum) -> int:
        """Return the weight of ``value``. A large one that many rows share is weighed once."""
        if type(value) is str and value.isascii():
            return ITEM_BYTES + len(value)
        if (known := self._large.get(id(value))) is not None and known.length == len(value):
            return known.size_bytes
        if (size := weight(value)) > _LARGE_BYTES:
            if len(self._large) == _LARGE_MAX:
                self._large.clear()
            self._large[id(value)] = _Weighed(value, len(value), size)
        return size

    def handle(self, value: Datum) -> int:
        """Charge for one pass over ``value``, and return its weight. Raises TooLarge."""
        size = self.weigh(value)
        self.charge(size // _BYTES_PER_WORK + (type(value) is not str))
        return size

    def examine(self, value: Datum) -> int:
        """Like :meth:`handle`, but charge for item-by-item work such as a comparison."""
        size = self.handle(value)
        if type(value) is list or type(value) is dict:
            self.charge(size // _BYTES_PER_EXAMINATION)
        return size

    def charge(self, work: int) -> None:
        """Count work that is about to be done without yielding. Raises TooLarge."""
        self.work += work
        if self.work > self.unpaused_max:
            most = self.limits.cypher_value_bytes_max
            detail = "one expression processes too much data: split it with WITH, or UNWIND"
            raise TooLarge.beyond("cypher_value_bytes_max", most, detail)
        self.scheduler.count(work)

    def members_of(self, items: list[Datum], asker: object) -> Members | None:
        """Return ``items`` as a set if they are many, and ``asker`` passed them last time too."""
        if len(items) <= _SHORT_LIST:
            return None
        seen = self._lists.get(asker)
        if seen is None or seen.items is not items:
            self._lists[asker] = _Seen(items, size := 2 * self.handle(items))
            self.take(kept=size - (0 if seen is None else seen.size_bytes))
            return None
        if seen.members is None:
            self.charge(len(items) // 4 + (seen.size_bytes // 2 - ITEM_BYTES * len(items)) // 128)
            seen.members = Members(items)
        return seen.members

    def take(self, *, kept: int = 0, passing: int = 0) -> None:
        """Account for memory. Raises TooLarge, or Overloaded if the shared budget is used up."""
        self.kept_bytes += kept
        self.passing_bytes += passing
        held = self.kept_bytes + self.passing_bytes
        self.peak_bytes = max(self.peak_bytes, held)
        if held + self.governor.outer_bytes > self.limits.cypher_memory_bytes_max:
            raise TooLarge.beyond(
                "cypher_memory_bytes_max",
                self.limits.cypher_memory_bytes_max,
                "the statement uses too much memory: filter before sorting, grouping or writing",
            )
        if held - self._claimed_bytes > CLAIM_BYTES:
            self._reservation.resize(held)
            self._claimed_bytes = held

    @cached_property
    def _reservation(self) -> Reservation:
        return self.governor.reserve(self.limits)

    def require_short(self, rows: int, passing_before: int) -> None:
        """Raise BatchTooLong if the values made so far for a long batch are large."""
        made = self.passing_bytes - passing_before
        if rows > BATCH and made > self.limits.cypher_memory_bytes_max // _VECTOR_SHARE:
            raise BatchTooLong

    def close(self) -> None:
        self.subqueries.clear()
        if self._claimed_bytes:
            self._reservation.release()
        if self.view is not None:
            self.view.close()

    async def load(self, values: Iterable[Datum]) -> None:
        """Load the unloaded elements among ``values``."""
        unloaded = [it for it in values if isinstance(it, Element) and it.properties is None]
        if unloaded:
            await self.store.load(unloaded)
        if len(unloaded) >= _MEASURED_TOGETHER_MIN and all(it.is_retained for it in unloaded):
            distinct = {id(it): it for it in unloaded}.values()
            if size := self.held_all(distinct):
                self.take(kept=size - (ITEM_BYTES + _ELEMENT_BYTES) * len(distinct))
                for element in distinct:
                    element.is_retained = False
        for element in unloaded:
            if element.is_retained:
                element.is_retained = False
                self.take(kept=(size := size_of(element)) - _ELEMENT_BYTES)
                await self.spend(3 + size // WEIGHED_BYTES_PER_US)

    def held(self, value: Datum) -> int:
        """Return the size in bytes of a value that is about to be retained."""
        if type(value) not in WITH_ELEMENTS:
            return weight(value)
        if isinstance(value, Element):
            value.is_retained = True
            self.work += 3
            return ITEM_BYTES + size_of(value)
        if type(value) is dict and WITH_ELEMENTS.isdisjoint(map(type, value.values())):
            return self.handle(value)
        size = self.handle(value)
        sample = list(islice(elements_in(value), BATCH))
        for element in sample:
            element.is_retained = True
        self.work += 2 * len(sample)
        # Extrapolate for a longer list: its producer has registered each element already.
        times = 1 if len(sample) < BATCH else size // (ITEM_BYTES * BATCH)
        return size + times * sum(map(size_of, sample))

    def held_all(self, elements: Collection[Element]) -> int:
        """Like :meth:`held` for each, if they have few properties and only scalar ones.

        Otherwise return 0, and do nothing.
        """
        maps = [it.properties for it in elements if it.properties]
        if sum(map(len, maps)) > _SMALL_PROPERTIES_MAX * len(maps):
            return 0
        values = list(chain.from_iterable(map(dict.values, maps)))
        if (size := scalars_weight(values)) is None:
            return 0
        for element in elements:
            element.is_retained = True
        self.work += len(elements) + len(values) // 8
        return size + (ITEM_BYTES + _ELEMENT_BYTES) * len(elements)


def size_of(element: Element) -> int:
    """Return the approximate size in bytes, including the properties if they are loaded."""
    values = (element.properties or {}).values()
    size = _ELEMENT_BYTES + ITEM_BYTES * len(values)
    for value in values:  # hot path: calls are avoided for the usual values
        if type(value) is str and value.isascii():
            size += len(value)
        elif type(value) in BULKY:
            size += weight(value) - ITEM_BYTES
    return size


def emptying(items: list[Any], step: int = 1) -> Iterator[None]:
    """Remove ``step`` items at a time. Freeing a million objects takes a tenth of a second."""
    while items:
        del items[-step:]
        yield


def row_bytes(row: Row) -> int:
    """Return the size of a row without its values."""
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
