"""Tests of the meta group's initial state after a disaster recovery."""

import msgspec

from cluster_core.catalog.schema.indexes import LAST_INDEX_STATE
from cluster_core.catalog.servers.initial_placement import INITIAL_CLUSTER
from cluster_core.catalog.servers.members import MEMBERS
from cluster_core.common.types import META_GROUP
from cluster_core.graph.indexes.definitions import (
    IndexDefinition,
    IndexState,
    SearchSchema,
    decode_definition,
    encode_definition,
)
from cluster_core.jobs.disaster_recovery.catalog_state import carried_over
from cluster_core.storage import keys
from cluster_core.topology.membership.bootstrap import InitialCluster, Profile
from tests.cluster_core.jobs.disaster_recovery.stores import CONFIG

BUILDING, READY, DROPPING, GONE = IndexState

NEW = InitialCluster.of([Profile("node1", "store", "node1:1")], CONFIG)


def index(id: int, state: IndexState, name: str = "age") -> IndexDefinition:
    return IndexDefinition(id, "Person", name, state, 1)


def carried(declared: list[IndexDefinition], built: list[IndexDefinition]) -> dict[int, IndexState]:
    before = [
        (keys.index_definition(META_GROUP, one.id), encode_definition(one)) for one in declared
    ]
    after = carried_over(before, NEW, {0: built})
    found = [decode_definition(value) for key, value in after if key[2:3] == keys.INDEX]
    return {one.id: one.state for one in found}


def test_an_expiry_policy_ends() -> None:
    expiring = IndexDefinition(1, "Session", "seen", IndexState.READY, 1, expires_after_ms=0)
    key = keys.index_definition(META_GROUP, 1)
    after = dict(carried_over([(key, encode_definition(expiring))], NEW, {0: [expiring]}))
    assert decode_definition(after[key]).expires_after_ms is None


def test_members_and_tables_are_reset_and_other_catalog_state_is_kept() -> None:
    other = keys.state(META_GROUP, b"api-keys")
    before = [
        (other, b"as they are"),
        (keys.state(META_GROUP, MEMBERS), b"an old list"),
        (keys.state(META_GROUP, INITIAL_CLUSTER), b"the old one"),
        (keys.placement(META_GROUP, 1), b"an old table"),
    ]
    after = dict(carried_over(before, NEW, {0: []}))
    assert after == {
        other: b"as they are",
        keys.state(META_GROUP, INITIAL_CLUSTER): msgspec.msgpack.encode(NEW),
        keys.state(META_GROUP, LAST_INDEX_STATE): bytes(4),
    }


def test_an_index_is_checked_again() -> None:
    """A partition that begins empty lacks it."""
    assert carried([index(1, READY)], [index(1, READY), index(1, BUILDING)]) == {1: BUILDING}


def test_search_indexes_on_different_labels_are_all_kept() -> None:
    schemas = [SearchSchema((label,), "vector-2.0", ()) for label in "AB"]
    declared = [
        IndexDefinition(at, "", "", READY, 1, kind="vector", composite=("v",), search=schema)
        for at, schema in enumerate(schemas, 1)
    ]
    assert carried(declared[:1], declared) == {1: BUILDING, 2: BUILDING}


def test_an_index_known_only_to_partitions_counts_as_declared() -> None:
    assert carried([], [index(3, READY)]) == {3: BUILDING}


def test_an_index_that_any_survivor_saw_dropped_is_removed() -> None:
    assert carried([index(1, READY)], [index(1, READY), index(1, GONE)]) == {1: DROPPING}
    assert carried([index(1, DROPPING)], [index(1, READY)]) == {1: DROPPING}
    assert carried([], [index(1, GONE)]) == {}


def test_the_later_of_two_indexes_on_one_property_is_kept() -> None:
    found = carried([index(1, READY)], [index(1, READY), index(2, BUILDING), index(3, READY, "x")])
    assert found == {1: DROPPING, 2: BUILDING, 3: BUILDING}


def test_no_index_reuses_an_id_known_to_a_partition() -> None:
    after = dict(carried_over([], NEW, {0: [index(7, GONE)]}))
    assert after[keys.state(META_GROUP, LAST_INDEX_STATE)] == (7).to_bytes(4, "big")


def test_a_unique_index_is_rebuilt_under_another_id() -> None:
    """Partitions may have gone back to different moments: some vertex may lack its key."""
    unique = msgspec.structs.replace(index(2, READY), unique=("age",))
    assert carried([index(1, READY), unique], [index(5, GONE, "x")]) == {
        1: BUILDING,
        2: DROPPING,
        6: BUILDING,
    }


def with_builder(id: int, state: IndexState) -> IndexDefinition:
    return msgspec.structs.replace(index(id, state), builder=("node1", b"token"))


def test_a_constraint_that_was_never_committed_displaces_none() -> None:
    old, provisional = index(1, READY), with_builder(2, READY)
    assert carried([old, provisional], [old, provisional]) == {1: BUILDING, 2: DROPPING}
    assert carried([old], [old, with_builder(2, GONE)]) == {1: BUILDING}


def test_a_constraint_known_only_to_partitions_is_not_left_as_an_orphan() -> None:
    after = dict(carried_over([], NEW, {0: [with_builder(1, READY)]}))
    recovered = decode_definition(after[keys.index_definition(META_GROUP, 1)])
    assert (recovered.state, recovered.builder) == (BUILDING, None)
