"""Folding of updates into creations."""

from __future__ import annotations

from collections.abc import Sequence

import msgspec

from cluster_core.common.types import (
    Digest,
)
from cluster_core.graph.operations import (
    CID_FIELDS,
    BatchOperation,
    CreateEdge,
    CreateNode,
    DeleteEdge,
    DeleteNode,
    Operation,
    UpdateEdge,
    UpdateNode,
)

__all__ = ["fold_updates"]


def fold_updates(operations: Sequence[BatchOperation]) -> list[tuple[BatchOperation, int]]:
    """The operations, each with the index of the one that does its work.

    An update of what the transaction itself creates becomes a part of the creation (the entity has
    one version then, its first), so it has the creation's index. All others have their own.
    """
    folded = list(operations)
    workers = list(range(len(operations)))
    names: dict[str, int | Digest] = {}
    """What a ref names: the index of its creation, or what is there already."""
    created: dict[int, tuple[int | Digest | None, int | Digest | None]] = {}
    """What exists only by this transaction, with the ends of an edge."""

    def named(one: BatchOperation, name: str) -> int | Digest | None:
        ref = one.refs.get(name)
        given: Digest | None = getattr(one.operation, CID_FIELDS[name], None)
        return given if ref is None else names.get(ref)

    for index, one in enumerate(operations):
        operation = one.operation
        entity = named(one, "cid")
        if isinstance(operation, CreateNode | CreateEdge):
            entity = index
            created[index] = (named(one, "source_cid"), named(one, "target_cid"))
        elif isinstance(operation, DeleteNode | DeleteEdge):
            created = {
                at: ends for at, ends in created.items() if at != entity and entity not in ends
            }
        elif isinstance(entity, int) and entity in created:
            merged = _merged(folded[entity].operation, operation)
            if merged is not None:
                folded[entity] = msgspec.structs.replace(folded[entity], operation=merged)
                workers[index] = entity
        if one.ref is not None and entity is not None:
            names[one.ref] = entity
    return list(zip(folded, workers, strict=True))


def _merged(creation: Operation, update: Operation) -> Operation | None:
    """The creation with the update in it; None when only its evaluation can say what is wrong."""
    if isinstance(creation, CreateNode) and isinstance(update, UpdateNode):
        labels = creation.labels if update.labels is None else update.labels
        labels = tuple(dict.fromkeys((*labels, *update.added)))
        properties = {**creation.properties, **update.properties}
        return None if update.if_version else CreateNode(labels, properties)
    if isinstance(creation, CreateEdge) and isinstance(update, UpdateEdge):
        properties = {**creation.properties, **update.properties}
        changed = msgspec.structs.replace(creation, properties=properties)
        return None if update.if_version else changed
    return None
