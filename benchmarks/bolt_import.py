"""Benchmark of ``kotoba import --from``, against an import of the same graph from CSV files.

    python -m benchmarks.bolt_import

The source is one Kotoba server on the same machine. Each import goes into a new cluster, and its
time includes the command's startup. The copy is made at two sizes, to show its peak memory.
"""

from __future__ import annotations

import os
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from typing import Annotated, NamedTuple

import typer

from benchmarks.command import start
from benchmarks.first_load import READY_S, measure, write_files
from benchmarks.usage import cpu_s
from kotoba_server.daemon.dev_cluster import LocalCluster, free_ports, node_environment

__all__ = ["main"]


class _Usage(NamedTuple):
    wall_s: float
    command_s: float
    target_s: float
    peak_mib: float


def _import(folder: Path, servers: int, *options: str) -> _Usage:
    with LocalCluster(servers) as target:
        target.wait_ready(READY_S)
        kotoba = str(Path(sys.executable).with_name("kotoba"))
        state = folder / f"{target.folder.name}.state"
        command = [kotoba, f"--url={target.urls[0]}", "import", f"--state={state}", *options]
        began, before_s = time.monotonic(), sum(cpu_s(target))
        with subprocess.Popen(command, env=node_environment(), stdout=subprocess.DEVNULL) as child:
            _, status, used = os.wait4(child.pid, 0)
            child.returncode = os.waitstatus_to_exitcode(status)
        if child.returncode:
            raise subprocess.CalledProcessError(child.returncode, command)
        wall_s, target_s = time.monotonic() - began, sum(cpu_s(target)) - before_s
        return _Usage(wall_s, used.ru_utime + used.ru_stime, target_s, used.ru_maxrss / 1024)


def _copy(folder: Path, servers: int, files: list[str]) -> tuple[_Usage, float]:
    """Return the usage of a copy of the graph in ``files``, and the CPU time of its source."""
    (port,) = free_ports(1)
    with LocalCluster(1, bolt_port=port, options={"partition_count": 4}) as source:
        source.wait_ready(READY_S)
        measure(source, "import", "--bulk", "--again", *files)
        measure(source, "cypher", "MATCH ()-->() RETURN count(*)")  # warms its cache
        before_s = sum(cpu_s(source))
        usage = _import(folder, servers, f"--from=neo4j://127.0.0.1:{port}")
        return usage, sum(cpu_s(source)) - before_s


def _print(way: str, rows: int, usage: _Usage, source_s: float = 0.0) -> None:
    print(
        f"{way:7} {rows:9,} rows {rows / usage.wall_s:7,.0f} rows/s  peak {usage.peak_mib:4.0f} MiB"
        f"  CPU: command {usage.command_s:.1f} s, target {usage.target_s:.1f} s,"
        f" source {source_s:.1f} s",
        flush=True,
    )


def main(
    vertices: Annotated[int, typer.Option(min=4)] = 30_000,
    edges: Annotated[int, typer.Option(min=0)] = 150_000,
    servers: Annotated[int, typer.Option(min=1, help="Servers of the target.")] = 3,
) -> None:
    """Copy a quarter of the graph and all of it over Bolt, and import it from files."""
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        for divisor in (4, 1):
            rows = vertices // divisor + edges // divisor
            files = write_files(folder, vertices // divisor, edges // divisor)
            copy, source_s = _copy(folder, servers, files)
            _print("--from", rows, copy, source_s)
        direct = _import(folder, servers, *files)
        _print("files", rows, direct)
    cpu = (direct.command_s + direct.target_s) / (copy.command_s + copy.target_s + source_s)
    print(
        f"--from has {direct.wall_s / copy.wall_s:.2f} times the speed of files; by CPU, {cpu:.2f}"
    )


if __name__ == "__main__":
    start(main)
