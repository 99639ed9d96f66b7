"""Expiry benchmark: its rate on three servers, reads beside it, and a sweep with nothing due.

Equal sets of nodes are deleted by ``IN TRANSACTIONS`` and by a policy. Progress is read from the
metrics, since a statement would count as a client and slow the sweeper down. Further sets expire
beside one client that reads by key: five times a second, and then without a pause.
"""

import re
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from statistics import median, quantiles
from typing import Annotated, Any, Final

import httpx
import typer
from neo4j import GraphDatabase, Query, Session

from benchmarks.harness.command import say
from cluster_core.common.scheduling.pacer import WINDOW_S
from cluster_core.coordinator.statements.execution.expiry import PAGE_MAX
from cluster_core.cypher.schema.expiry import DueElements
from kotoba_server.daemon.dev_cluster import LocalCluster, free_run

_KEYS: Final = 1_000
_TIMEOUT_S: Final = 1_800
_POLL_S: Final = 0.5
_LIGHT_INTERVAL_S: Final = 0.2
_HOUR_MS: Final = 3_600_000
_FILL: Final = (
    "UNWIND range(1, $count) AS id CALL (id) {{ CREATE (:{} {{id: id, seen: $first + id}}) }} "
    "IN 2 CONCURRENT TRANSACTIONS OF 2000 ROWS"
)
_DELETE: Final = (
    "MATCH (n:Manual) WHERE n.seen <= $cutoff CALL (n) { DETACH DELETE n } IN TRANSACTIONS"
)
_SET: Final = "CALL kotoba.expiry.set($index, duration('PT1H'), {deleteExisting: true})"


class _Run:
    def __init__(self, cluster: LocalCluster, session: Session, http: httpx.Client) -> None:
        self._cluster, self._session, self._http = cluster, session, http
        self.cutoff_ms = int(time.time() * 1000) - _HOUR_MS

    def execute(self, statement: Any, **parameters: Any) -> Any:
        return self._session.run(Query(statement, timeout=_TIMEOUT_S), parameters).consume()

    def fill(self, label: str, due: int) -> None:
        say(f"creating {due:,} due :{label} nodes")
        self.execute(f"CREATE INDEX {label} FOR (n:{label}) ON (n.seen)")
        self.execute("CALL db.awaitIndexes()")
        self.execute(_FILL.format(label), count=due, first=self.cutoff_ms - due)
        self.execute(_FILL.format(label), count=_KEYS, first=self.cutoff_ms + 2 * _HOUR_MS)
        time.sleep(WINDOW_S)

    def metric(self, name: str) -> float:
        texts = (self._http.get(f"{url}/metrics").text for url in self._cluster.urls)
        return sum(float(re.findall(rf"(?m)^{re.escape(name)} (.+)", text)[0]) for text in texts)

    def expired(self) -> int:
        return int(self.metric("kotoba_expiry_deleted_total"))

    def rate_until(self, count: int) -> float:
        """Wait until ``count`` nodes have expired in all. Return the nodes per second."""
        began, before = time.monotonic(), self.expired()
        while (expired := self.expired()) < count:
            if time.monotonic() > began + _TIMEOUT_S:
                raise TimeoutError(f"only {expired:,} nodes have expired")
            time.sleep(_POLL_S)
        return max(1, count - before) / (time.monotonic() - began)

    def read_until(self, is_done: Callable[[], bool], interval_s: float) -> list[float]:
        """Read by key, and return the latencies in milliseconds."""
        times_ms = list[float]()
        while not is_done() or len(times_ms) < 2:
            began = time.monotonic()
            self.execute("MATCH (a:Account {id: $id}) RETURN a.seen", id=len(times_ms) % _KEYS + 1)
            times_ms.append(1000 * (time.monotonic() - began))
            time.sleep(max(0, began + interval_s - time.monotonic()))
        return times_ms

    def read_for(self, seconds: float, interval_s: float = 0) -> list[float]:
        end = time.monotonic() + seconds
        return self.read_until(lambda: time.monotonic() >= end, interval_s)

    def empty_sweep(self) -> str:
        """Run the sweeper's search, and return the entries that it read and its milliseconds."""
        search = DueElements("Session", "seen", False, _HOUR_MS).search(PAGE_MAX)
        body = {"statement": search, "parameters": {"cutoff": self.cutoff_ms}}
        url = f"{self._cluster.urls[0]}/v1/cypher"
        *_, last = (self._http.post(url, json=body).raise_for_status().json() for _ in range(3))
        return f"{last['statistics']['scanned']}, {last['statistics']['elapsed_ms']:.1f}"

    def collect_garbage(self) -> None:
        """Restart with a short retention period, and wait until garbage collection is idle."""
        say("collecting the deletions")
        self._cluster.stop()
        for server in self._cluster.nodes.values():
            server.command.append("--history-retention-ms=1000")
        self._cluster.start()
        self._cluster.wait_settled()
        name, before_s = 'kotoba_background_running_seconds_total{work="garbage_collection"}', -1.0
        while (ran_s := self.metric(name)) > before_s + 0.02:
            before_s = ran_s
            time.sleep(4)


def measure(nodes: int, seconds: float, *, collect: bool) -> Iterator[tuple[str, str]]:
    with LocalCluster(3, bolt_port=free_run(3)) as cluster:
        cluster.wait_settled()
        with (
            GraphDatabase.driver(f"bolt://{cluster.nodes['node1'].bolt_address}") as driver,
            driver.session() as session,
            httpx.Client(timeout=60) as http,
        ):
            run = _Run(cluster, session, http)
            run.execute("CREATE CONSTRAINT FOR (a:Account) REQUIRE a.id IS UNIQUE")
            run.execute(_FILL.format("Account"), count=_KEYS, first=0)
            yield from _rates(run, nodes, seconds)
            yield from _reads(run, nodes // 4, seconds)
            yield "Search with nothing due: entries read, ms", run.empty_sweep()
            if collect:
                run.collect_garbage()
                yield "The same after garbage collection", run.empty_sweep()


def _percentiles(times_ms: list[float]) -> str:
    cuts = quantiles(times_ms, n=100, method="inclusive")
    return f"{cuts[49]:.2f}, {cuts[94]:.2f}, {cuts[98]:.2f}"


def _rates(run: _Run, nodes: int, seconds: float) -> Iterator[tuple[str, str]]:
    run.fill("Manual", nodes)
    began = time.monotonic()
    run.execute(_DELETE, cutoff=run.cutoff_ms)
    manual_s = time.monotonic() - began
    yield "`IN TRANSACTIONS`, nodes/s", f"{nodes / manual_s:,.0f}"
    run.fill("Session", nodes)
    run.execute(_SET, index="Session")
    idle_rate = run.rate_until(nodes)
    yield "Expiry, nodes/s", f"{idle_rate:,.0f} ({idle_rate * manual_s / nodes:.2f} times)"
    run.execute("CALL kotoba.expiry.remove('Session')")  # the next policy then starts at once
    yield from _light_reads(run, nodes, seconds, idle_rate)


def _light_reads(
    run: _Run, nodes: int, seconds: float, idle_rate: float
) -> Iterator[tuple[str, str]]:
    run.fill("Visit", nodes)
    idle_ms, total = run.read_for(seconds, _LIGHT_INTERVAL_S), run.expired() + nodes
    yield "Five reads a second when idle: median, p95, p99, ms", _percentiles(idle_ms)
    run.execute(_SET, index="Visit")
    with ThreadPoolExecutor(1) as pool:
        sweep = pool.submit(run.rate_until, total)
        beside_ms = run.read_until(sweep.done, _LIGHT_INTERVAL_S)
    slowdown, rate = median(beside_ms) / median(idle_ms), sweep.result()
    yield "The same beside expiry", f"{_percentiles(beside_ms)} (median {slowdown:.2f} times)"
    yield (
        "Expiry beside five reads a second, nodes/s",
        f"{rate:,.0f} ({rate / idle_rate:.2f} of its idle rate)",
    )
    run.execute("CALL kotoba.expiry.remove('Visit')")


def _reads(run: _Run, nodes: int, seconds: float) -> Iterator[tuple[str, str]]:
    run.fill("Token", nodes)
    yield "Reads when idle: median, p95, p99, ms", _percentiles(run.read_for(seconds))
    before = run.expired()
    run.execute(_SET, index="Token")
    yield "Reads beside expiry: median, p95, p99, ms", _percentiles(run.read_for(seconds))
    expired = run.expired() - before
    remark = " (it ended early: use more nodes)" if expired == nodes else ""
    yield "Expiry beside reads, nodes/s", f"{expired / seconds:,.0f}{remark}"
    run.execute("CALL kotoba.expiry.remove('Token')")


def main(
    *,
    nodes: Annotated[int, typer.Option(min=4, help="Due nodes for each deletion.")] = 200_000,
    seconds: Annotated[float, typer.Option(min=0.1, help="Length of each series of reads.")] = 8,
    collect: Annotated[bool, typer.Option(help="Also search after garbage collection.")] = True,
) -> None:
    """Measure expiry on three servers."""
    print(f"| {nodes:,} due nodes | |\n| --- | ---: |")
    for subject, figures in measure(nodes, seconds, collect=collect):
        print(f"| {subject} | {figures} |", flush=True)
