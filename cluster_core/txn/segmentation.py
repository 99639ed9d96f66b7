"""Segmentation: decides if a statement's transaction is large, and cuts it into segments."""

from collections import Counter
from collections.abc import Iterator, Sequence
from itertools import accumulate
from typing import Final

from msgspec.structs import replace

from cluster_core.common.config import LimitConfig
from cluster_core.common.types import Partition
from cluster_core.graph.evaluation.parts import Part, WriteSet
from cluster_core.graph.evaluation.read_set import ReadSet
from cluster_core.graph.evaluation.write_set_builder import ENTITIES_MAX
from cluster_core.graph.model.values import encode_message
from cluster_core.txn.items import TransactionItem

__all__ = ["needs_segments", "segmented", "segments_of"]

READS_PER_PART: Final = 4
"""Validating this many reads takes about as long as evaluating one change."""

# A transaction is prepared in one round of consensus up to these sizes, counted in segments.
PARTITION_SEGMENTS_MAX: Final = 3
TOTAL_SEGMENTS_MAX: Final = 32
TOTAL_BYTE_SEGMENTS_MAX: Final = 8

SHORT_SEGMENT_DIVISOR: Final = 4
"""A short segment has this part of the limits, which by default takes about 3 ms."""
SHORT_SEGMENTS_MAX: Final = 64
"""Segments grow towards the limits rather than exceed this number in a partition. Each costs a
round of consensus, and every lock check there visits it.
"""


def needs_segments(item: TransactionItem, limits: LimitConfig) -> bool:
    """Return True if the write sets of ``item`` and its read set are too much for one request to
    each server and one log entry in each partition.
    """
    work: Counter[Partition] = Counter()
    for partition, write_set in item.write_sets:
        work[partition] += write_set.weight
    for partition, read_set in item.read_set:
        work[partition] += (
            sum(map(len, (read_set.entries, read_set.lists, read_set.locks))) // READS_PER_PART
        )
    bytes_max = min(
        TOTAL_BYTE_SEGMENTS_MAX * limits.segment_bytes_max, limits.transaction_bytes_max
    )
    sizes = accumulate(len(encode_message(one)) for _, one in item.write_sets)
    return (
        bool(item.hubs)
        or work.total() > TOTAL_SEGMENTS_MAX * limits.segment_parts_max
        or max(work.values()) > PARTITION_SEGMENTS_MAX * limits.segment_parts_max
        or any(size > bytes_max for size in sizes)
    )


def segmented(item: TransactionItem, limits: LimitConfig) -> TransactionItem:
    """Return ``item`` marked for a segmented prepare, with one read set for each segment.

    The degrees of deleted vertices are not checked, which could take seconds. The read set covers
    their adjacency lists, and is locked in all partitions before the first write is prepared.
    """
    read_set = [(home, one) for home, whole in item.read_set for one in _cut(whole, limits)]
    write_sets = [(home, replace(one, degrees=[])) for home, one in item.write_sets]
    return replace(item, read_set=read_set, write_sets=write_sets, segmented=True)


def _segment_parts(share: int, limits: LimitConfig) -> int:
    """Return the size of a segment in a partition that has ``share`` parts to prepare."""
    short = max(limits.segment_parts_max // SHORT_SEGMENT_DIVISOR, ENTITIES_MAX)
    return min(max(short, share // SHORT_SEGMENTS_MAX), limits.segment_parts_max)


def _cut(read_set: ReadSet, limits: LimitConfig) -> Iterator[ReadSet]:
    entries, lists, locks = read_set.entries, read_set.lists, read_set.locks
    reads = max(len(entries), len(lists), len(locks), 1)
    size = READS_PER_PART * _segment_parts(reads // READS_PER_PART, limits)
    for at in range(0, reads, size):
        sieves = [] if at else read_set.sieves
        piece = ReadSet(read_set.since, [], [], sieves, read_set.usage, [], read_set.needs_claims)
        piece.entries.extend(entries[at : at + size])  # the constructor would validate each key
        piece.lists.extend(lists[at : at + size])
        piece.locks.extend(locks[at : at + size])
        yield piece


def segments_of(parts: Sequence[Part], limits: LimitConfig) -> Iterator[list[Part]]:
    """Group write sets into segments. Any other part is a segment of its own."""
    share = sum(part.weight for part in parts if isinstance(part, WriteSet))
    parts_max = _segment_parts(share, limits)
    bytes_max = min(
        limits.segment_bytes_max * parts_max // limits.segment_parts_max,
        limits.transaction_bytes_max,
    )
    segment: list[Part] = []
    weight = size = 0
    for part in parts:
        if not isinstance(part, WriteSet):
            yield [part]
            continue
        part_size = len(encode_message(part))
        weight, size = weight + part.weight, size + part_size
        if segment and (weight > parts_max or size > bytes_max):
            yield segment
            segment, weight, size = [], part.weight, part_size
        segment.append(part)
    if segment:
        yield segment
