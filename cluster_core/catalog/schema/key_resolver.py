"""Unique key resolution: maps a client's label and property values to an index and its key."""

from collections.abc import Sequence

from cluster_core.catalog.schema.indexes import IndexTable, path_of
from cluster_core.errors import InvalidRequest, KotobaError, Unavailable, error_from_fields
from cluster_core.graph.evaluation.keyed_operations import NodeKey
from cluster_core.graph.indexes.definitions import IndexDefinition, IndexState
from cluster_core.graph.indexes.unique import UniqueKey, unique_key
from cluster_core.graph.model.values import invalid

__all__ = ["KeyResolver"]


class KeyResolver:
    """Resolves the unique keys of one request. It looks up each index once, because a lookup
    contacts other servers while the index is not ready.
    """

    def __init__(self, indexes: IndexTable) -> None:
        self._indexes = indexes
        self._found: dict[tuple[str, ...], IndexDefinition | KotobaError] = {}

    async def find(self, named: NodeKey, deadline: float) -> tuple[UniqueKey, IndexDefinition]:
        """Return the unique key and its index. Raises InvalidRequest if the index is missing or has
        duplicates, and Unavailable while it is being built.
        """
        if not named.key:
            raise invalid([{"where": "key", "why": "needs at least one property"}])
        names = sorted(named.key)
        path = (named.label, *names)
        if path not in self._found:
            try:
                self._found[path] = await self._ready(named.label, names, deadline)
            except KotobaError as error:
                self._found[path] = error
        index = self._found[path]
        if isinstance(index, KotobaError):
            raise error_from_fields(index.fields())
        key = unique_key(index.id, [named.key[name] for name in names])
        if key is None:
            raise invalid([{"where": "key", "why": "a key must not contain null or NaN"}])
        return key, index

    async def _ready(self, label: str, names: Sequence[str], deadline: float) -> IndexDefinition:
        index = await self._indexes.unique(label, names, deadline)
        if index is None:
            raise _undeclared(label, names)
        if index.state is not IndexState.READY:
            await self._indexes.require_no_duplicates(index)
            raise Unavailable(f"the unique index on {path_of(index)} is still being built")
        return index


def _undeclared(label: str, names: Sequence[str]) -> InvalidRequest:
    quoted = ", ".join(f'"{name}"' for name in names)
    named = f'"property": {quoted}' if len(names) == 1 else f'"properties": [{quoted}]'
    why = (
        f"there is no unique index on {label} for {', '.join(names)}; declare it: POST /v1/indexes "
        f'{{"label": "{label}", {named}, "unique": true}}'
    )
    return invalid([{"where": "key", "why": why}])
