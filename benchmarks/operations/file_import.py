"""Bulk load benchmark, compared with an online import and with a restore from backup.

    python -m benchmarks file-import --vertices 200000 --edges 1000000

CPU time covers the command and all servers, from the first row until the cluster is open. It shows
what two cores could do, even on a busy machine. The speed of a virtual core varies with its
neighbours' load, so each figure is printed with the time that one step of a short Python loop took
during the run.
"""

from __future__ import annotations

import tempfile
from pathlib import Path
from typing import Annotated

import typer

from benchmarks.harness.command import say
from benchmarks.harness.imports import READY_S, measure, write_files
from kotoba_server.daemon.dev_cluster import LocalCluster


def main(
    vertices: Annotated[int, typer.Option(min=1)] = 200_000,
    edges: Annotated[int, typer.Option(min=0)] = 1_000_000,
    nodes: Annotated[int, typer.Option(min=1)] = 3,
    partitions: Annotated[int, typer.Option(min=1)] = 12,
    online: Annotated[bool, typer.Option(help="Also import without --bulk.")] = True,
    restore: Annotated[bool, typer.Option(help="Also back up, and restore elsewhere.")] = True,
) -> None:
    """Load the same data into new clusters by bulk load, restore and online import."""
    rows = vertices + edges
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        files, backups = write_files(folder, vertices, edges), folder / "backups"
        backups.mkdir()
        ways = {"first load": ["import", "--bulk", "--again", *files]}
        if restore:
            ways["restore"] = ["restore", str(backups)]
        if online:
            ways["import"] = ["import", "--again", *files]
        for way, arguments in ways.items():
            say(f"{way} of {rows:,} rows into {nodes} nodes")
            options = {"backup_targets": str(backups), "partition_count": partitions}
            with LocalCluster(nodes, folder=folder / way, options=options) as cluster:
                cluster.wait_ready(READY_S)
                print(f"{way:10} {measure(cluster, *arguments).told(rows)}", flush=True)
                if restore and way == "first load":
                    print(f"{'backup':10} {measure(cluster, 'backup', str(backups)).told(rows)}")
