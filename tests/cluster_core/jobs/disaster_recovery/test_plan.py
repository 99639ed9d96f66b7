"""Tests of the disaster recovery planner."""

from collections.abc import Sequence

import msgspec
import pytest

from cluster_core.catalog.servers.initial_placement import partition_table
from cluster_core.catalog.servers.member_directory import Endpoints
from cluster_core.common.types import META_GROUP
from cluster_core.errors import InvalidRequest
from cluster_core.jobs.disaster_recovery import FORMAT, RecoveryPlan, StoreInspection, inspect, plan
from tests.cluster_core.jobs.disaster_recovery.stores import Store, found


async def inspected(*stores: Store, now: int = 100) -> list[StoreInspection]:
    remains = []
    for store in stores:
        engine = store.open()
        remains.append(await inspect(engine, now))
        engine.close()
    return remains


async def planned(*stores: Store, now: int = 100) -> RecoveryPlan:
    return plan(await inspected(*stores, now=now))


async def test_a_plan_keeps_surviving_replicas_and_reports_the_loss_per_partition() -> None:
    one, *_ = await found("node1", "node2", "node3")
    one.write(1, 4, at=50)
    made = await planned(one)
    tables = partition_table(made.initial_cluster)
    assert [table.members for table in tables.values()] == [{4: "node1"}] * 4
    assert all(table.voters == (4,) for table in tables.values())
    assert made.terms[1] == 5
    assert made.ceiling == 100
    assert made.initial_cluster.cluster_id != made.replaces
    assert [(one.name, one.address) for one in made.gone] == [
        ("node2", "node2:1"),
        ("node3", "node3:1"),
    ]
    first, *others = made.partitions
    assert (first.loss, first.written_at) == ("last writes", 50)
    assert {fate.loss for fate in others} == {"everything"}
    assert made.initial_cluster.lost == ((0, 100),)


async def test_each_plan_creates_a_new_cluster_identity() -> None:
    one, *_ = await found("node1", "node2", "node3")
    ids = {(await planned(one, now=now)).initial_cluster.cluster_id for now in (100, 101)}
    assert len(ids) == 2


async def test_the_clock_ceiling_covers_all_writes_and_ignores_a_fast_clock() -> None:
    one, two, *_ = await found("node1", "node2", "node3", "node4", "node5")
    ahead, right = await inspected(one, now=9_000) + await inspected(two, now=100)
    assert plan([ahead, right]).ceiling == 100
    one.write(1, 1, at=5_000)
    assert (await planned(one)).ceiling == 5_000


async def test_members_keep_their_last_known_addresses() -> None:
    (remains,) = await inspected((await found("node1", "node2", "node3"))[0])
    moved = msgspec.structs.replace(remains.known, places={"node1": Endpoints(7, "a:2", "b:2")})
    made = plan([msgspec.structs.replace(remains, known=moved)])
    (member,) = made.initial_cluster.members
    assert (member.address, member.address_for_peers) == ("a:2", "b:2")
    assert made.known.places == moved.places


async def test_nothing_is_lost_where_a_majority_survives() -> None:
    *most, _ = await found("node1", "node2", "node3")
    for store in most:
        for group in (1, 2, 3):
            store.write(group, 1)
    with pytest.raises(InvalidRequest, match="nothing is lost: node1, node2 can go on"):
        await planned(*most)


async def test_fully_shared_and_fully_lost_partitions_are_spread_over_survivors() -> None:
    one, two, *_ = await found("node1", "node2", "node3", "node4", "node5")
    made = await planned(one, two)
    assert [fate.node for fate in made.partitions] == ["node1", "node2", "node1"]


async def test_the_meta_group_has_an_odd_number_of_voters() -> None:
    stores = await found(*(f"node{number}" for number in range(1, 8)))
    for count, voters in ((1, 1), (2, 1), (3, 3)):
        made = await planned(*stores[:count])
        assert made.initial_cluster.groups[META_GROUP].voters == voters
        assert len(made.known.members.members) == count


async def test_a_lone_witness_becomes_a_voter() -> None:
    stores = await found("node1", "node2", "node3", witness="node3")
    stores[2].write(1, 1)
    (member,) = (await planned(stores[2])).initial_cluster.members
    assert member.role == "voter"
    made = await planned(stores[0], stores[2])
    assert [one.role for one in made.initial_cluster.members] == ["voter", "witness"]
    assert made.partitions[0].node == "node3", "nobody else has anything of it"
    assert {fate.node for fate in made.partitions[1:]} == {"node1"}


async def test_survivors_of_different_clusters_are_refused() -> None:
    one, two, *_ = await found("node1", "node2", "node3", "node4", "node5")
    (stranger,) = await found("node9")
    remains = await inspected(one, two, stranger)
    old = msgspec.structs.replace(remains[0], format=99)
    again = msgspec.structs.replace(remains[1], name="node1")
    refusals: list[tuple[Sequence[StoreInspection], str]] = [
        (remains, "node1|node2 and node9 belong to different clusters"),
        ([old], "another version"),
        ([remains[0], again], "node1 is given twice"),
    ]
    for given, why in refusals:
        with pytest.raises(InvalidRequest, match=why):
            plan(given)


async def test_a_removed_server_is_refused() -> None:
    (remains,) = await inspected((await found("node1", "node2", "node3"))[0])
    members = remains.known.members.remove(["node1"])
    known = msgspec.structs.replace(remains.known, members=members)
    with pytest.raises(InvalidRequest, match="node1 was removed"):
        plan([msgspec.structs.replace(remains, known=known)])


async def test_inspections_and_plans_round_trip_through_json() -> None:
    one, *_ = await found("node1", "node2", "node3")
    one.write(1, 1)
    (remains,) = await inspected(one)
    assert msgspec.json.decode(msgspec.json.encode(remains), type=StoreInspection) == remains
    made = plan([remains])
    assert msgspec.json.decode(msgspec.json.encode(made), type=RecoveryPlan) == made


def test_a_new_field_in_the_recovery_files_needs_a_new_format():
    """Otherwise another release reports an intact plan as damaged, and only when applying it."""
    _, structs = msgspec.json.schema_components([StoreInspection, RecoveryPlan])
    fields = [one.get("properties") or one.get("prefixItems", ()) for one in structs.values()]
    assert (FORMAT, sum(map(len, fields))) == (9, 114)
