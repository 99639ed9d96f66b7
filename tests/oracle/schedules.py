"""Schedules: the steps of several clients in a given order, as in PostgreSQL's isolation tester.

A lost update, for example::

    Schedule(
        (
            Step("a", Begin()),
            Step("a", "MATCH (c:Counter) RETURN c.n"),
            Step("b", "MATCH (c:Counter) SET c.n = 1"),
            Step("a", "MATCH (c:Counter) SET c.n = 2"),
            Step("a", COMMIT),
        ),
        Graph(("CREATE (:Counter {n: 0})",)),
    )

:mod:`tests.oracle.isolation_tester` runs a schedule, and returns its trace.
"""

from collections.abc import Mapping, Sequence
from typing import Any, Final, NamedTuple

from tests.oracle.cases import Graph

__all__ = ["COMMIT", "ROLLBACK", "Batch", "Begin", "Event", "Idle", "Schedule", "Step", "Trace"]

COMMIT: Final = "COMMIT"
ROLLBACK: Final = "ROLLBACK"


class Begin(NamedTuple):
    metadata: Mapping[str, Any] | None = None
    timeout_s: float = 60


class Batch(NamedTuple):
    """A request to ``/v1/operations/batch``. Its rows are the error code of each operation."""

    operations: Sequence[Mapping[str, Any]]


class Idle(NamedTuple):
    """No client sends anything for so long. Steps that wait may end meanwhile."""

    seconds: float


class Step(NamedTuple):
    client: str
    action: str | Begin | Batch | Idle
    """A text is COMMIT, ROLLBACK or a statement, which commits by itself outside a transaction."""


class Schedule(NamedTuple):
    steps: tuple[Step, ...]
    graph: Graph
    topic: str = ""
    """Divides the kinds of regression in the report."""

    @property
    def needs_kotoba(self) -> bool:
        return any(isinstance(step.action, Batch) for step in self.steps)


class Event(NamedTuple):
    """A step has begun to wait for a lock, or has ended."""

    step: int
    """Its index in the schedule."""
    waits: bool = False
    rows: Sequence[Sequence[Any]] | None = None
    """Those of a statement are sorted by their ``repr``."""
    error: str = ""
    """The whole code. After an error, the rest of a transaction is "skipped"."""


class Trace(NamedTuple):
    events: list[Event]
    """In the order in which they happened."""
    graph: list
    """The elements afterwards."""

    @property
    def results(self) -> list[Event]:
        """The end of each step, in the order of the schedule."""
        return sorted(event for event in self.events if not event.waits)

    @property
    def ending(self) -> str:
        """The results and the graph, without the waits, as a text that can be compared."""
        return repr((self.results, self.graph))

    @property
    def waited(self) -> set[int]:
        return {event.step for event in self.events if event.waits}

    @property
    def is_fair(self) -> bool:
        """True if the steps that wait end in the order in which they began."""
        began = [event.step for event in self.events if event.waits]
        ended = [event.step for event in self.events if not event.waits and event.step in began]
        return began == ended
