"""Schedules for transactions that write, and then read the column cache through an overlay.

They check two invariants: a transaction reads its own writes, and no other does; and of two
transactions that each read what the other has changed, only one commits (no write skew).
"""

from typing import Any, Final

from cluster_core.cluster import KotobaCluster
from cluster_core.cypher.statements import CypherTransaction
from cluster_core.errors import Conflict
from tests.simulation.harness.world import SimNode, World
from tests.simulation.schedules.column_cache import cached, stored_or_cached
from tests.simulation.schedules.steps import settle

_WARD: Final = """CREATE (w:Ward) FOREACH (k IN [0, 1] |
    CREATE (w)-[:HAS {n: 1}]->(:Doctor:OnCall {k: k, n: 1}))"""
_OWN: Final = "MATCH (d) WHERE elementId(d) = $doctor"
_STAFF: Final = "MATCH (w:Ward) WITH w LIMIT 1 MATCH (w)-[r:HAS]->(d)"
_CASES: Final = [
    (f"{_OWN} SET d.n = 0", f"{_STAFF} WHERE d.n + 0 = 1", 1),
    (f"{_OWN} SET d.n = 'away'", "MATCH (d:Doctor {n: 'away'})", 1),
    (f"{_OWN} SET d.n = 0", "MATCH (d:Doctor) WHERE properties(d).n = 1", 1),
    (f"{_OWN} REMOVE d:OnCall", "MATCH (d:OnCall)", 1),
    (f"{_OWN} MATCH (d)<-[r]-() SET r.n = 0", f"{_STAFF} WHERE r.n + 0 = 1", 1),
    (f"{_OWN} MATCH (d)<-[r]-() DELETE r", _STAFF, 1),
    ("MATCH (w:Ward) CREATE (w)-[:HAS]->(:Nurse)", _STAFF, 3),
    ("CREATE (:Doctor)", "MATCH (d:Doctor)", 3),
]
"""A write, a read that it affects, and the rows of that read after one such write."""


async def _new_ward(node: SimNode) -> list[str]:
    await stored_or_cached(node, f"CALL () {{ MATCH (n) DETACH DELETE n }} {_WARD}")
    return await cached(node, "MATCH (d:Doctor) RETURN elementId(d)")


async def _write_and_count(
    node: SimNode, write: str, count: str, doctor: str
) -> tuple[CypherTransaction, list[Any]]:
    async def run(cluster: KotobaCluster) -> tuple[CypherTransaction, list[Any]]:
        transaction, metrics = cluster.begin_cypher(), cluster.node.column_metrics
        await transaction.run(write, {"doctor": doctor})
        hits, misses = metrics.hits, metrics.misses
        (row,) = (await transaction.run(count)).rows
        assert (metrics.hits, metrics.misses) == (hits + 1, misses), "the store was read"
        return transaction, row

    return await node.ask(run)


async def _commits(node: SimNode, transaction: CypherTransaction) -> bool:
    try:
        await node.ask(lambda _: transaction.commit())
    except Conflict:
        return False
    return True


async def go_off_call_together(world: World) -> None:
    """On two servers, two doctors each make a change, and then count what both have changed."""
    await settle(world)
    servers = world.nodes[:2]
    for write, read, expected in _CASES:
        doctors, count = await _new_ward(servers[0]), f"{read} RETURN count(*)"
        transactions = []
        for server, doctor in zip(servers, doctors, strict=True):
            before = await cached(server, count)
            transaction, found = await _write_and_count(server, write, count, doctor)
            assert found == [expected], f"an own write is lost: {write}"
            assert await cached(server, count) == before, f"a dirty read: {write}"
            transactions.append((server, transaction))
        outcomes = [await _commits(*pair) for pair in transactions]
        assert outcomes == [True, False], f"write skew: {write}"
