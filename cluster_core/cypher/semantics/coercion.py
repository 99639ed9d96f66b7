"""Implicit conversion of the arguments of functions and procedures.

JavaScript's driver sends every number as a float, so at run time a float is accepted for an
integer, as in Neo4j. An expression that is known to be a float is still refused by the binder.
"""

import math
from typing import Final

from cluster_core.cypher.values import Datum, Element, Kind, kind_of

__all__ = ["coerced"]

_INTEGER_MAX: Final = 2**63 - 1


def coerced(value: Datum, wanted: Kind) -> Datum:
    """Convert ``value`` to one of the ``wanted`` types, or return it unchanged if no rule applies.

    A float is truncated, and saturates at 64 bits; NaN is no integer. An integer becomes a float.
    A node or a relationship becomes the map of its properties, which may raise ``NotLoaded``.
    """
    if kind_of(value) & wanted:
        return value
    if type(value) is float and wanted & Kind.INTEGER and not math.isnan(value):
        return int(min(max(value, -_INTEGER_MAX - 1), _INTEGER_MAX))
    if type(value) is int and wanted & Kind.FLOAT:
        return float(value)
    if isinstance(value, Element) and wanted & Kind.MAP:
        return dict(value.current_properties())
    return value
