"""A graph of documents with search indexes, for tests of sharded search."""

import asyncio
import random
from dataclasses import replace

import numpy as np
import pytest

from cluster_core.common.scheduling.deadlines import within
from cluster_core.coordinator.statements.writes import cid_assignment
from tests.simulation.clients.search import INDEXES
from tests.simulation.schedules.search import SAVED_S, cypher
from tests.simulation.schedules.steps import AT_HOME_S, IDLE, settle

CONFIG = replace(IDLE, partition_count=6)
WORDS = [f"w{rank}" for rank in range(30)]


async def filled(world, count=60, dimensions=3, names=INDEXES, *, is_spread=True):
    """Create documents that cite themselves, and indexes. Return the vectors."""
    await settle(world, AT_HOME_S)
    node, rng = world.nodes[0], random.Random(0)
    await node.ask(
        lambda it: it.node.rebalancer.change(paused=True, leader_zones=None, deadline=within(5))
    )
    vectors = np.random.default_rng(0).normal(size=(count, dimensions))
    weights = [1 / rank for rank in range(1, len(WORDS) + 1)]
    rows = [
        {"x": x, "v": v, "text": " ".join(rng.choices(WORDS, weights, k=rng.randint(1, 30)))}
        for x, v in enumerate(vectors.tolist())
    ]
    create = "UNWIND $rows AS row CREATE (d:Doc) SET d = row"
    if "quotes" in names:
        create += " CREATE (d)-[r:CITES]->(d) SET r = row"
    with pytest.MonkeyPatch.context() as patch:
        if is_spread:
            patch.setattr(cid_assignment, "COLOCATED_MAX", 0)
        await cypher(node, create, parameters={"rows": rows})
    for name in names:
        await cypher(node, INDEXES[name])
    await asyncio.sleep(SAVED_S)
    return vectors


def matching(noun="node", options="{}"):
    name = "words" if noun == "node" else "quotes"
    call = f"CALL db.index.fulltext.query{noun.title()}s('{name}', $text, {options})"
    return f"{call} YIELD {noun}, score RETURN {noun}.x, score"
