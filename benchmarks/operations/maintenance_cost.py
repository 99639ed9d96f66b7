"""The cost of operations on a large graph: ``python -m benchmarks maintenance-cost``.

One server has default settings. The graph is that of the Cypher benchmark, with the hub of
``hub-deletion``. A step's CPU time is that of the server and of the ``kotoba`` command. It counts
until the server has been idle for a second, so it includes the compactions that the step causes.
Work that a timer starts later, such as saving a search index, counts for a later step.

The run fails if a count of nodes or relationships differs from that of the generated graph.
"""

from __future__ import annotations

import os
import tempfile
import time
from collections.abc import Iterator
from contextlib import closing, contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Annotated, Any, Final

import pyarrow.parquet
import typer

from benchmarks.availability.hub_deletion import hub_tables
from benchmarks.harness.command import say
from benchmarks.harness.cypher.kotoba import Kotoba
from benchmarks.harness.cypher.shop import generate, sizes
from benchmarks.harness.usage import core_percent, cpu_s, file_sizes, peak_mib, reset_peak
from kotoba_client import Client

__all__ = ["Step", "measure", "report"]

_TIMEOUT_S: Final = 3_600
_IDLE_PERCENT: Final = 15
_JOIN: Final = "MATCH (c:Customer)-[:PLACED]->(o) WHERE c.born < o.cents + 2000 RETURN count(*)"
_UPDATE: Final = (
    "MATCH (p:Product) CALL (p) { SET p.price = p.price + 1 } IN TRANSACTIONS RETURN count(*)"
)
_RELATIONSHIPS: Final = "MATCH ()-[r]->() RETURN count(r)"


@dataclass(frozen=True, slots=True)
class Step:
    title: str
    seconds: float
    cpu_s: float
    peak_mib: float
    """The server's highest resident memory during the step."""
    disk_mib: float


class _Server:
    """Runs statements without the default timeout, and records the cost of each step."""

    def __init__(self, database: Kotoba) -> None:
        self._cluster = database.cluster
        self.steps: list[Step] = []

    def run(self, text: str, database: str = "neo4j") -> Any:
        """Return the first value of the result, if it has one."""
        with Client(*self._cluster.urls, database=database, timeout_s=_TIMEOUT_S) as client:
            rows = client.cypher(text).rows
        return rows[0][0] if rows else None

    @contextmanager
    def step(self, title: str) -> Iterator[None]:
        say(title)
        reset_peak(self._cluster)
        began, cpu_before = time.monotonic(), self._cpu_s()
        yield
        seconds = time.monotonic() - began
        for _ in range(_TIMEOUT_S):
            if max(core_percent(self._cluster, 1)) < _IDLE_PERCENT:
                break
        else:
            raise TimeoutError(f"the server stays busy after: {title}")
        disk = sum(file_sizes(self._cluster.folder / "node1").values()) / (1 << 20)
        cpu, peak = self._cpu_s() - cpu_before, max(peak_mib(self._cluster))
        self.steps.append(Step(title, seconds, cpu, peak, disk))
        say(_row(self.steps[-1]))

    def _cpu_s(self) -> float:
        # Commands, and a server that was stopped, count as children that have ended.
        times = os.times()
        return sum(cpu_s(self._cluster)) + times.children_user + times.children_system


def measure(folder: Path, scale: float) -> list[Step]:
    (backups := folder / "backups").mkdir()
    say("Generating the graph")
    counts, (hub, spokes) = sizes(scale), hub_tables(scale)
    shop = generate(scale)
    nodes = sum(counts.values())
    relationships = sum(len(table.rows) for table in shop if table.ends)
    with closing(Kotoba(folder, 1, None, backup_targets=backups)) as database:
        files = database.write_tables([*shop, hub, spokes])
        database.start()
        server = _Server(database)
        step, run = server.step, server.run
        with step("Bulk import, and the first build of the column cache"):
            database.command("import", "--bulk", *files)
            assert run(_RELATIONSHIPS) == relationships + len(spokes.rows)
        with step(f"Uniqueness constraints on {nodes:,} nodes"):
            for label in counts:
                run(f"CREATE CONSTRAINT FOR (n:{label}) REQUIRE n.id IS UNIQUE")
        with step(f"A full-text index on {counts['Product']:,} titles"):
            run("CREATE FULLTEXT INDEX titles FOR (p:Product) ON EACH [p.title]")
            run(f"CALL db.awaitIndexes({_TIMEOUT_S})")
        with step("The first scan of a property"):
            assert run("MATCH (o:Purchase) WHERE o.cents > 0 RETURN count(*)") == counts["Purchase"]
        with step("A restart, until the first join has answered"):
            database.cluster.stop()
            database.start()
            assert run(_JOIN) == counts["Purchase"]
        with step("PageRank of the whole graph"):
            assert run("CALL algo.pageRank({}) YIELD score RETURN count(score)") == nodes + 1
        with step(f"`SET` on {counts['Product']:,} nodes, `IN TRANSACTIONS`"):
            assert run(_UPDATE) == counts["Product"]
        with step(f"Deleting a node with {len(spokes.rows):,} relationships"):
            run("MATCH (h:Hub) DETACH DELETE h")
        assert run(_RELATIONSHIPS) == relationships
        with step("Export to Parquet"):
            node_file, edge_file = folder / "nodes.parquet", folder / "edges.parquet"
            database.command("export", "--nodes", str(node_file), "--edges", str(edge_file))
        assert pyarrow.parquet.read_metadata(node_file).num_rows == nodes
        assert pyarrow.parquet.read_metadata(edge_file).num_rows == relationships
        with step("Backup with `--share=1`"):
            database.command("backup", str(backups), "--share=1")
        with step("Restore as a second database, with its column cache"):
            database.command("--database", "copy", "restore", str(backups), "--from", "neo4j")
            assert run(_RELATIONSHIPS, "copy") == relationships
    return server.steps


def _row(step: Step) -> str:
    cells = f"{step.seconds:.1f} | {step.cpu_s:.1f} | {step.peak_mib:,.0f} | {step.disk_mib:,.0f}"
    return f"| {step.title} | {cells} |"


def report(steps: list[Step]) -> Iterator[str]:
    """Yield the results as Markdown."""
    yield "| Step | Seconds | CPU, s | The server's peak memory, MiB | Disk, MiB |"
    yield "| --- | ---: | ---: | ---: | ---: |"
    yield from map(_row, steps)


def main(
    *, scale: Annotated[float, typer.Option(min=0, help="1 is 1.1 million relationships.")] = 3.0
) -> None:
    """Import, index, query, change, export, back up and restore a graph on one server."""
    with tempfile.TemporaryDirectory(prefix="kotoba-bench-") as folder:
        print(*report(measure(Path(folder), scale)), sep="\n")
