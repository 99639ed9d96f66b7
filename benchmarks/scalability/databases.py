"""Benchmark of many databases: ``python -m benchmarks databases``.

It measures the time to create one, what idle ones cost a server, how they slow down ``neo4j``, how
soon all are writable after a kill, and whether twice the servers serve twice the busy databases.

The cost of idle databases is the difference between two clusters, one with and one without them.
They take turns in short rounds, so that a drift of the machine's speed affects both alike.
"""

import asyncio
import time
from collections.abc import Sequence
from dataclasses import asdict, dataclass
from pathlib import Path
from statistics import median
from typing import Annotated, Any, Final

import httpx
import orjson
import typer

from benchmarks.harness.command import say
from benchmarks.harness.usage import core_percent, cpu_s, resident_mib
from kotoba_server.daemon.dev_cluster import LocalCluster

__all__ = ["Busy", "Cost", "Crowd", "Sample", "lines", "measure_busy", "measure_crowd"]

ACCOUNTS: Final = 20
PATIENCE_S: Final = 120.0
WRITERS: Final = 16
"""The concurrent requests that write to all databases after a kill."""

ROUND_S: Final = 0.25
"""The time for which one cluster is measured before the other takes its turn."""

_CONSTRAINT: Final = "CREATE CONSTRAINT FOR (a:Account) REQUIRE a.id IS UNIQUE"
_FILL: Final = "UNWIND range(0, $id) AS id CREATE (:Account {id: id, balance: 0})"
_READ: Final = "MATCH (a:Account {id: $id}) RETURN a.balance"
_WRITE: Final = "MATCH (a:Account {id: $id}) SET a.balance = a.balance + 1"


@dataclass(slots=True)
class Cost:
    """The median latency of a statement, and the CPU time of all servers for each one.

    The CPU time includes what the servers do periodically meanwhile.
    """

    latency_ms: float
    cpu_ms: float


@dataclass(slots=True)
class Sample:
    """The idle cost of the most expensive server, and the cost of statements on ``neo4j``."""

    core_percent: float
    mib: float
    read: Cost
    write: Cost


@dataclass(slots=True)
class Crowd:
    """Three servers without small databases, and three with them."""

    alone: Sample
    crowded: Sample
    creations_s: list[float]
    writable_s: float
    """The time from a kill until each database had acknowledged a write."""


@dataclass(slots=True)
class Busy:
    """The CPU time of all servers for each transaction, with two busy databases for each server."""

    servers: int
    transactions: int
    cpu_ms: float


def main(
    databases: Annotated[int, typer.Option(min=0, help="Small databases; 0 skips them.")] = 300,
    seconds: Annotated[float, typer.Option(min=0.1, help="Duration of each measurement.")] = 10,
    rate: Annotated[
        int, typer.Option(min=0, help="Transactions a second in a busy database; 0 skips them.")
    ] = 25,
    json: Annotated[Path | None, typer.Option(help="Write all samples to this file.")] = None,
) -> None:
    """Measure local clusters with many databases of one partition each."""
    crowd = measure_crowd(databases, seconds) if databases else None
    busy = [measure_busy(servers, rate, seconds) for servers in (3, 6) if rate]
    print("\n".join(lines(crowd, busy)))
    if json is not None:
        document = {"crowd": crowd and asdict(crowd), "busy": [*map(asdict, busy)]}
        json.write_bytes(orjson.dumps(document, option=orjson.OPT_INDENT_2))


def lines(crowd: Crowd | None, busy: Sequence[Busy]) -> list[str]:
    """Format the results as a Markdown table."""
    rows = [("measure", "result"), ("---", "---")]
    if crowd is not None:
        before, after, times = crowd.alone, crowd.crowded, crowd.creations_s
        rows += [
            (
                f"idle server with {len(times)} small databases",
                f"{after.core_percent:.1f} % of a core ({before.core_percent:.1f} % without), "
                f"{after.mib - before.mib:+.0f} MiB",
            ),
            ("all writable after a kill", f"{crowd.writable_s:.1f} s"),
            ("creating one", f"median {median(times):.2f} s, worst {max(times):.2f} s"),
            ("a read on neo4j beside them", _change(before.read, after.read)),
            ("a write on neo4j beside them", _change(before.write, after.write)),
        ]
    rows += [
        (
            f"CPU for a transaction, {2 * run.servers} busy databases on {run.servers} servers",
            f"{run.cpu_ms:.2f} ms ({run.cpu_ms / busy[0].cpu_ms:.2f} times)",
        )
        for run in busy
    ]
    return [f"| {measure} | {result} |" for measure, result in rows]


def _change(before: Cost, after: Cost) -> str:
    latency, cpu = after.latency_ms / before.latency_ms - 1, after.cpu_ms / before.cpu_ms - 1
    return (
        f"{after.latency_ms:.2f} ms ({100 * latency:+.0f} %), "
        f"{after.cpu_ms:.2f} ms of server CPU ({100 * cpu:+.0f} %)"
    )


def measure_crowd(count: int, seconds: float) -> Crowd:
    """Each database is used through every server, so that all have opened it."""
    with LocalCluster(3) as cluster, httpx.Client(timeout=PATIENCE_S, trust_env=False) as http:
        cluster.wait_settled(PATIENCE_S)
        names, creations = [f"tenant{number}" for number in range(count)], []
        for number, name in enumerate(names):
            if number % 25 == 0:
                say(f"creating database {number + 1} of {count}")
            creations.append(_create(http, cluster.urls[number % 3], name))
            _fill(http, cluster.urls, name)
        say(f"measuring neo4j alone and beside {count} databases")
        with LocalCluster(3) as baseline:
            baseline.wait_settled(PATIENCE_S)
            alone, crowded = _samples([baseline, cluster], http, seconds)
        say("killing a server")
        victim = cluster.wait_leader(PATIENCE_S)
        urls = [node.url for name, node in cluster.nodes.items() if name != victim]
        began = time.monotonic()
        cluster.kill(victim)
        asyncio.run(_write_to_all(urls, ["neo4j", *names]))
        return Crowd(alone, crowded, creations, time.monotonic() - began)


def measure_busy(servers: int, rate: int, seconds: float) -> Busy:
    """Each database gets ``rate`` transactions a second at its leader, as from a routing driver."""
    say(f"measuring {2 * servers} busy databases on {servers} servers")
    with (
        LocalCluster(servers, options={"partition_count": servers}) as cluster,
        httpx.Client(timeout=PATIENCE_S, trust_env=False) as http,
    ):
        cluster.wait_settled(PATIENCE_S)
        leaders = {}
        for name in (f"tenant{number}" for number in range(2 * servers)):
            _create(http, cluster.urls[0], name)
            response = http.get(f"{cluster.urls[0]}/v1/databases/{name}/partitions")
            (partition,) = response.raise_for_status().json()["partitions"]
            leaders[name] = cluster.nodes[partition["leader"]].url
            _fill(http, [leaders[name]], name)
        asyncio.run(_write_steadily(leaders, rate, seconds / 4))
        before = sum(cpu_s(cluster))
        count = asyncio.run(_write_steadily(leaders, rate, seconds))
        return Busy(servers, count, 1000 * (sum(cpu_s(cluster)) - before) / count)


def _request(url: str, database: str, statement: str, number: int = 0) -> dict[str, Any]:
    body = {"statement": statement, "parameters": {"id": number % ACCOUNTS}}
    return {"url": f"{url}/v1/databases/{database}/cypher", "json": body}


def _create(http: httpx.Client, url: str, name: str) -> float:
    began = time.monotonic()
    http.post(f"{url}/v1/databases", json={"name": name}).raise_for_status()
    return time.monotonic() - began


def _fill(http: httpx.Client, urls: Sequence[str], database: str) -> None:
    for statement in (_CONSTRAINT, _FILL):
        http.post(**_request(urls[0], database, statement, ACCOUNTS - 1)).raise_for_status()
    for url in urls:
        http.post(**_request(url, database, _WRITE)).raise_for_status()


def _samples(clusters: Sequence[LocalCluster], http: httpx.Client, seconds: float) -> list[Sample]:
    for cluster in clusters:
        _fill(http, cluster.urls, "neo4j")
    time.sleep(seconds)  # a settling period, so that the setup does not count as idle cost
    percents = [max(core_percent(cluster, seconds)) for cluster in clusters]
    mibs = [max(resident_mib(cluster)) for cluster in clusters]
    _costs(clusters, http, _READ, seconds / 4)  # warms up both
    reads, writes = (_costs(clusters, http, text, seconds) for text in (_READ, _WRITE))
    return list(map(Sample, percents, mibs, reads, writes))


def _costs(
    clusters: Sequence[LocalCluster], http: httpx.Client, statement: str, seconds: float
) -> list[Cost]:
    """Run ``statement`` for ``seconds`` on each cluster, in rounds that alternate their order."""
    rounds = max(1, round(seconds / ROUND_S))
    latencies: list[list[float]] = [[] for _ in clusters]
    cpu = [0.0] * len(clusters)
    turns = list(enumerate(clusters))
    for _ in range(rounds):
        for place, cluster in turns:
            before = sum(cpu_s(cluster))
            _repeat(http, cluster.urls, statement, seconds / rounds, latencies[place])
            cpu[place] += sum(cpu_s(cluster)) - before
        turns.reverse()
    return [
        Cost(1000 * median(times), 1000 * used / len(times))
        for times, used in zip(latencies, cpu, strict=True)
    ]


def _repeat(
    http: httpx.Client, urls: Sequence[str], statement: str, seconds: float, times: list[float]
) -> None:
    """Send ``statement`` to the servers in turn, and append each latency to ``times``."""
    until = time.monotonic() + seconds
    while (began := time.monotonic()) < until:
        request = _request(urls[len(times) % len(urls)], "neo4j", statement, len(times))
        http.post(**request).raise_for_status()
        times.append(time.monotonic() - began)


async def _write_to_all(urls: Sequence[str], databases: Sequence[str]) -> None:
    async def write(url: str) -> None:
        for database in waiting:
            request = _request(url, database, _WRITE)
            while (await http.post(**request)).status_code != httpx.codes.OK:  # noqa: ASYNC110
                await asyncio.sleep(0.02)

    waiting = iter(databases)
    async with (
        asyncio.timeout(PATIENCE_S),
        httpx.AsyncClient(timeout=PATIENCE_S, trust_env=False) as http,
    ):
        await asyncio.gather(*(write(urls[number % len(urls)]) for number in range(WRITERS)))


async def _write_steadily(urls: dict[str, str], rate: int, seconds: float) -> int:
    """Return the number of transactions. The databases take turns, so none batch by accident."""
    count, began = max(1, round(rate * seconds)), time.monotonic()

    async def write(place: int, database: str) -> None:
        for number in range(count):
            await asyncio.sleep(began + (number + place / len(urls)) / rate - time.monotonic())
            request = _request(urls[database], database, _WRITE, number)
            (await http.post(**request)).raise_for_status()

    async with httpx.AsyncClient(timeout=PATIENCE_S, trust_env=False) as http:
        await asyncio.gather(*(write(*pair) for pair in enumerate(urls)))
    return count * len(urls)
