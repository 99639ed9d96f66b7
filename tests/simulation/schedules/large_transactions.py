"""Schedules for segmented transactions, with limits so low that a few changes are large."""

import asyncio
from contextlib import suppress
from dataclasses import replace
from typing import Any, Final

from cluster_core.errors import Conflict, OutcomeUnknown, RetryError
from tests.simulation.checks.watch import Watch
from tests.simulation.clients.workload import History
from tests.simulation.harness.loop import ProcessDied
from tests.simulation.harness.lost_claims import leave_to_validation
from tests.simulation.harness.world import SimNode, World
from tests.simulation.schedules.steps import AT_HOME_S, FIVE_PARTITIONS, at_rest, settle

__all__ = [
    "SEGMENTED",
    "SHORT_HORIZON",
    "commit_after_a_new_edge",
    "crash_at_each_step",
    "finish_without_the_coordinator",
    "lose_a_segment",
    "prepare_slowly",
    "retry_beyond_the_horizon",
]

SEGMENTED: Final = replace(
    FIVE_PARTITIONS,
    limits=replace(
        FIVE_PARTITIONS.limits,
        segment_parts_max=4,
        transaction_detach_edges_max=2,
        detach_chunk_keys_max=4,
    ),
)

SHORT_HORIZON: Final = replace(
    SEGMENTED,
    replication=replace(SEGMENTED.replication, sweep_interval_ms=20, transaction_horizon_ms=1_000),
)
"""Refusals expire, and the begin floor rises, about two seconds after a transaction began."""

_THINGS: Final = 6
_LINK: Final = """
    CREATE (a:Hub)-[:T]->(b:Hub) WITH a, b
    MATCH (t:Thing) SET t.n = t.n + 1 CREATE (a)-[:T]->(t)-[:T]->(b)"""
_RENEW: Final = f"MATCH (h:Hub) DETACH DELETE h WITH count(*) AS hubs {_LINK}"
"""Replaces both hubs and all edges, and counts that in every thing."""
_EDGES: Final = 2 * _THINGS + 1
_STATE: Final = """
    MATCH (t:Thing) WITH collect(DISTINCT t.n) AS rounds
    RETURN rounds, COUNT { (:Hub) }, COUNT { ()-[:T]->() }, COUNT { (:Thing)--() }"""


async def _cypher(node: SimNode, statement: str, key: str | None = None) -> Any:
    return await node.ask(lambda cluster: cluster.execute_cypher(statement, idempotency_key=key))


async def _start(world: World) -> Watch:
    watch = Watch(world)
    await settle(world, AT_HOME_S)
    for number in range(_THINGS):
        await _cypher(world.nodes[number % 3], "CREATE (:Thing {n: -1})")
    await _cypher(world.nodes[0], _LINK)
    await world.until(watch.is_level, 10, "all level")
    return watch


async def _rounds(node: SimNode) -> int:
    """Return the number of committed renewals, and assert that none is partly visible."""
    ((rounds, *counts),) = (await _cypher(node, _STATE)).rows
    assert (len(rounds), *counts) == (1, 2, _EDGES, _EDGES - 1), (
        f"a part of a transaction is visible: {rounds}, {counts}"
    )
    return int(rounds[0])


def _entries(world: World) -> int:
    """Count the entries that have been proposed in all groups."""
    hosts = [node.cluster.node.host.replicas for node in world.nodes]
    return sum(max(one[group].raft.last_index for one in hosts) for group in hosts[0])


async def crash_at_each_step(world: World, stride: int = 8) -> None:
    """One server or all crash at a log entry of the transaction. Its retry must take effect once.

    ``stride`` consecutive seeds cover all entries, from the first lock to the record's deletion.
    """
    watch = await _start(world)
    for done, step in enumerate(range(1 + world.seed % stride, 1_000, stride)):
        asked, reader = world.random.sample(world.nodes, 2)
        crash_at, key = _entries(world) + step, f"round {done}"
        renewing = asyncio.ensure_future(_cypher(asked, _RENEW, key))
        while not renewing.done() and _entries(world) < crash_at:  # noqa: ASYNC110
            await asyncio.sleep(0.0002)
        is_last = renewing.done()
        reading = asyncio.ensure_future(_rounds(reader))
        for victim in world.random.sample(world.nodes, world.random.choice((1, 1, 1, 3))):
            await victim.crash()
        await asyncio.sleep(world.random.choice((0.01, 1.5)))
        await settle(world)
        for request in (renewing, reading):
            with suppress(ProcessDied, OutcomeUnknown, RetryError):
                await request
        least = done + (renewing.exception() is None)
        assert least <= await _rounds(reader) <= done + 1, "an acknowledged transaction is lost"
        assert (await _cypher(reader, _RENEW, key)).effects.relationships_deleted == _EDGES
        assert await _rounds(asked) == done + 1, "it was not executed exactly once"
        await world.until(watch.is_level, 30, "all level")
        if is_last:
            break
    await at_rest(world, watch, History())
    assert sum(map(bool, watch.segments.outcomes.values())) > done > 1


async def lose_a_segment(world: World) -> None:
    """A participant's entry with a write set is lost, and the coordinator does not learn that."""
    watch = await _start(world)
    segmented: Any = world.nodes[1].cluster.node.default.executor._transactions._segmented
    prepare = segmented._prepare_here

    async def lose_once(item: Any, deadline: float) -> None:
        if type(item.parts[0]).__name__ == "WriteSet":
            del segmented._prepare_here
            raise OutcomeUnknown("not decided in time")
        await prepare(item, deadline)

    segmented._prepare_here = lose_once
    await _cypher(world.nodes[0], _RENEW)
    assert "_prepare_here" not in vars(segmented), "no segment was lost"
    assert await _rounds(world.nodes[0]) == 1
    await at_rest(world, watch, History())


async def _renew_slowly(world: World, delay_s: float) -> asyncio.Future[Any]:
    """Start a renewal whose write sets are delayed, and return it once its read set is locked."""
    coordinator = world.nodes[0]
    segmented = coordinator.cluster.node.default.executor._transactions._segmented
    send, writing = segmented._send, asyncio.Event()

    async def slow(attempt: Any, group: int, parts: Any, **how: bool) -> None:
        if type(parts[0]).__name__ == "WriteSet":
            writing.set()
            await asyncio.sleep(delay_s)
        await send(attempt, group, parts, **how)

    segmented._send = slow  # type: ignore[method-assign]
    renewing = asyncio.ensure_future(_cypher(coordinator, _RENEW))
    await world.until(writing.is_set, 5, "the read set is locked")
    return renewing


async def prepare_slowly(world: World) -> None:
    """Preparing outlasts the patience of recovery. Unrelated writes go on, related ones wait."""
    watch, other = await _start(world), world.nodes[1]
    renewing = await _renew_slowly(world, 4)
    await _cypher(other, "CREATE (:Other)-[:U]->(:Other)")
    await asyncio.sleep(3.5)
    assert all(watch.segments.outcomes.values()), "a live coordinator's attempt was aborted"
    assert not renewing.done()
    phantom = await _cypher(other, "CREATE (:Thing {n: 0})")
    assert (await renewing).timestamp < phantom.timestamp, "committed after a write unseen"
    await at_rest(world, watch, History())


async def retry_beyond_the_horizon(world: World) -> None:
    """A commit meets locks for longer than the transaction horizon, and succeeds afterwards."""
    watch, other = await _start(world), world.nodes[1]
    renewing = await _renew_slowly(world, 4)
    creating = asyncio.ensure_future(_cypher(other, "UNWIND range(1, 70) AS n CREATE (:Thing)"))
    await asyncio.sleep(3.5)
    assert not creating.done()
    del world.nodes[0].cluster.node.default.executor._transactions._segmented._send
    await world.until(creating.done, 10, "the blocked transaction has committed")
    assert creating.result().effects.nodes_created == 70
    await renewing
    await at_rest(world, watch, History())


async def commit_after_a_new_edge(world: World) -> None:
    """A node gets an edge between the snapshot and the commit of its deletion."""
    watch = await _start(world)
    node = world.nodes[0]

    async def begin(cluster: Any) -> Any:
        transaction = cluster.begin_cypher()
        await transaction.run("MATCH (h:Hub) DETACH DELETE h")
        await transaction.run("MATCH (t:Thing) DETACH DELETE t")
        return transaction

    transaction = await node.ask(begin)
    leave_to_validation(world)
    await _cypher(node, "MATCH (t:Thing) WITH t LIMIT 1 CREATE (:Other)-[:U]->(t)")
    await world.until(watch.is_level, 10, "all level")
    with suppress(Conflict):
        await node.ask(lambda _: transaction.commit())
    await at_rest(world, watch, History())


async def finish_without_the_coordinator(world: World) -> None:
    """The participants recover their segments before the home finishes the committed record."""
    watch = await _start(world)
    resolvers = [node.cluster.node.default._resolver for node in world.nodes]
    for resolver in resolvers:
        resolver.finish_alone = lambda _: None  # type: ignore[method-assign, assignment, return-value]
    await _cypher(world.nodes[0], _RENEW)
    await asyncio.sleep(3)
    for resolver in resolvers:
        del resolver.finish_alone
    assert await _rounds(world.nodes[1]) == 1
    await at_rest(world, watch, History())
