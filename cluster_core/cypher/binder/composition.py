"""Binding of ``WHEN``, and of a ``UNION`` within braces or beside ``NEXT``, as subqueries.

Each function returns the clauses, and the columns that then form the scope.
"""

from collections.abc import Callable
from typing import Final, TypeAlias

from cluster_core.cypher.binder import bound_tree
from cluster_core.cypher.binder.bound_tree import Clause, Projection
from cluster_core.cypher.binder.expressions import bind, bind_condition
from cluster_core.cypher.binder.scopes import Scope, StatementInfo
from cluster_core.cypher.errors import syntax_error
from cluster_core.cypher.parser import clauses as tree
from cluster_core.cypher.parser.expressions import (
    Binary,
    Call,
    Case,
    Constant,
    Expression,
    ListOf,
    Slot,
    Subscript,
    Variable,
)
from cluster_core.cypher.parser.token_stream import SUBQUERY_NESTING
from cluster_core.cypher.values import Kind

__all__ = ["BoundBranch", "bind_union", "bind_when", "one_row", "united"]

_UNWOUND_MAX: Final = 5_000
"""The token limit bounds the variables and the branches, but not their product."""

BoundBranch: TypeAlias = tuple[list[Clause], dict[str, int]]
"""Clauses, with the slots of their columns."""
BindBranch: TypeAlias = Callable[[list[tree.Clause], Scope], BoundBranch]


def united(
    branches: list[BoundBranch], query: tree.Query, info: StatementInfo, *, writes: bool
) -> bound_tree.Query:
    """Return the union of the bound branches of ``query``, whose columns are new slots."""
    names = branches[0][1].keys()
    for (_, own), clauses in zip(branches, query.branches, strict=True):
        if own.keys() != names:
            message = "all parts of a UNION or WHEN must return columns of the same names"
            raise syntax_error("DifferentColumnsInUnion", message, clauses[-1].start)
    columns = {}
    for name in names:
        kinds = {info.kinds[own[name]] for _, own in branches}
        columns[name] = info.slot(kinds.pop() if len(kinds) == 1 else Kind.ANY, name)
        if all(own[name] in info.id_aliases for _, own in branches):
            info.id_aliases.add(columns[name])
    for bound, own in branches:
        bound.append(Projection([(slot, Slot(own[name])) for name, slot in columns.items()]))
    union = bound_tree.Query([bound for bound, _ in branches], query.distinct, columns, writes)
    info.queries.append(union)
    return union


def one_row(info: StatementInfo) -> Clause:
    """Return a clause that yields one row for any input: the result of a query without columns."""
    return Projection(aggregates=[(info.slot(Kind.INTEGER), Call("count", []))])


def bind_when(when: tree.When, scope: Scope, bind_branch: BindBranch) -> BoundBranch:
    """Choose an arm for each row. The arms see its variables as those of an enclosing query.

    Each arm is a subquery behind its filter, so that an aggregate in another arm gives no row.
    """
    info, writes_before = scope.info, scope.info.writes
    numbers: list[Expression] = [Constant(number) for number in range(len(when.conditions) + 1)]
    conditions = [bind_condition(condition, scope) for condition in when.conditions]
    chosen = info.slot(Kind.INTEGER)
    choice = Projection([(chosen, Case(None, conditions, numbers[:-1], numbers[-1]))])
    arms: list[BoundBranch] = []
    info.depth += 2 * SUBQUERY_NESTING
    for number, query in zip(numbers, when.queries, strict=False):
        writes = info.writes
        branch = bind_branch(query.branches[0], scope.inner())
        arm = united([branch], query, info, writes=info.writes > writes)
        is_chosen = bound_tree.Filter([Binary("=", Slot(chosen), number)])
        arms.append(([is_chosen, bound_tree.CallSubquery(arm, False, None)], arm.columns))
    info.depth -= 2 * SUBQUERY_NESTING
    whole = tree.Query([query.branches[0] for query in when.queries])
    union = united(arms, whole, info, writes=info.writes > writes_before)
    return [choice, bound_tree.CallSubquery(union, False, None)], union.columns


def bind_union(query: tree.Query, scope: Scope, bind_branch: BindBranch) -> BoundBranch:
    """Give every branch the whole input: it is collected in a list, which each one unwinds."""
    info, writes_before = scope.info, scope.info.writes
    table, clauses, branches = info.slot(Kind.LIST), list[Clause](), list[BoundBranch]()
    info.unwound_variables += len(scope.own) * len(query.branches)
    if info.unwound_variables > _UNWOUND_MAX:
        message = f"the branches of a UNION after NEXT may get {_UNWOUND_MAX} columns in all"
        raise syntax_error("TooManyVariables", message, query.start)
    if scope.own:
        row = bind(ListOf([Variable(name) for name in scope.own]), scope)
        clauses.append(Projection(aggregates=[(table, Call("collect", [row]))]))
    info.depth += SUBQUERY_NESTING
    for branch in query.branches:
        inner = Scope(info, outer=scope.outer)
        unwinding = _unwinding(table, scope, inner) if scope.own else []
        bound, columns = bind_branch(branch, inner)
        branches.append(([*unwinding, *bound], columns))
    info.depth -= SUBQUERY_NESTING
    union = united(branches, query, info, writes=info.writes > writes_before)
    return [*clauses, bound_tree.CallSubquery(union, False, None)], union.columns


def _unwinding(table: int, scope: Scope, inner: Scope) -> list[Clause]:
    """Declare the variables of ``scope`` again in ``inner``, with the values in ``table``."""
    row, values = scope.info.slot(Kind.LIST), list[bound_tree.Assignment]()
    for index, (name, slot) in enumerate(scope.own.items()):
        copy = inner.shadow(Variable(name), scope.info.kinds[slot])
        values.append((copy, Subscript(Slot(row), Constant(index))))
    return [bound_tree.Unwind(Slot(table), row), Projection(values)]
