"""The cost of small Cypher transactions, counted in the simulator.

Clients send explicit transactions as Bolt would, each to a random server. Links have a steady
latency, and syncs take no time. Counts are summed over all servers, include the work that follows
the last response, and exclude what an idle cluster does in the same time.

They describe the steady state, in which a home's next entry deletes its finished transaction
records. So they leave out the entry with which the sweep deletes the last ones, a second after the
load has ended. That is a cost for each partition, whatever the number of transactions.

Unlike timings, the counts do not depend on the machine. To print them::

    python -m tests.simulation.harness.costs --only "update by key" --frames --calls
"""

import argparse
import asyncio
import cProfile
import gc
import math
import random
from collections import Counter
from collections.abc import Awaitable, Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from functools import partial
from itertools import count
from pathlib import Path
from typing import Any, Final, NamedTuple

import msgspec
import pytest

import cluster_core
from cluster_core.cluster import KotobaCluster
from cluster_core.common.config import ClusterConfig
from cluster_core.common.reports.activity import ClientInfo
from cluster_core.coordinator.read.snapshot_delegation import Delegator
from cluster_core.coordinator.read.snapshot_runner import SnapshotRunner
from cluster_core.errors import Conflict
from cluster_core.raft.messages import Message
from cluster_core.replication.messaging import rpc
from tests.simulation.harness.network import NetworkFaults, SimTransport
from tests.simulation.harness.world import World, play

__all__ = ["WORKLOADS", "Clients", "Costs", "Meter", "Setup", "breakdown", "measure", "start"]

COUNTED_METHODS: Final = {
    "rounds": (SnapshotRunner, "_ask"),
    "refusals": (SnapshotRunner, "_take_higher"),
    "timeouts": (Delegator, "_give_up"),
}
"""Methods that are called once for each snapshot round, refused round and missed grant."""

USERS: Final = 1_000
"""Each follows two others and owns one item."""

_DRAIN_S: Final = 0.3
"""The least time after the last response in which deferred work is still counted."""

_SWEEP_S: Final = 2.0
"""A pause before each run, in which the sweep deletes the records of the previous one."""

_IDLE_S: Final = 10.0
"""A multiple of the periods of the background work."""

_PAUSE_S: Final = 0.001
"""The longest pause of a client between transactions. Without it, clients would run in lockstep."""

_CORE: Final = f"{Path(cluster_core.__file__).parent}/"


class Transaction(NamedTuple):
    """Statements over ``$a`` and ``$b`` (two ids), ``$hot`` (below 5) and ``$fresh`` (unused)."""

    statements: tuple[str, ...]
    read_only: bool = False


def _read(statement: str) -> Transaction:
    return Transaction((statement,), read_only=True)


def _write(*statements: str) -> Transaction:
    return Transaction(statements)


_BY_KEY: Final = _read("MATCH (u:User {id: $a}) RETURN u")
_ONE_HOP: Final = _read("MATCH (:User {id: $a})-[:FOLLOWS]->(v) RETURN v.name ORDER BY v.name")
_TWO_HOPS: Final = _read(
    "MATCH (:User {id: $a})-[:FOLLOWS]-(v)-[:OWNS]->(i:Item) "
    "RETURN v.name, i.price ORDER BY i.price LIMIT 10"
)
_UPDATE: Final = _write("MATCH (u:User {id: $a}) SET u.visits = u.visits + 1 RETURN u.visits")
_CREATE: Final = _write(
    "MATCH (u:User {id: $a}) CREATE (u)-[:OWNS]->(i:Item {id: $fresh, price: $b}) RETURN i"
)
_MERGE_EDGE: Final = _write("MATCH (u:User {id: $a}), (i:Item {id: $b}) MERGE (u)-[:WANTS]->(i)")
_MERGE_NODE: Final = _write(
    "MERGE (d:Device {serial: $fresh}) ON CREATE SET d.owner = $a RETURN d.owner"
)

WORKLOADS: Final[dict[str, Sequence[Transaction]]] = {
    "read by key": [_BY_KEY],
    "read in write mode": [_write(*_BY_KEY.statements)],
    "one hop": [_ONE_HOP],
    "two hops": [_TWO_HOPS],
    "update by key": [_UPDATE],
    "node with relationship": [_CREATE],
    "merge a relationship": [_MERGE_EDGE],
    "merge by a plain index": [_MERGE_NODE],
    "three statements": [
        _write(
            "MATCH (u:User {id: $a}) RETURN u.credit",
            "MATCH (u:User {id: $a}) SET u.credit = u.credit - 5",
            "MATCH (u:User {id: $b}) SET u.credit = u.credit + 5",
        )
    ],
    "mix": [
        *[_BY_KEY] * 6,
        *[_ONE_HOP, _TWO_HOPS] * 5,
        *(_UPDATE, _CREATE, _MERGE_EDGE, _MERGE_NODE),
    ],
    "one counter": [_write("MATCH (u:User {id: 0}) SET u.visits = u.visits + 1 RETURN u.visits")],
    "five hot nodes": [
        _write(
            "MATCH (u:User {id: $a}), (i:Item {id: $hot}) "
            "CREATE (u)-[:BID]->(i) SET i.price = i.price + 1"
        )
    ],
}
"""The transactions of each workload, which are sent in equal numbers."""

_GRAPH: Final = (
    "CREATE CONSTRAINT FOR (u:User) REQUIRE u.id IS UNIQUE",
    "CREATE CONSTRAINT FOR (i:Item) REQUIRE i.id IS UNIQUE",
    "CREATE INDEX FOR (d:Device) ON (d.serial)",
    "CALL db.awaitIndexes()",
    """UNWIND range(0, $users - 1) AS n
       CREATE (u:User {id: n, name: 'user ' + toString(n), visits: 0, credit: 100})
       CREATE (u)-[:OWNS]->(:Item {id: n, price: n % 97})
       WITH collect(u) AS users
       UNWIND range(0, $users - 1) AS n UNWIND [1, 31] AS step
       WITH users[n] AS u, users[(n + step) % $users] AS v
       CREATE (u)-[:FOLLOWS]->(v)""",
    "UNWIND range(1, 20) AS n CREATE (:Device {serial: n})",
)


@dataclass(frozen=True, kw_only=True)
class Setup:
    servers: int = 3
    partitions: int = 64
    clients: int = 8
    transactions: int = 160
    """The number that concurrent clients send together. A lone client sends a quarter of it."""
    latency_ms: float = 0.5
    """The mean for one way, between any two servers."""
    skew_ms: float = 1.0
    """The most that a clock is off."""
    seed: int = 1


class Costs(NamedTuple):
    """Means for one committed transaction. The first three are those of a lone client."""

    round_trips: float
    """The latency, in round trips between servers."""
    entries: float
    syncs: float
    frames: float
    socket_writes: float
    """Frames with the same sender, receiver and turn of the event loop count as one."""
    calls: float
    """Of functions in ``cluster_core``. Resuming a coroutine or generator is a call."""
    rounds: float
    refused: float
    """The share of snapshot rounds that were refused."""
    conflicts: float
    """Those that reached the client, which then sent the transaction again."""
    worst_round_trips: float
    frames_by_kind: dict[str, float]
    calls_by_function: dict[str, float]


class Meter:
    """Counts events by name. Those of a breakdown are named ``(breakdown, item)``."""

    def __init__(self, world: World, patch: pytest.MonkeyPatch) -> None:
        self._world = world
        self._events: Counter[Any] = Counter()
        self._frames: list[tuple[str, str, int, bytes]] = []
        self._turn = 0
        world.loop.after_turn = self._next_turn
        for node in world.nodes:
            node.disk.sync_delay = self._sync
        for name, (owner, method) in COUNTED_METHODS.items():
            patch.setattr(owner, method, self._counting(name, getattr(owner, method)))
        send = SimTransport.send

        def record(transport: SimTransport, peer: str, frame: bytes) -> None:
            self._frames.append((transport.name, peer, self._turn, frame))
            send(transport, peer, frame)

        patch.setattr(SimTransport, "send", record)

    def _next_turn(self) -> None:
        self._turn += 1

    def _sync(self) -> float:
        self._events["syncs"] += 1
        return 0.0

    def _counting(self, name: str, method: Callable[..., Any]) -> Callable[..., Any]:
        def counted(*args: Any, **kwargs: Any) -> Any:
            self._events[name] += 1
            return method(*args, **kwargs)

        return counted

    def _entries(self) -> int:
        last: Counter[int] = Counter()
        for node in self._world.nodes:
            for group, replica in node.cluster.node.host.replicas.items():
                last[group] = max(last[group], replica.raft.last_index)
        return last.total()

    @contextmanager
    def counting(self, *, with_calls: bool) -> Iterator[Counter[Any]]:
        """Count the events of the block. The counter is complete when the block has ended."""
        events, frames = self._events, self._frames = Counter(), []
        entries, profile = self._entries(), cProfile.Profile()
        if with_calls:
            gc.collect()  # or the finalizers of earlier runs would count
            profile.enable(subcalls=False, builtins=False)
        try:
            yield events
        finally:
            profile.disable()
            self._events, self._frames = Counter(), []
        events["entries"] = self._entries() - entries
        events["frames"] = len(frames)
        events["socket writes"] = len({frame[:3] for frame in frames})
        events.update(("frame", kind) for kind in _kinds_of(frames))
        for row in profile.getstats():
            if (path := row.code.co_filename).startswith(_CORE):
                events["calls"] += row.callcount
                events["call", f"{path[len(_CORE) :]} {row.code.co_qualname}"] += row.callcount


def _kinds_of(frames: list[tuple[str, str, int, bytes]]) -> Iterator[str]:
    """Name each frame by its RPC method, or by the types of its Raft messages."""
    decode = msgspec.msgpack.decode
    methods: dict[tuple[str, int], str] = {}
    for sender, receiver, _, data in frames:
        frame = decode(data, type=rpc.Frame)
        if frame.kind == rpc.RAFT:
            types = {type(message).__name__ for message in decode(frame.body, type=list[Message])}
            yield f"raft {' + '.join(sorted(types))}"
        elif frame.kind == rpc.REQUEST:
            method = methods[sender, frame.id] = decode(frame.body, type=rpc.Request).method
            yield f"{'notice' if frame.id == rpc.NO_ANSWER else 'request'} {method}"
        elif frame.kind in (rpc.REPLY, rpc.ERROR):
            method = methods.get((receiver, frame.id), "to an earlier request")
            yield f"{'reply' if frame.kind == rpc.REPLY else 'error'} {method}"
        else:
            yield f"kind {frame.kind}"


class Clients:
    """Sends transactions, and records their latencies and conflicts."""

    def __init__(self, world: World) -> None:
        self._world = world
        self._random = random.Random(f"{world.seed}/clients")
        self._fresh = count(10 * USERS)
        self.latencies: list[float] = []
        self.conflicts = 0

    async def run(self, workload: Sequence[Transaction], clients: int, total: int) -> None:
        self.latencies, self.conflicts = [], 0
        queue = [workload[number % len(workload)] for number in range(total)]
        self._random.shuffle(queue)

        async def client() -> None:
            while queue:
                await self._commit(queue.pop())
                await asyncio.sleep(self._random.uniform(0, _PAUSE_S))

        await asyncio.gather(*(client() for _ in range(clients)))

    async def _commit(self, transaction: Transaction) -> None:
        a, b = self._random.sample(range(USERS), 2)
        parameters = {"a": a, "b": b, "hot": self._random.randrange(5), "fresh": next(self._fresh)}
        began = self._world.loop.time()
        while True:
            node = self._random.choice(self._world.nodes)
            with suppress(Conflict):
                await node.ask(partial(_attempt, transaction, parameters, node.name))
                break
            self.conflicts += 1
        self.latencies.append(self._world.loop.time() - began)


async def _attempt(
    transaction: Transaction, parameters: dict[str, int], server: str, cluster: KotobaCluster
) -> None:
    opened = cluster.begin_cypher(
        read_only=transaction.read_only,
        eager_constraints=True,
        integer_ids=True,
        stream=True,
        client=ClientInfo(wants_notifications=True),
    )
    for statement in transaction.statements:
        # Simulated servers share one plan cache, where their statistics would evict each other's
        # plans. The comment gives each its own entry.
        result = await opened.run(f"{statement} // {server}", parameters)
        while result.rest is not None:
            result = await result.rest.next()
    await opened.commit()


async def start(world: World, setup: Setup) -> None:
    for node in world.nodes:
        node.clock.offset_ms = world.random.uniform(-setup.skew_ms, setup.skew_ms)
    world.start_all()
    await world.until_ready()
    await asyncio.sleep(5)  # leaders move to their preferred servers
    for statement in _GRAPH:
        await world.nodes[0].ask(
            lambda cluster, text=statement: cluster.execute_cypher(text, {"users": USERS})
        )
    await asyncio.sleep(5)


async def _measure(
    world: World, setup: Setup, names: Sequence[str], meter: Meter
) -> dict[str, Costs]:
    await start(world, setup)
    with meter.counting(with_calls=True) as idle:
        await asyncio.sleep(_IDLE_S)
    clients, round_trip_s = Clients(world), setup.latency_ms / 500

    async def drained(work: Awaitable[None]) -> float:
        """Run ``work`` and wait for a whole number of seconds in all, which is returned."""
        began = world.loop.time()
        await work
        seconds = math.ceil(world.loop.time() - began + _DRAIN_S)
        await asyncio.sleep(began + seconds - world.loop.time())
        return seconds

    async def means(name: str, concurrent: int, total: int, *, with_calls: bool) -> Counter[Any]:
        await asyncio.sleep(_SWEEP_S)
        with meter.counting(with_calls=with_calls) as events:
            seconds = await drained(clients.run(WORKLOADS[name], concurrent, total))
        net = {key: value - idle[key] * seconds / _IDLE_S for key, value in events.items()}
        return Counter({key: value / total for key, value in net.items() if value > 0})

    measured = {}
    for name in names:
        warm_up = 4 * setup.servers * len({*WORKLOADS[name]})
        await drained(clients.run([*dict.fromkeys(WORKLOADS[name])], setup.clients, warm_up))
        alone = await means(name, 1, setup.transactions // 4, with_calls=False)
        latency = sum(clients.latencies) / len(clients.latencies)
        busy = await means(name, setup.clients, setup.transactions, with_calls=True)
        measured[name] = Costs(
            round_trips=latency / round_trip_s,
            entries=alone["entries"],
            syncs=alone["syncs"],
            frames=busy["frames"],
            socket_writes=busy["socket writes"],
            calls=busy["calls"],
            rounds=busy["rounds"],
            refused=busy["refusals"] / (busy["rounds"] or 1),
            conflicts=clients.conflicts / setup.transactions,
            worst_round_trips=max(clients.latencies) / round_trip_s,
            frames_by_kind=breakdown(busy, "frame"),
            calls_by_function=breakdown(busy, "call"),
        )
    return measured


def breakdown(events: Counter[Any], name: str) -> dict[str, float]:
    return {key[1]: mean for key, mean in events.most_common() if key[0] == name}


def measure(names: Sequence[str], setup: Setup) -> dict[str, Costs]:
    """Run the named workloads one after another in one cluster."""
    measured: dict[str, Costs] = {}

    async def scenario(world: World) -> None:
        with pytest.MonkeyPatch.context() as patch:
            measured.update(await _measure(world, setup, names, Meter(world, patch)))

    latency = setup.latency_ms / 1000
    play(
        setup.seed,
        scenario,
        nodes=setup.servers,
        config=ClusterConfig(partition_count=setup.partitions),
        faults=NetworkFaults(latency_min=0.8 * latency, latency_max=1.2 * latency),
    )
    return measured


_COLUMNS: Final = {
    "round_trips": ("trips", ".1f"),
    "entries": ("entries", ".2f"),
    "syncs": ("syncs", ".2f"),
    "frames": ("frames", ".1f"),
    "socket_writes": ("writes", ".1f"),
    "calls": ("calls", ",.0f"),
    "rounds": ("rounds", ".2f"),
    "refused": ("refused", ".0%"),
    "conflicts": ("conflicts", ".2f"),
    "worst_round_trips": ("worst", ".0f"),
}


def main(arguments: Sequence[str] | None = None) -> None:
    parser = argparse.ArgumentParser(description=__doc__.partition("\n")[0])
    defaults = vars(Setup())
    for name, default in defaults.items():
        flag = f"--{name.replace('_', '-')}"
        parser.add_argument(flag, type=type(default), default=default, help=f"default: {default}")
    parser.add_argument("--only", default="", help="parts of workload names, with commas")
    parser.add_argument("--frames", action="store_true", help="break the frames down by kind")
    parser.add_argument(
        "--calls", type=int, nargs="?", const=40, default=0, help="list the most called functions"
    )
    options = parser.parse_args(arguments)
    names = [name for name in WORKLOADS if any(part in name for part in options.only.split(","))]
    if not names:
        parser.error(f"the workloads are: {', '.join(WORKLOADS)}")
    measured = measure(names, Setup(**{name: getattr(options, name) for name in defaults}))
    print(" " * 24 + "".join(f"{title:>10}" for title, _ in _COLUMNS.values()))
    for name, costs in measured.items():
        cells = (f"{getattr(costs, field):>10{form}}" for field, (_, form) in _COLUMNS.items())
        print(f"{name:24}{''.join(cells)}")
        details = [*costs.frames_by_kind.items()] if options.frames else []
        for item, mean in details + [*costs.calls_by_function.items()][: options.calls]:
            if mean >= 0.02:
                print(f"{mean:12.2f}  {item}")


if __name__ == "__main__":
    main()
