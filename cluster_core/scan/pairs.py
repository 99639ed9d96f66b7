"""Pair lookups: the edges between given vertices, without reading whole adjacency lists."""

from itertools import islice
from operator import itemgetter
from typing import Final

from cluster_core.common.scheduling.time_slice import in_chunks
from cluster_core.common.types import ID_BYTES, EntityId, NodeId
from cluster_core.scan.scatter_gather import (
    CHUNK,
    ENTRIES_MAX,
    PIECE_GROWTH,
    Hop,
    ScatterGather,
    together,
)
from cluster_core.scan.tasks import ExpandResult, ExpandTask
from cluster_core.storage import keys

__all__ = ["Pair", "edges_between"]

Pair = tuple[EntityId, EntityId]
"""A source and a target."""
_Edges = dict[Pair, list[EntityId]]

_TASKS_AT_ONCE: Final = 32


async def edges_between(
    gather: ScatterGather, pairs: list[Pair], label: str, *, batched: bool
) -> _Edges:
    """Return the edges of the distinct ``pairs`` that have any, unless ``gather.bound`` gets set.

    With ``batched``, each server gets one task; otherwise each pair is a task.
    """
    found: _Edges = {}
    if not batched:
        for some in in_chunks(pairs, _TASKS_AT_ONCE):
            await together([_read_one(gather, pair, label, found) for pair in some])
        return found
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


async def _read_one(gather: ScatterGather, pair: Pair, label: str, found: _Edges) -> None:
    """Adjacency entries are sorted by far end, so the scan starts at the target."""
    source, target = pair
    node, hop = gather.node_of(gather.home(source)), Hop(direction="out", labels=(label,))
    after = keys.OUT + label.encode() + b"\0" + target + bytes(ID_BYTES)
    while True:
        limit = min(2 + PIECE_GROWTH * len(found.get(pair, ())), CHUNK)
        result = await gather.expand_some(node, [source], hop, limit, after)
        if count := result.outs.fars.count(target):
            found.setdefault(pair, []).extend(result.outs.edges[:count])
        if _is_cut_short(gather, result) or result.next is None or count < len(result.outs.fars):
            return
        after = result.after


def _is_cut_short(gather: ScatterGather, result: ExpandResult) -> bool:
    if result.bound is not None or gather.exhausted:
        gather.bound = "scanned"
    return gather.bound == "scanned"
