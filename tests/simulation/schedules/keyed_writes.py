"""Schedules for concurrent writes that change unique keys or look up vertices by them.

Each schedule runs one seed and raises AssertionError if a guarantee is violated. It must fail with
its mutant (``mutants/``) and pass without it.
"""

import asyncio
from contextlib import suppress
from typing import Any, Final

from cluster_core.catalog.schema.partition_indexes import PartitionIndexes
from cluster_core.common.partitions import Partitions
from cluster_core.common.types import Digest, group_of
from cluster_core.errors import AlreadyExists, InvalidRequest, NotFound, OutcomeUnknown
from cluster_core.graph.evaluation.keyed_operations import (
    FindingOperation,
    MergeEdge,
    MergeNode,
    NodeKey,
)
from cluster_core.graph.indexes.unique import partition_of_key, unique_key
from cluster_core.graph.model.values import Value
from cluster_core.graph.requests.nonces import create
from cluster_core.graph.requests.operations import (
    CreateEdge,
    CreateNode,
    DeleteNode,
    OperationResult,
    UpdateEdge,
    UpdateNode,
)
from cluster_core.scan.plan import FindEdges, FindNodes
from cluster_core.txn.key_owners import KeyOwners
from cluster_core.txn.resolution import IntentResolver
from tests.simulation.checks.invariants.unique_ownership import ONLY
from tests.simulation.checks.watch import Watch
from tests.simulation.clients.workload import History
from tests.simulation.harness.world import SimNode, World
from tests.simulation.schedules.steps import (
    HeldUp,
    are_there,
    ask,
    at_home,
    at_rest,
    execute,
    held,
    leading,
    read,
    set_links,
    transact,
    update,
)
from tests.simulation.schedules.unique_keys import ANN, indexed, merge, person, refused_by

__all__ = [
    "change_by_a_key_that_is_lifted",
    "change_who_had_the_key",
    "create_again_when_it_is_gone",
    "create_two_of_a_kind",
    "find_what_was_just_created",
    "link_and_hear_nothing",
    "merge_an_edge_at_two_nodes",
    "merge_and_hear_nothing",
    "merge_anew_and_hear_nothing",
    "merge_by_a_key_that_is_lifted",
    "merge_long_values",
    "merge_what_was_just_changed",
    "refuse_while_a_try_is_late",
    "swap_keys",
]

BOB: Final = "bob@example.org"


async def create_two_of_a_kind(world: World) -> None:
    """Two servers in turn create a vertex with the same unique key."""
    watch, history = Watch(world), History()
    await indexed(world)
    first = await execute(world.nodes[1], person())
    assert await refused_by(world.nodes[2]) == first.digest
    await at_rest(world, watch, history)


async def merge_long_values(world: World) -> None:
    """Two values share a prefix longer than a property index stores."""
    watch, history = Watch(world), History()
    node = await indexed(world)
    long = "x" * 1_000
    first, second = await merge(node, long + "1"), await merge(node, long + "2")
    assert (first.created, second.created) == (True, True), "a value is taken for another"
    await at_rest(world, watch, history)


async def swap_keys(world: World) -> None:
    """A transaction swaps two keys, so both vertices briefly have the same key."""
    watch, history = Watch(world), History()
    node = await indexed(world)
    ann, bob = (await merge(node)).digest, (await merge(node, BOB)).digest
    try:
        await transact(node, UpdateNode(ann, {"email": BOB}), UpdateNode(bob, {"email": ANN}))
    except AlreadyExists:
        raise AssertionError("two cannot swap their keys") from None
    assert [(await merge(node)).digest, (await merge(node, BOB)).digest] == [bob, ann]
    await at_rest(world, watch, history)


async def change_who_had_the_key(world: World) -> None:
    """A key moves to another vertex between an update's lookup and its write."""
    watch, history = Watch(world), History()
    node = await indexed(world)
    ann, bob = (await merge(node, n=0)).digest, (await merge(node, BOB, n=0)).digest
    asked = world.nodes[1]
    led = HeldUp(asked.cluster.node.default.writes.merges._delivery, "each")
    updating = asyncio.ensure_future(_find(asked, _update_by_key(ANN)))
    await led.begun()
    await transact(node, UpdateNode(ann, {"email": BOB}), UpdateNode(bob, {"email": ANN}))
    led.release()
    assert (await updating).digest == bob, "who had the key before is changed"
    assert await read(node, ann, bob) == [0, 1]
    await at_rest(world, watch, history)


async def change_by_a_key_that_is_lifted(world: World) -> None:
    """A constraint is dropped between an update's lookup and its write. The vertex gets another
    value, while the entry of the old one is not deleted yet.
    """
    watch, history = Watch(world), History()
    node = await indexed(world)
    ann = (await merge(node, n=0)).digest
    asked = world.nodes[1]
    led = HeldUp(asked.cluster.node.default.writes.merges._delivery, "each")
    updating = asyncio.ensure_future(_find(asked, _update_by_key(ANN)))
    await led.begun()
    with held(PartitionIndexes, "_clear"):
        await _drop(node)
        await update(node, ann, email=BOB)
        led.release()
        with suppress(InvalidRequest):
            await updating
    assert await read(node, ann) == [0], "a vertex is changed by a key that it no longer has"
    await at_rest(world, watch, history)


async def merge_by_a_key_that_is_lifted(world: World) -> None:
    """A constraint is dropped between a merge's lookup and its creation, alone and in a
    transaction. Another client creates the vertex before that.
    """
    watch, history = Watch(world), History()
    node = await indexed(world)
    asked = world.nodes[1]
    merging = FindingOperation(MergeNode(label="Person", key={"email": ANN}))
    with held(KeyOwners, "each", after=True) as lookups:
        merges = [
            asyncio.ensure_future(_find(asked, merging)),
            asyncio.ensure_future(asked.ask(lambda it: it.execute_transaction([merging]))),
        ]
        await world.until(lambda: len(lookups) == len(merges), 5, "the key is looked up")
        await execute(node, person())
        await _drop(node)
    for one in merges:
        with suppress(InvalidRequest):
            await one
    found = await ask(node, FindNodes(labels=("Person",)))
    assert len(found.rows) == 1, "a merge has created a duplicate"
    await at_rest(world, watch, history)


async def _drop(node: SimNode) -> None:
    await node.ask(lambda cluster: cluster.drop_index("Person", "email", unique=True))
    await asyncio.sleep(0.6)  # until no partition enforces it


async def find_what_was_just_created(world: World) -> None:
    """A creation is acknowledged but not yet visible in the partition of its key."""
    watch, history = Watch(world), History()
    await indexed(world)
    for number in range(8):
        email = f"{number}@example.org"
        made = await execute(world.nodes[number % 3], person(email))
        try:
            found = await _find(world.nodes[(number + 1) % 3], _update_by_key(email))
        except NotFound:
            raise AssertionError("an acknowledged vertex is not found by its key") from None
        assert found.digest == made.digest
    await at_rest(world, watch, history)


async def create_again_when_it_is_gone(world: World) -> None:
    """A creation's first attempt stalls, and resumes after its retry's vertex has been deleted."""
    watch, history = Watch(world), History()
    node = await indexed(world)
    creation = person()
    nonce = _nonce_away_from_its_key(world, creation)
    leader = _leader_of(world, creation, nonce)
    preparing = HeldUp(leader.cluster.node.default.executor._transactions, "_prepare")
    first = asyncio.ensure_future(execute(leader, creation, nonce=nonce))
    await preparing.begun()
    second = await execute(node, creation, nonce=nonce)
    await execute(node, DeleteNode(second.digest))
    preparing.release()
    assert (await first).digest == second.digest
    await at_rest(world, watch, history)


async def refuse_while_a_try_is_late(world: World) -> None:
    """A creation's first attempt is delayed, and its retry finds the key taken.

    If the client gets that rejection, the vertex must not appear later.
    """
    watch, history = Watch(world), History()
    await indexed(world)
    ann, creation = await merge(world.nodes[0]), person()
    nonce = _nonce_away_from_its_key(world, creation)
    leader = _leader_of(world, creation, nonce)
    asked, other = (node for node in world.nodes if node is not leader)
    arriving = HeldUp(leader.cluster.node.default.executor, "execute_one")
    creating = asyncio.ensure_future(execute(asked, creation, nonce=nonce))
    await arriving.begun()
    world.network.give_up_on(asked.address)
    was_refused = False
    try:
        await creating
    except AlreadyExists:
        was_refused = True
    except OutcomeUnknown:
        pass
    await execute(other, DeleteNode(ann.digest))
    arriving.release()
    await asyncio.sleep(0.1)
    made = create(creation, nonce, Partitions(0, world.config.partition_count)).digest
    assert await are_there(other, made), "the first try was to come late"
    assert not was_refused, "what was refused has happened"
    await at_rest(world, watch, history)


async def merge_and_hear_nothing(world: World) -> None:
    """A merge's response is lost, and another client writes before the merge can be retried."""
    watch, history = Watch(world), History()
    await indexed(world)
    ann = await merge(world.nodes[0], n=0)
    leader, _ = leading(world, group_of(ann.partition))
    asked, other = (node for node in world.nodes if node is not leader)
    world.network.faults.watchdog = 0.1
    arriving = HeldUp(leader.cluster.node.default.executor, "execute_one")
    merging = asyncio.ensure_future(merge(asked, n=1))
    await arriving.begun()
    set_links(world, asked, leader, other, cut=True)
    arriving.release()
    await asyncio.sleep(0.2)
    assert await read(other, ann.digest) == [1]
    await update(other, ann.digest, n=2)
    set_links(world, asked, leader, other, cut=False)
    with suppress(OutcomeUnknown):
        await merging
    assert await read(other, ann.digest) == [2], "a merge was repeated over a later write"
    await at_rest(world, watch, history)


async def merge_anew_and_hear_nothing(world: World) -> None:
    """The response to a merge's creation is lost. Its retry meets its own key, and succeeds."""
    watch, history = Watch(world), History()
    await indexed(world)
    asked = world.nodes[0]
    writes = asked.cluster.node.default.writes
    send = writes.merges._delivery._at

    async def lossy(node: str, positions: list[int], items: Any, outcomes: Any, *how: Any) -> None:
        del writes.merges._delivery._at
        await send(node, positions, items, outcomes, *how)
        outcomes.update(dict.fromkeys(positions, OutcomeUnknown("the response is lost")))

    writes.merges._delivery._at = lossy  # type: ignore[method-assign, assignment]
    made = await merge(asked)
    assert (await merge(asked)).digest == made.digest
    await at_rest(world, watch, history)


async def link_and_hear_nothing(world: World) -> None:
    """The response to an edge creation by key is lost, and the key moves before the retry."""
    watch, history = Watch(world), History()
    node = await indexed(world)
    source = await execute(node, CreateNode())
    ann, bob = (await merge(node)).digest, (await merge(node, BOB)).digest
    leader, _ = leading(world, group_of(source.partition))
    asked, other = (node for node in world.nodes if node is not leader)
    linking = CreateEdge("KNOWS", source.digest, b"")
    world.network.faults.watchdog = 0.1
    arriving = HeldUp(leader.cluster.node.default.executor, "execute_one")
    creating = asyncio.ensure_future(
        _find(asked, FindingOperation(linking, {"target_cid": _key(ANN)}))
    )
    await arriving.begun()
    set_links(world, asked, leader, other, cut=True)
    arriving.release()
    await asyncio.sleep(0.2)
    await transact(other, UpdateNode(ann, {"email": BOB}), UpdateNode(bob, {"email": ANN}))
    set_links(world, asked, leader, other, cut=False)
    with suppress(OutcomeUnknown):
        await creating
    edges = await ask(other, FindEdges(label="KNOWS"))
    assert len(edges.rows) == 1, "one creation has made two edges"
    await at_rest(world, watch, history)


async def merge_what_was_just_changed(world: World) -> None:
    """A transaction gives an edge the values that a merge looks for.

    It is acknowledged but not yet visible in the edge's partition.
    """
    watch, history = Watch(world), History()
    home, source, target, _ = (await at_home(world)).values()
    node = world.nodes[0]
    edge = await execute(node, CreateEdge("WROTE", source, target, {"role": "0"}))
    for number in range(1, 9):
        role: dict[str, Value] = {"role": str(number)}
        merging = MergeEdge(label="WROTE", source=source, target=target, key=role)
        change = UpdateEdge(edge.digest, role, source)
        _, merged = await _merge_over_an_intent(world.nodes[number % 3], home, change, merging)
        assert merged.digest == edge.digest, "a merge does not see what was acknowledged"
    await at_rest(world, watch, history)


async def _merge_over_an_intent(
    node: SimNode, home: Digest, write: CreateEdge | UpdateEdge, merge: MergeEdge
) -> tuple[OperationResult, OperationResult]:
    """Send ``merge`` while ``write`` is acknowledged but unresolved. Return both results."""
    with held(IntentResolver, "finish"):
        written = await transact(node, UpdateNode(home, {"n": 1}), write)
        merging = asyncio.ensure_future(_find(node, FindingOperation(merge)))
        await asyncio.sleep(0.1)
    return written.results[1], await merging


async def merge_an_edge_at_two_nodes(world: World) -> None:
    """An edge is merged while an equal one is an intent, and another by two servers at once."""
    watch, history = Watch(world), History()
    home, source, target, *_ = (await at_home(world)).values()
    merge = MergeEdge(label=ONLY, source=source, target=target)
    created, merged = await _merge_over_an_intent(
        world.nodes[0], home, CreateEdge(ONLY, source, target), merge
    )
    assert merged.digest == created.digest, "a merge does not see what was acknowledged"
    merging = FindingOperation(MergeEdge(label=ONLY, source=target, target=source))
    one, other = await asyncio.gather(*(_find(node, merging) for node in world.nodes[:2]))
    assert one.digest == other.digest, "two merges have made two edges"
    await at_rest(world, watch, history)


def _update_by_key(email: str) -> FindingOperation:
    return FindingOperation(UpdateNode(b"", {"n": 1}), {"cid": _key(email)})


def _key(email: str) -> NodeKey:
    return NodeKey("Person", {"email": email})


async def _find(node: SimNode, finding: FindingOperation) -> OperationResult:
    return await node.ask(lambda cluster: cluster.execute_operation(finding))


def _nonce_away_from_its_key(world: World, creation: CreateNode) -> bytes:
    """Find a nonce that puts the vertex and its key in different partitions."""
    partitions = Partitions(0, world.config.partition_count)
    (index,) = world.nodes[0].cluster.node.default.indexes.known()
    key = unique_key(index.id, [creation.properties["email"]])
    assert key is not None
    while True:
        nonce = world.random.randbytes(16)
        if create(creation, nonce, partitions).partition != partition_of_key(key, partitions):
            return nonce


def _leader_of(world: World, creation: CreateNode, nonce: bytes) -> SimNode:
    made = create(creation, nonce, Partitions(0, world.config.partition_count))
    return leading(world, group_of(made.partition))[0]
