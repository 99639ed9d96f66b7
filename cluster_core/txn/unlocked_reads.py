"""Unlocked reads: decides which read sets of a statement a validation round checks.

A statement with a predicate read involves every partition. A lock on its read set would cost two
log entries in each, so it is taken only where it is free or needed:

- The home, and every partition with another part, logs an intent anyway.
- A lookup by a unique key rests on its index. A dropped index is enforced until the intents of such
  lookups are decided (``catalog/schema/index_progress.py``), and a round leaves none.
- The intent stands for the locks of ``ReadSet.locks`` (``claims/write_check.py``).
- Listed keys are locked if the round has no room for them.

A transaction locks all its reads if it is large, or if a server would examine more adjacency
entries than fit one event-loop turn. It also does so after two failed attempts, so that a stream of
small writes cannot starve it.
"""

from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from typing import Final, NamedTuple

from cluster_core.common.partitions import Partitions
from cluster_core.common.types import GroupId, Partition, group_of
from cluster_core.graph.evaluation.read_set import ReadSet
from cluster_core.graph.model.values import encode_message
from cluster_core.txn.items import TransactionItem

__all__ = ["ReadSplit", "UnlockedReads"]

LISTED_BYTES_MAX: Final = 256 << 10
"""Limit on the unlocked read sets with keys, about 12,000 of them. It applies to all transactions
that a server coordinates, because they share a round's message and one event-loop turn.
"""


class ReadSplit(NamedTuple):
    locked: list[tuple[Partition, ReadSet]]
    unlocked: list[tuple[GroupId, ReadSet]]


class UnlockedReads:
    """Splits read sets, and accounts for the room that they take in this server's rounds."""

    def __init__(self, partitions: Partitions) -> None:
        self._partitions = partitions
        self._listed_bytes = 0

    def split(self, item: TransactionItem, written: Iterable[Partition]) -> ReadSplit:
        """Split the reads of ``item``, which has other parts in the partitions ``written``."""
        if item.predicates is None:
            return ReadSplit(item.read_set, [])
        listed = dict(item.read_set)
        locked = {item.partition, *written}
        locked.update(
            partition for partition, reads in item.read_set if reads.locks or reads.has_unique_key
        )
        size = _listed_bytes(pair for pair in item.read_set if pair[0] not in locked)
        if self._listed_bytes + size > LISTED_BYTES_MAX:
            locked.update(listed)
        others = [partition for partition in self._partitions if partition not in locked]
        others.sort(key=listed.__contains__)  # a round sends adjacent equal read sets once
        return ReadSplit(
            [(partition, listed.get(partition, item.predicates)) for partition in sorted(locked)],
            [(group_of(partition), listed.get(partition, item.predicates)) for partition in others],
        )

    @contextmanager
    def reserving(self, unlocked: Iterable[tuple[GroupId, ReadSet]]) -> Iterator[None]:
        """Hold the room for an attempt. It must begin in the turn of its :meth:`split`."""
        size = _listed_bytes(unlocked)
        self._listed_bytes += size
        try:
            yield
        finally:
            self._listed_bytes -= size


def _listed_bytes(read_sets: Iterable[tuple[int, ReadSet]]) -> int:
    return sum(len(encode_message(reads)) for _, reads in read_sets if reads.entries or reads.lists)
