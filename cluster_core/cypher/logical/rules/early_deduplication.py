"""Early deduplication: where duplicates do not matter, they are dropped before they multiply.

Rows become duplicates when the last use of a node has passed. The rule puts a ``Deduplicate`` on
the live slots before the next operator that searches the graph. It also gives each pattern its
``live`` slots, so that the planner can do the same between hops, whose order it chooses.
"""

from cluster_core.cypher.logical.analysis import slots_bound
from cluster_core.cypher.logical.context import Context
from cluster_core.cypher.logical.demand import Demand
from cluster_core.cypher.logical.operators import (
    CallSubquery,
    Deduplicate,
    Match,
    Operator,
    Projection,
    Unwind,
)

__all__ = ["deduplicate_early"]


def deduplicate_early(operators: list[Operator], context: Context) -> list[Operator]:
    if context.info.writes or context.info.pairs <= 4:  # the last write wins; one hop gains nothing
        return operators
    result: list[Operator] = []
    bound, varying = set[int](), set[int]()
    live = None
    for operator, demand in zip(operators, context.demands(operators), strict=False):
        if live is not None and varying - live and isinstance(operator, Match | CallSubquery):
            result.append(Deduplicate(sorted(live)))
            varying &= live
        result.append(operator)
        bound |= slots_bound(operator)
        live = _live(demand, bound)
        match operator:
            case Match(graph):
                graph.live = None if graph.selector else live
                varying |= graph.declares.intersection(graph.nodes)
            case Unwind() | CallSubquery():
                varying |= slots_bound(operator)
            case Projection(is_grouping=True):
                varying = set(dict(operator.values)) & bound
    return result


def _live(demand: Demand, bound: set[int]) -> frozenset[int] | None:
    if not demand.distinct or demand.slots is None or demand.measured:
        return None
    return (demand.slots | demand.minimized) & bound
