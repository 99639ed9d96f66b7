"""Tests of the split of a statement's read sets into locked and unlocked ones."""

import pytest

from cluster_core.common.partitions import Partitions
from cluster_core.common.types import ID_BYTES, group_of
from cluster_core.graph.evaluation.read_set import PredicateRead, ReadSet
from cluster_core.graph.indexes.unique import unused_key
from cluster_core.graph.model.records import VERTEX
from cluster_core.graph.model.values import encode_message
from cluster_core.storage import keys
from cluster_core.txn import unlocked_reads
from cluster_core.txn.items import TransactionItem
from cluster_core.txn.unlocked_reads import UnlockedReads

PARTITIONS = Partitions(0, 6)
HOME, WRITTEN, BY_ID, BY_UNIQUE_KEY = range(4)
SEARCH = [PredicateRead(VERTEX, ("Person",))]
READS = dict.fromkeys(PARTITIONS, ReadSet(7, [], [], SEARCH)) | {
    WRITTEN: ReadSet(7, [keys.entity(group_of(WRITTEN), bytes(ID_BYTES))], [], SEARCH),
    BY_ID: ReadSet(7, [keys.entity(group_of(BY_ID), bytes(ID_BYTES))], [], SEARCH),
    BY_UNIQUE_KEY: ReadSet(7, [keys.unique(group_of(BY_UNIQUE_KEY), unused_key(1))], [], SEARCH),
}
ITEM = TransactionItem(HOME, [], b"key", read_set=list(READS.items())).with_unlocked_reads()


def locked_in(reads: UnlockedReads, item: TransactionItem = ITEM) -> set[int]:
    """Return the locked partitions, and check that every read set is locked or unlocked."""
    locked, unlocked = reads.split(item, [WRITTEN])
    checked = [*((group_of(partition), read_set) for partition, read_set in locked), *unlocked]
    assert sorted(checked) == [(group_of(partition), READS[partition]) for partition in READS]
    return set(dict(locked))


def test_only_the_home_writes_and_unique_keys_lock_a_partition() -> None:
    assert locked_in(UnlockedReads(PARTITIONS)) == {HOME, WRITTEN, BY_UNIQUE_KEY}


def test_the_fallback_locks_every_partition() -> None:
    assert locked_in(UnlockedReads(PARTITIONS), ITEM.with_locked_reads(PARTITIONS)) == set(READS)


def test_a_statement_without_a_search_has_no_round() -> None:
    read_set = [(BY_ID, ReadSet(7, READS[BY_ID].entries))]
    item = TransactionItem(HOME, [], b"key", read_set=read_set).with_unlocked_reads()
    assert UnlockedReads(PARTITIONS).split(item, [WRITTEN]) == (read_set, [])


def test_concurrent_attempts_share_the_room_for_keys(monkeypatch) -> None:
    monkeypatch.setattr(unlocked_reads, "LISTED_BYTES_MAX", len(encode_message(READS[BY_ID])))
    reads = UnlockedReads(PARTITIONS)
    with pytest.raises(TimeoutError), reads.reserving(reads.split(ITEM, [WRITTEN]).unlocked):  # noqa: PT012
        assert locked_in(reads) == {HOME, WRITTEN, BY_ID, BY_UNIQUE_KEY}
        raise TimeoutError
    assert BY_ID not in locked_in(reads), "a failed attempt keeps its room"
