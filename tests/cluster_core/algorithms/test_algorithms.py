"""Tests of the graph algorithms against networkx, on seeded random multigraphs."""

import asyncio
import threading
import tracemalloc
from collections import Counter
from functools import partial
from itertools import count, islice, permutations

import networkx as nx
import numpy as np
import pytest

from cluster_core.algorithms import (
    betweenness,
    closeness,
    components,
    cores,
    degree,
    dijkstra,
    eigenvector,
    fastrp,
    label_propagation,
    leiden,
    louvain,
    pagerank,
    similarity,
    traversal,
    triangles,
)
from cluster_core.algorithms.graph import EdgeList
from cluster_core.algorithms.steps import run_steps

SEEDS = range(16)


@pytest.fixture(params=SEEDS)
def graph(request, monkeypatch):
    """It has self-loops, parallel edges and isolated nodes. Half are weighted, with many ties."""
    seed = request.param
    if seed % 4 >= 2:
        for module in (betweenness, components, fastrp, similarity, traversal, triangles):
            monkeypatch.setattr(module, "STEP_ITEMS", 40)
        monkeypatch.setattr(betweenness, "_BATCH_ITEMS", 1_000)
    random = np.random.default_rng(seed)
    nodes = int(random.integers(8, 40))
    edges = int(nodes * random.uniform(0.6, 4))
    ends = random.permutation(nodes).astype(np.int32)[random.integers(2, nodes, (2, edges))]
    ends = np.concatenate([ends, ends[:, :3], ends[[0, 0], :2]], axis=1)
    weights = random.integers(1, 6, ends.shape[1]) / 4 if seed % 2 else None
    return EdgeList(nodes, *ends, weights)


def finished(steps):
    try:
        while True:
            next(steps)
    except StopIteration as end:
        return end.value


def first_steps(steps, count):
    yield from islice(steps, count)


def reference(graph, kind=nx.MultiDiGraph):
    """A simple graph keeps the lightest of parallel edges."""
    weights = np.ones(graph.edges) if graph.weights is None else graph.weights
    edges = zip(graph.sources.tolist(), graph.targets.tolist(), weights.tolist(), strict=True)
    theirs = kind()
    theirs.add_nodes_from(range(graph.nodes))
    theirs.add_weighted_edges_from(sorted(edges, key=lambda it: -it[2]))
    return theirs


def groups_of(names):
    groups = {name: set(np.flatnonzero(names == name).tolist()) for name in set(names.tolist())}
    assert all(name == min(group) for name, group in groups.items())
    return sorted(groups.values(), key=min)


def in_order(by_node):
    return [by_node[it] for it in range(len(by_node))]


def ranked(graph, *options):
    layout = yield from pagerank.pagerank_layout(graph)
    return (yield from pagerank.pagerank(layout, *options)).scores


def eigenvector_scores(graph, *limits):
    layout = yield from eigenvector.eigenvector_layout(graph)
    return (yield from eigenvector.eigenvector(layout, *limits)).scores


def propagated(graph, iterations_max=2):
    initial = np.arange(graph.nodes)
    return (yield from label_propagation.label_propagation(graph, initial, iterations_max)).labels


def leiden_levels(graph, levels_max=10, resolution=1.0):
    return (yield from leiden.leiden(graph, levels_max, 1e-7, resolution, 0.01, 0)).levels


def embedded(graph):
    return (yield from fastrp.fastrp(graph, fastrp.Embedding(16, [0, 1, 1], 0.5, -0.5))).T


def strong(graph):
    return components.strong_components(finished(components.strong_components_layout(graph)))


def cheapest(graph, ids, source):
    return dijkstra.dijkstra(finished(dijkstra.dijkstra_layout(graph, ids)), source, None)


ALGORITHMS = {
    "pagerank": (lambda it: ranked(it, 0.85, 20, 0), pagerank.pagerank_bytes),
    "eigenvector": (lambda it: eigenvector_scores(it, 5, 0), pagerank.pagerank_bytes),
    "closeness": (closeness.closeness, closeness.closeness_bytes),
    "cores": (cores.core_numbers, cores.core_numbers_bytes),
    "labels": (propagated, label_propagation.label_propagation_bytes),
    "clustering": (triangles.clustering_coefficients, triangles.triangle_counts_bytes),
    "weak": (components.weak_components, components.weak_components_bytes),
    "strong": (strong, components.strong_components_bytes),
    "triangles": (
        lambda it: triangles.triangle_counts(it._replace(weights=None)),
        triangles.triangle_counts_bytes,
    ),
    "louvain": (lambda it: louvain.louvain(it, 2, 2, 0), lambda it: louvain.louvain_bytes(it, 2)),
    "leiden": (lambda it: leiden_levels(it, 2), lambda it: leiden.leiden_bytes(it, 2)),
    "degree": (degree.degrees, degree.degrees_bytes),
    "fastrp": (embedded, lambda it: fastrp.fastrp_bytes(it, 16)),
    "betweenness": (
        lambda it: betweenness.betweenness(it, np.arange(min(it.nodes, 30))),
        betweenness.betweenness_bytes,
    ),
}


@pytest.mark.parametrize("sources", [None, [0, 3, 4]])
def test_pagerank_is_proportional_to_that_of_networkx(graph, sources):
    scores = finished(ranked(graph, 0.7, 200, 1e-13, sources and np.array(sources)))
    restarts = sources and dict.fromkeys(sources, 1)
    expected = nx.pagerank(reference(graph), 0.7, restarts, max_iter=500, tol=1e-13)
    assert scores / scores.sum() == pytest.approx(in_order(expected), abs=1e-9)


def test_eigenvector_centrality_is_that_of_networkx(graph):
    theirs = nx.DiGraph()
    theirs.add_nodes_from(range(graph.nodes))
    multigraph = reference(graph)
    for source, target, weight in multigraph.edges(data="weight"):
        total = 1 if graph.weights is None else multigraph.out_degree(source, "weight")
        earlier = theirs.get_edge_data(source, target, {"weight": 0})["weight"]
        theirs.add_edge(source, target, weight=earlier + weight / total)
    expected = nx.eigenvector_centrality(theirs, 5_000, 1e-6, weight="weight")
    found = finished(eigenvector_scores(graph, 5_000, 1e-6))
    assert found == pytest.approx(in_order(expected), abs=0.01)


@pytest.mark.parametrize("is_scaled", [False, True])
def test_closeness_is_that_of_networkx(graph, is_scaled, monkeypatch):
    monkeypatch.setattr(traversal, "WORD_SOURCES", 16 if is_scaled else 64)
    expected = nx.closeness_centrality(reference(graph, nx.DiGraph), wf_improved=is_scaled)
    found = finished(closeness.closeness(graph, is_scaled=is_scaled))
    assert found == pytest.approx(in_order(expected))


def test_closeness_counts_more_sources_and_hops_than_a_word_has_bits():
    path = EdgeList(70, *np.array([range(69), range(1, 70)], np.int32))
    expected = nx.closeness_centrality(reference(path), wf_improved=False)
    assert finished(closeness.closeness(path)) == pytest.approx(in_order(expected))


def test_core_numbers_and_clustering_are_those_of_networkx(graph):
    theirs = reference(graph, nx.Graph)
    found = finished(triangles.clustering_coefficients(graph))
    assert found == pytest.approx(in_order(nx.clustering(theirs)))
    theirs.remove_edges_from(list(nx.selfloop_edges(theirs)))
    simple = EdgeList(graph.nodes, *np.array(theirs.edges, np.int32).T)
    expected = in_order(nx.core_number(theirs))
    assert finished(cores.core_numbers(simple)).tolist() == expected
    assert finished(cores.core_numbers(simple.undirected(), is_symmetric=True)).tolist() == expected


@pytest.mark.parametrize("graph", SEEDS[:4], indirect=True)
def test_label_propagation_ends_with_the_heaviest_label_among_the_neighbours(graph):
    labels = finished(propagated(graph.undirected(), 100))
    theirs = reference(graph.undirected())
    for node in theirs:
        votes = Counter()
        for _, target, weight in theirs.out_edges(node, data="weight"):
            votes[labels[target]] += weight
        assert labels[node] == max(sorted(votes), key=votes.get, default=node)


def test_label_propagation_finds_the_communities_that_networkx_finds():
    theirs = nx.planted_partition_graph(4, 25, 0.7, 0.003, seed=1)
    graph = EdgeList(100, *np.array(theirs.edges, np.int32).T).undirected()
    found = groups_of(components.lowest_members(finished(propagated(graph, 10))))
    assert found == sorted(nx.community.label_propagation_communities(theirs), key=min)


def test_weak_components(graph):
    expected = sorted(nx.weakly_connected_components(reference(graph)), key=min)
    assert groups_of(finished(components.weak_components(graph))) == expected


@pytest.mark.parametrize("items_max", [0, components.SCIPY_ITEMS_MAX])
def test_strong_components(graph, monkeypatch, items_max):
    monkeypatch.setattr(components, "SCIPY_ITEMS_MAX", items_max)
    expected = sorted(nx.strongly_connected_components(reference(graph)), key=min)
    assert groups_of(finished(strong(graph))) == expected


@pytest.mark.parametrize("degree_max", [None, 5])
def test_triangle_counts(graph, degree_max):
    theirs = reference(graph, nx.Graph)
    theirs.remove_edges_from(list(nx.selfloop_edges(theirs)))
    hubs = [node for node, degree in theirs.degree if degree_max and degree > degree_max]
    theirs.remove_nodes_from(hubs)
    expected = in_order(nx.triangles(theirs) | dict.fromkeys(hubs, -1))
    assert finished(triangles.triangle_counts(graph, degree_max)).tolist() == expected


@pytest.mark.parametrize("kind", [nx.DiGraph, nx.Graph])
def test_betweenness(graph, kind):
    theirs = reference(graph, kind)
    expected = nx.betweenness_centrality(theirs, normalized=False, weight="weight")
    ours, times = (graph, 1) if kind is nx.DiGraph else (graph.undirected(), 2)
    scores = finished(betweenness.betweenness(ours, np.arange(graph.nodes)))
    assert scores / times == pytest.approx(in_order(expected))


def test_betweenness_survives_weights_that_rounding_would_absorb():
    ends = np.array([[0, 1, 2, 2], [1, 2, 1, 3]], np.int32)
    graph = EdgeList(4, *ends, np.array([1e30, 1, 1, 1]))
    assert finished(betweenness.betweenness(graph, np.arange(4))).tolist() == [0, 2, 2, 0]


def test_betweenness_refuses_more_paths_than_a_float_counts():
    diamond = np.array([[0, 0, 1, 2], [1, 2, 3, 3]])
    ends = np.concatenate([diamond + 3 * it for it in range(1_100)], axis=1).astype(np.int32)
    with pytest.raises(betweenness.TooManyPaths):
        finished(betweenness.betweenness(EdgeList(3_301, *ends), np.arange(1)))


def test_dijkstra(graph):
    source = int(graph.sources[0])
    if graph.weights is not None:
        graph = graph._replace(weights=graph.weights - 0.25)
    tree = finished(cheapest(graph, np.arange(graph.edges), source))
    expected = nx.single_source_dijkstra_path_length(reference(graph), source)
    assert {it: tree.costs[it] for it in tree.reached.tolist()} == expected
    assert tree.costs[tree.reached].tolist() == sorted(expected.values())
    for node in expected.keys() - {source}:
        edge, parent = tree.edges[node], tree.parents[node]
        assert (graph.sources[edge], graph.targets[edge]) == (parent, node)
        weight = 1 if graph.weights is None else graph.weights[edge]
        assert expected[parent] + weight == expected[node]


def test_louvain_reaches_the_modularity_of_networkx(graph):
    theirs = reference(graph, nx.MultiGraph)
    levels = finished(louvain.louvain(graph, 10, 10, 1e-7))
    reached = [nx.community.modularity(theirs, groups_of(it)) for it in levels]
    found = (nx.community.louvain_communities(theirs, seed=seed) for seed in range(3))
    assert reached == sorted(set(reached))
    assert reached[-1] > min(nx.community.modularity(theirs, it) for it in found) - 0.03


@pytest.mark.parametrize("resolution", [1.0, 2.5])
def test_leiden_finds_connected_communities_of_high_modularity(graph, resolution):
    theirs = reference(graph, nx.MultiGraph)
    communities = finished(leiden_levels(graph, resolution=resolution))[-1]
    groups = groups_of(communities)
    assert all(nx.is_connected(theirs.subgraph(group)) for group in groups)
    quality = partial(nx.community.modularity, theirs, resolution=resolution)
    assert louvain.modularity(graph, communities, resolution) == pytest.approx(quality(groups))
    found = (
        nx.community.louvain_communities(theirs, "weight", resolution, seed=seed)
        for seed in range(3)
    )
    assert quality(groups) > min(map(quality, found)) - 0.03


def test_degrees(graph):
    expected = dict(reference(graph).out_degree(weight="weight"))
    assert finished(degree.degrees(graph)).tolist() == in_order(expected)


def test_jaccard_similarity_is_that_of_networkx():
    theirs = nx.gnm_random_graph(30, 90, seed=2)
    graph = EdgeList(30, *np.array(theirs.edges, np.int32).T).undirected()
    pairs = finished(similarity.similar_pairs(graph, similarity.Comparison(per_node=30)))
    expected = nx.jaccard_coefficient(theirs, list(permutations(theirs, 2)))
    assert set(zip(*pairs[:3], strict=True)) == {pair for pair in expected if pair[2]}


@pytest.mark.parametrize("metric", similarity.METRICS)
@pytest.mark.parametrize(("cutoff", "per_node"), [(0.21, 3), (0, -2)])
def test_similarity_keeps_the_extreme_pairs_of_each_node(graph, metric, cutoff, per_node):
    kind = nx.DiGraph if graph.weights is None else nx.MultiDiGraph
    rows = nx.to_numpy_array(reference(graph, kind))
    nodes = [node for node, row in enumerate(rows) if 2 <= np.count_nonzero(row) <= 6]
    measure = {
        "JACCARD": lambda a, b: np.minimum(a, b).sum() / np.maximum(a, b).sum(),
        "OVERLAP": lambda a, b: np.minimum(a, b).sum() / min(a.sum(), b.sum()),
        "COSINE": lambda a, b: a @ b / np.linalg.norm(a) / np.linalg.norm(b),
    }[metric]
    expected = []
    for node in nodes:
        scores = [measure(rows[node], rows[other]) for other in nodes if other != node]
        scores = sorted((score for score in scores if score >= cutoff), reverse=per_node > 0)
        expected += scores[: abs(per_node)]
    comparison = similarity.Comparison(metric, cutoff, 2, 6, per_node)
    pairs = finished(similarity.similar_pairs(graph, comparison))
    assert (pairs.similarities.tolist(), pairs.compared) == (pytest.approx(expected), len(nodes))
    best = finished(similarity.similar_pairs(graph, comparison._replace(overall=4)))
    assert best.similarities.tolist() == pytest.approx(sorted(expected, reverse=True)[:4])


def test_an_embedding_is_nearest_to_one_of_its_own_community():
    theirs = nx.planted_partition_graph(4, 20, 0.5, 0.01, seed=1)
    graph = EdgeList(len(theirs), *np.array(theirs.edges, np.int32).T).undirected()
    vectors = finished(fastrp.fastrp(graph, fastrp.Embedding(64, [0, 1, 1])))
    distances = np.linalg.norm(vectors[:, None] - vectors, axis=2) + 9 * np.eye(80)
    assert (distances.argmin(axis=1) // 20 == np.arange(80) // 20).all()


def test_louvain_and_leiden_find_planted_communities():
    theirs = nx.planted_partition_graph(8, 40, 0.4, 0.01, seed=1)
    graph = EdgeList(len(theirs), *np.array(theirs.edges, np.int32).T)
    levels = finished(louvain.louvain(graph, 10, 10, 1e-4))
    assert groups_of(levels[-1]) == theirs.graph["partition"]
    assert groups_of(finished(leiden_levels(graph))[-1]) == theirs.graph["partition"]


@pytest.mark.parametrize("name", ALGORITHMS)
def test_the_order_of_the_edges_changes_no_bit_of_a_result(name):
    random, (start, _) = np.random.default_rng(0), ALGORITHMS[name]
    columns = [*random.integers(0, 12, (2, 300), np.int32), random.random(300)]
    order = random.permutation(300)
    graphs = EdgeList(14, *columns), EdgeList(14, *(it[order] for it in columns))
    assert np.array_equal(*(finished(start(it)) for it in graphs))


@pytest.mark.parametrize("name", ALGORITHMS)
@pytest.mark.parametrize(("nodes", "weights"), [(0, []), (3, []), (3, [0.0]), (3, [5e-324])])
def test_graphs_without_edges_or_weight_have_finite_results(name, nodes, weights):
    ends = (np.full(len(weights), it, np.int32) for it in (0, 1))
    result = np.array(finished(ALGORITHMS[name][0](EdgeList(nodes, *ends, np.array(weights)))))
    assert result.shape[-1] == nodes
    assert np.isfinite(result).all()


@pytest.mark.parametrize(
    "name",
    [
        pytest.param(
            name, marks=[pytest.mark.full] * (name in ("eigenvector", "labels", "clustering"))
        )
        for name in (*ALGORITHMS, "dijkstra", "similarity")
    ],
)
@pytest.mark.parametrize("is_weighted", [False, True])
@pytest.mark.parametrize(("nodes", "edges"), [(300, 30_000), (15_000, 15_000)])
def test_an_algorithm_allocates_no_more_than_it_declares(name, is_weighted, nodes, edges):
    random, ids = np.random.default_rng(0), np.arange(edges)
    start, size_of = {
        **ALGORITHMS,
        "dijkstra": (lambda it: cheapest(it, ids, 0), dijkstra.dijkstra_bytes),
        "closeness": (
            lambda it: first_steps(closeness.closeness(it), 60),
            closeness.closeness_bytes,
        ),
        "similarity": (
            lambda it: similarity.similar_pairs(it, similarity.Comparison()),
            lambda it: similarity.similar_pairs_bytes(it, it.nodes, it.nodes, 10),
        ),
    }[name]
    ends = random.integers(0, nodes, (2, edges), np.int32)
    graph = EdgeList(nodes, *ends, random.random(edges) if is_weighted else None)
    finished(start(graph.where(ids < 5)._replace(nodes=nodes)))  # imports allocate too
    tracemalloc.start()
    try:
        finished(start(graph))
        assert tracemalloc.get_traced_memory()[1] <= size_of(graph)
    finally:
        tracemalloc.stop()


async def test_steps_run_in_a_thread_and_end_with_their_task():
    threads = []

    def endless():
        for _ in count():
            threads.append(threading.current_thread())
            yield 1_000

    def marker():
        yield 1
        return len(threads)

    task = asyncio.create_task(run_steps(endless()))
    while not await run_steps(marker()):
        pass
    task.cancel()
    await asyncio.wait([task])
    assert await run_steps(marker()) == await run_steps(marker())
    assert threading.current_thread() not in threads
