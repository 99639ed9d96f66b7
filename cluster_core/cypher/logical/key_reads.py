"""Key reads: finds the assignments that may depend on the value that they replace.

A hidden property reads as null, so such an assignment would destroy it
(``coordinator/statements/writes/masked_buffer.py``). Any earlier read of the key counts, since two
expressions may stand for one element. The analysis runs when a hidden key is first assigned.
"""

from collections.abc import Iterator, Sequence
from functools import cached_property, partial
from math import inf
from typing import Final

from cluster_core.cypher.binder.bound_tree import Query
from cluster_core.cypher.logical.dependencies import Dependencies
from cluster_core.cypher.parser.clauses import Change, SetLabels, SetProperty
from cluster_core.cypher.parser.expressions import (
    Call,
    Constant,
    Expression,
    MapProjection,
    Property,
    Subscript,
)
from cluster_core.cypher.parser.walking import walk_syntax
from cluster_core.cypher.store import BLIND, Intent

__all__ = ["KeyReads"]

_EVERY_KEY: Final = None
_WHOLE_READS: Final = ("keys", "properties", "apoc.any.properties", "apoc.any.property")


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
        return Intent(has_read=partial(self._has_read, values))

    def _has_read(self, values: Sequence[Expression], key: str) -> bool:
        first = min(self._first_reads.get(name, inf) for name in (key, _EVERY_KEY))
        return any(first <= max(part.start, part.end) for it in values for part in it.walk())

    @cached_property
    def _first_reads(self) -> dict[str | None, int]:
        """The place in the text at which each key is first read."""
        reads = [
            (key, part.start)
            for part in walk_syntax(self._query)
            if isinstance(part, Expression)
            for key in _keys_read_by(part)
            if self._dependencies.reads_graph(part)
        ]
        return dict(sorted(reads, key=lambda read: -read[1]))


def _keys_read_by(part: Expression) -> Iterator[str | None]:
    match part:
        case Property(_, key) | Subscript(_, Constant(str(key))):
            yield key
        case Subscript(_, Constant()):
            pass
        case Subscript() | MapProjection(everything=True):
            yield _EVERY_KEY
        case Call(name) if name in _WHOLE_READS:
            yield _EVERY_KEY
