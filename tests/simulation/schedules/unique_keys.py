"""Schedules for unique keys during index builds, index drops and vertex deletions.

Each schedule runs one seed and raises AssertionError if a guarantee is violated. It must fail with
its mutant (``mutants/``) and pass without it.
"""

import asyncio
from contextlib import suppress

from cluster_core.common.partitions import Partitions
from cluster_core.common.ports import DATA
from cluster_core.common.reports.status import IndexStatus
from cluster_core.common.types import META_GROUP, Digest, Partition, group_of
from cluster_core.errors import AlreadyExists, Conflict, NotFound, OutcomeUnknown, RetryError
from cluster_core.graph.evaluation.keyed_operations import FindingOperation, MergeNode, NodeKey
from cluster_core.graph.indexes.definitions import IndexDefinition
from cluster_core.graph.indexes.unique import partition_of_key, unique_key
from cluster_core.graph.model.cid import parse_cid
from cluster_core.graph.model.values import Value
from cluster_core.graph.requests.operations import (
    BatchOperation,
    CreateEdge,
    CreateNode,
    DeleteNode,
    OperationResult,
    UpdateNode,
)
from cluster_core.query.by_key import KeyedQuery
from cluster_core.replication.replica import Replica
from cluster_core.scan.plan import Get
from cluster_core.storage import keys
from tests.simulation.checks.watch import Watch
from tests.simulation.clients.workload import History
from tests.simulation.harness.world import SimNode, World
from tests.simulation.schedules.steps import (
    HeldUp,
    ask,
    at_home,
    at_rest,
    at_three_leaders,
    execute,
    leading,
    led_by,
    replica_of,
    set_links,
    settle,
    transact,
)

__all__ = [
    "ANN",
    "ask_by_a_dropped_index",
    "declare",
    "delete_a_hub_with_a_key",
    "delete_while_an_index_is_built",
    "drop_what_some_have_collected",
    "hear_late_of_an_index",
    "indexed",
    "key_leader",
    "merge",
    "person",
    "refused_by",
    "resolve_duplicates",
    "until_index_is",
]

ANN = "ann@example.org"
READY_S = 30.0
EDGES = 12
"""More edges than one deletion step removes."""


async def resolve_duplicates(world: World) -> None:
    """A unique index is declared while three vertices have the same value.

    A non-owner is deleted, then the owner. The key is never free while a vertex has the value, and
    never has two owners.
    """
    watch, history = Watch(world), History()
    await settle(world)
    node = world.nodes[0]
    three = [(await execute(node, person())).digest for _ in range(3)]
    await declare(node)
    status = await until_index_is(node, "conflicted")
    assert status.twins
    assert {one for pair in status.twins for one in pair} <= set(three)
    owner = await refused_by(node)
    first, second = (one for one in three if one != owner)
    await execute(node, DeleteNode(first))
    assert await refused_by(node) == owner, "who never owned the key has given it away"
    await execute(node, DeleteNode(owner))
    await until_index_is(node, "ready")
    merged = await merge(node)
    assert (merged.digest, merged.created) == (second, False), "there are two"
    await at_rest(world, watch, history)


async def delete_while_an_index_is_built(world: World) -> None:
    """Vertices with contested claims are deleted just before transactions assign their keys."""
    watch, history = Watch(world), History()
    await settle(world)
    node = world.nodes[0]
    emails = [f"{number}@example.org" for number in range(8)] * 2
    made = [(await execute(node, person(email))).digest for email in emails]
    entering = HeldUp(node.cluster.node.default._index_builder._unique._owners, "find")
    await declare(node)
    await entering.begun()
    await asyncio.gather(*(execute(node, DeleteNode(digest)) for digest in made))
    entering.release()
    await until_index_is(node, "ready")
    await at_rest(world, watch, history)


async def hear_late_of_an_index(world: World) -> None:
    """A transaction's home partition does not know an index that its participant knows."""
    watch, history = Watch(world), History()
    vertices = await at_home(world)
    (home, slow), (_, quick), _ = at_three_leaders(world, vertices).items()
    building = HeldUp(slow.cluster.node.default._index_builder, "_begin_all")
    await declare(quick)
    await building.begun()
    led = [replica_of(quick, group) for group in led_by(quick) if group]
    await world.until(lambda: all(_knows_of_an_index(one) for one in led), 5, "others have heard")
    assert not _knows_of_an_index(replica_of(slow, home))
    try:
        await transact(quick, UpdateNode(vertices[home], {"n": 1}), person())
    except Conflict:
        raise AssertionError("who has not heard of an index can make no vertex") from None
    building.release()
    await until_index_is(slow, "ready")
    assert not (await merge(slow)).created, "there are two"
    await at_rest(world, watch, history)


async def ask_by_a_dropped_index(world: World) -> None:
    """An index is dropped and declared again.

    A server that leads nothing and cannot reach the meta leader keeps querying by the old index.
    """
    watch, history = Watch(world), History()
    node = await indexed(world)
    meta, _ = leading(world, META_GROUP)
    deaf = next(one for one in world.nodes if not led_by(one))
    (index,) = node.cluster.node.default.indexes.known()
    email = next(one for one in map(str, range(99)) if key_leader(world, index, one) is not meta)
    quick = next(one for one in world.nodes if one not in (meta, deaf) and led_by(one))
    await execute(quick, person(email))
    world.network.faults.watchdog = 0.1
    set_links(world, deaf, meta, cut=True)
    await quick.ask(lambda cluster: cluster.drop_index("Person", "email", unique=True))
    await declare(quick)
    await until_index_is(quick, "ready")
    assert deaf.cluster.node.default.indexes.known() == (index,)
    named = NodeKey("Person", {"email": email})
    update = FindingOperation(UpdateNode(b"", {"n": 1}), {"cid": named})
    query = KeyedQuery(Get(cids=(bytes(32),)), {bytes(32): named})
    with suppress(RetryError):  # a retryable error is acceptable
        found = await ask(deaf, query, consistency="eventual")
        assert found.rows, "a query does not find what is there"
    with suppress(RetryError, OutcomeUnknown):  # it may learn of the index just before its deadline
        try:
            await deaf.ask(lambda cluster: cluster.execute_operation(update, timeout_ms=500))
        except NotFound:
            raise AssertionError("an update does not find what is there") from None
    await at_rest(world, watch, history)


async def drop_what_some_have_collected(world: World) -> None:
    """An index is dropped when the leader, but not a follower, has collected a key's old owner.

    Requires a short history retention.
    """
    watch, history = Watch(world), History()
    node = await indexed(world)
    first = await merge(node)
    group = group_of(first.partition)
    leader, _ = leading(world, group)
    slow = next(one for one in world.nodes if one is not leader)
    collections = HeldUp(slow.cluster.node._retention, "_collect")
    passing = [BatchOperation(DeleteNode(first.digest)), BatchOperation(person())]
    await node.ask(lambda cluster: cluster.execute_transaction(passing))

    def versions(at: SimNode) -> int:
        prefix = keys.table_prefix(group, keys.UNIQUE)
        return len(list(at.cluster.node.engine.scan(DATA, prefix, keys.after(prefix))))

    await world.until(lambda: (versions(leader), versions(slow)) == (1, 2), READY_S, "collected")
    await node.ask(lambda cluster: cluster.drop_index("Person", "email", unique=True))
    await world.until(
        lambda: not node.cluster.node.default.indexes.known(), READY_S, "the index gone"
    )
    collections.release()
    await at_rest(world, watch, history)


async def delete_a_hub_with_a_key(world: World) -> None:
    """A high-degree vertex's key is free before its edges are deleted, in any partition."""
    watch, history = Watch(world), History()
    node = await indexed(world)
    beside = await merge(node)  # a merge creates the vertex in its key's partition
    await _delete_a_hub(world, beside.digest)
    elsewhere = await _create_elsewhere(world, beside.partition)
    await _delete_a_hub(world, elsewhere)
    await at_rest(world, watch, history)


async def _create_elsewhere(world: World, partition: Partition) -> Digest:
    for node in world.nodes:
        await execute(node, DeleteNode((await merge(node)).digest))
        made = await execute(node, person())
        if made.partition != partition:
            return made.digest
    raise AssertionError("all nodes lead one partition")


async def _delete_a_hub(world: World, hub: Digest) -> None:
    node, other, _ = world.nodes
    for _ in range(EDGES):
        await execute(node, CreateEdge("KNOWS", hub, (await execute(node, CreateNode())).digest))
    deleting = asyncio.ensure_future(execute(node, DeleteNode(hub, detach=True)))
    while not (merged := await merge(other)).created:
        assert merged.digest == hub
    assert not deleting.done(), "the key was held until the last edge was gone"
    await deleting


# Steps shared with keyed_writes.py.


async def indexed(world: World) -> SimNode:
    """Start the servers, create a unique index on ``Person.email``, and return a server."""
    await settle(world)
    node = world.nodes[0]
    await declare(node)
    await until_index_is(node, "ready")
    return node


async def declare(node: SimNode) -> None:
    await node.ask(lambda cluster: cluster.declare_index("Person", "email", unique=True))


def person(email: str = ANN) -> CreateNode:
    return CreateNode(("Person",), {"email": email})


def key_leader(world: World, index: IndexDefinition, email: str) -> SimNode:
    """Return the leader of the key's partition."""
    key = unique_key(index.id, [email])
    assert key is not None
    return leading(
        world, group_of(partition_of_key(key, Partitions(0, world.config.partition_count)))
    )[0]


async def merge(node: SimNode, email: str = ANN, **properties: Value) -> OperationResult:
    merging = MergeNode(label="Person", key={"email": email}, properties=properties)
    return await node.ask(lambda cluster: cluster.execute_operation(merging))


async def refused_by(node: SimNode) -> Digest:
    """Assert that Ann's email is taken, and return its owner."""
    try:
        await execute(node, person())
    except AlreadyExists as error:
        return parse_cid(error.extra["existing"])
    raise AssertionError("two have the same unique values")


def _knows_of_an_index(replica: Replica) -> bool:
    return replica.evaluation is not None and bool(replica.evaluation.unique_indexes)


async def until_index_is(node: SimNode, state: str) -> IndexStatus:
    """Wait until there is exactly one unique index and it is in ``state``."""
    async with asyncio.timeout(READY_S):
        while True:
            indexes = await node.ask(lambda cluster: cluster.indexes())
            found = [one for one in indexes if one.unique]
            if [one.state for one in found] == [state]:
                return found[0]
            await asyncio.sleep(0.1)
