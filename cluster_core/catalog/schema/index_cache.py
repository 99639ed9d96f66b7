"""Index catalog cache: the definitions that the local meta replica has applied, in memory.

It is updated one definition at a time, so neither a lookup nor a change depends on the number of
indexes.
"""

from collections.abc import Iterable
from hashlib import sha256

from cluster_core.graph.indexes.definitions import (
    Builder,
    IndexDefinition,
    Indexes,
    IndexState,
    encode_definition,
    name_of,
)
from cluster_core.graph.indexes.unique import UniqueIndexes, with_labels

__all__ = ["IndexCache"]


class IndexCache:
    """Index definitions by id, by label and by whether they are changing."""

    def __init__(self, definitions: Iterable[IndexDefinition] = ()) -> None:
        self.by_id: dict[int, IndexDefinition] = {}
        self.changing: dict[int, IndexDefinition] = {}
        """The indexes that are being built or dropped."""
        self.unique_on_edges: set[int] = set()
        """The ids of the unique indexes on relationship types."""
        self.searches: dict[str, IndexDefinition] = {}
        """The search indexes by name, except those that are being dropped."""
        self.provisional: dict[int, Builder] = {}
        """The builders of the provisional constraints, by id."""
        self._by_label: dict[str, dict[int, IndexDefinition]] = {}
        self._maintained: tuple[Indexes, UniqueIndexes] = ({}, {})
        self._fingerprint = 0
        self._all: tuple[IndexDefinition, ...] | None = None
        self._changed_labels: dict[str, None] = {}
        """The labels for which ``_maintained`` is out of date."""
        for definition in definitions:
            self.put(definition)

    @property
    def fingerprint(self) -> bytes:
        """A hash of the definitions, whatever the order in which they arrived."""
        return self._fingerprint.to_bytes(32, "big")

    def all(self) -> tuple[IndexDefinition, ...]:
        """Return all definitions in id order: the same object until they change."""
        if self._all is None:
            self._all = tuple(self.by_id[index] for index in sorted(self.by_id))
        return self._all

    def on(self, labels: Iterable[str]) -> list[IndexDefinition]:
        """Return the definitions on ``labels`` in id order."""
        ids: set[int] = set().union(*filter(None, map(self._by_label.get, labels)))
        return list(map(self.by_id.__getitem__, sorted(ids)))

    def maintained(self) -> tuple[Indexes, UniqueIndexes]:
        """Return the indexes that writes maintain. Later changes do not affect the result."""
        if labels := self._changed_labels:
            self._maintained = with_labels(*self._maintained, labels, self.on(labels))
            labels.clear()
        return self._maintained

    def put(self, definition: IndexDefinition) -> None:
        self.remove(definition.id)
        self.by_id[definition.id] = definition
        self._by_label.setdefault(definition.label, {})[definition.id] = definition
        if definition.unique and definition.for_relationships:
            self.unique_on_edges.add(definition.id)
        if definition.search is not None and definition.state < IndexState.DROPPING:
            self.searches[name_of(definition)] = definition
        if definition.builder is not None and definition.state < IndexState.DROPPING:
            self.provisional[definition.id] = definition.builder
        if definition.state is not IndexState.READY:
            self.changing[definition.id] = definition
        self._note_change(definition)

    def remove(self, index: int) -> None:
        definition = self.by_id.pop(index, None)
        if definition is None:
            return
        self.changing.pop(index, None)
        self.provisional.pop(index, None)
        self.unique_on_edges.discard(index)
        if definition.search is not None and self.searches.get(name_of(definition)) is definition:
            del self.searches[name_of(definition)]
        del self._by_label[definition.label][index]
        if not self._by_label[definition.label]:
            del self._by_label[definition.label]
        self._note_change(definition)

    def _note_change(self, definition: IndexDefinition) -> None:
        self._fingerprint ^= int.from_bytes(sha256(encode_definition(definition)).digest(), "big")
        self._all = None
        self._changed_labels[definition.label] = None
