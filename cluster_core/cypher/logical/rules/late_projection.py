"""Late projection: computes a value after the filters and limits that do not read it.

The value is then computed for a subset of the same rows, so it raises no new error. A ``CALL``
that yields one row for each input row counts as a projection of its columns.
"""

from cluster_core.cypher.binder.expressions import slots_of
from cluster_core.cypher.logical.analysis import DISTANCE_MAX, is_barrier, slots_bound, slots_read
from cluster_core.cypher.logical.context import Context
from cluster_core.cypher.logical.fallibility import is_trivial
from cluster_core.cypher.logical.operators import Filter, Operator, Projection
from cluster_core.cypher.logical.subquery_values import has_one_row
from cluster_core.cypher.parser.expressions import Call

__all__ = ["project_late"]


def project_late(operators: list[Operator], context: Context) -> list[Operator]:
    for index in reversed(range(len(operators))):  # a value's readers move before it does
        projection = operators[index]
        if has_one_row(projection) and not is_barrier(projection, may_skip_calls=True):
            _call_late(operators, index)
        if not isinstance(projection, Projection) or projection.distinct:
            continue
        run = operators[index : index + DISTANCE_MAX]
        if not any(map(_drops_rows, run)):
            continue
        values = projection.results if projection.aggregates else projection.values
        movable = {
            slot
            for slot, value in values
            if isinstance(value, Call) or not is_trivial(value, context.info)
        }
        if not movable or is_barrier(projection, may_skip_calls=True):
            continue
        movable.difference_update(
            projection.ties, *(slots_of(key.expression) for key in projection.order)
        )
        offsets = _offsets(movable, run)
        for offset in sorted(set(offsets.values()), reverse=True):
            late = [(slot, value) for slot, value in values if offsets.get(slot) == offset]
            operators.insert(index + offset + 1, Projection(late))
        values[:] = [(slot, value) for slot, value in values if slot not in offsets]
        if projection == Projection():
            del operators[index]
    return operators


def _call_late(operators: list[Operator], index: int) -> None:
    columns = slots_bound(operators[index])
    offsets = _offsets(columns, operators[index : index + DISTANCE_MAX])
    if columns and columns == offsets.keys():
        operators.insert(index + min(offsets.values()), operators.pop(index))


def _offsets(slots: set[int], run: list[Operator]) -> dict[int, int]:
    """For slots of ``run[0]``, find the last operator that drops rows before they are read."""
    offsets = dict.fromkeys(slots if _drops_rows(run[0]) else (), 0)
    for offset, operator in enumerate(run[1:], 1):
        if isinstance(operator, Projection):
            is_crossed = not operator.is_grouping
        else:
            is_crossed = isinstance(operator, Filter) or has_one_row(operator)
        if not (slots and is_crossed) or is_barrier(operator, may_skip_calls=True):
            break
        slots = slots - slots_read(operator)
        if _drops_rows(operator):
            offsets.update(dict.fromkeys(slots, offset))
    return offsets


def _drops_rows(operator: Operator) -> bool:
    if isinstance(operator, Projection):
        return operator.has_window
    return isinstance(operator, Filter)
