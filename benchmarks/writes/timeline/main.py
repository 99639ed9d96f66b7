"""``python -m benchmarks timeline``: prints the latency breakdown of a durable write."""

from collections.abc import Sequence
from contextlib import closing
from time import monotonic_ns
from typing import Annotated

import msgspec
import typer

from benchmarks.harness.command import say
from benchmarks.harness.http.load import run_load
from benchmarks.writes.timeline.steps import Stamp, durations_us, table
from kotoba_server.daemon.dev_cluster import LocalCluster

_decode = msgspec.msgpack.Decoder(list[Stamp]).decode


def measure(connections: Sequence[int], seconds: int) -> dict[int, list[list[float]]]:
    """For each number of connections, the times between the steps of each write."""
    spans: dict[int, range] = {}
    with closing(LocalCluster(3)) as cluster:
        files = [cluster.folder / f"{name}.stamps" for name in cluster.nodes]
        for node, file in zip(cluster.nodes.values(), files, strict=True):
            module = node.command.index("kotoba_server")
            node.command[module : module + 1] = ["benchmarks.writes.timeline.node", str(file)]
        say("three servers start, and warm up")
        cluster.start()
        cluster.wait_settled(60)
        run_load("kotoba-write", cluster.urls, connections=64, seconds=seconds)
        for count in connections:
            say(f"writes on {count} connections")
            began = monotonic_ns()
            run_load("kotoba-write", cluster.urls, connections=count, seconds=seconds)
            spans[count] = range(began, monotonic_ns())
        cluster.stop()
        stamps = [stamp for file in files for stamp in _decode(file.read_bytes())]
    return {
        count: durations_us(stamp for stamp in stamps if stamp.at_ns in span)
        for count, span in spans.items()
    }


def main(
    connections: Annotated[list[int] | None, typer.Option(min=1, help="[1 16 64]")] = None,
    seconds: Annotated[int, typer.Option(min=1, help="Duration of each workload.")] = 4,
) -> None:
    """Trace each write through three servers, from its first byte to its response."""
    print(table(measure(connections or (1, 16, 64), seconds)))
