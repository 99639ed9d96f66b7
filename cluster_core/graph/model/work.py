"""Estimates of the work of decoding or encoding records, for cutting time slices.

The unit is one small record, about 4 µs. Rows are no measure for larger ones, nor are bytes alone:
a temporal value or a point is built by Python code, and costs as much as a whole small record.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Final

from cluster_core.graph.model.blocks import typed_values_max
from cluster_core.graph.model.spatial import Point
from cluster_core.graph.model.temporal import TEMPORAL_TYPES
from cluster_core.graph.model.uuids import UuidValue
from cluster_core.graph.model.values import Value
from cluster_core.graph.model.vectors import VectorValue

__all__ = [
    "BACKFILL_BYTES",
    "BACKFILL_WORK",
    "SLICE_WORK",
    "properties_work",
    "record_slices",
    "record_work",
]

SLICE_WORK: Final = 500
"""The work of one time slice: about 2 ms."""
BACKFILL_WORK: Final = 16 * SLICE_WORK
"""A step of an index build is longer: it decodes few properties, and may take a log entry."""
_BYTES_PER_WORK: Final = 256
BACKFILL_BYTES: Final = BACKFILL_WORK * _BYTES_PER_WORK
"""Such a step never decodes more than the records that reach this size."""
_VALUES_PER_WORK: Final = 16
_TYPED: Final = frozenset((Point, UuidValue, *TEMPORAL_TYPES.values()))


def record_work(record: bytes) -> int:
    """Estimate the work for a record, a block or encoded properties."""
    if len(record) < _BYTES_PER_WORK:
        return 1
    return 1 + len(record) // _BYTES_PER_WORK + typed_values_max(record)


def properties_work(properties: Mapping[str, Value] | None) -> int:
    """Like :func:`record_work` for decoded properties. A list is judged by its first item."""
    if not properties:
        return 1
    work = 1 + len(properties) // _VALUES_PER_WORK
    for value in properties.values():
        if type(value) is list and value:
            work += len(value) if type(value[0]) in _TYPED else len(value) // _VALUES_PER_WORK
        elif type(value) is str:
            work += len(value) // _BYTES_PER_WORK
        elif type(value) is VectorValue:
            work += len(value.data) // _BYTES_PER_WORK
    return work


def record_slices(
    records: Sequence[bytes], work_max: int = SLICE_WORK
) -> Iterable[tuple[slice, int]]:
    """Cut ``records`` into runs, each with its work. A run ends once it reaches ``work_max``.

    There is always one run, which may be empty. Records that are small on average are only counted.
    """
    count = len(records)
    if count <= work_max and sum(map(len, records)) <= count * _BYTES_PER_WORK:
        return ((slice(0, count), count),)
    return _weighed_slices(records, work_max)


def _weighed_slices(records: Sequence[bytes], work_max: int) -> Iterator[tuple[slice, int]]:
    begin = work = 0
    for end, record in enumerate(records, 1):
        work += record_work(record)
        if work >= work_max or end == len(records):
            yield slice(begin, end), work
            begin, work = end, 0
