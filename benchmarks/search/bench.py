"""Shared parts of the search benchmark: loading, timing, and the form of a result.

A time runs from the HTTP request until the rows are Python objects.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from itertools import islice
from statistics import median
from typing import Final

from benchmarks.cypher.kotoba import Kotoba

__all__ = ["Bench", "Measurement"]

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
    library_ms: float
    overhead_ms: float
    """The time that any such statement takes: a point read, or returning as many rows."""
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

    def median_ms(self, operation: Callable[[int], object]) -> float:
        """Time ``operation``, which takes the number of the run, after one uncounted run."""
        operation(0)
        times: list[float] = []
        deadline = time.perf_counter() + self.seconds
        while (began := time.perf_counter()) < deadline or len(times) < _RUNS_MIN:
            operation(1 + len(times))
            times.append(time.perf_counter() - began)
        return 1_000 * median(times)

    def point_read_ms(self, label: str, count: int) -> float:
        """Time a lookup among nodes whose ``id`` is constrained, and ranges up to ``count``."""
        statement = f"MATCH (n:{label} {{id: $id}}) RETURN n.id"
        return self.median_ms(lambda run: self.database.execute(statement, {"id": run % count}))
