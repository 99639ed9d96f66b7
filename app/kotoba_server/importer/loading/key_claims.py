"""Unique key claims of a bulk load: the identities under which the ledger finds duplicate keys.

An identity begins with its value's sort key. Files are often ordered by their key, and a chunk then
changes a few pages of the ledger's B-tree. With hashes alone, it would change one for each row.
"""

from collections.abc import Iterable, Mapping, Sequence
from itertools import compress
from typing import Any, Final

from cluster_core.graph.indexes.unique import keys_in_index
from cluster_core.graph.model.ordering import order_key
from cluster_core.graph.model.values import Value

__all__ = ["KeyClaims"]

_SORT_BYTES: Final = 24
_HASH_BYTES: Final = 16


class KeyClaims:
    """Derives identities for the unique ones among the ``indexes`` of ``GET /v1/indexes``."""

    def __init__(self, indexes: Iterable[dict[str, Any]] = ()) -> None:
        self._indexes: list[tuple[int, str, list[str]]] = [
            (number, index["label"], index["properties"])
            for number, index in enumerate(indexes)
            if index["unique"]
        ]

    def of_row(self, labels: Sequence[str], properties: Mapping[str, Value]) -> list[bytes]:
        return [
            identity
            for number, label, names in self._indexes
            if label in labels
            for identity in self._identities(number, [[properties.get(name)] for name in names])
            if identity
        ]

    def of_columns(
        self,
        lines: Sequence[int],
        labels: Sequence[Sequence[str]],
        columns: Mapping[str, Sequence[Value]],
    ) -> list[tuple[bytes, int]]:
        """Return the identities of a batch of nodes, each with its row's line."""
        claims: list[tuple[bytes, int]] = []
        for number, label, names in self._indexes:
            if all(name in columns for name in names):
                has_label = [label in own for own in labels]
                values = [list(compress(columns[name], has_label)) for name in names]
                rows = zip(
                    self._identities(number, values), compress(lines, has_label), strict=True
                )
                claims += ((identity, line) for identity, line in rows if identity)
        return claims

    def _identities(self, index: int, columns: list[list[Value]]) -> list[bytes | None]:
        keys = keys_in_index(index, columns)
        prefix = index.to_bytes(2)
        return [
            key and prefix + order_key(value)[:_SORT_BYTES] + key[-_HASH_BYTES:]
            for key, value in zip(keys, columns[0], strict=True)
        ]
