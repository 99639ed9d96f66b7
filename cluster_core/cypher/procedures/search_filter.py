"""The ``WHERE`` of a ``SEARCH``: turns its predicates into ranges of order keys.

The ranges hold exactly the values for which the predicate is true in any other ``WHERE``.
"""

from typing import Final

from cluster_core.columns.primitives.arrays import Spend
from cluster_core.common.scheduling.time_slice import in_chunks
from cluster_core.cypher.errors import argument_error
from cluster_core.cypher.semantics.comparison import equal, less_or_equal
from cluster_core.cypher.values import Datum, Element, Path
from cluster_core.graph.model.ordering import family_range, order_key
from cluster_core.graph.model.uuids import UuidValue
from cluster_core.search.conditions import Condition

__all__ = ["condition_of"]

_NULL: Final = order_key(None)
_END: Final = b"\xff"
"""No key starts with it."""
_ITEMS_PER_TURN: Final = 1_000


async def condition_of(name: str, operator: str, value: Datum, spend: Spend) -> Condition:
    """Translate a predicate on the property ``name``. Raises a CypherError for a list operand."""
    if operator == "IS NULL":
        return Condition(name, [(_NULL, _after(_NULL))])
    if operator == "IS NOT NULL":
        return Condition(name, [(_after(_NULL), _END)])
    if operator not in ("=", "IN"):
        return Condition(name, _compared(operator, value))
    items, keys = value if operator == "IN" and type(value) is list else [value], set[bytes]()
    for chunk in in_chunks(items, _ITEMS_PER_TURN):
        keys.update(order_key(it) for it in chunk if _is_storable(it) and equal(it, it))
        await spend(3 * len(chunk))
    return Condition(name, [(key, _after(key)) for key in sorted(keys)])


def _compared(operator: str, value: Datum) -> list[tuple[bytes, bytes]]:
    """Only values of one type compare. Null, NaN, durations and points compare with nothing."""
    if not (_is_storable(value) and less_or_equal(value, value)):
        return []
    (low, high), key = family_range(value), order_key(value)
    if type(value) is UuidValue:  # it compares only with itself
        return [] if operator in ("<", ">") else [(key, _after(key))]
    bound = key if operator in ("<", ">=") else _after(key)
    return [(low, bound) if operator in ("<", "<=") else (bound, high)]


def _is_storable(value: Datum) -> bool:
    if type(value) is list:
        raise argument_error("SEARCH cannot compare a property with a list; use IN for a choice")
    return not isinstance(value, dict | Element | Path)


def _after(key: bytes) -> bytes:
    return key + b"\0"
