"""Benchmark of the largest Cypher transactions: ``python -m benchmarks large-transactions``.

Each case runs one statement with default settings on three new servers, and checks its result. It
reports the time, the servers' CPU time, the elections, a bound on the longest delay of a Raft tick,
and the peak memory of the largest server, which includes loading.
"""

import random
import re
import time
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass
from typing import Annotated, Any, Final

import httpx
import typer

from benchmarks.harness.usage import cpu_s, peak_mib
from kotoba_server.daemon.dev_cluster import LocalCluster

_PATIENCE_S: Final = 900
_LOADED_AT_ONCE: Final = 50_000
_SPOKES: Final = """
    MATCH (n:N) WITH collect(n) AS ns MATCH (h:Hub)
    UNWIND range(1, {}) AS i WITH h, ns[i % size(ns)] AS n CREATE (h)-[:R]->(n)"""
_MESH: Final = """
    MATCH (n:N) WITH collect(n) AS ns UNWIND range(1, {}) AS i
    WITH ns[i % size(ns)] AS a, ns[(i * 7919 + i / 1000) % size(ns)] AS b CREATE (a)-[:R]->(b)"""
_NODES: Final = "UNWIND range(1, {}) AS i CREATE (:N {{id: i, name: 'node ' + toString(i)}})"
_STAR: Final = ("CREATE (:Hub)", _NODES.format(1_000))


@dataclass(frozen=True)
class Case:
    statement: str
    pattern: str
    count: int
    """The number of matches of ``pattern`` afterwards."""
    loading: tuple[str, ...] = ()
    parameters: Callable[[], dict[str, Any]] = dict


def _cases(scale: float) -> dict[str, Case]:
    changes, vectors, nodes, edges, spokes = (
        round(scale * full) for full in (200_000, 2_000, 30_000, 100_000, _LOADED_AT_ONCE)
    )
    return {
        "create": Case(_NODES.format(changes), "(:N)", changes),
        "update": Case(
            "MATCH (n:N) SET n.x = 1", "(:N {x: 1})", changes, (_NODES.format(changes),)
        ),
        "skewed": Case(_SPOKES.format(changes), "(:Hub)-->()", changes, _STAR),
        "embeddings": Case(
            "UNWIND $rows AS v CREATE (:E {v: v})",
            "(:E)",
            vectors,
            parameters=lambda: {
                "rows": [[random.random() for _ in range(1_536)] for _ in range(vectors)]
            },
        ),
        "clear": Case(
            "MATCH (n) DETACH DELETE n", "()", 0, (_NODES.format(nodes), _MESH.format(edges))
        ),
        "hub": Case(
            "MATCH (h:Hub) DETACH DELETE h", "()-->()", 0, (*_STAR, *[_SPOKES.format(spokes)] * 20)
        ),
    }


def _run(cluster: LocalCluster, statement: str, key: str = "", **fields: object) -> Any:
    response = httpx.post(
        f"{cluster.urls[0]}/v1/cypher",
        json={"statement": statement, **fields},
        headers={"Idempotency-Key": key} if key else {},
        timeout=_PATIENCE_S,
    )
    if response.is_error:
        raise RuntimeError(response.text)
    return response.json()["rows"]


def _metrics(cluster: LocalCluster) -> tuple[list[float], Counter[float]]:
    """Return the leader changes that each server saw, and the ticks up to each delay."""
    text = "".join(httpx.get(f"{url}/metrics", timeout=_PATIENCE_S).text for url in cluster.urls)
    ticks: Counter[float] = Counter()
    for bound, count in re.findall(r'tick_delay_seconds_bucket\{.*le="(.+?)".*\} (\S+)', text):
        ticks[float(bound)] += int(float(count))
    changes = re.findall(r"^kotoba_leader_changes_total\S* (\S+)", text, re.MULTILINE)
    return list(map(float, changes)), ticks


def _measure(cluster: LocalCluster, case: Case, how: dict[str, int]) -> str:
    patience_ms = 1000 * _PATIENCE_S
    for statement in case.loading:
        _run(cluster, statement, timeout_ms=patience_ms)
    parameters = case.parameters()
    cluster.wait_settled(_PATIENCE_S)
    changes_before, ticks_before = _metrics(cluster)
    cpu_before, began = sum(cpu_s(cluster)), time.monotonic()
    _run(cluster, case.statement, "measured", parameters=parameters, **how)
    answered_s = time.monotonic() - began
    rows = _run(cluster, f"MATCH {case.pattern} RETURN count(*)", timeout_ms=patience_ms)
    if rows != [[case.count]]:
        raise RuntimeError(f"{case.pattern} has {rows} matches instead of {case.count}")
    counted_s, used_s = time.monotonic() - began, sum(cpu_s(cluster)) - cpu_before
    changes, ticks = _metrics(cluster)
    ticks.subtract(ticks_before)
    delay_s = min(bound for bound, count in ticks.items() if count == max(ticks.values()))
    elections = max(now - then for now, then in zip(changes, changes_before, strict=True))
    return (
        f"{answered_s:.1f} s | {counted_s:.1f} s | {used_s:.1f} s | {elections:.0f} "
        f"| {delay_s:g} s | {max(peak_mib(cluster)):,.0f} MiB"
    )


def main(
    case: Annotated[
        list[str] | None, typer.Option(help=f"Run only these of {', '.join(_cases(1))}.")
    ] = None,
    scale: Annotated[float, typer.Option(min=0.001, help="Fraction of the full sizes.")] = 1.0,
    partitions: Annotated[int, typer.Option(min=1, help="Partitions of the cluster.")] = 64,
    timeout_ms: Annotated[int | None, typer.Option(help="Replaces the default timeout.")] = None,
) -> None:
    """Measure single transactions of the largest supported sizes."""
    cases, how = _cases(scale), {"timeout_ms": timeout_ms} if timeout_ms else {}
    if unknown := set(case or ()) - cases.keys():
        raise typer.BadParameter(f"there is no case {min(unknown)}")
    print("| case | answered | read back | CPU | elections | tick delay below | peak memory |")
    print("| --- " * 7 + "|")
    for name in case or cases:
        with LocalCluster(3, options={"partition_count": partitions}) as cluster:
            cluster.wait_ready(_PATIENCE_S)
            print(f"| {name} | {_measure(cluster, cases[name], how)} |", flush=True)
