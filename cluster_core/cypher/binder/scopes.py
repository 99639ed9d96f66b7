"""Variable scopes, and the facts that the binder collects about a statement."""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from difflib import get_close_matches
from typing import Final

from cluster_core.common.reports.statement_usage import MergeKey
from cluster_core.cypher.binder.bound_tree import Query
from cluster_core.cypher.dynamic_order import DEFAULT_ORDER, DynamicOrder
from cluster_core.cypher.errors import syntax_error
from cluster_core.cypher.list_paths import NO_LISTS, ListPaths
from cluster_core.cypher.notifications import Mistake
from cluster_core.cypher.parser.expressions import Expression, Slot, Variable
from cluster_core.cypher.procedures import Procedure
from cluster_core.cypher.requirements import Called
from cluster_core.cypher.values import Kind

__all__ = ["Scope", "StatementInfo", "suggestion"]

_SUGGESTED_LENGTH_MAX: Final = 50


@dataclass(slots=True)
class StatementInfo:
    """Facts about the whole statement, collected during binding and used by the planner."""

    nested: Callable[[Expression, Scope], Expression]
    """Binds an expression that contains clauses or patterns."""
    version: str | None = None
    """The number after ``CYPHER`` (``versions.py``)."""
    names: list[str] = field(default_factory=list)
    """The variable name of each slot; empty for an anonymous one."""
    kinds: list[Kind] = field(default_factory=list)
    uses: list[int] = field(default_factory=list)
    """The slot of every variable reference, in order of binding; later, of the logical plan."""
    parameters: dict[str, int] = field(default_factory=dict)
    """The offset in the text of each parameter."""
    labels: set[str] = field(default_factory=set)
    types: set[str] = field(default_factory=set)
    procedures: list[Procedure] = field(default_factory=list)
    privileges: set[str] | None = None
    """Those of its procedures and listings. None if it has neither."""
    calls: set[Called] = field(default_factory=set)
    lists_administration: bool = False
    """It shows users, roles, privileges, aliases or databases."""
    has_choices: bool = False
    """True if some pattern has several possible plans, so the planner needs statistics."""
    graphs: int = 0
    pairs: int = 0
    """Pairs of nodes within a clause, summed over all clauses: a measure of the optimizer's
    work.
    """
    writes: int = 0
    """The number of updating clauses."""
    has_updates: bool = False
    """True if not only procedures write."""
    merges: bool = False
    merge_keys: tuple[MergeKey, ...] = ()
    """The keys by which it merges nodes, for the index advice."""
    summarizes: bool = False
    """True if it aggregates, or has ``ORDER BY`` with ``LIMIT``, before its first write."""
    prefix_clauses: int = 0
    """The number of logical operators before the first that writes."""
    writes_in_transactions: int = 0
    has_element_parameters: bool = False
    """Parameters may contain nodes and relationships, as those from a procedure do."""
    order: DynamicOrder = DEFAULT_ORDER
    unsorted_result: ListPaths = NO_LISTS
    position_slot: int | None = None
    """Holds the positions that ``order`` wants."""
    uses_positions: bool = False
    has_guards: bool = False
    """It calls a function or procedure for the error that this may raise."""
    builds_vector_or_uuid: bool = False
    """For the version gate of these types."""
    queries: list[Query] = field(default_factory=list)
    """The statement and its subqueries, each after those that it contains."""
    segment_slots: dict[int, int] = field(default_factory=dict)
    """For the leader of each page (``logical/paging.py``), the slot that numbers its segments."""
    trail_slots: set[int] = field(default_factory=set)
    """The paths and lists that the patterns before a page bind."""
    id_aliases: set[int] = field(default_factory=set)
    """The slots that hold a result of ``id()``."""
    unwound_variables: int = 0
    """The variables that the branches of unions after ``NEXT`` declare again."""
    mistakes: list[Mistake] = field(default_factory=list)
    """Those that only the scopes, signatures and plan show. ``review.py`` reports them."""
    depth: int = 0
    search_depth: int = 0
    """The clauses with ``SEARCH`` that are being bound."""
    reads_files: bool = False
    csv_slots: Mapping[str, int] = field(default_factory=dict)
    """The slots of ``linenumber()`` and ``file()`` for the clause that is being bound."""

    def slot(self, kind: Kind = Kind.ANY, name: str = "") -> int:
        self.names.append(name)
        self.kinds.append(kind)
        return len(self.names) - 1


class Scope:
    """Maps the variable names that are visible at one point of a statement to their slots."""

    __slots__ = ("info", "outer", "own")

    def __init__(
        self,
        info: StatementInfo,
        own: Mapping[str, int] | None = None,
        outer: Scope | None = None,
    ) -> None:
        self.info = info
        self.own = dict(own or {})
        self.outer = outer
        """The scope around a subquery or comprehension. An inner ``WITH`` does not hide it."""

    def inner(self) -> Scope:
        return Scope(self.info, outer=self)

    def without(self, name: str) -> Scope:
        return Scope(self.info, {it: slot for it, slot in self.visible().items() if it != name})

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
            message = f"`{variable.name}` is not defined{hint}"
            error = syntax_error("UndefinedVariable", message, variable.start)
            raise error.worded(f"Variable `{variable.name:.256}` not defined")
        self.info.uses.append(index)
        return Slot(index, start=variable.start, end=variable.end)

    def shadow(self, variable: Variable, kind: Kind) -> int:
        """Declare a variable, even if its name is already bound."""
        slot = self.own[variable.name] = self.info.slot(kind, variable.name)
        return slot

    def declare(self, variable: Variable | None, kind: Kind) -> int:
        if variable is None:
            return self.info.slot(kind)
        self.refuse_if_bound(variable)
        return self.shadow(variable, kind)

    def refuse_if_bound(self, variable: Variable) -> None:
        if self.find(variable.name) is not None:
            message = f"`{variable.name}` is already defined and cannot be declared again"
            raise syntax_error("VariableAlreadyBound", message, variable.start)


def suggestion(name: str, known: list[str]) -> str:
    """Return a "did you mean" suffix for the message about an unknown name, or nothing."""
    close = get_close_matches(name[:_SUGGESTED_LENGTH_MAX], known[:1000], 1, 0.75)
    return f": did you mean `{close[0]}`?" if close else ""
