"""Statement usage: what one run of a statement costs, for the statement statistics."""

import types
from collections.abc import Callable, Coroutine, Generator
from dataclasses import dataclass
from typing import Any, Final, NamedTuple

from cluster_core.common.cypher_names import backticked_if_needed

__all__ = ["IndexCandidate", "MergeKey", "ScanTally", "Usage"]


CANDIDATES_MAX: Final = 8
"""The index candidates of one statement. Dynamic labels can make any number."""
INNER_MAX: Final = 100


class IndexCandidate(NamedTuple):
    """The range index that would serve a scan.

    >>> IndexCandidate(False, "Film title", ("year",), "gross").command
    'CREATE INDEX IF NOT EXISTS FOR (n:`Film title`) ON (n.year, n.gross)'
    """

    for_relationships: bool
    label: str
    equal: tuple[str, ...]
    """The properties that the scan compares by ``=`` or ``IN``, sorted."""
    ranged: str | None
    """A property that it bounds by a range or a prefix."""

    @property
    def properties(self) -> tuple[str, ...]:
        return self.equal if self.ranged is None else (*self.equal, self.ranged)

    @property
    def command(self) -> str:
        variable, label = "r" if self.for_relationships else "n", backticked_if_needed(self.label)
        pattern = f"()-[r:{label}]-()" if self.for_relationships else f"(n:{label})"
        properties = ", ".join(
            f"{variable}.{backticked_if_needed(name)}" for name in self.properties
        )
        return f"CREATE INDEX IF NOT EXISTS FOR {pattern} ON ({properties})"


class MergeKey(NamedTuple):
    """The label and the sorted properties by which ``MERGE`` identifies a node.

    >>> MergeKey("Seat", ("number", "row")).command
    'CREATE CONSTRAINT IF NOT EXISTS FOR (n:Seat) REQUIRE (n.number, n.row) IS UNIQUE'
    """

    label: str
    properties: tuple[str, ...]

    @property
    def command(self) -> str:
        label = backticked_if_needed(self.label)
        key = ", ".join(f"n.{backticked_if_needed(name)}" for name in self.properties)
        return f"CREATE CONSTRAINT IF NOT EXISTS FOR (n:{label}) REQUIRE ({key}) IS UNIQUE"


@dataclass(slots=True)
class ScanTally:
    """The stored entries that scans have examined, and the cost of the same work with an index."""

    examined: int = 0
    with_index: int = 0


class Usage:
    """The counters of one run of a statement, over all its attempts."""

    attempts = 0
    scanned = 0
    """The entries that the current attempt has read."""
    scanned_earlier = 0
    rows = 0
    running_s = 0.0
    """The time in which its own task has run. It has waited for the rest of its time."""
    plan = b""
    """The encoded plan of the current attempt, without values."""
    merge_keys: tuple[MergeKey, ...] = ()
    has_read_cache = False
    inner: tuple[str, ...] = ()
    """The distinct fingerprints of what its procedures have run, and "…" beyond ``INNER_MAX``."""

    def __init__(self, fingerprint: str, now_ms: int, steady_s: Callable[[], float]) -> None:
        self.fingerprint: Final = fingerprint
        self.now_ms: Final = now_ms
        self.scans: Final[dict[IndexCandidate, ScanTally]] = {}
        self._steady_s = steady_s

    def begin_attempt(self) -> None:
        self.attempts += 1
        self.scanned_earlier += self.scanned
        self.scanned = self.rows = 0

    def note_inner(self, fingerprint: str) -> None:
        if len(self.inner) <= INNER_MAX and fingerprint not in self.inner:
            self.inner += (fingerprint if len(self.inner) < INNER_MAX else "…",)

    def forget_reads(self) -> None:
        """Drop the counters and estimates, which include data that a read policy hides."""
        self.scanned = self.scanned_earlier = 0
        self.plan = b""
        self.scans.clear()

    def tally_of(self, candidate: IndexCandidate) -> ScanTally | None:
        if candidate not in self.scans and len(self.scans) < CANDIDATES_MAX:
            self.scans[candidate] = ScanTally()
        return self.scans.get(candidate)

    @types.coroutine
    def timed[T](self, work: Coroutine[Any, Any, T]) -> Generator[Any, Any, T]:
        """Await ``work``, and add the time between its suspensions to :attr:`running_s`."""
        steady_s, error = self._steady_s, None
        while True:
            resumed_s = steady_s()
            try:
                awaited = work.send(None) if error is None else work.throw(error)
            except StopIteration as end:
                return end.value  # type: ignore[no-any-return]
            finally:
                self.running_s += steady_s() - resumed_s
                error = None  # its traceback refers to this frame
            try:
                yield awaited
            except BaseException as thrown:
                error = thrown
