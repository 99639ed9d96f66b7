"""Schedules for request retries: idempotency keys, nonces and CIDs across servers and leaders.

Each schedule runs one seed and raises AssertionError if a guarantee is violated. It must fail with
its mutant (``mutants/``) and pass without it.
"""

import asyncio
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace
from itertools import pairwise
from typing import Final

import pytest

from cluster_core.cluster import KotobaCluster
from cluster_core.common.ports import RAFT, Engine
from cluster_core.common.types import Digest, GroupId, Timestamp, group_of, partition_of
from cluster_core.coordinator.write.delivery import Delivery
from cluster_core.errors import (
    AlreadyExists,
    IdempotencyKeyReused,
    KotobaError,
    NotFound,
    NotLeader,
)
from cluster_core.graph.evaluation.keyed_operations import FindingOperation, NodeKey
from cluster_core.graph.model.values import Value
from cluster_core.graph.requests.operations import (
    BatchOperation,
    CreateEdge,
    CreateNode,
    DeleteEdge,
    DeleteNode,
    Operation,
    OperationResult,
    UpdateEdge,
    UpdateNode,
)
from cluster_core.scan.plan import Blocks, FindNodes
from cluster_core.storage import keys
from tests.held import hold_back
from tests.simulation.checks.watch import Watch
from tests.simulation.clients.workload import History
from tests.simulation.harness.world import SIM_CONFIG, SimNode, World
from tests.simulation.schedules.steps import (
    AT_HOME_S,
    are_there,
    ask,
    at_home,
    at_rest,
    execute,
    hand_over,
    leading,
    led_by,
    read,
    replica_of,
    set_links,
    settle,
    update,
)
from tests.simulation.schedules.unique_keys import until_index_is

__all__ = [
    "SHORT_OF_MEMORY",
    "create_again_at_other_leaders",
    "create_again_where_one_end_forgot",
    "create_again_with_another_body",
    "create_again_with_its_nonce",
    "forget_old_batches",
    "forget_old_keys",
    "live_again",
    "refuse_at_a_stranded_leader",
    "refuse_though_a_try_is_held_up",
    "write_a_batch_again",
    "write_again_after_others",
    "write_again_by_a_key_that_has_passed_on",
    "write_at_a_stranded_leader",
    "write_edges_without_their_source",
]

SHORT_OF_MEMORY: Final = replace(
    SIM_CONFIG,
    replication=replace(SIM_CONFIG.replication, dedupe_retention_ms=500, sweep_interval_ms=20),
)
"""Idempotency records may expire after half a second."""

CREATIONS: Final = 8


async def deposed(world: World, digest: Digest) -> SimNode:
    """Transfer the leadership of the partition of ``digest``, and return the new leader."""
    group = partition_of(digest, world.config.partition_count) + 1
    old, _ = leading(world, group)
    new = next(node for node in world.nodes if node is not old)
    await hand_over(world, group, new)
    return new


async def write_at_a_stranded_leader(world: World) -> None:
    """A leader is isolated with a write in its log, and returns after the entry was overwritten."""
    group, vertex = next(iter((await at_home(world)).items()))
    old, _ = leading(world, group)
    others = [node for node in world.nodes if node is not old]
    set_links(world, old, *others, cut=True)
    writing = asyncio.create_task(execute(old, UpdateNode(vertex, {"n": 1}), timeout_ms=20_000))
    await world.until(lambda: any(group in led_by(node) for node in others), 10, "a new leader")
    await update(others[0], vertex, other=True)
    set_links(world, old, *others, cut=False)
    await writing
    assert await read(others[0], vertex) == [1], "what was acknowledged is not there"


async def refuse_at_a_stranded_leader(world: World) -> None:
    """On an isolated leader, an update sees a deletion that never commits."""
    group, vertex = next(iter((await at_home(world)).items()))
    old, _ = leading(world, group)
    others = [node for node in world.nodes if node is not old]
    set_links(world, old, *others, cut=True)
    asked = [
        execute(old, operation, timeout_ms=300)
        for operation in (DeleteNode(vertex), UpdateNode(vertex, {"n": 1}))
    ]
    _, answer = await asyncio.gather(*asked, return_exceptions=True)
    await world.until(lambda: any(group in led_by(node) for node in others), 10, "a new leader")
    assert await are_there(others[0], vertex)
    assert not isinstance(answer, NotFound), "what is there was said to be gone"


async def create_again_with_its_nonce(world: World) -> None:
    """A client is redirected with its creation's nonce and retries as if it got no response.

    It retries under a new leader, and again after the edge has been deleted.
    """
    watch = Watch(world)
    source, target, *_ = (await at_home(world)).values()
    leader, _ = leading(world, partition_of(source, world.config.partition_count) + 1)
    other = next(node for node in world.nodes if node is not leader)
    creation = CreateEdge("KNOWS", source, target)
    nonce = b""
    try:
        await execute(other, creation, forward=False)
    except NotLeader as redirect:
        nonce = bytes.fromhex(redirect.extra["nonce"])
    assert nonce, "who does not lead says who does, and what the creation is called"
    first = await execute(leader, creation, nonce=nonce, forward=False)
    await deposed(world, source)
    for node in world.nodes:
        again = await execute(node, creation, nonce=nonce)
        assert again.digest == first.digest, "one creation is called by two names"
    await execute(other, DeleteEdge(first.digest, source))
    again = await execute(leader, creation, nonce=nonce)
    assert again.digest == first.digest
    assert not await are_there(other, first.digest), "what was deleted is made again by a retry"
    await at_rest(world, watch)


async def create_again_at_other_leaders(world: World) -> None:
    """A batch with an idempotency key is retried on each server and under different leaders."""
    watch = Watch(world)
    source, target, *_ = (await at_home(world)).values()
    steps = [BatchOperation(CreateNode(("Thing",), {"n": n})) for n in range(CREATIONS)]
    steps.append(BatchOperation(CreateEdge("KNOWS", source, target)))
    made: set[tuple[Digest, ...]] = set()
    for node in world.nodes:
        results = await node.ask(
            lambda cluster: cluster.execute_batch(steps, idempotency_key="import")
        )
        made.add(tuple(one.digest for one in results if isinstance(one, OperationResult)))
        await deposed(world, source)
    assert len(made) == 1, "one creation is called by two names"
    assert await are_there(world.nodes[0], *made.pop())
    await at_rest(world, watch)


async def create_again_with_another_body(world: World) -> None:
    """An idempotency key is reused for a different creation on any server."""
    watch = Watch(world)
    await at_home(world)
    for n in range(CREATIONS):
        key = f"key{n}"
        await execute(
            world.random.choice(world.nodes), CreateNode((), {"n": n}), idempotency_key=key
        )
        reused = False
        try:
            other = CreateNode((), {"n": -1})
            await execute(world.random.choice(world.nodes), other, idempotency_key=key)
        except IdempotencyKeyReused:
            reused = True
        assert reused, "a key stands for two creations"
    await at_rest(world, watch)


async def refuse_though_a_try_is_held_up(world: World) -> None:
    """A creation is delayed, and its retry is rejected because the unique value is taken.

    The first attempt arrives after the value's owner has been deleted.
    """
    watch = Watch(world)
    first, *others = await _with_people(world)
    ann = CreateNode(("Person",), {"email": "ann@example.org"})
    owner = await execute(first, ann)
    with pytest.MonkeyPatch.context() as patch:
        go_on = hold_back(patch, Delivery, "one")
        held = asyncio.ensure_future(execute(others[0], ann, idempotency_key="key"))
        await asyncio.sleep(0.1)
    with pytest.raises(AlreadyExists):
        await execute(others[1], ann, idempotency_key="key")
    await execute(first, DeleteNode(owner.digest))
    go_on.set()
    with suppress(AlreadyExists):
        await held
    found = await ask(first, FindNodes(labels=("Person",)))
    assert not found.rows, "what the client was told is not done is done"
    await at_rest(world, watch, History())


async def write_again_by_a_key_that_has_passed_on(world: World) -> None:
    """An update by unique key is retried after the key has moved to another vertex."""
    watch = Watch(world)
    first, *others = await _with_people(world)
    old: dict[str, Value] = {"email": "ann@example.org"}
    ann = await execute(first, CreateNode(("Person",), old))
    change = FindingOperation(UpdateNode(b"", {"n": 1}), keys={"cid": NodeKey("Person", old)})
    done = await first.ask(lambda one: one.execute_operation(change, idempotency_key="key"))
    assert done.digest == ann.digest
    await execute(first, UpdateNode(ann.digest, {"email": "ann@example.com"}))
    heir = await execute(first, CreateNode(("Person",), {**old, "n": 0}))
    for node in others:
        try:
            again = await node.ask(lambda one: one.execute_operation(change, idempotency_key="key"))
        except IdempotencyKeyReused:
            again = None
        assert again == done, "a retry is taken for another request"
    assert await read(first, heir.digest) == [0], "a retry has changed another node"
    await at_rest(world, watch, History())


async def _with_people(world: World) -> list[SimNode]:
    """Create a unique index on ``Person.email`` and return the servers."""
    await settle(world)
    first = world.nodes[0]
    await first.ask(lambda cluster: cluster.declare_index("Person", "email", unique=True))
    await until_index_is(first, "ready")
    return world.nodes


async def write_again_after_others(world: World) -> None:
    """An update is retried on each server after a later write and a leader change."""
    watch = Watch(world)
    vertices = list((await at_home(world)).values())
    for vertex in vertices:
        wanted, key = UpdateNode(vertex, {"n": 1}), vertex.hex()
        first = await execute(world.nodes[0], wanted, idempotency_key=key)
        await update(world.nodes[0], vertex, n=2)
        await deposed(world, vertex)
        for node in world.nodes:
            again = await execute(node, wanted, idempotency_key=key)
            assert again == first, "a retry was executed"
    assert await read(world.nodes[0], *vertices) == [2] * len(vertices), "a retry wrote"
    await at_rest(world, watch, History())


async def forget_old_keys(world: World) -> None:
    """An idempotency record expires, and then its partition changes leader."""
    watch = Watch(world)
    await at_home(world)
    made = await execute(world.nodes[0], CreateNode(), idempotency_key="key")
    assert await execute(world.nodes[1], CreateNode(), idempotency_key="key") == made
    _, replica = leading(world, made.partition + 1)
    assert replica.table(keys.DEDUPE)
    await world.until(lambda: not replica.table(keys.DEDUPE), 5, "the key is forgotten")
    await deposed(world, made.digest)
    await at_rest(world, watch, History())


async def create_again_where_one_end_forgot(world: World) -> None:
    """Deleted edges are created again after their idempotency records have expired.

    One endpoint's history has been collected too. If it is the source, the edges count as new.
    Otherwise they count as already created.
    """
    watch = Watch(world)
    vertices = await at_home(world)
    groups = list(vertices)
    for source, target, forgetful in ((0, 1, 0), (2, 3, 3)):
        creation = CreateEdge("KNOWS", vertices[groups[source]], vertices[groups[target]])
        first = await _create_in_each_way(world.nodes[0], creation, vertices[groups[1]])
        for edge in first:
            await execute(world.nodes[0], DeleteEdge(edge, creation.source))
        await _forget_keys(world)
        await _forget_history(world, groups[forgetful])
        assert await _create_in_each_way(world.nodes[1], creation, vertices[groups[1]]) == first
        made_again = [await are_there(world.nodes[2], edge) for edge in first]
        assert made_again == [forgetful == source] * len(first), "the source does not decide"
    await at_rest(world, watch)
    watch.at_rest(History())


async def live_again(world: World) -> None:
    """A deleted vertex's creation and updates are sent again.

    Its idempotency record has expired and the GC threshold has passed its versions, but they have
    not been collected yet.
    """
    watch = Watch(world)
    await at_home(world)
    first = await _live(world.nodes[0])
    await execute(world.nodes[0], DeleteNode(first[0]))
    await _forget_keys(world)
    group = group_of(partition_of(first[0], world.config.partition_count))
    horizon = await _move_horizon(world, group)
    assert await _live(world.nodes[1]) == first, "the same requests make other versions"
    await _collected(world, group, horizon)
    for node in world.nodes:
        found = await ask(node, Blocks(cids=tuple(first)))
        assert len(found.rows) == len(first), "a version is not found by its CID"
    await at_rest(world, watch, History())


async def _live(node: SimNode) -> list[Digest]:
    """Create and update a vertex, and return its versions."""
    made = await execute(node, CreateNode(("Thing",)), idempotency_key="key")
    return [made.digest, *[(await update(node, made.digest, n=n)).version for n in range(3)]]


async def _create_in_each_way(node: SimNode, creation: CreateEdge, other: Digest) -> list[Digest]:
    """Create the edge alone, in a batch, and as first and as last operation of a transaction."""
    alone = await execute(node, creation, idempotency_key=f"alone {creation}")
    several = [BatchOperation(creation)]
    behind = [BatchOperation(UpdateNode(other, {"n": 1})), *several]

    async def create(cluster: KotobaCluster) -> list[Digest]:
        (batched,) = await cluster.execute_batch(several, idempotency_key=f"batch {creation}")
        assert isinstance(batched, OperationResult)
        first = await cluster.execute_transaction(several, idempotency_key=f"first {creation}")
        last = await cluster.execute_transaction(behind, idempotency_key=f"last {creation}")
        return [batched.digest, first.results[-1].digest, last.results[-1].digest]

    return [alone.digest, *await node.ask(create)]


async def _forget_keys(world: World) -> None:
    led = [leading(world, group)[1] for group in world.groups if group]
    await world.until(
        lambda: not any(replica.table(keys.DEDUPE) for replica in led), 5, "the keys are forgotten"
    )


async def _forget_history(world: World, group: GroupId) -> None:
    """Advance a partition's GC threshold to its closed timestamp, and wait for collection."""
    await _collected(world, group, await _move_horizon(world, group))


async def _collected(world: World, group: GroupId, horizon: Timestamp) -> None:
    engines = [replica_of(node, group)._engine for node in world.nodes]

    def collected(engine: Engine) -> bool:
        reached = engine.get(RAFT, keys.collected(group))
        return reached is not None and int.from_bytes(reached, "big") >= horizon

    await world.until(lambda: all(map(collected, engines)), 20, "the past is collected")


async def _move_horizon(world: World, group: GroupId) -> Timestamp:
    node, replica = leading(world, group)
    horizon = node.cluster.node.closed.of(group).timestamp

    async def move_horizon(cluster: KotobaCluster) -> None:
        draft = replica.draft()
        draft.advance(cluster.now())
        draft.move_horizon(horizon)
        await replica.propose(draft, world.loop.time() + 5)

    await node.ask(move_horizon)
    return horizon


async def _changes_of_each_kind(world: World, vertices: Sequence[Digest]) -> list[BatchOperation]:
    """Build a batch of every form of update and deletion, within and across partitions."""
    node = world.nodes[0]
    changes: list[Operation] = [UpdateNode(vertex, {"n": 1}) for vertex in vertices]
    for source, target in pairwise(vertices):
        edges = [await execute(node, CreateEdge("KNOWS", source, target)) for _ in range(3)]
        doomed = await execute(node, CreateNode())
        await execute(node, CreateEdge("KNOWS", doomed.digest, target))
        changes += [
            UpdateEdge(edges[0].digest, {"n": 1}, source),
            DeleteEdge(edges[1].digest, source),
            DeleteEdge(edges[2].digest),
            DeleteNode(doomed.digest, detach=True),
        ]
    return [BatchOperation(change) for change in changes]


async def _send(
    node: SimNode, batch: Sequence[BatchOperation], timeout_ms: int | None = None
) -> list[OperationResult | KotobaError]:
    """Send the batch, always with the same idempotency key."""
    return await node.ask(
        lambda cluster: cluster.execute_batch(batch, idempotency_key="key", timeout_ms=timeout_ms)
    )


async def write_a_batch_again(world: World) -> None:
    """A batch is retried during a crash until every change has a response.

    It is then retried on each server after later writes and a leader change. Finally a different
    batch reuses its idempotency key.
    """
    watch = Watch(world)
    vertices = list((await at_home(world)).values())
    batch = await _changes_of_each_kind(world, vertices)
    first: dict[int, OperationResult] = {}

    async def note(node: SimNode, timeout_ms: int | None = None) -> None:
        for index, answer in enumerate(await _send(node, batch, timeout_ms)):
            if isinstance(answer, OperationResult):
                assert first.setdefault(index, answer) == answer, "a retry was executed"

    dying = world.random.choice(world.nodes[1:])
    asking = asyncio.ensure_future(note(world.nodes[0], world.random.randrange(5, 500)))
    await asyncio.sleep(world.random.random() / 50)
    await dying.crash()
    await asking
    await settle(world, AT_HOME_S)
    for _ in range(3):
        await note(world.random.choice(world.nodes))
    assert len(first) == len(batch), "a change is not answered"
    for vertex in vertices:
        await update(world.nodes[0], vertex, n=2)
    await deposed(world, vertices[0])
    for node in world.nodes:
        await note(node)
    assert await read(world.nodes[0], *vertices) == [2] * len(vertices), "a retry wrote"
    other = [BatchOperation(UpdateNode(vertex, {"n": 3})) for vertex in vertices]
    with pytest.raises(IdempotencyKeyReused):
        await _send(world.nodes[0], other)
    await at_rest(world, watch, History())
    partitions = world.groups[1:]
    tables = [replica_of(world.nodes[0], group).table(keys.DEDUPE) for group in partitions]
    assert sum(map(len, tables)) == len(partitions) + 1, "a batch has other entries than its own"


async def forget_old_batches(world: World) -> None:
    """A partly rejected batch is retried after the obstacle has been removed.

    The retry's results get a full retention period. In the end all its records expire.
    """
    watch = Watch(world)
    vertex, other, *_ = (await at_home(world)).values()
    obstacle = await execute(world.nodes[0], CreateEdge("KNOWS", other, vertex))
    batch = [BatchOperation(UpdateNode(vertex, {"n": 2})), BatchOperation(DeleteNode(vertex))]
    updated, refused = await _send(world.nodes[0], batch)
    assert isinstance(updated, OperationResult)
    assert isinstance(refused, KotobaError)
    await asyncio.sleep(0.3)
    await execute(world.nodes[0], DeleteEdge(obstacle.digest, other))
    _, deleted = await _send(world.nodes[1], batch)
    assert isinstance(deleted, OperationResult)
    await asyncio.sleep(0.4)
    assert (await _send(world.nodes[2], batch))[1] == deleted, "a deletion was forgotten too soon"
    _, replica = leading(world, group_of(deleted.partition))
    await world.until(
        lambda: not replica.table(keys.DEDUPE) + replica.table(keys.ANSWER), 5, "all is forgotten"
    )
    await at_rest(world, watch, History())


async def write_edges_without_their_source(world: World) -> None:
    """Edges are written by CID alone, which does not identify their partition.

    Each deletion is retried as if its response had been lost.
    """
    watch = Watch(world)
    vertices = list((await at_home(world)).values())
    for number, (source, target) in enumerate(pairwise(vertices)):
        node = world.nodes[number % len(world.nodes)]
        edge = (await execute(node, CreateEdge("KNOWS", source, target))).digest
        deletion, key = DeleteEdge(edge), f"deletion{number}"
        answers: list[OperationResult] = []
        try:
            await execute(node, UpdateEdge(edge, {"n": number}), forward=False)
            answers = [
                await execute(one, deletion, idempotency_key=key, forward=False)
                for one in world.nodes
            ]
        except (NotFound, NotLeader) as error:
            raise AssertionError(f"an edge is not found by its CID: {error.detail}") from None
        assert answers == [answers[0]] * len(answers), "a deletion was repeated"
        assert not await are_there(node, edge), "what was deleted is there"
    await at_rest(world, watch)
