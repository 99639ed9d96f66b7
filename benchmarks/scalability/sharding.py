"""A sharded graph beside one server that holds all of it: ``python -m benchmarks sharding``.

The graph is that of the Cypher benchmark, with a text and an embedding on each product. The *large*
server has no limits. The clusters have three replicas, and budgets that make them shard: a quarter
of the large server's cache files, and three quarters of its search indexes, which must fit memory.

All servers share this machine, so statements are compared by CPU time, less what the servers use
while idle. The first server coordinates every statement.
"""

import tempfile
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import closing, contextmanager, suppress
from dataclasses import dataclass, field
from functools import partial
from itertools import count
from pathlib import Path
from statistics import fmean, median
from typing import Annotated, Final, NamedTuple

import numpy as np
import typer

from benchmarks.harness.command import say
from benchmarks.harness.cypher.database import Refused, Rows
from benchmarks.harness.cypher.kotoba import Kotoba
from benchmarks.harness.cypher.shop import Table, generate, sizes
from benchmarks.harness.cypher.statements import STATEMENTS, Statement
from benchmarks.harness.usage import core_percent, cpu_s, written_bytes
from benchmarks.queries.cypher.run import are_equal
from benchmarks.queries.search.text import sentences
from benchmarks.queries.search.vectors import clustered
from cluster_core.columns.primitives.arrays import Array

__all__ = ["Results", "measure", "report"]

_SERVERS: Final = 6
_MORE_SERVERS: Final = 9
_UNLIMITED: Final = 1 << 40
_MIB: Final = 1 << 20
_CACHE_SHARE: Final = 1 / 4
_SEARCH_SHARE: Final = 3 / 4
_DIMENSIONS: Final = 384
_WORDS: Final = range(20, 60)
_TOP: Final = 10
_QUERIES: Final = 100
_RUNS: Final = 8
"""The runs of a statement in one round, each with other parameters."""
_WARM_UP_S_MIN: Final = 3.0
_WARM_UP_S_MAX: Final = 30.0
_IDLE_S: Final = 0.5
_SETTLE_SAMPLES_MAX: Final = 40
_BUSY_SHARE: Final = 0.15
"""A server that uses this much of a core above its idle level is working in the background."""
_WAIT_S: Final = 1_800.0
_POLL_S: Final = 1.0
"""Longer than the interval at which a server updates its backlog metric."""

_SMALL_SCAN: Final = "MATCH (k:Category) RETURN count(k.id)"
_INDEXES: Final = (
    "CREATE FULLTEXT INDEX texts FOR (p:Product) ON EACH [p.text]",
    f"""CREATE VECTOR INDEX embeddings FOR (p:Product) ON p.embedding
    OPTIONS {{indexConfig: {{`vector.dimensions`: {_DIMENSIONS}}}}}""",
)
_HITS: Final = "YIELD node, score RETURN node.id, score"
_VECTOR: Final = f"CALL db.index.vector.queryNodes('embeddings', {_TOP}, $query) {_HITS}"
_TEXT: Final = f"CALL db.index.fulltext.queryNodes('texts', $query, {{limit: {_TOP}}}) {_HITS}"
_TEXT_FORMS: Final = ("{0}", "{0} {1} {2}", "+{0} {1}", "{0}* {1}")
_SCANS: Final = [it for it in STATEMENTS if it.kind == "scan"]

_Run = Callable[[Kotoba, int], Rows]
"""Runs a statement with the parameters of a turn."""


class Footprint(NamedTuple):
    """The bytes on the fullest server, before statements have derived columns and adjacency."""

    properties: float
    search_indexes: float
    cache_files: float
    store: float


class Cost(NamedTuple):
    """The cost of one run of a statement."""

    cpu_ms: float
    """That of all servers."""
    busiest_share: float
    fragment_bytes: float
    gathered_bytes: float
    """The results of fragments, and of gathers, that servers sent to each other."""
    written_bytes: float
    """All that the servers wrote, with requests, heartbeats and the response to the client."""
    misses: float
    """Reads of RocksDB by a statement or fragment that wanted the cache."""

    @property
    def result_bytes(self) -> float:
        return self.fragment_bytes + self.gathered_bytes


class Comparison(NamedTuple):
    """The median round of the large server and of the cluster, and the cold round of each."""

    large: Cost
    sharded: Cost
    cold_large: Cost
    cold_sharded: Cost


@dataclass
class Results:
    """The keys are numbers of servers, or names of statements."""

    nodes: int = 0
    relationships: int = 0
    footprints: dict[int, Footprint] = field(default_factory=dict)
    recalls: dict[int, float] = field(default_factory=dict)
    equal_scores: dict[int, int] = field(default_factory=dict)
    """The full-text queries whose scores are exactly those of the large server."""
    statements: dict[str, Comparison] = field(default_factory=dict)
    tenth: dict[str, Cost] = field(default_factory=dict)
    """The scans at a tenth of the data and of the budget."""


def _graph(scale: float) -> list[Table]:
    tables, size = {table.name: table for table in generate(scale)}, sizes(scale)["Product"]
    products, texts = tables["Product"], sentences(size, _WORDS, seed=1)
    embeddings = (";".join(map(str, it)) for it in clustered(size, 1, _DIMENSIONS))
    rows = [(*row, *more) for row, *more in zip(products.rows, texts, embeddings, strict=True)]
    tables["Product"] = Table(
        "Product", products.properties | {"text": str, "embedding": list}, rows
    )
    return list(tables.values())


def _wait(subject: str, is_done: Callable[[], bool]) -> None:
    say(f"  waiting for {subject}")
    deadline = time.monotonic() + _WAIT_S
    while time.monotonic() < deadline:
        time.sleep(_POLL_S)
        with suppress(Refused):  # builds may keep a server from answering in time
            if is_done():
                return
    raise TimeoutError(f"waited {_WAIT_S:.0f} s for {subject}")


def _has_caches(database: Kotoba) -> bool:
    is_sharded = len(database.cluster.nodes) > 1
    if all(
        it["column_cache_property_bytes"] and it["column_cache_sharded_databases"] == is_sharded
        for it in database.metrics()
    ):
        return True
    database.execute_everywhere(_SMALL_SCAN)  # a small graph is cached only when it is read
    return False


def _has_indexes(database: Kotoba) -> bool:
    results = database.execute_everywhere("SHOW INDEXES YIELD state")
    states = {state for rows in results for (state,) in rows}
    if "FAILED" in states:
        raise RuntimeError("a search index does not fit its budget")
    time.sleep(_POLL_S)
    return states == {"ONLINE"} and not database.has_search_backlog()


@contextmanager
def _loaded(
    folder: Path, tables: Sequence[Table], servers: int, cache_bytes: float, search_bytes: float
) -> Iterator[Kotoba]:
    """Yield a cluster that has built its caches, and search indexes if they have a budget."""
    say(f"Loading {sum(len(it.rows) for it in tables):,} rows into {servers} server(s)")
    limits = {"search_index_bytes_max": int(search_bytes)} if search_bytes else {}
    with closing(Kotoba(folder, servers, int(cache_bytes), bolt_port=None, **limits)) as database:
        database.load(tables)
        database.cluster.wait_settled(_WAIT_S)
        _wait("the column caches", partial(_has_caches, database))
        if search_bytes:
            for statement in _INDEXES:
                database.execute(statement, {})
            _wait("the search indexes", partial(_has_indexes, database))
        yield database


def _size(folder: Path, pattern: str) -> int:
    size = 0
    for file in folder.glob(pattern):
        with suppress(FileNotFoundError):  # a compaction has replaced it
            size += file.stat().st_size
    return size


def _footprint(database: Kotoba) -> Footprint:
    metrics, nodes = database.metrics(), database.cluster.nodes.values()
    return Footprint(
        max(it["column_cache_property_bytes"] for it in metrics),
        max(it["search_index_bytes"] for it in metrics),
        *(max(_size(it.data_dir, files) for it in nodes) for files in ("columns/*", "*.sst")),
    )


def _searches() -> dict[str, _Run]:
    vectors = clustered(_QUERIES, 2, _DIMENSIONS).tolist()
    triples = sentences(_QUERIES, range(3, 4), seed=2)
    texts = [_TEXT_FORMS[n % len(_TEXT_FORMS)].format(*it.split()) for n, it in enumerate(triples)]

    def search(text: str, queries: Sequence[object]) -> _Run:
        return lambda database, turn: database.execute(text, {"query": queries[turn % _QUERIES]})

    return {"vector": search(_VECTOR, vectors), "full text": search(_TEXT, texts)}


def _inspect(database: Kotoba, large: Kotoba, products: int, results: Results) -> None:
    """Record the footprint, the recall against exact search, and the equal full-text scores."""
    say("  searching")
    servers, searches = len(database.cluster.nodes), _searches()
    results.footprints[servers] = _footprint(database)
    similarities = clustered(_QUERIES, 2, _DIMENSIONS) @ clustered(products, 1, _DIMENSIONS).T
    results.recalls[servers] = fmean(
        np.isin(nearest, [row[0] for row in searches["vector"](database, turn)]).mean()
        for turn, nearest in enumerate(similarities.argsort()[:, -_TOP:])
    )
    results.equal_scores[servers] = sum(
        _are_scored_alike(*(searches["full text"](it, turn) for it in (database, large)))
        for turn in range(_QUERIES)
    )


def _are_scored_alike(ours: Rows, theirs: Rows) -> bool:
    """Compare hits. Among those that tie with the last, either side may return any."""
    if [score for _, score in ours] != [score for _, score in theirs]:
        return False
    return all(hit in theirs for hit in ours if hit[1] > ours[-1][1])


def _cost(database: Kotoba, run: _Run, turns: range, idle: Array) -> tuple[Cost, list[Rows]]:
    """Return the mean cost of some runs, and their answers. Reading the metrics is not counted.

    ``idle`` is the share of a core that each server uses without statements.
    """

    def counters() -> list[float]:
        names, metrics = ("fragment_bytes", "gathered_bytes", "misses"), database.metrics()
        return [sum(it[f"column_cache_{name}_total"] for it in metrics) for name in names]

    cluster, before = database.cluster, counters()
    written, began, began_s = sum(written_bytes(cluster)), cpu_s(cluster), time.monotonic()
    answers = [run(database, turn) for turn in turns]
    used = np.subtract(cpu_s(cluster), began) - idle * (time.monotonic() - began_s)
    written = sum(written_bytes(cluster)) - written
    fragments, gathered, misses = np.subtract(counters(), before) / len(turns)
    cpu_ms, busiest = 1_000 * used.sum() / len(turns), used.max() / used.sum()
    return Cost(cpu_ms, busiest, fragments, gathered, written / len(turns), misses), answers


def _settle(idle: dict[Kotoba, Array]) -> None:
    """Wait for the end of background work, such as the decoding of a column.

    ``idle`` keeps the lowest CPU use of each server, so that such work is never subtracted.
    """
    for database, lowest in idle.items():
        for _ in range(_SETTLE_SAMPLES_MAX):
            sample = np.array(core_percent(database.cluster, _IDLE_S)) / 100
            idle[database] = np.minimum(idle[database], sample)
            if (sample - lowest).max() < _BUSY_SHARE:
                break


def _rounds(
    idle: dict[Kotoba, Array], run: _Run, rounds: int, statement: Statement | None
) -> list[tuple[Cost, Cost]]:
    """Return the cold round and the median round of each database in ``idle``. They take turns.

    The cold round follows one run, which derives adjacency and indexes. Further rounds warm up
    until nothing is gathered. With ``statement``, all databases must give the same answers.
    """
    numbers, databases = count(), list(idle)

    def one_round(runs: int = _RUNS) -> list[Cost]:
        first = _RUNS * (number := next(numbers))
        order = databases[:: -1 if number % 2 else 1]
        results = {it: _cost(it, run, range(first, first + runs), idle[it]) for it in order}
        answers = results[order[0]][1], results[order[-1]][1]
        if statement and not all(map(partial(are_equal, statement), *answers)):
            raise RuntimeError(f"the answers to {statement.name!r} differ")
        return [results[it][0] for it in databases]

    one_round(runs=1)
    _settle(idle)
    cold, began = one_round(), time.monotonic()
    while True:
        has_gathered = any(it.gathered_bytes for it in one_round())
        if time.monotonic() - began > (_WARM_UP_S_MAX if has_gathered else _WARM_UP_S_MIN):
            break
    _settle(idle)
    timed = zip(*(one_round() for _ in range(rounds)), strict=True)
    medians = (Cost(*map(median, zip(*costs, strict=True))) for costs in timed)
    return list(zip(cold, medians, strict=True))


def _run_of(statement: Statement, scale: float) -> _Run:
    parameters = partial(statement.parameters, customers=sizes(scale)["Customer"])
    return lambda database, turn: database.execute(statement.text, parameters(turn))


def _compare(large: Kotoba, sharded: Kotoba, scale: float, rounds: int) -> dict[str, Comparison]:
    workload = [(f"{it.kind}: {it.name}", _run_of(it, scale), it) for it in STATEMENTS]
    searches = [(f"search: {name}", run, None) for name, run in _searches().items()]
    comparisons, idle = {}, dict.fromkeys((large, sharded), np.ones(1))
    for name, run, statement in (*workload, *searches):
        colds, medians = zip(*_rounds(idle, run, rounds, statement), strict=True)
        comparisons[name] = Comparison(*medians, *colds)
        say(f"  {name}: {medians[0].cpu_ms:.1f} and {medians[1].cpu_ms:.1f} ms of CPU")
    return comparisons


def measure(folder: Path, scale: float, rounds: int) -> Results:
    say("Generating the graph")
    tables, products = _graph(scale), sizes(scale)["Product"]
    results = Results(sum(sizes(scale).values()), sum(len(it.rows) for it in tables if it.ends))
    with _loaded(folder / "large", tables, 1, _UNLIMITED, _UNLIMITED) as large:
        _inspect(large, large, products, results)
        whole = results.footprints[1]
        budgets = _CACHE_SHARE * whole.cache_files, _SEARCH_SHARE * whole.search_indexes
        with _loaded(folder / "sharded", tables, _SERVERS, *budgets) as sharded:
            _inspect(sharded, large, products, results)
            results.statements = _compare(large, sharded, scale, rounds)
        with _loaded(folder / "wider", tables, _MORE_SERVERS, *budgets) as sharded:
            _inspect(sharded, large, products, results)
    with _loaded(folder / "tenth", _graph(scale / 10), _SERVERS, budgets[0] / 10, 0) as sharded:
        idle = {sharded: np.ones(1)}
        for scan in _SCANS:
            ((_, cost),) = _rounds(idle, _run_of(scan, scale / 10), rounds, None)
            results.tenth[f"{scan.kind}: {scan.name}"] = cost
    return results


def _table(header: str, rows: Mapping[str, Sequence[str]]) -> Iterator[str]:
    yield ""
    yield f"| {header} |"
    yield "| --- |" + " ---: |" * header.count("|")
    for name, cells in rows.items():
        yield f"| {' | '.join([name, *cells])} |"


def _footprint_cells(results: Results, servers: int) -> list[str]:
    pairs = zip(results.footprints[servers], results.footprints[1], strict=True)
    cells = [f"{size / _MIB:,.1f} MiB, {100 * size / (whole or 1):.0f} %" for size, whole in pairs]
    scores = f"{results.equal_scores[servers]} of {_QUERIES}"
    return [*cells, f"{results.recalls[servers]:.3f}", scores]


def _comparison_cells(comparison: Comparison) -> list[str]:
    large, sharded, cold_large, cold_sharded = comparison
    return [
        f"{large.cpu_ms:,.1f}",
        f"{sharded.cpu_ms:,.1f}",
        f"{sharded.cpu_ms / large.cpu_ms:.2f}",
        f"{100 * sharded.busiest_share:.0f} %",
        f"{sharded.result_bytes / 1_000:,.1f}",
        f"{sharded.written_bytes / 1_000:,.1f}",
        f"{cold_sharded.cpu_ms / cold_large.cpu_ms:.1f}",
    ]


def report(results: Results) -> Iterator[str]:
    """Yield the results as Markdown."""
    yield f"{results.nodes:,} nodes and {results.relationships:,} relationships."
    yield from _table(
        "servers | properties | search indexes | cache files | store | recall | equal text scores",
        {str(servers): _footprint_cells(results, servers) for servers in results.footprints},
    )
    yield from _table(
        f"statement | large server, CPU ms | {_SERVERS} servers, CPU ms | ratio | busiest server"
        " | results, kB | all written, kB | ratio when cold",
        {name: _comparison_cells(it) for name, it in results.statements.items()},
    )
    yield from _table(
        "statement | results at a tenth of the data, bytes | at all of it | CPU ms at a tenth",
        {
            name: [
                *(f"{it.result_bytes:,.0f}" for it in (tenth, results.statements[name].sharded)),
                f"{tenth.cpu_ms:,.1f}",
            ]
            for name, tenth in results.tenth.items()
        },
    )
    if missed := [name for name, it in results.statements.items() if it.sharded.misses]:
        yield f"\nThese read RocksDB because a cache was not ready: {', '.join(missed)}."


def main(
    *,
    scale: Annotated[float, typer.Option(min=0, help="1 is a million relationships.")] = 1.0,
    rounds: Annotated[int, typer.Option(min=1, help="Timed rounds of each statement.")] = 3,
) -> None:
    """Measure a sharded graph on six and nine servers, beside one server that holds all of it."""
    with tempfile.TemporaryDirectory(prefix="kotoba-bench-") as folder:
        print(*report(measure(Path(folder), scale, rounds)), sep="\n")
