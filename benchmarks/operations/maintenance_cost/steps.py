"""The steps, in order. Each checks its answers, returns its rows, and can be repeated."""

import shutil
from collections.abc import Callable
from contextlib import closing
from pathlib import Path
from typing import Any, Final

import numpy as np
import pyarrow.compute
import pyarrow.parquet

from benchmarks.harness.cypher.kotoba import Kotoba
from benchmarks.operations.maintenance_cost.graph import Array, Graph
from benchmarks.operations.maintenance_cost.progress import index_builds, replica_moves, showing
from kotoba_client import Client

__all__ = ["STEPS", "Run"]

_LONG_S: Final = 3_600
"""The timeout of statements whose work grows with the graph. Others have the server's default."""
_SAMPLES: Final = 300
_UPDATES_MAX: Final = 90_000
_COUNTS: Final = "RETURN COUNT { MATCH (n) }, COUNT { MATCH ()-[r]->() }"


class Run:
    """The generated graph, and the server that holds it."""

    def __init__(self, folder: Path, graph: Graph) -> None:
        self._folder, self._graph, self._tables = folder, graph, graph.tables
        self._backups = folder / "backups"
        self._backups.mkdir(exist_ok=True)
        self._inputs = [*graph.write(folder / "input")]
        self.server: Final = Kotoba(folder, 1, None, backup_targets=self._backups)

    def bulk_import(self) -> int:
        state = f"--state={self._folder / 'input' / 'state'}"
        self.server.command("import", "--bulk", "--id-type=integer", state, *self._inputs)
        _expect(self._rows(_COUNTS), [[self._graph.nodes, self._graph.relationships]])
        return self._graph.nodes + self._graph.relationships

    def constraints(self) -> int:
        for label in self._graph.sizes:
            self._long(f"CREATE CONSTRAINT IF NOT EXISTS FOR (n:{label}) REQUIRE n.id IS UNIQUE")
        self._long(f"CALL db.awaitIndexes({_LONG_S})")
        return sum(self._graph.sizes.values())

    def full_text(self) -> int:
        self._long("CREATE FULLTEXT INDEX titles IF NOT EXISTS FOR (p:Product) ON EACH [p.title]")
        self._long(f"CALL db.awaitIndexes({_LONG_S})")
        search = "CALL db.index.fulltext.queryNodes('titles', '37') YIELD node RETURN node.id"
        _expect(self._rows(search), [[37]])
        return self._tables["Product"].count

    def keys(self, database: str = "neo4j") -> int:
        text = "MATCH (o:Purchase {id: $id}) RETURN o.id, o.day, o.channel, o.cents"
        ids, purchases = self._sample("Purchase"), self._tables["Purchase"]
        _expect(self._for_each(text, ids, database), purchases.values(ids, *purchases.columns))
        return len(ids)

    def hops(self, database: str = "neo4j") -> int:
        text = "MATCH (:Customer {id: $id})-[:PLACED]->(o)-[i:INCLUDES]->(p) "
        ids, included = self._sample("Customer"), self._tables["INCLUDES"]
        rows = included.rows_with("source", self._tables["PLACED"].rows_with("source", ids))
        found = self._for_each(text + "RETURN o.id, p.id, i.quantity", ids, database)
        _expect(found, included.values(rows, "source", "target", "quantity"))
        return len(ids)

    def scans(self) -> int:
        scans = ("(x:Purchase)", "Purchase", "cents"), ("()-[x:REVIEWED]->()", "REVIEWED", "stars")
        for pattern, name, key in scans:
            table = self._tables[name]
            found = self._long(f"MATCH {pattern} RETURN count(*), sum(x.{key})")
            _expect(found, [[table.count, table.total(table.columns[key])]])
        return sum(self._tables[name].count for _, name, _ in scans)

    def join(self) -> int:
        text = (
            "MATCH (c:Customer)-[:PLACED]->(o)-[i:INCLUDES]->() "
            "WHERE c.born < o.day + 1500 RETURN sum(i.quantity)"
        )
        born, day = (
            self._tables["Customer"].columns["born"],
            self._tables["Purchase"].columns["day"],
        )
        placed, included = self._tables["PLACED"], self._tables["INCLUDES"]

        def quantities(rows: Array) -> Array:
            purchases = included.columns["source"](rows)
            matches = born(placed.columns["source"](purchases)) < day(purchases) + 1500
            return included.columns["quantity"](rows[matches])

        _expect(self._long(text), [[included.total(quantities)]])
        return placed.count + included.count

    def writes(self) -> int:
        ids, customer = self._sample("Customer"), "MATCH (c:Customer {id: $id})"
        self._for_each(f"{customer}, (p:Product {{id: $id}}) MERGE (c)-[:WANTS]->(p)", ids)
        found = self._for_each(f"{customer}-[w:WANTS]->(p) DELETE w RETURN p.id", ids)
        _expect(found, self._tables["Product"].values(ids, "id"))
        return 2 * len(ids)

    def update(self) -> int:
        count = min(self._tables["Product"].count, _UPDATES_MAX)
        self._long(
            f"MATCH (p:Product) WHERE p.id < {count} CALL (p) {{ SET p.stock = 1 }} IN TRANSACTIONS"
        )
        _expect(self._rows("MATCH (p:Product) RETURN sum(p.stock)"), [[count]])
        return count

    def restart(self) -> int:
        self.server.cluster.stop()
        self.server.start()
        self.join()
        return self._size()

    def page_rank(self) -> int:
        found = self._long("CALL algo.pageRank({}) YIELD score RETURN count(score)")
        _expect(found, [self._counts()[:1]])
        return self._size()

    def hub(self) -> int:
        self._long("MATCH (h:Hub) DETACH DELETE h")
        _expect(self._rows("MATCH (h:Hub) RETURN h") + self._rows(_COUNTS), [self._counts()])
        return self._tables["IN"].count

    def export(self) -> int:
        folder = self._folder / "export"
        shutil.rmtree(folder, ignore_errors=True)
        folder.mkdir()
        nodes, edges = folder / "nodes.parquet", folder / "edges.parquet"
        self.server.command("export", f"--nodes={nodes}", f"--edges={edges}")
        sums = (nodes, "Purchase", "cents"), (edges, "INCLUDES", "quantity")
        for count, (path, name, key) in zip(self._counts(), sums, strict=True):
            table = self._tables[name]
            _expect([_count_and_sum(path, key)], [[count, table.total(table.columns[key])]])
        shutil.rmtree(folder)
        return self._size()

    def backup(self) -> int:
        self.server.command("backup", str(self._backups), "--share=1")
        return self._size()

    def verify(self) -> int:
        self.server.command("verify", str(self._backups))
        return self._size()

    def restore(self) -> int:
        self._long("DROP DATABASE copy IF EXISTS WAIT")
        self.server.command("--database", "copy", "restore", str(self._backups), "--from", "neo4j")
        self.server.command("--database", "copy", "restore", "--watch-cache")
        _expect(self._rows(_COUNTS, "copy", _LONG_S), [self._counts()])
        self.keys("copy")
        self.hops("copy")
        return self._size()

    def grow(self) -> int:
        self._long("DROP DATABASE copy IF EXISTS WAIT")
        with showing(self.server.cluster.urls[0], replica_moves):
            self.server.add_servers(2)
        return 2 * self._size()

    def replace(self) -> int:
        with showing(self.server.cluster.urls[0], replica_moves):
            self.server.replace_server("node2")
        self.keys()
        return self._size()

    def _counts(self) -> list[int]:
        """Return the generator's nodes and relationships, with the hub's if that still exists."""
        is_deleted = not self._rows("MATCH (h:Hub) RETURN h.id")
        spokes = self._tables["IN"].count
        return [self._graph.nodes - is_deleted, self._graph.relationships - is_deleted * spokes]

    def _size(self) -> int:
        return sum(self._counts())

    def _sample(self, label: str) -> Array:
        count = self._tables[label].count
        return np.random.default_rng(0).choice(count, min(count, _SAMPLES), replace=False)

    def _for_each(self, text: str, ids: Array, database: str = "neo4j") -> list[Any]:
        with Client(*self.server.cluster.urls, database=database) as client:
            return [row for key in ids.tolist() for row in client.cypher(text, {"id": key}).rows]

    def _rows(self, text: str, database: str = "neo4j", timeout_s: int | None = None) -> list[Any]:
        with Client(*self.server.cluster.urls, database=database, timeout_s=timeout_s) as client:
            return [*client.cypher(text).rows]

    def _long(self, text: str) -> list[Any]:
        with showing(self.server.cluster.urls[0], index_builds):
            return self._rows(text, timeout_s=_LONG_S)


def _count_and_sum(path: Path, key: str) -> list[int]:
    with closing(pyarrow.parquet.ParquetFile(path)) as file:
        names = [name for name in file.schema_arrow.names if name.partition(":")[0] == key]
        sums = (pyarrow.compute.sum(part[0]).as_py() for part in file.iter_batches(columns=names))
        return [file.metadata.num_rows, sum(filter(None, sums))]


def _expect(found: list[Any], expected: list[Any]) -> None:
    if sorted(map(list, found)) != sorted(expected):
        raise AssertionError(f"expected {expected!s:.500}, but found {found!s:.500}")


STEPS: Final[dict[str, tuple[str, Callable[[Run], int]]]] = {
    "import": ("Bulk import, with the column cache", Run.bulk_import),
    "constraints": ("Uniqueness constraints on all nodes", Run.constraints),
    "full-text": ("A full-text index", Run.full_text),
    "keys": ("Reads by key", Run.keys),
    "hops": ("The first reads of two hops", Run.hops),
    "warm-hops": ("The same reads again", Run.hops),
    "scans": ("The first scans of two properties", Run.scans),
    "warm-scans": ("The same scans again", Run.scans),
    "join": ("The first join", Run.join),
    "warm-join": ("The same join again", Run.join),
    "writes": ("Writes of a relationship", Run.writes),
    "update": ("`SET`, `IN TRANSACTIONS`", Run.update),
    "restart": ("A restart, until a join has answered", Run.restart),
    "page-rank": ("PageRank of the whole graph", Run.page_rank),
    "hub": ("Deleting a hub", Run.hub),
    "export": ("Export to Parquet", Run.export),
    "backup": ("Backup with `--share=1`", Run.backup),
    "verify": ("`kotoba verify`", Run.verify),
    "restore": ("Restore as a second database, with its column cache", Run.restore),
    "grow": ("Growing from one server to three", Run.grow),
    "replace": ("Replacing a dead server of three", Run.replace),
}
"""The title and the work of each step, by its name in ``--skip``."""
