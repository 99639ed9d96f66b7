"""Fault schedules for transaction recovery and lock contention.

Each schedule runs one seed and raises AssertionError if a guarantee is violated. It must fail with
its mutant (``mutants/``) and pass without it.
"""

import asyncio
from contextlib import suppress
from dataclasses import replace
from typing import Any, Final

import pytest

from cluster_core.common.types import Digest
from cluster_core.errors import Conflict, KotobaError, NotFound, OutcomeUnknown
from cluster_core.graph.requests.operations import (
    BatchOperation,
    CreateEdge,
    DeleteNode,
    UpdateEdge,
    UpdateNode,
)
from cluster_core.scan.plan import FindEdges, Get
from cluster_core.storage import keys
from cluster_core.txn.detach import PAGE_CHUNKS
from tests.simulation.checks.watch import Watch
from tests.simulation.clients.workload import History
from tests.simulation.harness.director import Director
from tests.simulation.harness.loop import ProcessDied
from tests.simulation.harness.world import SIM_CONFIG, SimNode, World
from tests.simulation.schedules.steps import (
    CLOSED_S,
    FIVE_PARTITIONS,
    HeldUp,
    ask,
    at_home,
    at_rest,
    at_three_leaders,
    create,
    execute,
    hang_syncs,
    leading,
    read,
    replica_of,
    silence,
    transact,
    update,
    write,
)

__all__ = [
    "IMPATIENT",
    "OBLIVIOUS",
    "abort_what_nobody_committed",
    "commit_what_was_forgotten",
    "delete_the_target_of_a_new_edge",
    "die_before_detaching",
    "lose_a_prepare",
    "lose_a_resolution",
    "lose_again_and_again",
    "time_out_while_committing",
    "use_the_edges_of_a_deleted_hub",
    "write_in_every_order",
]

IMPATIENT: Final = replace(
    FIVE_PARTITIONS,
    replication=replace(SIM_CONFIG.replication, coordinator_silence_ms=20, sweep_interval_ms=20),
)
"""Recovery starts after 20 ms of coordinator silence."""

OBLIVIOUS: Final = replace(
    IMPATIENT, replication=replace(IMPATIENT.replication, transaction_horizon_ms=500)
)
"""In addition, ABORTED records may be deleted after half a second."""

RIVALS: Final = 8


async def abort_what_nobody_committed(world: World) -> None:
    """Recovery aborts a transaction while its coordinator waits for another participant.

    The coordinator then has all that it needs to commit it. A participant starts recovery although
    the coordinator is healthy, as happens if another server briefly led the home partition without
    knowing the transaction.
    """
    await _abort_and_go_on(world, until_forgotten=False)


async def commit_what_was_forgotten(world: World) -> None:
    """Like ``abort_what_nobody_committed``, but the coordinator outwaits the ABORTED record."""
    await _abort_and_go_on(world, until_forgotten=True)


async def _abort_and_go_on(world: World, *, until_forgotten: bool) -> None:
    watch = Watch(world)
    vertices = await at_home(world)
    leaders = at_three_leaders(world, vertices)
    (group, home), (early, quick), (_, late) = leaders.items()
    written = [vertices[one] for one in leaders]
    world.network.faults.watchdog = 10.0
    world.network.cut(late.address, home.address, hold=True)
    writing = write(home, *written)
    participant, records = replica_of(quick, early), replica_of(home, group)
    await world.until(lambda: len(participant.intents) == 1, 1, "prepared", every=0.001)
    (intent,) = participant.intents.all()
    recovery = quick.cluster.node.default.recovery
    asking = asyncio.ensure_future(recovery._recover_intent(participant, intent))
    await world.until(lambda: not participant.intents, 1, "aborted", every=0.001)
    await asking
    if until_forgotten:
        await world.until(lambda: not records.table(keys.RECORD), 4, "forgotten", every=0.01)
    assert not writing.done()
    world.network.heal(late.address, home.address)
    with suppress(Conflict):
        await writing
    found = await read(quick, *written)
    assert found in ([0, 0, 0], [1, 1, 1]), "of a committed transaction a part is missing"
    await at_rest(world, watch)


async def _require_atomic(world: World, watch: Watch, written: list[Digest]) -> None:
    await at_rest(world, watch)
    found = await read(world.nodes[0], *written)
    assert len(set(found)) == 1, "of a committed transaction a part is missing"


async def lose_a_prepare(world: World) -> None:
    """A participant's leader dies before its intent has reached a follower."""
    watch = Watch(world)
    vertices = await at_home(world)
    (own, home), (group, other), _ = at_three_leaders(world, vertices).items()
    written, silent = [vertices[own], vertices[group]], silence(world)
    silent.add(group)
    writing = write(home, *written)
    await asyncio.sleep(0.1)
    await other.crash()
    silent.clear()
    await writing
    await _require_atomic(world, watch, written)


async def lose_a_resolution(world: World) -> None:
    """The home logs another entry and then loses its leader, while a participant has not heard of
    the commit.
    """
    watch, director = Watch(world), Director(world)
    vertices = await at_home(world)
    (own, home), (group, other), _ = at_three_leaders(world, vertices).items()
    written = [vertices[own], vertices[group]]
    writing = write(home, *written)
    await director.when(
        lambda: replica_of(home, own).queued > 0,
        lambda: world.network.cut(home.address, other.address, hold=True),
    )
    await writing
    await update(home, vertices[own], m=1)
    await home.crash()
    await asyncio.sleep(3)
    await _require_atomic(world, watch, written)


async def time_out_while_committing(world: World) -> None:
    """The home's entry is committed only after the client's deadline."""
    watch, director = Watch(world), Director(world)
    vertices = await at_home(world)
    (own, home), (group, other), _ = at_three_leaders(world, vertices).items()
    written = [vertices[own], vertices[group]]
    steps = [BatchOperation(UpdateNode(digest, {"n": 1})) for digest in written]
    writing = asyncio.ensure_future(
        home.ask(lambda cluster: cluster.execute_transaction(steps, timeout_ms=200))
    )
    await director.when(
        lambda: bool(replica_of(other, group).intents), lambda: hang_syncs(*world.nodes)
    )
    with pytest.raises(OutcomeUnknown):
        await writing
    await _require_atomic(world, watch, written)


async def die_before_detaching(world: World) -> None:
    """The coordinator of a chunked deletion dies when all its participants have prepared."""
    watch = Watch(world)
    (group, hub), *others = (await at_home(world)).items()
    home, _ = leading(world, group)
    count = world.config.limits.detach_step_edges_max + 1
    edges = [CreateEdge("T", hub, others[number % len(others)][1]) for number in range(count)]
    made = await transact(home, *edges)
    committing = HeldUp(home.cluster.node.default.executor._transactions, "_commit")
    deleting = asyncio.ensure_future(execute(home, DeleteNode(hub, detach=True)))
    await committing.begun()
    await asyncio.sleep(0.2)
    await home.crash()
    with suppress(ProcessDied):
        await deleting
    await at_rest(world, watch)
    found = await ask(home, FindEdges(limit=2 * count))
    assert len(found.rows) == len(made.results), "an aborted deletion has removed edges"


async def use_the_edges_of_a_deleted_hub(world: World) -> None:
    """An edge is read and updated after its target's deletion has committed, before any chunk."""
    (group, hub), (_, leaf), *_ = (await at_home(world)).items()
    home, _ = leading(world, group)
    count = PAGE_CHUNKS * world.config.limits.detach_chunk_keys_max + 1
    made = await transact(home, *[CreateEdge("T", leaf, hub)] * count)
    edge = made.results[0].digest
    await asyncio.sleep(CLOSED_S)
    chunks = HeldUp(home.cluster.node.default.executor._transactions._deletion, "delete_edges")
    deleting = asyncio.ensure_future(execute(home, DeleteNode(hub, detach=True)))
    await chunks.begun()
    reading = asyncio.ensure_future(ask(home, Get(cids=(edge,))))
    updating = asyncio.ensure_future(execute(home, UpdateEdge(edge, {"n": 1}, source=leaf)))
    await asyncio.sleep(0.2)
    assert not updating.done(), "a write does not wait for the deletion"
    assert not reading.done(), "a read does not wait for the deletion"
    chunks.release()
    await deleting
    assert not (await ask(home, FindEdges(limit=count))).rows, "edges outlive their target"
    assert not any((await reading).rows)
    with pytest.raises(NotFound):
        await updating


async def delete_the_target_of_a_new_edge(world: World) -> None:
    """A vertex is deleted while its only edge is prepared, and not yet committed."""
    watch = Watch(world)
    (group, source), (_, target), *_ = (await at_home(world)).items()
    home, _ = leading(world, group)
    committing = HeldUp(home.cluster.node.default.executor._transactions, "_commit")
    linking = asyncio.ensure_future(execute(home, CreateEdge("T", source, target)))
    await committing.begun()
    deleting = asyncio.ensure_future(execute(home, DeleteNode(target)))
    await asyncio.sleep(0.1)
    committing.release()
    await linking
    with suppress(KotobaError):
        await deleting
    await at_rest(world, watch, History())


async def lose_again_and_again(world: World) -> None:
    """A transaction needs a vertex that a series of rivals lock. All but the first are younger."""
    watch = Watch(world)
    vertices = await at_home(world)
    leaders = at_three_leaders(world, vertices)
    (group, own), (wanted, holder), (_, others) = leaders.items()
    way = (others.address, holder.address)
    made = [await create(others, n=0) for _ in range(RIVALS)]
    waiting: asyncio.Task[Any] | None = None
    for rival in made:
        world.network.heal(*way)  # the previous rival is resolved, which frees the vertex
        await asyncio.sleep(0.001)
        await write(others, rival.digest, vertices[wanted])
        world.network.cut(*way, hold=True)
        waiting = waiting or write(own, vertices[group], vertices[wanted])
        await asyncio.sleep(0.1)
    assert waiting is not None
    assert waiting.done(), "a transaction that is older than all others never has its turn"
    await at_rest(world, watch)


async def write_in_every_order(world: World) -> None:
    """Transactions write the same vertices in different orders. All must succeed in time."""
    vertices = list((await at_home(world)).values())

    async def hammer(node: SimNode, number: int) -> None:
        for turn in range(8):
            first = (number + turn) % len(vertices)
            order = vertices[first:] + vertices[:first]
            await transact(node, *(UpdateNode(digest, {"n": number}) for digest in order))

    try:
        async with asyncio.timeout(60):
            await asyncio.gather(*(hammer(world.nodes[n % 3], n) for n in range(6)))
    except KotobaError, TimeoutError:
        raise AssertionError("transactions block each other") from None
    assert len(set(await read(world.nodes[0], *vertices))) == 1
