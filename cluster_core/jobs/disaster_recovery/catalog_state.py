"""Catalog recovery: the initial state of the meta group in the recovered cluster.

Bootstrap recreates the member list and partition tables. API keys and all other state are carried
over unchanged, except for indexes, of which partitions may know more than the meta group does.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Final

import msgspec

from cluster_core.catalog.database_table import (
    COUNTERS_KEY,
    DatabaseId,
    DatabaseRow,
    decode_counters,
)
from cluster_core.catalog.schema.indexes import LAST_INDEX_STATE
from cluster_core.catalog.servers.initial_placement import INITIAL_CLUSTER
from cluster_core.catalog.servers.members import MEMBERS
from cluster_core.common.types import META_GROUP, ReplicaId
from cluster_core.graph.indexes.definitions import (
    IndexDefinition,
    IndexState,
    decode_definition,
    encode_definition,
    target_of,
    without_expiry,
)
from cluster_core.replication.replica import APPLIED_STATE, CONFIGURATION_STATE, HIGHEST_STATE
from cluster_core.storage import keys
from cluster_core.topology.membership.bootstrap import InitialCluster

__all__ = ["carried_over", "with_databases"]

Pairs = list[tuple[bytes, bytes]]

_RECREATED: Final = frozenset(
    keys.state(META_GROUP, name)
    for name in (INITIAL_CLUSTER, MEMBERS, APPLIED_STATE, CONFIGURATION_STATE, HIGHEST_STATE)
)


def carried_over(
    before: Pairs,
    initial_cluster: InitialCluster,
    built: Mapping[DatabaseId, Sequence[IndexDefinition]],
) -> Pairs:
    """Return the initial DATA pairs of the new meta group.

    ``before`` is the surviving state of the old one. ``built`` lists the indexes in the partitions
    of each database that continues.
    """
    state: dict[bytes, bytes] = {}
    declared: dict[DatabaseId, list[IndexDefinition]] = {database: [] for database in built}
    for key, value in before:
        database, rest = keys.split_catalog(key)
        if database not in built or key in _RECREATED or rest[:1] == keys.PLACEMENT:
            continue
        if rest[:1] == keys.INDEX:
            declared[database].append(decode_definition(value))
        else:
            state[key] = value
    for database, own in built.items():
        last_key = keys.state(META_GROUP, LAST_INDEX_STATE, database)
        last = int.from_bytes(state.get(last_key, b""), "big")
        highest = max(last, *(one.id for one in (*declared[database], *own)), 0)
        for index in _indexes(declared[database], own, highest):
            highest = max(highest, index.id)
            state[keys.index_definition(META_GROUP, index.id, database)] = encode_definition(index)
        state[last_key] = highest.to_bytes(4, "big")
    state[keys.state(META_GROUP, INITIAL_CLUSTER)] = msgspec.msgpack.encode(initial_cluster)
    return sorted(state.items())


def with_databases(pairs: Pairs, rows: Sequence[DatabaseRow], highest: ReplicaId) -> Pairs:
    """Replace the rows of databases. ``highest`` is the highest replica id of the old cluster.

    The counters are raised, since a damaged store may have lost them.
    """
    state = dict(pairs)
    if not rows and COUNTERS_KEY not in state:
        return pairs
    counters = decode_counters(state.get(COUNTERS_KEY))
    state[COUNTERS_KEY] = msgspec.msgpack.encode(
        msgspec.structs.replace(
            counters,
            next_id=max([counters.next_id, *(row.info.id + 1 for row in rows)]),
            next_replica=max(counters.next_replica, highest + 1),
        )
    )
    state.update((keys.database_row(row.info.id), msgspec.msgpack.encode(row)) for row in rows)
    return sorted(state.items())


def _indexes(
    declared: Iterable[IndexDefinition], built: Iterable[IndexDefinition], highest: int
) -> Iterator[IndexDefinition]:
    """Yield every index as building or dropping, so that all partitions are checked again.

    States only move forward, so an index is dropped if any source says so. Of two indexes on one
    property, the later was declared after the earlier was dropped.

    A unique index is rebuilt under a new id above ``highest``. Partitions may have rolled back to
    different times, so a vertex may lack its key, or a key may belong to a missing vertex.

    A provisional constraint is dropped, and displaces none. Only the meta group knows which are:
    a partition's copy names its builder even after the commit.

    Expiry policies end, because their removal, or renewals of elements, may have been lost.
    """
    known = {one.id: one for one in built} | {one.id: one for one in declared}
    dropped = {one.id for one in (*declared, *built) if one.state >= IndexState.DROPPING}
    dropped |= {one.id for one in declared if one.builder}
    left = {one.id for one in declared} | {one.id for one in built if one.state < IndexState.GONE}
    committed = (one for _, one in sorted(known.items()) if not (one.builder and one.id in dropped))
    newest = {target_of(one): one.id for one in committed}
    for index in sorted(left):
        one = known[index]
        is_wanted = index not in dropped and newest[target_of(one)] == index
        if is_wanted:
            one = msgspec.structs.replace(one, builder=None)
        if is_wanted and one.unique:
            highest += 1
            yield msgspec.structs.replace(one, id=highest, state=IndexState.BUILDING)
        stays = is_wanted and not one.unique
        state = IndexState.BUILDING if stays else IndexState.DROPPING
        yield msgspec.structs.replace(without_expiry(one), state=state, still_enforced=False)
