"""Tests that the disk space, memory and work of the column cache grow no faster than its rows."""

import os
import sys
import tracemalloc
from types import SimpleNamespace

import numpy as np
import pytest

from cluster_core.columns.files import data_file
from cluster_core.columns.files.folder import DiskFolder, MemoryFolder
from cluster_core.columns.lifecycle.budget import CacheBudget
from cluster_core.columns.lifecycle.builder import Builder
from cluster_core.columns.lifecycle.saved import SavedGenerations
from cluster_core.columns.pool import CachePool
from cluster_core.columns.reads.view import GraphView
from cluster_core.columns.tables import adjacency, external_sort, properties
from cluster_core.columns.tables.adjacency import Adjacency
from cluster_core.columns.tables.external_sort import Rows
from cluster_core.common.reports.metrics import ColumnCacheMetrics
from cluster_core.common.resources.memory import MemoryBudget
from cluster_core.graph.model.blocks import encode_properties
from cluster_core.storage.memory import MemoryDisk, MemoryEngine
from cluster_core.storage.save_marks import SaveMarks

STEP = 250


async def no_rest(work):
    pass


async def built(folder, edges, payload, bytes_max=1 << 30, observe=len):
    """Build random edges. ``observe`` is called with the files between the steps."""
    metrics, random = ColumnCacheMetrics(), np.random.default_rng(0)
    budget = CacheBudget(MemoryBudget(), bytes_max, 0, metrics, print, CachePool())
    files = await SavedGenerations(folder, tuple, SaveMarks(MemoryEngine(MemoryDisk()), 0)).create(
        1, budget
    )

    async def rest(work):
        observe(files)

    builder, ids = Builder(1, *files, budget.resize_build, rest), np.arange(1, 2_001)
    await builder.add_vertices(ids, 1, builder.vertex_kinds.code_of(()), 1, bytes(len(ids)))
    kind = builder.edge_kinds.code_of(("T",))
    for first in range(0, edges, STEP):
        columns = np.arange(first, first + STEP), *random.choice(ids, (2, STEP))
        await builder.add_edges(Rows.of(*columns, kind, len(payload), payload * STEP))
    budget.current = await builder.finish()
    budget.resize_build(0)
    return SimpleNamespace(generation=budget.current, metrics=metrics)


@pytest.mark.skipif(sys.platform != "linux", reason="holes are punched only on Linux")
async def test_a_build_takes_little_more_disk_space_than_its_result(tmp_path, monkeypatch):
    monkeypatch.setattr(external_sort, "RUN_BYTES", 1 << 20)
    monkeypatch.setattr(data_file, "TRANSFER_BYTES", 256 << 10)
    sizes = []

    def measure(files):
        sizes.append(sum(512 * os.fstat(file._file._descriptor).st_blocks for file in files))

    cache = await built(DiskFolder(tmp_path / "columns"), 8_000, bytes(1_000), observe=measure)
    assert max(sizes) < 1.5 * cache.generation.file.end


async def test_a_merge_of_many_runs_sorts_a_row_about_twice(monkeypatch):
    monkeypatch.setattr(external_sort, "BLOCK_BYTES", 2_000)
    monkeypatch.setattr(external_sort, "RUN_BYTES", 8_000)
    sort, counts = external_sort._sorted, []

    def counted(parts):
        counts.extend(len(part.fields) for part in parts)
        return sort(parts)

    monkeypatch.setattr(external_sort, "_sorted", counted)
    await built(MemoryFolder(), 20_000, b"")
    assert sum(counts) < 3.5 * 20_000


async def test_random_reads_beyond_the_budget_pass_the_file_only_a_few_times(monkeypatch):
    monkeypatch.setattr(external_sort, "BLOCK_BYTES", 30_000)
    payload = encode_properties({"n": 7, "text": "x" * 200})
    cache = await built(MemoryFolder(), 16_000, payload, 1 << 20)
    view = GraphView(cache.generation, 1, ("n",), no_rest, None)
    for rows in np.random.default_rng(1).integers(1, 16_001, (60, 200)):
        assert (await view.gather(view.edges, rows, "n")).data.tolist() == [7] * 200
    assert cache.metrics.read_bytes < 14 * cache.generation.file.end


async def test_a_dictionary_is_bounded_under_any_budget(monkeypatch):
    monkeypatch.setattr(properties, "DICTIONARY_BYTES_MAX", 100)
    generation = (await built(MemoryFolder(), STEP, b"")).generation
    column = await generation.load_column(generation.edges, "name")
    for row in (1, 2):
        column.fill(np.array([row]), [f"name {row}"])
    assert column.tags.between(1, 3).tolist() == [properties.STRING, properties.TEXT]


@pytest.mark.parametrize("vertices", [30, 20_000])
def test_adjacency_is_sorted_within_twenty_bytes_for_an_edge(monkeypatch, vertices):
    monkeypatch.setattr(adjacency, "_PART_EDGES", 1_000)
    nears, fars = np.random.default_rng(2).integers(5, vertices, (2, 100_000), np.int32)
    tracemalloc.start()
    try:
        lists = Adjacency(Adjacency.arrays(nears, fars, 3, is_sorted=False))
        peak = tracemalloc.get_traced_memory()[1]
    finally:
        tracemalloc.stop()
    assert peak < 20 * len(nears)
    places, order = np.arange(len(nears)), np.lexsort([fars, nears])
    edges = lists.edges(places) - 3
    assert (np.sort(edges) == places).all()
    assert (nears[edges] == nears[order]).all()
    assert (fars[edges] == fars[order]).all()
    assert (lists.fars(places) == fars[order]).all()
    degrees = lists.ranges(np.arange(vertices + 2))[1]
    assert (degrees == np.bincount(nears, minlength=vertices + 2)).all()
