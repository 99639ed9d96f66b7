"""Tests the responses and logs of a real store whose disk fails or is full."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any, Final

import httpx
import pytest

from cluster_core.cluster import KotobaCluster
from cluster_core.common.config import ClusterConfig, LimitConfig, StorageConfig
from cluster_core.common.ports import Engine
from cluster_core.errors import StorageFull
from cluster_core.storage import RocksEngine
from kotoba_server.gateway.main import create_app

CREATE: Final = {"op": "create_node", "labels": [], "properties": {}}
ASKED: Final = ("/v1/status", "/v1/health", "/readyz", "/metrics", "/v1/partitions")
CONFIG: Final = ClusterConfig(
    partition_count=2,
    limits=LimitConfig(timeout_ms=500),
    storage=StorageConfig(reserve_bytes=0, reopen_after_ms=60_000),
)


class BrokenStore:
    """RocksDB, as it is when its disk takes nothing; it ``says`` why."""

    def __init__(self, store: Any, says: str) -> None:
        self._store = store
        self._says = says

    def __getattr__(self, name: str) -> Any:
        return getattr(self._store, name)

    def write(self, batch: object) -> None:
        raise OSError(self._says)


@asynccontextmanager
async def asking(cluster: KotobaCluster) -> AsyncIterator[httpx.AsyncClient]:
    await cluster.start("node1:1")
    try:
        transport = httpx.ASGITransport(create_app(cluster))
        async with httpx.AsyncClient(transport=transport, base_url="http://localhost") as client:
            yield client
    finally:
        await cluster.stop()


async def answers(client: httpx.AsyncClient, *operations: dict[str, Any]) -> str:
    """All that a client is told, headers included."""
    told = [await client.post("/v1/operations", json=one) for one in (*operations, CREATE)]
    told.append(await client.post("/v1/query", json={"query": {"kind": "count"}}))
    told += [await client.get(path) for path in ASKED]
    return "\n".join(f"{answer.status_code} {answer.headers} {answer.text}" for answer in told)


@pytest.mark.slow
@pytest.mark.parametrize("fault", ["No space left on device", "Input/output error"])
async def test_no_response_reveals_the_path_of_a_failed_disk(
    tmp_path: Path, caplog: pytest.LogCaptureFixture, fault: str
) -> None:
    engines: list[RocksEngine] = []

    def open_engine() -> Engine:
        engines.append(RocksEngine(tmp_path, reserve_bytes=0))
        return engines[-1]

    cluster = KotobaCluster("node1", CONFIG, open_engine=open_engine)
    async with asking(cluster) as client:
        await cluster.ready()
        made = (await client.post("/v1/operations", json=CREATE)).json()
        update = {"op": "update_node", "cid": made["cid"], "properties": {"n": 1}}
        says = f"IO error: {fault}: While appending to file: {tmp_path}/000012.log"
        engines[0]._db = BrokenStore(engines[0]._db, says)  # type: ignore[assignment]
        told = await answers(client, update)
    assert "the write may have been executed" in told
    assert "disk of this server" in told
    assert str(tmp_path) not in told
    assert str(tmp_path) in caplog.text


async def test_no_response_reveals_the_path_of_a_full_store(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    def open_engine() -> Engine:
        raise StorageFull("no space is left", private=str(tmp_path))

    async with asking(KotobaCluster("node1", CONFIG, open_engine=open_engine)) as client:
        await asyncio.sleep(0)
        told = await answers(client)
    assert "no space is left" in told
    assert str(tmp_path) not in told
    assert str(tmp_path) in caplog.text
