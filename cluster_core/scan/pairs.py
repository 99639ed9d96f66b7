"""Pair lookups: the edges between given vertices, without reading whole adjacency lists."""

from itertools import islice
from operator import itemgetter

from cluster_core.common.types import EntityId, NodeId
from cluster_core.scan.scatter_gather import (
    CHUNK,
    ENTRIES_MAX,
    ScatterGather,
    together,
)
from cluster_core.scan.tasks import ExpandResult, ExpandTask

__all__ = ["Pair", "edges_between"]

Pair = tuple[EntityId, EntityId]
"""A source and a target."""
_Edges = dict[Pair, list[EntityId]]


async def edges_between(gather: ScatterGather, pairs: list[Pair], label: str) -> _Edges:
    """Return the edges of the distinct ``pairs`` that have any, unless it sets ``gather.bound``."""
    found: _Edges = {}
    served: dict[NodeId, list[Pair]] = {}
    for pair, home in zip(pairs, gather.homes(map(itemgetter(0), pairs)), strict=True):
        served.setdefault(gather.node_of(home), []).append(pair)
    await together([_read_all(gather, node, some, label, found) for node, some in served.items()])
    return found


async def _read_all(
    gather: ScatterGather, node: NodeId, pairs: list[Pair], label: str, found: _Edges
) -> None:
    done, after = 0, b""
    while some := pairs[done : done + CHUNK]:
        sources, targets = [it[0] for it in some], [it[1] for it in some]
        task = ExpandTask(
            gather.homes(sources),
            sources,
            False,
            True,
            [label],
            ENTRIES_MAX,
            after,
            targets=targets,
        )
        result = await gather.ask(node, task, ExpandResult)
        if _is_cut_short(gather, result):
            return
        edges = iter(result.outs.edges)
        for pair, count in zip(some, result.outs.counts, strict=False):
            if count:
                found.setdefault(pair, []).extend(islice(edges, count))
        done, after = done + (len(some) if result.next is None else result.next), result.after


def _is_cut_short(gather: ScatterGather, result: ExpandResult) -> bool:
    if result.bound is not None or gather.exhausted:
        gather.bound = "scanned"
    return gather.bound == "scanned"
