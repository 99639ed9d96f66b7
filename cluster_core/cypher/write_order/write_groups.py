"""Write groups: finds the clauses among which the last row, not the last clause, wins.

Each write clause runs for all rows before the next one starts. Neo4j instead takes one row through
all clauses, unless a read conflicts with a write; it then separates the two with an ``Eager``
operator. The results differ only where two clauses write the same property or label, with no such
barrier between them. Those clauses form a *write group*, and ``stamps.py`` resolves their writes,
by the positions of their rows (``row_positions.py``).

Neo4j puts the barrier where it expects the fewest rows, and else as late as it can. Here it
precedes the later of the two clauses, or an ``UNWIND`` or ``LOAD CSV`` between them. Neo4j also
takes ``row.name`` for a read of the property ``name`` unless it knows that ``row`` is a map. The
results of programs depend on that, so it is the same here. A ``FOREACH`` over untyped items seems
to write every property, but the barrier for reads before a walk precedes that walk. Neo4j
cannot see what a procedure reads, so one that precedes all writes causes no barrier.
"""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from itertools import compress, pairwise, takewhile
from typing import assert_never

from cluster_core.cypher.binder.bound_tree import (
    CallProcedure,
    CallSubquery,
    Clause,
    Create,
    Deduplicate,
    Delete,
    Filter,
    Foreach,
    LoadCsv,
    Match,
    Merge,
    Projection,
    Unwind,
    Update,
)
from cluster_core.cypher.logical.analysis import writes
from cluster_core.cypher.logical.dependencies import Dependencies, Footprint
from cluster_core.cypher.parser.expressions import Slot
from cluster_core.cypher.write_order.walks import after_start

__all__ = ["write_groups"]


def write_groups(clauses: Sequence[Clause], dependencies: Dependencies) -> Iterator[list[Clause]]:
    """Yield the write groups of a sequence of clauses, without those of its subqueries."""
    if sum(map(writes, clauses)) < 2:
        return
    footprints = list(map(dependencies.of_clause, clauses))
    for index, clause in enumerate(takewhile(lambda clause: not writes(clause), clauses)):
        if isinstance(clause, CallProcedure):
            footprints[index] = dependencies.of_values(clause.arguments)
    for begin, end in pairwise(_barriers(clauses, footprints, dependencies)):
        segment = footprints[begin:end]
        overlaps = zip(_overwriting(segment), list(_overwriting(segment[::-1]))[::-1], strict=True)
        places = list(compress(range(begin, end), map(any, overlaps)))
        if places and not _has_one_row_per_element(
            *clauses[max(places[0] - 1, 0) : places[-1] + 1]
        ):
            yield [clauses[place] for place in places]


def _has_one_row_per_element(first: Clause, *rest: Clause) -> bool:
    """Recognize a grouping by one element, after which the clauses only update that element."""
    if not (isinstance(first, Projection) and first.is_grouping and len(first.values) == 1):
        return False
    key = Slot(first.values[0][0])
    return all(
        isinstance(clause, Update) and all(change.subject == key for change in clause.changes)
        for clause in rest
    )


def _barriers(
    clauses: Sequence[Clause], footprints: list[Footprint], dependencies: Dependencies
) -> list[int]:
    """Return the indexes of the clauses that start only after all earlier ones have ended."""
    found, growth = {0, len(clauses)}, 0
    since_barrier, since_growth, since_walk = Footprint(), Footprint(), Footprint()
    for index, (clause, own) in enumerate(zip(clauses, footprints, strict=True)):
        if isinstance(clause, Unwind | LoadCsv):
            growth, since_growth, since_walk = index, Footprint(), Footprint()
        if own.deletes or _is_eager(clause):
            found |= {index, index + 1}
            since_barrier, since_growth, since_walk = Footprint(), Footprint(), Footprint()
            continue
        if _conflict(since_growth, replace(own, sets_untyped=False)) or _conflict(since_walk, own):
            found.add(index)
            since_barrier, since_growth, since_walk = Footprint(), Footprint(), Footprint()
        elif _conflict(since_barrier, own):
            found.add(growth)
            since_barrier = Footprint().add(since_growth)
        since_barrier.add(own)
        since_growth.add(own)
        since_walk.add(own)
        if isinstance(clause, Match) and (walk := after_start(clause.graph)) is not None:
            since_walk = dependencies.of_clause(Match(walk))
    return sorted(found)


def _conflict(one: Footprint, other: Footprint) -> bool:
    return one.seems_seen_by(other) or other.seems_seen_by(one)


def _is_eager(clause: Clause) -> bool:
    match clause:
        case Projection():
            return clause.is_grouping or bool(clause.order)
        case CallSubquery():
            return clause.batching is not None
        case Match() | Filter() | Unwind() | Deduplicate() | LoadCsv() | CallProcedure():
            return False
        case Create() | Merge() | Update() | Delete() | Foreach():
            return False
        case _:
            assert_never(clause)


def _overwriting(footprints: list[Footprint]) -> Iterator[bool]:
    """Yield for each footprint whether it overwrites an earlier one."""
    union = Footprint()
    for footprint in footprints:
        yield union.overwrites(footprint)
        union.add(footprint)
