"""Puts a statement into a context that prepares it differently: a subquery, or dynamic Cypher.

Either the whole statement moves there, or only its writes, which then get their rows as imported
variables or as parameters.
"""

import json
import random
import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Final

from tests.oracle.cases import Case
from tests.oracle.templates import chosen

__all__ = ["APOC_CONTEXTS", "CONTEXTS", "PLUGINS", "nested", "placed", "without_plugin"]

PLUGINS: Final = Path(__file__).parent / "plugins"
_DO_IT: Final = "apoc.cypher.doIt"
_PLUGIN: Final = "oracle.run"
_PROCEDURES: Final = {"doIt": _DO_IT, "a plugin": _PLUGIN}
APOC_CONTEXTS: Final = ("CALL", "IN TRANSACTIONS", "iterate", "doIt")
CONTEXTS: Final = (*APOC_CONTEXTS, "a plugin")
_ITERATED: Final = "YIELD total, failedOperations RETURN total, failedOperations"
_DONE: Final = "YIELD value RETURN count(*) >= 0 AS done"
_RETURNS: Final = re.compile(r"(?i)\bRETURN\b[^{}]*$")


def nested(chance: random.Random, cases: Iterable[Case]) -> Iterator[Case]:
    """Yield each case of one auto-commit write, as a whole in some context."""
    for case in cases:
        statement, *others = case.statements
        if statement.may_write and not (others or case.ending or statement.may_change_schema):
            context = chance.choice(CONTEXTS)
            text = _whole(context, statement.text, statement.parameters or ())
            statements = (statement._replace(text=text, ordered=False),)
            yield case._replace(statements=statements, topic=f"in {context}")


def placed(
    chance: random.Random,
    context: str,
    rows: str,
    variables: Sequence[str],
    writes: str,
    parameters: Mapping[str, object],
) -> str:
    """Return a statement that runs ``writes`` in a context, on the variables of ``rows``."""
    if chance.random() < 0.25:
        return _whole(context, f"{rows} {writes}", parameters)
    names = ", ".join(variables)
    if context == "iterate":
        options = chosen(chance, "«¦¦batchSize: 4, »") + f"params: {_map(parameters)}"
        return _iterate(f"{rows} RETURN {names}", writes, options)
    if context not in _PROCEDURES:
        batches = "" if context == "CALL" else chosen(chance, " IN TRANSACTIONS«¦ OF 4 ROWS»")
        return f"{rows} CALL {{ WITH {names} {writes} }}{batches}"
    procedure = _PROCEDURES[context]
    if chance.random() < 0.3:
        return f"{rows} CALL {procedure}({_quoted(writes)}, {_map(parameters, variables)}) {_DONE}"
    unpacked = ", ".join(f"entry.{name} AS {name}" for name in variables)
    inner = f"UNWIND {chosen(chance, '«$¦»')}entries AS entry WITH {unpacked} {writes}"
    call = f"CALL {procedure}({_quoted(inner)}, {_map(parameters, ['entries'])})"
    return f"{rows} WITH collect({_map((), variables)}) AS entries {call} {_DONE}"


def without_plugin(case: Case) -> Case:
    """Return the equivalent case for Neo4j, which lacks the plugin."""
    statements = (s._replace(text=s.text.replace(_PLUGIN, _DO_IT)) for s in case.statements)
    return case._replace(statements=tuple(statements))


def _whole(context: str, text: str, parameters: Iterable[str]) -> str:
    if context == "iterate":
        return _iterate("RETURN 1 AS once", text, f"params: {_map(parameters)}")
    if context in _PROCEDURES:
        return f"CALL {_PROCEDURES[context]}({_quoted(text)}, {_map(parameters)}) {_DONE}"
    body = _RETURNS.sub("RETURN 1 AS returned", text)  # a subquery needs an alias for each column
    batches = "" if context == "CALL" else " IN TRANSACTIONS"
    return f"CALL () {{ {body} }}{batches} RETURN count(*) AS count"


def _iterate(source: str, action: str, options: str) -> str:
    arguments = f"{_quoted(source)}, {_quoted(action)}, {{{options}}}"
    return f"CALL apoc.periodic.iterate({arguments}) {_ITERATED}"


def _map(parameters: Iterable[str], variables: Iterable[str] = ()) -> str:
    entries = [f"{name}: ${name}" for name in parameters] + [f"{v}: {v}" for v in variables]
    return f"{{{', '.join(entries)}}}"


def _quoted(text: str) -> str:
    return json.dumps(text, ensure_ascii=False)
