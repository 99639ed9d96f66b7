"""Rule driver: turns a bound statement into its logical plan."""

from collections.abc import Iterator
from itertools import takewhile

from cluster_core.cypher.binder.scopes import StatementInfo
from cluster_core.cypher.logical.analysis import (
    children,
    expressions_of,
    gives_order,
    is_barrier,
    nested_in,
    operators_of,
    references,
    writes,
)
from cluster_core.cypher.logical.assumptions import Assumptions
from cluster_core.cypher.logical.context import Context, Rule
from cluster_core.cypher.logical.demand import Demand, demand_at_end
from cluster_core.cypher.logical.fallibility import can_raise
from cluster_core.cypher.logical.operators import CallSubquery, Filter, Operator, Query
from cluster_core.cypher.logical.paging import stabilize_pages
from cluster_core.cypher.logical.rules import RULES
from cluster_core.cypher.write_order.passes import order_writes

__all__ = ["rewrite"]


def rewrite(
    query: Query, info: StatementInfo, known: Assumptions, *, sorts_pages: bool = True
) -> None:
    """Rewrite a statement in place, and bring ``info`` up to date."""
    if sorts_pages:
        stabilize_pages(query, info)
    follows_write = query.writes and len(query.branches) > 1
    may_change_parameters = info.has_element_parameters and query.writes  # but not their types
    assumed = Assumptions() if may_change_parameters else known
    context = Context(info, query, demand_at_end(query), assumed, follows_write)
    if info.has_guards:
        _apply(_isolate_guards, context)
    for rule in RULES.values():
        _apply(rule, context)
    order_writes(query, info, known)
    _count_uses(query, info)


def _isolate_guards(operators: list[Operator], context: Context) -> list[Operator]:
    """As in ``MATCH``, a guard in a filter sees only the rows that pass the tests before it."""
    result: list[Operator] = []
    for operator in operators:
        if isinstance(operator, Filter) and is_barrier(operator):
            conditions = operator.conditions
            tests = list(
                takewhile(
                    lambda test: not can_raise(test, context.info, as_condition=True), conditions
                )
            )
            if tests:
                result.append(Filter(tests))
                del conditions[: len(tests)]
        result.append(operator)
    return result


def _apply(rule: Rule, context: Context) -> None:
    """Apply a rule to each branch of a query, and then to the subqueries in the result."""
    info = context.info
    for branch in context.query.branches:
        branch[:] = rule(branch, context)
        has_written, has_order = context.follows_write, context.follows_order
        for operator in branch if len(info.queries) > 1 else ():
            has_written |= writes(operator)
            for query, demand in _subqueries(operator):
                _apply(rule, Context(info, query, demand, context.known, has_written, has_order))
            has_order |= gives_order(operator)


def _subqueries(operator: Operator) -> Iterator[tuple[Query, Demand]]:
    any_row = Demand(frozenset(), distinct=True)
    for nested in nested_in(expressions_of(operator)):
        yield nested.query, any_row if nested.kind == "EXISTS" else Demand()
    match operator:
        case CallSubquery(query, is_inline=True):
            yield query, Demand()  # its rows go on even if it has no columns
        case CallSubquery(query):
            yield query, demand_at_end(query)
        case _:
            for clause in children(operator):
                yield from _subqueries(clause)


def _count_uses(query: Query, info: StatementInfo) -> None:
    operators = operators_of(query)
    writing = (index for index, operator in enumerate(operators) if writes(operator))
    info.prefix_clauses = next(writing, len(operators))
    info.uses = [*references(operators), *query.columns.values()]
    if info.position_slot is not None:
        info.uses.append(info.position_slot)
