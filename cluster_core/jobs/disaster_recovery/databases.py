"""Databases in a recovery: which groups a store has, and to which database each belongs.

The catalog of the meta group's surviving replica decides. A database that it has dropped stays
dropped, even if a survivor has yet to delete its replicas.
"""

from collections.abc import Iterable, Iterator

from cluster_core.catalog.database_table import DatabaseRow, DatabaseTable, decode_row
from cluster_core.catalog.servers.initial_placement import partition_table
from cluster_core.common.partitions import Partitions
from cluster_core.common.ports import RAFT, Engine
from cluster_core.common.types import GroupId
from cluster_core.storage import keys
from cluster_core.topology.membership.bootstrap import InitialCluster
from cluster_core.topology.placement.table import GroupTable

__all__ = ["catalog_in", "first_tables", "live_rows", "stored_groups"]


def catalog_in(
    initial_cluster: InitialCluster, state: Iterable[tuple[bytes, bytes]]
) -> DatabaseTable:
    """Return the databases in ``state``, the DATA pairs of a meta replica."""
    catalog = DatabaseTable(Partitions(0, initial_cluster.partition_count))
    for key, value in state:
        if key.startswith(keys.DATABASE_ROWS):
            catalog.add(decode_row(value))
    return catalog


def live_rows(catalog: DatabaseTable) -> list[DatabaseRow]:
    return [row for _, row in sorted(catalog.rows.items()) if row.info.is_live]


def first_tables(
    initial_cluster: InitialCluster, catalog: DatabaseTable
) -> dict[GroupId, GroupTable]:
    """Return the table with which each live group was founded, the meta group first."""
    tables = partition_table(initial_cluster)
    for row in live_rows(catalog):
        tables.update(row.first_tables())
    return tables


def stored_groups(engine: Engine) -> Iterator[GroupId]:
    """Yield the groups for which the store has any Raft state, whatever its catalog says."""
    begin = b""
    while (found := next(iter(engine.scan(RAFT, begin, keys.NODE_SCOPE)), None)) is not None:
        group = int.from_bytes(found[0][: keys.GROUP_BYTES])
        yield group
        begin = keys.after(keys.group_prefix(group))
