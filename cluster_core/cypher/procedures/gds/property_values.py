"""Collects the values of node properties during a projection, and infers their types."""

from array import array
from dataclasses import dataclass, field
from typing import Any

import numpy as np

from cluster_core.columns.primitives.arrays import Array
from cluster_core.cypher.errors import type_error
from cluster_core.cypher.procedures.gds.graph import filled, missing_items
from cluster_core.cypher.procedures.signatures import Invocation
from cluster_core.cypher.values import Datum, kind_of
from cluster_core.graph.model.vectors import VectorValue

__all__ = ["PropertyValues"]

_PROPERTY_BYTES = 500


@dataclass
class _Values:
    has_lists: bool
    lengths: array[int] = field(default_factory=lambda: array("i"))
    nodes: array[int] = field(default_factory=lambda: array("i"))
    items: array[Any] = field(default_factory=lambda: array("q"))
    """Integers, until the first float makes them all floats."""


class PropertyValues:
    """A property has numbers, or lists and vectors. A list with a missing item is missing."""

    def __init__(self, call: Invocation) -> None:
        self._call = call
        self._by_name: dict[str, _Values] = {}

    def add(self, name: str, node: int, value: Datum) -> int:
        """Add a value that is not null, and return the work that this took."""
        if type(value) is VectorValue:
            value = value.to_list()
        items = value if (is_list := type(value) is list) else [value]
        if not {int, float}.issuperset(types := set(map(type, items))):
            message = f"the node property `{name}` must be a number or a list of numbers"
            raise type_error(f"{message}, not {kind_of(value)}")
        if (values := self._by_name.get(name)) is None:
            self._call.keep(_PROPERTY_BYTES)
            values = self._by_name[name] = _Values(is_list)
        if is_list != values.has_lists:
            raise type_error(f"the node property `{name}` has both numbers and lists")
        self._call.keep(4 + 4 * is_list + 9 * len(items))
        if float in types and values.items.typecode == "q":
            values.items = array("d", np.array(values.items, np.float64).tobytes())
        if is_list:
            values.lengths.append(len(items))
        values.nodes.append(node)
        values.items.extend(items)
        return 3 + len(items) // 8

    def column(self, name: str, numbers: Array) -> Array:
        """Return the values by node. ``numbers`` has the final number of each added node."""
        values = self._by_name.get(name) or _Values(has_lists=False, items=array("d"))
        rows, lengths = np.asarray(values.items), np.asarray(values.lengths)
        self._call.keep(8 * len(numbers) * int(lengths.max(initial=1)))
        nodes = numbers.take(np.asarray(values.nodes))
        if values.has_lists:
            rows = self._padded(rows, lengths)
            if not (is_whole := (~missing_items(rows)).sum(axis=1) == lengths).all():
                nodes, rows = nodes[is_whole], rows[is_whole]
        return filled(len(numbers), nodes, rows)

    def _padded(self, items: Array, lengths: Array) -> Array:
        width = int(lengths.max())
        if len(items) < (size := len(lengths) * width):
            self._call.keep(9 * size)
            items = filled(size, (np.arange(width) < lengths[:, None]).ravel(), items)
        return items.reshape(len(lengths), width)
