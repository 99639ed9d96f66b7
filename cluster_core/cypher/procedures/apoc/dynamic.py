"""Dynamic Cypher: ``apoc.cypher``, ``apoc.when``, ``apoc.case`` and their writing forms."""

import asyncio
from collections.abc import AsyncGenerator, Callable, Iterator
from contextlib import aclosing, suppress
from functools import partial
from itertools import compress
from typing import Final

from cluster_core.cypher.dynamic_order import POSITION, DynamicOrder
from cluster_core.cypher.errors import CypherError, argument_error, type_error
from cluster_core.cypher.parser.lexer import END
from cluster_core.cypher.procedures.apoc.inner_statements import (
    answers_of,
    groups_of,
    results,
    tokens_in,
    with_variables,
)
from cluster_core.cypher.procedures.arguments import flag_option, present
from cluster_core.cypher.procedures.signatures import (
    Calls,
    Invocation,
    Output,
    Pages,
    Records,
    built_in,
)
from cluster_core.cypher.semantics.sizes import require_room, weight
from cluster_core.cypher.statements import Table
from cluster_core.cypher.values import Datum, Kind

__all__ = [
    "FUNCTIONS",
    "STATISTICS",
    "TABLE",
    "changes_since",
    "record_of",
]

STATISTICS: Final = {
    "nodesCreated": "nodes_created",
    "nodesDeleted": "nodes_deleted",
    "relationshipsCreated": "relationships_created",
    "relationshipsDeleted": "relationships_deleted",
    "propertiesSet": "properties_set",
    "labelsAdded": "labels_added",
    "labelsRemoved": "labels_removed",
}
"""APOC's names for the counters of a statement."""
_SCHEMA_STATISTICS: Final = (
    *("constraintsAdded", "constraintsRemoved", "indexesAdded", "indexesRemoved"),
)


def changes_since(call: Invocation, before: dict[str, int]) -> dict[str, int]:
    """Return APOC's statistics of the writes since the store's counters were ``before``."""
    after = call.store.counters()
    changes = {name: after[field] - before[field] for name, field in STATISTICS.items()}
    return changes | dict.fromkeys(_SCHEMA_STATISTICS, 0)


def record_of(table: Table, row: list[Datum]) -> tuple[dict[str, Datum], list[Datum]]:
    """Return a row as a map, and its position."""
    position = row[-1] if len(row) > len(table.columns) else []
    return dict(zip(table.columns, row, strict=False)), position


async def _run(call: Invocation, text: Datum, parameters: Datum) -> Pages:
    variables = dict(parameters or {})
    positions = variables.pop(POSITION, None)
    positioned = frozenset(positions if isinstance(positions, dict) else ())
    order = DynamicOrder(positioned=positioned, wants_positions=POSITION in call.yielded)
    text = with_variables(call, text, variables)
    async with aclosing(results(call, text, parameters, order)) as parts:
        async for part in parts:
            yield [record_of(part, row) for row in part.rows]


async def _run_timeboxed(call: Invocation, text: Datum, parameters: Datum, timeout: Datum) -> Pages:
    """Only the statement's own time counts, not that in which its caller handles the rows."""
    left_s = present(timeout, "timeout") / 1000
    async with aclosing(results(call, present(text, "statement"), parameters)) as parts:
        while left_s > 0:
            begin_s, box = call.store.steady_s(), asyncio.timeout(left_s)
            try:
                async with box:
                    part = await anext(parts, None)
            except TimeoutError:
                if not box.expired():
                    raise
                part = None
            if part is None:
                return
            left_s -= call.store.steady_s() - begin_s
            yield [[dict(zip(part.columns, row, strict=True))] for row in part.rows]


type _Statement = tuple[Datum, Datum]
"""The text that a call has chosen, and its parameters."""


def _case(conditionals: Datum, otherwise: Datum, params: Datum) -> _Statement:
    conditions, texts = present(conditionals, "conditionals")[::2], conditionals[1::2]
    if len(conditions) != len(texts):
        raise argument_error("`conditionals` must have a statement after each condition")
    for condition, text in zip(conditions, texts, strict=True):
        if not (condition is None or type(condition) is bool) or type(text) is not str:
            raise type_error("`conditionals` must have a boolean and a string in turn")
    return next(compress(texts, conditions), otherwise), params


def _when(condition: Datum, then: Datum, otherwise: Datum, params: Datum) -> _Statement:
    present(then, "ifQuery")
    return then if condition else otherwise, params


def _run_chosen(choose: Callable[..., _Statement], call: Invocation, *arguments: Datum) -> Pages:
    text, parameters = choose(*arguments)
    return _run(call, text, parameters) if text else _empty_map()


async def _empty_map() -> Pages:
    yield [[{}, []]]


async def _chosen(choose: Callable[..., _Statement], call: Invocation, calls: Calls) -> Calls:
    """Return the statements up to the first invalid call, which will fail when it runs alone."""
    statements = []
    with suppress(CypherError):
        for arguments in calls:
            statements.append(choose(*arguments))
            await call.spend(2 + (len(arguments[0]) // 4 if type(arguments[0]) is list else 0))
    return statements


async def _run_ahead(
    choose: Callable[..., _Statement] | None, call: Invocation, calls: Calls
) -> list[Output | None]:
    """Without ``choose``, the arguments are the text and the parameters."""
    if POSITION in call.yielded:
        return []
    statements = calls if choose is None else await _chosen(choose, call, calls)
    outputs: list[Output | None] = [
        [[{}, []]] if choose and not text else None for text, _ in statements
    ]
    for group in await groups_of(call, statements):
        columns, answers = group.program.columns, await answers_of(call, group)
        for index, parameters in group.calls:
            if (rows := answers.get(index)) is not None:
                outputs[index] = [(dict(zip(columns, row, strict=False)), []) for row in rows]
            elif not group.program.requirements.calls:
                outputs[index] = _run(call, statements[index][0], parameters)
            await call.spend(1 + len(rows or ()))
    return outputs


def _statements_in(call: Invocation, script: str) -> Iterator[str]:
    """Split at semicolons, and leave out a shell's ``:begin``, ``:commit`` and ``:rollback``."""
    begin = None
    for token in tokens_in(call, script):
        if token.key in (";", END):
            if begin is not None:
                yield script[begin : token.start]
            begin = None
        elif begin is None and token.key not in (":", "BEGIN", "COMMIT", "ROLLBACK"):
            begin = token.start


async def _run_many(call: Invocation, script: Datum, parameters: Datum, config: Datum) -> Pages:
    store = call.store
    for text in _statements_in(call, present(script, "statement")):
        begin_s, before, count = store.steady_s(), store.counters(), 0
        async with aclosing(results(call, text, parameters)) as parts:
            async for part in parts:
                maps = (dict(zip(part.columns, row, strict=True)) for row in part.rows)
                yield list(enumerate(maps, count))
                count += len(part.rows)
        if flag_option(config, "statistics", True):
            elapsed_ms = int(1000 * (store.steady_s() - begin_s))
            yield [[-1, {"rows": count, "time": elapsed_ms, **changes_since(call, before)}]]


async def _first_column(call: Invocation, text: Datum, parameters: Datum, *, many: bool) -> Records:
    values: list[Datum] = []
    size = 0
    async with aclosing(results(call, with_variables(call, text, parameters), parameters)) as parts:
        async for part in parts:
            if not part.columns:
                raise argument_error("the statement must return a column")
            if not many:
                return [[part.rows[0][0] if part.rows else None]]
            values += (column := [row[0] for row in part.rows])
            call.keep(added := weight(column))
            require_room(size := size + added)
    return [[values]]


async def _first_columns(
    call: Invocation, calls: Calls, *, many: bool
) -> AsyncGenerator[list[Datum]]:
    answers: dict[int, list[list[Datum]]] = {}
    for group in await groups_of(call, calls):
        answers |= await answers_of(call, group)
    values: list[Datum] = []
    for index, arguments in enumerate(calls):
        if (rows := answers.get(index)) is not None:
            values.append([row[0] for row in rows] if many else rows[0][0] if rows else None)
            continue
        alone = call.on(call.store)
        try:
            ((value,),) = await _first_column(alone, *arguments, many=many)
        finally:
            alone.release()
        yield [*values, value]
        values = []
    yield values


_S, _M = Kind.STRING, Kind.MAP
_STATEMENT: Final = {"statement": _S, "params": _M}
_BRANCH: Final = {"elseQuery": _S, "params": _M}
_VALUE: Final = {"value": _M}
_dynamic: Final = partial(built_in, is_guard=True)  # the inner statement may have a guard
_positioned: Final = partial(_dynamic, gives_positions=True)

TABLE: Final = (
    _positioned(
        "apoc.cypher.run",
        _STATEMENT,
        _VALUE,
        _run,
        "Runs a statement that only reads.",
        ahead=partial(_run_ahead, None),
    ),
    _dynamic(
        "apoc.cypher.runTimeboxed",
        {**_STATEMENT, "timeout": Kind.INTEGER},
        _VALUE,
        _run_timeboxed,
        "Runs a statement that only reads, and stops it after so many milliseconds.",
    ),
    *(
        _positioned(
            f"apoc.cypher.{name}", _STATEMENT, _VALUE, _run, "Runs a statement.", writes=True
        )
        for name in ("doIt", "runWrite")
    ),
    *(
        _dynamic(
            f"apoc.cypher.{name}",
            {**_STATEMENT, "config": _M},
            {"row": Kind.INTEGER, "result": _M},
            _run_many,
            f"Runs statements that are separated by semicolons{' and only read' * (not writes)}.",
            {},
            writes=writes,
        )
        for name, writes in (("runMany", True), ("runManyReadOnly", False))
    ),
    *(
        _positioned(
            f"apoc.{'do.' * writes}{name}",
            {**takes, **_BRANCH},
            _VALUE,
            partial(_run_chosen, choose),
            f"Runs the {'read-only ' * (not writes)}statement that {chooser}.",
            *("", {}),
            ahead=None if writes else partial(_run_ahead, choose),
            writes=writes,
        )
        for writes in (False, True)
        for name, takes, choose, chooser in (
            ("when", {"condition": Kind.BOOLEAN, "ifQuery": _S}, _when, "a condition selects"),
            ("case", {"conditionals": Kind.LIST}, _case, "follows the first true condition"),
        )
    ),
)

FUNCTIONS: Final = tuple(
    _dynamic(
        f"apoc.cypher.runFirstColumn{name}",
        _STATEMENT,
        {"value": kind},
        partial(_first_column, many=kind is Kind.LIST),
        f"Returns {what} of a statement that only reads.",
        batch_body=partial(_first_columns, many=kind is Kind.LIST),
    )
    for name, kind, what in (
        ("Single", Kind.ANY, "the first value"),
        ("Many", Kind.LIST, "the first column"),
    )
)
