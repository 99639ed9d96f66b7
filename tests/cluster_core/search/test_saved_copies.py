"""Tests of the saved copies of search indexes, on a real data folder and with threads."""

import asyncio
import shutil
from contextlib import asynccontextmanager, suppress

import pytest

from cluster_core.cluster import KotobaCluster
from cluster_core.common.config import ClusterConfig
from cluster_core.coordinator.derived.search import indexes, local_index
from tests.cluster_core.cypher.town import rows_of
from tests.waiting import eventually

SEARCHES = (
    "CALL db.index.vector.queryNodes('near', 1, [0]) YIELD node RETURN node.k UNION ALL "
    "CALL db.index.fulltext.queryNodes('words', 'w2') YIELD node RETURN node.k"
)


@pytest.fixture(autouse=True)
def prompt_saves(monkeypatch):
    monkeypatch.setattr(indexes, "FIRST_SAVE_S", 0.0)
    monkeypatch.setattr(indexes, "SAVE_EVERY_S", 0.0)
    monkeypatch.setattr(indexes, "LOOK_EVERY_S", 0.02)


@asynccontextmanager
async def started(folder):
    node = KotobaCluster("node1", ClusterConfig(partition_count=2), data_dir=folder)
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
