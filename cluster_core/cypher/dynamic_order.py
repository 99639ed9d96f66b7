"""The order of the rows that enter and leave dynamic Cypher (``write_order/row_positions.py``)."""

from typing import Final, NamedTuple

from cluster_core.cypher.list_paths import NO_LISTS, ListPaths

__all__ = ["CALLS", "DEFAULT_ORDER", "POSITION", "DynamicOrder"]

POSITION: Final = "\0position"
"""The name of a hidden column, output or parameter with positions."""
CALLS: Final = "\0calls"
"""The only parameter of a batch form: a list of pairs of an index and a map of parameters."""


class DynamicOrder(NamedTuple):
    """Row-order options for preparing a dynamic statement."""

    unsorted: ListPaths = NO_LISTS
    """The unsorted lists in the parameters."""
    positioned: frozenset[str] = frozenset()
    """The parameters whose items have positions. The parameter ``POSITION`` is a map of those."""
    wants_positions: bool = False
    """Each row of a query gets its position as a last value, unless all rows are tied."""
    batch_columns: tuple[str, ...] = ()
    """The columns of a query, to prepare its batch form. That adds the index of each row's call."""


DEFAULT_ORDER: Final = DynamicOrder()
