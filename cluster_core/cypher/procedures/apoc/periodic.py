"""``apoc.periodic``: writes in batches that each commit.

The batches are those of ``CALL { … } IN TRANSACTIONS``: a conflict is retried, and concurrent
batches form a sliding window. ``iterate`` runs an action on the rows of a query, which reads one
snapshot; a batch that fails is counted in the result, and the others continue. ``commit`` repeats
one statement until it returns 0 or fails.
"""

import asyncio
from collections import Counter, deque
from collections.abc import AsyncGenerator, Sequence
from contextlib import aclosing, nullcontext, suppress
from functools import partial
from itertools import pairwise
from typing import Final, NamedTuple

from cluster_core.cypher.dynamic_order import POSITION, DynamicOrder
from cluster_core.cypher.errors import CypherError, argument_error
from cluster_core.cypher.list_paths import ITEM, ListPaths, of_container, of_entry
from cluster_core.cypher.parser.lexer import PARAMETER, tokens_of
from cluster_core.cypher.procedures.apoc.dynamic import STATISTICS, record_of
from cluster_core.cypher.procedures.apoc.inner_statements import binding, inside, prefixed
from cluster_core.cypher.procedures.arguments import flag_option, integer_option, option, present
from cluster_core.cypher.procedures.signatures import Invocation, Records, built_in
from cluster_core.cypher.semantics.sizes import weight
from cluster_core.cypher.statements import Program, Table
from cluster_core.cypher.store import BatchOutcome, Store
from cluster_core.cypher.values import Datum, Kind

__all__ = ["TABLE"]

_MESSAGES_MAX: Final = 100
"""Distinct error messages in the result."""
_RETRIES_MAX: Final = 100
_ROW_BYTES: Final = 250


class _Batch(NamedTuple):
    number: int
    offset: int
    """The number of rows before it."""
    rows: list[dict[str, Datum]]
    positions: list[Datum]
    size_bytes: int


class _Action(NamedTuple):
    program: Program
    per_row: bool
    """It runs for each row, with the columns as parameters, instead of once with ``$_batch``."""


def _positive(config: Datum, name: str, default: int) -> int:
    if (value := integer_option(config, name, default)) < 1:
        raise argument_error(f"`{name}` must be at least 1")
    return value


async def _action_of(
    call: Invocation, text: str, columns: Sequence[str], rows: ListPaths, config: Datum
) -> _Action:
    """Prepare the action, with a prefix that makes the query's columns its variables.

    It gets no prefix if it reads the rows itself: with ``$column AS``, or from ``$_batch``.
    A parameter that names a column and no entry of ``params`` has each row's value.
    """
    unsorted = of_container("_batch", rows) | of_entry(ITEM, rows)
    prepare = partial(call.prepare, order=DynamicOrder(unsorted, frozenset(["_batch"])))
    default = "BATCH" if flag_option(config, "iterateList", True) else "SINGLE"
    mode = option(config, "batchMode", Kind.STRING, default).upper()
    if mode not in ("BATCH", "SINGLE", "BATCH_SINGLE"):
        raise argument_error("`batchMode` takes 'BATCH', 'SINGLE' or 'BATCH_SINGLE'")
    tokens = tokens_of(text, call.limits.cypher_tokens_max)
    await call.spend(2 * len(tokens))
    used = {token.text for token in tokens if token.key == PARAMETER}
    aliased = {a.text for a, b in pairwise(tokens) if (a.key, b.key) == (PARAMETER, "AS")}
    iterated = {
        b.text for a, b in pairwise(tokens) if a.key in ("UNWIND", "IN") and b.key == PARAMETER
    }
    if not aliased.isdisjoint(columns):
        return _Action(await prepare(text), per_row=True)
    if mode == "BATCH_SINGLE" or (mode == "BATCH" and "_batch" in aliased | iterated):
        return _Action(await prepare(text), per_row=False)
    given = () if mode == "SINGLE" else option(config, "params", Kind.MAP, {})
    from_rows = used.intersection(columns).difference(given)
    per_row = mode == "SINGLE" or bool(from_rows)
    if mode == "SINGLE":
        prefix = binding("$", columns)
    elif from_rows:
        prefix = binding("$", [name for name in columns if name not in from_rows])
    else:
        prefix = "UNWIND $_batch AS _batch " + binding("_batch.", columns)
    try:
        return _Action(await prepare(prefixed(prefix, text)), per_row)
    except CypherError:
        # An action that takes its input from parameters may declare a column's name itself.
        if from_rows or "_batch" in used:
            with suppress(CypherError):
                return _Action(await prepare(text), per_row)
        raise


class _Iteration:
    """Runs the batches of one call, and counts their outcomes."""

    def __init__(self, call: Invocation, config: Datum) -> None:
        self._call = call
        self._config = config
        self._parameters = option(config, "params", Kind.MAP, {})
        self._size = _positive(config, "batchSize", 10_000)
        most = call.limits.concurrent_batches_max
        concurrency = min(_positive(config, "concurrency", most), most)
        self._concurrency = concurrency if flag_option(config, "parallel", False) else 1
        self._retries_max = min(integer_option(config, "retries", 0), _RETRIES_MAX)
        self._failed_rows_max = integer_option(config, "failedParams", -1)
        self._window: deque[tuple[_Batch, asyncio.Future[BatchOutcome]]] = deque()
        self._counts: Counter[str] = Counter()
        self._errors: Counter[str] = Counter()
        self._failed_rows: dict[str, Datum] = {}

    async def run(self, query: str, action_text: str) -> None:
        call = self._call
        with inside("cypherIterate"):
            program = await call.prepare(query)
            if program.access != "read":
                raise argument_error("this statement cannot write")

        async def action_for(columns: Sequence[str]) -> _Action:
            with inside("cypherAction"):
                return await _action_of(
                    call, action_text, columns, program.traits.unsorted, self._config
                )

        action = await action_for(program.columns) if program.columns else None
        with inside("cypherIterate"):
            if action and action.program.traits.uses_positions:
                program = await call.prepare(query, DynamicOrder(wants_positions=True))
            table = await call.run(program, call.store, self._parameters, stream=True)
        async with nullcontext() if table.rest is None else aclosing(table.rest):
            if not table.columns:
                raise argument_error("cypherIterate must return at least one column")
            action = action or await action_for(table.columns)  # those of a command
            async with aclosing(self._batches(table)) as batches:
                async for batch in batches:
                    self._window.append((batch, self._start(action, batch, 0)))
                    if len(self._window) == self._concurrency:
                        await self._end_oldest(action)
        while self._window:
            await self._end_oldest(action)

    async def _batches(self, first: Table) -> AsyncGenerator[_Batch]:
        table: Table | None = first
        rows: list[dict[str, Datum]] = []
        positions: list[Datum] = []
        size = 0
        while table is not None:
            each = _ROW_BYTES + table.size_bytes // max(len(table.rows), 1)
            for row in table.rows:
                values, position = record_of(table, row)
                rows.append(values)
                positions.append(position)
                size += each
                self._call.keep(each)
                await self._call.spend(2)
                if len(rows) == self._size:
                    yield self._counted(rows, positions, size)
                    rows, positions, size = [], [], 0
            with inside("cypherIterate"):
                table = None if first.rest is None else await anext(first.rest, None)
        if rows or not self._counts["batches"]:  # APOC runs one batch even without rows
            yield self._counted(rows, positions, size)

    def _counted(
        self, rows: list[dict[str, Datum]], positions: list[Datum], size_bytes: int
    ) -> _Batch:
        batch = _Batch(self._counts["batches"], self._counts["rows"], rows, positions, size_bytes)
        self._counts.update(batches=1, rows=len(rows))
        return batch

    def _start(self, action: _Action, batch: _Batch, retry: int) -> asyncio.Future[BatchOutcome]:
        work = partial(self._apply, action, batch, retry)
        return self._call.store.start_batch(work, 0 if retry else len(batch.rows))

    async def _apply(
        self, action: _Action, batch: _Batch, retry: int, store: Store
    ) -> list[list[Datum]]:
        call, rows = self._call, []
        for row in batch.rows:
            rows.append(store.adopt(row))
            await call.spend(weight(row) // 64 + 1)
        common = {**store.adopt(self._parameters), "_batch": rows, "_retry": retry}
        # A variant for these parameters may read positions nevertheless. It then uses the indexes.
        common[POSITION] = (
            {"_batch": batch.positions} if action.program.traits.uses_positions else {}
        )
        for index, own in enumerate(rows if action.per_row else [{}]):
            parameters = {**common, **own, "_count": batch.offset + index}
            await call.run(action.program, store, parameters, stream=False)
            await call.spend(50)
        return []

    async def _end_oldest(self, action: _Action) -> None:
        batch, started = self._window.popleft()
        outcome, retry = await started, 0
        while outcome.error is not None and outcome.is_recoverable and retry < self._retries_max:
            retry += 1
            outcome = await self._start(action, batch, retry)
        self._counts["retries"] += retry
        self._call.keep(-batch.size_bytes)
        if outcome.error is None:
            return
        if not outcome.is_recoverable:
            raise outcome.error
        self._counts.update(failed_batches=1, failed_rows=len(batch.rows))
        if outcome.error.detail in self._errors or len(self._errors) < _MESSAGES_MAX:
            self._errors[outcome.error.detail] += 1
        if self._failed_rows_max >= 0:
            shown = self._failed_rows[str(batch.number)] = batch.rows[: self._failed_rows_max]
            self._call.keep(weight(shown))

    def record(self, seconds: float, changes: dict[str, int]) -> list[Datum]:
        counts, errors = self._counts, dict(self._errors)

        def summary(total: int, failed: int) -> dict[str, Datum]:
            return {"total": total, "committed": total - failed, "failed": failed, "errors": errors}

        return [
            *(counts["batches"], counts["rows"], int(seconds)),
            *(counts["rows"] - counts["failed_rows"], counts["failed_rows"]),
            *(counts["failed_batches"], counts["retries"], errors),
            summary(counts["batches"], counts["failed_batches"]),
            summary(counts["rows"], counts["failed_rows"]),
            False,  # a terminated statement fails instead
            self._failed_rows,
            changes,
        ]


async def _iterate(call: Invocation, query: Datum, action: Datum, config: Datum) -> Records:
    store, iteration = call.store, _Iteration(call, config)
    begin_s, before = store.steady_s(), store.batch_counters()
    await iteration.run(present(query, "cypherIterate"), present(action, "cypherAction"))
    after = store.batch_counters()
    changes = {name: after[field] - before[field] for name, field in STATISTICS.items()}
    if not any(before.values()):  # Neo4j's summary never counts the batches of this procedure
        store.discount_undone_labels()
    return [iteration.record(store.steady_s() - begin_s, changes)]


async def _commit(call: Invocation, text: Datum, parameters: Datum) -> Records:
    with inside("statement"):
        program = await call.prepare(present(text, "statement"))
        tokens = tokens_of(text, call.limits.cypher_tokens_max)
    await call.spend(2 * len(tokens))
    if all(token.key != "LIMIT" for token in tokens):
        raise argument_error("the statement of apoc.periodic.commit must contain a `limit`")
    begin_s, total, count, executions = call.store.steady_s(), 0, 0, 0

    async def run(store: Store) -> list[list[Datum]]:
        given = {"_count": count, "_total": total, **store.adopt(parameters or {})}
        table = await call.run(program, store, given, stream=False)
        if len(table.columns) != 1 or any(type(row[0]) is not int for row in table.rows):
            raise argument_error("the statement must return one column of integers")
        return [[sum(row[0] for row in table.rows)]]

    while (outcome := await call.store.start_batch(run, count)).rows:
        total += (count := outcome.rows[0][0])
        if count <= 0:
            break
        executions += 1
        await call.spend(50)
    if outcome.error is not None and not outcome.is_recoverable:
        raise outcome.error
    errors = {} if outcome.error is None else {outcome.error.detail: 1}
    seconds = int(call.store.steady_s() - begin_s)
    return [[total, executions, seconds, executions + 1, len(errors), errors, 0, {}, False]]


TABLE: Final = (
    built_in(
        "apoc.periodic.commit",
        {"statement": Kind.STRING, "params": Kind.MAP},
        {
            **dict.fromkeys(("updates", "executions", "runtime", "batches"), Kind.INTEGER),
            "failedBatches": Kind.INTEGER,
            "batchErrors": Kind.MAP,
            "failedCommits": Kind.INTEGER,
            "commitErrors": Kind.MAP,
            "wasTerminated": Kind.BOOLEAN,
        },
        _commit,
        "Repeats a statement, each time in a new transaction, until it returns 0.",
        {},
        writes=True,
        in_transactions=True,
    ),
    built_in(
        "apoc.periodic.iterate",
        {"cypherIterate": Kind.STRING, "cypherAction": Kind.STRING, "config": Kind.MAP},
        {
            **dict.fromkeys(("batches", "total", "timeTaken", "committedOperations"), Kind.INTEGER),
            **dict.fromkeys(("failedOperations", "failedBatches", "retries"), Kind.INTEGER),
            **dict.fromkeys(("errorMessages", "batch", "operations"), Kind.MAP),
            "wasTerminated": Kind.BOOLEAN,
            **dict.fromkeys(("failedParams", "updateStatistics"), Kind.MAP),
        },
        _iterate,
        "Runs an action on the rows of a query, in batches that each commit.",
        writes=True,
        in_transactions=True,
    ),
)
