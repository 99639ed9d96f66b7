"""Tests of the approximate search of ``knn``, against all distances."""

from functools import partial

import numpy as np
import pytest
from scipy.spatial.distance import cdist

from cluster_core.algorithms import knn
from cluster_core.algorithms.property_similarity import Numbers, Vectors
from cluster_core.columns.primitives.arrays import Array
from cluster_core.cypher.procedures.algo.knn import INDEX
from cluster_core.search import vector_graph
from tests.cluster_core.algorithms.test_algorithms import finished
from tests.seeds import reported_seed

NODES, TOP = 1_000, 5
SEARCH = knn.Search(TOP, 0, 0.97, 0, lambda dimensions: vector_graph.Graph(dimensions, INDEX))


@pytest.fixture
def random(monkeypatch: pytest.MonkeyPatch) -> np.random.Generator:
    """A small graph gets an index too, whose search starts narrow."""
    monkeypatch.setattr(knn, "_PAIRS_PER_CANDIDATE", 4)
    monkeypatch.setattr(knn, "_SEARCH_WIDTH", 1)
    return np.random.default_rng(reported_seed())


def search(values: Array, metric: str, **changes: object) -> tuple[float, bool]:
    """Check the pairs and their scores. Return the recall, and whether the index was used."""
    found = finished(knn.knn([Vectors(values, metric)], NODES, SEARCH._replace(**changes)))
    with np.errstate(all="ignore"):
        distances = cdist(values, values, "correlation" if metric == "PEARSON" else metric.lower())
    scores = np.nan_to_num(1 / (1 + distances) if metric == "EUCLIDEAN" else 1 - distances / 2)
    np.fill_diagonal(scores, -1)
    assert found.firsts.tolist() == np.arange(NODES).repeat(TOP).tolist()
    assert len({*zip(found.firsts, found.seconds, strict=True)}) == NODES * TOP
    np.testing.assert_allclose(found.similarities, scores[found.firsts, found.seconds], atol=1e-12)
    ranked = found.similarities.reshape(NODES, TOP)
    assert (np.diff(ranked) <= 0).all()
    recall = (ranked >= np.sort(scores)[:, -TOP, None] - 1e-12).mean()
    return recall, found.considered < NODES * (NODES - 1)


@pytest.mark.parametrize("metric", Vectors.METRICS)
@pytest.mark.parametrize("kind", ["plain", "copies", "few", "offset", "undefined", "segments"])
def test_the_index_reaches_the_recall(
    random: np.random.Generator, monkeypatch: pytest.MonkeyPatch, metric: str, kind: str
) -> None:
    values = random.standard_normal((NODES, 24)) * random.uniform(0.5, 2, (NODES, 1))
    if kind == "copies":
        values[:600] = values[random.integers(600, 610, 600)]
    elif kind == "few":
        values = values[np.minimum(np.arange(NODES), 2)]
    elif kind == "offset":
        values += 1e9 if metric == "EUCLIDEAN" else 1e3
    elif kind == "undefined":
        values[::3], values[1, 0] = 0, np.inf
    elif kind == "segments":
        monkeypatch.setattr(vector_graph, "SEGMENT_BYTES", 100_000)
    recall, is_indexed = search(values, metric)
    assert is_indexed
    assert recall >= 0.95


def test_the_search_is_as_wide_as_the_recall_needs(random: np.random.Generator) -> None:
    """An index with few links is as hard to search as a large one."""
    values = random.standard_normal((NODES, 32))
    sparse = partial(vector_graph.Graph, options=INDEX._replace(m=4))
    recalls, are_indexed = zip(
        *(search(values, "COSINE", recall=aim, new_index=sparse) for aim in (0.1, 0.97)),
        strict=True,
    )
    assert recalls[0] < 0.95 <= recalls[1]
    assert all(are_indexed)


def test_all_pairs_are_scored_if_the_index_cannot_tell_them_apart(
    random: np.random.Generator,
) -> None:
    values = random.standard_normal((NODES, 4))
    values[::3] += 1e10
    assert search(values, "EUCLIDEAN") == (1, False)


@pytest.mark.parametrize("way", ["all pairs", "sorted numbers", "index"])
def test_ties_make_no_hubs_and_follow_the_seed(random: np.random.Generator, way: str) -> None:
    kinds = np.arange(NODES) % 3
    numbers = Numbers(kinds, kinds < 0)
    measures = {
        "all pairs": [numbers, numbers],
        "sorted numbers": [numbers],
        "index": [Vectors(np.eye(3)[kinds], "COSINE")],
    }[way]
    seed = int(random.integers(1 << 62))
    found, again, other = (
        finished(knn.knn(measures, NODES, SEARCH._replace(seed=it))) for it in (seed, seed, ~seed)
    )
    assert (found.considered == NODES * (NODES - 1)) == (way == "all pairs")
    assert (found.similarities == 1).all()
    assert len({*zip(found.firsts, found.seconds, strict=True)}) == NODES * TOP
    links = np.bincount(found.seconds)
    assert np.count_nonzero(links) > 0.9 * NODES
    assert links.max() < 6 * TOP
    assert found.seconds.tolist() == again.seconds.tolist() != other.seconds.tolist()


def test_a_search_for_one_vector_has_the_form_of_a_search_for_several() -> None:
    index, points = SEARCH.new_index(2), np.array([[0, 0], [1, 0], [3, 0]], np.float32)
    index.add(np.arange(3), points)
    for rows in (points[2:], points):
        assert [key for key in index.nearest_to_each(rows, 5)[-1] if key >= 0] == [2, 1, 0]


def test_integers_keep_their_exact_difference() -> None:
    values = np.array([2**62, 2**62 + 1, 1 - 2**63])
    found = finished(knn.knn([Numbers(values, values == 0)], 3, SEARCH._replace(per_node=1)))
    assert found.similarities.tolist() == [0.5, 0.5, 1 / (3 * 2**62)]
