"""Dynamic Cypher: ``apoc.cypher``, ``apoc.when``, ``apoc.case`` and their writing forms.

An inner statement runs on the caller's store, and so in its transaction, read set and counters.
:meth:`Invocation.prepare` refuses one that needs more than the calling procedure has declared.
"""

import asyncio
import re
from collections.abc import AsyncGenerator, Iterable, Iterator
from contextlib import aclosing, contextmanager, nullcontext
from functools import partial
from typing import Final

from cluster_core.common.cypher_names import backticked
from cluster_core.cypher.dynamic_order import DEFAULT_ORDER, POSITION, DynamicOrder
from cluster_core.cypher.errors import CypherError, argument_error, type_error
from cluster_core.cypher.parser.lexer import END, Token, tokens_of
from cluster_core.cypher.procedures.arguments import flag_option, present
from cluster_core.cypher.procedures.signatures import Invocation, Pages, Records, built_in
from cluster_core.cypher.semantics.sizes import require_room, weight
from cluster_core.cypher.statements import Table
from cluster_core.cypher.values import Datum, Kind

__all__ = [
    "FUNCTIONS",
    "STATISTICS",
    "TABLE",
    "binding",
    "changes_since",
    "inside",
    "prefixed",
    "record_of",
    "results",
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


@contextmanager
def inside(argument: str) -> Iterator[None]:
    """Name ``argument`` in an error, and drop its offset, which is not the outer statement's."""
    try:
        yield
    except CypherError as error:
        error.offset, error.detail = None, f"{argument}: {error.detail}"
        error.args = (error.detail,)
        raise


_COMPOSED: Final = re.compile(r"(?is)(?>(?:\s+|//[^\n]*|/\*.*?\*/)*)(?:WHEN\b|\{)")


def binding(source: str, columns: Iterable[str]) -> str:
    """Return a ``WITH`` that makes a variable of each parameter, or of each key of a map."""
    names = [backticked(name) for name in columns]
    return f"WITH {', '.join(f'{source}{name} AS {name}' for name in names)} " if names else ""


def prefixed(clauses: str, text: str) -> str:
    """Put clauses before a statement. Only ``NEXT`` can give rows to ``WHEN`` or to braces."""
    return f"{clauses}RETURN * NEXT {text}" if clauses and _COMPOSED.match(text) else clauses + text


async def results(
    call: Invocation, text: str, parameters: Datum, order: DynamicOrder = DEFAULT_ORDER
) -> AsyncGenerator[Table]:
    """Run a statement, and yield its result in one or more parts. The caller must close this."""
    with inside("in the inner statement"):
        program = await call.prepare(text, order)
        if program.requirements.command or program.requirements.administers:
            raise argument_error("it cannot be an administration command")
        first = await call.run(program, call.store, parameters or {}, stream=True)
        async with nullcontext() if first.rest is None else aclosing(first.rest):
            table: Table | None = first
            while table is not None:
                call.keep(table.size_bytes)
                await call.spend(50 + table.size_bytes // 64)
                table.rows[:] = call.store.intern(table.rows)  # it may have read the column cache
                yield table
                call.keep(-table.size_bytes)
                table = None if first.rest is None else await anext(first.rest, None)


def _with_variables(call: Invocation, text: str | None, parameters: Datum) -> str:
    """Make the parameters variables too. A prefix such as ``CYPHER 5`` stays in front."""
    present(text, "statement")
    assert text is not None
    begin = 0
    if parameters and text.lstrip()[:6].upper() == "CYPHER":
        names = (token for token in _tokens(call, text)[1:] if token.is_name)
        begin = next((name.start for name in names if not _is_option(text, name)), 0)
    return text[:begin] + prefixed(binding("$", sorted(parameters or ())), text[begin:])


def _is_option(text: str, token: Token) -> bool:
    return text[token.end :].lstrip().startswith("=") or text[: token.start].rstrip().endswith("=")


def _tokens(call: Invocation, text: str) -> list[Token]:
    with inside("in the inner statement"):
        tokens = tokens_of(text, call.limits.cypher_tokens_max)
    call.meter.charge(2 * len(tokens))
    return tokens


def record_of(table: Table, row: list[Datum]) -> tuple[dict[str, Datum], list[Datum]]:
    """Return a row as a map, and its position."""
    position = row[-1] if len(row) > len(table.columns) else []
    return dict(zip(table.columns, row, strict=False)), position


async def _run(call: Invocation, text: Datum, parameters: Datum) -> Pages:
    variables = dict(parameters or {})
    positions = variables.pop(POSITION, None)
    positioned = frozenset(positions if isinstance(positions, dict) else ())
    order = DynamicOrder(positioned=positioned, wants_positions=POSITION in call.yielded)
    text = _with_variables(call, text, variables)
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


async def _case(call: Invocation, conditionals: Datum, otherwise: Datum, params: Datum) -> Pages:
    conditions, texts = present(conditionals, "conditionals")[::2], conditionals[1::2]
    if len(conditions) != len(texts):
        raise argument_error("`conditionals` must have a statement after each condition")
    for condition, text in zip(conditions, texts, strict=True):
        if not (condition is None or type(condition) is bool) or type(text) is not str:
            raise type_error("`conditionals` must have a boolean and a string in turn")
    pairs = zip(conditions, texts, strict=True)
    if not (chosen := next((text for condition, text in pairs if condition), otherwise)):
        yield [[{}, []]]
        return
    async with aclosing(_run(call, chosen, params)) as pages:
        async for page in pages:
            yield page


def _when(
    call: Invocation, condition: Datum, then: Datum, otherwise: Datum, params: Datum
) -> Pages:
    return _case(call, [condition, present(then, "ifQuery")], otherwise, params)


def _statements_in(call: Invocation, script: str) -> Iterator[str]:
    """Split at semicolons, and leave out a shell's ``:begin``, ``:commit`` and ``:rollback``."""
    begin = None
    for token in _tokens(call, script):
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
    async with aclosing(
        results(call, _with_variables(call, text, parameters), parameters)
    ) as parts:
        async for part in parts:
            if not part.columns:
                raise argument_error("the statement must return a column")
            if not many:
                return [[part.rows[0][0] if part.rows else None]]
            values += (column := [row[0] for row in part.rows])
            call.keep(added := weight(column))
            require_room(size := size + added)
    return [[values]]


_S, _M = Kind.STRING, Kind.MAP
_STATEMENT: Final = {"statement": _S, "params": _M}
_BRANCH: Final = {"elseQuery": _S, "params": _M}
_VALUE: Final = {"value": _M}
_dynamic: Final = partial(built_in, is_guard=True)  # the inner statement may have a guard
_positioned: Final = partial(_dynamic, gives_positions=True)

TABLE: Final = (
    _positioned("apoc.cypher.run", _STATEMENT, _VALUE, _run, "Runs a statement that only reads."),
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
            body,
            f"Runs the {'read-only ' * (not writes)}statement that {chooser}.",
            *("", {}),
            writes=writes,
        )
        for writes in (False, True)
        for name, takes, body, chooser in (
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
    )
    for name, kind, what in (
        ("Single", Kind.ANY, "the first value"),
        ("Many", Kind.LIST, "the first column"),
    )
)
