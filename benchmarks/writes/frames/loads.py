"""Loads generated tables in one way, and prints the CPU seconds and the peak memory as JSON.

    python loads.py WAY NODES FOLDER [NEO4J_URL NEO4J_PID]

It imports nothing of the benchmarks, so that the interpreter of another release can run it.
"""

import json
import os
import sys
import time
from collections.abc import Callable
from importlib import import_module
from pathlib import Path
from typing import Any, Final

import numpy as np
import pyarrow as pa

EDGES_PER_NODE: Final = 4
_NEO4J_ROWS: Final = 10_000
_CHECKSUM: Final = "MATCH (a:Person)-[k:KNOWS]->(b:Person) RETURN sum(a.age * k.since + b.id)"

Load = Callable[[pa.Table, pa.Table], object]
Product = tuple[Load, Callable[[], Any]]
"""A load, and a function that returns the checksum of what is stored."""


def _kotoba(way: str, folder: Path) -> Product:
    db = import_module("kotobadb").open(folder / "graph")

    def load(people: pa.Table, knows: pa.Table) -> None:
        if way == "graph":
            edges = {("Person", "KNOWS", "Person"): knows}
            db.load_graph({"Person": people}, edges, key="id", progress=False)
        else:
            db.load_nodes(people, "Person", key="id", progress=False)
            db.load_edges(knows, "KNOWS", source_key=("Person", "id"), progress=False)

    return load, lambda: db.cypher(_CHECKSUM).value()


def _ladybug(folder: Path) -> Product:
    ladybug = import_module("ladybug")
    run = ladybug.Connection(ladybug.Database(str(folder / "graph"))).execute

    def load(people: pa.Table, knows: pa.Table) -> None:
        run("CREATE NODE TABLE Person (id INT64 PRIMARY KEY, name STRING, age INT64)")
        run("CREATE REL TABLE KNOWS (FROM Person TO Person, since INT64)")
        run("COPY Person FROM $rows", {"rows": people})
        run("COPY KNOWS FROM $rows", {"rows": knows})

    return load, lambda: run(_CHECKSUM).get_next()[0]


def _neo4j(url: str) -> Product:
    run = import_module("neo4j").GraphDatabase.driver(url).execute_query
    merge = "MERGE (p:Person {id: row.id}) SET p.name = row.name, p.age = row.age"
    link = (
        "MATCH (a:Person {id: row.source}), (b:Person {id: row.target}) "
        "CREATE (a)-[:KNOWS {since: row.since}]->(b)"
    )

    def load(people: pa.Table, knows: pa.Table) -> None:
        run("CREATE CONSTRAINT FOR (p:Person) REQUIRE p.id IS UNIQUE")
        for table, clauses in ((people, merge), (knows.sort_by("source"), link)):
            for batch in table.to_batches(_NEO4J_ROWS):
                run(f"UNWIND $rows AS row {clauses}", rows=batch.to_pylist())

    return load, lambda: run(_CHECKSUM).records[0][0]


def _family(pid: int) -> list[int]:
    lists = Path(f"/proc/{pid}/task").glob("*/children")
    children = (int(child) for file in lists for child in file.read_text().split())
    return [pid, *(member for child in children for member in _family(child))]


def _cpu_s(roots: list[int]) -> float:
    """Workers that have ended count in their parent's ``stat``."""
    total = 0.0
    for pid in (member for root in roots for member in _family(root)):
        ended = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[13:15]
        total += time.clock_gettime(~pid << 3 | 2) + sum(map(int, ended)) / os.sysconf("SC_CLK_TCK")
    return total


def _peak_mib(roots: list[int]) -> float:
    texts = (Path(f"/proc/{pid}/status").read_text() for root in roots for pid in _family(root))
    return sum(int(text.split("VmHWM:")[1].split()[0]) for text in texts) / 1024


def _main(way: str, nodes: str, folder: str, url: str = "", *server: str) -> None:
    count, chance = int(nodes), np.random.default_rng(1)
    ages, names = chance.integers(0, 90, count), [f"p{number}" for number in range(count)]
    source, target, since = chance.integers(0, count, (3, EDGES_PER_NODE * count))
    people = pa.table({"id": np.arange(count), "name": names, "age": ages})
    knows = pa.table({"source": source, "target": target, "since": since})
    if way == "neo4j":
        load, checksum = _neo4j(url)
    else:
        load, checksum = _ladybug(Path(folder)) if way == "ladybug" else _kotoba(way, Path(folder))
    roots = [os.getpid(), *map(int, server)]
    before = _cpu_s(roots)
    load(people, knows)
    cost = _cpu_s(roots) - before, _peak_mib(roots)
    if checksum() != int((ages[source] * since + target).sum()):
        sys.exit(f"{way} has stored another graph")
    print(json.dumps(cost))


if __name__ == "__main__":
    _main(*sys.argv[1:])
