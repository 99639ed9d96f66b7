"""Tests that the operations of a batch on one entity keep their order when one is put off."""

import asyncio

import pytest

from cluster_core.errors import Conflict
from cluster_core.graph.evaluation.keyed_operations import (
    FindingOperation,
    MergeEdge,
    MergeNode,
    NodeKey,
)
from cluster_core.graph.model.cid import parse_cid
from cluster_core.graph.requests.operations import (
    BatchOperation,
    DeleteNode,
    OperationResult,
    UpdateNode,
)
from tests.simulation.harness.world import play
from tests.simulation.schedules.lock_waits import HOLD, waiting
from tests.simulation.schedules.open_transactions import Session, prepared
from tests.simulation.schedules.progress import cypher

pytestmark = pytest.mark.simulation

RESERVE_NAMES = """MATCH (u:User {name: 'new'}) WITH count(u) AS users
    UNWIND range(0, 100) AS i CREATE (:Report {users: users})"""
FIRST = {"name": "new", "state": "first"}
ONLY_STATE = {"state": "second"}


def key(number):
    return NodeKey("User", {"id": number})


def merge(number, properties):
    return FindingOperation(MergeNode(label="User", key={"id": number}, properties=properties))


def update_by_key(number, properties):
    return FindingOperation(UpdateNode(b"", properties), {"cid": key(number)})


def merge_edge(properties):
    ends = {"source_cid": key(1), "target_cid": key(2)}
    return FindingOperation(MergeEdge(label="KNOWS", properties=properties), ends)


async def with_users(world):
    """Return the digest of user 2."""
    await prepared(world)
    node = world.nodes[0]
    await cypher(node, "CREATE CONSTRAINT FOR (u:User) REQUIRE u.id IS UNIQUE")
    made = "UNWIND [1, 2] AS id CREATE (u:User {id: id, name: 'old'}) RETURN elementId(u)"
    return parse_cid((await cypher(node, made))[1][0])


def batch(node, operations, **options):
    return node.ask(lambda cluster: cluster.execute_batch(operations, **options))


DELETE_FIRST = FindingOperation(DeleteNode(b""), {"cid": key(1)})
BLOCKED_FIRST = {
    "merges": lambda _: [merge(2, FIRST), merge(2, ONLY_STATE)],
    "merges that create": lambda _: [merge(9, FIRST), merge(9, ONLY_STATE)],
    "updates": lambda x: [BatchOperation(UpdateNode(x, new)) for new in (FIRST, ONLY_STATE)],
    "updates by key": lambda _: [update_by_key(2, FIRST), update_by_key(2, ONLY_STATE)],
}


@pytest.mark.parametrize("idempotency_key", [None, "key"])
@pytest.mark.parametrize("operations", BLOCKED_FIRST.values(), ids=BLOCKED_FIRST)
def test_an_operation_does_not_overtake_one_that_a_reservation_blocks(operations, idempotency_key):
    async def scenario(world):
        x = await with_users(world)
        holder = Session(world.nodes[0])
        await holder.run(RESERVE_NAMES)
        sent = await waiting(batch(world.nodes[1], operations(x), idempotency_key=idempotency_key))
        await holder.commit()
        assert all(isinstance(outcome, OperationResult) for outcome in await sent)
        states = await cypher(world.nodes[2], "MATCH (u:User {name: 'new'}) RETURN u.state")
        assert states == [["second"]]

    play(1, scenario)


@pytest.mark.parametrize("idempotency_key", [None, "key"])
def test_an_operation_fails_with_an_earlier_one_that_the_client_may_repeat(idempotency_key):
    async def scenario(world):
        await with_users(world)
        await Session(world.nodes[0]).run(RESERVE_NAMES)
        operations = [merge(2, FIRST), merge(2, ONLY_STATE), merge(1, ONLY_STATE)]
        done = await batch(world.nodes[1], operations, idempotency_key=idempotency_key)
        assert [isinstance(outcome, Conflict) for outcome in done] == [True, True, False]
        states = "MATCH (u:User) RETURN u.state ORDER BY u.id"
        assert await cypher(world.nodes[2], states) == [["second"], [None]]

    play(1, scenario, config=HOLD)


@pytest.mark.parametrize("idempotency_key", [None, "key"])
@pytest.mark.parametrize(
    ("operations", "read"),
    [
        ([merge_edge({"n": n}) for n in range(6)], "MATCH ()-[r:KNOWS]->() RETURN r.n"),
        (
            [(merge, update_by_key)[n % 3 == 1](9, {"n": n}) for n in range(6)],
            "MATCH (u:User {id: 9}) RETURN u.n",
        ),
        (
            [
                update_by_key(2, {"n": n, "email": str(n)} if n % 2 == 0 else {"n": n})
                for n in range(6)
            ],
            "MATCH (u:User {id: 2}) RETURN u.n",
        ),
        (
            [merge(1, {}), DELETE_FIRST, merge(1, {}), merge_edge({"n": 5})],
            "MATCH ()-[r:KNOWS]->() RETURN r.n",
        ),
    ],
    ids=["edge merges", "merges and updates", "updates that move a key", "a node made again"],
)
def test_the_last_operation_on_an_entity_wins(operations, read, idempotency_key):
    async def scenario(world):
        await with_users(world)
        await cypher(world.nodes[0], "CREATE CONSTRAINT FOR (u:User) REQUIRE u.email IS UNIQUE")
        await asyncio.sleep(1)
        await batch(world.nodes[1], operations, idempotency_key=idempotency_key)
        assert await cypher(world.nodes[2], read) == [[5]]

    play(1, scenario)
