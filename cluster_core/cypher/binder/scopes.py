"""Which names mean what at a place in the text, and what is learned of a statement on the way."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from difflib import get_close_matches
from typing import Final

from cluster_core.cypher.errors import syntax_error
from cluster_core.cypher.parser.expressions import Expression, Slot, Variable
from cluster_core.cypher.procedures import Procedure
from cluster_core.cypher.values import Kind

__all__ = ["Findings", "Scope", "suggestion"]

_SUGGESTED_LENGTH_MAX: Final = 50


@dataclass(slots=True)
class Findings:
    """Of the whole statement."""

    nested: Callable[[Expression, Scope], Expression]
    """Checks an expression that has clauses or patterns in it."""
    names: list[str] = field(default_factory=list)
    """Of each slot; empty where it has none."""
    kinds: list[Kind] = field(default_factory=list)
    uses: list[int] = field(default_factory=list)
    """The slot of each variable that was mentioned after it was declared, in turn."""
    parameters: dict[str, int] = field(default_factory=dict)
    """With the offset of each."""
    labels: set[str] = field(default_factory=set)
    types: set[str] = field(default_factory=set)
    procedures: list[Procedure] = field(default_factory=list)
    has_choices: bool = False
    """Whether some pattern can be searched in several ways."""
    graphs: int = 0
    pairs: int = 0
    """Of nodes in one clause, in all clauses: the optimizer weighs each against each."""
    writes: int = 0
    """How many clauses do."""
    writes_in_transactions: int = 0
    depth: int = 0

    def slot(self, kind: Kind = Kind.ANY, name: str = "") -> int:
        self.names.append(name)
        self.kinds.append(kind)
        return len(self.names) - 1


class Scope:
    __slots__ = ("findings", "outer", "own")

    def __init__(
        self,
        findings: Findings,
        own: Mapping[str, int] | None = None,
        outer: Scope | None = None,
    ) -> None:
        self.findings = findings
        self.own = dict(own or {})
        self.outer = outer
        """What is around a subquery or a comprehension: no ``WITH`` in there drops it."""

    def inner(self) -> Scope:
        return Scope(self.findings, outer=self)

    def visible(self) -> dict[str, int]:
        return self.own if self.outer is None else self.outer.visible() | self.own

    def find(self, name: str) -> int | None:
        scope: Scope | None = self
        while scope is not None and name not in scope.own:
            scope = scope.outer
        return None if scope is None else scope.own[name]

    def use(self, variable: Variable) -> Slot:
        index = self.find(variable.name)
        if index is None:
            hint = suggestion(variable.name, list(self.visible()))
            sentence = f"`{variable.name}` is not defined{hint}"
            raise syntax_error("UndefinedVariable", sentence, variable.start)
        self.findings.uses.append(index)
        return Slot(index, start=variable.start, end=variable.end)

    def shadow(self, variable: Variable, kind: Kind) -> int:
        """A new variable, whether or not the name has a meaning already."""
        slot = self.own[variable.name] = self.findings.slot(kind, variable.name)
        return slot

    def declare(self, variable: Variable | None, kind: Kind) -> int:
        if variable is None:
            return self.findings.slot(kind)
        self.refuse_if_bound(variable)
        return self.shadow(variable, kind)

    def refuse_if_bound(self, variable: Variable) -> None:
        if self.find(variable.name) is not None:
            sentence = f"`{variable.name}` is defined already, and cannot be made anew here"
            raise syntax_error("VariableAlreadyBound", sentence, variable.start)


def suggestion(name: str, known: list[str]) -> str:
    """The end of a sentence about a name that nobody knows."""
    close = get_close_matches(name[:_SUGGESTED_LENGTH_MAX], known[:1000], 1, 0.75)
    return f": did you mean `{close[0]}`?" if close else ""
