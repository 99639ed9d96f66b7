"""Checks ``kotoba import --from`` at scale: copies a Neo4j server, and compares every value.

    python -m benchmarks neo4j-import

Each side is reduced to the sum of the SHA-256 hashes of its elements. That does not depend on their
order and, unlike XOR, counts duplicates. The exit code is 1 if the sides differ.
"""

import subprocess
import sys
import tempfile
from collections.abc import Iterable, Iterator
from hashlib import sha256
from pathlib import Path
from typing import Annotated, Any, Final

import typer
from neo4j import READ_ACCESS, Driver, GraphDatabase

from benchmarks.harness.command import say
from benchmarks.harness.imports import READY_S
from benchmarks.neo4j_server import LTS, QUICK_START, neo4j_server
from kotoba_server.daemon.dev_cluster import HOST, LocalCluster, free_run, node_environment

__all__ = ["digest", "elements", "main"]

_FILL: Final = (
    "CREATE CONSTRAINT person FOR (n:Person) REQUIRE n.id IS UNIQUE",
    """
    UNWIND range(0, $nodes - 1) AS id CALL (id) {
        CREATE (:Person {
            id: id, name: '人 ' + id, born: date('1950-01-01') + duration({days: id % 20000}),
            home: point({longitude: 180 * sin(id), latitude: 90 * cos(id)})
        })
    } IN TRANSACTIONS OF 10000 ROWS
    """,
    """
    UNWIND range(0, $relationships - 1) AS i CALL (i) {
        MATCH (a:Person {id: i % $nodes})
        MATCH (b:Person {id: toInteger($nodes * (i * 0.6180339887 % 1) ^ 3)})
        CREATE (a)-[:KNOWS {value: CASE i % 8
            WHEN 0 THEN i * 1000000007
            WHEN 1 THEN sqrt(sin(i) + 0.99)
            WHEN 2 THEN 'é ' + i
            WHEN 3 THEN i % 3 = 0
            WHEN 4 THEN [i / 7.0, 1.0 / (i % 100.0)]
            WHEN 5 THEN datetime({epochSeconds: i * 1999, timezone: 'Europe/Berlin'})
            WHEN 6 THEN duration({months: i % 13, nanoseconds: -i})
        END}]->(b)
    } IN TRANSACTIONS OF 10000 ROWS
    """,
)
"""A graph with hubs, and with values of many types, among them NaN and infinity."""
_READS: Final = (
    "MATCH (n) RETURN labels(n), properties(n)",
    "MATCH (a)-[r]->(b) RETURN [type(r)], properties(r), a.id, b.id",
)
_READ_S: Final = 3600.0
_RAW_STRUCTURES: Final = {
    bytes([tag]): lambda *fields, tag=tag: (chr(tag), *fields) for tag in b"DtTdIiEXY"
}
"""Keeps temporal values and points as they are on the wire. The driver's decoders round some, and
the importer's are under test."""


def elements(driver: Driver) -> Iterator[str]:
    """Yield an exact text for each node and relationship. The property ``id`` identifies a node."""
    with (
        driver.session(default_access_mode=READ_ACCESS, fetch_size=-1) as session,
        session.begin_transaction(timeout=_READ_S) as reading,
    ):
        connection: Any = reading._connection
        connection.hydration_handler.struct_hydration_functions.update(_RAW_STRUCTURES)
        for statement in _READS:
            for names, properties, *ends in reading.run(statement):
                yield repr((ends, sorted(names), sorted(properties.items())))


def digest(texts: Iterable[str]) -> str:
    """Return the size and the hash of a multiset."""
    count = total = 0
    for text in texts:
        count += 1
        total += int.from_bytes(sha256(text.encode()).digest())
    return f"{count:,} elements, digest {total % (1 << 256):064x}"


def main(
    vertices: Annotated[int, typer.Option(min=1)] = 100_000,
    edges: Annotated[int, typer.Option(min=0)] = 1_000_000,
    servers: Annotated[int, typer.Option(min=1, help="Servers of the target.")] = 1,
) -> None:
    """Fill a Neo4j server, copy it into a new cluster, and compare both by value."""
    port = free_run(servers)
    with (
        tempfile.TemporaryDirectory() as folder,
        neo4j_server(Path(folder, "neo4j"), jvm_options=QUICK_START) as neo4j,
        LocalCluster(servers, bolt_port=port) as cluster,
        GraphDatabase.driver(neo4j.url) as source,
        GraphDatabase.driver(f"bolt://{HOST}:{port}") as target,
    ):
        say(f"filling Neo4j {LTS}")
        with source.session() as session:
            for statement in _FILL:
                session.run(statement, nodes=vertices, relationships=edges).consume()
        cluster.wait_ready(READY_S)
        kotoba = str(Path(sys.executable).with_name("kotoba"))
        command = [kotoba, f"--url={cluster.urls[0]}", "import", f"--from={neo4j.url}"]
        subprocess.run(command, cwd=folder, env=node_environment(), check=True)
        say("comparing")
        original, copy = digest(elements(source)), digest(elements(target))
    print(f"Neo4j   {original}\nKotoba  {copy}")
    if original != copy:
        raise typer.Exit(1)
