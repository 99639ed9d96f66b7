"""Backup sources: the databases that a backup covers, and its parts for each.

A backup covers the databases that are online when its timestamp is chosen. One that is dropped or
starts restoring before the backup ends is left out, so it neither fails nor stalls the others.

A restored database has rows that are in no change log, so a database that is new to a chain gets
two parts: its earliest state in full, and the changes since. A reused name therefore never
continues its predecessor's chain. Requests name a database by id, because group numbers are reused.
"""

from collections.abc import Collection
from typing import NamedTuple

import msgspec

from cluster_core.catalog.database_table import DatabaseId, DatabaseInfo
from cluster_core.catalog.databases import Databases
from cluster_core.common.types import Timestamp
from cluster_core.replication.evaluation import Evaluation

__all__ = ["Part", "Source", "is_intact", "online"]


class Part(msgspec.Struct, array_like=True, frozen=True):
    """A part of a running backup (``jobs/archive/manifests.py``). A full one has no ``after``."""

    database: DatabaseId
    name: str
    partition_count: int
    after: Timestamp | None
    upto: Timestamp


class Source(NamedTuple):
    """A database to back up, and the time from which it has history."""

    info: DatabaseInfo
    kept_since: Timestamp

    def part(self, after: Timestamp | None, upto: Timestamp) -> Part:
        return Part(self.info.id, self.info.name, self.info.partitions.count, after, upto)

    def first_parts(self, after: Timestamp, upto: Timestamp) -> tuple[Part, ...]:
        """Return the parts in an increment whose base lacks this database.

        A restored database has rows that are in no change log, so its earliest state is saved in
        full. That state is later than the base, which may have another database of this name.
        """
        since = max(after + 1, self.kept_since, self.info.created_at)
        if since >= upto:
            return (self.part(None, upto),)
        return self.part(None, since), self.part(since, upto)


def online(databases: Databases, meta: Evaluation, names: Collection[str]) -> list[DatabaseInfo]:
    """Return the databases that can be backed up now, among ``names`` unless that is empty."""
    return [
        info
        for info in databases.list()
        if (not names or info.name in names)
        and info.state == "online"
        and meta.for_database(info.id).mode.name != "restoring"
    ]


def is_intact(databases: Databases, meta: Evaluation, part: Part) -> bool:
    """False if the database of ``part`` was dropped, or a restore has begun to replace it."""
    if databases.was_dropped(part.database):
        return False
    mode = meta.for_database(part.database).mode
    return mode.name != "restoring" and mode.begins <= part.upto
