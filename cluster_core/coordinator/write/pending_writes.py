"""Pending writes: the effect of a transaction's earlier operations on its later merges.

Nothing is written before the commit, so key lookups return the state before the transaction. A
merge that relied on that alone could update a deleted vertex or create a duplicate edge.
"""

from collections.abc import Mapping
from typing import Final

from cluster_core.common.types import Digest
from cluster_core.graph.evaluation.duplicate_edges import has_key
from cluster_core.graph.evaluation.keyed_operations import NodeKey
from cluster_core.graph.indexes.unique import UniqueKey, index_of, unique_key
from cluster_core.graph.model.values import Value, invalid
from cluster_core.graph.requests.operations import (
    CID_FIELDS,
    BatchOperation,
    CreateEdge,
    CreateNode,
    DeleteEdge,
    DeleteNode,
    UpdateEdge,
    UpdateNode,
)

__all__ = ["Between", "Entity", "Led", "PendingWrites"]

Entity = Digest | str
"""The digest of an existing entity, or the ref of one that the transaction creates."""

Between = tuple[str, Entity, Entity]
"""The label, source and target of an edge."""

Led = tuple[tuple[UniqueKey, Digest], ...]
"""Unique keys, each with the vertex that must have owned it before the transaction."""

_NO_OWNER: Final = b""


class PendingWrites:
    """Tracks key owners and new edges through the operations of a transaction.

    ``asked`` holds the keys that the operations name, and ``owners`` their initial owners.
    """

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
        self._edges: dict[Between, dict[str, dict[str, Value]]] = {}
        """The properties of the edges that the transaction creates, by label and ends, then by
        ref.
        """
        self._compared: dict[Between, set[str]] = {}
        """The properties by which merges distinguish edges."""

    def holder(self, key: UniqueKey) -> Entity:
        """Return the owner of ``key`` at this point in the transaction, or ``b""``."""
        return self._holders[key]

    def led(self, key: UniqueKey) -> Led:
        """Return the preconditions under which :meth:`holder` is correct."""
        return self._led[key] if isinstance(self._holders[key], bytes) else ()

    def entity(self, one: BatchOperation, field: str) -> Entity:
        """Return the entity that ``one`` refers to in ``field``."""
        ref = one.refs.get(field)
        if ref is not None:
            return self._names.get(ref, ref)
        given: Digest | None = getattr(one.operation, CID_FIELDS[field], None)
        return given or _NO_OWNER

    def between(self, one: BatchOperation) -> Between:
        """Return the label and ends of the edge that ``one`` creates."""
        assert isinstance(one.operation, CreateEdge)
        return one.operation.label, self.entity(one, "source_cid"), self.entity(one, "target_cid")

    def edges(self, between: Between, key: Mapping[str, Value]) -> list[str]:
        """Return the refs of the matching edges that the transaction has created, in order."""
        created = self._edges.get(between, {})
        return [ref for ref, properties in created.items() if has_key(properties, key)]

    def note(self, one: BatchOperation, name: str) -> BatchOperation:
        """Apply the next operation and return it. Raises InvalidRequest.

        A creation without a ref gets the ref ``name`` if a later merge or key could find it.
        """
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
                    if isinstance(entity, str) and entity in made:
                        _keep_compared(made[entity], properties, self._compared[between])
                        made[entity] |= properties
            case DeleteEdge() if isinstance(entity, str):
                for made in self._edges.values():
                    made.pop(entity, None)
        if one.ref is not None:
            self._names[one.ref] = entity
        return one

    def _change(self, before: UniqueKey, after: UniqueKey | None, holder: Entity) -> None:
        """Record that ``holder`` now has the key ``after`` instead of ``before``."""
        if before == after:
            return
        self._held[holder].discard(before)
        self._holders[before] = _NO_OWNER
        if after is not None and self._holders.get(after) == _NO_OWNER:
            self._held[holder].add(after)
            self._holders[after] = holder
            self._led[after] = self._led[before]

    def _keys_of(self, labels: tuple[str, ...], properties: Mapping[str, Value]) -> set[UniqueKey]:
        """Return a new vertex's keys that some operation names and that are free."""
        found = {
            unique_key(index, [properties.get(name) for name in names])
            for label, index, names in self._indexes
            if label in labels
        }
        return {key for key in found if key is not None and self._holders.get(key) == _NO_OWNER}

    def _changed(self, one: BatchOperation, key: UniqueKey) -> UniqueKey | None:
        """Return the key that replaces ``key`` after the update, or None if it is removed."""
        update, asked = one.operation, self._asked[key]
        assert isinstance(update, UpdateNode)
        if update.labels is not None and asked.label not in (*update.labels, *update.added):
            return None
        values = [update.properties.get(name, asked.key[name]) for name in sorted(asked.key)]
        return unique_key(index_of(key), values)


def _keep_compared(
    edge: Mapping[str, Value], changes: Mapping[str, Value], compared: set[str]
) -> None:
    """Reject an update of a property that an earlier merge compared.

    The update is folded into the edge's creation (``fold_updates``), so that merge would compare
    the new value.
    """
    for name, value in changes.items():
        if name in compared and not has_key(edge, {name: value}):
            why = "is in the key of an earlier merge_edge; change it in another transaction"
            raise invalid([{"where": f"properties.{name}", "why": why}])
