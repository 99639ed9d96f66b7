"""Early check of uniqueness constraints, after each statement of an explicit transaction.

Neo4j reports a violation from the statement that causes it, and its clients handle it only there.
This check sees the snapshot and the transaction's own changes. The commit remains the authority: it
also detects duplicates that concurrent transactions created.
"""

from collections.abc import Callable, Iterable, Sequence
from itertools import islice
from typing import Final

from cluster_core.catalog.schema.indexes import IndexTable
from cluster_core.common.scheduling.scheduler import give_way
from cluster_core.common.scheduling.time_slice import in_slices
from cluster_core.common.types import Digest, id_of
from cluster_core.coordinator.statements.reads.snapshot_reader import SnapshotReader
from cluster_core.coordinator.statements.writes.write_buffer import WriteBuffer
from cluster_core.cypher.values import Element, Node
from cluster_core.errors import AlreadyExists
from cluster_core.graph.evaluation.key_ownership import key_taken
from cluster_core.graph.indexes.unique import (
    UniqueIndexes,
    UniqueKey,
    describe_key,
    index_of,
    keys_of_each,
    unique_indexes,
    unique_keys,
)

__all__ = ["UniquenessCheck", "name_duplicate"]

_NODES_PER_TURN: Final = 250
_COMPARED_PER_TURN: Final = 4_000


class UniquenessCheck:
    """Tracks the unique keys of the nodes that one transaction has changed."""

    def __init__(
        self,
        snapshot_reader: SnapshotReader,
        changes: WriteBuffer,
        digest_of: Callable[[Element], Digest],
    ) -> None:
        self._snapshot_reader = snapshot_reader
        self._changes = changes
        self._digest_of = digest_of
        self._claims: dict[UniqueKey, Node] = {}
        """The last changed node that had each key. It may have lost the key since."""

    async def check(self, elements: Iterable[Element], catalog: IndexTable) -> None:
        """Raise AlreadyExists if a ready index has a duplicate among the live ``elements``."""
        nodes = [one for one in elements if isinstance(one, Node)]
        written = {label for node in nodes for label in node.labels or ()}
        labels, names = [], set[str]()
        for index in catalog.ready_on(written):
            if index.unique:
                labels.append(index.label)
                names.update(index.unique)
        if not labels or (not self._claims and await _keep_their_keys(nodes, names)):
            return  # without taking a snapshot
        definitions = {one.id: one for one in await self._snapshot_reader.indexes_on(labels)}
        indexes = unique_indexes(definitions.values())
        async for some in in_slices(nodes, _NODES_PER_TURN):
            if duplicate := await self._find_duplicate(some, indexes):
                key, owner = duplicate
                error = key_taken(owner, definitions[index_of(key)])
                name_duplicate(error, [self._claims[key]])
                raise error

    async def _find_duplicate(
        self, nodes: Sequence[Node], indexes: UniqueIndexes
    ) -> tuple[UniqueKey, Digest] | None:
        """A key of ``nodes`` that another node has too, and that node."""
        unclaimed: list[UniqueKey] = []
        taken = keys_of_each(indexes, nodes, self._snapshot_reader.key_memo)
        for node, wanted in zip(nodes, taken, strict=True):
            record = node.record
            # Under a ready index, a node owns the keys that it has in the snapshot.
            owned = unique_keys(indexes, record.labels, record.properties) if record else ()
            for key in filter(None, wanted):
                holder = self._claims.get(key)
                self._claims[key] = node
                if holder is None and key not in owned:
                    unclaimed.append(key)
                elif holder and holder is not node and key in _keys_of(holder, indexes):
                    return key, self._digest_of(holder)
        owners = await self._snapshot_reader.peek_owners(unclaimed) if unclaimed else []
        for key, owner in zip(unclaimed, owners, strict=True):
            if owner is not None:
                changed = self._changes.unmasked.get(id_of(owner))
                if not isinstance(changed, Node) or (
                    changed is not self._claims[key] and key in _keys_of(changed, indexes)
                ):
                    return key, owner
        return None


def name_duplicate(error: AlreadyExists, changed: Iterable[Element]) -> None:
    """Add the duplicate values to ``error`` as ``key``, if only one changed node can have them.

    A partition cannot name them, because it stores only their hash.
    """
    label, names = error.extra.get("label"), error.extra.get("properties", ())
    nodes = (it for it in changed if isinstance(it, Node) and label in (it.labels or ()))
    match [*islice(nodes, 2)]:
        case [Node(properties=dict(values), deleted=False)] if values.keys() >= {*names}:
            error.extra["key"] = describe_key(names, values)


async def _keep_their_keys(nodes: Sequence[Node], names: set[str]) -> bool:
    """Return True if all nodes are stored, and still have their labels and these properties."""
    for count, node in enumerate(nodes, 1):
        record, properties = node.record, node.properties or {}
        if record is None or node.labels != record.labels:
            return False
        for name in names:
            if properties.get(name) is not record.properties.get(name):
                return False
        if not count % _COMPARED_PER_TURN:
            await give_way()
    return True


def _keys_of(node: Node, indexes: UniqueIndexes) -> set[UniqueKey]:
    return set() if node.deleted else unique_keys(indexes, node.labels or (), node.properties or {})
