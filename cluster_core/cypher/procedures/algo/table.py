"""The table of algorithms, from which the ``algo.*`` and the ``gds.*`` procedures are generated.

To add one, write a function that checks its options and returns a job, and add a row.
"""

from collections.abc import Callable
from functools import partial
from typing import Final

import numpy as np

from cluster_core.algorithms import components
from cluster_core.algorithms.all_pairs import all_pairs, all_pairs_bytes
from cluster_core.algorithms.betweenness import TooManyPaths, betweenness, betweenness_bytes
from cluster_core.algorithms.closeness import closeness, closeness_bytes
from cluster_core.algorithms.cores import core_numbers, core_numbers_bytes
from cluster_core.algorithms.degree import degrees, degrees_bytes
from cluster_core.algorithms.dijkstra import PathTree, dijkstra, dijkstra_bytes, dijkstra_layout
from cluster_core.algorithms.eigenvector import eigenvector, eigenvector_layout
from cluster_core.algorithms.fastrp import Embedding, fastrp, fastrp_bytes, features_bytes
from cluster_core.algorithms.graph import WEIGHT_MAX, EdgeList, Incoming, shuffled
from cluster_core.algorithms.label_propagation import label_propagation, label_propagation_bytes
from cluster_core.algorithms.leiden import leiden, leiden_bytes
from cluster_core.algorithms.louvain import louvain, louvain_bytes, modularity
from cluster_core.algorithms.pagerank import Ranking, pagerank, pagerank_bytes, pagerank_layout
from cluster_core.algorithms.seeds import SEED_BYTES, inherited_ids, initial_groups, initial_labels
from cluster_core.algorithms.similarity import (
    METRICS,
    Comparison,
    similar_pairs,
    similar_pairs_bytes,
)
from cluster_core.algorithms.steps import Steps
from cluster_core.algorithms.traversal import breadth_first, breadth_first_bytes
from cluster_core.algorithms.triangles import (
    clustering_coefficients,
    triangle_counts,
    triangle_counts_bytes,
    triangle_pages,
)
from cluster_core.columns.primitives.arrays import Array, gather
from cluster_core.cypher.errors import argument_error
from cluster_core.cypher.procedures.algo.jobs import (
    EDGE_BYTES,
    Algorithm,
    Input,
    Job,
    NodeValues,
    distribution,
)
from cluster_core.cypher.procedures.algo.knn import knn_job
from cluster_core.cypher.procedures.algo.options import FILTERS, ORIENTATIONS, Options
from cluster_core.cypher.procedures.algo.subgraph import Subgraph
from cluster_core.cypher.procedures.arguments import strings
from cluster_core.cypher.values import Datum, Kind

__all__ = [
    "ALL_PAIRS",
    "BFS",
    "BY_NODE",
    "DIJKSTRA",
    "FILTERED_KNN",
    "FILTERED_NODE_SIMILARITY",
    "KNN",
    "NODE_SIMILARITY",
    "TRIANGLES",
]

_NODE_OR_ID: Final = Kind.NODE | Kind.INTEGER | Kind.STRING
_FACTOR_MAX: Final = 1e6
_ITERATIONS_MAX: Final = 1_000
_DIMENSION_MAX: Final = 1 << 16
_SIMILAR_NODES: Final = 10
_UP_TO_1: Final = float(np.nextafter(1, 2))

# Centrality.


def _scores(scores: Array, **more: Datum) -> NodeValues:
    return NodeValues([scores], lambda: {"centralityDistribution": distribution(scores), **more})


def _ranking(
    options: Options,
    rank: Callable[..., Steps[Ranking]],
    layout_of: Callable[[EdgeList], Steps[Incoming]],
) -> Job:
    """The job of a power iteration. ``rank`` takes the layout, the limits and the sources."""
    scaler = options.scaler()
    setup = int(options.is_gds)  # GDS counts the initialization as an iteration
    limits = options.count("maxIterations", 20) - setup, options.number("tolerance", 1e-7)
    orientation = options.choice("orientation", ORIENTATIONS)
    sources = options.value("sourceNodes", Kind.LIST | _NODE_OR_ID, [])

    def steps(given: Input) -> Steps[NodeValues]:
        layout = yield from given.subgraph.layout((layout_of, orientation), layout_of(given.graph))
        ranking = yield from rank(layout, *limits, given.nodes.get("sourceNodes"))
        scores, _ = scaler.scale(ranking.scores)
        iterations = setup + ranking.iterations
        return _scores(scores, ranIterations=iterations, didConverge=ranking.has_converged)

    return Job(
        pagerank_bytes, steps, orientation, {} if sources == [] else {"sourceNodes": sources}
    )


def _page_rank(options: Options) -> Job:
    damping = options.number("dampingFactor", 0.85, 1)

    def rank(layout: Incoming, *rest: Datum) -> Steps[Ranking]:
        return pagerank(layout, damping, *rest, is_tolerance_local=options.is_gds)

    return _ranking(options, rank, pagerank_layout)


def _eigenvector(options: Options) -> Job:
    rank = partial(eigenvector, does_shift_fade=options.is_gds)
    return _ranking(options, rank, eigenvector_layout)


def _closeness(options: Options) -> Job:
    is_scaled = options.flag("useWassermanFaust")

    def steps(given: Input) -> Steps[NodeValues]:
        return _scores((yield from closeness(given.graph, is_scaled=is_scaled)))

    return Job(closeness_bytes, steps, options.choice("orientation", ORIENTATIONS))


def _betweenness(options: Options) -> Job:
    size, seed = options.count("samplingSize", None), options.value("samplingSeed", Kind.INTEGER, 0)
    orientation = options.choice("orientation", ORIENTATIONS)

    def steps(given: Input) -> Steps[NodeValues]:
        graph = given.graph
        if graph.weights is not None and not graph.weights.all():
            raise argument_error("betweenness needs weights above 0")
        sources = np.sort(shuffled(graph.nodes, seed)[:size])
        try:
            found = yield from betweenness(graph, sources, simple=not options.is_gds)
        except TooManyPaths:
            raise argument_error("two nodes have too many shortest paths to count them") from None
        is_undirected = orientation == "UNDIRECTED" or given.subgraph.is_symmetric
        return _scores(found / 2 if is_undirected else found)

    return Job(betweenness_bytes, steps, orientation)


def _degree(options: Options) -> Job:
    def steps(given: Input) -> Steps[NodeValues]:
        return _scores((yield from degrees(given.graph)))

    return Job(degrees_bytes, steps, options.choice("orientation", ORIENTATIONS))


# Communities.


class _Groups:
    """The options and the result that components and communities share."""

    def __init__(self, options: Options, noun: str, *, has_levels: bool = False) -> None:
        self._noun = noun
        self._is_consecutive = options.flag("consecutiveIds")
        self._size_min = options.count(f"min{noun.title()}Size", 1)
        self._with_levels = has_levels and options.flag("includeIntermediateCommunities")
        self._seed = options.given.get("seedProperty") and options.value(
            "seedProperty", Kind.STRING
        )
        if self._seed and self._is_consecutive:
            raise argument_error("use `seedProperty` or `consecutiveIds`, not both")

    def seed_bytes(self, subgraph: Subgraph) -> int:
        return SEED_BYTES * subgraph.graph.nodes if self._seed else 0

    def initial(self, given: Input) -> Array | None:
        return initial_groups(given.subgraph.seeds(self._seed)) if self._seed else None

    def of_components(self, given: Input, groups: Array) -> NodeValues:
        ids = self._ids(given, groups)
        return NodeValues([ids], partial(self._sizes, groups), self._large_enough(groups))

    def labels(self, given: Input) -> tuple[Array | None, Array]:
        """Return the ids of the labels if there are seeds, and the first label of each node."""
        if self._seed:
            return initial_labels(given.subgraph.seeds(self._seed))
        return None, np.arange(given.graph.nodes)

    def of_labels(
        self, given: Input, labels: Array, ids: Array | None, **more: Datum
    ) -> NodeValues:
        groups = components.lowest_members(labels)
        column = self._ids(given, groups) if ids is None else ids.take(labels)
        return NodeValues([column], lambda: self._sizes(groups) | more, self._large_enough(groups))

    def of_levels(
        self, given: Input, levels: list[Array], resolution: float = 1.0, **more: Datum
    ) -> NodeValues:
        ids = [self._ids(given, level) for level in levels]

        def summary() -> dict[str, Datum]:
            reached = [modularity(given.graph, level, resolution) for level in levels]
            progress = {"modularity": reached[-1], "modularities": reached}
            return self._sizes(levels[-1]) | progress | {"ranLevels": len(levels), **more}

        columns = [ids[-1], np.stack(ids, axis=1) if self._with_levels else None]
        return NodeValues(columns, summary, self._large_enough(levels[-1]))

    def _ids(self, given: Input, groups: Array) -> Array:
        """Rename groups, which are named after their lowest members, as the options ask."""
        if self._seed:
            return inherited_ids(groups, given.subgraph.seeds(self._seed))
        if not self._is_consecutive:
            return groups
        return gather((groups == np.arange(len(groups))).cumsum() - 1, groups)

    def _large_enough(self, groups: Array) -> Array | None:
        return None if self._size_min == 1 else np.bincount(groups).take(groups) >= self._size_min

    def _sizes(self, groups: Array) -> dict[str, Datum]:
        sizes = (counts := np.bincount(groups))[counts > 0]
        return {f"{self._noun}Count": len(sizes), f"{self._noun}Distribution": distribution(sizes)}


def _wcc(options: Options) -> Job:
    threshold, groups = options.number("threshold", None), _Groups(options, "component")

    def size_bytes(graph: EdgeList) -> int:
        filtered = 0 if threshold is None else (1 + EDGE_BYTES) * graph.edges
        return components.weak_components_bytes(graph) + filtered

    def steps(given: Input) -> Steps[NodeValues]:
        whole = given.graph
        graph = whole if threshold is None else whole.where(whole.weights > threshold)
        return groups.of_components(given, (yield from components.weak_components(graph)))

    return Job(size_bytes, steps, feature_bytes=groups.seed_bytes)


def _scc(options: Options) -> Job:
    groups = _Groups(options, "component")

    def steps(given: Input) -> Steps[NodeValues]:
        build = components.strong_components_layout(given.graph)
        layout = yield from given.subgraph.layout(components.strong_components, build)
        return groups.of_components(given, (yield from components.strong_components(layout)))

    return Job(components.strong_components_bytes, steps)


def _louvain(options: Options) -> Job:
    levels_max, groups = (
        options.count("maxLevels", 10),
        _Groups(options, "community", has_levels=True),
    )
    limits = options.count("maxIterations", 10), options.number("tolerance", 1e-4)

    def steps(given: Input) -> Steps[NodeValues]:
        levels = yield from louvain(given.graph, levels_max, *limits, groups.initial(given))
        return groups.of_levels(given, levels)

    return Job(
        partial(louvain_bytes, levels_max=levels_max), steps, feature_bytes=groups.seed_bytes
    )


def _leiden(options: Options) -> Job:
    levels_max, groups = (
        options.count("maxLevels", 10),
        _Groups(options, "community", has_levels=True),
    )
    tolerance, gamma = options.number("tolerance", 1e-4), options.number("gamma", 1.0, _FACTOR_MAX)
    theta, seed = options.number("theta", 0.01), options.value("randomSeed", Kind.INTEGER, 0)

    def steps(given: Input) -> Steps[NodeValues]:
        graph = given.graph
        theta_of_edges = 2 * theta if given.subgraph.is_symmetric else theta
        levels, is_done = yield from leiden(
            graph, levels_max, tolerance, gamma, theta_of_edges, seed, groups.initial(given)
        )
        return groups.of_levels(given, levels, gamma, didConverge=is_done, nodeCount=graph.nodes)

    return Job(partial(leiden_bytes, levels_max=levels_max), steps, feature_bytes=groups.seed_bytes)


def _node_numbers(given: Input, name: str | None, least: int) -> Array | None:
    """Return the values of a node property, if one is named."""
    if not name:
        return None
    values = given.subgraph.features([name])
    if values.shape[1] != 1 or not ((values >= least) & (values <= WEIGHT_MAX)).all():
        raise argument_error(
            f"the property `{name}` must be a number from {least} to {WEIGHT_MAX:g}"
        )
    return values[:, 0]


def _label_propagation(options: Options) -> Job:
    iterations_max, groups = options.count("maxIterations", 10), _Groups(options, "community")
    weight = options.value("nodeWeightProperty", Kind.STRING)

    def steps(given: Input) -> Steps[NodeValues]:
        (ids, initial), weights = groups.labels(given), _node_numbers(given, weight, 0)
        labels, ran, is_done = yield from label_propagation(
            given.graph, initial, iterations_max, weights
        )
        return groups.of_labels(given, labels, ids, ranIterations=ran, didConverge=is_done)

    orientation = options.choice("orientation", ORIENTATIONS)
    return Job(label_propagation_bytes, steps, orientation, feature_bytes=groups.seed_bytes)


def _k_core(options: Options) -> Job:
    def steps(given: Input) -> Steps[NodeValues]:
        cores = yield from core_numbers(given.graph, is_symmetric=given.subgraph.is_symmetric)
        return NodeValues([cores], lambda: {"degeneracy": int(cores.max(initial=0))})

    return Job(core_numbers_bytes, steps)


def _clustering(options: Options) -> Job:
    known = options.value("triangleCountProperty", Kind.STRING)

    def steps(given: Input) -> Steps[NodeValues]:
        shares = yield from clustering_coefficients(given.graph, _node_numbers(given, known, -1))
        mean = float(shares.sum()) / max(len(shares), 1)
        return NodeValues(
            [shares], lambda: {"averageClusteringCoefficient": mean, "nodeCount": len(shares)}
        )

    return Job(triangle_counts_bytes, steps)


def _triangle_count(options: Options) -> Job:
    degree_max = options.count("maxDegree", None)

    def steps(given: Input) -> Steps[NodeValues]:
        counts = yield from triangle_counts(given.graph, degree_max)
        total = int(counts[counts > 0].sum()) // 3
        return NodeValues(
            [counts], lambda: {"globalTriangleCount": total, "nodeCount": len(counts)}
        )

    return Job(triangle_counts_bytes, steps)


def _triangles(options: Options) -> Job:
    degree_max = options.count("maxDegree", None)
    return Job(triangle_counts_bytes, lambda given: triangle_pages(given.graph, degree_max))


# Similarity and embeddings.


def _rank_limit(options: Options, suffix: str, default: int) -> int:
    """Return ``top…``, or the negated ``bottom…``. Clients send both, one with its default."""
    least = min(default, 1)
    top, bottom = (options.count(f"{end}{suffix}", default, least) for end in ("top", "bottom"))
    if default not in (top, bottom):
        raise argument_error(f"use `top{suffix}` or `bottom{suffix}`, not both")
    return int(top if bottom == default else -bottom)


def _node_similarity(options: Options, *, is_filtered: bool = False) -> Job:
    comparison = Comparison(
        options.choice("similarityMetric", METRICS),
        options.number("similarityCutoff", 1e-42, _UP_TO_1),
        options.count("degreeCutoff", 1),
        options.count("upperDegreeCutoff", (1 << 31) - 1),
        _rank_limit(options, "K", _SIMILAR_NODES),
        _rank_limit(options, "N", 0),
    )
    if options.value("useComponents", Kind.BOOLEAN, False) and not comparison.cutoff:
        raise argument_error("the option `useComponents` needs a `similarityCutoff` above 0")
    return Job(
        lambda _: 0,
        lambda given: similar_pairs(given.graph, comparison, given.sources, given.targets),
        options.choice("orientation", ORIENTATIONS),
        filters=options.filters() if is_filtered else {},
        pair_bytes=partial(similar_pairs_bytes, per_node=comparison.per_node),
    )


def _fast_rp(options: Options) -> Job:
    dimension = options.required("embeddingDimension", Kind.INTEGER)
    if not 1 <= dimension <= _DIMENSION_MAX:
        raise argument_error(f"the option `embeddingDimension` must be from 1 to {_DIMENSION_MAX}")
    weights = options.value("iterationWeights", Kind.LIST, [0.0, 1.0, 1.0])
    if len(weights) > _ITERATIONS_MAX or not all(
        type(weight) in (int, float) and abs(weight) < _FACTOR_MAX for weight in weights
    ):
        bounds = f"at most {_ITERATIONS_MAX} numbers, each within ±{_FACTOR_MAX:g}"
        raise argument_error(f"the option `iterationWeights` takes {bounds}")
    features = strings(options.value("featureProperties", Kind.LIST, []), "featureProperties")
    if (ratio := options.number("propertyRatio", 0.0, _UP_TO_1)) and not features:
        raise argument_error("the option `propertyRatio` needs `featureProperties`")
    embedding = Embedding(
        dimension,
        weights,
        options.number("nodeSelfInfluence", 0.0, _FACTOR_MAX),
        options.number("normalizationStrength", 0.0, 10, -10),
        int(dimension * ratio),
        options.value("randomSeed", Kind.INTEGER, 0),
    )

    def steps(given: Input) -> Steps[NodeValues]:
        values = given.subgraph.features(features) if features else None
        vectors = yield from fastrp(given.graph, embedding, values)
        return NodeValues([vectors], lambda: {"nodeCount": len(vectors)})

    def feature_bytes(subgraph: Subgraph) -> int:
        width = subgraph.features(features, slice(0)).shape[1] if features else 0
        return features_bytes(subgraph.graph, embedding, width)

    orientation = options.choice("orientation", ORIENTATIONS)
    return Job(partial(fastrp_bytes, dimension=dimension), steps, orientation, {}, feature_bytes)


# Paths.


def _dijkstra(options: Options) -> Job:
    orientation = options.choice("orientation", ORIENTATIONS)
    nodes = {"sourceNode": options.required("sourceNode", _NODE_OR_ID)}
    named = [name for name in ("targetNode", "targetNodes") if name in options.given]
    if len(named) > 1:
        raise argument_error("use `targetNode` or `targetNodes`, not both")
    nodes |= {name: options.value(name, Kind.LIST | _NODE_OR_ID) for name in named}

    def steps(given: Input) -> Steps[PathTree]:
        build = dijkstra_layout(given.graph, given.subgraph.relationship_words)
        layout = yield from given.subgraph.layout((dijkstra, orientation), build)
        targets = given.nodes[named[0]] if named else None
        return (yield from dijkstra(layout, int(given.nodes["sourceNode"][0]), targets))

    return Job(dijkstra_bytes, steps, orientation, nodes)


def _bfs(options: Options) -> Job:
    depth_max = options.count("maxDepth", -1, -1)
    nodes = {
        "sourceNode": options.required("sourceNode", _NODE_OR_ID),
        "targetNodes": options.value("targetNodes", Kind.LIST | _NODE_OR_ID, []),
    }

    def steps(given: Input) -> Steps[Array]:
        source = int(given.nodes["sourceNode"][0])
        return breadth_first(given.graph, source, given.nodes["targetNodes"], depth_max)

    return Job(breadth_first_bytes, steps, nodes=nodes)


_I, _F, _B, _L, _M = Kind.INTEGER, Kind.FLOAT, Kind.BOOLEAN, Kind.LIST, Kind.MAP
_WEIGHTED: Final = ("relationshipWeightProperty", "defaultWeight")
_DIRECTED: Final = (*_WEIGHTED, "orientation")
_SCORE: Final = {"score": _F}
_CENTRALITY: Final = {"centralityDistribution": _M}
_PROGRESS: Final = {"ranIterations": _I, "didConverge": _B}
_RANKING_OPTIONS: Final = (*_DIRECTED, "maxIterations", "tolerance", "sourceNodes", "scaler")
_COMPONENT: Final = {"componentId": _I}
_COMPONENTS: Final = {"componentCount": _I, "componentDistribution": _M}
_COMPONENT_OPTIONS: Final = ("consecutiveIds", "minComponentSize")
_COMMUNITY: Final = {"communityId": _I, "intermediateCommunityIds": _L}
_COMMUNITIES: Final = {
    "modularity": _F,
    "modularities": _L,
    "ranLevels": _I,
    "communityCount": _I,
    "communityDistribution": _M,
}
_COMMUNITY_OPTIONS: Final = (
    *(*_WEIGHTED, "maxLevels", "tolerance", "seedProperty"),
    *("includeIntermediateCommunities", "consecutiveIds", "minCommunitySize"),
)

BY_NODE: Final = (
    Algorithm(
        "pageRank",
        "The PageRank of each node.",
        _page_rank,
        (*_RANKING_OPTIONS, "dampingFactor"),
        _SCORE,
        _PROGRESS | _CENTRALITY,
    ),
    Algorithm(
        "eigenvector",
        "The eigenvector centrality of each node.",
        _eigenvector,
        _RANKING_OPTIONS,
        _SCORE,
        _PROGRESS | _CENTRALITY,
    ),
    Algorithm(
        "closeness",
        "The closeness centrality of each node.",
        _closeness,
        ("orientation", "useWassermanFaust"),
        _SCORE,
        _CENTRALITY,
    ),
    Algorithm(
        "betweenness",
        "The betweenness centrality of each node.",
        _betweenness,
        (*_DIRECTED, "samplingSize", "samplingSeed"),
        _SCORE,
        _CENTRALITY,
    ),
    Algorithm("degree", "The degree of each node.", _degree, _DIRECTED, _SCORE, _CENTRALITY),
    Algorithm(
        "wcc",
        "The weakly connected component of each node.",
        _wcc,
        (*_WEIGHTED, "threshold", "seedProperty", *_COMPONENT_OPTIONS),
        _COMPONENT,
        _COMPONENTS,
    ),
    Algorithm(
        "scc",
        "The strongly connected component of each node.",
        _scc,
        _COMPONENT_OPTIONS,
        _COMPONENT,
        _COMPONENTS,
    ),
    Algorithm(
        "louvain",
        "The Louvain community of each node.",
        _louvain,
        (*_COMMUNITY_OPTIONS, "maxIterations"),
        _COMMUNITY,
        _COMMUNITIES,
    ),
    Algorithm(
        "leiden",
        "The Leiden community of each node.",
        _leiden,
        (*_COMMUNITY_OPTIONS, "gamma", "theta", "randomSeed"),
        _COMMUNITY,
        {**_COMMUNITIES, "didConverge": _B, "nodeCount": _I},
    ),
    Algorithm(
        "labelPropagation",
        "The community of each node by label propagation.",
        _label_propagation,
        (
            *(*_DIRECTED, "maxIterations", "nodeWeightProperty", "seedProperty"),
            *("consecutiveIds", "minCommunitySize"),
        ),
        {"communityId": _I},
        {**_PROGRESS, "communityCount": _I, "communityDistribution": _M},
    ),
    Algorithm(
        "kcore", "The core value of each node.", _k_core, (), {"coreValue": _I}, {"degeneracy": _I}
    ),
    Algorithm(
        "localClusteringCoefficient",
        "The local clustering coefficient of each node.",
        _clustering,
        ("triangleCountProperty",),
        {"localClusteringCoefficient": _F},
        {"averageClusteringCoefficient": _F, "nodeCount": _I},
    ),
    Algorithm(
        "triangleCount",
        "The triangles at each node.",
        _triangle_count,
        ("maxDegree",),
        {"triangleCount": _I},
        {"globalTriangleCount": _I, "nodeCount": _I},
    ),
    Algorithm(
        "fastRP",
        "The FastRP embedding of each node.",
        _fast_rp,
        (
            *(*_DIRECTED, "embeddingDimension", "iterationWeights", "nodeSelfInfluence"),
            *("normalizationStrength", "featureProperties", "propertyRatio", "randomSeed"),
        ),
        {"embedding": _L},
        {"nodeCount": _I},
    ),
)
NODE_SIMILARITY: Final = Algorithm(
    "nodeSimilarity",
    "The pairs of nodes with the most similar neighbours.",
    _node_similarity,
    (
        *(*_DIRECTED, "similarityMetric", "similarityCutoff", "degreeCutoff", "upperDegreeCutoff"),
        *("topK", "bottomK", "topN", "bottomN", "useComponents"),
    ),
    summary={"nodesCompared": _I, "similarityPairs": _I, "similarityDistribution": _M},
)
KNN: Final = Algorithm(
    "knn",
    "The pairs of nodes with the most similar properties.",
    knn_job,
    (
        *("nodeProperties", "topK", "similarityCutoff", "sampleRate", "randomSeed"),
        *("deltaThreshold", "maxIterations", "randomJoins", "initialSampler", "perturbationRate"),
    ),
    summary={**NODE_SIMILARITY.summary, **_PROGRESS, "nodePairsConsidered": _I},
)
FILTERED_NODE_SIMILARITY: Final = NODE_SIMILARITY._replace(
    name="nodeSimilarity.filtered",
    description="The targets whose neighbours are most similar to those of each source.",
    plan=partial(_node_similarity, is_filtered=True),
    options=(*NODE_SIMILARITY.options, *FILTERS),
)
FILTERED_KNN: Final = KNN._replace(
    name="knn.filtered",
    description="The targets whose properties are most similar to those of each source.",
    plan=partial(knn_job, is_filtered=True),
    options=(*KNN.options, *FILTERS, "seedTargetNodes"),
)
DIJKSTRA: Final = Algorithm(
    "dijkstra",
    "The cheapest paths from one node.",
    _dijkstra,
    (*_DIRECTED, "sourceNode", "targetNode", "targetNodes"),
)
ALL_PAIRS: Final = Algorithm(
    "allShortestPaths",
    "The distance from each node to each node that it reaches.",
    lambda _: Job(all_pairs_bytes, lambda given: all_pairs(given.graph)),
    _WEIGHTED,
)
BFS: Final = Algorithm(
    "bfs", "The nodes in breadth-first order.", _bfs, ("sourceNode", "targetNodes", "maxDepth")
)
TRIANGLES: Final = Algorithm(
    "triangles", "The corners of each triangle.", _triangles, ("maxDegree",)
)
