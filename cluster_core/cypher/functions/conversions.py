"""Type conversion functions. A string that cannot be parsed converts to null.

Each has three forms: ``toInteger`` raises for an unsupported type, ``toIntegerOrNull`` returns
null instead, and ``toIntegerList`` applies the latter to each item. ``toString`` takes any value,
but its other forms do so only in Cypher 25 (``binder/versions.py``).
"""

import math
import re
from collections.abc import Callable, Iterator
from decimal import Decimal
from typing import Final

from cluster_core.cypher.errors import CypherError, type_error
from cluster_core.cypher.functions.signatures import Function
from cluster_core.cypher.semantics.arithmetic import text_of
from cluster_core.cypher.semantics.stringification import SCALARS, stringified
from cluster_core.cypher.semantics.type_specs import type_of
from cluster_core.cypher.values import Datum, Kind
from cluster_core.errors import TooLarge
from cluster_core.graph.model.values import INT_MAX, INT_MIN
from cluster_core.graph.model.vectors import VectorValue

__all__ = ["TABLE"]

_ITEMS_MAX: Final = 100_000
"""Items in one list conversion. Each takes up to 3 µs, and the conversion cannot yield."""
_INTEGER: Final = re.compile(r"[+-]?[0-9]{1,18}")
_MANTISSA: Final = r"[+-]?(?:\d++\.?\d*+|\.\d++)"
_DECIMAL: Final = re.compile(rf"{_MANTISSA}(?:[eE][+-]?0*\d{{1,9}})?")
_FLOAT: Final = re.compile(
    rf"({_MANTISSA}(?:[eE][+-]?\d++)?)[fFdD]?|[+-]?(?:Infinity|NaN)", re.ASCII
)
_CONTROLS: Final = "".join(map(chr, range(0x21)))


def _to_boolean(value: str | int) -> bool | None:
    if isinstance(value, str):
        return {"true": True, "false": False}.get(value.strip().lower())
    return bool(value)


def _to_float(value: str | float) -> float | None:
    if isinstance(value, str):
        match = _FLOAT.fullmatch(value.strip().strip(_CONTROLS))
        return float(match[1] or match[0]) if match else None
    return float(value)


def _to_integer(value: str | float) -> int | None:
    """Text is truncated exactly. As in Neo4j, a float saturates at 64 bits, and NaN is 0."""
    if not isinstance(value, str):
        if INT_MIN <= value <= INT_MAX:
            return int(value)
        return 0 if math.isnan(value) else INT_MIN if value < 0 else INT_MAX
    if _INTEGER.fullmatch(text := value.strip()):
        return int(text)
    if not _DECIMAL.fullmatch(text):
        return None
    if not INT_MIN - 1 < (number := Decimal(text)) <= INT_MAX:
        raise type_error(f"integer overflow: {text[:80]} needs over 64 bits", "NumberOutOfRange")
    return int(number)


def _three(name: str, takes: Kind, gives: Kind, body: Callable[..., Datum]) -> Iterator[Function]:
    yield (strict := Function(name, (takes,), gives, body=body))
    yield from _lenient_forms(strict)


def _lenient_forms(strict: Function) -> Iterator[Function]:
    name, gives, body = strict.name, strict.gives, strict.body

    def or_null(value: Datum) -> Datum:
        try:
            return strict.call(value)
        except CypherError:
            return None

    def each(items: list[Datum] | VectorValue) -> list[Datum]:
        if isinstance(items, VectorValue):
            items = items.to_list()
        if len(items) > _ITEMS_MAX:
            message = (
                f"{name}List() takes at most {_ITEMS_MAX} items: "
                f"write [x IN list | {name}OrNull(x)]"
            )
            raise TooLarge(message, limit=_ITEMS_MAX)
        is_accepted = strict.call_for([set(map(type, items))]) is body
        try:
            return list(map(body if is_accepted else or_null, items))
        except CypherError:
            return list(map(or_null, items))

    yield Function(f"{name}OrNull", (Kind.ANY,), gives, body=or_null)
    lists = Kind.LIST | Kind.VECTOR if gives in Kind.NUMBER else Kind.LIST
    yield Function(f"{name}List", (lists,), Kind.LIST, body=each, by_item=True)


_PLAIN: Final = Kind.STRING | Kind.NUMBER | Kind.BOOLEAN

TABLE: Final = (
    *_three("toBoolean", Kind.STRING | Kind.BOOLEAN | Kind.INTEGER, Kind.BOOLEAN, _to_boolean),
    *_three("toInteger", _PLAIN, Kind.INTEGER, _to_integer),
    *_three("toFloat", Kind.STRING | Kind.NUMBER, Kind.FLOAT, _to_float),
    Function(
        "toString", (Kind.ANY,), Kind.STRING, body=stringified, by_item=True, reads_records=True
    ),
    *_lenient_forms(Function("toString", (SCALARS,), Kind.STRING, body=text_of)),
    Function(
        "valueType",
        (Kind.ANY,),
        Kind.STRING,
        body=lambda it: str(type_of(it)),
        takes_null=True,
        by_item=True,
    ),
)
