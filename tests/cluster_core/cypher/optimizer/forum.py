"""The graph of the optimizer's tests, on one simulated server.

It consists of unconnected copies of one community, so a larger graph has the same neighbourhood
around each key. There are loops, parallel relationships, a hub, nulls and values of mixed types.
No author of a post has a ``score`` of 0.
"""

import asyncio
import sys
from contextlib import nullcontext
from unittest import mock

import pytest

from cluster_core.common.config import ClusterConfig
from cluster_core.coordinator.statements.execution.store import cache_access
from cluster_core.coordinator.statements.reads import statistics
from cluster_core.cypher import engine
from cluster_core.cypher.prepared import offloading
from tests.cluster_core.cypher.town import STORAGES, resample, rows_of
from tests.simulation.harness.eager_cache import ANY_SAVING
from tests.simulation.harness.forced_sharding import forced_sharding
from tests.simulation.harness.world import play
from tests.simulation.schedules.steps import settle

MODES = ("rows", "columns", "shards")
"""Statements read the store, the column cache, or a sharded cache, however small they are."""

SCHEMA = (
    "CREATE CONSTRAINT user_id FOR (u:User) REQUIRE u.id IS UNIQUE",
    "CREATE CONSTRAINT post_id FOR (p:Post) REQUIRE p.id IS UNIQUE",
    "CREATE CONSTRAINT team_id FOR (t:Team) REQUIRE t.id IS UNIQUE",
    "CREATE INDEX user_name FOR (u:User) ON (u.name)",
    "CREATE INDEX follows_id FOR ()-[f:FOLLOWS]-() ON (f.id)",
)

_COMMUNITY = """
CALL (base) {
  UNWIND [['User', 40], ['Post', 50], ['Team', 8]] AS kind
  UNWIND range(0, kind[1] - 1) AS i
  CREATE (n:$(kind[0]) {
    id: base + i, name: 'N' + toString(base + i), rank: i % 7, score: [0, 1, 2, 3, null][i % 5],
    mixed: [1, 1.0, 'a', null, true, [1], 2, 'N1', 2.5][i % 9]
  })
  RETURN collect(n) AS nodes
}
WITH base, nodes[..40] AS users, nodes[40..90] AS posts, nodes[90..] AS teams
CALL (base, users) {
  UNWIND range(0, 89) AS i
  WITH i, users[i % 36] AS a, users[CASE i % 9 WHEN 0 THEN 0 ELSE (i * i + i / 7) % 38 END] AS b
  CREATE (a)-[:FOLLOWS {id: base + i, rank: i % 7, score: [0, 1, 2, null][i % 4]}]->(b)
}
CALL (users, posts) {
  UNWIND range(0, 46) AS i
  WITH i, users[i % 6 * 5 + 1 + i / 6 % 4] AS a, posts[i] AS b
  CREATE (a)-[:WROTE {rank: i % 7}]->(b)
}
CALL (users, teams) {
  UNWIND range(0, 29) AS i
  WITH i, users[i] AS a, teams[2 + i % 6] AS b
  CREATE (a)-[:MEMBER_OF {rank: i % 7}]->(b)
}
UNWIND range(2, 7) AS i
WITH i, teams[i] AS a, teams[i % 2] AS b
CREATE (a)-[:PART_OF {rank: i % 7}]->(b)
"""


def creation(communities):
    return f"UNWIND range(0, {100 * communities - 1}, 100) AS base {_COMMUNITY}"


def empty_plan_cache():
    return mock.patch.object(engine, "_programs", type(engine._programs)())


async def try_out(server, statement):
    """Return the result of a statement, and leave the graph as it was."""
    transaction = server.begin_cypher(read_only=not statement.may_write)
    try:
        return await transaction.run(statement.text, statement.parameters)
    finally:
        transaction.rollback()


def on_forum(mode, communities, work, servers=1):
    """Return the result of ``await work(server)``. Statistics are exact, so ids decide no plan."""
    results = []

    async def load_and_work(server):
        for statement in (*SCHEMA, "CALL db.awaitIndexes()", creation(communities)):
            await rows_of(server, statement)
        await rows_of(server, "MATCH (a)-->(b) RETURN max(a.id + b.id)")  # builds the cache
        await asyncio.sleep(1)
        await resample(server)
        results.append(await work(server))

    async def scenario(world):
        await settle(world)
        await world.nodes[0].ask(load_and_work)

    storage = STORAGES["store" if mode == "rows" else "cache"]
    config = ClusterConfig(partition_count=servers + 1, replication_factor=1, storage=storage)
    sharding = forced_sharding() if mode == "shards" else nullcontext()
    with sharding, empty_plan_cache(), pytest.MonkeyPatch.context() as patch:
        for bound in ("PER_PARTITION", "RECORDS_MAX", "RECORD_BYTES_MAX"):
            patch.setattr(statistics, bound, 1 << 30)
        patch.setattr(statistics, "SAMPLE_TTL_S", (3600, 3600))
        patch.setattr(cache_access, "CACHED_COST_MIN", 0)
        patch.setattr(cache_access, "TRACKED_COST_MIN", 0)
        patch.setattr(cache_access, "PREFIX_SAVING_MIN", ANY_SAVING)
        patch.setattr(cache_access, "PATIENCE_S_MIN", 30)
        patch.setattr(offloading, "LONG_CHARACTERS", sys.maxsize)  # no threads in virtual time
        play(0, scenario, nodes=servers, config=config)
    return results[0]
