"""Loads and measures one database at a time, so that neither takes CPU from the other.

A run is one explicit transaction through Neo4j's driver, with parameters of its own. Writes come
last, and commit. Both databases are warmed up with transactions that are rolled back: Neo4j
compiles its code, and Kotoba decodes columns and builds value indexes. Kotoba's warm-up is timed.
"""

import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import closing, contextmanager, suppress
from dataclasses import dataclass, field
from itertools import count
from pathlib import Path
from statistics import median
from typing import Final

import neo4j
from neo4j.exceptions import Neo4jError
from neo4j.graph import Entity

from benchmarks.harness.command import say
from benchmarks.harness.cypher.database import Bolt
from benchmarks.harness.cypher.kotoba import KotobaOverBolt
from benchmarks.harness.cypher.peers import Neo4j, warm_jvm
from benchmarks.queries.libraries.graph import INDEXES, generate, parameters
from benchmarks.queries.libraries.statements import Statement

__all__ = ["Results", "Series", "canonical", "measure_kotoba", "measure_neo4j"]

_RUNS: Final = 10
_READ_S: Final = 2.0
"""A read ends early once its repetitions have taken this long."""
_TIMEOUT_S: Final = 20
_WARM_UP_ROUNDS_MAX: Final = 6
_INDEXING_S: Final = 1_800
_POLL_S: Final = 2.0


@dataclass(slots=True)
class Series:
    """The runs of one statement in one database."""

    times_ms: list[float] = field(default_factory=list)
    answers: list[object] = field(default_factory=list)
    error: str | None = None
    cold_ms: list[float] = field(default_factory=list)
    """The runs of the warm-up, if they were timed."""

    @property
    def median_ms(self) -> float:
        """The first run, which plans the statement and fills caches, is left out."""
        return median(self.times_ms[1:])


Results = dict[Statement, Series]


def measure_kotoba(
    statements: Sequence[Statement], scale: float, folder: Path, servers: int
) -> Results:
    with closing(KotobaOverBolt(folder, servers, None)) as database:
        with _phase("loading Kotoba"):
            database.import_tables(generate(scale))
        _create_indexes(database.bolt)
        with _phase("the warm-up"):
            cold = [_measure(database.bolt, entry, scale, commit=False) for entry in statements]
        results = _measure_all(database.bolt, statements, scale)
    for series, warm_up in zip(results.values(), cold, strict=True):
        series.cold_ms, series.error = warm_up.times_ms, series.error or warm_up.error
    return results


def measure_neo4j(statements: Sequence[Statement], scale: float, folder: Path) -> Results:
    statements = [statement for statement in statements if statement.has_peer]
    if not statements:
        return {}
    turns = count(_RUNS)

    def rehearse() -> None:
        for statement in statements:
            end = time.monotonic() + 0.2
            with suppress(Neo4jError):  # the measurement reports it
                while time.monotonic() < end:
                    _run(database.bolt, statement, next(turns), scale, commit=False)

    with closing(Neo4j(folder)) as database:
        with _phase("loading Neo4j"):
            database.load(generate(scale))
        _create_indexes(database.bolt)
        with _phase("the warm-up"):
            warm_jvm(database, rehearse, _WARM_UP_ROUNDS_MAX)
        return _measure_all(database.bolt, statements, scale)


@contextmanager
def _phase(name: str) -> Iterator[None]:
    say(name)
    began = time.monotonic()
    yield
    say(f"{name} took {time.monotonic() - began:.0f} s")


@_phase("building indexes")
def _create_indexes(bolt: Bolt) -> None:
    for text in INDEXES:
        bolt.execute(text, {})
    deadline = time.monotonic() + _INDEXING_S
    building = "SHOW INDEXES YIELD name, state, populationPercent WHERE state <> 'ONLINE'"
    while pending := bolt.execute(building, {}):
        if time.monotonic() > deadline:
            raise TimeoutError(f"these indexes were not built: {pending}")
        say(", ".join(f"{name} {percent:.0f} %" for name, _, percent in pending))
        time.sleep(_POLL_S)


@_phase("measuring")
def _measure_all(bolt: Bolt, statements: Sequence[Statement], scale: float) -> Results:
    return {statement: _measure(bolt, statement, scale) for statement in statements}


def _measure(bolt: Bolt, statement: Statement, scale: float, *, commit: bool = True) -> Series:
    say(statement.name)
    series = Series()
    try:
        for turn in range(_RUNS) if commit else range(_RUNS, 2 * _RUNS):
            took_ms, answer = _run(bolt, statement, turn, scale, commit=commit)
            series.times_ms.append(took_ms)
            series.answers.append(answer)
            if not statement.writes and sum(series.times_ms[1:]) > 1_000 * _READ_S:
                break
    except Neo4jError as error:
        series.error = f"{error.code}: {error.message}"
    return series


def _run(
    bolt: Bolt, statement: Statement, turn: int, scale: float, *, commit: bool
) -> tuple[float, object]:
    """Return the milliseconds of one transaction, and its rows and counters."""
    text = statement.text.replace("#", str(turn))
    values = parameters(f"{statement.name} {turn}", scale)
    values = {name: value for name, value in values.items() if f"${name}" in text}
    mode = neo4j.WRITE_ACCESS if statement.writes else neo4j.READ_ACCESS
    with bolt.driver.session(database=bolt.database, default_access_mode=mode) as session:
        began = time.perf_counter()
        with session.begin_transaction(timeout=_TIMEOUT_S) as transaction:
            result = transaction.run(text, values)
            rows, counters = result.values(), result.consume().counters
            if not commit:
                transaction.rollback()
        took_ms = 1_000 * (time.perf_counter() - began)
    content = len(rows) if statement.is_search else canonical([*map(tuple, rows)])
    nodes = counters.nodes_created, counters.nodes_deleted
    return took_ms, (content, nodes, counters.relationships_created, counters.relationships_deleted)


def canonical(value: object) -> str:
    """Describe a value without ids, and without the order of lists, which plans may choose."""
    if isinstance(value, Entity | Mapping):
        return f"{{{canonical([*value.items()])}}}"
    if isinstance(value, list):
        return f"[{', '.join(sorted(map(canonical, value)))}]"
    if isinstance(value, tuple):
        return f"({', '.join(map(canonical, value))})"
    return repr(value)
