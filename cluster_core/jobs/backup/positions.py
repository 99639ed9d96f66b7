"""Scan positions: where the next segment of a partition begins, on any replica.

A position is a key without its group. Tables are read in the order of their letters: batch
responses, requests and entities for a full backup; changes, then requests by time for an increment.

One deletion makes its whole segment take twice as long to decode. A full backup therefore defers
its recent deletions to a second pass, which begins at the first of them. Two more forms of position
carry that state::

    F · id of the first deferred deletion · key      in the first pass
    G · key                                          in the second pass
"""

from collections.abc import Sequence
from typing import Final

from cluster_core.common.types import ID_BYTES, EntityId, Timestamp
from cluster_core.storage import keys

__all__ = ["SECOND_PASS", "fraction_before", "fraction_of_all", "in_first_pass", "split_deferred"]

_DEFERRING: Final = b"F"
SECOND_PASS: Final = b"G"


def in_first_pass(deferred: EntityId, position: bytes) -> bytes:
    """Add the first deferred deletion to a position, unless that id is empty."""
    return _DEFERRING + deferred + position if deferred else position


def split_deferred(position: bytes) -> tuple[EntityId, bytes]:
    """The inverse of :func:`in_first_pass`. A position of the second pass follows all entities."""
    if not position.startswith(_DEFERRING):
        return b"", position
    return position[1 : 1 + ID_BYTES], position[1 + ID_BYTES :]


def fraction_before(position: bytes | None, after: Timestamp | None, upto: Timestamp) -> float:
    """Estimate the fraction of a partition's rows that precede ``position``; None is the end.

    Ids are hashes, so entities are spread evenly. Changes are assumed to be spread evenly in time.
    """
    if position is None:
        return 1.0
    _, position = split_deferred(position)
    table = keys.ENTITY if after is None else keys.CHANGE
    if not position.startswith(table):
        return float(position > table)
    if after is None:
        return int.from_bytes(position[1 : 1 + ID_BYTES]) / (1 << 8 * ID_BYTES)
    written = int.from_bytes(position[1 : 1 + keys.TIMESTAMP_BYTES])
    return (written - after) / (upto - after)


def fraction_of_all(partitions: Sequence[tuple[int, float]]) -> float:
    """Estimate the fraction of a backup, from each partition's rows and :func:`fraction_before`.

    Databases differ in size, so a partition that has not begun counts like the largest that has.
    """
    sizes = [rows / fraction for rows, fraction in partitions if fraction > 0]
    total = sum(sizes) + max(sizes, default=0) * (len(partitions) - len(sizes))
    return min(sum(rows for rows, _ in partitions) / total, 1.0) if total else 0.0
