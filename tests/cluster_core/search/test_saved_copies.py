"""Tests of the saved copies of search indexes, on a real data folder and with threads."""

import asyncio
import shutil
import time
from contextlib import asynccontextmanager, suppress
from unicodedata import unidata_version
from unittest.mock import AsyncMock, patch

import pytest

from cluster_core.cluster import KotobaCluster
from cluster_core.common.config import ClusterConfig, ReplicationConfig
from cluster_core.coordinator.derived.search import indexes, local_index, upkeep
from cluster_core.replication import mvcc_gc
from cluster_core.search.saved import SavedCopies
from cluster_core.search.text import structure as text_structure
from cluster_core.server import lifecycle
from cluster_core.storage.save_marks import SaveMarks
from tests.cluster_core.cypher.town import rows_of
from tests.waiting import eventually

SEARCHES = (
    "CALL db.index.vector.queryNodes('near', 1, [0]) YIELD node RETURN node.k UNION ALL "
    "CALL db.index.fulltext.queryNodes('words', 'w2') YIELD node RETURN node.k"
)


@pytest.fixture(autouse=True)
def prompt_saves(monkeypatch):
    monkeypatch.setattr(upkeep, "FIRST_SAVE_S", 0.0)
    monkeypatch.setattr(upkeep, "SAVE_EVERY_S", 0.0)
    for module in (indexes, upkeep):
        monkeypatch.setattr(module, "LOOK_EVERY_S", 0.02)


@asynccontextmanager
async def started(folder, **replication):
    config = ClusterConfig(partition_count=2, replication=ReplicationConfig(**replication))
    node = KotobaCluster("node1", config, data_dir=folder)
    await node.start("node1:1")
    try:
        await node.ready()
        yield node
    finally:
        await node.stop()


async def fill(node, folder, first):
    await rows_of(node, "UNWIND range($k, 99) AS k CREATE (:D {k: k, v: [k], t: 'w' + k})", k=first)
    euclidean = "OPTIONS {indexConfig: {`vector.similarity_function`: 'euclidean'}}"
    await rows_of(node, f"CREATE VECTOR INDEX near FOR (n:D) ON n.v {euclidean}")
    await rows_of(node, "CREATE FULLTEXT INDEX words FOR (n:D) ON EACH [n.t]")
    for index in "12":
        await asyncio.to_thread(eventually, (folder / "search" / index).exists, 60, "a saved copy")


async def test_only_an_intact_copy_of_the_same_cluster_is_loaded(tmp_path):
    own, other = tmp_path / "own", tmp_path / "other"
    for folder, first in ((other, 5), (own, 1)):
        async with started(folder) as node:
            await fill(node, folder, first)

    async def builds():
        async with started(own) as node:
            assert await rows_of(node, SEARCHES) == [[1], [2]]
            return node.node.search_metrics.builds

    assert await builds() == 0
    shutil.rmtree(own / "search" / "1")
    shutil.copytree(other / "search" / "1", own / "search" / "1")
    (own / "search" / "2" / "manifest").write_bytes(b"torn")
    assert await builds() >= 2


async def test_an_old_copy_is_saved_again_although_its_rows_have_not_changed(tmp_path, monkeypatch):
    async with started(tmp_path) as node:
        await rows_of(node, "CREATE (:D {k: 2, t: 'w2'})")
        await rows_of(node, "CREATE FULLTEXT INDEX words FOR (n:D) ON EACH [n.t]")
        manifest = tmp_path / "search" / "1" / "manifest"
        await asyncio.to_thread(eventually, manifest.exists, 60, "a saved copy")
        await rows_of(node, "CREATE (:Other)")
    old = manifest.read_bytes()

    def is_replaced():
        with suppress(FileNotFoundError):  # the old copy is removed first
            return manifest.read_bytes() != old

    monkeypatch.setattr(local_index, "OLD_COPY_MS", 0)
    async with started(tmp_path) as node:
        await asyncio.to_thread(eventually, is_replaced, 10, "a new copy")
        assert node.node.search_metrics.builds == 0


async def short_run(folder, statement, **replication):
    """Return the rows of a statement, and the number of indexes that had to be built."""
    async with started(folder, **replication) as node:
        await rows_of(node, "CALL db.awaitIndexes()")
        return await rows_of(node, statement), node.node.search_metrics.builds


@pytest.mark.slow
async def test_a_copy_that_is_newer_than_its_store_is_not_loaded(tmp_path):
    """The earlier store is first used without the copy, so that its clock and logs overtake it."""
    later, earlier = tmp_path / "later", tmp_path / "earlier"
    async with started(later) as node:
        await fill(node, later, 1)
    shutil.copytree(later, earlier)
    await short_run(later, "MATCH (n:D {k: 7}) SET n.t = 'w2', n.v = [0]")
    with patch.object(upkeep.Upkeep, "_save", AsyncMock()):
        async with started(earlier) as node:
            for _ in range(10):
                await rows_of(node, "CREATE (:Other)")
    shutil.rmtree(earlier / "search")
    shutil.copytree(later / "search", earlier / "search")
    assert await short_run(earlier, SEARCHES) == ([[1], [2]], 2)
    assert await short_run(earlier, SEARCHES) == ([[1], [2]], 0)


@pytest.mark.parametrize("is_large", [False, True])
async def test_short_runs_replace_a_copy_of_another_unicode_version(
    tmp_path, monkeypatch, is_large
):
    """A small copy is replaced before the first search, and a large one by the stop."""
    with patch.object(text_structure, "unidata_version", "1.1.0"):
        async with started(tmp_path) as node:
            await fill(node, tmp_path, 1)
    if is_large:
        monkeypatch.setattr(local_index, "QUICK_BUILD_BYTES", 0)
        monkeypatch.setattr(local_index, "REPLACE_AFTER_S", 600.0)
    assert await short_run(tmp_path, SEARCHES) == ([[1], [2]], int(not is_large))
    assert (tmp_path / "search/2/structure/unicode").read_text() == unidata_version
    assert await short_run(tmp_path, SEARCHES) == ([[1], [2]], 0)


async def test_a_copy_without_a_mark_is_built_again_once(tmp_path):
    """Release 0.9.0 has recorded no marks."""
    with patch.object(SaveMarks, "record", AsyncMock(return_value=True)):
        async with started(tmp_path) as node:
            await fill(node, tmp_path, 1)
    assert await short_run(tmp_path, SEARCHES) == ([[1], [2]], 2)
    assert await short_run(tmp_path, SEARCHES) == ([[1], [2]], 0)


async def test_a_stop_saves_the_latest_writes(tmp_path, monkeypatch):
    async with started(tmp_path) as node:
        await fill(node, tmp_path, 3)
    monkeypatch.setattr(upkeep, "FIRST_SAVE_S", 600.0)
    shutil.rmtree(tmp_path / "search")
    assert await short_run(tmp_path, "CREATE (:D {k: 2, v: [0], t: 'w2'})") == ([], 2)
    monkeypatch.setattr(SavedCopies, "save", None)  # an unchanged index is not written again
    for _ in range(2):
        assert await short_run(tmp_path, SEARCHES) == ([[2], [2]], 0)


async def test_a_stop_without_time_left_saves_nothing(tmp_path, monkeypatch):
    monkeypatch.setattr(upkeep, "FIRST_SAVE_S", 600.0)
    monkeypatch.setattr(upkeep, "SAVED_BYTES_PER_S", 1 / lifecycle.STOP_S)
    async with started(tmp_path) as node:
        await rows_of(node, "CREATE (:D {t: 'w2'})")
        await rows_of(node, "CREATE FULLTEXT INDEX words FOR (n:D) ON EACH [n.t]")
        await rows_of(node, "CALL db.awaitIndexes()")
    assert not (tmp_path / "search").exists()


@pytest.mark.slow
async def test_a_copy_outlasts_the_retention_while_its_folder_is_closed(tmp_path, monkeypatch):
    """The load is slow, so that garbage collection would be first."""
    async with started(tmp_path, history_retention_ms=1000) as node:
        await fill(node, tmp_path, 1)
    load = SavedCopies.load
    monkeypatch.setattr(SavedCopies, "load", lambda *given: time.sleep(0.3) or load(*given))
    monkeypatch.setattr(mvcc_gc, "LOOK_EVERY_S", 0.02)
    await asyncio.sleep(1.5)
    async with started(tmp_path, history_retention_ms=1000) as node:
        await asyncio.sleep(0.2)  # this run ends before the load
    async with started(tmp_path, history_retention_ms=1000) as node:
        replica = node.node.host.replicas[max(node.node.host.replicas)]
        horizon = replica.horizon
        assert await rows_of(node, SEARCHES) == [[1], [2]]
        assert node.node.search_metrics.builds == 0
        await asyncio.to_thread(eventually, lambda: replica.horizon > horizon, 30, "a collection")
