"""The operators that call procedures and graph functions, and check their arguments.

An operator has a fixed cost for each batch that far exceeds that of a simple call. So arguments are
evaluated for a batch of rows, and the records of many calls travel on together, unless the
statement could tell that the calls have run ahead of the later clauses.
"""

from collections.abc import AsyncGenerator, Awaitable, Iterable, Iterator, Mapping, Sequence
from contextlib import aclosing, nullcontext, suppress
from dataclasses import dataclass, replace
from functools import cache, partial
from itertools import chain, zip_longest
from typing import Any, Final, cast

from cluster_core.columns.reads.overlay import OverlayView
from cluster_core.columns.shard import Traffic
from cluster_core.common.procedure_scope import in_procedure
from cluster_core.common.reports.activity import SYSTEM_DATABASE, ClientInfo
from cluster_core.common.security.actions import ADMINISTRATION, SCHEMA_CHANGES, SCHEMA_LISTINGS
from cluster_core.common.security.principals import UNRESTRICTED
from cluster_core.cypher.dynamic_order import DEFAULT_ORDER, POSITION, DynamicOrder
from cluster_core.cypher.errors import CypherError, ReadOnlyProcedure, argument_error, type_error
from cluster_core.cypher.procedures import Pages, Procedure
from cluster_core.cypher.procedures.signatures import Calls, NodeColumns, Output, Records
from cluster_core.cypher.runtime.batches import Batch, ColumnBatch, RowBatch
from cluster_core.cypher.runtime.context import (
    BATCH,
    BULKY,
    PAUSE_AFTER,
    ExecutionContext,
    ResourceUsage,
    Row,
    Rows,
    elements_in,
)
from cluster_core.cypher.runtime.expressions.evaluators import (
    KERNEL_ROWS_MIN,
    BatchEvaluator,
    Evaluator,
)
from cluster_core.cypher.runtime.operators.in_transactions import adopted
from cluster_core.cypher.runtime.pipeline import Batches, BlockingStage, Stage, batched
from cluster_core.cypher.runtime.vectors import Nodes, Numbers, Objects, Vector
from cluster_core.cypher.semantics.coercion import coerced
from cluster_core.cypher.statements import Program, Table
from cluster_core.cypher.store import Assignment, Intent, Store, blind
from cluster_core.cypher.values import KINDS, Datum, Kind, Path, kind_of
from cluster_core.errors import TooLarge

__all__ = [
    "BatchedFunction",
    "CallInTransactions",
    "ProcedureCall",
    "ProcedureInvocation",
    "ProcedureLookup",
]

_READING: Final = frozenset(("match", "read"))
"""Without a read policy, each of these implies the other."""

_CALL_WORK: Final = 10
_RECORD_WORK: Final = 2
_PREFETCHED_WORK_MAX: Final = 25
"""A call with longer arguments is not prefetched, because a prefetch cannot pause between calls."""
_LOADED_ITEMS_MAX: Final = 8
"""A longer list of elements is a batch by itself, which its call loads."""
_GATHERED_BYTES_MAX: Final = 1 << 20


def _work_of(arguments: Iterable[Datum]) -> int:
    """Return the work of one pass over the lists and maps among ``arguments``."""
    items = 0
    for argument in arguments:
        if type(argument) is list or type(argument) is dict:
            items += len(argument)
    return items // 4


@cache
def _classes_of(kind: Kind) -> frozenset[type]:
    return frozenset(cls for cls, own in KINDS.items() if own & kind)


async def _coerced(
    run: ExecutionContext, procedure: Procedure, given: Sequence[Datum]
) -> list[Datum]:
    arguments = list(given)
    for place, (value, kind) in enumerate(zip(given, procedure.takes.values(), strict=False)):
        if type(value) not in _classes_of(kind):
            await run.load([value])
            arguments[place] = coerced(value, kind)
            if not kind_of(arguments[place]) & kind:
                raise type_error(f"{procedure.name}() takes {kind}, not {kind_of(value)}")
    if omitted := len(procedure.takes) - len(arguments):
        arguments += procedure.defaults[-omitted:]
    return arguments


async def _calls_for(
    run: ExecutionContext, procedure: Procedure, arguments: list[Evaluator], batch: Batch
) -> Calls:
    """Return the arguments for each row. Their types are checked by column, if that will do."""
    columns = [(await argument.vector(run, batch)).values() for argument in arguments]
    if omitted := len(procedure.takes) - len(columns):
        columns += ([default] * len(batch) for default in procedure.defaults[-omitted:])
    calls: Calls = list(zip(*columns, strict=True)) or [()] * len(batch)
    typed = zip(columns, procedure.takes.values(), strict=False)
    mistyped = [it for it, kind in typed if not _classes_of(kind).issuperset(map(type, it))]
    await run.load(chain.from_iterable(mistyped))
    return [await _coerced(run, procedure, it) for it in calls] if mistyped else calls


def _few_elements_in(values: list[Datum]) -> list[Datum]:
    """Return ``values``, with the contents of their short lists and of all short paths."""
    values += chain(*(it for it in values if type(it) is list and len(it) <= _LOADED_ITEMS_MAX))
    paths = [it for it in values if type(it) is Path and len(it.nodes) <= _LOADED_ITEMS_MAX]
    return [*values, *chain.from_iterable(map(elements_in, paths))]


async def _prefetch(store: Store, procedure: Procedure, calls: Calls) -> dict[int, Datum]:
    """Return the predicted outputs of some calls, by their index."""
    if procedure.prefetch is None or len(calls) == 1:
        return {}
    short = {index: it for index, it in enumerate(calls) if _work_of(it) <= _PREFETCHED_WORK_MAX}
    with suppress(CypherError):  # raised again when the failing row really runs
        if found := await procedure.prefetch(store, list(short.values())):
            return {index: found.get(place) for place, index in enumerate(short)}
    return {}


def _require_trusted(client: ClientInfo, procedure: Procedure) -> None:
    """An embedding program may give a client no principal, and only say that it is no admin."""
    administers = procedure.admin or not ADMINISTRATION.isdisjoint(procedure.also_needs)
    if not (administers or procedure.privilege in SCHEMA_CHANGES):
        return
    principal = client.principal
    is_granted = all(principal.may(action, SYSTEM_DATABASE) for action in procedure.also_needs)
    if not client.is_admin and (procedure.admin or principal is UNRESTRICTED or not is_granted):
        raise argument_error(f"{procedure.name}() needs the role admin")


class ProcedureInvocation:
    """Implements :class:`~cluster_core.cypher.procedures.Invocation`."""

    def __init__(
        self,
        run: ExecutionContext,
        procedure: Procedure,
        yielded: frozenset[str],
        assignment: Assignment = blind,
    ) -> None:
        self._run = run
        self._procedure = procedure
        self.store, self.limits, self.functions = run.store, run.limits, run.function_context
        self.view, self.meter = None if isinstance(run.view, OverlayView) else run.view, run
        self.yielded, self._assignment = yielded, assignment
        self.kept_bytes = 0
        self.shared: dict[type, Any] = {}

    @property
    def intent(self) -> Intent:
        return self._run.intent_of(self._assignment)

    @property
    def searched(self) -> Traffic:
        profile = self._run.profile
        return Traffic() if profile is None else profile.setdefault(None, ResourceUsage()).searched

    async def spend(self, work: int) -> None:
        await self._run.spend(work)

    def keep(self, size_bytes: int) -> None:
        self.kept_bytes += size_bytes
        try:
            self._run.take(kept=size_bytes)
        except TooLarge:
            limit = self.limits.cypher_memory_bytes_max
            if 2 * self.kept_bytes <= limit:  # the rest of the statement holds more
                raise
            detail = (
                f"the statement uses too much memory: {self._procedure.name} needs at least "
                f"{self.kept_bytes:,} bytes, and the whole statement may use {limit:,}; give the "
                "procedure less data or smaller options, or raise the server's limit"
            )
            raise TooLarge.beyond("cypher_memory_bytes_max", limit, detail) from None

    def release(self) -> None:
        self._run.kept_bytes -= self.kept_bytes
        self.kept_bytes = 0

    async def load(self, values: Iterable[Datum]) -> None:
        await self._run.load(values)

    def on(self, store: Store) -> ProcedureInvocation:
        invocation = ProcedureInvocation(self._run, self._procedure, self.yielded, self._assignment)
        invocation.store = store
        return invocation

    async def prepare(self, text: str, order: DynamicOrder = DEFAULT_ORDER) -> Program:
        assert self._run.prepare is not None
        if unsorted := self._procedure.unsorted_parameters:
            order = order._replace(unsorted=unsorted)
        program = await self._run.prepare(text, self.limits, self.functions.database, order)
        subject = f"a statement in {self._procedure.name}()"
        if not self._procedure.writes and (program.access != "read" or program.reads_files):
            raise ReadOnlyProcedure(self._procedure.name)
        if program.access == "schema" or program.in_transactions:
            raise argument_error(f"{subject} cannot change the schema, or commit batches")
        needs, checked = program.requirements, self._procedure.privileges
        if checked & _READING and not self.store.is_restricted:
            checked |= _READING
        unchecked = set(needs.privileges) - checked
        if needs.use or needs.inner_use or unchecked - SCHEMA_LISTINGS:
            database = self.store.deployment().database
            if needs.database_in(database) != database:
                raise argument_error(f"{subject} cannot use another database")
            self.store.authorize(needs)
        elif unchecked or needs.calls:
            self.store.authorize(needs, may_be_replayed=True)
        return program

    async def run(
        self, program: Program, store: Store, parameters: Mapping[str, Datum], *, stream: bool
    ) -> Table:
        run, functions = self._run, self.functions
        if store.digest_of != functions.digest_of:
            functions = replace(functions, digest_of=store.digest_of)
        held = 0 if self._procedure.in_transactions else run.kept_bytes + run.passing_bytes
        governor = run.governor.nested(held)  # a batch is a transaction with a limit of its own
        if (usage := store.usage) is not None:
            usage.note_inner(program.fingerprint)
        own = program.at_end(parameters).reads if store.is_restricted else ()
        functions.key_reads.update(self.intent.reads)
        functions.key_reads.difference_update(own)  # these count only for later assignments
        table = await program.run(store, parameters, functions, governor, stream=stream)
        functions.key_reads.update(own)
        return table

    async def rows_of(self, text: str) -> list[list[Datum]]:
        store = self._run.initial_store
        return (await self.run(await self.prepare(text), store, {}, stream=False)).rows


class _Outputs:
    """The rows that calls have produced, until they are passed on."""

    def __init__(self, run: ExecutionContext, yields: list[tuple[int, int]]) -> None:
        self._run, self._yields = run, yields
        self._passing_before = run.passing_bytes
        self._bytes, self._bytes_max = 0, min(run.spare_bytes // 8, _GATHERED_BYTES_MAX)
        self.rows: Rows = []

    @property
    def is_full(self) -> bool:
        return len(self.rows) >= BATCH or self._bytes > self._bytes_max

    def add(self, row: Row, records: Iterator[Sequence[Datum]]) -> bool:
        """Add a copy of ``row`` for each record. Return False if a batch or a pause is due."""
        run, rows = self._run, self.rows
        for record in records:
            rows.append(copy := row.copy())
            for slot, index in self._yields:
                value = copy[slot] = record[index]
                if type(value) in BULKY and id(value) not in run.parameter_ids:
                    run.take(passing=(size := run.handle(value)))
                    self._bytes += size
            run.work += _RECORD_WORK
            if run.work > PAUSE_AFTER or len(rows) >= BATCH or self._bytes > self._bytes_max:
                return False
        return True

    def take(self) -> Rows:
        """Return the rows. Their memory counts until the next :meth:`free`."""
        rows, self.rows, self._bytes = self.rows, [], 0
        return rows

    def free(self, argument_bytes: int = 0) -> None:
        """Free all passing memory but that of the rows here, and of the running call."""
        self._run.passing_bytes = self._passing_before + self._bytes + argument_bytes

    @property
    def other_bytes(self) -> int:
        """The passing memory that :meth:`free` would free."""
        return self._run.passing_bytes - self._passing_before - self._bytes


@dataclass
class ProcedureCall(Stage):
    procedure: Procedure
    arguments: list[Evaluator]
    yields: list[tuple[int, int]]
    has_stable_arguments: bool = False
    """No call can change them, so they are evaluated for a batch of rows at once."""
    may_run_ahead: bool = False
    """The later clauses need the outputs of all rows, and write nothing until they have them."""
    is_buffered: bool = False
    """The later clauses begin only after the last call."""
    preloaded: Sequence[int] = ()
    """The slots whose elements the calls would otherwise load one by one."""
    assignment: Assignment = blind

    def __post_init__(self) -> None:
        outputs = [*self.procedure.gives, POSITION]
        self._yielded = frozenset(outputs[index] for _, index in self.yields)
        self._gathers = self.is_buffered or (self.may_run_ahead and self.procedure.is_confined)

    async def accept(self, batch: Batch) -> Batches:
        start = partial(ProcedureInvocation, self.run, self.procedure, self._yielded)
        if len(batch) > 1:
            await self._preload(batch)
        call, (calls, _) = start(self.assignment), await self._prepared(batch)
        ahead = start()
        ahead.shared = call.shared
        outputs = _Outputs(self.run, self.yields)
        try:
            ready: list[Output | None] = []
            if calls and self.may_run_ahead and self.procedure.ahead is not None:
                ready = await in_procedure(self.procedure.ahead(ahead, calls))
            work = zip_longest(batch.rows(), calls, ready)
            async with aclosing(self._batches(call, work, outputs)) as batches:
                async for output in batches:
                    yield output
        except CypherError:
            yield outputs.take()  # an earlier row may fail first, in a later clause
            raise
        finally:
            call.release()
            ahead.release()
        yield outputs.take()

    async def _batches(
        self,
        call: ProcedureInvocation,
        work: Iterable[tuple[Row, Sequence[Datum] | None, Output | None]],
        outputs: _Outputs,
    ) -> Batches:
        """Make the calls that have no output yet. The last rows remain in ``outputs``."""
        run, gives = self.run, bool(self.procedure.gives)
        for row, arguments, ready in work:
            gathers = self._gathers or ready is not None
            if outputs.rows and (not gathers or outputs.is_full):
                yield outputs.take()
                outputs.free()
            output = await self._started(call, row, arguments) if ready is None else ready
            argument_bytes, pages = outputs.other_bytes, None
            try:
                page: Records | NodeColumns | None
                if isinstance(output, AsyncGenerator):
                    page = await in_procedure(anext(pages := output, None))
                else:
                    page = output
                while page is not None:
                    if isinstance(page, NodeColumns):
                        if gathers and not page.values and len(page.nodes) < KERNEL_ROWS_MIN:
                            page = zip(Nodes(page.nodes, run.graph).values())
                        else:
                            yield outputs.take()
                            yield self._batch(row, page)
                            page = ()
                    run.function_context.value_gate.check(page)  # a plugin may return any value
                    records = iter(page if gives else ())
                    while not outputs.add(row, records):
                        await run.spend(0)
                        if outputs.is_full:
                            yield outputs.take()
                            outputs.free(argument_bytes)
                    if outputs.rows and not gathers:
                        yield outputs.take()
                        outputs.free(argument_bytes)
                    page = None if pages is None else await in_procedure(anext(pages, None))
            finally:
                if pages is not None:
                    await pages.aclose()
            call.release()
            outputs.free()
            if not gives:
                outputs.rows.append(row)

    async def _started(
        self, call: ProcedureInvocation, row: Row, arguments: Sequence[Datum] | None
    ) -> Records | Pages:
        run, procedure = self.run, self.procedure
        if arguments is None:
            given = [await argument.value(run, row) for argument in self.arguments]
            arguments = await _coerced(run, procedure, given)
        await run.spend(_CALL_WORK + _work_of(arguments))
        if procedure.admin or procedure.also_needs or procedure.privilege in SCHEMA_CHANGES:
            _require_trusted(call.store.client(), procedure)
        output = procedure.body(call if procedure.takes_invocation else call.store, *arguments)
        return output if isinstance(output, AsyncGenerator) else await in_procedure(output)

    async def _preload(self, batch: Batch) -> None:
        """The loaded objects replace their vector, which would make new ones for each reader."""
        for slot in self.preloaded:
            batch.set(slot, Objects(values := batch.column(slot).values()))
            for some in batched(_few_elements_in(values.copy())):
                with suppress(TooLarge):  # each call loads its own then
                    await self.run.load(some)
                await self.run.spend(len(some) // 4)

    async def _prepared(self, batch: Batch) -> tuple[Calls, dict[int, Datum]]:
        """Return the arguments of all rows or of none, and the predicted outputs of some."""
        run, procedure = self.run, self.procedure
        if len(batch) == 1 or not (self.has_stable_arguments or procedure.prefetch):
            return (), {}
        passing, spare = run.passing_bytes, run.spare_bytes
        try:
            calls = await _calls_for(run, procedure, self.arguments, batch)
        except CypherError, TooLarge:  # raised again if the row really fails by itself
            calls = ()
            await run.pause()
        predicted = await _prefetch(run.store, procedure, calls) if calls else {}
        if calls and self.has_stable_arguments and run.passing_bytes - passing <= spare:
            return calls, predicted
        run.passing_bytes = passing
        return (), predicted

    def _batch(self, row: Row, page: NodeColumns) -> ColumnBatch:
        batch = ColumnBatch.filled(row, len(page.nodes))
        for slot, index in self.yields:
            if not index:
                batch.set(slot, Nodes(page.nodes, self.run.graph))
            elif (values := page.values[index - 1]) is not None:
                batch.set(slot, Numbers(values))
        return batch


@dataclass
class ProcedureLookup(ProcedureCall):
    """Stands for a call in a prefetch plan. An output that is not predicted stays null."""

    async def accept(self, batch: Batch) -> Batches:
        _, outputs = await self._prepared(batch)
        rows = batch.rows()
        for slot, output in self.yields:
            if output == len(self.procedure.gives) - 1:
                for index, value in outputs.items():
                    rows[index][slot] = value
        yield rows


@dataclass(frozen=True, slots=True)
class BatchedFunction(BatchEvaluator):
    """Evaluates a function that runs as a procedure, for a batch of rows at a time."""

    procedure: Procedure
    arguments: list[Evaluator]
    offset: int | None
    """The position of errors that have none."""

    async def vector(self, run: ExecutionContext, batch: Batch) -> Vector:
        values: list[Datum] = []
        try:
            for part in batch.slices(BATCH):
                values += await self._evaluate(run, part)
        except CypherError as error:
            if self.offset is not None:
                error.at(self.offset)
            raise
        return Objects(values)

    async def _evaluate(self, run: ExecutionContext, batch: Batch) -> list[Datum]:
        """Large arguments are made for one row at a time, except for a plugin's function."""
        passing, spare, calls = run.passing_bytes, run.spare_bytes, None
        may_split = len(batch) > 1 and not self.procedure.is_plugin_function
        with suppress(TooLarge) if may_split else nullcontext():
            calls = await _calls_for(run, self.procedure, self.arguments, batch)
        argument_bytes = run.passing_bytes - passing
        if calls is None or (may_split and argument_bytes > spare):
            run.passing_bytes, calls = passing, None
            return [value for row in batch.slices(1) for value in await self._evaluate(run, row)]
        call = ProcedureInvocation(run, self.procedure, frozenset())
        try:
            await _prefetch(run.store, self.procedure, calls)
            return await in_procedure(self._values(run, call, calls))
        finally:
            call.release()
            run.passing_bytes -= argument_bytes

    async def _values(
        self, run: ExecutionContext, call: ProcedureInvocation, calls: Calls
    ) -> list[Datum]:
        values: list[Datum] = []
        async with aclosing((self.procedure.batch_body or self._in_turn)(call, calls)) as pages:
            async for page in pages:
                run.function_context.value_gate.check(page)
                values += page
                for value in () if BULKY.isdisjoint(map(type, page)) else page:
                    if type(value) in BULKY and id(value) not in run.parameter_ids:
                        run.take(passing=run.handle(value))
                        await run.spend(0)
                await run.spend(len(page))
        return values

    async def _in_turn(
        self, call: ProcedureInvocation, calls: Calls
    ) -> AsyncGenerator[list[Datum]]:
        for arguments in calls:
            await call.spend(_CALL_WORK + _work_of(arguments))
            records = await cast("Awaitable[Records]", self.procedure.body(call, *arguments))
            call.release()
            yield [next(iter(records), (None,))[0]]


@dataclass
class CallInTransactions(BlockingStage):
    """Calls a procedure that commits batches. Each call, and the rest, sees the earlier ones."""

    procedure: Procedure
    arguments: list[Evaluator]
    yields: list[tuple[int, int]]
    assignment: Assignment = blind

    async def finish(self) -> Batches:
        run = self.run
        call = ProcedureCall(
            self.procedure,
            self.arguments,
            self.yields,
            assignment=self.assignment,
            run=run,
            seed=self.seed,
        )
        results: Rows = []
        for given in self.rows:
            (row,) = await adopted(run, [given])
            async with aclosing(call.accept(RowBatch([row]))) as outputs:
                async for output in outputs:
                    assert isinstance(output, list)  # the cache is detached before any write
                    await self.count(output)
                    results += output
            run.store.renew()
        for batch in batched(results):
            yield await adopted(run, batch)
