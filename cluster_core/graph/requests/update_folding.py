"""Update folding: merges an update into the creation of its entity in the same transaction."""

from collections.abc import Sequence

import msgspec

from cluster_core.common.types import (
    Digest,
)
from cluster_core.graph.requests.operations import (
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
    """Pair each operation with the index of the operation that carries it out.

    An update of an entity that the transaction creates is folded into the creation, so the entity
    gets only its first version. Such an update has the creation's index; all other operations have
    their own.
    """
    folded = list(operations)
    workers = list(range(len(operations)))
    names: dict[str, int | Digest] = {}
    """The target of each ref: the index of its creation, or the digest of an existing entity."""
    created: dict[int, tuple[int | Digest | None, int | Digest | None]] = {}
    """The entities that this transaction creates, with the ends of each edge."""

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
    """Return the creation with the update applied, or None if the update must be evaluated."""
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
