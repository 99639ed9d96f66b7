"""Standby benchmark: replication lag under load, and the duration of switchover and promotion.

    python -m benchmarks standby --rate 1000 --seconds 20

Both clusters run locally. The writes create vertices, singly or in batches, with one
Idempotency-Key per request. A switchover or promotion is timed until a write succeeds.
"""

import asyncio
import statistics
import time
import uuid
from collections.abc import Callable
from typing import Annotated, Final

import httpx
import typer

from benchmarks.harness.command import say
from benchmarks.harness.usage import cpu_s
from kotoba_client import AsyncClient
from kotoba_server.daemon.dev_cluster import HOST, LocalCluster, free_run
from kotoba_server.gateway.paths import BATCH_PATH

READY_S: Final = 120.0
WRITERS: Final = 32


def _state(url: str) -> str:
    return str(httpx.get(f"{url}/v1/follow", timeout=30).json().get("state"))


def _takes_writes(url: str) -> bool:
    answer = httpx.post(f"{url}/v1/operations?forward=true", json={"op": "create_node"}, timeout=30)
    return answer.is_success


def _seconds_until(is_so: Callable[[], bool], *, asking: str | None = None) -> float:
    began = time.monotonic()
    if asking is not None:
        httpx.post(asking, timeout=30).raise_for_status()
    while not is_so():
        time.sleep(0.05)
    return time.monotonic() - began


async def _under_load(
    source: list[str], follower: str, rate: int, batch: int, seconds: float
) -> tuple[int, list[float]]:
    """Return the achieved write rate, and the lag in seconds sampled five times per second."""
    began, written, lags = time.monotonic(), 0, []

    async def write() -> None:
        nonlocal written
        while (now := time.monotonic() - began) < seconds:
            written += batch
            await asyncio.sleep(written / rate - now)
            if batch == 1:
                await database.create_node(["Thing"], {"n": written})
            else:
                new = [{"op": "create_node", "labels": ["Thing"]}] * batch
                key = {"idempotency-key": uuid.uuid4().hex}
                await http.post(source[0] + BATCH_PATH, json={"operations": new}, headers=key)

    async with AsyncClient(*source) as database, httpx.AsyncClient(timeout=30) as http:
        writing = asyncio.gather(*(write() for _ in range(WRITERS)))
        while not writing.done():
            await asyncio.sleep(0.2)
            lags.append((await http.get(f"{follower}/v1/follow")).json()["lag_ms"] / 1000)
        await writing
    return round(written / (time.monotonic() - began)), lags


def main(
    rate: Annotated[int, typer.Option(min=1, help="Writes a second.")] = 1_000,
    batch: Annotated[int, typer.Option(min=1, help="Writes in one request.")] = 1,
    seconds: Annotated[float, typer.Option(min=1)] = 20.0,
    nodes: Annotated[int, typer.Option(min=1, help="Of each cluster.")] = 3,
) -> None:
    """Replicate to a standby under load, switch over, then kill the primary and promote."""
    port = free_run(2 * nodes)
    east, west = (
        [f"http://{HOST}:{first + number}" for number in range(nodes)]
        for first in (port, port + nodes)
    )
    with (
        LocalCluster(nodes, port=port, options={"primary_addresses": ",".join(west)}) as first,
        LocalCluster(
            nodes, port=port + nodes, options={"primary_addresses": ",".join(east)}
        ) as second,
    ):
        first.wait_ready(READY_S)
        second.wait_ready(READY_S)
        httpx.post(f"{west[0]}/v1/follow", json={"source": east[0]}, timeout=30).raise_for_status()
        _seconds_until(lambda: _state(west[0]) == "following")
        time.sleep(2)
        say(f"{rate:,} writes a second for {seconds:g} s")
        used, began = (sum(cpu_s(first)), sum(cpu_s(second))), time.monotonic()
        reached, lags = asyncio.run(_under_load(east, west[0], rate, batch, seconds))
        took = time.monotonic() - began
        print(f"writes     {reached:,}/s")
        print(f"lag        median {statistics.median(lags):.2f} s, at most {max(lags):.2f} s")
        for name, cluster, before in (("source", first, used[0]), ("follower", second, used[1])):
            print(f"{name:10} {(sum(cpu_s(cluster)) - before) / took:.0%} of a core")
        took = _seconds_until(lambda: _takes_writes(west[0]), asking=f"{west[0]}/v1/follow/switch")
        print(f"switch     {took:.2f} s")
        time.sleep(2)
        for node in list(second.nodes):
            second.kill(node)
        took = _seconds_until(lambda: _takes_writes(east[0]), asking=f"{east[0]}/v1/follow/promote")
        print(f"promotion  {took:.2f} s")
