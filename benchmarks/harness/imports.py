"""Files to import, and the cost of a ``kotoba`` command that loads or saves them."""

import random
import resource
import subprocess
import sys
import time
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from statistics import fmean
from typing import Final, NamedTuple

from benchmarks.harness.cpu_probe import STEPS, time_loop
from benchmarks.harness.usage import cpu_s
from kotoba_server.daemon.dev_cluster import LocalCluster, node_environment

__all__ = ["READY_S", "Cost", "measure", "write_files"]

READY_S: Final = 120.0
_KOTOBA: Final = (sys.executable, "-c", "from kotoba_server.cli import client; client()")


class Cost(NamedTuple):
    """Elapsed time and CPU time of one command, in seconds."""

    wall_s: float
    command_s: float
    nodes_s: float
    step_s: float

    @property
    def cpu_s(self) -> float:
        return self.command_s + self.nodes_s

    def told(self, rows: int) -> str:
        command, nodes = (1e6 * seconds / rows for seconds in (self.command_s, self.nodes_s))
        return (
            f"{self.wall_s:7.1f} s {rows / self.wall_s:8,.0f} rows/s   µs a row: command "
            f"{command:5.1f}, nodes {nodes:5.1f}   a step: {1e9 * self.step_s:.0f} ns"
        )


def write_files(folder: Path, vertices: int, edges: int) -> list[str]:
    """Write CSV files of people and their edges, and return the options that import them."""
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


def measure(cluster: LocalCluster, *arguments: str, client: Sequence[str] = _KOTOBA) -> Cost:
    """Run ``kotoba`` with ``arguments`` and return its cost."""
    began, command, nodes = time.monotonic(), _children_s(), sum(cpu_s(cluster))
    asked, steps = [*client, f"--url={cluster.urls[0]}", *arguments], []
    with subprocess.Popen(asked, env=node_environment(), stdout=subprocess.DEVNULL) as running:
        while running.returncode is None:
            steps.append(time_loop().cpu_s / STEPS)
            with suppress(subprocess.TimeoutExpired):
                running.wait(1.0)
    if running.returncode:
        raise subprocess.CalledProcessError(running.returncode, asked)
    wall_s, nodes_s = time.monotonic() - began, sum(cpu_s(cluster)) - nodes
    return Cost(wall_s, _children_s() - command, nodes_s, fmean(steps))


def _children_s() -> float:
    used = resource.getrusage(resource.RUSAGE_CHILDREN)
    return used.ru_utime + used.ru_stime
