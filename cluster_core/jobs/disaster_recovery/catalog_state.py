"""Catalog recovery: the initial state of the meta group in the recovered cluster.

Bootstrap recreates the member list and partition tables. API keys and all other state are carried
over unchanged, except for indexes, of which partitions may know more than the meta group does.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from typing import Final

import msgspec

from cluster_core.catalog.indexes import LAST_INDEX_STATE
from cluster_core.catalog.initial_placement import INITIAL_CLUSTER
from cluster_core.catalog.members import MEMBERS
from cluster_core.common.types import META_GROUP
from cluster_core.graph.indexes.definitions import (
    IndexDefinition,
    IndexState,
    decode_definition,
    encode_definition,
    target_of,
)
from cluster_core.replication.replica import APPLIED_STATE, CONFIGURATION_STATE, HIGHEST_STATE
from cluster_core.storage import keys
from cluster_core.topology.membership.bootstrap import InitialCluster

__all__ = ["carried_over"]

Pairs = list[tuple[bytes, bytes]]

_RECREATED: Final = frozenset(
    keys.state(META_GROUP, name)
    for name in (INITIAL_CLUSTER, MEMBERS, APPLIED_STATE, CONFIGURATION_STATE, HIGHEST_STATE)
)


def carried_over(
    before: Pairs, initial_cluster: InitialCluster, built: Sequence[IndexDefinition]
) -> Pairs:
    """Return the initial DATA pairs of the new meta group.

    ``before`` is the surviving state of the old one; ``built`` lists the partitions' indexes.
    """
    state = {
        key: value
        for key, value in before
        if key not in _RECREATED and key[2:3] not in (keys.PLACEMENT, keys.INDEX)
    }
    declared = [decode_definition(value) for key, value in before if key[2:3] == keys.INDEX]
    last = state.get(keys.state(META_GROUP, LAST_INDEX_STATE), b"")
    highest = max(int.from_bytes(last, "big"), *(one.id for one in (*declared, *built)), 0)
    for index in _indexes(declared, built, highest):
        highest = max(highest, index.id)
        state[keys.index_definition(META_GROUP, index.id)] = encode_definition(index)
    state[keys.state(META_GROUP, LAST_INDEX_STATE)] = highest.to_bytes(4, "big")
    state[keys.state(META_GROUP, INITIAL_CLUSTER)] = msgspec.msgpack.encode(initial_cluster)
    return sorted(state.items())


def _indexes(
    declared: Iterable[IndexDefinition], built: Iterable[IndexDefinition], highest: int
) -> Iterator[IndexDefinition]:
    """Yield every index as building or dropping, so that all partitions are checked again.

    States only move forward, so an index is dropped if any source says so. Of two indexes on one
    property, the later was declared after the earlier was dropped.

    A unique index is rebuilt under a new id above ``highest``. Partitions may have rolled back to
    different times, so a vertex may lack its key, or a key may belong to a missing vertex.
    """
    known = {one.id: one for one in built} | {one.id: one for one in declared}
    dropped = {one.id for one in (*declared, *built) if one.state >= IndexState.DROPPING}
    left = {one.id for one in declared} | {one.id for one in built if one.state < IndexState.GONE}
    newest = {target_of(one): one.id for _, one in sorted(known.items())}
    for index in sorted(left):
        one = known[index]
        is_wanted = index not in dropped and newest[target_of(one)] == index
        if is_wanted and one.unique:
            highest += 1
            yield msgspec.structs.replace(one, id=highest, state=IndexState.BUILDING)
        stays = is_wanted and not one.unique
        state = IndexState.BUILDING if stays else IndexState.DROPPING
        yield msgspec.structs.replace(one, state=state, still_enforced=False)
