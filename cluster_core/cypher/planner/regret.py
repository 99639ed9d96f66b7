"""Bounded regret: the access paths that the optimizer may repeat for many rows.

A cost estimate can be wrong by any factor, as it is for a graph that has just been loaded. An
expansion then still reads only the relationships of its nodes. A scan for each row reads the whole
label each time, which is quadratic. So before any cost is compared, each access path gets a
:class:`Risk` from what is *known* about it, and a safer move excludes it:

============================================================  ===============================
Available move                                                Excludes
============================================================  ===============================
An expansion, or a ``BOUNDED`` lookup, that varies by row     ``JOIN`` and ``PRODUCT``
A ``JOIN``, or an expansion from the same node in every row   ``PRODUCT``
============================================================  ===============================

Nothing is excluded while there is provably one row, since one scan is linear.
"""

import math
from collections.abc import Set
from enum import IntEnum
from typing import NamedTuple

from cluster_core.cypher.parser.expressions import Constant, ListOf, Parameter
from cluster_core.cypher.planner.access_paths import AccessPaths, Find
from cluster_core.cypher.planner.cardinality import Estimates
from cluster_core.cypher.planner.conditions import Compared, Identified, JoinKey

__all__ = ["Guarantees", "Risk", "Risks"]


class Guarantees(NamedTuple):
    """The facts about the rows of a pipeline that hold whatever the estimates are."""

    is_single: bool = False
    """There is at most one row."""
    fixed: frozenset[int] = frozenset()
    """The slots that have the same value in all rows."""

    def after(self, binds: Set[int], *, multiplies: bool) -> Guarantees:
        if multiplies or not self.is_single:
            return Guarantees(False, self.fixed)
        return Guarantees(True, self.fixed | binds)


class Risk(IntEnum):
    """How many elements an access path may find for each input row."""

    BOUNDED = 0
    """Few: it searches by unique keys, or by equalities that a sample has shown to be selective."""
    JOIN = 1
    """Unknown: it searches by an equality with a value that varies by row."""
    PRODUCT = 2
    """Any share of its label: a scan, a range, or an equality that may be unselective."""


class Risks:
    """Classifies the access paths of one pattern."""

    def __init__(self, access: AccessPaths, estimates: Estimates) -> None:
        self._access = access
        self._estimates = estimates

    def of(self, find: Find, fixed: Set[int]) -> Risk:
        if find.branches:
            return max(self.of(branch, fixed) for branch, _ in find.branches)
        equalities = find.equalities
        guessed = {fact.condition for fact in equalities if _has_guessed_length(fact)}
        if find.is_point_read:
            key = self._estimates.unique_key(find.by_index, find.compared) if find.by_index else []
            if guessed.isdisjoint(fact.condition for fact in key or equalities):
                return Risk.BOUNDED
        elif self._estimates.is_measured(find.of, find.labels):
            known = dict.fromkeys(it.condition for it in equalities if it.condition not in guessed)
            share = math.prod(map(self._access.selectivities.__getitem__, known))
            if self._estimates.is_selective(find.of, find.labels, share):
                return Risk.BOUNDED
            if not guessed:
                return Risk.PRODUCT
        return Risk.JOIN if find.varies(fixed) else Risk.PRODUCT

    def tolerated_beside(self, find: Find, fixed: Set[int]) -> Risk:
        """Return the highest risk that is still worth taking if ``find`` is available.

        A join without an index scans the store again for each batch, so it is no safe alternative
        where the label is known to be large.
        """
        estimates = self._estimates
        is_cheap = find.is_indexed or estimates.is_cached
        if find.varies(fixed) and (is_cheap or not estimates.is_measured(find.of, find.labels)):
            return self.of(find, fixed)
        return Risk.PRODUCT


def _has_guessed_length(fact: Compared | JoinKey | Identified) -> bool:
    """Return True for an ``IN`` whose list is computed. That of a parameter is measured."""
    match fact:
        case Compared(operator="in") | Identified(several=True):
            return not isinstance(fact.value, ListOf | Constant | Parameter)
    return False
