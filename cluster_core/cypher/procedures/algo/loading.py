"""Chooses where a subgraph is read from."""

from contextlib import closing

from cluster_core.columns.files.data_file import CacheFailed
from cluster_core.cypher.procedures.algo.from_cache import cached_subgraph
from cluster_core.cypher.procedures.algo.from_store import stored_subgraph
from cluster_core.cypher.procedures.algo.options import Selection
from cluster_core.cypher.procedures.algo.subgraph import Subgraph
from cluster_core.cypher.procedures.signatures import Invocation, graph_scan_cost

__all__ = ["load_subgraph"]


async def load_subgraph(call: Invocation, selection: Selection) -> Subgraph:
    """Read from the column cache if it can serve the transaction, and otherwise from the store."""
    if (view := call.view) is not None:
        try:
            return await cached_subgraph(call, selection, view)
        except CacheFailed as error:
            view.tolerate(error)
        subgraph = await stored_subgraph(call, selection)
        subgraph.numbers = view.generation.numbers_of(subgraph.ids(subgraph.node_words))
        return subgraph
    store = call.store  # the plan reads the store or an overlay, which has no projections
    stats = await store.graph_stats((), ())
    cost = graph_scan_cost(stats.nodes[None].count, stats.edges[None].count)
    view = await store.columns(cost, (), call.spend) if store.wants_columns(cost) else None
    if view is not None:
        with closing(view):
            try:
                return await cached_subgraph(call, selection, view)
            except CacheFailed:
                view.generation.file.budget.count_fallback()
    return await stored_subgraph(call, selection)
