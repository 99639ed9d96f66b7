"""Partition range: the consecutive partitions over which one database is hashed.

Partition numbers are cluster-wide, so that a number names one Raft group and one key range. Users,
backups and standbys see numbers that are *relative* to the database, starting at 0.
"""

from collections.abc import Iterable, Iterator

import msgspec

from cluster_core.common.types import FIRST_PARTITION_GROUP, ID_BYTES, GroupId, Name, Partition

__all__ = ["Partitions"]


class Partitions(msgspec.Struct, array_like=True, frozen=True, gc=False):
    """The partitions ``first`` to ``first + count - 1``."""

    first: Partition
    count: int

    def __len__(self) -> int:
        return self.count

    def __iter__(self) -> Iterator[Partition]:
        return iter(range(self.first, self.first + self.count))

    def __contains__(self, partition: int) -> bool:
        return self.first <= partition < self.first + self.count

    @property
    def groups(self) -> range:
        first = self.first + FIRST_PARTITION_GROUP
        return range(first, first + self.count)

    def of(self, name: Name) -> Partition:
        """Return the partition of the entity with this name, by its id modulo the count."""
        return self.first + int.from_bytes(name[:ID_BYTES], "big") % self.count

    def of_each(self, names: Iterable[Name]) -> list[Partition]:
        """Like :meth:`of` for each name, without a call for each."""
        number_of, first, count = int.from_bytes, self.first, self.count
        return [first + number_of(name[:ID_BYTES]) % count for name in names]

    def group_of(self, name: Name) -> GroupId:
        """Return the Raft group of the entity with this name."""
        number = int.from_bytes(name[:ID_BYTES], "big")
        return FIRST_PARTITION_GROUP + self.first + number % self.count

    def relative(self, partition: Partition) -> int:
        assert partition in self
        return partition - self.first

    def title_of(self, group: GroupId) -> str:
        """Return the name of one of the groups for messages."""
        return f"partition {group - FIRST_PARTITION_GROUP - self.first}"

    def absolute(self, relative: int) -> Partition:
        assert 0 <= relative < self.count
        return self.first + relative
