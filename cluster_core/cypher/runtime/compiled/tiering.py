"""Tiered execution: decides when a plan is compiled, and when its function runs.

Runs are counted for each generation of the column cache. The servers of one process share their
plans, and a simulation must not depend on those that ran before it.
"""

import re
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final
from weakref import WeakKeyDictionary

from cluster_core.columns.generation import Generation
from cluster_core.columns.reads.view import GraphView
from cluster_core.cypher.errors import CypherError
from cluster_core.cypher.runtime.compiled.generator import Function, generate
from cluster_core.cypher.runtime.compiled.reader import Reader
from cluster_core.cypher.runtime.compiled.relational import Declined
from cluster_core.cypher.runtime.compiled.source import Unsupported
from cluster_core.cypher.runtime.context import ExecutionContext, Rows
from cluster_core.cypher.runtime.pipeline import Operator, Pipeline
from cluster_core.errors import Overloaded, TooLarge

__all__ = ["CompiledRead"]

WARM_UP_RUNS: Final = 20
"""Compiling costs what a few runs save, so a plan that is rarely used loses little."""
BACK_OFF_RUNS: Final = 100
"""A plan that declines often is left to the operators for so many runs."""
_DECLINE_DEBT: Final = 2
"""A declined run wastes up to as much as so many compiled runs save."""
_DEBT_MAX: Final = 10
_FINGERPRINTS_MAX: Final = 1_000
_PROFILE: Final = re.compile(r"\bPROFILE\s+", re.IGNORECASE)

_frequent: Final = WeakKeyDictionary[Generation, dict[int, None]]()
"""The hashed fingerprints of the statements that have run compiled, the latest last.

A statement has other plans under ``PROFILE``, which skip the warm-up if it is listed here.
"""


@dataclass(slots=True)
class _History:
    waiting_runs: int
    debt: int = 0


class CompiledRead:
    """The compiled form of one plan, which is generated once the plan has run often."""

    def __init__(
        self, pipeline: Pipeline, width: int, results: Sequence[int], fingerprint: str
    ) -> None:
        estimate = pipeline[-1].estimate if pipeline else 1.0
        marker = Operator("Compiled", "", Reader, Reader, estimate)
        self.pipeline: Final = [*pipeline, marker]
        """The plan as it is shown after a compiled run."""
        self.outline = b""
        """The same for the statement statistics."""
        self._results = results
        self._fingerprint = fingerprint
        self._width = width
        self._functions: dict[bool, Function | None] = {}
        """With and without tracked reads. None stands for a plan that cannot be compiled."""
        self._histories = WeakKeyDictionary[Generation, _History]()

    async def rows(self, run: ExecutionContext) -> Rows | None:
        """Return the whole result, or None if the operators must run. Raises CacheFailed."""
        is_tracked = run.graph.reads.is_logging
        if not (self._functions.get(is_tracked, True) and _is_plain(run.view)):
            return None
        generation = run.graph.generation
        if (history := self._histories.get(generation)) is None:
            history = self._histories[generation] = _History(WARM_UP_RUNS)
        if history.waiting_runs and not (run.profile is not None and self._is_frequent(generation)):
            history.waiting_runs -= 1
            return None
        try:
            function = self._functions.get(is_tracked) or generate(
                self.pipeline[:-1], self._results, run
            )
        except Unsupported:
            self._functions[is_tracked] = None
            return None
        self._functions[is_tracked] = function
        if (rows := await self._attempt(function, run)) is not None:
            history.debt = max(history.debt - 1, 0)
            self._note_frequent(generation)
        elif history.debt < _DEBT_MAX:
            history.debt += _DECLINE_DEBT
        else:
            history.waiting_runs = BACK_OFF_RUNS
        return rows

    async def _attempt(self, function: Function, run: ExecutionContext) -> Rows | None:
        """An error declines too: the operators decide whether it is raised, and which is first."""
        reader = Reader(run=run, seed=[None] * self._width)
        before = run.kept_bytes, run.passing_bytes, reader.view.scanned
        try:
            rows = await function(reader)
            if reader.key is not None and reader.view.reads.is_logging:
                await reader.log_search(reader.key.spec)
        except Declined, CypherError, TooLarge, Overloaded:
            run.kept_bytes, run.passing_bytes, reader.view.scanned = before
            await run.spend(0)  # or the work so far would count toward the next expression's limit
            return None
        if reader.key is not None and reader.key.is_declared:
            run.store.count_cached_lookup(reader.key.spec.labels, reader.key.name)
        if run.profile is not None:
            reader.mark(self.pipeline[-1], len(rows))
            run.profile.update(reader.profile)
        return rows

    def _is_frequent(self, generation: Generation) -> bool:
        return hash(_PROFILE.sub("", self._fingerprint, 1)) in _frequent.get(generation, ())

    def _note_frequent(self, generation: Generation) -> None:
        known = _frequent.setdefault(generation, {})
        known[hash(self._fingerprint)] = None
        if len(known) > _FINGERPRINTS_MAX:
            del known[next(iter(known))]


def _is_plain(view: GraphView | None) -> bool:
    """Return True for the whole stored graph on this server.

    The class must match exactly. A subclass changes or hides entities in ways that the generated
    code does not know.
    """
    return type(view) is GraphView and view.generation.held is None
