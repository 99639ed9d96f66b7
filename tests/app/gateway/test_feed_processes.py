"""Tests that a change feed resumes at another server process after its server is killed."""

import asyncio
import json
import time
from collections.abc import Callable
from typing import Any

import httpx
import pytest
import websockets

from kotoba_server.daemon.dev_cluster import LocalCluster

pytestmark = pytest.mark.process

PATIENCE_S = 60.0


class Reader:
    """Reads from one node after the other, always behind its last Resolved."""

    def __init__(self, urls: list[str]) -> None:
        self.urls = urls
        self.node = 0
        self.resolved: str | None = None
        self.changes: list[dict[str, Any]] = []
        self.connections = 0

    async def run(self) -> None:
        while True:
            unsure: list[dict[str, Any]] = []
            since = "" if self.resolved is None else f"&since={self.resolved}"
            url = self.urls[self.node % len(self.urls)].replace("http", "ws", 1)
            try:
                async with websockets.connect(f"{url}/v1/events?types=Change{since}") as socket:
                    self.connections += 1
                    async for text in socket:
                        message = json.loads(text)
                        if message["type"] == "Resolved":
                            self.changes += unsure
                            unsure, self.resolved = [], message["timestamp"]
                        else:
                            unsure.append(message)
            except OSError, websockets.WebSocketException:
                pass
            self.node += 1
            await asyncio.sleep(0.05)


async def _until(condition: Callable[[], bool]) -> None:
    deadline = time.monotonic() + PATIENCE_S
    while not condition():
        assert time.monotonic() < deadline
        await asyncio.sleep(0.05)


async def _close_code(url: str) -> int | None:
    """Return the code with which a subscription is closed, or None if it delivers a message."""
    async with websockets.connect(url, max_queue=None) as socket:
        try:
            await socket.recv()
        except websockets.ConnectionClosed as closed:
            return closed.rcvd and closed.rcvd.code
    return None


@pytest.mark.slow
async def test_a_reader_resumes_at_another_server_without_missing_changes() -> None:
    with LocalCluster(3, options={"history_retention_ms": 5_000}) as cluster:
        cluster.wait_settled()
        reader = Reader(cluster.urls)
        reading = asyncio.create_task(reader.run())
        async with httpx.AsyncClient(timeout=PATIENCE_S) as http:
            await _until(lambda: reader.resolved is not None)
            begin = reader.resolved
            written: list[str] = []

            async def write(url: str, number: int) -> None:
                operation = {"op": "create_node", "labels": ["N"], "properties": {"n": number}}
                answer = await http.post(f"{url}/v1/operations?forward=true", json=operation)
                if answer.status_code == httpx.codes.CREATED:
                    written.append(answer.json()["cid"])

            for number in range(200):
                await write(cluster.urls[1], number)
            await _until(lambda: len(reader.changes) >= 100)
            await asyncio.to_thread(cluster.kill, "node1")
            for number in range(200, 400):
                await write(cluster.urls[1 + number % 2], number)
            await _until(lambda: {one["cid"] for one in reader.changes} >= set(written))
            assert reader.connections >= 2
            seen = [one["cid"] for one in reader.changes]
            assert len(set(seen)) == len(seen)
            stamps = [one["timestamp"] for one in reader.changes]
            assert stamps == sorted(stamps)
            reading.cancel()

            url = cluster.urls[1].replace("http", "ws", 1)
            old = f"{cluster.urls[1]}/v1/nodes/{written[0]}?as_of={begin}"
            async with asyncio.timeout(PATIENCE_S):  # until the history has been collected
                while (gone := await http.get(old)).status_code != httpx.codes.GONE:  # noqa: ASYNC110
                    await asyncio.sleep(0.2)
                while await _close_code(f"{url}/v1/events?types=Change&since={begin}") != 4410:  # noqa: ASYNC110
                    await asyncio.sleep(0.2)
            assert gone.json()["code"] == "history_collected"
            kept = await http.get(f"{cluster.urls[2]}/v1/nodes/{written[0]}")
            assert kept.status_code == httpx.codes.OK
            assert kept.headers["kotoba-consistency"] == "strong"
