"""Batch benchmark: the CPU time of ``UNWIND $rows``, against another release.

    python -m benchmarks batches --baseline OTHER/.venv/bin

For each partition count, both releases run a cluster of three servers, and take turns with each
batch. A batch is one managed transaction over Bolt. Its CPU time includes the work that follows the
response, and excludes what the idle cluster uses in the same time. The *coordinator* is the server
that the client is connected to.

The batches of a statement follow each other closely, as those of a loader do. A server rebuilds its
column cache once such a burst has ended, which is not counted. The embeddings run first, because
the driver takes so long to encode them that the rebuild would fall among them. On a busy machine
other turns can be that long too; ``--no-cache`` rules that out in both releases.
"""

import tempfile
import time
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, contextmanager
from pathlib import Path
from random import Random
from statistics import median
from typing import Annotated, Any, Final

import neo4j
import typer

from benchmarks.harness.command import say
from benchmarks.harness.usage import core_percent, cpu_s
from kotoba_server.daemon.dev_cluster import HOST, LocalCluster, free_run

__all__ = ["STATEMENTS", "Samples", "measure", "report"]

EMBEDDINGS: Final = "embeddings"
_BY_KEY: Final = "MATCH (c:Customer {id: r.id})"
STATEMENTS: Final = {
    EMBEDDINGS: "CREATE (:Document {id: r.id, embedding: r.embedding})",
    "CREATE node": "CREATE (c:Customer {id: r.id, name: r.name, born: 2020})",
    "MERGE node": "MERGE (c:Customer {id: r.id}) SET c.name = r.name, c.born = 2020",
    "MERGE relationship": f"{_BY_KEY} MATCH (o:Customer {{id: r.by}}) MERGE (o)-[:REFERRED]->(c)",
    "SET": f"{_BY_KEY} SET c.born = 2021",
}
"""The clauses after ``UNWIND $rows AS r``. Each statement changes one entity per row."""

DIMENSIONS: Final = 1_536
ROWS_PER_EMBEDDING: Final = 10
"""A batch of embeddings has this part of the rows."""
WARM_UP_ROUNDS: Final = 2
_PARTS: Final = {"coordinator": slice(1), "all servers": slice(None)}
_MERGED_IDS: Final = 1 << 30
_READY_S: Final = 120.0
_DRAIN_S: Final = 0.15
"""Intents are resolved, and followers apply them, within this time after the response."""
_IDLE_S: Final = 2.0
"""The window in which the CPU time of an idle cluster is measured."""

Samples = dict[str, dict[str, list[list[float]]]]
"""The CPU seconds of each batch on each server, by statement and release."""
_Rows = list[dict[str, Any]]


class _Release:
    """A running cluster with uniqueness constraints."""

    def __init__(self, cluster: LocalCluster, driver: neo4j.Driver) -> None:
        self._cluster = cluster
        self._driver = driver
        self._idle_shares = [0.0] * len(cluster.nodes)
        for label in ("Customer", "Document"):
            driver.execute_query(f"CREATE CONSTRAINT FOR (n:{label}) REQUIRE n.id IS UNIQUE")
        driver.execute_query("CALL db.awaitIndexes()")

    def measure_idle(self) -> None:
        self._idle_shares = [it / 100 for it in core_percent(self._cluster, _IDLE_S)]

    def cpu_s_of(self, name: str, rows: _Rows) -> list[float]:
        began, before = time.monotonic(), cpu_s(self._cluster)
        text = f"UNWIND $rows AS r {STATEMENTS[name]}"
        done = self._driver.execute_query(text, rows=rows).summary.counters
        changed = done.nodes_created or done.relationships_created or done.properties_set
        if changed != len(rows):
            raise RuntimeError(f"{name} changed {changed} entities for {len(rows)} rows")
        time.sleep(_DRAIN_S)
        seconds = time.monotonic() - began
        each = zip(before, cpu_s(self._cluster), self._idle_shares, strict=True)
        return [end - begin - share * seconds for begin, end, share in each]


@contextmanager
def _running(bin_folder: Path | None, partitions: int, *, cache: bool) -> Iterator[_Release]:
    port, options = free_run(3), {"partition_count": partitions}
    if not cache:
        options["column_cache_bytes_max"] = 0
    with tempfile.TemporaryDirectory(prefix="kotoba-bench-") as folder:
        cluster = LocalCluster(3, folder=Path(folder), options=options, bolt_port=port)
        if bin_folder is not None:
            for node in cluster.nodes.values():
                node.command[:1] = [str(bin_folder.absolute() / "python"), "-I"]
        with cluster, neo4j.GraphDatabase.driver(f"bolt://{HOST}:{port}") as driver:
            cluster.wait_settled(_READY_S)
            yield _Release(cluster, driver)


def _rows(name: str, number: int, size: int) -> _Rows:
    """Return a batch. Relationships and updates are for the nodes that ``CREATE`` has made."""
    random, ids = Random(number), range(number * size, (number + 1) * size)
    if name == EMBEDDINGS:
        return [
            {"id": n, "embedding": [random.uniform(-1, 1) for _ in range(DIMENSIONS)]}
            for n in ids[::ROWS_PER_EMBEDDING]
        ]
    if name == "MERGE relationship":
        return [{"id": n, "by": random.randrange(ids.stop)} for n in ids]
    if name == "SET":
        return [{"id": n} for n in ids]
    offset = _MERGED_IDS if name == "MERGE node" else 0
    return [{"id": offset + n, "name": f"customer {n}"} for n in ids]


def measure(
    folders: Mapping[str, Path | None],
    partitions: int,
    size: int,
    rounds: int,
    *,
    cache: bool = True,
) -> Samples:
    """Measure the releases in these bin folders. None stands for this one."""
    samples: Samples = {name: {release: [] for release in folders} for name in STATEMENTS}
    with ExitStack() as stack:
        releases: dict[str, _Release] = {}
        for release, folder in folders.items():
            say(f"{partitions} partitions: starting {release}")
            releases[release] = stack.enter_context(_running(folder, partitions, cache=cache))
        for running in releases.values():
            running.measure_idle()
        for name in STATEMENTS:
            say(f"{partitions} partitions: {name}")
            for number in range(WARM_UP_ROUNDS + rounds):
                rows = _rows(name, number, size)
                for release, running in releases.items():
                    used_s = running.cpu_s_of(name, rows)
                    if number >= WARM_UP_ROUNDS:
                        samples[name][release].append(used_s)
    return samples


def report(results: Mapping[int, Samples], size: int) -> Iterator[str]:
    """Yield a table of medians. A ratio is the median over the pairs of consecutive batches."""
    titles = [f"{count} partitions: {part}" for count in results for part in _PARTS]
    yield f"| CPU for a batch | {' | '.join(titles)} |"
    yield "| --- " * (1 + len(titles)) + "|"
    for name in STATEMENTS:
        title = f"{name}, {size:,} rows"
        if name == EMBEDDINGS:
            title = f"{-(-size // ROWS_PER_EMBEDDING):,} embeddings of {DIMENSIONS:,} floats"
        cells = (
            _cell(*([sum(servers[part]) for servers in of] for of in samples[name].values()))
            for samples in results.values()
            for part in _PARTS.values()
        )
        yield f"| {title} | {' | '.join(cells)} |"


def _cell(current: list[float], baseline: list[float] | None = None) -> str:
    if baseline is None:
        return f"{1_000 * median(current):,.0f} ms"
    ratio = median(new / old for new, old in zip(current, baseline, strict=True))
    return f"{ratio:.2f} ({_cell(current)} against {_cell(baseline)})"


def main(
    *,
    partitions: Annotated[str, typer.Option(help="Comma-separated: a column for each.")] = "12,64",
    rows: Annotated[int, typer.Option(min=1, help="Rows in a batch.")] = 1_000,
    rounds: Annotated[int, typer.Option(min=1, help="After two that warm up.")] = 13,
    cache: Annotated[bool, typer.Option(help="Run with the column cache.")] = True,
    baseline: Annotated[
        Path | None, typer.Option(exists=True, help="The bin folder of another installation.")
    ] = None,
) -> None:
    """Measure the CPU time of batches over Bolt, optionally against another installation."""
    words = [word.strip() for word in partitions.split(",")]
    if not all(word.isdecimal() and int(word) for word in words):
        raise typer.BadParameter("--partitions takes positive numbers, such as 12,64")
    folders = {"current": None} | ({"baseline": baseline} if baseline else {})
    results = {
        count: measure(folders, count, rows, rounds, cache=cache) for count in map(int, words)
    }
    print(*report(results, rows), sep="\n")
