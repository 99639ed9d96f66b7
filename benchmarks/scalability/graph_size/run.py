"""Growth benchmark driver: fills one cluster per size with vertices, then measures them.

The clusters are measured in turn, so that a slow period of the machine affects all of them.
"""

import time
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from statistics import mean, median
from typing import Final, NamedTuple

import orjson

from benchmarks.harness.command import say
from benchmarks.harness.http.load import run_load
from benchmarks.harness.usage import core_percent, cpu_s, resident_mib
from kotoba_client import Client, Request, Unreachable
from kotoba_server.daemon.dev_cluster import LocalCluster

__all__ = ["Costs", "Growth", "Size", "grow"]

BATCH: Final = 1_000
LOOK_EVERY: Final = 100_000
"""Vertices created between two memory samples."""
READ_ONE_IN: Final = 20
"""Reads target one vertex in this many, spread over the whole store."""
CONNECTIONS: Final = 64
READY_S: Final = 120.0

_OPERATIONS: Final = [
    {"op": "create_node", "labels": ["Thing"], "properties": {"name": f"thing {n}", "number": n}}
    for n in range(BATCH)
]


class Size(NamedTuple):
    partitions: int
    vertices: int


class Costs(NamedTuple):
    """CPU time per request, summed over the three servers, and the CPU use of one idle server."""

    write_us: float
    read_us: float
    idle_percent: float


class Growth(NamedTuple):
    """Results for one size. ``memory`` holds (vertices created, MiB of the largest server)."""

    size: Size
    costs: Costs
    memory: list[tuple[int, float]]


def grow(sizes: Sequence[Size], seconds: int, rounds: int) -> list[Growth]:
    """Return median costs per size. The measured writes add tens of thousands of vertices."""
    with ExitStack() as stack:
        clusters, memories = [], []
        for size in sizes:
            cluster = LocalCluster(3, options={"partition_count": size.partitions})
            clusters.append(stack.enter_context(cluster))
            stack.callback(_resume, cluster)
            with _alone(cluster):
                memories.append(list(_fill(cluster, size)))
        taken = [[_costs(cluster, seconds) for cluster in clusters] for _ in range(rounds)]
    costs = [Costs(*map(median, zip(*of_one, strict=True))) for of_one in zip(*taken, strict=True)]
    return [Growth(*one) for one in zip(sizes, costs, memories, strict=True)]


@contextmanager
def _alone(cluster: LocalCluster) -> Iterator[None]:
    """Run the cluster only inside this block, so that it takes no CPU from the others."""
    _resume(cluster)
    cluster.wait_settled(READY_S)
    yield
    for node in cluster.nodes:
        cluster.pause(node)


def _resume(cluster: LocalCluster) -> None:
    for node in cluster.nodes:
        cluster.resume(node)


def _fill(cluster: LocalCluster, size: Size) -> Iterator[tuple[int, float]]:
    vertices = 0
    while vertices < size.vertices:
        vertices += _create(cluster, min(LOOK_EVERY, size.vertices - vertices))
        largest = max(resident_mib(cluster))
        say(f"{size.partitions} partitions, {vertices:,} vertices, {largest:.0f} MiB")
        yield vertices, largest


def _create(cluster: LocalCluster, count: int) -> int:
    """Create about ``count`` vertices and return how many. Add read targets to ``names``."""
    body, urls = orjson.dumps({"operations": _OPERATIONS}), cluster.urls
    batch = Request(method="POST", path="/v1/operations/batch", body=body, once_s=30.0)

    def post(_number: int) -> list[str]:
        try:
            results = orjson.loads(db.ask(batch).content).get("results", ())
        except Unreachable:  # a stall of the machine must not abort a half-hour run
            return []
        return [result["cid"] for result in results if "cid" in result]

    with Client(*urls, timeout_s=0) as db, ThreadPoolExecutor(2 * len(urls)) as pool:
        cids = [cid for made in pool.map(post, range(-(-count // BATCH))) for cid in made]
    if not cids:
        raise RuntimeError("the cluster takes no more vertices; is its disk full?")
    with (cluster.folder / "names").open("a") as names:
        names.writelines(f"{cid}\n" for cid in cids[::READ_ONE_IN])
    return len(cids)


def _costs(cluster: LocalCluster, seconds: int) -> Costs:
    with _alone(cluster):
        time.sleep(2 * seconds)  # let work that was deferred during the pause finish
        idle = mean(core_percent(cluster, seconds))
        costs = Costs(_cost_us(cluster, "write", seconds), _cost_us(cluster, "read", seconds), idle)
    say(str(costs))
    return costs


def _cost_us(cluster: LocalCluster, kind: str, seconds: int) -> float:
    names, before = cluster.folder / "names" if kind == "read" else None, sum(cpu_s(cluster))
    load = run_load(
        f"kotoba-{kind}", cluster.urls, connections=CONNECTIONS, seconds=seconds, names=names
    )
    return 1e6 * (sum(cpu_s(cluster)) - before) / (load.requests - load.refused)
