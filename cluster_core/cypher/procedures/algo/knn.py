"""The job of ``gds.knn``: its options, and the measure that each node property gets."""

from collections.abc import Mapping
from typing import Final

import numpy as np

from cluster_core.algorithms.knn import NO_NEIGHBOURS, Neighbours, Search, knn, knn_bytes
from cluster_core.algorithms.property_similarity import Measure, Multisets, Numbers, Vectors
from cluster_core.algorithms.steps import Steps, array_work
from cluster_core.columns.primitives.arrays import Array
from cluster_core.columns.primitives.similarity import EUCLIDEAN
from cluster_core.cypher.errors import argument_error, type_error
from cluster_core.cypher.procedures.algo.jobs import Input, Job
from cluster_core.cypher.procedures.algo.options import Options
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


def knn_job(options: Options) -> Job:
    """The options that tune NN-Descent, which GDS runs, are only checked."""
    metrics = options.used["nodeProperties"] = _metrics(options)
    if not (rate := options.fraction("sampleRate", 0.5)):
        raise argument_error("the option `sampleRate` must be above 0")
    search = Search(
        options.count("topK", 10),
        options.fraction("similarityCutoff", 0.0),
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
        for name in list(metrics):
            values, is_missing = given.subgraph.column(name)
            metrics[name] = _metric_for(name, values, metrics[name])
            if nodes:
                measures.append(_measure(name, values, is_missing, metrics[name]))
            yield array_work(values.size)
        return (yield from knn(measures, nodes, search)) if nodes > 1 else NO_NEIGHBOURS

    def column_bytes(nodes: int, shapes: Mapping[str, Shape]) -> int:
        used = {name: shapes.get(name, Shape()) for name in metrics}
        size = sum(_node_bytes(shape, metrics[name]) for name, shape in used.items())
        return nodes * size + knn_bytes(nodes, search.per_node, [it.width for it in used.values()])

    return Job(lambda _: 0, steps, column_bytes=column_bytes)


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


def _measure(name: str, values: Array, is_missing: Array, metric: str) -> Measure:
    """A projection cannot tell an empty list of integers from a missing one, so both score 0."""
    if values.ndim == 1:
        return Numbers(values, is_missing)
    if metric in Multisets.METRICS:
        return Multisets(values, is_missing, metric)
    if is_missing[:, 0].any():
        raise argument_error(
            f"a node lacks the property `{name}`: project a default, or use `nodeLabels`"
        )
    if (is_missing != is_missing[0]).any():
        raise argument_error(f"the lists in the property `{name}` differ in length")
    return Vectors(values[:, : np.count_nonzero(~is_missing[0])], metric)


def _node_bytes(shape: Shape, metric: str) -> int:
    """Bound a node's share of a selected column, of its measure, and of an index."""
    if not shape.is_float:
        return 32 + _MULTISET_ITEM_BYTES * shape.width
    copies = 2 if metric == "PEARSON" else 1
    return 32 + (2 + 8 * copies) * shape.width + Graph(shape.width, INDEX).node_bytes
