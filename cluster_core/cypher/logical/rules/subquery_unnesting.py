"""Subquery unnesting: a ``CALL`` that only expands from its input to a key becomes a plain join.

Its pattern can then be fused with the one before it, so that a plan can start at that key. An
uncorrelated subquery stays, because it runs only once for all rows. So does one whose input has an
order, which a join need not keep.
"""

from cluster_core.cypher.logical.analysis import gives_order, is_barrier
from cluster_core.cypher.logical.context import Context
from cluster_core.cypher.logical.operators import CallSubquery, Filter, Match, Operator, Projection
from cluster_core.cypher.logical.rules.match_fusion import has_key

__all__ = ["unnest_subqueries"]


def unnest_subqueries(operators: list[Operator], context: Context) -> list[Operator]:
    result: list[Operator] = []
    has_order = context.follows_order
    for operator in operators:
        result += [operator] if has_order else _unnested(operator)
        has_order |= gives_order(operator)
    return result


def _unnested(operator: Operator) -> list[Operator]:
    if not isinstance(operator, CallSubquery) or operator.optional or not operator.query.columns:
        return [operator]
    match operator.query.branches:
        case [[Match(graph, optional=False), *rest] as branch] if (
            not graph.declares.issuperset(graph.nodes)
            and has_key(graph)
            and all(map(_is_row_wise, rest))
            and not is_barrier(operator)
        ):
            return branch
    return [operator]


def _is_row_wise(operator: Operator) -> bool:
    """Return True if its output for a row does not depend on the other rows."""
    if isinstance(operator, Projection):
        return operator.is_map
    return isinstance(operator, Match | Filter)
