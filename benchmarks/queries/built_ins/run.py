"""Loads and measures one database at a time, so that neither takes CPU from the other.

A statement is repeated through Neo4j's driver, and its best run counts. That leaves out planning,
the filling of caches, and the work of background threads. The time of a write that is rolled back
ends with its result, so it includes no commit in either database.
"""

import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import closing, suppress
from pathlib import Path
from typing import Final, NamedTuple

import neo4j
from neo4j.exceptions import Neo4jError

from benchmarks.harness.command import say
from benchmarks.harness.cypher.database import Bolt, Refused, Rows
from benchmarks.harness.cypher.kotoba import KotobaOverBolt
from benchmarks.harness.cypher.peers import Neo4j, warm_jvm
from benchmarks.harness.usage import cpu_s, process_cpu_s
from benchmarks.queries.built_ins.graph import NAMED_GRAPH, SCHEMA, additions, write_files
from benchmarks.queries.built_ins.statements import Statement

__all__ = ["Results", "Run", "measure_kotoba", "measure_neo4j"]

_RUNS_MAX: Final = 5
_ENOUGH_MS: Final = 100
"""After two runs, a statement is repeated only until its runs have taken this long."""
_ONCE_MS: Final = 3_000
"""In Kotoba, a run that takes this long is not repeated: filling a cache is a small part of it."""
_TIMEOUT_S: Final = 60
_REHEARSAL_S: Final = 0.03
"""The time of each statement in a round of the warm-up."""
_PROGRESS_STEP: Final = 50


class Run(NamedTuple):
    wall_ms: float = 0.0
    cpu_ms: float = 0.0
    """The server's, over all its threads."""
    answer: Rows | None = None
    error: str | None = None


Results = dict[str, list[Run]]
"""The best run at each size, by the statement's name."""


def measure_kotoba(
    statements: Sequence[Statement], sizes: Sequence[int], folder: Path, release: Path | None = None
) -> Results:
    """``release`` is the bin folder of another installation."""
    results: Results = {statement.name: [] for statement in statements}
    files = folder / "import"
    files.mkdir(parents=True)
    with closing(KotobaOverBolt(folder, 1, None, import_dir=str(files))) as database:
        if release:
            database.use_release(release)
        database.start()
        server = _Server("Kotoba", database.bolt, lambda: sum(cpu_s(database.cluster)), _ONCE_MS)
        for rows in server.grow(sizes, files):
            while database.has_search_backlog():
                time.sleep(0.2)
            server.execute(["CALL db.resampleOutdatedIndexes()", *NAMED_GRAPH], rows)
            server.measure(statements, rows, results)
    return results


def measure_neo4j(statements: Sequence[Statement], sizes: Sequence[int], folder: Path) -> Results:
    """Names that Neo4j lacks are left out."""

    def rehearse() -> None:
        for statement in statements:
            end = time.monotonic() + _REHEARSAL_S
            with suppress(Neo4jError, Refused):  # the measurement reports it
                while time.monotonic() < end:
                    server.run(statement, sizes[0])

    with closing(Neo4j(folder, with_apoc=True)) as database:
        names = database.execute("SHOW FUNCTIONS YIELD name RETURN toLower(name)", {})
        names += database.execute("SHOW PROCEDURES YIELD name RETURN 'call ' + toLower(name)", {})
        known = {"", *(name for (name,) in names)}
        statements = [entry for entry in statements if entry.built_in.lower() in known]
        if not statements:
            return {}
        results: Results = {statement.name: [] for statement in statements}
        server = _Server("Neo4j", database.bolt, lambda: process_cpu_s(database.pid))
        for rows in server.grow(sizes, folder):
            server.execute(["CALL db.prepareForReplanning()"], rows)
            if rows == sizes[0]:
                warm_jvm(database, rehearse)
            server.measure(statements, rows, results)
    return results


class _Server(NamedTuple):
    name: str
    bolt: Bolt
    cpu_s: Callable[[], float]
    once_ms: float = float("inf")

    def grow(self, sizes: Sequence[int], files: Path) -> Iterator[int]:
        """Yield each size, once the graph and the files have it."""
        self.execute([*SCHEMA, "CALL db.awaitIndexes()"], 0)
        for start, stop in zip([0, *sizes], sizes, strict=False):
            say(f"{self.name}: loading {stop:,} rows")
            for text, parameters in additions(start, stop):
                self.bolt.execute(text, parameters)
            write_files(files, stop)
            yield stop

    def execute(self, texts: Sequence[str], rows: int) -> None:
        for text in texts:
            self.bolt.execute(text, {"rows": rows})

    def measure(self, statements: Sequence[Statement], rows: int, results: Results) -> None:
        began = time.monotonic()
        for done, statement in enumerate(statements, start=1):
            results[statement.name].append(self._best_run(statement, rows))
            if done % _PROGRESS_STEP == 0 or done == len(statements):
                progress = f"{done} of {len(statements)} in {time.monotonic() - began:.0f} s"
                say(f"{self.name}, {rows:,} rows: {progress}")

    def _best_run(self, statement: Statement, rows: int) -> Run:
        try:
            runs = [self.run(statement, rows)]
            while len(runs) < _RUNS_MAX and sum(run.wall_ms for run in runs) < (
                self.once_ms if len(runs) == 1 else _ENOUGH_MS
            ):
                runs.append(self.run(statement, rows))
        except (Neo4jError, Refused) as error:
            return Run(error=str(error))
        wall_ms, cpu_ms = min(run.wall_ms for run in runs), min(run.cpu_ms for run in runs)
        return Run(wall_ms, cpu_ms, runs[-1].answer)

    def run(self, statement: Statement, rows: int) -> Run:
        self.execute(statement.before, rows)
        with self.bolt.driver.session(database=self.bolt.database) as session:
            if statement.rollback:
                with closing(session.begin_transaction(timeout=_TIMEOUT_S)) as transaction:
                    run = self._timed(lambda: transaction.run(statement.text, rows=rows))
            else:
                query = neo4j.Query(statement.text, timeout=_TIMEOUT_S)
                run = self._timed(lambda: session.run(query, rows=rows))
        self.execute(statement.after, rows)
        return run

    def _timed(self, send: Callable[[], neo4j.Result]) -> Run:
        cpu_began, began = self.cpu_s(), time.perf_counter()
        answer = send().values()
        wall_s = time.perf_counter() - began
        return Run(1_000 * wall_s, 1_000 * (self.cpu_s() - cpu_began), answer)
