"""Safeguards benchmark: the CPU time of the work that keeps results exact, at two sizes.

One server holds nodes with a key, a text, a vector and a datetime of several offsets. Each figure
is that server's CPU time, except for the conversion to Arrow, which is the client's. The last step
restarts the folder with this installation, so for a baseline it is the upgrade.
"""

import subprocess
import sys
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Annotated, Final

import typer
from neo4j import Driver, GraphDatabase, Query

from benchmarks.harness.command import print_columns, say
from benchmarks.harness.usage import cpu_s
from kotoba_server.daemon.dev_cluster import LocalCluster, free_run

_TIMEOUT_S: Final = 1_800
_PREPARATION: Final = (
    """UNWIND range(1, $count) AS id CALL (id) {
        CREATE (:Item {id: id, text: 'item ' + id, vector: [i IN range(1, 16) | rand()],
            at: datetime({epochSeconds: id, timezone: '+0' + id % 3 + ':00'})})
    } IN TRANSACTIONS OF 5000 ROWS""",
    "CREATE FULLTEXT INDEX texts FOR (n:Item) ON EACH [n.text]",
    "CREATE VECTOR INDEX vectors FOR (n:Item) ON n.vector",
    "CALL db.awaitIndexes(1800)",
)
_IN_TRANSACTIONS: Final = {
    "`CREATE CONSTRAINT`": "CREATE CONSTRAINT FOR (n:Item) REQUIRE n.id IS UNIQUE",
    "`db.propertyKeys()`": "CALL db.propertyKeys()",
    "Locking all nodes": "MATCH (n:Item) WITH collect(n) AS items CALL apoc.lock.nodes(items)",
}
_SEARCHES: Final = (
    "CALL db.index.fulltext.queryNodes('texts', '7')",
    "CALL db.index.vector.queryNodes('vectors', 5, [i IN range(1, 16) | rand()])",
)
_TO_ARROW: Final = """
import sys, time, kotoba_client
client, read = kotoba_client.Client(sys.argv[1]), "MATCH (n:Item) RETURN n.id, n.at"
client.cypher(f"{read} LIMIT 3").to_arrow()  # imports the libraries
result = client.cypher(read)
began = time.process_time()
result.to_arrow()
print(time.process_time() - began)
"""


def _run(driver: Driver, *statements: str, **parameters: int) -> None:
    with driver.session() as session:
        for statement in statements:
            session.run(Query(statement, timeout=_TIMEOUT_S), parameters).consume()


def measure(bin_folder: Path, count: int) -> Iterator[tuple[str, float]]:
    """Yield each step with its CPU seconds, for the installation in ``bin_folder``."""
    cluster = LocalCluster(1, bolt_port=free_run(1), options={"partition_count": 1})
    (server,) = cluster.nodes.values()
    own = [*server.command]
    server.command[:] = [str(bin_folder / "kotoba-cluster"), *own[own.index("-m") + 2 :]]

    def spent_on(work: Callable[[], object]) -> float:
        before = sum(cpu_s(cluster))
        work()
        return sum(cpu_s(cluster)) - before

    with cluster, GraphDatabase.driver(f"bolt://{server.bolt_address}") as driver:
        cluster.wait_ready()
        _run(driver, *_PREPARATION, *_SEARCHES, count=count)
        for step, statement in _IN_TRANSACTIONS.items():
            query = Query(statement, timeout=_TIMEOUT_S)
            yield step, spent_on(lambda: driver.execute_query(query))  # noqa: B023
        client = [str(bin_folder / "python"), "-P", "-c", _TO_ARROW, server.url]
        yield "`to_arrow()`, several offsets", float(subprocess.check_output(client))
        cluster.stop()
        server.command[:] = own
        cluster.start()
        cluster.wait_ready(_TIMEOUT_S)
        with GraphDatabase.driver(f"bolt://{server.bolt_address}") as restarted:
            _run(restarted, _PREPARATION[-1], *_SEARCHES)
        yield "Starting this release, until both indexes answer", sum(cpu_s(cluster))


def main(
    *,
    nodes: Annotated[int, typer.Option(min=1, help="The larger size is ten times this.")] = 10_000,
    baseline: Annotated[
        Path | None, typer.Option(exists=True, help="The bin folder of another installation.")
    ] = None,
) -> None:
    """Measure constraints, locks, exact conversions and the rebuild of search indexes."""
    installations = {"current": Path(sys.executable).parent}
    if baseline is not None:
        installations["baseline"] = baseline.absolute()
    columns = {}
    for count in (nodes, 10 * nodes):
        for name, bin_folder in installations.items():
            say(f"{name}, with {count:,} nodes")
            columns[f"{count:,} nodes, {name}"] = dict(measure(bin_folder, count))
    print_columns("CPU, s", columns)
