"""Collects the values of node properties during a projection, and infers their types."""

from __future__ import annotations

from array import array
from dataclasses import dataclass, field
from typing import Any

import numpy as np

from cluster_core.columns.arrays import Array
from cluster_core.cypher.errors import type_error
from cluster_core.cypher.procedures.gds.graph import filled
from cluster_core.cypher.procedures.signatures import Invocation
from cluster_core.cypher.values import Datum, kind_of

__all__ = ["PropertyValues"]

_PROPERTY_BYTES = 500


@dataclass
class _Values:
    shape: tuple[int, ...]
    nodes: array[int] = field(default_factory=lambda: array("i"))
    items: array[Any] = field(default_factory=lambda: array("q"))
    """Integers, until the first float makes them all floats."""


class PropertyValues:
    """A property has numbers, or lists of numbers that have one length."""

    def __init__(self, call: Invocation) -> None:
        self._call = call
        self._by_name: dict[str, _Values] = {}

    def add(self, name: str, node: int, value: Datum) -> int:
        """Add a value that is not null, and return the work that this took."""
        items, shape = (value, (len(value),)) if type(value) is list else ([value], ())
        if not {int, float}.issuperset(types := set(map(type, items))):
            message = f"the node property `{name}` must be a number or a list of numbers"
            raise type_error(f"{message}, not {kind_of(value)}")
        if (values := self._by_name.get(name)) is None:
            self._call.keep(_PROPERTY_BYTES)
            values = self._by_name[name] = _Values(shape)
        if shape != values.shape:
            raise type_error(f"the values of the node property `{name}` differ in their length")
        self._call.keep(4 + 9 * len(items))
        if float in types and values.items.typecode == "q":
            values.items = array("d", np.array(values.items, np.float64).tobytes())
        values.nodes.append(node)
        values.items.extend(items)
        return 3 + len(items) // 8

    def column(self, name: str, numbers: Array) -> Array:
        """Return the values by node. ``numbers`` has the final number of each added node."""
        values = self._by_name.get(name) or _Values((), items=array("d"))
        self._call.keep(8 * len(numbers) * max(values.shape, default=1))
        rows = np.asarray(values.items).reshape(len(values.nodes), *values.shape)
        return filled(len(numbers), numbers.take(np.asarray(values.nodes)), rows)
