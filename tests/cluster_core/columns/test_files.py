"""Tests of the column cache's files, on a real data folder and with threads."""

import asyncio
import errno
import os
import shutil
import threading
import tracemalloc
from contextlib import asynccontextmanager, suppress
from pathlib import Path
from random import Random

import numpy as np
import pytest
import pytest_asyncio

from cluster_core.cluster import KotobaCluster
from cluster_core.columns.files import folder, pages
from cluster_core.columns.files.folder import DiskFolder
from cluster_core.columns.lifecycle.budget import CacheBudget
from cluster_core.columns.lifecycle.builder import Builder
from cluster_core.columns.lifecycle.saved import SavedGenerations
from cluster_core.columns.pool import CachePool
from cluster_core.columns.reads.view import GraphView
from cluster_core.columns.tables import external_sort, properties
from cluster_core.columns.tables.external_sort import Rows
from cluster_core.columns.tables.table import Table
from cluster_core.common.config import ClusterConfig, StorageConfig
from cluster_core.common.reports.metrics import ColumnCacheMetrics
from cluster_core.common.resources.memory import MemoryBudget
from cluster_core.coordinator.derived import cache_builds, cache_upkeep
from cluster_core.coordinator.statements.execution.store import cache_access
from cluster_core.cypher.runtime.expressions import cached_texts
from cluster_core.storage.memory import MemoryDisk, MemoryEngine
from cluster_core.storage.save_marks import SaveMarks
from tests.app.peers.nodes import until
from tests.cluster_core.cypher.town import rows_of

pytestmark = [pytest.mark.slow, pytest.mark.asyncio(loop_scope="module")]

TINY = 4_000
GRAPH = """
UNWIND range(0, 399) AS n
CREATE (a:A {n: n, text: CASE n % 50 WHEN 7 THEN null WHEN 8 THEN '' ELSE 'größe 𝄞 ' + n % 380 END,
             mixed: [n, 'ß' + n, 0.5, true, [n]][n % 5], day: date({year: 2000 + n}),
             place: point({x: n, y: 1}), v: [n, 1.0],
             tags: [null, [], ['é' + n % 9, 'ß'], ['𝄞' + n]][n % 4], ns: range(1, n % 35)})
CREATE (a)-[:T {w: n % 7}]->(:B {n: n})-[:U]->(a)
"""
STATEMENTS = [
    "MATCH (a:A) RETURN a.n, a.text, a.mixed, a.day, a.place ORDER BY a.n",
    "MATCH (a:A) WHERE a.text CONTAINS '𝄞 3' RETURN count(*), min(a.text)",
    "MATCH (a:A) RETURN a.text, count(*) ORDER BY a.text",
    "MATCH (a:A) WHERE a.text IN ['größe 𝄞 1', 'größe 𝄞 379', 'no'] RETURN a.n ORDER BY a.n",
    "MATCH (a:A), (b:A) WHERE a.text = b.text AND a.n < b.n RETURN count(*)",
    "MATCH (a:A)-[t:T]->(b:B)-[:U]->(a) RETURN t.w, sum(b.n) ORDER BY t.w",
    "MATCH (b:B)<-[t]-(a) WHERE b.n % 100 = 0 RETURN elementId(startNode(t)), a ORDER BY a.n",
    "MATCH (a:A) RETURN max(vector.similarity.euclidean(a.v, [77.5, 1]))",
    "MATCH (a:A) RETURN a.tags, a.ns, 'é3' IN a.tags ORDER BY a.n",
]


@asynccontextmanager
async def started(path, budget):
    config = ClusterConfig(partition_count=2, storage=StorageConfig(column_cache_bytes_max=budget))
    node = KotobaCluster("node1", config, data_dir=path)
    await node.start("node1:1")
    try:
        await node.ready()
        yield node
    finally:
        await node.stop()


async def answers(node):
    return [await rows_of(node, it) for it in STATEMENTS]


@pytest.fixture(scope="module", autouse=True)
def _eager():
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(cache_access, "CACHED_COST_MIN", 0)
        patch.setattr(cache_access, "PATIENCE_S_MIN", 60)
        patch.setattr(cache_upkeep, "SAVE_S", 3_600)
        patch.setattr(pages, "CHUNK_BITS", 6)
        patch.setattr(external_sort, "BLOCK_BYTES", 4_000)
        patch.setattr(external_sort, "RUN_BYTES", 20_000)
        patch.setattr("cluster_core.columns.tables.table._RUN_BYTES", 4_000)
        yield


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def prepared(tmp_path_factory):
    """A data folder with a saved cache, and the answers of the store."""
    path = tmp_path_factory.mktemp("prepared")
    async with started(path, 0) as node:
        await rows_of(node, GRAPH)
        expected = await answers(node)
    async with started(path, TINY) as node:
        assert await answers(node) == expected
    return path, expected


@pytest.fixture
def path(prepared, tmp_path):
    return shutil.copytree(prepared[0], tmp_path / "data", ignore=shutil.ignore_patterns("RESERVE"))


def data_file(path):
    (file,) = (path / "columns").glob("*.data")
    return file


def open_files(path):
    names = []
    for descriptor in Path("/proc/self/fd").iterdir():
        with suppress(OSError):
            names.append(str(descriptor.readlink()))
    return [name for name in names if name.startswith(str(path / "columns"))]


async def test_a_reopened_cache_answers_without_a_scan_or_a_read_on_the_event_loop(
    prepared, path, monkeypatch
):
    threads, read = set(), folder._DiskFile.read
    monkeypatch.setattr(
        folder._DiskFile, "read", lambda *it: threads.add(threading.current_thread()) or read(*it)
    )
    monkeypatch.delattr(cache_builds.Builds, "_built")
    vectors, texts = [], cached_texts.Texts
    monkeypatch.setattr(cached_texts, "Texts", lambda *it: vectors.append(it) or texts(*it))
    async with started(path, TINY) as node:
        assert await answers(node) == prepared[1]
        metrics = node.node.column_metrics
        assert (metrics.reopenings, metrics.misses, metrics.is_too_large) == (1, 0, True)
        assert metrics.size_bytes <= TINY
        assert len(open_files(path)) == 1
    assert vectors
    assert threads
    assert threading.current_thread() not in threads


async def test_a_saved_column_is_not_decoded_again(path, monkeypatch):
    monkeypatch.setattr(properties, "DICTIONARY_SHARE", 1)
    days = "MATCH (b:B) RETURN sum(b.n), max(b.day), max(b.place.x), max(b.text), max(b.tags)"
    async with started(path, 1 << 20) as node:
        await rows_of(node, "MATCH (a:A)-[:T]->(b) SET b += properties(a)")
        await rows_of(node, "MATCH (a:A) REMOVE a.day")  # in the chunk that both labels share
        node.node.default.statements.columns._discard()
        expected = await rows_of(node, days)
    decoded, payloads = [], Table.payloads
    monkeypatch.setattr(
        Table, "payloads", lambda it, rows: decoded.extend(rows) or payloads(it, rows)
    )
    async with started(path, 1 << 20) as node:
        assert await rows_of(node, days) == expected
    assert len(decoded) < 64  # a chunk that the other label has most of


async def test_a_dictionary_that_exceeds_a_lowered_budget_is_not_loaded(
    prepared, path, monkeypatch
):
    def strings_in(node):
        column = node.node.default.statements.columns.budget.current.saved.columns[True, "text"]
        return sum(extent.size for extent in column.strings)

    monkeypatch.setattr(properties, "OVERSHOOT_BYTES", 0)
    shutil.rmtree(data_file(path).parent)
    async with started(path, 1 << 20) as node:
        assert await answers(node) == prepared[1]
        before = strings_in(node)
    async with started(path, TINY) as node:
        assert await answers(node) == prepared[1]
        assert node.node.column_metrics.reopenings == 1
        assert strings_in(node) < before / 2


def flip_bits(file):
    content, random = bytearray(file.read_bytes()), Random(49)
    for _ in range(200):
        content[random.randrange(len(content))] ^= 1 << random.randrange(8)
    with file.open("r+b") as opened:
        opened.write(content)


def truncate(file):
    os.truncate(file, file.stat().st_size // 2)


@pytest.mark.parametrize(
    "damage",
    [truncate, *(pytest.param(it, marks=pytest.mark.full) for it in (flip_bits, Path.unlink))],
)
async def test_damage_changes_no_answer(prepared, path, damage):
    """It hits a running server, then the data file of a stopped one, and then the manifest."""
    async with started(path, TINY) as node:
        await rows_of(node, STATEMENTS[0])
        damage(data_file(path))
        assert await answers(node) == prepared[1]
        assert node.node.column_metrics.builds == (1 if damage is Path.unlink else 2)
    for file in [] if damage is Path.unlink else [data_file(path)]:
        damage(file)
    for _ in range(2):
        async with started(path, TINY) as node:
            assert await answers(node) == prepared[1]
            assert node.node.column_metrics.builds > node.node.column_metrics.reopenings
        damage(path / "columns" / "manifest")


async def test_a_disk_that_refuses_writes_changes_no_answer(prepared, path, monkeypatch):
    def refuse(*_):
        raise OSError(errno.ENOSPC, "No space left on device")

    monkeypatch.setattr(folder._DiskFile, "write", refuse)
    async with started(path, 1 << 20) as node:
        await rows_of(node, "MATCH (b:B) SET b.m = b.n")
        assert await rows_of(node, "MATCH (b:B)--(a) RETURN sum(b.m)") == [[399 * 400]]
        assert node.node.column_metrics.misses == 0
        node.node.default.statements.columns._discard()
        assert await answers(node) == prepared[1]
        (issue,) = [it for it in await node.issues() if it.code == "column_cache_too_small"]
        assert "lacks disk space" in issue.summary
    assert not list(path.glob("columns/*"))


async def test_files_that_are_ahead_of_the_store_are_not_opened(prepared, path):
    async with started(path, TINY) as node:
        for _ in range(20):
            await rows_of(node, "UNWIND range(1, 9) AS n CREATE (:A {n: 1000})")
        await rows_of(node, "MATCH (a:A) RETURN count(*)")
    older = shutil.copytree(
        prepared[0], path.with_name("older"), ignore=shutil.ignore_patterns("RESERVE", "columns")
    )
    shutil.copytree(path / "columns", older / "columns")
    async with started(older, TINY) as node:
        assert await rows_of(node, "MATCH (a:A) RETURN count(*)") == [[400]]


@pytest.mark.parametrize("restarts", [0, pytest.param(1, marks=pytest.mark.full)])
async def test_nor_are_they_once_the_logs_of_the_store_have_caught_up(prepared, path, restarts):
    async with started(path, TINY) as node:
        await rows_of(node, "CREATE (:A)")
        await rows_of(node, "MATCH (a:A) RETURN count(*)")
    older = shutil.copytree(
        prepared[0], path.with_name("older"), ignore=shutil.ignore_patterns("RESERVE", "columns")
    )
    shutil.copytree(path / "columns", older / "columns")
    for _ in range(restarts):
        async with started(older, TINY):
            pass
    async with started(older, TINY) as node:
        for _ in range(10):
            await rows_of(node, "UNWIND range(1, 9) AS n CREATE (:Other)")
        assert await rows_of(node, "MATCH (a:A) RETURN count(*)") == [[400]]


async def test_a_tail_that_is_saved_row_by_row_has_few_runs(path):
    total = "MATCH (b:B) RETURN count(*), sum(b.n)"
    async with started(path, TINY) as node:
        cache = node.node.default.statements.columns
        for number in range(40):
            await rows_of(node, "CREATE (:B {n: $n})", n=number)
            expected = await rows_of(node, total)
            await cache.save(cache._current)
        assert len(cache.latest.saved.base.vertices.tail) <= 5
    async with started(path, TINY) as node:
        assert await rows_of(node, total) == expected
        assert (node.node.column_metrics.builds, node.node.column_metrics.reopenings) == (1, 1)


async def test_a_name_that_is_not_unicode_does_not_prevent_a_save(path):
    async with started(path, TINY) as node:
        assert await rows_of(node, "MATCH (a:A) RETURN count(a[$name])", name="\ud800") == [[0]]
    assert DiskFolder(path / "columns").manifest()


async def test_files_that_are_deleted_under_a_server_are_written_again(prepared, path, monkeypatch):
    monkeypatch.setattr(cache_upkeep, "SAVE_S", 0)
    async with started(path, TINY) as node:
        assert await answers(node) == prepared[1]
        async with (
            node.node.default.statements.columns._files._saving
        ):  # a save would add files meanwhile
            shutil.rmtree(data_file(path).parent)
        await until(lambda: node.node.column_metrics.builds == 2)
        assert await answers(node) == prepared[1]
    async with started(path, TINY) as node:
        assert await answers(node) == prepared[1]
        assert node.node.column_metrics.reopenings == 1


async def test_turning_the_cache_off_deletes_its_files(path):
    assert (path / "columns").stat().st_mode & 0o077 == 0
    async with started(path, 0):
        assert not (path / "columns").exists()


async def test_a_short_statement_reads_the_store_until_it_pays_to_read_back(path, monkeypatch):
    monkeypatch.setattr(cache_access, "COST_BYTES", 0)
    async with started(path, 1 << 20) as node:
        count, metrics = "MATCH (a:A) RETURN count(*)", node.node.column_metrics
        await rows_of(node, count)
        await node.node.default.statements.columns._deriving
        node.node.default.statements.columns.latest.shrink(0)
        monkeypatch.setattr(cache_access, "OFFERED_BYTES_MIN", 4_000)
        misses = []
        for _ in range(12):
            assert await rows_of(node, count) == [[400]]
            misses.append(metrics.misses)
        assert 0 < misses[0] < misses[-2] == misses[-1]


async def test_a_build_sorts_many_times_the_memory_that_it_takes(tmp_path, monkeypatch):
    monkeypatch.setattr(pages, "CHUNK_BITS", 13)
    monkeypatch.setattr(external_sort, "BLOCK_BYTES", 32 << 10)
    monkeypatch.setattr(external_sort, "RUN_BYTES", 1 << 20)
    budget = CacheBudget(MemoryBudget(), 1 << 20, 0, ColumnCacheMetrics(), print, CachePool())
    files = await SavedGenerations(
        DiskFolder(tmp_path / "columns"), tuple, SaveMarks(MemoryEngine(MemoryDisk()), 0)
    ).create(1, budget)
    random, vertices, step, width = np.random.default_rng(49), 1_000, 2_000, 400
    ids = random.permutation(vertices).astype(np.uint64) * 7 + 1
    tracemalloc.start()
    try:
        builder = Builder(1, *files, budget.resize_build, lambda _: asyncio.sleep(0))
        ones, types = np.ones(vertices, np.int32), list(map(builder.edge_kinds.code_of, zip("TUV")))
        builder.vertex_kinds.code_of(())
        await builder.add_vertices(ids, ones, ones, ones, bytes(vertices))
        for first in range(0, 60 * step, step):
            sources = ids.take(random.zipf(1.5, step) % vertices)  # one has most of the edges
            edges, targets = np.arange(first, first + step), random.choice(ids, step)
            payloads = (edges + targets.astype(np.int64)).repeat(width // 8).tobytes()
            kinds = random.choice(types, step)
            await builder.add_edges(Rows.of(edges, sources, targets, kinds, width, payloads))
        built = await builder.finish()
        peak = tracemalloc.get_traced_memory()[1]
    finally:
        tracemalloc.stop()
    assert 2 * peak < built.file.end
    table, numbers = built.edges, np.arange(1, built.edges.base_end)
    await GraphView(built, 1, (), None, None).hold_edges(None)
    keys = [it.take(numbers) for it in (built.target, built.source, table.kind)]
    assert (np.lexsort(keys) == numbers - 1).all()
    assert sorted(table.id.take(numbers)) == list(range(60 * step))
    sums = table.id.take(numbers) + built.vertices.id.take(keys[0])
    found = [it[-8:] async for _, some in table.payloads(numbers) for it in some]
    assert b"".join(found) == sums.tobytes()
