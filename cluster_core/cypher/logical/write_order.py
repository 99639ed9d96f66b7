"""Write order: finds the clauses among which the last row, not the last clause, wins.

Each write clause runs for all rows before the next one starts. Neo4j instead takes one row through
all clauses, unless a read conflicts with a write; it then separates the two with an ``Eager``
operator. The results differ only where two clauses write the same property or label, with no such
barrier between them. Those clauses form a *write group*, and
:mod:`~cluster_core.cypher.runtime.operators.row_order` resolves their writes.

A barrier lies next to the clause that reads. Neo4j may put it elsewhere between the two. It also
takes ``row.name`` for a read of the property ``name`` unless it knows that ``row`` is a map. The
results of programs depend on that, so it is the same here.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from itertools import compress, pairwise

from cluster_core.cypher.binder.bound_tree import CallSubquery, Clause, Foreach, Projection
from cluster_core.cypher.logical.analysis import writes
from cluster_core.cypher.logical.dependencies import Dependencies, Footprint

__all__ = ["write_groups"]


def write_groups(clauses: Sequence[Clause], dependencies: Dependencies) -> Iterator[list[Clause]]:
    """Yield the write groups of a sequence of clauses, and those of its subqueries."""
    writing = list(filter(writes, clauses))
    for clause in writing:
        if isinstance(clause, Foreach):
            yield from write_groups(clause.clauses, dependencies)
        elif isinstance(clause, CallSubquery):
            for branch in clause.query.branches:
                yield from write_groups(branch, dependencies)
    if len(writing) < 2:
        return
    footprints = list(map(dependencies.of_clause, clauses))
    for begin, end in pairwise(_barriers(clauses, footprints)):
        segment = footprints[begin:end]
        overlaps = _against_others(segment, Footprint.overwrites)
        if group := list(compress(clauses[begin:end], map(any, overlaps))):
            yield group


def _barriers(clauses: Sequence[Clause], footprints: list[Footprint]) -> list[int]:
    """Return the indexes of the clauses that start only after all earlier ones have ended."""
    found = {0, len(clauses)}
    conflicts = _against_others(footprints, Footprint.seems_seen_by)
    for index, (reads_earlier, reads_later) in enumerate(conflicts):
        is_eager = footprints[index].deletes or _is_eager(clauses[index])
        if is_eager or reads_earlier:
            found.add(index)
        if is_eager or reads_later:
            found.add(index + 1)
    return sorted(found)


def _is_eager(clause: Clause) -> bool:
    if isinstance(clause, Projection):
        return clause.is_grouping or bool(clause.order)
    return isinstance(clause, CallSubquery) and clause.batching is not None


def _against_others(
    footprints: list[Footprint], test: Callable[[Footprint, Footprint], bool]
) -> Iterator[tuple[bool, bool]]:
    """Yield for each footprint ``test(union, footprint)``, for the earlier and the later ones."""

    def against_earlier(sequence: list[Footprint]) -> Iterator[bool]:
        union = Footprint()
        for footprint in sequence:
            yield test(union, footprint)
            union.add(footprint)

    later = list(against_earlier(footprints[::-1]))
    return zip(against_earlier(footprints), reversed(later), strict=True)
