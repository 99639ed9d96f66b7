"""Shared parts of the search benchmark: loading, timing, and the form of a result.

A time runs from the HTTP request until the rows are Python objects.
"""

import time
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from itertools import islice
from statistics import median
from typing import Final

from benchmarks.harness.cypher.kotoba import Kotoba

__all__ = ["Bench", "Measurement", "Operation"]

Operation = Callable[[int], object]
"""Takes the number of the run."""

_RUNS_MIN: Final = 3
_WAIT_S: Final = 1_800.0
_POLL_S: Final = 1.0
"""Longer than the interval at which a server updates its backlog metric."""


@dataclass(frozen=True, slots=True)
class Measurement:
    """Median times of one operation at one size."""

    name: str
    size: int
    ours_ms: float
    point_read_ms: float
    """The time that any statement takes."""
    library_ms: float
    note: str = ""


@dataclass(frozen=True, slots=True)
class Bench:
    """The settings of a run, and a cluster of its own for one workload to start and fill."""

    database: Kotoba
    scale: float
    seconds: float
    growth: bool
    say: Callable[[str], None]

    def sizes(self, full: int) -> list[int]:
        """Return the increasing sizes to measure at, for a workload of ``full`` at scale 1."""
        size = max(round(full * self.scale), 10)
        return [size // 10, size] if self.growth else [size]

    def load(self, statement: str, rows: Iterable[object], batch: int) -> None:
        """Run ``statement`` with each batch of ``rows`` as ``$rows``."""
        remaining = iter(rows)
        while some := list(islice(remaining, batch)):
            self.database.execute(statement, {"rows": some})

    def wait_for_indexes(self) -> None:
        """Wait until no server builds or merges an index, so that no such work is timed."""
        deadline = time.monotonic() + _WAIT_S
        while time.monotonic() < deadline:
            results = self.database.execute_everywhere("SHOW INDEXES YIELD state")
            states = {state for rows in results for (state,) in rows}
            if "FAILED" in states:
                raise RuntimeError("an index has failed")
            time.sleep(_POLL_S)
            if states <= {"ONLINE"} and not self.database.has_search_backlog():
                return
        raise TimeoutError(f"the indexes were not built within {_WAIT_S:.0f} s")

    def compare(
        self, ours: Operation, library: Operation, label: str, count: int
    ) -> tuple[float, float, float]:
        """Return the times of ``ours``, of a point read and of ``library``.

        The first two alternate, so that noise affects both. The point read looks up a node with
        ``label``, whose ``id`` is constrained and ranges up to ``count``.
        """
        statement = f"MATCH (n:{label} {{id: $id}}) RETURN n.id"

        def point_read(run: int) -> object:
            return self.database.execute(statement, {"id": run % count})

        ours_ms, point_read_ms = self.medians_ms(ours, point_read)
        return ours_ms, point_read_ms, self.medians_ms(library)[0]

    def medians_ms(self, *operations: Operation) -> list[float]:
        """Time ``operations`` in turn, after one uncounted run."""
        for operation in operations:
            operation(0)
        times: list[list[float]] = [[] for _ in operations]
        deadline = time.perf_counter() + self.seconds
        while time.perf_counter() < deadline or len(times[0]) < _RUNS_MIN:
            for operation, own in zip(operations, times, strict=True):
                began = time.perf_counter()
                operation(1 + len(own))
                own.append(time.perf_counter() - began)
        return [1_000 * median(own) for own in times]
