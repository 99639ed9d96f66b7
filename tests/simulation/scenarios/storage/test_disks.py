"""Tests of how a server handles and recovers from a full, slow or failed disk."""

import asyncio
from collections.abc import Callable, Coroutine
from dataclasses import replace
from typing import Any, Final

import pytest

from cluster_core.common.types import GroupId
from cluster_core.errors import (
    KotobaError,
    NoLeader,
    OutcomeUnknown,
    StorageFailed,
    StorageFull,
    Unavailable,
)
from cluster_core.graph.requests.operations import CreateNode, OperationResult
from cluster_core.storage.memory import MemoryEngine
from tests.simulation.checks.watch import Watch
from tests.simulation.clients.workload import History
from tests.simulation.harness.world import (
    RESERVE_BYTES,
    SIM_CONFIG,
    SimNode,
    World,
    play,
    simulate,
)
from tests.simulation.schedules.steps import Events, are_there, at_rest, execute, led_by, settle

pytestmark = pytest.mark.simulation

LOOK_S: Final = 0.6
"""Time for a server to check its disk and inform its peers."""

STORAGE_EVENTS: Final = ("StorageFull", "StorageRecovered")

Scenario = Callable[[World], Coroutine[Any, Any, None]]


async def create(node: SimNode, timeout_ms: int = 2_000) -> OperationResult:
    """Create a vertex with a short timeout, so that a stuck disk cannot stall the scenario."""
    return await execute(node, CreateNode(("Thing",)), timeout_ms=timeout_ms)


async def is_there(node: SimNode, digest: bytes) -> bool:
    return await are_there(node, digest, timeout_ms=2_000)


async def create_until(node: SimNode, wanted: type[KotobaError], count_max: int = 500) -> int:
    """Create vertices until ``wanted`` is raised, and return the number of earlier attempts."""
    for count in range(count_max):
        try:
            await create(node)
        except wanted:
            return count
        except OutcomeUnknown:
            pass
    raise AssertionError(f"{count_max} writes were taken by a disk without room")


async def eventually_creates(node: SimNode, within: float) -> OperationResult:
    deadline = node.world.loop.time() + within
    while True:
        try:
            return await create(node)
        except KotobaError:
            assert node.world.loop.time() < deadline, f"no write within {within} s"
            await asyncio.sleep(0.05)


def storage_state(node: SimNode) -> str:
    return node.cluster.observed.storage_state


def run(scenario: Scenario, seed: int, *, complaint: str = "", **how: Any) -> None:
    """Run the scenario on three servers, checking all invariants during and after it.

    ``complaint`` is an error that the servers are expected to log.
    """

    async def whole(world: World) -> None:
        watch = Watch(world)
        await settle(world)
        await scenario(world)
        await at_rest(world, watch, History())

    world = simulate(seed, whole, **how)
    if complaint:
        assert world.failures
        world.failures = [one for one in world.failures if complaint not in one]
    assert not world.failures, "\n".join(world.failures)


@pytest.mark.slow
@pytest.mark.parametrize("seed", [1, 2])
def test_full_disks_refuse_writes_serve_reads_and_recover(seed: int) -> None:
    async def scenario(world: World) -> None:
        nodes = world.nodes
        made = await create(nodes[0])
        events = Events(nodes[1].cluster, *STORAGE_EVENTS)
        for node in nodes:
            node.fill_disk(RESERVE_BYTES // 2 - 1, with_reserve=False)
        await asyncio.sleep(LOOK_S)
        for node in nodes:
            assert storage_state(node) == "full"
            assert node.cluster.observed.has_replicas
            with pytest.raises(StorageFull):
                await create(node)
            assert await is_there(node, made.digest)
        await asyncio.sleep(10)  # the cluster runs on its reserved space
        assert all([await is_there(node, made.digest) for node in nodes])
        for node in nodes:
            node.empty_disk()
        await asyncio.sleep(LOOK_S)
        for node in nodes:
            await create(node)
        names = [node.name for node in nodes]
        assert sorted(events.seen[:3]) == [("StorageFull", name, None) for name in names]
        assert sorted(events.seen[3:]) == [("StorageRecovered", name, None) for name in names]

    run(scenario, seed)


@pytest.mark.slow
def test_a_store_that_keeps_filling_its_disk_waits_for_more_room(monkeypatch) -> None:
    async def scenario(world: World) -> None:
        await settle(world)
        (node,) = world.nodes
        node.fill_disk(2 * RESERVE_BYTES, with_reserve=False)
        monkeypatch.setattr(MemoryEngine, "disk_bytes", lambda _: 100 * RESERVE_BYTES)
        engines = set()
        for _ in range(40):
            node.disk.fail_writes = StorageFull  # as by a compaction, which then frees its output
            with pytest.raises(KotobaError):
                await create(node, timeout_ms=100)
            engines.add(node.cluster.engine)
            node.disk.fail_writes = None
            await asyncio.sleep(1.5)
        assert 3 <= len(engines) <= 5
        assert storage_state(node) == "full"
        node.empty_disk()
        await eventually_creates(node, 10)

    play(1, scenario, nodes=1)


@pytest.mark.slow
def test_a_full_disk_is_named_when_it_prevents_authentication() -> None:
    async def scenario(world: World) -> None:
        await settle(world)
        (node,) = world.nodes
        await node.ask(lambda cluster: cluster.create_key("root", "admin", bytes(32)))
        node.fill_disk(0, with_reserve=True)
        await create_until(node, StorageFull)
        await asyncio.sleep(2 * SIM_CONFIG.keys.trusted_ms / 1000)
        with pytest.raises(Unavailable, match="has a full disk"):
            node.cluster.identify(None)

    play(1, scenario, nodes=1)


@pytest.mark.slow
def test_leaderships_leave_a_full_disk_and_no_write_is_refused() -> None:
    async def scenario(world: World) -> None:
        full = world.nodes[0]
        await world.until(lambda: bool(led_by(full)), 5, "it leads something")
        full.fill_disk(RESERVE_BYTES // 2 - 1, with_reserve=False)
        await asyncio.sleep(LOOK_S)
        await world.until(lambda: not led_by(full), 5, "it leads nothing")
        for node in world.nodes:
            for _ in range(8):
                await create(node)
        full.empty_disk()
        await world.until(lambda: bool(led_by(full)), 10, "its leaderships are back")

    run(scenario, 3)


@pytest.mark.slow
@pytest.mark.parametrize("seed", [4, 5, 6, 7])
def test_a_server_that_could_not_write_rebuilds_itself_from_its_disk(seed: int) -> None:
    """The outcome of a failed write is unknown, so only the state on disk counts afterwards."""

    async def scenario(world: World) -> None:
        full, other = world.nodes[0], world.nodes[1]
        events = Events(full.cluster, *STORAGE_EVENTS)
        made = [await create(other) for _ in range(10)]
        composition = full.cluster.node
        full.fill_disk(0, with_reserve=True)
        await world.until(lambda: not full.cluster.observed.has_replicas, 10, "a write fails")
        assert storage_state(full) == "full"
        made.append(await eventually_creates(other, within=2.5))
        made.append(await eventually_creates(full, within=2.5))  # through the others
        assert await is_there(full, made[-1].digest)
        assert not (await full.ask(lambda cluster: cluster.readiness())).is_ready
        await asyncio.sleep(7)
        full.empty_disk()
        await world.until(lambda: full.cluster.observed.has_replicas, 10, "it is rebuilt")
        assert full.cluster.node is not composition
        assert full.alive
        for result in made:
            assert await is_there(full, result.digest)
        await asyncio.sleep(LOOK_S)
        assert [event for event, *_ in events.seen] == [*STORAGE_EVENTS]
        await world.until(lambda: bool(led_by(full)), 10, "its leaderships are back")

    run(scenario, seed)


def test_all_disks_filled_to_the_last_byte_lose_nothing() -> None:
    async def scenario(world: World) -> None:
        made = [await create(node) for node in world.nodes]
        for node in world.nodes:
            node.fill_disk(0, with_reserve=True)
        await asyncio.sleep(8)
        for node in world.nodes:
            assert storage_state(node) == "full"
            with pytest.raises((NoLeader, OutcomeUnknown, StorageFull)):
                await create(node, timeout_ms=200)
        for node in world.nodes:
            node.empty_disk()
        await world.until_ready()
        for node in world.nodes:
            for result in made:
                assert await is_there(node, result.digest)
            await create(node)

    run(scenario, 8)


@pytest.mark.slow
@pytest.mark.parametrize("free_bytes", [0, RESERVE_BYTES // 4])
def test_a_server_that_starts_on_a_full_disk_waits_and_recovers(free_bytes: int) -> None:
    async def scenario(world: World) -> None:
        full, other = world.nodes[2], world.nodes[0]
        made = await create(other)
        await full.crash()
        full.fill_disk(free_bytes, with_reserve=True)
        full.start()
        await asyncio.sleep(5)
        assert storage_state(full) == "full"
        assert (await full.ask(lambda cluster: cluster.get_status())).storage.state == "full"
        if free_bytes:
            assert await is_there(full, made.digest)
        else:
            with pytest.raises(KotobaError, match="no space"):
                await is_there(full, made.digest)
        await create(other)
        full.empty_disk()
        await world.until(lambda: storage_state(full) == "ok", 10, "it is back")

    run(scenario, 9)


def test_a_new_server_on_a_full_disk_bootstraps_once_there_is_space() -> None:
    async def scenario(world: World) -> None:
        for node in world.nodes:
            node.fill_disk(0, with_reserve=True)
        world.start_all()
        await asyncio.sleep(5)
        assert all(node.cluster.founded is None for node in world.nodes)
        for node in world.nodes:
            node.empty_disk()
        await world.until_ready()
        await create(world.nodes[0])

    play(10, scenario)


@pytest.mark.slow
def test_a_stalled_disk_loses_its_leaderships_and_no_write() -> None:
    async def scenario(world: World) -> None:
        slow, other = world.nodes[0], world.nodes[1]
        await world.until(lambda: bool(led_by(slow)), 5, "it leads something")
        raft = world.config.raft
        election_s = raft.tick_ms * raft.election_ticks / 1000
        slow.disk.sync_delay = lambda: 20.0
        began = world.loop.time()
        made = [await eventually_creates(other, within=3 * election_s) for _ in range(20)]
        await world.until(lambda: not led_by(slow), 2 * election_s, "it gives up what it leads")
        assert world.loop.time() - began < 4 * election_s
        slow.disk.sync_delay = slow.normal_sync_delay
        await asyncio.sleep(21)
        for result in made:
            assert await is_there(slow, result.digest)
        await world.until(lambda: bool(led_by(slow)), 10, "its leaderships are back")

    run(scenario, 11)


@pytest.mark.slow
def test_after_a_failed_sync_the_process_only_forwards_requests() -> None:
    async def scenario(world: World) -> None:
        broken, other = world.nodes[0], world.nodes[1]
        made = await create(other)
        broken.disk.fail_writes = StorageFailed
        await world.until(lambda: not broken.cluster.observed.has_replicas, 10, "a sync fails")
        broken.disk.fail_writes = None
        await eventually_creates(other, within=2.5)
        await asyncio.sleep(20)
        assert storage_state(broken) == "failed"
        assert await is_there(broken, made.digest)
        await create(broken)
        health = await broken.ask(lambda cluster: cluster.check_health())
        assert health.reasons == [
            f"the disk of {broken.name} failed",
            "4 of 4 partitions are under-replicated",
        ]
        assert not health.can_serve
        elsewhere = await other.ask(lambda cluster: cluster.check_health())
        assert elsewhere.reasons == health.reasons
        assert elsewhere.can_serve
        await broken.stop()
        broken.start()

    run(scenario, 12, complaint="this server stops using its store: the disk failed")


@pytest.mark.slow
def test_replicas_of_a_failed_disk_are_rereplicated() -> None:
    """Replicas are replaced although the server keeps running and stays reachable."""
    replication = replace(SIM_CONFIG.replication, node_failure_timeout_ms=5_000)

    async def scenario(world: World) -> None:
        broken, other = world.nodes[:2]
        tables = other.cluster.node.tables

        def held() -> list[GroupId]:
            return [one for one in world.groups[1:] if broken.name in tables[one].members.values()]

        had = held()
        broken.disk.fail_writes = StorageFailed
        await world.until(lambda: not broken.cluster.observed.has_replicas, 10, "a sync fails")
        broken.disk.fail_writes = None
        await asyncio.sleep(4)
        assert held() == had, "it may only start again"
        await world.until(lambda: not held(), 20, "others have it all")
        await broken.stop()
        broken.start()
        await world.until(lambda: bool(held()), 20, "it gets its share again")
        await world.until(lambda: all(one.settled for one in tables.values()), 20, "all is there")

    run(
        scenario,
        13,
        complaint="this server stops using its store",
        nodes=4,
        config=replace(SIM_CONFIG, replication=replication),
    )
