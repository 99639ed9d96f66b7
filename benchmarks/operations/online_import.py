"""Online import benchmark: the rate of edges into a running cluster of three replicas.

    python -m benchmarks online-import --edges 200000 --baseline OTHER/.venv/bin

Each round starts a new cluster, imports the nodes, and then times ``kotoba import`` of the edges,
including the command's startup. With ``--baseline``, the rounds alternate between this installation
and the other. CPU time covers the command and all servers.
"""

from __future__ import annotations

import sys
import tempfile
from pathlib import Path
from statistics import median
from typing import Annotated

import typer

from benchmarks.harness.imports import READY_S, Cost, measure, write_files
from kotoba_server.daemon.dev_cluster import LocalCluster

__all__ = ["import_edges"]


def import_edges(bin_folder: Path, vertices: int, edges: int) -> Cost:
    """Return the cost of importing the edges with the servers and client in ``bin_folder``."""
    python = [str(bin_folder / "python"), "-I"]  # ignores the PYTHONPATH of this installation
    client = [*python, str(bin_folder / "kotoba")]
    with tempfile.TemporaryDirectory() as name:
        people, knows = write_files(Path(name), vertices, edges)
        cluster = LocalCluster(3, folder=Path(name, "cluster"))
        for server in cluster.nodes.values():
            # Releases name the server's package differently, so run its script instead.
            arguments = server.command[server.command.index("-m") + 2 :]
            server.command[:] = [*python, str(bin_folder / "kotoba-cluster"), *arguments]
        with cluster:
            cluster.wait_ready(READY_S)
            measure(cluster, "import", people, client=client)
            return measure(cluster, "import", people, knows, client=client)


def main(
    vertices: Annotated[int, typer.Option(min=1)] = 40_000,
    edges: Annotated[int, typer.Option(min=1)] = 200_000,
    rounds: Annotated[int, typer.Option(min=1)] = 3,
    baseline: Annotated[
        Path | None, typer.Option(exists=True, help="The bin folder of another installation.")
    ] = None,
) -> None:
    """Measure the online import of edges, optionally against another installation."""
    folders = {"current": Path(sys.executable).parent}
    if baseline is not None:
        folders["baseline"] = baseline
    costs: dict[str, list[Cost]] = {name: [] for name in folders}
    for number in range(rounds):
        for name, folder in sorted(folders.items(), reverse=bool(number % 2)):
            costs[name].append(import_edges(folder, vertices, edges))
            print(f"{name:10} {costs[name][-1].told(edges)}", flush=True)
    if baseline is not None:
        pairs = list(zip(costs["baseline"], costs["current"], strict=True))
        rate = median(old.wall_s / new.wall_s for old, new in pairs)
        cpu = median(old.cpu_s / new.cpu_s for old, new in pairs)
        servers = median(new.nodes_s / old.nodes_s for old, new in pairs)
        print(f"{rate:.2f} times the baseline's rate; the baseline takes {cpu:.2f} times the CPU")
        print(f"the servers take {servers:.2f} times the CPU of the baseline's servers")
