"""Invariant: backups and restores keep each database whole, and apart from the others.

A backup has every database that was online, with exactly its graph. After a restore the cluster
serves exactly the expected databases, and those that were not restored are unchanged.
"""

from cluster_core.cluster import KotobaCluster
from cluster_core.common.ports import Target
from cluster_core.common.types import Digest, Timestamp
from cluster_core.jobs.archive.chains import Chain
from cluster_core.jobs.archive.repository import BackupRepository
from cluster_core.jobs.archive.verify import verify
from cluster_core.scan.plan import FindEdges, FindNodes
from tests.simulation.harness.world import SimNode

__all__ = [
    "Graph",
    "Graphs",
    "archived",
    "graph_of",
    "require_archived",
    "require_served",
    "served",
]

Graph = dict[Digest, tuple[Digest, Timestamp]]
"""The version of each entity, and when it was written."""

Graphs = dict[str, Graph]


async def graph_of(node: SimNode, name: str, as_of: Timestamp | None = None) -> Graph:
    async def read(cluster: KotobaCluster) -> Graph:
        graph = {}
        for query in (FindNodes(limit=1_000), FindEdges(limit=1_000)):
            rows = (await cluster.database(name).execute_query(query, as_of=as_of)).rows
            graph |= {row.digest: (row.version, row.updated_at) for row in rows}
        return graph

    return await node.ask(read)


async def served(node: SimNode) -> Graphs:
    """Read every database."""
    return {info.name: await graph_of(node, info.name) for info in await node.ask(_databases)}


async def _databases(cluster: KotobaCluster):
    await cluster.node.database_catalog.catch_up(cluster._deadline(None))
    return cluster.node.database_catalog.list()


async def archived(target: Target, as_of: Timestamp | None = None) -> Graphs:
    """Verify the backups of ``as_of``, and replay those of each database."""
    repository = BackupRepository(target)
    chain = await repository.chain(as_of=as_of)
    await verify(repository, chain)
    return {name: await _replay(repository, chain.of(name)) for name in chain.databases()}


async def _replay(repository: BackupRepository, chain: Chain) -> Graph:
    graph = {}
    for part in chain.backups:
        for name in part.pages:
            for row in (await repository.page(part.span, name, part.stored_in)).rows:
                if row.written <= chain.as_of:
                    graph[row.entity] = (row.version, row.written)
    return {entity: state for entity, state in graph.items() if state[0] is not None}


async def require_archived(
    target: Target, expected: Graphs, as_of: Timestamp | None = None
) -> None:
    _compare("the backup", await archived(target, as_of), expected)


async def require_served(node: SimNode, expected: Graphs) -> None:
    _compare("the cluster", await served(node), expected)


def _compare(subject: str, found: Graphs, expected: Graphs) -> None:
    assert found.keys() >= expected.keys(), f"{subject} lacks {expected.keys() - found.keys()}"
    assert found.keys() <= expected.keys(), f"{subject} also has {found.keys() - expected.keys()}"
    for name, graph in expected.items():
        foreign = found[name].keys() - graph.keys()
        assert not foreign, f"in {subject}, {name} has {len(foreign)} foreign entities"
    for name, graph in expected.items():
        assert found[name] == graph, f"in {subject}, {name} has another graph"
