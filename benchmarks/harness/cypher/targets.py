"""The databases under test: each is started, loaded and indexed, and then serves Bolt."""

from collections.abc import Callable, Iterator, Sequence
from contextlib import closing, contextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Final

import neo4j

from benchmarks.harness.cypher.database import Database
from benchmarks.harness.cypher.kotoba import Kotoba
from benchmarks.harness.cypher.peers import ArcadeDB, Neo4j
from benchmarks.harness.cypher.shop import Table
from benchmarks.harness.usage import cpu_s, process_cpu_s
from kotoba_server.daemon.dev_cluster import HOST, free_run

__all__ = ["Target", "kotoba", "peer"]

_KEYED: Final = ("Product", "Purchase")
"""The labels whose ``id`` is made unique, beside that of customers."""
_SETTLE_S: Final = 600.0


@dataclass(frozen=True, slots=True)
class Target:
    database: Database
    driver: neo4j.Driver
    database_name: str
    cpu_s: Callable[[], float]
    """The CPU time of all its servers so far."""
    bolt_address: str
    """That of its first server."""
    login: tuple[str, str] | None = None


@contextmanager
def kotoba(
    folder: Path,
    tables: Sequence[Table],
    *,
    servers: int,
    partitions: int,
    zones: int | None = None,
    bin_folder: Path | None = None,
    **settings: object,
) -> Iterator[Target]:
    """Run a cluster of this release, or of the one that is installed in ``bin_folder``."""
    options = {"partition_count": partitions, "replication_factor": min(servers, 3), **settings}
    bolt_port = free_run(servers + 1)  # one more server may join
    database = Kotoba(folder, servers, None, bolt_port=bolt_port, **options)
    cluster = database.cluster
    for number, node in enumerate(cluster.nodes.values()):
        if zones is not None:
            node.command.append(f"--zone=zone{number * zones // servers}")
    if bin_folder is not None:
        database.use_release(bin_folder)
    with closing(database):
        database.load(tables)
        for label in _KEYED:
            database.constrain(label)
        database.execute("CREATE INDEX FOR (k:Category) ON (k.name)", {})
        database.execute("CALL db.awaitIndexes()", {})
        cluster.wait_settled(_SETTLE_S)
        address = f"{HOST}:{bolt_port}"
        with neo4j.GraphDatabase.driver(f"neo4j://{address}") as driver:
            yield Target(database, driver, "neo4j", lambda: sum(cpu_s(cluster)), address)


@contextmanager
def peer(server: type[Neo4j | ArcadeDB], folder: Path, tables: Sequence[Table]) -> Iterator[Target]:
    """Run one server of a peer, with the same data and indexes."""
    with closing(server(folder)) as database:
        database.load(tables)
        for label in _KEYED:
            database.constrain(label)
        database.index("Category", "name")
        bolt, used_s = database.bolt, partial(process_cpu_s, database.pid)
        yield Target(database, bolt.driver, bolt.database, used_s, bolt.address, bolt.login)
