"""Inner statements: the Cypher that procedures run, for one call or for a batch of them.

An inner statement runs on the caller's store, and so in its transaction, read set and counters.
:meth:`Invocation.prepare` refuses one that needs more than the calling procedure has declared.
"""

import re
from collections import defaultdict
from collections.abc import AsyncGenerator, Iterable, Iterator
from contextlib import aclosing, contextmanager, nullcontext, suppress
from typing import Final, NamedTuple

from cluster_core.common.cypher_names import backticked
from cluster_core.cypher.dynamic_order import CALLS, DEFAULT_ORDER, POSITION, DynamicOrder
from cluster_core.cypher.errors import CypherError, argument_error
from cluster_core.cypher.parser.lexer import Token, tokens_of
from cluster_core.cypher.procedures.arguments import present
from cluster_core.cypher.procedures.signatures import Calls, Invocation
from cluster_core.cypher.statements import Program, Table
from cluster_core.cypher.values import Datum
from cluster_core.errors import Forbidden, TooLarge

__all__ = [
    "Group",
    "answers_of",
    "binding",
    "groups_of",
    "inside",
    "prefixed",
    "results",
    "tokens_in",
    "with_variables",
]

_STATEMENT_WORK: Final = 50
_GROUP_MIN: Final = 4
"""Fewer calls are not worth the batch form."""
_TRIAL_CALLS: Final = 16
"""These show whether the calls of a group return several rows, whose order might change."""
_ANSWERS_SHARE: Final = 64
"""The rows of a batch may take one in so many bytes of a statement's memory."""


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
                await call.spend(_STATEMENT_WORK + table.size_bytes // 64)
                table.rows[:] = call.store.intern(table.rows)  # it may have read the column cache
                yield table
                call.keep(-table.size_bytes)
                table = None if first.rest is None else await anext(first.rest, None)


def with_variables(call: Invocation, text: str | None, parameters: Datum) -> str:
    """Make the parameters variables too. A prefix such as ``CYPHER 5`` stays in front."""
    present(text, "statement")
    assert text is not None
    begin = 0
    if parameters and text.lstrip()[:6].upper() == "CYPHER":
        names = (token for token in tokens_in(call, text)[1:] if token.is_name or token.key == "@")
        begin = next((name.start for name in names if not _is_option(text, name)), 0)
    return text[:begin] + prefixed(binding("$", sorted(parameters or ())), text[begin:])


def _is_option(text: str, token: Token) -> bool:
    return text[token.end :].lstrip().startswith("=") or text[: token.start].rstrip().endswith("=")


def tokens_in(call: Invocation, text: str) -> list[Token]:
    with inside("in the inner statement"):
        tokens = tokens_of(text, call.limits.cypher_tokens_max)
    call.meter.charge(2 * len(tokens))
    return tokens


class Group(NamedTuple):
    """Calls that run the same text with the same names of parameters."""

    text: str
    program: Program
    calls: list[list[Datum]]
    """The index and the parameters of each."""


async def groups_of(call: Invocation, statements: Calls) -> list[Group]:
    """Group pairs of a text and its parameters. Small groups and invalid texts are left out."""
    alike: defaultdict[tuple[str, ...], list[list[Datum]]] = defaultdict(list)
    for index, (text, given) in enumerate(statements):
        if text and POSITION not in (parameters := given or {}):
            alike[text, *parameters].append([index, parameters])
            await call.spend(1 + len(parameters) // 8)
    groups = []
    for (given, *_), calls in alike.items():
        if len(calls) >= _GROUP_MIN:
            with suppress(CypherError, Forbidden, TooLarge):  # raised when the call runs alone
                text = with_variables(call, given, calls[0][1])
                groups.append(Group(text, await call.prepare(text), calls))
            await call.spend(_STATEMENT_WORK)
    return groups


async def answers_of(call: Invocation, group: Group) -> dict[int, list[list[Datum]]]:
    """Run a group in its batch form, and return the rows of each call by its index.

    A call is left out unless it would certainly get the same rows alone, so it must then run alone.
    That is also how a call fails, and how the keys that a restricted user reads are noted.
    """
    form, calls = group.program.traits.batch_form, group.calls
    if form is None or not form.parameters <= calls[0][1].keys() or call.store.is_restricted:
        return {}
    if form.keeps_order:
        return await _answers(call, group, calls)
    answers: dict[int, list[list[Datum]]] = {}
    for some in filter(None, (calls[:_TRIAL_CALLS], calls[_TRIAL_CALLS:])):
        found = await _answers(call, group, some)
        answers |= {index: rows for index, rows in found.items() if len(rows) <= 1}
        if len(answers) < len(some):
            break
    return answers


async def _answers(
    call: Invocation, group: Group, calls: list[list[Datum]]
) -> dict[int, list[list[Datum]]]:
    answers: dict[int, list[list[Datum]]] = {index: [] for index, _ in calls}
    order, size = DynamicOrder(batch_columns=tuple(group.program.columns)), 0
    try:
        async with aclosing(results(call, group.text, {CALLS: calls}, order)) as parts:
            async for part in parts:
                size += part.size_bytes
                if size > call.limits.cypher_memory_bytes_max // _ANSWERS_SHARE:
                    return {}
                for row in part.rows:
                    answers[row.pop()].append(row)
    except CypherError, TooLarge:
        return {}
    call.keep(size)
    return answers
