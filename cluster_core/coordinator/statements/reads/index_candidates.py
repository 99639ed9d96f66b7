"""Index candidates: the range index that would serve a scan of the store, and what it would cost.

Advice rests on the scans that ran. A lookup that the column cache or a unique key serves is no
scan of the store, and so gives none.
"""

from collections.abc import Iterator
from typing import Final

from cluster_core.common.reports.statement_usage import IndexCandidate, ScanTally, Usage
from cluster_core.cypher.store import Search
from cluster_core.scan.plan import AllOf, Comparison, Where

__all__ = ["ENTRIES_PER_MATCH", "RECORDS_PER_SEEK", "tally_for"]

ENTRIES_PER_MATCH: Final = 2
"""An index entry and a record."""
RECORDS_PER_SEEK: Final = 50
"""An index lookup in 64 partitions takes as long as reading this many records."""

_EQUAL_MAX: Final = 3
_NAME_CHARACTERS_MAX: Final = 256
_RANGES: Final = frozenset(("lt", "le", "gt", "ge", "starts_with"))


def tally_for(search: Search, usage: Usage) -> ScanTally | None:
    """Begin to count a scan, unless no index could serve it."""
    if search.where is None or not search.labels:
        return None
    values: dict[str, int] = {}
    ranged, narrowed = None, set[str]()
    for comparison in _conjuncts(search.where):
        name, value = comparison.property, comparison.value
        if len(name) > _NAME_CHARACTERS_MAX:
            continue
        if comparison.op in ("eq", "in") and len(values) < _EQUAL_MAX:
            values[name] = len(value) if comparison.op == "in" and isinstance(value, list) else 1
        elif comparison.op in _RANGES:
            ranged = ranged or name
            narrowed.add(name)
        elif comparison.op == "contains":
            narrowed.add(name)
    # A range may hold every element. The matches do not tell which of two conditions is selective.
    if not values and (ranged is None or len(narrowed) > 1):
        return None
    equal, label = tuple(sorted(values)), search.labels[0]
    ranged = None if ranged in values else ranged
    if tally := usage.tally_of(IndexCandidate(search.of == "edges", label, equal, ranged)):
        tally.with_index += ENTRIES_PER_MATCH * RECORDS_PER_SEEK * max(values.values(), default=1)
    return tally


def _conjuncts(where: Where) -> Iterator[Comparison]:
    if isinstance(where, Comparison):
        yield where
    elif isinstance(where, AllOf):
        for condition in where.conditions:
            yield from _conjuncts(condition)
