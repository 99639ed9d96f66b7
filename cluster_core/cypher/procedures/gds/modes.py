"""The ``gds.<algorithm>.<mode>`` procedures, generated from the table of algorithms.

An algorithm's result has a *form*: values by node, pairs of nodes, paths, visits, distances or
triangles. A form knows how to stream, write and mutate its results.
"""

from collections.abc import Awaitable, Callable, Iterator, Mapping, Sequence
from contextlib import aclosing
from dataclasses import dataclass
from functools import partial
from typing import Any, Final, NamedTuple

import numpy as np

from cluster_core.algorithms.graph import EdgeList
from cluster_core.algorithms.steps import run_steps
from cluster_core.columns.primitives.arrays import Array, compute
from cluster_core.cypher.errors import argument_error
from cluster_core.cypher.procedures.algo.jobs import (
    Algorithm,
    Job,
    distribution,
    page_rows,
    run_job,
)
from cluster_core.cypher.procedures.algo.options import Options
from cluster_core.cypher.procedures.algo.table import (
    ALL_PAIRS,
    BFS,
    BY_NODE,
    DIJKSTRA,
    FILTERED_KNN,
    FILTERED_NODE_SIMILARITY,
    KNN,
    NODE_SIMILARITY,
    TRIANGLES,
)
from cluster_core.cypher.procedures.gds import catalog, paths, stored
from cluster_core.cypher.procedures.gds.calls import (
    ESTIMATE,
    JOB_OPTIONS,
    TIMES,
    Stopwatch,
    estimate,
    one_row,
)
from cluster_core.cypher.procedures.gds.graph import (
    Relationships,
    Selected,
    filled,
    select,
    selection_bytes,
)
from cluster_core.cypher.procedures.gds.graph_procedures import projected_size
from cluster_core.cypher.procedures.gds.scaling import SCALE_PROPERTIES
from cluster_core.cypher.procedures.signatures import Invocation, Pages, Procedure, built_in
from cluster_core.cypher.values import Datum, Kind

__all__ = ["TABLE"]

_I, _S = Kind.INTEGER, Kind.STRING
_ARGUMENTS: Final = {"graphName": _S, "configuration": Kind.MAP}
_PAGE: Final = 1_000
_NEUTRAL: Final[dict[str, Datum]] = {"threshold": 0, "labelfilter": [], "seedproperty": ""}
"""GDS reads these values as the absence of their option, and its client sends some of them."""
_SKIPPING_NEGATIVE_WEIGHTS: Final = ("degree", "eigenvector", "pageRank", "wcc")


@dataclass(frozen=True)
class _Run:
    """A finished algorithm."""

    call: Invocation
    mode: str
    options: Options
    opened: catalog.Opened
    subgraph: Selected
    result: Any

    def target(self, suffix: str) -> str:
        """Return the option ``writeProperty``, ``mutateRelationshipType`` or the like."""
        name: str = self.options.used[self.mode + suffix]
        return name

    async def save(self, edges: Relationships[Array]) -> int:
        """Write or add relationships between nodes of the subgraph, and return their number."""
        numbers, name = (
            self.subgraph.nodes_in_whole.astype(np.int32),
            self.target("RelationshipType"),
        )
        edges = Relationships(
            numbers.take(edges.sources), numbers.take(edges.targets), edges.properties
        )
        if self.mode == "write":
            return (await stored.write_relationships(self.call, self.opened.graph, name, edges))[0]
        await catalog.add_type(self.call, self.opened, name, edges)
        return len(edges.sources)


class _Form(NamedTuple):
    columns: Mapping[str, Kind]
    """Those of the mode ``stream``, before the algorithm's own."""
    stream: Callable[[_Run], Pages]
    summary: Callable[[Any], Mapping[str, Datum]]
    targets: tuple[str, ...]
    """The options that ``write`` and ``mutate`` require, without that prefix."""
    save: Callable[[_Run], Awaitable[int]]
    saved: str
    """The column for the result of ``save``."""
    flags: tuple[str, ...] = ()
    """The further options of ``write``."""
    modes: tuple[str, ...] = ("stream", "stats", "write", "mutate")


# Values by node.


async def _stream_values(run: _Run) -> Pages:
    columns, _, shown = run.result
    ids, size = run.subgraph.node_ids, page_rows(columns)
    for begin in range(0, len(ids), size):
        page = slice(begin, begin + size)
        rows = page if shown is None else shown[page].nonzero()[0] + begin
        nulls = [None] * len(ids[rows])
        values = [nulls if column is None else column[rows].tolist() for column in columns]
        await run.call.spend(_PAGE)
        yield zip(ids[rows].tolist(), *values, strict=True)


async def _save_values(run: _Run) -> int:
    """Intermediate communities, if there are any, take the place of the final ones."""
    columns, _, shown = run.result
    values = [column for column in columns if column is not None][-1]
    indexes, graph, name = run.subgraph.nodes_in_whole, run.opened.graph, run.target("Property")
    if shown is not None:
        indexes, values = indexes[shown], values[shown]
    if run.mode == "write":
        rows, is_seed = np.arange(len(indexes)), name == run.options.used.get("seedProperty")
        return await stored.write_properties(
            run.call, graph, indexes, {name: values}, rows, skips_equal=is_seed
        )
    if len(indexes) < len(graph.ids):
        run.call.keep(len(graph.ids) * values.itemsize * max(values.shape[1:], default=1))
        values = await compute(values.size, partial(filled, len(graph.ids), indexes, values))
    await catalog.add_property(run.call, run.opened, name, values, run.subgraph.labels)
    return len(indexes)


_VALUES: Final = _Form(
    {"nodeId": _I},
    _stream_values,
    lambda result: result.summary(),
    ("Property",),
    _save_values,
    "nodePropertiesWritten",
)

# Pairs.


def _pair_pages(run: _Run, pairs: Sequence[Array]) -> Iterator[Iterator[tuple[Datum, ...]]]:
    """``pairs`` starts with the first nodes, the second nodes, and a number for each pair."""
    ids = run.subgraph.node_ids
    for begin in range(0, len(pairs[0]), _PAGE):
        firsts, seconds, numbers = (column[begin : begin + _PAGE] for column in pairs[:3])
        yield zip(ids[firsts].tolist(), ids[seconds].tolist(), numbers.tolist(), strict=True)


async def _stream_pairs(run: _Run) -> Pages:
    for page in _pair_pages(run, run.result):
        await run.call.spend(_PAGE)
        yield page


async def _save_pairs(run: _Run) -> int:
    firsts, seconds, similarities = run.result[:3]
    return await run.save(Relationships(firsts, seconds, {run.target("Property"): similarities}))


_PAIRS: Final = _Form(
    {"node1": _I, "node2": _I, "similarity": Kind.FLOAT},
    _stream_pairs,
    lambda pairs: {
        "nodesCompared": pairs.compared,
        "similarityPairs": len(pairs.firsts),
        "similarityDistribution": distribution(pairs.similarities),
    },
    ("RelationshipType", "Property"),
    _save_pairs,
    "relationshipsWritten",
)
_NEIGHBOURS: Final = _PAIRS._replace(
    summary=lambda pairs: {
        **_PAIRS.summary(pairs),
        "ranIterations": min(pairs.compared, 1),
        "didConverge": pairs.compared > 0,
        "nodePairsConsidered": pairs.considered,
    }
)

# Paths.


async def _save_paths(run: _Run) -> int:
    tree = run.result
    if run.mode == "write":
        flags = run.options.used["writeNodeIds"], run.options.used["writeCosts"]
        return await paths.write(
            run.call, run.subgraph, tree, run.target("RelationshipType"), *flags
        )
    sources = np.full(len(tree.reached), tree.source)
    return await run.save(
        Relationships(sources, tree.reached, {"totalCost": tree.costs.take(tree.reached)})
    )


_PATHS: Final = _Form(
    paths.COLUMNS,
    lambda run: paths.stream(run.call, run.subgraph, run.result),
    lambda _: {},
    ("RelationshipType",),
    _save_paths,
    "relationshipsWritten",
    ("writeNodeIds", "writeCosts"),
    ("stream", "write", "mutate"),
)
_VISITS: Final = _PATHS._replace(
    columns={"sourceNode": _I, "nodeIds": Kind.LIST, "path": Kind.PATH},
    stream=lambda run: paths.stream_visits(run.call, run.subgraph, run.result),
    save=lambda run: run.save(Relationships(run.result[:-1], run.result[1:], {})),
    modes=("stream", "stats", "mutate"),
)

# Distances.


async def _stream_distances(run: _Run) -> Pages:
    while (distances := await run_steps(run.result.next_page())) is not None:
        for page in _pair_pages(run, distances):
            await run.call.spend(_PAGE)
            yield page


_DISTANCES: Final = _PAIRS._replace(
    columns={"sourceNodeId": _I, "targetNodeId": _I, "distance": Kind.FLOAT},
    stream=_stream_distances,
    modes=("stream",),
)

# Triangles.


async def _stream_triangles(run: _Run) -> Pages:
    for corners in run.result:
        await run.call.spend(_PAGE)
        yield run.subgraph.node_ids.take(corners).tolist()


_CORNERS: Final = _VALUES._replace(
    columns=dict.fromkeys(("nodeA", "nodeB", "nodeC"), _I), stream=_stream_triangles, modes=()
)

# Modes.


@dataclass(frozen=True)
class _Mode:
    """One algorithm in one mode."""

    algorithm: Algorithm
    form: _Form
    mode: str

    @property
    def saves(self) -> bool:
        return self.mode in ("write", "mutate")

    def plan(self, config: Datum) -> tuple[Options, Job]:
        """A projection has fixed the orientation and the default weight, except for the degree."""
        algorithm = self.algorithm
        fixed = (
            ("defaultWeight",) if algorithm.name == "degree" else ("defaultWeight", "orientation")
        )
        targets = [self.mode + suffix for suffix in self.form.targets if self.saves]
        flags = self.form.flags if self.mode == "write" else ()
        given = {
            name: value
            for name, value in (config or {}).items()
            if name.lower() not in _NEUTRAL or value not in (None, _NEUTRAL[name.lower()])
        }
        options = Options(
            given,
            *(*JOB_OPTIONS, "nodeLabels", "relationshipTypes", *targets, *flags),
            *(["writeConcurrency"] if self.mode == "write" else []),
            *(name for name in algorithm.options if name not in fixed),
            is_gds=True,
        )
        for name in targets:
            options.required(name, _S)
        for name in flags:
            options.flag(name)
        if algorithm.name == "shortestPath.dijkstra" and not options.given.keys() & _TARGETS:
            raise argument_error("this call needs the option `targetNodes`")
        job = algorithm.plan(options)
        for name in fixed:
            options.used.pop(name, None)
        return options, job

    async def run(self, call: Invocation, name: Datum, config: Datum) -> tuple[_Run, list[int]]:
        """Also return the milliseconds of the preparation and of the algorithm."""
        watch, (options, job) = Stopwatch(call), self.plan(config)
        skips_negative = self.algorithm.name in _SKIPPING_NEGATIVE_WEIGHTS
        selection = options.selection()._replace(skips_negative=skips_negative)
        opened = await catalog.open_graph(call, name, options.value("username", _S))
        subgraph = await select(call, opened.graph, selection)
        prepared_ms, result = watch.lap(), await run_job(call, job, subgraph)
        return _Run(call, self.mode, options, opened, subgraph, result), [prepared_ms, watch.lap()]

    async def stream(self, call: Invocation, name: Datum, config: Datum) -> Pages:
        run, _ = await self.run(call, name, config)
        async with aclosing(self.form.stream(run)) as pages:
            async for page in pages:
                yield page

    async def summarize(self, call: Invocation, name: Datum, config: Datum) -> dict[str, Datum]:
        run, times = await self.run(call, name, config)
        watch, graph = Stopwatch(call), run.subgraph.graph
        row = dict(await compute(graph.nodes + graph.edges, partial(self.form.summary, run.result)))
        row |= zip(TIMES, [*times, watch.lap()], strict=True)
        if self.saves:
            row |= {self.form.saved: await self.form.save(run), f"{self.mode}Millis": watch.lap()}
        return row | {"configuration": run.options.used}

    async def estimate(self, call: Invocation, graph: Datum, config: Datum) -> dict[str, Datum]:
        options, job = self.plan(config)
        nodes, edges, shapes = await projected_size(call, graph, options.value("username", _S))
        shape = np.broadcast_to(np.int32(0), edges * (2 if job.orientation == "UNDIRECTED" else 1))
        weights = None if options.selection().weight is None else shape
        sizes = EdgeList(nodes, shape, shape, weights)
        size = selection_bytes(nodes, edges) + job.size_bytes(sizes)
        size += job.column_bytes(nodes, shapes) + job.pair_bytes(sizes, nodes, nodes)
        return estimate(call, self.algorithm.name, size, nodes, edges)

    def procedures(self) -> Iterator[Procedure]:
        algorithm, form, mode = self.algorithm, self.form, self.mode
        name, takes = f"gds.{algorithm.name}.{mode}", _ARGUMENTS
        text = f"{algorithm.description} {_ACTIONS[mode]}"
        if mode == "stream":
            gives = {**form.columns, **algorithm.columns}
            yield built_in(name, takes, gives, self.stream, text, {})
        else:
            counts = (f"{mode}Millis", form.saved) if self.saves else ()
            gives = {**algorithm.summary, **dict.fromkeys((*TIMES, *counts), _I)}
            gives["configuration"] = Kind.MAP
            options = stored.WRITES if mode == "write" else {}
            yield one_row(name, takes, gives, self.summarize, text, {}, **options)
        takes = {"graphNameOrConfiguration": _S | Kind.MAP, "algoConfiguration": Kind.MAP}
        text = f"Estimates the memory of {name}."
        yield one_row(f"{name}.estimate", takes, ESTIMATE, self.estimate, text, {})


_ACTIONS: Final = {
    "stream": "Yields the results.",
    "stats": "Yields statistics.",
    "write": "Writes the results to the database.",
    "mutate": "Adds the results to the named graph.",
}
_TARGETS: Final = ("targetNode", "targetNodes")
_SINGLE_SOURCE: Final = tuple(name for name in DIJKSTRA.options if name not in _TARGETS)
_FORMS: Final = (
    *((algorithm, _VALUES) for algorithm in (*BY_NODE, SCALE_PROPERTIES)),
    (NODE_SIMILARITY, _PAIRS),
    (FILTERED_NODE_SIMILARITY, _PAIRS),
    (KNN, _NEIGHBOURS),
    (FILTERED_KNN, _NEIGHBOURS),
    (BFS, _VISITS),
    (ALL_PAIRS, _DISTANCES),
    (DIJKSTRA._replace(name="shortestPath.dijkstra"), _PATHS),
    (DIJKSTRA._replace(name="allShortestPaths.dijkstra", options=_SINGLE_SOURCE), _PATHS),
)

TABLE: Final = (
    *(
        procedure
        for algorithm, form in _FORMS
        for mode in form.modes
        for procedure in _Mode(algorithm, form, mode).procedures()
    ),
    built_in(
        "gds.triangles",
        _ARGUMENTS,
        _CORNERS.columns,
        _Mode(TRIANGLES, _CORNERS, "stream").stream,
        TRIANGLES.description,
        {},
    ),
)
