"""Database table: the rows that the meta group keeps for databases, and their local copy.

``neo4j`` has no row. It follows from the ``InitialCluster``, so an older cluster is not converted.
``databases.py`` has the commands that write the rows.
"""

import re
from collections.abc import Iterator
from typing import Annotated, Final, Literal

import msgspec

from cluster_core.common.partitions import Partitions
from cluster_core.common.types import META_GROUP, GroupId, NodeId, ReplicaId, Timestamp
from cluster_core.errors import InvalidRequest
from cluster_core.storage import keys
from cluster_core.topology.placement.table import GroupTable, initial_group

__all__ = [
    "COUNTERS_KEY",
    "DEFAULT_NAME",
    "NAME_PATTERN",
    "SYSTEM_NAME",
    "Counters",
    "DatabaseId",
    "DatabaseInfo",
    "DatabaseRow",
    "DatabaseTable",
    "Founders",
    "LiveState",
    "Quorum",
    "State",
    "decode_counters",
    "decode_row",
    "folded",
    "valid_name",
]

DEFAULT_NAME: Final = "neo4j"
SYSTEM_NAME: Final = "system"

NAME_PATTERN: Final = "^[A-Za-z0-9][A-Za-z0-9.-]{1,61}[A-Za-z0-9]$"

COUNTERS_KEY: Final = keys.state(META_GROUP, b"database-counters")

DatabaseId = Annotated[int, msgspec.Meta(ge=0, lt=1 << 32)]
"""The number of a database, which is never reused. That of ``neo4j`` is 0."""

LiveState = Literal["online", "restoring"]
State = Literal["online", "restoring", "dropping", "dropped"]
"""The life cycle of a database.

- ``online``, ``restoring``: it is *live*, so its groups exist.
- ``dropping``: servers delete their replicas. A quorum may be left, so the name is still taken.
- ``dropped``: the name is free. The group numbers are taken until no server has a replica.
"""


class DatabaseInfo(msgspec.Struct, array_like=True, frozen=True):
    """A database as the catalog describes it. ``created_at`` is 0 for ``neo4j``."""

    id: DatabaseId
    name: str
    state: State
    partitions: Partitions
    created_at: Timestamp

    @property
    def is_live(self) -> bool:
        return self.state in ("online", "restoring")


class Founders(msgspec.Struct, array_like=True, frozen=True):
    """The first members of a group. The first ``voters`` vote, in order of leader preference."""

    nodes: tuple[NodeId, ...]
    voters: int


class Quorum(msgspec.Struct, array_like=True, frozen=True, order=True):
    """No fewer than ``size`` of ``nodes`` can commit an entry in some group."""

    nodes: tuple[NodeId, ...]
    size: int


class DatabaseRow(msgspec.Struct, array_like=True, frozen=True):
    """The stored record of a database."""

    info: DatabaseInfo
    creator: NodeId = ""
    """With ``info.created_at``, identifies the request that created it."""
    first_replica: ReplicaId = 1
    """The id of each group's first replica, above all ids of dropped databases."""
    founders: tuple[Founders, ...] = ()
    """One for each partition, while the database is live."""
    quorums: tuple[Quorum, ...] = ()
    """Those that a drop must break."""
    successor: int = 0
    """The partitions of the database that takes the name once the drop frees it, if any."""

    def first_tables(self) -> Iterator[tuple[GroupId, GroupTable]]:
        """Yield the table with which each group of a live database was founded."""
        for group, founders in zip(self.info.partitions.groups, self.founders, strict=True):
            yield group, initial_group(founders.nodes, founders.voters, self.first_replica)


class Counters(msgspec.Struct, array_like=True, frozen=True):
    """The allocation state, which is written with every change of a row."""

    version: int = 0
    next_id: DatabaseId = 1
    next_group: int = 0
    """Where the search for free group numbers begins."""
    next_replica: ReplicaId = 1
    """Above every replica id of a dropped database."""


decode_row: Final = msgspec.msgpack.Decoder(DatabaseRow).decode
_decode_counters: Final = msgspec.msgpack.Decoder(Counters).decode


def decode_counters(value: bytes | None) -> Counters:
    return Counters() if value is None else _decode_counters(value)


def folded(name: str) -> str:
    """Fold the case of ASCII only: the Kelvin sign is no ``k``."""
    return name.lower() if name.isascii() else name


def valid_name(name: str) -> str:
    """Return the name of a new database in lower case. Raises InvalidRequest."""
    if not re.fullmatch(NAME_PATTERN, name):
        why = (
            "must be 3 to 63 ASCII letters, digits, dots or dashes, and begin and end with a "
            "letter or a digit"
        )
    elif name.lower().startswith(SYSTEM_NAME):
        why = f"must not begin with `{SYSTEM_NAME}`, which is reserved"
    else:
        return name.lower()
    raise InvalidRequest(f"the name of a database {why}", errors=[{"where": "name", "why": why}])


class DatabaseTable:
    """The applied rows, indexed. :meth:`Placements.refresh` keeps them current."""

    def __init__(self, default: Partitions) -> None:
        self.default: Final = DatabaseInfo(0, DEFAULT_NAME, "online", default, 0)
        self.counters = Counters()
        self.rows: dict[DatabaseId, DatabaseRow] = {}
        self.named: dict[str, DatabaseInfo] = {DEFAULT_NAME: self.default}
        """The databases that are live or being dropped."""
        self.owners: dict[GroupId, DatabaseInfo] = dict.fromkeys(default.groups, self.default)
        """The database of each group number that is taken, in any state."""
        self.retired: dict[DatabaseId, DatabaseRow] = {}
        """The rows that are not live."""

    def copy(self) -> DatabaseTable:
        table = DatabaseTable(self.default.partitions)
        table.counters = self.counters
        for row in self.rows.values():
            table.add(row)
        return table

    def discard(self, database: DatabaseId) -> None:
        row = self.rows.pop(database, None)
        if row is None:
            return
        self.retired.pop(database, None)
        if row.info.state != "dropped":
            del self.named[row.info.name]
        for group in row.info.partitions.groups:
            del self.owners[group]

    def add(self, row: DatabaseRow) -> None:
        """Index ``row``. Every row that was changed with it must have been discarded."""
        info = row.info
        self.rows[info.id] = row
        if not info.is_live:
            self.retired[info.id] = row
        if info.state != "dropped":
            self.named[info.name] = info
        self.owners.update(dict.fromkeys(info.partitions.groups, info))
