"""Reads beside the deletion of a hub: ``python -m benchmarks hub-deletion``.

The graph of the Cypher benchmark gets a hub that two thirds of the purchases point to. One client
sends a key lookup, a hop, a join and two searches in turn: first to idle servers, and then for as
long as ``DETACH DELETE`` removes the hub's relationships. None of them concerns the hub.
"""

import tempfile
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from dataclasses import dataclass
from itertools import count
from pathlib import Path
from statistics import median, quantiles
from typing import Annotated, Final

import typer

from benchmarks.harness.command import say
from benchmarks.harness.cypher.database import Http
from benchmarks.harness.cypher.kotoba import Kotoba
from benchmarks.harness.cypher.shop import Table, generate, sizes

__all__ = ["Results", "hub_tables", "measure", "report"]

_READS: Final = {
    "key": "MATCH (c:Customer {id: $n}) RETURN c.name",
    "hop": "MATCH (:Customer {id: $n})-[:PLACED]->(o)-[:INCLUDES]->(p) RETURN p.title LIMIT 20",
    "join": "MATCH (:Customer)-[:REVIEWED]->(p)-[:LISTED_IN]->(k {id: $n}) RETURN count(*)",
    "node search": "CALL db.index.fulltext.queryNodes('names', toString($n)) YIELD node",
    "relationship search": (
        "CALL db.index.fulltext.queryRelationships('notes', toString($n)) YIELD score RETURN score"
    ),
}
_SETUP: Final = (
    "MATCH (k:Category) CREATE (k)-[:NOTED {text: k.name}]->(k)",
    "CREATE FULLTEXT INDEX names FOR (k:Category) ON EACH [k.name]",
    "CREATE FULLTEXT INDEX notes FOR ()-[r:NOTED]-() ON EACH [r.text]",
)
_DELETE: Final = {"statement": "MATCH (h:Hub) DETACH DELETE h", "timeout_ms": 3_600_000}
_KEYS: Final = 40
_PAUSE_S: Final = 0.05

_Latencies = dict[str, list[float]]


@dataclass(frozen=True, slots=True)
class Results:
    """Latencies are in milliseconds, by read."""

    relationships: int
    deletion_s: float
    idle: _Latencies
    beside: _Latencies


def _latencies(database: Kotoba, is_over: Callable[[], bool]) -> _Latencies:
    latencies: _Latencies = {name: [] for name in _READS}
    for turn in count():
        for name, text in _READS.items():
            time.sleep(_PAUSE_S)
            began = time.perf_counter()
            database.execute(text, {"n": turn % _KEYS})
            latencies[name].append(1_000 * (time.perf_counter() - began))
        if turn and is_over():
            break
    return latencies


def _for_seconds(seconds: float) -> Callable[[], bool]:
    end = time.monotonic() + seconds
    return lambda: time.monotonic() > end


def hub_tables(scale: float) -> tuple[Table, Table]:
    """Return the hub, and the relationships that point to it."""
    spokes = [(purchase, 0) for purchase in range(sizes(scale)["Purchase"] * 2 // 3)]
    return Table("Hub", {"id": int}, [(0,)]), Table("IN", {}, spokes, ("Purchase", "Hub"))


def measure(folder: Path, scale: float, servers: int, idle_s: float) -> Results:
    hub, relationships = hub_tables(scale)
    spokes = relationships.rows
    with closing(Kotoba(folder, servers, None)) as database:
        say("Loading")
        database.load([*generate(scale), hub, relationships])
        for statement in _SETUP:
            database.execute(statement, {})
        _latencies(database, _for_seconds(2 * idle_s))  # builds what the reads need
        idle = _latencies(database, _for_seconds(idle_s))
        say(f"Deleting a hub with {len(spokes):,} relationships")
        deleter = Http(database.cluster.nodes["node1"].address)
        with closing(deleter), ThreadPoolExecutor(1) as thread:
            began, deletion = time.monotonic(), thread.submit(deleter.post, "/v1/cypher", _DELETE)
            beside = _latencies(database, deletion.done)
            deletion_s = time.monotonic() - began
        assert deletion.result()["statistics"]["relationships_deleted"] == len(spokes)
        assert database.execute("MATCH ()-[r:IN]->() RETURN count(r)", {}) == [[0]]
    return Results(len(spokes), deletion_s, idle, beside)


def report(results: Results) -> Iterator[str]:
    """Yield the results as Markdown."""
    yield f"Deleting {results.relationships:,} relationships took {results.deletion_s:.0f} s.\n"
    yield "| Read | Idle, ms | Beside it | ÷ idle | p95 | Longest |"
    yield "| --- | ---: | ---: | ---: | ---: | ---: |"
    for name, latencies in results.beside.items():
        idle, beside = median(results.idle[name]), median(latencies)
        p95 = quantiles(latencies, n=20, method="inclusive")[-1]
        figures = (
            f"{idle:.1f} | {beside:.1f} | {beside / idle:.1f} | {p95:.0f} | {max(latencies):.0f}"
        )
        yield f"| {name} | {figures} |"


def main(
    *,
    scale: Annotated[float, typer.Option(min=0, help="1 is a hub of 100,000.")] = 1.0,
    servers: Annotated[int, typer.Option(min=1)] = 1,
    idle_s: Annotated[float, typer.Option(min=0, help="The duration of the idle reads.")] = 10.0,
) -> None:
    """Time reads on idle servers, and beside the deletion of a hub."""
    with tempfile.TemporaryDirectory(prefix="kotoba-bench-") as folder:
        print(*report(measure(Path(folder), scale, servers, idle_s)), sep="\n")
