"""Cypher benchmark driver: loads each database, then times each statement in one after the other.

A time runs from the request until the rows are Python objects. Only Kotoba receives writes, and
only while it is measured. Uncounted runs come first, which compile plans and warm up the JVM.
"""

import math
import shutil
import time
from collections.abc import Callable, Mapping, Sequence
from contextlib import ExitStack, closing, suppress
from dataclasses import dataclass, field
from functools import cache, partial
from pathlib import Path
from typing import Final

from benchmarks.harness.cypher.database import Database, Refused, Rows
from benchmarks.harness.cypher.kotoba import KotobaOverBolt
from benchmarks.harness.cypher.peers import warm_jvm
from benchmarks.harness.cypher.shop import generate, sizes
from benchmarks.harness.cypher.statements import STATEMENTS, Statement

__all__ = ["OURS", "Plan", "Results", "Series", "are_equal", "run"]

OURS: Final = "Kotoba"
_RUNS_MIN: Final = 3
"""Each database runs a statement at least this often, and these answers are compared."""


@dataclass(frozen=True, slots=True)
class Plan:
    scale: float = 1.0
    seconds: float = 2.0
    dirty: bool = False
    writes_per_s: int = 0
    servers: int = 3
    cache_bytes: int | None = None
    statements: Sequence[Statement] = STATEMENTS


@dataclass(slots=True)
class Series:
    """The runs of one statement in one database."""

    times_ms: list[float] = field(default_factory=list)
    error: str | None = None
    differs: bool = False
    """An answer differs from Kotoba's."""


@dataclass(slots=True)
class Results:
    build_s: float | None
    """From a restart until every server's column cache is built. None if it is off or too small."""
    series: dict[Statement, dict[str, Series]] = field(default_factory=dict)
    cache: dict[str, float] = field(default_factory=dict)
    writes: list[bool] = field(default_factory=list)
    """One entry per background write: True if it succeeded."""
    writing_s: float = 0.0

    @property
    def is_correct(self) -> bool:
        """Kotoba ran every statement, and no peer had another answer."""
        return not any(
            row[OURS].error or any(one.differs for one in row.values())
            for row in self.series.values()
        )


def run(
    plan: Plan,
    folder: Path,
    peers: Mapping[str, Callable[[Path], Database]],
    say: Callable[[str], None],
) -> Results:
    """Run the benchmark, reusing the data of this scale that ``folder`` has."""
    tables, customers = cache(partial(generate, plan.scale)), sizes(plan.scale)["Customer"]
    with ExitStack() as stack:

        def loaded[D: Database](name: str, create: Callable[[Path], D]) -> D:
            home = folder.absolute() / f"shop-{plan.scale:g}" / name
            marker = home / "loaded"
            if not marker.exists():
                shutil.rmtree(home, ignore_errors=True)  # what an interrupted load left
                home.mkdir(parents=True)
            say(f"{'opening' if marker.exists() else 'loading'} {name}")
            database = create(home)
            stack.enter_context(closing(database))
            if not marker.exists():
                database.load(tables())
                marker.touch()
            return database

        cluster = partial(KotobaOverBolt, servers=plan.servers, cache_bytes=plan.cache_bytes)
        ours = loaded(f"{OURS}-{plan.servers}", cluster)
        say(f"restarting {OURS}, and waiting for its column cache")
        results = Results(ours.restart())
        others = {name: loaded(name, create) for name, create in peers.items()}
        tables.cache_clear()  # A million tuples would slow this process's garbage collector.
        for database in others.values():
            warm_jvm(database, partial(_run_briefly, plan.statements, customers, database))
        for number, statement in enumerate(plan.statements, start=1):
            say(f"{number}/{len(plan.statements)} {statement.kind}: {statement.name}")
            measure = partial(_measure, statement, plan.seconds, customers)
            with ours.writing(plan.writes_per_s, customers) as writes:
                began = time.monotonic()
                series, expected = measure(ours, ours.write if plan.dirty else None)
                results.writing_s += time.monotonic() - began
            results.writes += writes
            row = results.series[statement] = {OURS: series}
            for name, database in others.items():
                row[name], answers = measure(database, None)
                row[name].differs = not all(map(partial(are_equal, statement), expected, answers))
        results.cache = ours.cache_metrics()
        return results


def _run_briefly(statements: Sequence[Statement], customers: int, database: Database) -> None:
    for statement in statements:
        end = time.monotonic() + 0.5
        with suppress(Refused):  # the measurement reports it
            while time.monotonic() < end:
                database.execute(statement.text, statement.parameters(time.time_ns(), customers))


def _measure(
    statement: Statement,
    seconds: float,
    customers: int,
    database: Database,
    before: Callable[[], None] | None,
) -> tuple[Series, list[Rows]]:
    """Return the times and the first answers. The warm-up has other parameters."""
    series, answers = Series(), list[Rows]()

    def timed(turn: int) -> float:
        parameters = statement.parameters(turn, customers)
        if before is not None:
            before()
        began = time.perf_counter()
        rows = database.execute(statement.text, parameters)
        took_ms = (time.perf_counter() - began) * 1_000
        if turn < _RUNS_MIN:
            answers.append(rows)
        return took_ms

    try:
        end, turn = time.monotonic() + seconds / 2, 1 << 32
        timed(turn)
        while time.monotonic() < end:
            timed(turn := turn + 1)
        end = time.monotonic() + seconds
        while len(series.times_ms) < _RUNS_MIN or time.monotonic() < end:
            series.times_ms.append(timed(len(series.times_ms)))
    except RuntimeError as error:  # Refused, or an error of Ladybug
        series.error = str(error)
    return series, answers


def are_equal(statement: Statement, ours: Rows, theirs: Rows) -> bool:
    """Compare two answers: in order only if the statement sorts, and floats up to rounding."""
    if "ORDER BY" not in statement.text:
        ours, theirs = sorted(ours), sorted(theirs)
    return [*map(len, ours)] == [*map(len, theirs)] and all(
        a == b or (isinstance(a, float) and isinstance(b, float) and math.isclose(a, b))
        for one, other in zip(ours, theirs, strict=True)
        for a, b in zip(one, other, strict=True)
    )
