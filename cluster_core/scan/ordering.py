"""Sort keys for ``order_by``, built from the keys of :mod:`~cluster_core.graph.model.ordering`."""

from collections.abc import Callable, Mapping
from typing import Final

from cluster_core.graph.model.ordering import order_key
from cluster_core.graph.model.values import Value
from cluster_core.scan.plan import OrderBy

__all__ = ["COMPLEMENT", "compile_order", "order_key"]

COMPLEMENT: Final = bytes(range(255, -1, -1))
"""Translation table that reverses the sort order of a key."""


def compile_order(order_by: tuple[OrderBy, ...]) -> Callable[[Mapping[str, Value]], bytes]:
    """Return a function from a row's properties to its sort key."""
    parts = tuple((order.property, order.descending) for order in order_by)

    def key(properties: Mapping[str, Value]) -> bytes:
        return b"".join(
            order_key(properties.get(name)).translate(COMPLEMENT)
            if descending
            else order_key(properties.get(name))
            for name, descending in parts
        )

    return key
