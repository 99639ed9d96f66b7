"""Checks the names that select a subgraph, and chooses where it is read from."""

from collections.abc import Iterable
from contextlib import aclosing, closing

from cluster_core.columns.files.data_file import CacheFailed
from cluster_core.cypher.errors import argument_error
from cluster_core.cypher.procedures.algo.from_cache import cached_subgraph
from cluster_core.cypher.procedures.algo.from_store import stored_subgraph
from cluster_core.cypher.procedures.algo.options import Selection
from cluster_core.cypher.procedures.algo.subgraph import Subgraph
from cluster_core.cypher.procedures.signatures import Invocation, graph_scan_cost
from cluster_core.cypher.store import Of, Search

__all__ = ["load_subgraph", "require_names"]


async def require_names(call: Invocation, of: Of, names: Iterable[str]) -> None:
    """Refuse a label or type that ``db.labels`` or ``db.relationshipTypes`` would not list."""
    for name in names:
        if not await _is_in_use(call, of, name) and name not in await call.store.indexed_names(of):
            absence = "node has the label" if of == "nodes" else "relationship has the type"
            raise argument_error(f"no {absence} `{name:.256}`: check its spelling")


async def _is_in_use(call: Invocation, of: Of, name: str) -> bool:
    view = call.view
    if view is not None and await view.counted(
        view.vertices if of == "nodes" else view.edges, (name,)
    ):
        return True
    async with aclosing(call.store.scan(Search(of, (name,)), first=1)) as pages:
        async for page in pages:
            if page:
                return True
    return False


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
