"""What a first load costs, beside an import into a cluster at work; and a restore of its backup.

    python -m benchmarks.first_load --vertices 200000 --edges 1000000

Processor time is that of the command and of all nodes, from the first row until the cluster is
open. It says what two cores could do, also on a machine that has other work.
"""

from __future__ import annotations

import random
import resource
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from typing import Annotated, Final, NamedTuple

import typer

from app.dev_cluster import LocalCluster, node_environment
from benchmarks.command import say, start
from benchmarks.usage import cpu_s

__all__ = ["Cost", "measure", "write_files"]

READY_S: Final = 120.0
_KOTOBA: Final = (sys.executable, "-c", "from app.cli import client; client()")


class Cost(NamedTuple):
    """Of one command, in seconds."""

    wall_s: float
    command_s: float
    nodes_s: float

    def told(self, rows: int) -> str:
        command, nodes = (1e6 * seconds / rows for seconds in self[1:])
        return (
            f"{self.wall_s:7.1f} s {rows / self.wall_s:8,.0f} rows/s   µs a row: command "
            f"{command:5.1f}, nodes {nodes:5.1f}"
        )


def write_files(folder: Path, vertices: int, edges: int) -> list[str]:
    """People who know each other; the options that import them."""
    chance = random.Random(0)
    people, knows = folder / "people.csv", folder / "knows.csv"
    with people.open("w") as stream:
        stream.write("id:ID,name,age:int\n")
        stream.writelines(f"p{n},Person {n},{n % 90}\n" for n in range(vertices))
    with knows.open("w") as stream:
        stream.write(":START_ID,:END_ID,since:int\n")
        stream.writelines(
            f"p{chance.randrange(vertices)},p{chance.randrange(vertices)},{1970 + n % 50}\n"
            for n in range(edges)
        )
    return [f"--nodes=Person={people}", f"--edges=KNOWS={knows}"]


def measure(cluster: LocalCluster, *arguments: str) -> Cost:
    """Of ``kotoba`` with ``arguments``."""
    began, command, nodes = time.monotonic(), _children_s(), sum(cpu_s(cluster))
    subprocess.run(
        [*_KOTOBA, f"--url={cluster.urls[0]}", *arguments],
        env=node_environment(),
        stdout=subprocess.DEVNULL,
        check=True,
    )
    return Cost(time.monotonic() - began, _children_s() - command, sum(cpu_s(cluster)) - nodes)


def _children_s() -> float:
    used = resource.getrusage(resource.RUSAGE_CHILDREN)
    return used.ru_utime + used.ru_stime


def main(
    vertices: Annotated[int, typer.Option(min=1)] = 200_000,
    edges: Annotated[int, typer.Option(min=0)] = 1_000_000,
    nodes: Annotated[int, typer.Option(min=1)] = 3,
    online: Annotated[bool, typer.Option(help="Also import without --initial.")] = True,
    restore: Annotated[bool, typer.Option(help="Also back up, and restore elsewhere.")] = True,
) -> None:
    """Load the same files into new clusters, in each way."""
    rows = vertices + edges
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        files, backups = write_files(folder, vertices, edges), folder / "backups"
        backups.mkdir()
        ways = {"first load": ["import", "--initial", "--again", *files]}
        if restore:
            ways["restore"] = ["restore", str(backups)]
        if online:
            ways["import"] = ["import", "--again", *files]
        for way, arguments in ways.items():
            say(f"{way} of {rows:,} rows into {nodes} nodes")
            options = {"backup_targets": str(backups)}
            with LocalCluster(nodes, folder=folder / way, options=options) as cluster:
                cluster.wait_ready(READY_S)
                print(f"{way:10} {measure(cluster, *arguments).told(rows)}", flush=True)
                if restore and way == "first load":
                    print(f"{'backup':10} {measure(cluster, 'backup', str(backups)).told(rows)}")


if __name__ == "__main__":
    start(main)
