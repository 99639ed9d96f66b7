"""Removal of the projected values that nothing reads, and of projections that then do nothing.

A ``WITH`` that only passes on or renames variables disappears. A value that may raise stays.
"""

from cluster_core.cypher.logical.analysis import slots_read
from cluster_core.cypher.logical.context import Context
from cluster_core.cypher.logical.fallibility import can_raise
from cluster_core.cypher.logical.operators import Operator, Projection

__all__ = ["remove_unused_values"]


def remove_unused_values(operators: list[Operator], context: Context) -> list[Operator]:
    live, analyzed = set(context.query.columns.values()), 0
    kept: list[Operator] = []
    for operator in reversed(operators):
        if isinstance(operator, Projection) and not operator.is_grouping:
            values = operator.values = operator.computed
            if not live.issuperset(dict(values)):
                operator.values = []
                live.update(*map(slots_read, (operator, *kept[analyzed:])))
                analyzed = len(kept)
                operator.values = [
                    (slot, value)
                    for slot, value in values
                    if slot in live or can_raise(value, context.info)
                ]
            if operator == Projection():
                continue
        kept.append(operator)
    return kept[::-1]
