"""Key reads: finds the assignments that may depend on the value that they replace.

A hidden property reads as null, so such an assignment would destroy it
(``coordinator/statements/writes/masked_buffer.py``). Any earlier read of the key counts, since two
expressions may stand for one element. The analysis runs when a hidden key is first assigned.

The statements that a procedure runs exchange values with their caller, and with each other. So the
reads of each count for all (``FunctionContext.key_reads``).
"""

from collections.abc import Sequence
from functools import cached_property, partial
from math import inf
from typing import Final

from cluster_core.cypher.binder.bound_tree import Query
from cluster_core.cypher.logical.dependencies import Dependencies
from cluster_core.cypher.parser.clauses import Change, SetLabels, SetProperty
from cluster_core.cypher.parser.expressions import Constant, Expression
from cluster_core.cypher.parser.walking import walk_syntax
from cluster_core.cypher.store import BLIND, Intent

__all__ = ["KeyReads"]

_EVERY_KEY: Final = None


class KeyReads:
    """The properties that one statement reads from the graph."""

    def __init__(self, query: Query, dependencies: Dependencies) -> None:
        self._query = query
        self._dependencies = dependencies

    def of_changes(self, changes: Sequence[Change]) -> Intent:
        """Return the intent of assignments to one subject, which are evaluated together."""
        if all(isinstance(it, SetProperty) and it.value == Constant(None) for it in changes):
            return Intent(is_removal=True)
        last = changes[-1]
        return BLIND if isinstance(last, SetLabels) else self.after([last.subject, last.value])

    def after(self, values: Sequence[Expression]) -> Intent:
        """Return the intent of an assignment that follows the evaluation of ``values``."""
        return Intent(has_read=partial(self._has_read_before, values))

    def has_read(self, key: str) -> bool:
        """Return True if the statement reads ``key`` anywhere."""
        return self._first_read(key) < inf

    def _has_read_before(self, values: Sequence[Expression], key: str) -> bool:
        first = self._first_read(key)
        return any(first <= max(part.start, part.end) for it in values for part in it.walk())

    def _first_read(self, key: str) -> float:
        return min(self._first_reads.get(name, inf) for name in (key, _EVERY_KEY))

    @cached_property
    def _first_reads(self) -> dict[str | None, int]:
        """The place in the text at which each key is first read."""
        reads = [
            (key, part.start)
            for part in walk_syntax(self._query)
            if isinstance(part, Expression)
            for key in self._dependencies.keys_read_by(part)
        ]
        return dict(sorted(reads, key=lambda read: -read[1]))
