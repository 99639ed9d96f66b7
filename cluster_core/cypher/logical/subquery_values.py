"""Subquery values: what a later condition on the result of a subquery says about its rows.

In ``CALL (a) { MATCH (a)-->(b) RETURN count(b) AS n } WITH * WHERE n > 0``, the condition is
restated as ``COUNT { MATCH (a)-->(b) } > 0``. The two agree only where the subquery has no rows, so
a restated condition is never evaluated: it only shows that a row needs a match.
"""

from collections.abc import Iterable, Iterator, Sequence
from typing import Final

from cluster_core.cypher.binder.bound_tree import Assignment, Nested
from cluster_core.cypher.binder.expressions import slots_of, substituted
from cluster_core.cypher.logical.analysis import nested_in, pins_rows, slots_read
from cluster_core.cypher.logical.operators import (
    CallSubquery,
    Filter,
    Operator,
    Projection,
    Query,
)
from cluster_core.cypher.parser.expressions import Expression, Slot

__all__ = ["AGGREGATE_KINDS", "SubqueryValues", "has_one_row", "later_conditions"]

AGGREGATE_KINDS: Final = dict.fromkeys(("count", "sum", "avg", "min", "max"), "COUNT") | {
    "collect": "COLLECT"
}
"""Aggregates that skip nulls. Without rows, each is null or equals this kind of subquery."""
_TERMS_MAX: Final = 16
"""The size of a value that is followed. A chain of projections could otherwise double it."""


def later_conditions(later: Sequence[Operator]) -> Iterator[tuple[Expression, bool]]:
    """Yield conditions that a row must meet to get through ``later``, and whether each is written.

    It stops where dropping a row early would matter.
    """
    values = SubqueryValues()
    for operator in later:
        if pins_rows(operator):
            return
        match operator:
            case Filter(conditions):
                for condition in conditions:
                    yield (restated := values.restated(condition)), restated is condition
            case Projection() if operator.is_grouping or operator.row_number is not None:
                return
            case Projection(assignments):
                values.define(assignments)
            case CallSubquery(query, optional, is_inline=False):
                imports: list[Expression] = list(map(Slot, sorted(slots_read(operator))))
                if (place := _total_at(operator)) is not None:
                    total, *maps = query.branches[0][place:]
                    assert isinstance(total, Projection)
                    values.aggregate(total, query.branches[0][:place], imports)
                    for projection in maps:
                        assert isinstance(projection, Projection)
                        values.define(projection.values)
                elif query.columns and not optional:
                    yield Nested("EXISTS", query, imports), False


def has_one_row(operator: Operator) -> bool:
    """Return True for a subquery that yields exactly one row for each input row."""
    return isinstance(operator, CallSubquery) and _total_at(operator) is not None


def _total_at(call: CallSubquery) -> int | None:
    """Return the place of the aggregation without keys that a subquery ends with, if it does."""
    branches = call.query.branches
    for place in reversed(range(len(branches[0]) if len(branches) == 1 else 0)):
        operator = branches[0][place]
        if not isinstance(operator, Projection) or operator.has_window:
            break
        if not operator.is_map:
            is_total = operator.aggregates and not operator.values
            return place if is_total and not call.is_inline else None
    return None


class SubqueryValues:
    """The slots whose values come from subqueries, each restated as an expression of those."""

    def __init__(self) -> None:
        self._values: dict[int, Expression] = {}

    def restated(self, expression: Expression) -> Expression:
        if slots_of(expression).isdisjoint(self._values):
            return expression
        return substituted(expression, self._values) or expression

    def define(self, assignments: Iterable[Assignment]) -> None:
        for slot, value in assignments:
            restated = self.restated(value)
            if nested_in([restated]) and len(list(restated.walk())) <= _TERMS_MAX:
                self._values[slot] = restated

    def aggregate(
        self, projection: Projection, source: list[Operator], imports: list[Expression]
    ) -> None:
        """Define the outputs of a projection whose aggregates get the rows of ``source``."""
        query = Query([source], distinct=False, columns={}, writes=False)
        for slot, call in projection.aggregates:
            if call.name in AGGREGATE_KINDS:
                self._values[slot] = Nested(AGGREGATE_KINDS[call.name], query, imports)
        self.define(projection.results)
