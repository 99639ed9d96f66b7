"""The vector structure agrees with a brute-force search in double precision."""

import math
from concurrent.futures import ThreadPoolExecutor

import numpy as np
import pytest

from cluster_core.columns.primitives import matrix
from cluster_core.columns.primitives.similarity import EUCLIDEAN
from cluster_core.errors import InvalidRequest
from cluster_core.search import vector_graph, vector_space
from cluster_core.search.vector import VectorStructure, vector_config
from cluster_core.search.vector_graph import Graph, GraphOptions

DIMENSIONS = 128
COUNT = 3_200
"""Enough for a graph under ``graph_searches``."""


def structure_of(similarity="cosine", **settings):
    config = {f"vector.{name}": value for name, value in settings.items()}
    return VectorStructure(["v"], {"vector.similarity_function": similarity, **config})


def add(structure, first_row, vectors):
    entries = [structure.entry_of({"v": np.asarray(it, float).tolist()}) for it in vectors]
    structure.add(first_row, entries)


def settle(structure):
    while structure.backlog:
        structure.maintain()


def embeddings(count, seed=0, dimensions=DIMENSIONS):
    basis = np.random.default_rng(0).standard_normal((8, dimensions)) / math.sqrt(5 * dimensions)
    return np.random.default_rng(seed + 1).standard_normal((count, 8)) @ basis


def true_scores(similarity, vectors, queries):
    """Return a row of scores for each query."""
    products, squares = queries @ vectors.T, np.einsum("ij,ij->i", vectors, vectors)
    query_squares = (queries**2).sum(axis=1, keepdims=True)
    if similarity == "euclidean":
        return 1 / (1 + squares - 2 * products + query_squares)
    return (1 + products / np.sqrt(squares * query_squares)) / 2


def recall(structure, vectors, is_visible, similarity="cosine"):
    found, queries = 0, embeddings(10, seed=99)
    all_expected = true_scores(similarity, vectors[: len(is_visible)], queries)
    for query, expected in zip(queries, all_expected, strict=True):
        rows, scores = structure.search(structure.parse(query.tolist()), 10, is_visible, [])
        assert len(set(rows.tolist())) == 10
        assert is_visible[rows].all()
        assert scores == pytest.approx(expected[rows], abs=1e-6)
        assert scores.tolist() == sorted(scores, reverse=True)
        found += np.isin(rows, np.argsort(-expected * is_visible)[:10]).sum()
    return found / 100


@pytest.fixture
def graph_searches(monkeypatch):
    """Makes a small graph worth using, splits it into segments, and records its searches."""
    widths, nearest = [], Graph.nearest

    def recorded(self, vector, count):
        widths.append(count)
        return nearest(self, vector, count)

    monkeypatch.setattr(vector_graph, "SEGMENT_BYTES", 560_000)
    monkeypatch.setattr(vector_graph, "_STEP_US", 2_500)
    monkeypatch.setattr(vector_space, "_GRAPH_FROM_US", 120)
    monkeypatch.setattr(matrix, "_RUN_FLOATS", 512 * DIMENSIONS)
    monkeypatch.setattr(Graph, "cost", lambda self, count: count / 12.5)
    monkeypatch.setattr(Graph, "nearest", recorded)
    return widths


def test_settings_are_normalized_and_get_defaults():
    config = vector_config({"vector.dimensions": 3, "vector.similarity_function": "Euclidean"})
    assert config == {
        "vector.dimensions": 3,
        "vector.hnsw.ef_construction": 100,
        "vector.hnsw.m": 16,
        "vector.quantization.enabled": True,
        "vector.similarity_function": "EUCLIDEAN",
    }
    assert vector_config(config) == config
    assert "vector.dimensions" not in vector_config({})
    newer = {"vector.quantization.type": "none", "vector.default_search_expansion_factor": 1.5}
    assert vector_config(newer) == vector_config({"vector.quantization.enabled": False})


@pytest.mark.parametrize(
    ("name", "value"),
    [
        *(("vector.dimensions", it) for it in (0, 4097, 3.0, True, "3", None)),
        ("vector.similarity_function", "dot"),
        ("vector.quantization.enabled", 1),
        ("vector.quantization.type", "half"),
        ("vector.default_search_expansion_factor", 0.5),
        ("vector.hnsw.m", 513),
        ("vector.hnsw.ef_construction", 0),
        ("fulltext.analyzer", "english"),
    ],
)
def test_a_bad_setting_is_named(name, value):
    with pytest.raises(InvalidRequest, match=name):
        vector_config({name: value})


@pytest.mark.parametrize(
    ("similarity", "value"),
    [
        *(
            (similarity, value)
            for similarity in ("cosine", "euclidean")
            for value in (None, "ab", [], [1], [1, "2"], [1, True], [1, math.nan], [math.inf, 1])
        ),
        ("cosine", [0, 0.0]),
        ("euclidean", [1e39, 0]),
    ],
)
def test_an_invalid_vector_is_left_out_and_refused_as_a_query(similarity, value):
    structure = structure_of(similarity, dimensions=2)
    assert structure.entry_of({"v": value}) is None
    with pytest.raises(InvalidRequest, match="query vector"):
        structure.parse(value)


def test_only_vectors_of_the_querys_length_are_compared():
    structure = structure_of("euclidean")
    add(structure, 0, [[1, 4, 2], [4, 5], [2, 8, 3], [4, 5, 6]])
    extra = [structure.entry_of({"v": it}) for it in ([1], [4, 5, 7])]
    rows, scores = structure.search(structure.parse([4, 5, 6]), None, np.ones(3, bool), extra)
    assert rows.tolist() == [~1, 2, 0]
    assert scores.tolist() == [0.5, float(np.float32(1 / 23)), float(np.float32(1 / 27))]
    assert not len(structure.search(structure.parse([1] * 4), 5, np.ones(4, bool), extra).rows)


def test_a_vector_scores_exactly_one_against_itself():
    structure, vectors = structure_of(), embeddings(50, dimensions=512)
    add(structure, 0, vectors)
    for row, vector in enumerate(vectors):
        hits = structure.search(structure.parse(vector.tolist()), 1, np.ones(50, bool), [])
        assert (hits.rows.tolist(), hits.scores.tolist()) == ([row], [1.0])


@pytest.mark.parametrize(
    ("similarity", "is_quantized"), [("cosine", True), ("euclidean", True), ("cosine", False)]
)
def test_the_graph_finds_neighbours_under_any_mask(similarity, is_quantized, graph_searches):
    settings = {"quantization.enabled": is_quantized, "hnsw.ef_construction": 32}
    structure, vectors = structure_of(similarity, **settings), embeddings(COUNT + 300)
    add(structure, 0, vectors[:COUNT])
    settle(structure)
    assert len(structure._spaces[DIMENSIONS]._graph._segments) > 1
    add(structure, COUNT, vectors[COUNT:])
    rows = np.arange(len(vectors))
    for is_visible in (rows >= 0, rows % 2 == 0, rows[:2_500] >= 0, vectors[:, 0] > 0):
        graph_searches.clear()
        assert recall(structure, vectors, is_visible, similarity) >= 0.95
        assert graph_searches
    assert recall(structure, vectors, rows % 300 == 0, similarity) == 1
    assert not len(structure.search(structure.parse([1] * DIMENSIONS), 3, rows[:0] > 0, []).rows)


@pytest.mark.parametrize(("m", "ef_construction"), [(1, 1), (512, 1), (2, 3_200)])
def test_extreme_settings_build_a_graph_that_can_be_emptied(m, ef_construction):
    graph, keys = Graph(3, GraphOptions(EUCLIDEAN, True, m, ef_construction)), np.arange(60)
    vectors = np.float32(embeddings(60)[:, :3])
    vectors[:20], vectors[20:25] = 0, 3e38
    for _ in range(2):
        graph.add(keys, vectors)
        assert 0 < len(found := graph.nearest(vectors[30], 10)) == len(set(found) & set(keys))
        graph.remove(keys)
        assert not len(graph.nearest(vectors[30], 10))


def test_replaced_vectors_reuse_memory_while_searches_run(graph_searches):
    structure, vectors = structure_of(**{"hnsw.ef_construction": 32}), embeddings(3 * COUNT)
    add(structure, 0, vectors[:COUNT])
    settle(structure)
    size, step = structure.size_bytes, COUNT // 4
    with ThreadPoolExecutor(1) as thread:
        for first in range(COUNT, len(vectors), step):
            structure.remove(np.arange(first - COUNT, first - COUNT + step))
            settle(structure)
            add(structure, first, vectors[first : first + step])
            settling = thread.submit(settle, structure)
            is_visible = np.arange(first + step) >= first + step - COUNT
            assert recall(structure, vectors, is_visible) >= 0.95
            settling.result()
    assert recall(structure, vectors, is_visible) >= 0.95
    assert graph_searches
    assert structure.size_bytes == size


def test_a_saved_structure_is_loaded_up_to_a_row(tmp_path, graph_searches):
    saved, vectors = structure_of(**{"hnsw.ef_construction": 32}), embeddings(COUNT + 100)
    add(saved, 0, vectors[:COUNT])
    settle(saved)
    add(saved, COUNT, vectors[COUNT:])
    saved.remove(np.arange(50))
    saved.save(tmp_path)

    loaded, kept = structure_of(), COUNT - 200
    loaded.load(tmp_path, kept)
    assert loaded.backlog == 0
    vectors[kept:] = embeddings(300, seed=5)
    add(loaded, kept, vectors[kept:])
    settle(loaded)
    assert recall(loaded, vectors, np.arange(len(vectors)) >= 50) >= 0.95
    assert graph_searches
    everything = loaded.search(loaded.parse([1] * DIMENSIONS), None, np.ones(9_999, bool), [])
    assert sorted(everything.rows) == list(range(50, len(vectors)))

    for file in tmp_path.iterdir():
        content = file.read_bytes()
        file.write_bytes(content[: len(content) // 2])
        with pytest.raises(ValueError):  # noqa: PT011
            structure_of().load(tmp_path, kept)
        file.write_bytes(content)


@pytest.mark.parametrize(
    ("similarity", "scale", "noise"), [("euclidean", 0, 0), ("cosine", 9, 0), ("cosine", 0, 1e-5)]
)
def test_copies_are_linked_once_and_hide_nothing(similarity, scale, noise, graph_searches):
    structure = structure_of(similarity, **{"hnsw.ef_construction": 32})
    vectors, rng, rows = embeddings(COUNT), np.random.default_rng(0), np.arange(COUNT)
    copies = rows[::2]
    vectors[copies] = vectors[0] * (1 + scale * rng.random((len(copies), 1)))
    vectors[copies] += noise * rng.standard_normal((len(copies), DIMENSIONS))
    add(structure, 0, vectors)
    settle(structure)
    linked = structure._spaces[DIMENSIONS]._graph.nearest(np.float32(vectors[0]), 500)
    assert 1 <= np.isin(linked, copies).sum() <= (16 if noise else 1)
    graph_searches.clear()
    for row in rows[1::32]:
        assert (
            structure.search(structure.parse(vectors[row].tolist()), 1, rows >= 0, []).rows == row
        )
    hits = structure.search(structure.parse(vectors[0].tolist()), 10, rows >= 0, [])
    assert np.isin(hits.rows, copies).sum() == 10
    assert graph_searches


def test_copies_outlive_the_linked_one_and_a_restart(tmp_path, graph_searches):
    def nearest(structure, is_visible):
        graph_searches.clear()
        hits = structure.search(structure.parse(vectors[0].tolist()), 5, is_visible, [])
        assert graph_searches
        return hits.rows[hits.scores == 1].tolist()

    saved, loaded = (structure_of(**{"hnsw.ef_construction": 32}) for _ in range(2))
    vectors, rows = embeddings(COUNT + 9), np.arange(COUNT + 9)
    vectors[[1, 2, 3, -1]] = vectors[0]
    add(saved, 0, vectors[:COUNT])
    settle(saved)
    assert nearest(saved, rows >= 0) == [0, 1, 2, 3]
    assert nearest(saved, rows >= 3) == [3]
    saved.remove(np.array([0, 2]))
    saved.save(tmp_path)
    loaded.load(tmp_path, COUNT)
    for structure in (saved, loaded):
        add(structure, COUNT, vectors[COUNT:-1])
        settle(structure)
        assert nearest(structure, rows >= 0) == [1, 3]
        structure.remove(np.array([1, 3]))
        settle(structure)
        assert nearest(structure, rows >= 0) == []
        add(structure, rows[-1], vectors[-1:])
        settle(structure)
        assert nearest(structure, rows >= 0) == [rows[-1]]
        assert len(structure._spaces[DIMENSIONS]) == len(rows) - 4

    (tmp_path / f"{DIMENSIONS}.cells.npy").unlink()  # as in a copy that links every vector
    with pytest.raises(ValueError, match="cannot read the vector index"):
        structure_of().load(tmp_path, COUNT)
