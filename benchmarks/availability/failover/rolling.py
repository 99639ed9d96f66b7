"""Rolling restart benchmark: each server in turn gets SIGTERM and is restarted, under load.

A client retries a failed request on the next server with the same Idempotency-Key. A request is
lost once it has failed on every server. The gap is the longest time without an acknowledged write.
"""

import asyncio
import contextlib
import secrets
import time
from collections import Counter
from collections.abc import AsyncIterator, Callable
from dataclasses import dataclass, field
from itertools import pairwise
from typing import Final
from urllib.parse import urlsplit

import orjson

from kotoba_server.daemon.dev_cluster import LocalCluster

__all__ = ["Clients", "Rolling", "measure_rolling", "under_half_load"]

_CLIENTS: Final = 16
_PEAK_S: Final = 3.0
_ATTEMPT_S: Final = 5.0


@dataclass(slots=True)
class Rolling:
    """Client-side results of a run. Times are in seconds."""

    peak_per_second: float = 0.0
    load_per_second: float = 0.0
    acknowledged: int = 0
    retried: int = 0
    lost: int = 0
    longest_gap: float = 0.0
    slowest: float = 0.0
    """The slowest request, its retry included."""
    gap_at: str = ""
    """The phase in which the longest gap occurred."""
    reasons: dict[str, int] = field(default_factory=dict)
    """Why requests were retried, and why they were lost."""


class _Client:
    """Creates vertices serially over a persistent connection."""

    def __init__(self, clients: Clients, number: int) -> None:
        self._clients = clients
        self._turn = number
        self._prefix = secrets.token_hex(4)
        self._stream: tuple[asyncio.StreamReader, asyncio.StreamWriter] | None = None

    async def run(self) -> None:
        clients = self._clients
        count = 0
        while not clients.stopping:
            await clients.turn()
            began = time.monotonic()
            key = f"{self._prefix}-{count}"
            count += 1
            failure = await self._try(key)
            for _ in clients.urls[1:]:
                if not failure:
                    break
                clients.retried[failure] += 1
                self._hang_up()
                self._turn += 1
                failure = await self._try(key)
            now = time.monotonic()
            if failure:
                clients.lost[failure] += 1
                self._hang_up()
            else:
                clients.acknowledged.append(now)
            clients.slowest = max(clients.slowest, now - began)
        self._hang_up()

    async def _try(self, key: str) -> str:
        """Return the reason for a failure, or an empty string if the write was acknowledged."""
        try:
            async with asyncio.timeout(_ATTEMPT_S):
                status, body = await self._post(key)
        except TimeoutError:
            return "no response in time"
        except (OSError, asyncio.IncompleteReadError) as error:
            return type(error).__name__
        return "" if status in (200, 201) else f"{status} {_reason(body)}"

    async def _post(self, key: str) -> tuple[int, bytes]:
        urls = self._clients.urls
        place = urlsplit(urls[self._turn % len(urls)])
        if self._stream is not None and self._stream[0].at_eof():
            self._hang_up()  # it was idle, and the server closed it
        if self._stream is None:
            self._stream = await asyncio.open_connection(place.hostname, place.port)
        reader, writer = self._stream
        properties = {"name": key, "data": "kotobadb" * 16}
        body = orjson.dumps({"op": "create_node", "labels": ["Bench"], "properties": properties})
        writer.write(
            f"POST /v1/operations?forward=true HTTP/1.1\r\nHost: {place.netloc}\r\n"
            f"Content-Type: application/json\r\nIdempotency-Key: {key}\r\n"
            f"Content-Length: {len(body)}\r\n\r\n".encode()
            + body
        )
        head = (await reader.readuntil(b"\r\n\r\n")).lower()
        length = int(head.split(b"content-length:", 1)[1].split(b"\r\n", 1)[0])
        answer = await reader.readexactly(length)
        if b"connection: close" in head:
            self._hang_up()
        return int(head.split(b" ", 2)[1]), answer

    def _hang_up(self) -> None:
        stream, self._stream = self._stream, None
        if stream is not None:
            stream[1].close()


def _reason(body: bytes) -> str:
    """Return the detail of a problem document, or the start of any other body."""
    try:
        return str(orjson.loads(body)["detail"])
    except orjson.JSONDecodeError, KeyError:
        return repr(body[:100])


class Clients:
    """All clients. They share ``rate`` requests per second; 0 means no limit."""

    def __init__(self, urls: list[str], rate: float = 0.0) -> None:
        self.urls = urls
        self.stopping = False
        self.acknowledged: list[float] = []
        self.retried: Counter[str] = Counter()
        self.lost: Counter[str] = Counter()
        self.slowest = 0.0
        self._interval = 1 / rate if rate else 0.0
        self._next = time.monotonic()

    async def turn(self) -> None:
        if self._interval:
            self._next = max(self._next + self._interval, time.monotonic() - 1.0)
            await asyncio.sleep(max(0.0, self._next - time.monotonic()))

    @contextlib.asynccontextmanager
    async def at_work(self) -> AsyncIterator[None]:
        tasks = [asyncio.create_task(_Client(self, n).run()) for n in range(_CLIENTS)]
        try:
            yield
        finally:
            self.stopping = True
            await asyncio.gather(*tasks)
            await asyncio.sleep(0)  # let the connections close


def measure_rolling(say: Callable[[str], None], *, settle_s: float = 3.0) -> Rolling:
    """Restart each server of a new cluster under half of its peak load.

    After each restart, wait until the cluster has settled, and then for ``settle_s``.
    """
    with LocalCluster(3) as cluster:
        cluster.wait_settled()
        return asyncio.run(_measure(cluster, say, settle_s))


async def _measure(cluster: LocalCluster, say: Callable[[str], None], settle_s: float) -> Rolling:
    await asyncio.sleep(settle_s)
    async with under_half_load(cluster, say) as (mark, result):
        await asyncio.sleep(settle_s)
        for node in cluster.nodes:
            mark(f"{node} stops")
            await asyncio.to_thread(cluster.stop, node)
            mark(f"{node} starts")
            cluster.start(node)
            await asyncio.to_thread(cluster.wait_ready, node_id=node)
            mark(f"{node} is back")
            await asyncio.to_thread(cluster.wait_settled)
            await asyncio.sleep(settle_s)
    return result


Mark = Callable[[str], None]


@contextlib.asynccontextmanager
async def under_half_load(
    cluster: LocalCluster, say: Callable[[str], None]
) -> AsyncIterator[tuple[Mark, Rolling]]:
    """Write to ``cluster`` at half of its peak rate for the duration of the block.

    Yields ``mark``, which labels the current phase, and the result, which is filled in on exit.
    """
    say("finding the peak")
    peak = Clients(cluster.urls)
    async with peak.at_work():
        await asyncio.sleep(_PEAK_S)
    result = Rolling(peak_per_second=len(peak.acknowledged) / _PEAK_S)
    clients = Clients(cluster.urls, rate=result.peak_per_second / 2)
    marks: list[tuple[float, str]] = []

    def mark(text: str) -> None:
        say(text)
        marks.append((time.monotonic(), text))
        clients.urls[:] = cluster.urls

    async with clients.at_work():
        began = time.monotonic()
        mark("before")
        yield mark, result
    took = time.monotonic() - began
    result.load_per_second = len(clients.acknowledged) / took
    result.acknowledged = len(clients.acknowledged)
    result.retried, result.lost = clients.retried.total(), clients.lost.total()
    result.reasons = {f"retried: {why}": count for why, count in clients.retried.most_common()}
    result.reasons |= {f"lost: {why}": count for why, count in clients.lost.most_common()}
    result.slowest = clients.slowest
    gaps = [(after - before, before) for before, after in pairwise(clients.acknowledged)]
    result.longest_gap, at = max(gaps)
    since = [one for one in marks if one[0] <= at][-1]
    result.gap_at = f"{at - since[0]:.2f} s after: {since[1]}"
