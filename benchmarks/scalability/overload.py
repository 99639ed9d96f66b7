"""The cost of more servers, and their behavior under overload: ``python -m benchmarks overload``.

Three machines run one server each in one cluster, and several in another, as ``--processes`` does.
The clusters take turns at Bolt transactions, beside busy loops that keep them short of CPU time.
Figures are CPU time without that of an idle cluster, so they need no core for each server. With
such cores, the busiest server limits the throughput.
"""

import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path
from statistics import median
from typing import Annotated, Final, cast

import typer

from benchmarks.harness.command import say
from benchmarks.harness.cypher.kotoba import Kotoba
from benchmarks.harness.cypher.shop import generate
from benchmarks.harness.cypher.targets import Target, kotoba
from benchmarks.harness.http.systems import DYING_WITH_US
from benchmarks.harness.usage import core_percent, cpu_s
from benchmarks.writes.transactions.run import Plan, Sample
from benchmarks.writes.transactions.saturation import saturate
from benchmarks.writes.transactions.workloads import WORKLOADS, Workload

__all__ = ["Round", "compare", "report"]

_MACHINES: Final = 3
_WORKLOADS: Final = [it for it in WORKLOADS if it.name in ("Read by key", "One write in five")]


@dataclass(frozen=True, slots=True)
class Round:
    """One workload on one cluster. Times are for one transaction."""

    commits: int
    failures: int
    cpu_ms: float
    busiest_ms: float
    snapshot_rounds: float


Results = Mapping[str, Mapping[int, Sequence[Round]]]
"""By workload, and by the number of servers."""


@contextmanager
def _busy_loops(count: int) -> Iterator[None]:
    command = [*DYING_WITH_US, sys.executable, "-c", "while True: pass"]
    with ExitStack() as stack:
        for _ in range(count):
            stack.callback(stack.enter_context(subprocess.Popen(command)).kill)
        yield


def _measure(plan: Plan, workload: Workload, target: Target, seed: int) -> Sample:
    host, port = target.bolt_address.split(":")
    servers = len(cast("Kotoba", target.database).cluster.nodes)
    return saturate(plan, workload, [f"{host}:{int(port) + n}" for n in range(servers)], seed)


def _round(plan: Plan, workload: Workload, target: Target, seed: int) -> Round:
    database = cast("Kotoba", target.database)

    def snapshot_rounds() -> float:
        return sum(it.get("snapshot_rounds_total", 0) for it in database.metrics())

    rounds_before = snapshot_rounds()
    idle = core_percent(database.cluster, plan.seconds / 3)
    before, began = cpu_s(database.cluster), time.monotonic()
    sample = _measure(plan, workload, target, seed)
    after, seconds = cpu_s(database.cluster), time.monotonic() - began
    commits = max(len(sample.latencies_ms), 1)
    used_ms = [
        1_000 * (end - begin - percent / 100 * seconds) / commits
        for begin, end, percent in zip(before, after, idle, strict=True)
    ]
    for error in sample.errors[:3]:
        say(error)
    rounds = (snapshot_rounds() - rounds_before) / commits
    return Round(commits, len(sample.errors), sum(used_ms), max(used_ms), rounds)


def compare(
    plan: Plan, processes: int, partitions: int, busy: int, bin_folder: Path | None = None
) -> Results:
    tables, sizes = generate(plan.scale), (_MACHINES, _MACHINES * processes)
    results = {it.name: {servers: list[Round]() for servers in sizes} for it in _WORKLOADS}
    with ExitStack() as stack:
        folder, targets = Path(stack.enter_context(tempfile.TemporaryDirectory())), {}
        for servers in sizes:
            say(f"loading {servers} servers")
            (home := folder / str(servers)).mkdir()
            cluster = kotoba(
                home,
                tables,
                servers=servers,
                partitions=partitions,
                zones=_MACHINES,
                bin_folder=bin_folder,
            )
            targets[servers] = stack.enter_context(cluster)
            for workload in _WORKLOADS:  # every server plans the statements
                _measure(plan, workload, targets[servers], servers << 32)
        stack.enter_context(_busy_loops(busy))
        for turn in range(plan.rounds):
            for number, workload in enumerate(_WORKLOADS):
                say(f"round {turn + 1} of {plan.rounds}: {workload.name}")
                for servers, target in targets.items():
                    seed = (turn << 8 | number) << 16
                    results[workload.name][servers].append(_round(plan, workload, target, seed))
    return results


def report(results: Results) -> str:
    titles = "Workload", "Servers", "Commits", "Failures", "Snapshot rounds"
    rows: list[Sequence[object]] = [(*titles, "CPU, ms", "Ratio", "Busiest server, ms", "Ratio")]
    rows.append(["---"] * len(rows[0]))
    for workload, by_servers in results.items():
        few = by_servers[_MACHINES]
        for servers, rounds in by_servers.items():
            cells: list[object] = [workload, servers, sum(it.commits for it in rounds)]
            cells.append(sum(it.failures for it in rounds))
            cells.append(f"{median(it.snapshot_rounds for it in rounds):.2f}")
            for field in ("cpu_ms", "busiest_ms"):
                ms, few_ms = (median(getattr(it, field) for it in of) for of in (rounds, few))
                cells += [f"{ms:.2f}", f"{ms / few_ms:.2f}"]
            rows.append(cells)
    return "\n".join(f"| {' | '.join(map(str, row))} |" for row in rows)


def main(
    processes: Annotated[int, typer.Option(min=2, help="Servers on each machine.")] = 4,
    partitions: Annotated[int, typer.Option(min=1, help="Of both clusters.")] = 24,
    busy: Annotated[int, typer.Option(min=0, help="Busy loops.")] = 4,
    clients: Annotated[int, typer.Option(min=1)] = 36,
    seconds: Annotated[float, typer.Option(min=0.1, help="Duration of each round.")] = 12,
    rounds: Annotated[int, typer.Option(min=1)] = 3,
    bin_folder: Annotated[Path | None, typer.Option(help="Measure another release.")] = None,
) -> None:
    """Compare three servers with more. Exits with 1 if a transaction has failed."""
    plan = Plan(scale=0.02, clients=clients, seconds=seconds, rounds=rounds)
    results = compare(plan, processes, partitions, busy, bin_folder)
    print(report(results))
    failures = (it.failures for row in results.values() for of in row.values() for it in of)
    raise typer.Exit(any(failures))
