"""The locks that a commit lists in its read sets, for ``txn/claims/write_check.py`` to check."""

from collections import defaultdict
from collections.abc import Collection, Iterable
from itertools import chain

from msgspec.structs import replace

from cluster_core.common.partitions import Partitions
from cluster_core.common.types import GroupId, Partition, Timestamp, partition_of_group
from cluster_core.coordinator.statements.execution.locking.claim_builder import entity_keys
from cluster_core.coordinator.statements.execution.store import SnapshotStore
from cluster_core.graph.evaluation.read_set import ReadSet
from cluster_core.replication.locking.claims import group_of_key
from cluster_core.txn.items import TransactionItem

__all__ = ["ReadSets", "listing_locks", "unwritten_locks"]

ReadSets = list[tuple[Partition, ReadSet]]


def unwritten_locks(
    store: SnapshotStore, item: TransactionItem, partitions: Partitions
) -> list[bytes]:
    """Return the keys of the elements that are locked, or assigned to, but that ``item`` leaves
    unchanged. For an item of operations, these are all that it does not delete."""
    changes, written = store.changes, set[bytes]()
    for _, write_set in item.write_sets:
        written.update(write_set.write_locks)
    if len(written) == len(changes.superseded) and not changes.locked:
        return []
    targets = chain(map(changes.touched.__getitem__, changes.superseded), changes.locked.values())
    unchanged = [target for target in targets if not (target.deleted or target.id in written)]
    return entity_keys(partitions, unchanged)


def listing_locks(
    read_sets: ReadSets, locks: Iterable[bytes], since: Timestamp, witnesses: Collection[bytes] = ()
) -> ReadSets:
    """Return ``read_sets`` with ``locks``, each in its partition. Where one of ``witnesses`` is,
    the leader must confirm that it has held the transaction's locks throughout."""
    by_group = defaultdict[GroupId, list[bytes]](list)
    for key in dict.fromkeys(chain(witnesses, locks)):
        by_group[group_of_key(key)].append(key)
    listing, witnessed = dict(read_sets), set(map(group_of_key, witnesses))
    for group, own in by_group.items():
        read_set = listing.get(partition := partition_of_group(group)) or ReadSet(since)
        listing[partition] = replace(read_set, locks=own, needs_claims=group in witnessed)
    return list(listing.items())
