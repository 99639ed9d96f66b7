"""Runs the steps that have not ended yet, and reports the costs of all."""

import tempfile
from collections.abc import Collection, Iterator
from contextlib import closing
from functools import partial
from pathlib import Path
from typing import Annotated

import typer

from benchmarks.harness.command import say
from benchmarks.operations.maintenance_cost.costs import Cost, Journal, Meter
from benchmarks.operations.maintenance_cost.graph import Graph
from benchmarks.operations.maintenance_cost.steps import STEPS, Run

__all__ = ["main", "measure", "report"]


def measure(folder: Path, scale: float, skipped: Collection[str] = ()) -> Journal:
    folder.mkdir(parents=True, exist_ok=True)
    if (journal := Journal.read(folder, scale)).scale != scale:
        raise typer.BadParameter(f"{folder} holds a run with --scale {journal.scale:g}")
    journal.save(folder)
    if pending := [name for name in STEPS if name not in skipped and not journal.has_ended(name)]:
        _run(folder, journal, pending)
    return journal


def _run(folder: Path, journal: Journal, pending: list[str]) -> None:
    if "grow" in journal.costs:
        raise typer.BadParameter("a run cannot be resumed once it has added servers")
    graph = Graph(journal.scale)
    say(f"Generating {graph.nodes:,} nodes and {graph.relationships:,} relationships")
    with closing((run := Run(folder, graph)).server) as server:
        server.start()
        for name in pending:
            title, work = STEPS[name]
            say(title)
            say(_row(title, Meter(server.cluster, journal, name).measure(partial(work, run))))


def _row(title: str, cost: Cost) -> str:
    probe_ms = 1e3 * cost.probes_cpu_s / cost.probes
    times = cost.seconds, cost.cpu_s, 1e6 * cost.cpu_s / cost.rows, probe_ms
    sizes = cost.server_mib, cost.command_mib, cost.peak_disk_mib, cost.disk_mib
    cells = *(f"{time:,.2f}" for time in times), *(f"{size:,.0f}" for size in sizes)
    return f"| {title} | {cost.rows:,} | {' | '.join(cells)} |"


def report(journal: Journal) -> Iterator[str]:
    """Yield the results as Markdown."""
    yield (
        "| Step | Rows | Seconds | CPU, s | CPU for a row, µs | CPU probe, ms "
        "| Server, MiB | Command, MiB | Disk at its peak, MiB | Disk afterwards |"
    )
    yield "| --- |" + 9 * " ---: |"
    yield from (
        _row(STEPS[name][0], journal.costs[name]) for name in filter(journal.has_ended, STEPS)
    )


def main(
    *,
    scale: Annotated[float, typer.Option(min=0, help="1 is a million relationships.")] = 3.0,
    folder: Annotated[
        Path | None,
        typer.Option(resolve_path=True, help="Keep the data here, and resume an earlier run."),
    ] = None,
    skip: Annotated[str, typer.Option(help=f"With commas, of: {', '.join(STEPS)}.")] = "",
) -> None:
    """Import, index, query, change, export, back up and restore a graph. Then add servers."""
    skipped = set(filter(None, skip.split(",")))
    if unknown := skipped - STEPS.keys():
        raise typer.BadParameter(f"there is no step {min(unknown)}")
    if "grow" in skipped:
        skipped.add("replace")
    with tempfile.TemporaryDirectory(prefix="kotoba-bench-") as temporary:
        print(*report(measure(folder or Path(temporary), scale, skipped)), sep="\n")
