"""The operators of ``CALL`` for a procedure: they check its arguments and stream its records."""

from collections.abc import AsyncGenerator, Iterable, Mapping, Sequence
from contextlib import aclosing, suppress
from dataclasses import dataclass, replace
from itertools import chain, islice
from typing import Final

from cluster_core.columns.reads.overlay import OverlayView
from cluster_core.columns.shard import Traffic
from cluster_core.common.procedure_scope import in_procedure
from cluster_core.common.reports.activity import SYSTEM_DATABASE, ClientInfo
from cluster_core.common.security.actions import ADMINISTRATION, SCHEMA_CHANGES, SCHEMA_LISTINGS
from cluster_core.common.security.principals import UNRESTRICTED
from cluster_core.cypher.dynamic_order import DEFAULT_ORDER, POSITION, DynamicOrder
from cluster_core.cypher.errors import CypherError, ReadOnlyProcedure, argument_error, type_error
from cluster_core.cypher.procedures import Pages, Procedure
from cluster_core.cypher.procedures.signatures import NodeColumns
from cluster_core.cypher.runtime.batches import ColumnBatch
from cluster_core.cypher.runtime.context import (
    BATCH,
    BULKY,
    ExecutionContext,
    ResourceUsage,
    Row,
    Rows,
)
from cluster_core.cypher.runtime.expressions.evaluators import Evaluator
from cluster_core.cypher.runtime.operators.in_transactions import adopted
from cluster_core.cypher.runtime.pipeline import Batches, BlockingStage, Stage, batched
from cluster_core.cypher.runtime.vectors import Nodes, Numbers
from cluster_core.cypher.semantics.coercion import coerced
from cluster_core.cypher.statements import Program, Table
from cluster_core.cypher.store import Assignment, Intent, Store, blind
from cluster_core.cypher.values import KINDS, Datum, Element, kind_of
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
_PREFETCHED_WORK_MAX: Final = 25
"""A call with longer arguments is not prefetched, because a prefetch cannot pause between calls."""


def _work_of(arguments: Iterable[Datum]) -> int:
    """Return the work of one pass over the lists and maps among ``arguments``."""
    return sum(len(it) for it in arguments if type(it) is list or type(it) is dict) // 4


async def _coerced(
    run: ExecutionContext, procedure: Procedure, given: Sequence[Datum]
) -> list[Datum]:
    arguments = []
    for value, kind in zip(given, procedure.takes.values(), strict=False):
        if isinstance(value, Element) and not kind_of(value) & kind:
            await run.load([value])
        arguments.append(argument := coerced(value, kind))
        if not kind_of(argument) & kind:
            raise type_error(f"{procedure.name}() takes {kind}, not {kind_of(value)}")
    if omitted := len(procedure.takes) - len(arguments):
        arguments += procedure.defaults[-omitted:]
    return arguments


def _require_trusted(client: ClientInfo, procedure: Procedure) -> None:
    """An embedding program may give a client no principal, and only say that it is no admin."""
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
        functions = replace(self.functions, digest_of=store.digest_of)
        run = self._run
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


@dataclass
class ProcedureCall(Stage):
    procedure: Procedure
    arguments: list[Evaluator]
    yields: list[tuple[int, int]]
    has_stable_arguments: bool = False
    """No write can change them, so the calls use those of the prefetch."""
    assignment: Assignment = blind

    def __post_init__(self) -> None:
        outputs = [*self.procedure.gives, POSITION]
        self._yielded = frozenset(outputs[index] for _, index in self.yields)

    async def feed(self, rows: Rows) -> Batches:
        calls, _ = await self._prefetch(rows)
        for index, row in enumerate(rows):
            async with aclosing(self.outputs(row, calls.get(index))) as outputs:
                async for output in outputs:
                    yield output

    async def outputs(
        self, row: Row, arguments: list[Datum] | None = None
    ) -> AsyncGenerator[Rows | ColumnBatch]:
        """Call the procedure for one row."""
        run, before = self.run, self.run.passing_bytes
        if arguments is None:
            given = [await argument.value(run, row) for argument in self.arguments]
            arguments = await _coerced(run, self.procedure, given)
        invocation, with_arguments = (
            ProcedureInvocation(run, self.procedure, self._yielded, self.assignment),
            run.passing_bytes,
        )
        await run.spend(_CALL_WORK + _work_of(arguments))
        try:
            async with aclosing(self._pages(invocation, arguments)) as pages:
                async for page in pages:
                    if isinstance(page, NodeColumns):
                        yield self._batch(row, page)
                        continue
                    records = iter(page if self.procedure.gives else ())
                    while some := [await self._with(row, it) for it in islice(records, BATCH)]:
                        yield some
                        run.passing_bytes = with_arguments
        finally:
            run.kept_bytes -= invocation.kept_bytes
        run.passing_bytes = before
        if not self.procedure.gives:
            yield [row]

    async def _pages(self, invocation: ProcedureInvocation, arguments: list[Datum]) -> Pages:
        procedure = self.procedure
        administers = procedure.admin or not ADMINISTRATION.isdisjoint(procedure.also_needs)
        if administers or procedure.privilege in SCHEMA_CHANGES:
            _require_trusted(invocation.store.client(), procedure)
        first = invocation if procedure.takes_invocation else invocation.store
        output = procedure.body(first, *arguments)
        if not isinstance(output, AsyncGenerator):
            yield await in_procedure(output)
            return
        async with aclosing(output):
            while (page := await in_procedure(anext(output, None))) is not None:
                yield page

    async def _prefetch(self, rows: Rows) -> tuple[dict[int, list[Datum]], dict[int, Datum]]:
        """Return the arguments and the predicted outputs of some rows, by their index."""
        calls: dict[int, list[Datum]] = {}
        outputs: dict[int, Datum] = {}
        if self.procedure.prefetch is None or len(rows) == 1:
            return calls, outputs
        passing = self.run.passing_bytes
        with suppress(CypherError):  # raised again when the failing row really runs
            columns = [await it.column(self.run, rows) for it in self.arguments]
            calls = {
                index: await _coerced(self.run, self.procedure, arguments)
                for index, arguments in enumerate(zip(*columns, strict=True))
                if _work_of(arguments) <= _PREFETCHED_WORK_MAX
            }
            if found := await self.procedure.prefetch(self.run.store, list(calls.values())):
                outputs = {index: found.get(place) for place, index in enumerate(calls)}
        if self.has_stable_arguments:
            return calls, outputs
        self.run.passing_bytes = passing
        return {}, outputs

    def _batch(self, row: Row, page: NodeColumns) -> ColumnBatch:
        batch = ColumnBatch.filled(row, len(page.nodes))
        for slot, index in self.yields:
            if not index:
                batch.set(slot, Nodes(page.nodes, self.run.graph))
            elif (values := page.values[index - 1]) is not None:
                batch.set(slot, Numbers(values))
        return batch

    async def _with(self, row: Row, record: Datum) -> Row:
        run, copy = self.run, row.copy()
        for slot, index in self.yields:
            value = copy[slot] = record[index]
            if type(value) in BULKY and id(value) not in run.parameter_ids:
                run.take(passing=run.handle(value))
        await run.spend(2)
        return copy


@dataclass
class ProcedureLookup(ProcedureCall):
    """Stands for a call in a prefetch plan. An output that is not predicted stays null."""

    async def feed(self, rows: Rows) -> Batches:
        _, outputs = await self._prefetch(rows)
        for slot, output in self.yields:
            if output == len(self.procedure.gives) - 1:
                for index, value in outputs.items():
                    rows[index][slot] = value
        yield rows


@dataclass(frozen=True, slots=True)
class BatchedFunction(Evaluator):
    """Evaluates a function by its ``batch_body``, with one call for each batch of rows."""

    procedure: Procedure
    arguments: list[Evaluator]
    offset: int

    async def column(self, run: ExecutionContext, rows: Rows) -> list[Datum]:
        assert self.procedure.batch_body is not None
        values: list[Datum] = []
        for batch in batched(rows):
            invocation = ProcedureInvocation(run, self.procedure, frozenset())
            try:
                calls = await self._calls(run, batch)
                async with aclosing(self.procedure.batch_body(invocation, calls)) as pages:
                    async for page in pages:
                        values += page
                        sizes = (run.handle(value) for value in page if type(value) in BULKY)
                        run.take(passing=sum(sizes))
                        await run.spend(len(page))
            except CypherError as error:
                error.at(self.offset)
                raise
            finally:
                run.kept_bytes -= invocation.kept_bytes
        return values

    async def _calls(self, run: ExecutionContext, rows: Rows) -> Sequence[Sequence[Datum]]:
        """Return the arguments for each row. Their types are checked by column, if that will do."""
        procedure = self.procedure
        columns = [await argument.column(run, rows) for argument in self.arguments]
        if omitted := len(procedure.takes) - len(columns):
            columns += ([default] * len(rows) for default in procedure.defaults[-omitted:])
        calls: list[tuple[Datum, ...]] = list(zip(*columns, strict=True)) or [()] * len(rows)
        typed = zip(columns, procedure.takes.values(), strict=True)
        if all(KINDS[cls] & kind for column, kind in typed for cls in set(map(type, column))):
            return calls
        await run.load(chain.from_iterable(columns))
        return [await _coerced(run, procedure, arguments) for arguments in calls]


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
            async with aclosing(call.outputs(row)) as outputs:
                async for output in outputs:
                    assert isinstance(output, list)  # the cache is detached before any write
                    await self.count(output)
                    results += output
            run.store.renew()
        for batch in batched(results):
            yield await adopted(run, batch)
