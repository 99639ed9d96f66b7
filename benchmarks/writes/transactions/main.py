"""Command line of the transaction benchmark: ``make bench-bolt``."""

import logging
import tempfile
from collections.abc import Callable, Sequence
from contextlib import AbstractContextManager, ExitStack
from functools import partial
from pathlib import Path
from typing import Annotated

import typer

from benchmarks.harness.command import say
from benchmarks.harness.cypher.peers import installed_servers
from benchmarks.harness.cypher.shop import Table, generate
from benchmarks.harness.cypher.targets import Target, kotoba, peer
from benchmarks.writes.transactions.report import faults, report
from benchmarks.writes.transactions.run import Plan, run
from benchmarks.writes.transactions.workloads import WORKLOADS, Workload

_Starter = Callable[[Path, Sequence[Table]], AbstractContextManager[Target]]


def main(
    *,
    scale: Annotated[float, typer.Option(min=0, help="1 is 200,000 nodes.")] = 0.2,
    servers: Annotated[int, typer.Option(min=1, help="Servers for the three replicas.")] = 3,
    partitions: Annotated[str, typer.Option(help="Comma-separated: a cluster for each.")] = "64",
    clients: Annotated[int, typer.Option(min=1, help="Concurrent clients.")] = 8,
    seconds: Annotated[float, typer.Option(min=0.01, help="For each round and database.")] = 4.0,
    rounds: Annotated[int, typer.Option(min=1, help="After one that warms up.")] = 3,
    only: Annotated[str, typer.Option(help="Comma-separated classes or workload names.")] = "",
    baseline: Annotated[
        Path | None,
        typer.Option(metavar="FOLDER", help="Also measure the release in this venv's bin folder."),
    ] = None,
    peers: Annotated[bool, typer.Option(help="Measure the peers that are installed.")] = True,
) -> None:
    """Measure small transactions over Bolt in a local cluster, and in Neo4j and ArcadeDB."""
    plan, counts = Plan(scale, clients, seconds, rounds, _chosen(only)), _counts(partitions)
    if baseline is not None and not (baseline / "python").exists():
        raise typer.BadParameter(f"{baseline} is not the bin folder of a virtual environment")
    starters: dict[str, _Starter] = {}
    for count in counts:
        name = "Kotoba" if len(counts) == 1 else f"{count} partition{'s' * (count > 1)}"
        starters[name] = partial(kotoba, servers=servers, partitions=count)
    ours = list(starters)
    if baseline is not None:
        old = partial(kotoba, servers=servers, partitions=counts[-1], bin_folder=baseline)
        starters["Baseline"] = old
    if peers:
        starters |= {name: partial(peer, server) for name, server in installed_servers().items()}
    logging.getLogger("neo4j").setLevel(logging.ERROR)  # it warns of every retry
    with ExitStack() as stack:
        results = run(plan, _start_all(starters, scale, stack), say)
    print(*report(results), sep="\n")
    if any(fault for name in ours for fault in faults(results, name)):
        raise typer.Exit(1)


def _chosen(only: str) -> list[Workload]:
    wanted = {name.strip().lower() for name in only.split(",")} - {""}
    names = {workload: {workload.kind, workload.name.lower()} for workload in WORKLOADS}
    if unknown := wanted.difference(*names.values()):
        raise typer.BadParameter(f"no class or workload is named {min(unknown)!r}")
    return [workload for workload in WORKLOADS if not wanted or wanted & names[workload]]


def _counts(partitions: str) -> list[int]:
    words = [word.strip() for word in partitions.split(",")]
    if not all(word.isdecimal() and int(word) for word in words):
        raise typer.BadParameter("--partitions takes positive numbers, such as 1,6,64")
    return [*map(int, words)]


def _start_all(starters: dict[str, _Starter], scale: float, stack: ExitStack) -> dict[str, Target]:
    tables, targets = generate(scale), {}
    for name, starter in starters.items():
        say(f"loading {name}")
        folder = stack.enter_context(tempfile.TemporaryDirectory(prefix="kotoba-bench-"))
        targets[name] = stack.enter_context(starter(Path(folder), tables))
    return targets
