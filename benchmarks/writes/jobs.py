"""Jobs beside writers: ``python -m benchmarks jobs``.

A job changes many customers at once. It runs alone, and then while an application updates and
creates customers on a schedule. Kotoba has three replicas and is serializable. No client retries,
so a conflict that the servers cannot resolve shows as a failure.
"""

import math
import tempfile
import time
from collections.abc import Iterator, Mapping
from contextlib import ExitStack
from dataclasses import dataclass, field
from pathlib import Path
from statistics import median
from typing import Annotated, Final

import typer

from benchmarks.harness.command import say
from benchmarks.harness.cypher.peers import installed_servers
from benchmarks.harness.cypher.probes import ERRORS, Bench, Mode, Probe, Sample, failures
from benchmarks.harness.cypher.shop import generate
from benchmarks.harness.cypher.targets import kotoba, peer

__all__ = ["JOBS", "Timings", "measure", "report"]

JOBS: Final = {
    "Update all customers": "MATCH (c:Customer) SET c.tier = $n",
    "The same `IN TRANSACTIONS`": "MATCH (c:Customer) CALL (c) { SET c.tier = $n } IN TRANSACTIONS",
    "`MERGE` 500 relationships": (
        "UNWIND range(1, 500) AS i "
        "MATCH (a:Customer {id: ($n + i) % $Customer}), (b:Customer {id: ($n * i) % $Customer}) "
        "MERGE (a)-[:REFERRED]->(b)"
    ),
}
_WRITERS: Final = {
    "update": Probe("MATCH (c:Customer {id: $customer}) SET c.seen = $n", 15),
    "insert": Probe("CREATE (:Customer {name: 'guest'})", 5),
}
_LEAD_S: Final = 0.3
"""How long the writers run before a job starts."""


@dataclass(slots=True)
class Timings:
    """The seconds of one job in each round. A run that failed counts as infinite."""

    alone: list[float] = field(default_factory=list)
    contended: list[float] = field(default_factory=list)
    writes: list[Sample] = field(default_factory=list)


def _seconds(bench: Bench, statement: str) -> float:
    with bench.connect() as execute:
        began = time.monotonic()
        try:
            execute(statement)
        except ERRORS as error:
            say(f"the job failed: {error}")
            return math.inf
        return time.monotonic() - began


def measure(benches: Mapping[str, Bench], rounds: int) -> dict[tuple[str, str], Timings]:
    """Return the timings by job and database. The databases take turns, after a warm-up."""
    results = {(job, name): Timings() for job in JOBS for name in benches}
    for job, name in results:
        _seconds(benches[name], JOBS[job])
    for number in range(rounds):
        say(f"round {number + 1} of {rounds}")
        for (job, name), timings in results.items():
            timings.alone.append(_seconds(benches[name], JOBS[job]))
            with benches[name].probing(timings.writes, _WRITERS):
                time.sleep(_LEAD_S)
                timings.contended.append(_seconds(benches[name], JOBS[job]))
    return results


def report(results: Mapping[tuple[str, str], Timings]) -> Iterator[str]:
    """Yield a table of medians, and then the writers' failures."""
    yield "| Job | Database | Alone, s | Beside writers, s | Failed runs | Longest write, ms |"
    yield "| --- | --- | ---: | ---: | ---: | ---: |"
    for (job, name), timings in results.items():
        times = f"{median(timings.alone):.2f} | {median(timings.contended):.2f}"
        failed = [*timings.alone, *timings.contended].count(math.inf)
        longest = max((write.latency_ms for write in timings.writes), default=0)
        yield f"| {job} | {name} | {times} | {failed} | {longest:,.0f} |"
    for (job, name), timings in results.items():
        yield from (f"- {job}, {name}, {failure}" for failure in failures(timings.writes))


def main(
    *,
    scale: Annotated[float, typer.Option(min=0, help="1 is 200,000 nodes.")] = 0.1,
    partitions: Annotated[int, typer.Option(min=1)] = 64,
    rounds: Annotated[int, typer.Option(min=1)] = 3,
    peers: Annotated[bool, typer.Option(help="Measure Neo4j, if it is installed.")] = True,
) -> None:
    """Measure migrations and a loader, alone and beside 20 writes a second."""
    tables = generate(scale)
    with ExitStack() as stack:

        def folder() -> Path:
            return Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="kotoba-bench-")))

        targets = {"Kotoba": kotoba(folder(), tables, servers=3, partitions=partitions)}
        if peers and (server := installed_servers().get("Neo4j")):
            targets["Neo4j"] = peer(server, folder(), tables)
        benches = {}
        for name, target in targets.items():
            say(f"loading {name}")
            benches[name] = Bench(stack.enter_context(target), scale, Mode.AUTO_COMMIT)
        print(*report(measure(benches, rounds)), sep="\n")
