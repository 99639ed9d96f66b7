"""Jobs: an algorithm with checked options, the forms of its result, and how it is run."""

from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import Any, Final, NamedTuple

import numpy as np

from cluster_core.algorithms.graph import EdgeList
from cluster_core.algorithms.steps import Steps, array_work, run_steps
from cluster_core.columns.primitives.arrays import Array, compute
from cluster_core.cypher.procedures.algo.options import FILTERS, Options
from cluster_core.cypher.procedures.algo.subgraph import Shape, Subgraph
from cluster_core.cypher.procedures.signatures import Invocation
from cluster_core.cypher.values import Datum, Kind

__all__ = [
    "EDGE_BYTES",
    "Algorithm",
    "Input",
    "Job",
    "NodeValues",
    "Summary",
    "distribution",
    "page_rows",
    "run_job",
]

EDGE_BYTES: Final = 16
_PAGE_VALUES: Final = 32_000
_ROW_VALUES: Final = 32
"""A row costs about as much as so many items of a list."""
_PERCENTILES: Final = {
    **{f"p{percent}": percent for percent in (1, 5, 10, 25, 50, 75, 90, 95, 99, 100)},
    "p999": 99.9,
}

Summary = Callable[[], Mapping[str, Datum]]
"""Computes the statistics of a result, for the callers that report them."""


class NodeValues(NamedTuple):
    """A value for each node in each of ``columns``. A two-dimensional column holds lists."""

    columns: Sequence[Array | None]
    """None is a column of nulls."""
    summary: Summary
    shown: Array | None = None
    """A mask of the nodes that get a row."""


class Input(NamedTuple):
    subgraph: Subgraph
    graph: EdgeList
    """The subgraph's edges in the job's orientation."""
    nodes: Mapping[str, Array]
    """The indexes for :attr:`Job.nodes`."""
    sources: Array | None = None
    """The sorted indexes that pass the source filter, if there is one."""
    targets: Array | None = None


class Job(NamedTuple):
    size_bytes: Callable[[EdgeList], int]
    """Bounds the memory of ``steps``. It reads only the sizes of the graph, for estimates too."""
    steps: Callable[[Input], Steps[Any]]
    orientation: str = "NATURAL"
    nodes: Mapping[str, Datum] = {}
    """The options that name nodes."""
    feature_bytes: Callable[[Subgraph], int] | None = None
    """Bounds the further memory that depends on node properties."""
    column_bytes: Callable[[int, Mapping[str, Shape]], int] = lambda _nodes, _shapes: 0
    """The same from the number of nodes and the shapes of their properties, for estimates too."""
    filters: Mapping[str, Datum] = {}
    """The result of :meth:`Options.filters`."""
    pair_bytes: Callable[[EdgeList, int, int], int] = lambda _graph, _sources, _targets: 0
    """Bounds the further memory that depends on the numbers of sources and targets."""


class Algorithm(NamedTuple):
    """A row of ``table.py``. Most jobs return NodeValues."""

    name: str
    description: str
    plan: Callable[[Options], Job]
    """Checks the options, before any data is read."""
    options: Sequence[str]
    columns: Mapping[str, Kind] = {}
    """The names of :attr:`NodeValues.columns`."""
    summary: Mapping[str, Kind] = {}
    """The names in the result's summary."""


async def run_job(call: Invocation, job: Job, subgraph: Subgraph) -> Any:
    """Run a job, whose memory is counted before its first step and until the call ends."""
    nodes = {
        name: await subgraph.indexes_of(call, given, name) for name, given in job.nodes.items()
    }
    graph = await _oriented(call, subgraph, job.orientation)
    size = job.size_bytes(graph) + job.column_bytes(graph.nodes, subgraph.shapes())
    sides = [await _passing(call, subgraph, job.filters.get(name), name) for name in FILTERS]
    size += job.pair_bytes(graph, *(graph.nodes if side is None else len(side) for side in sides))
    call.keep(size + (job.feature_bytes(subgraph) if job.feature_bytes else 0))
    return await run_steps(job.steps(Input(subgraph, graph, nodes, *sides)))


async def _passing(call: Invocation, subgraph: Subgraph, given: Datum, name: str) -> Array | None:
    """Return the sorted indexes of the nodes that pass the filter ``name``, if it is given."""
    if given is None:
        return None
    if type(given) is str:
        return await compute(subgraph.graph.nodes, partial(subgraph.labelled, given))
    indexes = await subgraph.indexes_of(call, given, name)
    return await compute(len(indexes), lambda: np.unique(indexes))


async def _oriented(call: Invocation, subgraph: Subgraph, orientation: str) -> EdgeList:
    graph = subgraph.graph
    if orientation != "UNDIRECTED":
        return graph.reversed() if orientation == "REVERSE" else graph

    def undirected() -> Steps[EdgeList]:
        yield array_work(graph.edges)
        return graph.undirected()

    call.keep((1 if graph.weights is None else 2) * EDGE_BYTES * graph.edges)
    return await run_steps(subgraph.layout(orientation, undirected()))


def page_rows(columns: Sequence[Array | None]) -> int:
    """Return how many rows of ``columns`` to convert to Python objects at a time."""
    width = sum(column.shape[1] for column in columns if column is not None and column.ndim > 1)
    return max(_PAGE_VALUES // (_ROW_VALUES + int(width)), 1)


@np.errstate(invalid="ignore")
def distribution(values: Array) -> dict[str, Datum]:
    """Return the extremes, the mean and exact percentiles, or nothing if there are no values."""
    if not len(values):
        return {}
    percentiles = np.percentile(values, [*_PERCENTILES.values()], method="inverted_cdf")
    return {
        "min": values.min().item(),
        "max": values.max().item(),
        "mean": float(values.mean()),
        "stdDev": float(values.std()),
        **dict(zip(_PERCENTILES, percentiles.tolist(), strict=True)),
    }
