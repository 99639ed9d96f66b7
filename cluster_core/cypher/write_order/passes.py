"""The passes that give a logical plan Neo4j's write order. They follow all rewrite rules."""

from cluster_core.cypher.binder.scopes import StatementInfo
from cluster_core.cypher.logical.assumptions import Assumptions
from cluster_core.cypher.logical.operators import Query
from cluster_core.cypher.write_order.lazy_calls import make_calls_lazy
from cluster_core.cypher.write_order.order_advice import patterns_after_calls, unordered_writes
from cluster_core.cypher.write_order.row_positions import add_row_positions
from cluster_core.cypher.write_order.unsorted_lists import UnsortedLists

__all__ = ["order_writes"]


def order_writes(query: Query, info: StatementInfo, known: Assumptions) -> None:
    """Rewrite a plan in place, and add to ``info`` where its result depends on the order."""
    if query.writes or info.has_element_parameters:
        unsorted = UnsortedLists(query, info.order.unsorted)
        info.unsorted_result = unsorted.result
        info.mistakes += unordered_writes(query, info, known, unsorted)
        add_row_positions(query, info, known, unsorted)
    make_calls_lazy(query, info)
    info.mistakes += patterns_after_calls(query, info)
