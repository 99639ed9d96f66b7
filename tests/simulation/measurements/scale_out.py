"""Throughput with a simulated core for each server: ``python -m benchmarks scale-out``.

The servers run in the simulator, where each callback occupies its server's core for a time that
follows from its number of function calls. Unlike CPU time, that does not vary with the machine.
Clients take no time, and send one explicit transaction after another.

Stores are in memory, and Bolt, sockets, TLS and native code are left out. The figures thus show how
throughput grows with the servers, and not what a real server achieves.
"""

import asyncio
from collections.abc import Sequence
from itertools import cycle
from statistics import fmean
from typing import Annotated, Final, NamedTuple

import typer

from benchmarks.harness.command import say
from cluster_core.cluster import KotobaCluster
from cluster_core.common.config import ClusterConfig
from kotoba_server.bolt.consistency import STALENESS_MS_MAX
from tests.simulation.harness.cpu import dedicated_cores
from tests.simulation.harness.network import NetworkFaults
from tests.simulation.harness.world import SimNode, World, play

__all__ = ["WORKLOADS", "Plan", "Throughput", "measure", "report"]

CALLBACK_S: Final = 0.000_005
CALL_S: Final = 0.000_002
"""With these, a read by key takes about a millisecond, as it does on a real server."""
LINK_S: Final = 0.000_1
SYNC_S: Final = 0.000_5
_SETTLE_S: Final = 3.0
"""Time for leaders to reach their preferred servers, and for the work that writes leave behind."""

_GRAPH: Final = (
    "CREATE CONSTRAINT FOR (a:Account) REQUIRE a.id IS UNIQUE",
    """UNWIND range(0, $accounts - 1) AS id CREATE (a:Account {id: id, balance: 0})
       WITH collect(a) AS accounts
       UNWIND range(0, $accounts - 1) AS id UNWIND [1, 7, 31] AS step
       WITH accounts[id] AS a, accounts[(id + step) % $accounts] AS b CREATE (a)-[:PAID]->(b)""",
)


class Transaction(NamedTuple):
    statement: str
    rows: int = 1
    read_only: bool = True
    is_causal: bool = False


_KEY: Final = Transaction("MATCH (a:Account {id: $id}) RETURN a")
_HOPS: Final = Transaction("MATCH (:Account {id: $id})-[:PAID]->()-[:PAID]->(b) RETURN b.id", 9)
_UPDATE: Final = Transaction(
    "MATCH (a:Account {id: $id}) SET a.balance = a.balance + 1 RETURN a.balance", read_only=False
)
WORKLOADS: Final = {
    "Read by key": [_KEY],
    "Read by key, causal": [_KEY._replace(is_causal=True)],
    "Two hops": [_HOPS],
    "One write in ten": [*[_KEY, _HOPS] * 4, _KEY, _UPDATE],
    "Update by key": [_UPDATE],
}


class Plan(NamedTuple):
    clients: int = 32
    """For each server."""
    seconds: float = 0.2
    """The virtual time that is measured, after half as much to warm up."""
    accounts: int = 4_000
    partitions: int = 24


class Throughput(NamedTuple):
    per_s: float
    busy: float
    """The mean share of the time in which a core works."""


class _Clients:
    """The clients of one workload. They take the accounts in turn, so writes do not conflict."""

    def __init__(self, workload: Sequence[Transaction], accounts: int) -> None:
        self.commits = 0
        self.is_stopping = False
        self._requests = zip(cycle(workload), cycle(range(accounts)), strict=False)

    async def run(self, server: SimNode) -> None:
        while not self.is_stopping:
            await server.ask(self.transact)
            await asyncio.sleep(2 * LINK_S)

    async def transact(self, cluster: KotobaCluster) -> None:
        transaction, account = next(self._requests)
        opened = cluster.begin_cypher(
            read_only=transaction.read_only,
            consistency="eventual" if transaction.is_causal else "strong",
            max_staleness_ms=STALENESS_MS_MAX if transaction.is_causal else None,
        )
        # Simulated servers share one plan cache. The comment gives each its own entry.
        result = await opened.run(f"{transaction.statement} // {cluster.node_id}", {"id": account})
        assert len(result.rows) == transaction.rows, transaction.statement
        await asyncio.sleep(2 * LINK_S)
        await opened.commit()
        self.commits += 1


async def _start(world: World, plan: Plan) -> None:
    async def load(cluster: KotobaCluster) -> None:
        for statement in _GRAPH:
            await cluster.execute_cypher(statement, {"accounts": plan.accounts})

    for number, server in enumerate(world.nodes):
        server.zone = f"zone{number % 3}"
        server.clock.offset_ms = world.random.uniform(-1, 1)
        server.disk.sync_delay = lambda: SYNC_S
    world.start_all()
    await world.until_ready()
    await asyncio.sleep(_SETTLE_S)
    await world.nodes[0].ask(load)
    await asyncio.sleep(_SETTLE_S)


async def _saturate(world: World, plan: Plan, workload: Sequence[Transaction]) -> Throughput:
    clients = _Clients(workload, plan.accounts)
    warm_up = _Clients([_HOPS, *workload], plan.accounts)  # only hops build a column cache
    for server in world.nodes:
        for _ in range(20):
            await server.ask(warm_up.transact)
    await asyncio.sleep(_SETTLE_S)
    with dedicated_cores(world, callback_s=CALLBACK_S, call_s=CALL_S) as cores:
        running = asyncio.gather(*map(clients.run, world.nodes * plan.clients))
        await asyncio.sleep(plan.seconds / 2)
        clients.commits, warm_up_s = 0, fmean(core.busy_s for core in cores)
        await asyncio.sleep(plan.seconds)
        commits, busy_s = clients.commits, fmean(core.busy_s for core in cores) - warm_up_s
    clients.is_stopping = True
    await running
    return Throughput(commits / plan.seconds, busy_s / plan.seconds)


def measure(plan: Plan, servers: int, seed: int) -> dict[str, Throughput]:
    """Run every workload on one cluster."""
    measured = {}

    async def scenario(world: World) -> None:
        await _start(world, plan)
        for name, workload in WORKLOADS.items():
            measured[name] = await _saturate(world, plan, workload)
            say(f"{servers} servers: {name}, {measured[name].per_s:,.0f} a second")

    config = ClusterConfig(partition_count=plan.partitions)
    links = NetworkFaults(latency_min=0.8 * LINK_S, latency_max=1.2 * LINK_S)
    play(seed, scenario, nodes=servers, config=config, faults=links)
    return measured


def report(runs: dict[int, dict[str, Throughput]]) -> str:
    """Tabulate the run for each number of servers. The gain is the last's over the first's."""
    rows = [
        ["Simulated transactions a second", *(f"{size} servers" for size in runs)],
        ["---", *["---:"] * (len(runs) + 2)],
    ]
    rows[0] += "Gain", "Cores busy, %"
    for name in WORKLOADS:
        rates, shares = zip(*(run[name] for run in runs.values()), strict=True)
        gain = f"{rates[-1] / rates[0]:.1f}" if rates[0] else ""
        busy = " / ".join(f"{100 * share:.0f}" for share in shares)
        rows.append([name, *(f"{round(rate, -1):,.0f}" for rate in rates), gain, busy])
    return "\n".join(f"| {' | '.join(row)} |" for row in rows)


def main(
    servers: Annotated[int, typer.Option(min=4, help="The size to compare with three.")] = 12,
    clients: Annotated[int, typer.Option(min=1, help="For each server.")] = Plan().clients,
    seconds: Annotated[float, typer.Option(min=0.01, help="In virtual time.")] = Plan().seconds,
    seed: Annotated[int, typer.Option(help="Of the simulator.")] = 0,
) -> None:
    """Compare the throughput of two clusters, with a simulated core for each server."""
    plan = Plan(clients, seconds, partitions=2 * servers)
    print(report({size: measure(plan, size, seed) for size in (3, servers)}))
