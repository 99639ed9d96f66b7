"""Writes from columns: one clause, for a whole batch of rows, in one call to the store.

The store then checks and counts once for each column, instead of once for each row. That covers
short values only. Each function returns False, without a write, if some row needs more; its caller
then takes the rows one by one, which also names the row that fails. Both ways leave the same
elements, so each clause and each batch may choose for itself.
"""

from itertools import chain
from operator import itemgetter
from typing import Final

from cluster_core.cypher.binder.bound_tree import NewNode, NewRelationship
from cluster_core.cypher.runtime.context import ExecutionContext, Rows
from cluster_core.cypher.runtime.operators.ordered_writes import WriteOrder
from cluster_core.cypher.semantics.property_values import are_short
from cluster_core.cypher.values import Datum, Element, Node

__all__ = ["are_plain", "assign_all", "create_all", "is_worthwhile"]

ROWS_MIN: Final = 33
"""Fewer rows gain nothing, and their lookups get the records in the same request."""
_PLAIN_KEYS_MAX: Final = 32
_ROW_WORK: Final = 2


def is_worthwhile(rows: Rows) -> bool:
    return len(rows) >= ROWS_MIN


async def are_plain(run: ExecutionContext, maps: list[Datum], *, nulls: bool = False) -> bool:
    """Return True if all are short maps of short values, which need no checks."""
    if set(map(type, maps)) != {dict} or max(map(len, maps)) > _PLAIN_KEYS_MAX:
        return False
    values = list(chain.from_iterable(map(dict.values, maps)))
    await run.spend(len(values) // 8)
    return are_short(values) and (nulls or None not in values)


async def create_all(
    run: ExecutionContext, new: NewNode | NewRelationship, rows: Rows, maps: list[Datum]
) -> bool:
    """Create an element with each of the plain ``maps``, and bind it in its row."""
    made: list[Element] | None
    if isinstance(new, NewNode):
        made = run.store.create_nodes(new.labels, maps)
    else:
        sources, targets = (list(map(itemgetter(it), rows)) for it in (new.source, new.target))
        if set(map(type, chain(sources, targets))) != {Node}:
            return False
        made = run.store.create_relationships(new.type, sources, targets, maps)
    if made is None:
        return False
    for row, element in zip(rows, made, strict=True):
        row[new.slot] = element
    await run.spend(_ROW_WORK * len(rows))
    return True


async def assign_all(
    run: ExecutionContext,
    rows: Rows,
    subjects: list[Element],
    maps: list[Datum],
    orders: tuple[WriteOrder, ...],
    *,
    replaces: bool,
) -> bool:
    """Set the properties of live, loaded ``subjects``. With ``orders``, they must be distinct."""
    if not await are_plain(run, maps, nulls=True):
        return False
    before = [subject.current_properties() for subject in subjects] if orders else []
    writes = []
    for order in orders:  # stamping a write twice does no harm
        given = maps
        maps = [
            order.properties(run, row, subject, own, replaces=replaces)
            for row, subject, own in zip(rows, subjects, given, strict=True)
        ]
        if not await are_plain(run, maps, nulls=True):
            return False
        writes.append((order, zip(before, given, maps, strict=True)))
    is_done = run.store.set_all_properties(subjects, maps, replace=replaces)
    for order, each in writes if is_done else ():
        for row, subject, write in zip(rows, subjects, each, strict=True):
            order.count_write(run, row, subject, write, replaces=replaces)
    await run.spend(_ROW_WORK * len(rows))
    return is_done
