"""Steps of the schedules with JSON batches, on two users with unique keys."""

import asyncio

from cluster_core.graph.model.cid import parse_cid
from tests.simulation.schedules.open_transactions import prepared
from tests.simulation.schedules.progress import cypher


async def with_users(world):
    """Return the digest of user 2."""
    await prepared(world)
    node = world.nodes[0]
    await cypher(node, "CREATE CONSTRAINT FOR (u:User) REQUIRE u.id IS UNIQUE")
    made = "UNWIND [1, 2] AS id CREATE (u:User {id: id, name: 'old'}) RETURN elementId(u)"
    return parse_cid((await cypher(node, made))[1][0])


async def with_emails(world):
    await with_users(world)
    await cypher(world.nodes[0], "CREATE CONSTRAINT FOR (u:User) REQUIRE u.email IS UNIQUE")
    await cypher(world.nodes[0], "MATCH (u:User) SET u.email = u.id")
    await asyncio.sleep(1)


def batch(node, operations, **options):
    return node.ask(lambda cluster: cluster.execute_batch(operations, **options))
