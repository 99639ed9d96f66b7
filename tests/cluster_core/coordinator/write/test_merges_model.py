"""Model test: a transaction with merges has the effect of its operations in sequence."""

from dataclasses import dataclass, field
from random import Random

import pytest

from cluster_core import (
    BatchOperation,
    DeleteEdge,
    DeleteNode,
    Edge,
    FindingOperation,
    KotobaCluster,
    MergeEdge,
    MergeNode,
    NodeKey,
    UpdateEdge,
    UpdateNode,
    Vertex,
)
from cluster_core.common.config import ClusterConfig
from cluster_core.graph.model.values import Value
from cluster_core.scan.plan import FindEdges, FindNodes
from tests.cluster_core.coordinator.write.test_merges import until
from tests.cluster_core.single_node import single_node

NAMES = "ab"
TRANSACTIONS = 60

Step = BatchOperation | FindingOperation


@dataclass
class Model:
    """The properties of nodes by their names, and of edges by their ends and their role."""

    nodes: dict[str, dict[str, Value]] = field(default_factory=dict)
    edges: dict[tuple[str, str, str], dict[str, Value]] = field(default_factory=dict)

    def steps(self, random: Random, ref: str) -> list[Step]:
        """Operations that must succeed; here they have happened."""
        name, other, role = (random.choice(NAMES) for _ in range(3))
        changes: dict[str, Value] = {random.choice("xy"): random.randrange(3)}
        chance = random.random()
        if name not in self.nodes or other not in self.nodes or chance < 0.15:
            self.nodes.setdefault(name, {"name": name}).update(changes)
            return [FindingOperation(MergeNode(label="P", key={"name": name}, properties=changes))]
        if chance < 0.25:
            self.nodes[name] |= changes
            return [FindingOperation(UpdateNode(b"", changes), {"cid": by(name)})]
        if chance < 0.33:
            del self.nodes[name]
            self.edges = {at: edge for at, edge in self.edges.items() if name not in at[:2]}
            return [FindingOperation(DeleteNode(b"", detach=True), {"cid": by(name)})]
        merge = MergeEdge(label="E", key={"role": role}, properties=changes)
        merged = FindingOperation(merge, {"source_cid": by(name), "target_cid": by(other)}, ref)
        self.edges.setdefault((name, other, role), {"role": role}).update(changes)
        if chance < 0.5:
            del self.edges[name, other, role]
            return [merged, BatchOperation(DeleteEdge(b""), refs={"cid": ref})]
        if chance < 0.6:
            self.edges[name, other, role]["x"] = ref
            return [merged, BatchOperation(UpdateEdge(b"", {"x": ref}), refs={"cid": ref})]
        return [merged]


def by(name: str) -> NodeKey:
    return NodeKey("P", {"name": name})


async def read(node: KotobaCluster) -> Model:
    found, names = Model(), dict[bytes, str]()
    for vertex in (await node.execute_query(FindNodes())).rows:
        assert isinstance(vertex, Vertex)
        name = names[vertex.digest] = str(vertex.properties["name"])
        assert name not in found.nodes
        found.nodes[name] = vertex.properties
    for edge in (await node.execute_query(FindEdges())).rows:
        assert isinstance(edge, Edge)
        at = names[edge.source], names[edge.target], str(edge.properties["role"])
        assert at not in found.edges
        found.edges[at] = edge.properties
    return found


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(2))
async def test_each_operation_sees_the_effects_of_earlier_ones(seed: int) -> None:
    random, model = Random(seed), Model()
    async with single_node(ClusterConfig(partition_count=4)) as node:
        await node.declare_index("P", "name", unique=True)
        await until(node, "ready")
        for turn in range(TRANSACTIONS):
            refs = map(str, range(random.randint(1, 8)))
            steps = [step for ref in refs for step in model.steps(random, ref)]
            key = str(turn) if turn % 2 else None
            done = await node.execute_transaction(steps, idempotency_key=key)
            if key is not None:
                assert await node.execute_transaction(steps, idempotency_key=key) == done, steps
            assert await read(node) == model, steps
