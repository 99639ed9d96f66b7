"""One cluster is filled with vertices, and measured at each size on the way."""

from __future__ import annotations

import time
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from statistics import mean, median
from typing import Final

import msgspec
import orjson

from app.dev_cluster import LocalCluster
from benchmarks.command import say
from benchmarks.load import run_load
from benchmarks.usage import core_percent, cpu_s, resident_mib
from kotoba_client import Client, Request

__all__ = ["Costs", "Growth", "grow"]

BATCH: Final = 1_000
LOOK_EVERY: Final = 100_000
"""Creations between two looks at the memory."""
READ_ONE_IN: Final = 20
"""Reads go to so small a part of the vertices, which lies all over the store."""
CONNECTIONS: Final = 64
ROUNDS: Final = 3

_OPERATIONS: Final = [
    {"op": "create_node", "labels": ["Thing"], "properties": {"name": f"thing {n}", "number": n}}
    for n in range(BATCH)
]


class Costs(msgspec.Struct, frozen=True):
    """Processor time of all three nodes for a request, and of one node for doing nothing."""

    entities: int
    write_us: float
    read_us: float
    idle_percent: float


class Growth(msgspec.Struct):
    """``memory``: after so many creations, the MiB of the largest node."""

    partitions: int
    costs: list[Costs] = []
    memory: list[tuple[int, float]] = []


def grow(partitions: int, sizes: Sequence[int], seconds: int) -> Growth:
    """The writes that are measured add some ten thousand vertices to each size."""
    growth, entities = Growth(partitions), 0
    with LocalCluster(3, options={"partition_count": partitions}) as cluster:
        cluster.wait_ready(120)
        for size in sorted(sizes):
            while entities < size:
                entities += _create(cluster, min(LOOK_EVERY, size - entities))
                largest = max(resident_mib(cluster))
                growth.memory.append((entities, largest))
                say(f"{partitions} partitions, {entities:,} vertices, {largest:.0f} MiB")
            read_us, write_us = (_cost_us(cluster, kind, seconds) for kind in ("read", "write"))
            growth.costs.append(Costs(size, write_us, read_us, _idle_percent(cluster, seconds)))
    return growth


def _create(cluster: LocalCluster, count: int) -> int:
    """About ``count`` vertices; how many. The file ``names`` gets those that will be read."""
    body, urls = orjson.dumps({"operations": _OPERATIONS}), cluster.urls
    batch = Request(method="POST", path="/v1/operations/batch", body=body, once_s=30.0)

    def post(_number: int) -> list[str]:
        results = orjson.loads(db.ask(batch).content)["results"]
        return [result["cid"] for result in results if "cid" in result]

    with Client(*urls, timeout_s=0) as db, ThreadPoolExecutor(2 * len(urls)) as pool:
        cids = [cid for made in pool.map(post, range(-(-count // BATCH))) for cid in made]
    if not cids:
        raise RuntimeError("the cluster takes no more vertices; is its disk full?")
    with (cluster.folder / "names").open("a") as names:
        names.writelines(f"{cid}\n" for cid in cids[::READ_ONE_IN])
    return len(cids)


def _cost_us(cluster: LocalCluster, kind: str, seconds: int) -> float:
    names, samples = cluster.folder / "names" if kind == "read" else None, []
    for _ in range(ROUNDS):
        before = sum(cpu_s(cluster))
        load = run_load(
            f"kotoba-{kind}", cluster.urls, connections=CONNECTIONS, seconds=seconds, names=names
        )
        samples.append(1e6 * (sum(cpu_s(cluster)) - before) / (load.requests - load.refused))
    return median(samples)


def _idle_percent(cluster: LocalCluster, seconds: int) -> float:
    time.sleep(seconds)
    return median(mean(core_percent(cluster, 2 * seconds)) for _ in range(ROUNDS))
