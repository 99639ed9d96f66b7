"""Key reads: finds the assignments that may depend on the value that they replace.

A hidden property reads as null, so such an assignment would destroy it
(``coordinator/statements/writes/masked_buffer.py``).
"""

from collections import defaultdict
from collections.abc import Sequence
from functools import cached_property

from cluster_core.cypher.binder.bound_tree import Query
from cluster_core.cypher.parser.clauses import Change, SetLabels, SetProperty
from cluster_core.cypher.parser.expressions import Constant, Property, Slot, Subscript
from cluster_core.cypher.parser.walking import walk_syntax
from cluster_core.cypher.store import ANY_KEY, Intent

__all__ = ["KeyReads"]


class KeyReads:
    """The properties that one statement reads from its variables."""

    def __init__(self, query: Query) -> None:
        self._query = query

    def intent_of(self, changes: Sequence[Change]) -> Intent:
        """Return the intent of assignments to one subject, which are evaluated together."""
        if all(isinstance(it, SetProperty) and it.value == Constant(None) for it in changes):
            return Intent(is_removal=True)
        last = changes[-1]
        if isinstance(last, SetLabels) or not isinstance(last.subject, Slot):
            return Intent()
        end = max(max(part.start, part.end) for part in (last.subject, *last.value.walk()))
        reads = self._reads.get(last.subject.index, ())
        return Intent(keys_read=frozenset(key for key, start in reads if start <= end))

    @cached_property
    def _reads(self) -> dict[int, list[tuple[str | None, int]]]:
        """Each key with its place in the text, by slot."""
        reads = defaultdict[int, list[tuple[str | None, int]]](list)
        for part in walk_syntax(self._query):
            match part:
                case Property(Slot(slot), key) | Subscript(Slot(slot), Constant(str(key))):
                    reads[slot].append((key, part.start))
                case Subscript(Slot(slot)):
                    reads[slot].append((ANY_KEY, part.start))
        return reads
