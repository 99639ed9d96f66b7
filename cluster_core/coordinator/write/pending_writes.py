"""What the earlier operations of a transaction do to the keys and edges that its later ones merge.

Nothing is written until all of them are, so whoever asks the partitions hears of the time before. A
merge that believed it would change a vertex that is deleted by then, or make an edge twice.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from cluster_core.common.types import Digest
from cluster_core.graph.duplicate_edges import has_key
from cluster_core.graph.keyed_operations import NodeKey
from cluster_core.graph.operations import (
    CID_FIELDS,
    BatchOperation,
    CreateEdge,
    CreateNode,
    DeleteEdge,
    DeleteNode,
    UpdateEdge,
    UpdateNode,
)
from cluster_core.graph.unique import UniqueKey, index_of, unique_key
from cluster_core.graph.values import Value, invalid

__all__ = ["Between", "Entity", "Led", "PendingWrites"]

Entity = Digest | str
"""What is there already, by its digest; what the transaction makes, by the ref of its creation."""

Between = tuple[str, Entity, Entity]
"""Label and ends of an edge."""

Led = tuple[tuple[UniqueKey, Digest], ...]
"""Keys, and the vertices that must have had them before the transaction."""

_NOBODY: Final = b""


class PendingWrites:
    """``asked``: the keys that operations name; ``owners``: who has them before."""

    def __init__(
        self, asked: Mapping[UniqueKey, NodeKey], owners: Mapping[UniqueKey, Digest]
    ) -> None:
        self._asked = asked
        self._holders: dict[UniqueKey, Entity] = dict(owners)
        self._led: dict[UniqueKey, Led] = {key: ((key, owner),) for key, owner in owners.items()}
        self._held: dict[Entity, set[UniqueKey]] = {}
        for key, owner in owners.items():
            self._held.setdefault(owner, set()).add(key)
        self._indexes = {
            (one.label, index_of(key), tuple(sorted(one.key))) for key, one in asked.items()
        }
        self._names: dict[str, Entity] = {}
        self._edges: dict[Between, dict[Entity, dict[str, Value]]] = {}
        """What the transaction makes, by its ref, with its properties."""
        self._compared: dict[Between, set[str]] = {}
        """The properties by which merges tell edges apart."""

    def holder(self, key: UniqueKey) -> Entity:
        """Who has ``key`` by now, empty where nobody does."""
        return self._holders[key]

    def led(self, key: UniqueKey) -> Led:
        """What must be so for :meth:`holder` to be right."""
        return self._led[key] if isinstance(self._holders[key], bytes) else ()

    def entity(self, one: BatchOperation, field: str) -> Entity:
        """What ``one`` names in ``field``."""
        ref = one.refs.get(field)
        if ref is not None:
            return self._names.get(ref, ref)
        given: Digest | None = getattr(one.operation, CID_FIELDS[field], None)
        return given or _NOBODY

    def between(self, one: BatchOperation) -> Between:
        """Where the edge belongs that ``one`` makes."""
        assert isinstance(one.operation, CreateEdge)
        return one.operation.label, self.entity(one, "source_cid"), self.entity(one, "target_cid")

    def edge(self, between: Between, key: Mapping[str, Value]) -> Entity | None:
        """The ref of the first edge with ``key`` that the transaction has made there."""
        for ref, properties in self._edges.get(between, {}).items():
            if has_key(properties, key):
                return ref
        return None

    def note(self, one: BatchOperation, name: str) -> BatchOperation:
        """``one`` comes next. It is returned with a ref, at least ``name``, where others may find
        without one what it makes. Raises InvalidRequest."""
        entity = self.entity(one, "cid")
        match one.operation:
            case CreateNode(labels, properties):
                taken = self._keys_of(labels, properties)
                if taken and one.ref is None:
                    one = BatchOperation(one.operation, name, one.refs)
                entity = one.ref or name
                self._held[entity] = taken
                self._holders.update(dict.fromkeys(taken, entity))
            case UpdateNode():
                for key in list(self._held.get(entity, ())):
                    self._change(key, self._changed(one, key), entity)
            case DeleteNode():
                for key in list(self._held.get(entity, ())):
                    self._change(key, None, entity)
                self._edges = {at: made for at, made in self._edges.items() if entity not in at}
            case CreateEdge(properties=properties, like=like):
                if one.ref is None:
                    one = BatchOperation(one.operation, name, one.refs)
                entity = one.ref or name
                self._edges.setdefault(self.between(one), {})[entity] = {**properties}
                self._compared.setdefault(self.between(one), set()).update(like)
            case UpdateEdge(properties=properties):
                for between, made in self._edges.items():
                    if entity in made:
                        _keep_compared(made[entity], properties, self._compared[between])
                        made[entity] |= properties
            case DeleteEdge():
                for made in self._edges.values():
                    made.pop(entity, None)
        if one.ref is not None:
            self._names[one.ref] = entity
        return one

    def _change(self, before: UniqueKey, after: UniqueKey | None, holder: Entity) -> None:
        """``holder`` has the key ``after`` in place of ``before``."""
        if before == after:
            return
        self._held[holder].discard(before)
        self._holders[before] = _NOBODY
        if after is not None and self._holders.get(after) == _NOBODY:
            self._held[holder].add(after)
            self._holders[after] = holder
            self._led[after] = self._led[before]

    def _keys_of(self, labels: tuple[str, ...], properties: Mapping[str, Value]) -> set[UniqueKey]:
        """Those of a new vertex that operations name, and nobody has."""
        found = {
            unique_key(index, [properties.get(name) for name in names])
            for label, index, names in self._indexes
            if label in labels
        }
        return {key for key in found if key is not None and self._holders.get(key) == _NOBODY}

    def _changed(self, one: BatchOperation, key: UniqueKey) -> UniqueKey | None:
        """What becomes of ``key``, which the updated vertex has."""
        update, asked = one.operation, self._asked[key]
        assert isinstance(update, UpdateNode)
        if update.labels is not None and asked.label not in (*update.labels, *update.added):
            return None
        values = [update.properties.get(name, asked.key[name]) for name in sorted(asked.key)]
        return unique_key(index_of(key), values)


def _keep_compared(
    edge: Mapping[str, Value], changes: Mapping[str, Value], compared: set[str]
) -> None:
    """An update becomes part of the edge's creation (``fold_updates``), so merges before it would
    compare the new values."""
    for name, value in changes.items():
        if name in compared and not has_key(edge, {name: value}):
            why = "is in the key of an earlier merge_edge; change it in another transaction"
            raise invalid([{"where": f"properties.{name}", "why": why}])
