"""The job of ``gds.knn``: its options, and the measure that each node property gets."""

from collections.abc import Mapping
from typing import Final

import numpy as np

from cluster_core.algorithms.graph import EdgeList
from cluster_core.algorithms.knn import (
    NO_NEIGHBOURS,
    Neighbours,
    Scope,
    Search,
    knn,
    knn_bytes,
    neighbours_bytes,
)
from cluster_core.algorithms.property_similarity import Measure, Multisets, Numbers, Vectors
from cluster_core.algorithms.steps import Steps, array_work
from cluster_core.columns.primitives.arrays import Array
from cluster_core.columns.primitives.similarity import EUCLIDEAN
from cluster_core.cypher.errors import argument_error, type_error
from cluster_core.cypher.procedures.algo.jobs import Input, Job
from cluster_core.cypher.procedures.algo.options import FILTERS, Options
from cluster_core.cypher.procedures.algo.subgraph import Shape
from cluster_core.cypher.values import Kind
from cluster_core.search.vector_graph import Graph, GraphOptions

__all__ = ["INDEX", "knn_job"]

INDEX: Final = GraphOptions(EUCLIDEAN, is_quantized=False, m=16, ef_construction=100)
_DEFAULT: Final = "DEFAULT"
_OF_NUMBERS: Final = {"i": "LONG_PROPERTY_METRIC", "f": "DOUBLE_PROPERTY_METRIC"}
_LISTED: Final = (*Vectors.METRICS, *Multisets.METRICS)
_MISSED: Final = 0.03
"""The share of its neighbours that the sample may miss at the default ``sampleRate``."""
_MULTISET_ITEM_BYTES: Final = 112


def knn_job(options: Options, *, is_filtered: bool = False) -> Job:
    """The options that tune NN-Descent, which GDS runs, are only checked.

    GDS *seeds* a node's neighbours with arbitrary targets, so that it gets ``topK`` even below the
    cutoff. Here the best targets are known, so seeding only lifts the cutoff.
    """
    filters = options.filters() if is_filtered else {}
    is_seeded = is_filtered and options.flag("seedTargetNodes") and FILTERS[1] in filters
    cutoff = options.fraction("similarityCutoff", 0.0)
    metrics = options.used["nodeProperties"] = _metrics(options)
    if not (rate := options.fraction("sampleRate", 0.5)):
        raise argument_error("the option `sampleRate` must be above 0")
    search = Search(
        options.count("topK", 10),
        0.0 if is_seeded else cutoff,
        1 - _MISSED ** (2 * rate),
        options.value("randomSeed", Kind.INTEGER, 0),
        lambda dimensions: Graph(dimensions, INDEX),
    )
    options.fraction("deltaThreshold", 0.001)
    options.fraction("perturbationRate", 0.0)
    options.count("maxIterations", 100)
    options.count("randomJoins", 10, 0)
    options.choice("initialSampler", ("UNIFORM", "RANDOMWALK"))

    def steps(given: Input) -> Steps[Neighbours]:
        measures, nodes = [], given.graph.nodes
        rows, scope = _targets_first(given)
        yield array_work(nodes)
        for name in list(metrics):
            values, is_missing = given.subgraph.column(name, rows)
            metrics[name] = _metric_for(name, values, metrics[name])
            if len(values):
                measures.append(_measure(name, values, is_missing, metrics[name], scope.targets))
            yield array_work(values.size)
        if nodes < 2:
            return NO_NEIGHBOURS
        found = yield from knn(measures, nodes if rows is None else len(rows), search, scope)
        if rows is None:
            return found
        return found._replace(
            firsts=rows[found.firsts], seconds=rows[found.seconds], compared=nodes
        )

    def column_bytes(nodes: int, shapes: Mapping[str, Shape]) -> int:
        used = {name: shapes.get(name, Shape()) for name in metrics}
        size = sum(_node_bytes(shape, metrics[name]) for name, shape in used.items())
        return nodes * size + knn_bytes(nodes, search.per_node, [it.width for it in used.values()])

    def pair_bytes(_: EdgeList, sources: int, targets: int) -> int:
        return neighbours_bytes(sources, targets, search.per_node)

    return Job(
        lambda _: 0, steps, column_bytes=column_bytes, filters=filters, pair_bytes=pair_bytes
    )


def _targets_first(given: Input) -> tuple[Array | None, Scope]:
    """Renumber the nodes that pass a filter. Return their former indexes, or None if all remain."""
    everyone = np.arange(given.graph.nodes, dtype=np.int32)
    sources = everyone if given.sources is None else given.sources
    if given.sources is None and given.targets is None:
        return None, Scope(sources, len(everyone))
    targets = everyone if given.targets is None else given.targets
    others = sources[np.isin(sources, targets, invert=True, kind="table")]
    rows = np.concatenate([targets, others]).astype(np.int32)
    numbers = np.empty_like(everyone)
    numbers[rows] = everyone[: len(rows)]
    return rows, Scope(numbers[sources], len(targets))


def _metrics(options: Options) -> dict[str, str]:
    """Read ``nodeProperties``: a name, a map from names to metrics, or a list of both."""
    given = options.required("nodeProperties", Kind.STRING | Kind.MAP | Kind.LIST)
    metrics: dict[str, str] = {}
    for item in given if type(given) is list else [given]:
        entries = {item: _DEFAULT} if type(item) is str else item
        if type(entries) is not dict or not {str}.issuperset(map(type, entries.values())):
            raise type_error("the option `nodeProperties` takes names, or maps to metrics' names")
        metrics |= {name: metric.upper() for name, metric in entries.items()}
    if not metrics:
        raise argument_error("the option `nodeProperties` needs at least one property")
    if not {*_LISTED, *_OF_NUMBERS.values(), _DEFAULT}.issuperset(metrics.values()):
        raise argument_error(f"the metrics of `nodeProperties` are {', '.join(_LISTED)}")
    return metrics


def _metric_for(name: str, values: Array, metric: str) -> str:
    """As in GDS, a number has its own metric, whichever is named."""
    if values.ndim == 1:
        return _OF_NUMBERS[values.dtype.kind]
    is_float = values.dtype.kind == "f"
    suitable: tuple[str, ...] = Vectors.METRICS if is_float else Multisets.METRICS
    if metric not in (*suitable, _DEFAULT):
        raise argument_error(
            f"the property `{name}` has lists of {'floats' if is_float else 'integers'}, "
            f"whose metrics are {', '.join(suitable)}, not {metric}"
        )
    return suitable[0] if metric == _DEFAULT else metric


def _measure(name: str, values: Array, is_missing: Array, metric: str, targets: int) -> Measure:
    """A projection cannot tell an empty list of integers from a missing one, so both score 0."""
    if values.ndim == 1:
        return Numbers(values, is_missing, targets)
    if metric in Multisets.METRICS:
        return Multisets(values, is_missing, metric, targets)
    if is_missing[:, 0].any():
        raise argument_error(
            f"a node lacks the property `{name}`: project a default, or use `nodeLabels`"
        )
    if (is_missing != is_missing[0]).any():
        raise argument_error(f"the lists in the property `{name}` differ in length, or have NaN")
    return Vectors(values[:, : np.count_nonzero(~is_missing[0])], metric, targets)


def _node_bytes(shape: Shape, metric: str) -> int:
    """Bound a node's share of a selected column, of its measure, and of an index."""
    if not shape.is_float:
        return 32 + _MULTISET_ITEM_BYTES * shape.width
    copies = 2 if metric == "PEARSON" else 1
    return 32 + (2 + 8 * copies) * shape.width + Graph(shape.width, INDEX).node_bytes
