"""A single server with a damaged file refuses to start, and ``recover`` makes a consistent graph of
what is readable."""

import asyncio
import json
import random
import shutil
from contextlib import asynccontextmanager
from dataclasses import replace

import pytest

from cluster_core.cluster import KotobaCluster
from cluster_core.common.config import ClusterConfig, RaftConfig, StorageConfig
from cluster_core.common.versioning.data_format import FORMAT_VERSION, declared_format
from cluster_core.errors import StorageDamaged
from cluster_core.storage.rocks_open import mark_damaged
from cluster_core.storage.sidecar import DAMAGE
from cluster_core.storage.volume import QUARANTINE, SALVAGE
from kotoba_server.cli.commands.recover import recover
from kotoba_server.command_errors import CommandFailed

CONFIG = ClusterConfig(partition_count=2, storage=StorageConfig(reserve_bytes=0))
SHORT_LOGS = replace(CONFIG, raft=RaftConfig(log_keep_bytes=2_000))
COUNT = 300


@asynccontextmanager
async def running(folder, config=CONFIG):
    server = KotobaCluster("node1", config, data_dir=folder)
    await server.start("node1:1")
    try:
        await server.ready(60)
        yield server
    finally:
        await server.stop()


async def rows(server, statement, **parameters):
    return (await server.execute_cypher(statement, parameters, timeout_ms=60_000)).rows


async def fill(server):
    """A chain of nodes, in transactions of ten."""
    await rows(server, "CREATE INDEX FOR (n:Item) ON (n.i)")
    await rows(server, "CREATE (:Item {i: 0})")
    for first in range(1, COUNT, 10):
        await rows(
            server,
            "UNWIND $items AS item CREATE (n:Item) SET n = item WITH n "
            "MATCH (before:Item {i: n.i - 1}) CREATE (before)-[:NEXT]->(n)",
            items=[
                {"i": i, "pad": random.Random(i).randbytes(200).hex()}
                for i in range(first, min(first + 10, COUNT))
            ],
        )


def flip(path, share):
    content = bytearray(path.read_bytes())
    content[int(len(content) * share)] ^= 1
    path.write_bytes(content)


def data_sst(folder):
    files = [path for path in folder.glob("*.sst") if b"namedata" in path.read_bytes()[-20_000:]]
    return max(files, key=lambda path: path.stat().st_size)


async def recovered_items(folder, file):
    """Start, recover and start again. Returns the items that are left, if all ways agree."""
    with pytest.raises(StorageDamaged) as refusal:
        await KotobaCluster("node1", CONFIG, data_dir=folder).start("node1:1")
    assert file.name in refusal.value.detail
    assert refusal.value.detail.endswith(f"kotoba-cluster recover --data-dir={folder}")
    await asyncio.to_thread(recover, folder, yes=True, as_json=False)
    assert declared_format(folder) == FORMAT_VERSION, "an older release could open the folder"
    async with running(folder) as server:
        edge_repair, replicas = server.node.default.edge_repair, server.node.host.replicas
        async with asyncio.timeout(60):
            while not all(edge_repair.is_done(replicas[group]) for group in (1, 2)):  # noqa: ASYNC110
                await asyncio.sleep(0.05)
        await rows(server, "CALL db.awaitIndexes()")
        items = [row[0] for row in await rows(server, "MATCH (n) RETURN n.i ORDER BY n.i")]
        by_index = await rows(server, "MATCH (n:Item) WHERE n.i >= 0 RETURN n.i ORDER BY n.i")
        assert [row[0] for row in by_index] == items
        assert await rows(server, "MATCH (n:Item) RETURN count(n)") == [[len(items)]]
        forward, backward = [
            await rows(
                server,
                f"MATCH ({start}:Item) WITH {start} MATCH (a)-[r]->(b) "
                "RETURN a.i, b.i, type(r) ORDER BY a.i",
            )
            for start in "ab"
        ]
        assert forward == backward
        assert all(b == a + 1 and {a, b} <= set(items) for a, b, _ in forward)
        assert await rows(server, "MATCH ()-[r:NEXT]->() RETURN count(r)") == [[len(forward)]]
        assert len(items) < COUNT or len(forward) > COUNT // 2
        await rows(server, "CREATE (:Item {i: -1})")
    assert (folder / QUARANTINE / file.name).exists()
    return items


@pytest.mark.slow
async def test_a_damaged_log_costs_the_writes_after_the_damage(tmp_path, capsys):
    async with running(tmp_path / "live") as server:
        await fill(server)
        folder = shutil.copytree(tmp_path / "live", tmp_path / "killed")
    log = max(folder.glob("*.log"), key=lambda path: path.stat().st_size)
    flip(log, 0.5)
    with pytest.raises(CommandFailed, match="nothing was changed"):
        await asyncio.to_thread(recover, folder, yes=False, as_json=False)
    items = await recovered_items(folder, log)
    assert items == list(range(len(items)))
    assert COUNT // 3 < len(items) < COUNT
    assert len(items) % 10 == 1, "a transaction is there in part"
    assert "what was written after" in capsys.readouterr().out


@pytest.mark.slow
async def test_a_copy_left_by_a_declined_recovery_is_not_used_once_the_store_has_changed(tmp_path):
    async with running(tmp_path):
        pass
    mark_damaged(str(tmp_path), "a read failed")
    with pytest.raises(CommandFailed, match="nothing was changed"):
        await asyncio.to_thread(recover, tmp_path, yes=False, as_json=False)
    # An older release knows neither the mark nor the copy.
    (tmp_path / DAMAGE).unlink()
    (tmp_path / SALVAGE).rename(tmp_path / "hidden")
    async with running(tmp_path) as server:
        await rows(server, "CREATE (:Item {i: 1})")
    (tmp_path / "hidden").rename(tmp_path / SALVAGE)
    mark_damaged(str(tmp_path), "a read failed")
    await asyncio.to_thread(recover, tmp_path, yes=True, as_json=False)
    async with running(tmp_path) as server:
        assert await rows(server, "MATCH (n) RETURN n.i") == [[1]]


@pytest.mark.slow
async def test_a_damaged_block_is_filled_from_the_raft_log(tmp_path):
    async with running(tmp_path) as server:
        await fill(server)
    flip(file := data_sst(tmp_path), 0.3)
    assert await recovered_items(tmp_path, file) == list(range(COUNT))


@pytest.mark.slow
async def test_what_refers_to_the_records_of_a_lost_block_is_removed(tmp_path, capsys):
    async with running(tmp_path, SHORT_LOGS) as server:
        await fill(server)
        server.node.housekeeping.truncate_logs()
    for share in (0.2, 0.3, 0.7):
        flip(file := data_sst(tmp_path), share)
    items = await recovered_items(tmp_path, file)
    assert COUNT * 0.7 < len(items) < COUNT
    assert "records in unreadable blocks" in capsys.readouterr().out


@pytest.mark.slow
async def test_a_damaged_block_of_another_database_is_salvaged(tmp_path, capsys):
    async with running(tmp_path, SHORT_LOGS) as server:
        await server.create_database("shop", 3, timeout_ms=30_000)
        await fill(server.database("shop"))
    flip(data_sst(tmp_path), 0.3)
    mark_damaged(str(tmp_path), "a read failed")
    await asyncio.to_thread(recover, tmp_path, yes=True, as_json=True)
    planned = json.loads(capsys.readouterr().out)["partitions"]
    assert {one["database"] for one in planned if one["lost"] == "damaged parts"} == {"shop"}
    assert [one["partition"] for one in planned] == [0, 1, 0, 1, 2]
    async with running(tmp_path) as server:
        shop = server.database("shop")
        await rows(shop, "CALL db.awaitIndexes()")
        items = await rows(shop, "MATCH (n) RETURN n.i ORDER BY n.i")
        assert len(items) > COUNT // 2
        assert await rows(shop, "MATCH (n:Item) WHERE n.i >= 0 RETURN n.i ORDER BY n.i") == items
        assert await rows(server, "MATCH (n) RETURN count(n)") == [[0]]
