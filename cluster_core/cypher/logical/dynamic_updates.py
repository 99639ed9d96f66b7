"""Write analysis of the literal statements of dynamic Cypher, as in ``apoc.do.when``."""

from __future__ import annotations

from collections.abc import Iterator
from functools import lru_cache
from typing import Final, Literal, NamedTuple

from cluster_core.cypher.binder.bound_tree import CallProcedure
from cluster_core.cypher.errors import CypherError
from cluster_core.cypher.parser import clauses as syntax
from cluster_core.cypher.parser.expressions import (
    Constant,
    ElementPattern,
    Expression,
    ListOf,
    MapOf,
    Parameter,
    Variable,
)
from cluster_core.cypher.parser.parser import parse
from cluster_core.cypher.parser.walking import walk_syntax
from cluster_core.errors import TooLarge

__all__ = ["LABEL", "DynamicUpdate", "dynamic_updates"]

LABEL: Final = ""


class DynamicUpdate(NamedTuple):
    key: str | None
    """A property, ``LABEL``, or None for any."""
    subject: Expression | Literal["found"] | None
    """The call's argument that is updated, or None if the subject is unknown.

    "found" is for an element that a pattern finds, and that gets a map which is no literal.
    """


_UNKNOWN: Final = DynamicUpdate(None, None)
_CREATING: Final = ("apoc.create.node", "apoc.create.relationship")


class _Write(NamedTuple):
    key: str | None
    name: str | None
    """That of its subject, or None for one that the statement computes."""
    is_from_data: bool = False


class _Summary(NamedTuple):
    writes: list[_Write]
    found: set[str]
    """The variables in the patterns of ``MATCH`` and ``MERGE``."""


def dynamic_updates(call: CallProcedure) -> Iterator[DynamicUpdate]:
    """Yield the updates of elements that existed before the call. Another procedure may do any."""
    match call.procedure.name, call.arguments:
        case "apoc.do.case", [ListOf(cases), otherwise, parameters]:
            texts = [*cases[1::2], otherwise]
        case "apoc.do.when", [_, *texts, parameters]:
            pass
        case "apoc.cypher.doIt" | "apoc.cypher.runWrite", [*texts, parameters]:
            pass
        case _:
            yield _UNKNOWN
            return
    for text in texts:
        summary = _summary(str(text.value or "")) if isinstance(text, Constant) else None
        if summary is None:
            yield _UNKNOWN
            continue
        for key, name, is_from_data in summary.writes:
            if name is None or not isinstance(parameters, MapOf):
                yield DynamicUpdate(key, None)
            elif name in (given := dict(zip(parameters.keys, parameters.values, strict=True))):
                yield DynamicUpdate(key, given[name])
            if name in summary.found:  # it may hide a parameter
                yield DynamicUpdate(key, "found" if is_from_data else None)


@lru_cache(maxsize=8)
def _summary(text: str) -> _Summary | None:
    try:
        parts = [*walk_syntax(parse(text))] if text.strip() else []
    except (CypherError, TooLarge):
        return None
    computed = {name for part in parts for name in _computed_by(part)}
    writes = [
        write._replace(name=None) if write.name in computed else write
        for part in parts
        for write in _writes(part)
    ]
    searches = [part for part in parts if isinstance(part, syntax.Match | syntax.Merge)]
    patterns = (it for it in walk_syntax(searches) if isinstance(it, ElementPattern))
    return _Summary(writes, {it.variable.name for it in patterns if it.variable})


def _writes(part: object) -> list[_Write]:
    match part:
        case syntax.SetProperty(subject, Constant(str(key))):
            return [_Write(key, _name_of(subject))]
        case syntax.SetProperties(subject, MapOf(keys), False):
            return [_Write(key, _name_of(subject)) for key in keys]
        case syntax.SetProperty(subject) | syntax.SetProperties(subject, MapOf()):
            return [_Write(None, _name_of(subject))]
        case syntax.SetProperties(subject):
            return [_Write(None, _name_of(subject), is_from_data=True)]
        case syntax.SetLabels(subject):
            return [_Write(LABEL, _name_of(subject))]
        case syntax.CallProcedure(name) if name.startswith(_CREATING):
            return []
    return [_Write(None, None)] if isinstance(part, syntax.Delete | syntax.CallProcedure) else []


def _computed_by(part: object) -> list[str]:
    """Return the variables that it binds to anything but a pattern's element or their namesake."""
    match part:
        case syntax.Item(value, name) if _name_of(value) != name:
            return [name]
        case syntax.Unwind(variable=variable) | syntax.Foreach(variable=variable):
            return [variable.name]
        case syntax.Let(values):
            return [variable.name for variable, _ in values]
        case syntax.CallProcedure(yields=list(yields)):
            return [variable.name for _, variable in yields]
    return []


def _name_of(value: Expression) -> str | None:
    """Each parameter of dynamic Cypher is also a variable."""
    return value.name if isinstance(value, Variable | Parameter) else None
