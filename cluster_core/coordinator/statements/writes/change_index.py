"""Indexes of a transaction's changed elements, by label and by property values.

An index is built on its first use and updated on each later one, so a read costs only as much as
the changes since the previous read, and a transaction that never reads its writes pays nothing.
"""

from collections.abc import Callable, Collection, Hashable, Mapping, Sequence
from functools import partial
from typing import Final, TypeAlias, cast

from cluster_core.common.scheduling.scheduler import give_way
from cluster_core.cypher.semantics.property_values import key_bytes, values_key
from cluster_core.cypher.values import Element, Node, Relationship

__all__ = ["ChangeIndexes", "Lookup", "labels_of"]

_BYTES_PER_TURN: Final = 32 << 10
_ENTRY_BYTES: Final = 32
"""Indexing an element takes as long as building a key of this size."""

Lookup: TypeAlias = Callable[[Hashable], Collection[Element]]
"""Finds the changed elements that are not deleted. It is valid until the next change."""
_KeysOf: TypeAlias = Callable[[Element], Sequence[Hashable]]


def labels_of(element: Element) -> Sequence[str]:
    """Return a node's labels, or a relationship's type."""
    if isinstance(element, Relationship):
        return (element.type,)
    return cast("Node", element).labels or ()


class _Index:
    def __init__(self, kind: type[Element], keys_of: _KeysOf, stale: dict[bytes, Element]) -> None:
        self.kind = kind
        self.stale = stale
        """The elements that have changed since the last update, by identity."""
        self._keys_of = keys_of
        self._elements: dict[Hashable, dict[bytes, Element]] = {}
        self._keys: dict[bytes, Sequence[Hashable]] = {}

    async def update(self) -> None:
        unpaused_bytes = 0
        for identity, element in self.stale.items():
            keys = (
                () if element.deleted or type(element) is not self.kind else self._keys_of(element)
            )
            if keys != self._keys.get(identity, ()):
                self._move(identity, element, keys)
            unpaused_bytes += _ENTRY_BYTES + sum(map(key_bytes, keys))
            if unpaused_bytes > _BYTES_PER_TURN:
                unpaused_bytes = 0
                await give_way()
        self.stale = {}

    def _move(self, identity: bytes, element: Element, keys: Sequence[Hashable]) -> None:
        for key in self._keys.get(identity, ()):
            del self._elements[key][identity]
            if not self._elements[key]:
                del self._elements[key]
        self._keys[identity] = keys
        for key in keys:
            self._elements.setdefault(key, {})[identity] = element

    def find(self, key: Hashable) -> Collection[Element]:
        found = self._elements.get(key)
        return () if found is None else found.values()


class ChangeIndexes:
    """The indexes of ``touched``, the changed elements by identity."""

    def __init__(self, touched: Mapping[bytes, Element]) -> None:
        self._touched = touched
        self._indexes: dict[tuple[type[Element], tuple[str, ...] | None], _Index] = {}
        self.log: list[Element] | None = None
        """While it is a list, each change appends its element."""

    def invalidate(self, identity: bytes, element: Element) -> None:
        if self.log is not None:
            self.log.append(element)
        for index in self._indexes.values():
            if index.kind is type(element):
                index.stale[identity] = element

    def invalidate_all(self, elements: dict[bytes, Element]) -> None:
        if self.log is not None:
            self.log += elements.values()
        for index in self._indexes.values():
            index.stale |= elements  # its update skips those of the other kind

    def clear(self) -> None:
        """Have all indexes built again, because elements have left ``touched``."""
        self._indexes.clear()

    async def by_label(self, kind: type[Element]) -> Lookup:
        """Return a lookup by label or type, in which None finds all elements of the kind."""
        return await self._lookup(kind, None)

    async def by_values(self, kind: type[Element], names: tuple[str, ...]) -> Lookup:
        """Return a lookup by the :func:`values_key` of these properties."""
        return await self._lookup(kind, names)

    async def _lookup(self, kind: type[Element], names: tuple[str, ...] | None) -> Lookup:
        if (index := self._indexes.get((kind, names))) is None:
            keys_of: _KeysOf = _label_keys if names is None else partial(_value_keys, names)
            index = self._indexes[kind, names] = _Index(kind, keys_of, dict(self._touched))
        if index.stale:
            await index.update()
        return index.find


def _label_keys(element: Element) -> Sequence[Hashable]:
    return (None, *labels_of(element))


def _value_keys(names: tuple[str, ...], element: Element) -> Sequence[Hashable]:
    properties = element.properties or {}
    return (values_key(properties, names),) if all(map(properties.__contains__, names)) else ()
