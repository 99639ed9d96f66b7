"""Cluster size benchmark of idle and per-request cost: ``python -m benchmarks message-cost``.

Three real servers give the idle CPU use, with all alive and with one dead. Larger clusters are
simulated in one process under virtual time. There the meaningful figure is the number of frames
between servers, because CPU time includes the simulator's overhead.
"""

import asyncio
import time
from collections.abc import Awaitable, Callable
from dataclasses import asdict, dataclass
from pathlib import Path
from statistics import mean
from typing import Annotated, Any, Final

import orjson
import typer

from benchmarks.harness.command import say
from benchmarks.harness.usage import core_percent
from cluster_core.catalog.servers.identity import Identity
from cluster_core.catalog.servers.member_directory import KnownMembers
from cluster_core.catalog.servers.replica_records import first_records
from cluster_core.common.config import ClusterConfig
from cluster_core.common.types import Digest
from cluster_core.graph.requests.operations import CreateNode
from cluster_core.scan.plan import Count, Get
from cluster_core.storage.memory import MemoryEngine
from cluster_core.topology.membership.bootstrap import InitialCluster, Profile
from cluster_core.topology.membership.members import initial_members
from kotoba_server.daemon.dev_cluster import LocalCluster
from tests.simulation.harness.world import SimNode, World, play

__all__ = ["Costs", "Idle", "idle_lines", "measure_idle", "simulate", "simulated_lines"]

PARTITIONS: Final = 64
SIZES: Final = (3, 10, 30, 100)
REQUESTS: Final = 20

_READY_S: Final = 300.0
_SETTLE_S: Final = 4.0
"""Time for leaders to reach their preferred servers and for groups to become quiescent."""
_BOOTSTRAP_S: Final = 15.0
"""Time until a new server is idle: it first scans the history of each partition."""
_REST_S: Final = 2.0
_PAUSE_S: Final = 0.05
"""Long enough for the messages that follow a response to be sent."""

_BEAT: Final = b"beat"
_HEAD_BYTES: Final = 32
"""The length of the frame prefix that contains the method name."""


@dataclass(frozen=True, slots=True)
class Idle:
    """Idle CPU use of each running server, in percent of a core."""

    all_there: list[float]
    one_dead: list[float]


@dataclass(frozen=True, slots=True)
class Costs:
    """Costs in a simulated cluster of one size.

    The ``idle_*`` fields are per server and second. The others count the frames between all servers
    for one request, averaged over requests that are sent to the servers in turn.
    """

    nodes: int
    idle_frames: float
    idle_kb: float
    idle_cpu: float
    read: float
    """A strong read of one vertex."""
    snapshot: float
    """A strong read of all partitions."""
    write: float


# Real servers.


def measure_idle(seconds: float, say: Callable[[str], None]) -> Idle:
    with LocalCluster(3) as cluster:
        say("three servers start")
        cluster.wait_ready(_READY_S)
        time.sleep(_BOOTSTRAP_S)
        say(f"three servers, idle for {seconds:g} s")
        all_there = core_percent(cluster, seconds)
        cluster.kill("node3")
        time.sleep(_SETTLE_S)
        say(f"two servers and a dead one, idle for {seconds:g} s")
        return Idle(all_there, core_percent(cluster, seconds))


# Simulated servers.


def simulate(nodes: int, partitions: int = PARTITIONS) -> Costs:
    measured: list[Costs] = []

    async def scenario(world: World) -> None:
        await _found(world)
        world.start_all()
        await world.until_ready(_READY_S)
        await asyncio.sleep(_SETTLE_S)
        measured.append(await _measure(world))

    play(1, scenario, nodes=nodes, config=ClusterConfig(partition_count=partitions))
    return measured[0]


async def _found(world: World) -> None:
    """Write a bootstrapped cluster to the disks.

    A real bootstrap of a hundred servers would take most of the run time.
    """
    engines = [MemoryEngine(node.disk) for node in world.nodes]
    identities = [
        await Identity.load(engine, node.name, world.random)
        for node, engine in zip(world.nodes, engines, strict=True)
    ]
    profiles = [
        Profile(node.name, identity.store_id, node.address)
        for node, identity in zip(world.nodes, identities, strict=True)
    ]
    initial_cluster = InitialCluster.of(profiles, world.config)
    known = KnownMembers(initial_members(initial_cluster))
    for node, engine, identity in zip(world.nodes, engines, identities, strict=True):
        await identity.enter(initial_cluster, known, first_records(initial_cluster, node.name))
        engine.close()


class _Sent:
    """Counts the frames and bytes that all servers send."""

    def __init__(self, world: World) -> None:
        self.frames = self.bytes = 0
        self.for_requests = 0
        """Frames other than heartbeats. An idle cluster sends almost none."""
        world.network.on_frame = self._note

    def _note(self, frame: bytes) -> None:
        self.frames += 1
        self.bytes += len(frame)
        self.for_requests += _BEAT not in frame[:_HEAD_BYTES]


async def _measure(world: World) -> Costs:
    sent, began = _Sent(world), time.process_time()
    await asyncio.sleep(_REST_S)
    node_s = len(world.nodes) * _REST_S
    idle = {
        "idle_frames": sent.frames / node_s,
        "idle_kb": sent.bytes / node_s / 1000,
        "idle_cpu": 100 * (time.process_time() - began) / node_s,
    }
    made: list[Digest] = []

    async def write(node: SimNode) -> None:
        operation = CreateNode(("Thing",), {"n": len(made)})
        result = await node.ask(lambda cluster: cluster.execute_operation(operation))
        made.append(result.digest)

    async def read(node: SimNode) -> None:
        await node.ask(lambda cluster: cluster.execute_query(Get(cids=(made[-1],))))

    async def count_all(node: SimNode) -> None:
        await node.ask(lambda cluster: cluster.execute_query(Count()))

    return Costs(
        nodes=len(world.nodes),
        write=await _frames_of(world, write),
        read=await _frames_of(world, read),
        snapshot=await _frames_of(world, count_all),
        **idle,
    )


async def _frames_of(world: World, request: Callable[[SimNode], Awaitable[None]]) -> float:
    """Return the mean number of frames sent between a request and its response."""
    taken = []
    for number in range(REQUESTS):
        await asyncio.sleep(_PAUSE_S)
        sent = _Sent(world)
        await request(world.nodes[number % len(world.nodes)])
        taken.append(sent.for_requests)
    return mean(taken)


# Output.


def idle_lines(idle: Idle) -> list[str]:
    return [
        f"an idle server of three takes {mean(idle.all_there):.1f} % of a core, "
        f"and {mean(idle.one_dead):.1f} % while another one is dead"
    ]


def simulated_lines(costs: list[Costs]) -> list[str]:
    rows = [
        f"{one.nodes:7}  {one.idle_frames:8.0f}  {one.idle_kb:6.1f}  {one.idle_cpu:5.1f}"
        f"  {one.read:6.0f}  {one.snapshot:8.0f}  {one.write:5.0f}"
        for one in costs
    ]
    return ["servers  frames/s    kB/s  CPU %    read  snapshot  write", *rows]


def main(
    nodes: Annotated[list[int] | None, typer.Option(help="Sizes.  [3 10 30 100]")] = None,
    seconds: Annotated[float, typer.Option(help="Of real idling; 0: none.")] = 20.0,
    json: Annotated[Path | None, typer.Option(help="Write the figures to this file.")] = None,
) -> None:
    """Measure idle cost and frames per request. 100 servers take some minutes and 2 GB."""
    document: dict[str, Any] = {}
    if seconds:
        idle = measure_idle(seconds, say)
        document["idle"] = asdict(idle)
        print("\n".join(idle_lines(idle)))
    costs = []
    for size in nodes or SIZES:
        say(f"{size} simulated nodes")
        costs.append(simulate(size))
    document["simulated"] = [asdict(one) for one in costs]
    print("\n".join(simulated_lines(costs)))
    if json is not None:
        json.write_bytes(orjson.dumps(document, option=orjson.OPT_INDENT_2))
