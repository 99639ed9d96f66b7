"""List functions, and the null-handling functions ``coalesce`` and ``nullIf``."""

from collections.abc import Callable
from functools import cached_property, partial
from typing import Final

from cluster_core.cypher.errors import argument_error
from cluster_core.cypher.functions.signatures import Function
from cluster_core.cypher.semantics.coercion import coerced
from cluster_core.cypher.semantics.comparison import equal
from cluster_core.cypher.semantics.sizes import ITEM_BYTES, require_room
from cluster_core.cypher.values import Datum, Kind, Path

__all__ = ["TABLE", "integers"]


def integers(first: Datum, last: Datum, step: Datum = 1) -> range | None:
    """Return the values of ``range()``, including ``last``, without building a list."""
    if first is None or last is None or step is None:
        return None
    first, last, step = (coerced(it, Kind.INTEGER) for it in (first, last, step))
    if not type(first) is type(last) is type(step) is int:
        raise argument_error("range() takes integers", "InvalidArgumentType")
    if not step:
        raise argument_error("the step of range() cannot be 0", "NumberOutOfRange")
    return range(first, last + (1 if step > 0 else -1), step)


def _range(first: Datum, last: Datum, step: Datum = 1) -> list[int]:
    numbers = integers(first, last, step)
    assert numbers is not None
    require_room(ITEM_BYTES * ((numbers.stop - numbers.start) // numbers.step + 2))
    return list(numbers)


def _coalesce(*values: Datum) -> Datum:
    for value in values:
        if value is not None:
            return value
    return None


def _cardinality(value: list[Datum] | dict[str, Datum] | Path) -> int:
    return 2 * len(value.relationships) + 1 if isinstance(value, Path) else len(value)


class _OfItems(Function):
    """A function for which a value that turns out not to be a list is a list of itself."""

    @cached_property
    def call(self) -> Callable[..., Datum]:
        def converted(value: Datum) -> Datum:
            return None if value is None else self.body(value if type(value) is list else [value])

        return converted


_SEQUENCE: Final = Kind.LIST | Kind.STRING
_constant_time: Final = partial(Function, is_constant_time=True)

TABLE: Final = (
    _constant_time("size", (_SEQUENCE | Kind.BYTES | Kind.VECTOR,), Kind.INTEGER, body=len),
    _constant_time(
        "cardinality", (Kind.LIST | Kind.MAP | Kind.PATH,), Kind.INTEGER, body=_cardinality
    ),
    _constant_time("isEmpty", (_SEQUENCE | Kind.MAP,), Kind.BOOLEAN, body=lambda it: not it),
    Function("reverse", (_SEQUENCE,), _SEQUENCE, body=lambda it: it[::-1]),
    _constant_time(
        "head",
        (Kind.LIST,),
        Kind.ANY,
        body=lambda items: items[0] if items else None,
        argument_names=("list",),
    ),
    _constant_time(
        "last",
        (Kind.LIST,),
        Kind.ANY,
        body=lambda items: items[-1] if items else None,
        argument_names=("list",),
    ),
    _OfItems("tail", (Kind.LIST,), Kind.LIST, body=lambda items: items[1:]),
    # The TCK requires an ArgumentError at run time for arguments of other types.
    Function(
        "range",
        (Kind.ANY,) * 3,
        Kind.LIST,
        optional=1,
        body=_range,
        argument_names=("start", "end", "step"),
    ),
    Function("coalesce", (Kind.ANY,), Kind.ANY, variadic=True, body=_coalesce, takes_null=True),
    Function(
        "nullIf",
        (Kind.ANY, Kind.ANY),
        Kind.ANY,
        body=lambda value, other: None if equal(value, other) else value,
        argument_names=("v1", "v2"),
        takes_null=True,
        by_item=True,
    ),
)
