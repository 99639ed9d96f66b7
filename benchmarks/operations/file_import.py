"""Import benchmark: a bulk load, an online import, a restore and a clone of the same graph.

    python -m benchmarks file-import --vertices 200000 --edges 1000000

CPU time covers the command and all servers, from the first row until the cluster is open. It shows
what two cores could do, even on a busy machine. The speed of a virtual core varies with its
neighbours' load, so each figure is printed with the time that one step of a short Python loop took
during the run. With ``--baseline``, two installations take turns.

The goal for a clone is at most the CPU time of a backup and a restore together.
"""

import sys
import tempfile
from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from statistics import median
from typing import Annotated, NamedTuple

import typer

from benchmarks.harness.command import say
from benchmarks.harness.imports import READY_S, Cost, measure, write_files
from kotoba_server.daemon.dev_cluster import LocalCluster


class _Plan(NamedTuple):
    files: list[str]
    servers: int
    partitions: int
    bulk: bool
    restore: bool
    online: bool
    clone: bool


def _run_round(plan: _Plan, bin_folder: Path) -> Iterator[tuple[str, Cost]]:
    """Yield the cost of each method, with the servers and the client in ``bin_folder``."""
    python = [str(bin_folder / "python"), "-I"]  # ignores the PYTHONPATH of this installation
    client = [*python, str(bin_folder / "kotoba")]
    with tempfile.TemporaryDirectory(prefix="kotoba-bench-") as backups:
        methods = {"bulk load": ["import", "--bulk", "--again", *plan.files]} if plan.bulk else {}
        if plan.bulk and plan.restore:
            methods["restore"] = ["restore", backups]
        if plan.online:
            methods["import"] = ["import", "--again", *plan.files]
        options = {"backup_targets": backups, "partition_count": plan.partitions}
        for method, arguments in methods.items():
            say(f"{method} into {plan.servers} servers")
            cluster = LocalCluster(plan.servers, options=options)
            for server in cluster.nodes.values():
                # Releases name the server's package differently, so run its script instead.
                flags = server.command[server.command.index("-m") + 2 :]
                server.command[:] = [*python, str(bin_folder / "kotoba-cluster"), *flags]
            with cluster:
                cluster.wait_ready(READY_S)
                yield method, measure(cluster, *arguments, client=client)
                if plan.restore and method == "bulk load":
                    yield "backup", measure(cluster, "backup", backups, client=client)
                if plan.clone and method == "bulk load":
                    clone = ("databases", "clone", "neo4j", "copy")
                    yield "clone", measure(cluster, *clone, client=client)


def comparison(current: Sequence[Cost], baseline: Sequence[Cost]) -> str:
    """Format the medians of the rounds' ratios."""
    pairs = list(zip(baseline, current, strict=True))
    rate = median(old.wall_s / new.wall_s for old, new in pairs)
    cpu = median(new.cpu_s / old.cpu_s for old, new in pairs)
    servers = median(new.nodes_s / old.nodes_s for old, new in pairs)
    return (
        f"{rate:.2f} times the baseline's rate, {cpu:.2f} its CPU, {servers:.2f} its servers' CPU"
    )


def clone_comparison(costs: Mapping[str, Sequence[Cost]]) -> str:
    """Format the median ratio of a clone's CPU time to that of a backup and a restore."""
    rounds = zip(costs["clone"], costs["backup"], costs["restore"], strict=True)
    ratio = median(
        clone.cpu_s / (backup.cpu_s + restore.cpu_s) for clone, backup, restore in rounds
    )
    return f"a clone takes {ratio:.2f} times the CPU of a backup and a restore (goal: at most 1)"


def main(
    *,
    vertices: Annotated[int, typer.Option(min=1)] = 200_000,
    edges: Annotated[int, typer.Option(min=0)] = 1_000_000,
    nodes: Annotated[int, typer.Option(min=1)] = 3,
    partitions: Annotated[int, typer.Option(min=1)] = 12,
    bulk: Annotated[bool, typer.Option(help="Import with --bulk.")] = True,
    restore: Annotated[bool, typer.Option(help="Back up, restore and clone the bulk load.")] = True,
    online: Annotated[bool, typer.Option(help="Import without --bulk.")] = True,
    rounds: Annotated[int, typer.Option(min=1)] = 1,
    baseline: Annotated[
        Path | None, typer.Option(exists=True, help="The bin folder of another installation.")
    ] = None,
) -> None:
    """Load the same data into new clusters by bulk load, restore and online import."""
    if not bulk and not online:
        raise typer.BadParameter("--no-bulk and --no-online leave nothing to measure")
    installations = {"current": Path(sys.executable).parent}
    if baseline is not None:
        installations["baseline"] = baseline.absolute()
    costs = {name: defaultdict[str, list[Cost]](list) for name in installations}
    with tempfile.TemporaryDirectory(prefix="kotoba-bench-") as folder:
        files = write_files(Path(folder), vertices, edges)
        for number in range(rounds):
            for name in sorted(installations, reverse=bool(number % 2)):
                clone = restore and name == "current"  # a baseline may have no clones
                plan = _Plan(files, nodes, partitions, bulk, restore, online, clone)
                for method, cost in _run_round(plan, installations[name]):
                    costs[name][method].append(cost)
                    print(f"{name:9}{method:10} {cost.told(vertices + edges)}", flush=True)
    if bulk and restore:
        print(clone_comparison(costs["current"]))
    if baseline is not None:
        for method, earlier in costs["baseline"].items():
            print(f"{method}: {comparison(costs['current'][method], earlier)}")
