"""Loader of the demo graph: concurrent batches through the public API."""

from collections.abc import Callable, Iterable
from typing import Final

from kotoba_client import AsyncClient, CreateEdge, CreateNode, Operation, ProblemError
from kotoba_server.cli.demo.code_graph import CodeGraph

__all__ = ["Cids", "load_edges", "load_vertices"]

Cids = dict[str, str]
"""The CID of each vertex, by its name."""

BATCH_OPERATIONS: Final = 250
_BATCHES_AT_ONCE: Final = 6

Progress = Callable[[int], None]
"""Called with the number of operations that were just acknowledged."""


async def load_vertices(cluster: AsyncClient, graph: CodeGraph, progress: Progress) -> Cids:
    """Create all vertices and return their CIDs."""
    operations = (CreateNode(vertex.label, vertex.properties) for vertex in graph.vertices)
    cids = await _load(cluster, operations, progress)
    return {vertex.name: cid for vertex, cid in zip(graph.vertices, cids, strict=True)}


async def load_edges(
    cluster: AsyncClient, graph: CodeGraph, cids: Cids, progress: Progress
) -> None:
    """Create all edges. Most join two partitions: each such edge is a transaction."""
    operations = (
        CreateEdge(edge.label, cids[edge.source], cids[edge.target], edge.properties)
        for edge in graph.edges
    )
    await _load(cluster, operations, progress)


async def _load(
    cluster: AsyncClient, operations: Iterable[Operation], progress: Progress
) -> list[str]:
    found: list[str] = []
    outcomes = cluster.write_many(operations, batch_size=BATCH_OPERATIONS, at_once=_BATCHES_AT_ONCE)
    async for outcome in outcomes:
        if isinstance(outcome, ProblemError):
            raise outcome
        found.append(outcome.cid)
        progress(1)
    return found
