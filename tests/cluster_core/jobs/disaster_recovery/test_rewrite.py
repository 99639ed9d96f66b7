"""Tests of applying a recovery plan to a survivor's store."""

import msgspec
import pytest

from cluster_core.cluster import KotobaCluster
from cluster_core.errors import HistoryLost, InvalidRequest
from cluster_core.graph.requests.operations import CreateNode
from cluster_core.jobs.disaster_recovery import RecoveryPlan, inspect, plan, rewrite
from cluster_core.scan.plan import Count
from tests.cluster_core.jobs.disaster_recovery.stores import CONFIG, Store, found


async def planned(store: Store) -> RecoveryPlan:
    engine = store.open()
    remains = await inspect(engine, now=100)
    engine.close()
    return plan([remains])


async def carry_out(store: Store, recovery_plan: RecoveryPlan) -> bool:
    engine = store.open()
    try:
        return await rewrite(engine, recovery_plan)
    finally:
        engine.close()


async def test_a_lone_survivor_recovers_and_accepts_writes() -> None:
    one, *_ = await found("node1", "node2", "node3")
    one.write(1, 1)
    recovery_plan = await planned(one)
    assert await carry_out(one, recovery_plan)
    node = KotobaCluster("node1", CONFIG, open_engine=one.open)
    await node.start("node1:1")
    await node.ready()
    for _ in range(9):
        await node.execute_operation(CreateNode())
    status = await node.get_status()
    assert status.cluster_id == recovery_plan.initial_cluster.cluster_id
    assert [member.node_id for member in status.membership.nodes] == ["node1"]
    await node.stop()


async def test_a_client_that_has_seen_lost_history_must_start_again() -> None:
    one, *_ = await found("node1", "node2", "node3")
    one.write(1, 1, at=50)
    one.write(2, 1, at=60)
    one.write(3, 1, at=70)
    await carry_out(one, await planned(one))
    node = KotobaCluster("node1", CONFIG, open_engine=one.open)
    await node.start("node1:1")
    await node.ready()
    for seen in (51, 100):
        with pytest.raises(HistoryLost, match="this session"):
            await node.execute_query(Count(of="nodes"), consistency="eventual", session=seen)
        with pytest.raises(HistoryLost, match="this reader"):
            node.subscribe_events(["Change"], since=seen)
    await node.execute_query(Count(of="nodes"), consistency="strong", session=100)
    for seen in (50, node.now()):
        await node.execute_query(Count(of="nodes"), consistency="eventual", session=seen)
    await node.stop()


async def test_applying_a_plan_is_idempotent() -> None:
    one, *_ = await found("node1", "node2", "node3")
    recovery_plan = await planned(one)
    assert [await carry_out(one, recovery_plan) for _ in range(3)] == [True, False, False]


async def test_a_plan_applies_only_to_the_unchanged_stores_it_was_made_for() -> None:
    one, two, _ = await found("node1", "node2", "node3")
    recovery_plan = await planned(one)
    newer = msgspec.structs.replace(recovery_plan, format=99)
    for store, given, why in (
        (two, recovery_plan, "does not include this server"),
        (one, newer, "another version"),
        (Store("node1"), recovery_plan, "does not include this server"),
    ):
        with pytest.raises(InvalidRequest, match=why):
            await carry_out(store, given)
    one.write(1, 1)
    with pytest.raises(InvalidRequest, match="node1 has run since it was inspected"):
        await carry_out(one, recovery_plan)
    assert await carry_out(one, await planned(one))


async def test_a_modified_plan_changes_nothing() -> None:
    one, *_ = await found("node1", "node2", "node3")
    recovery_plan = await planned(one)
    written = msgspec.json.encode(recovery_plan)
    for before, after in ((b'"ceiling":', b'"ceiling":1'), (b'"terms":{"0":', b'"terms":{"0":1')):
        damaged = msgspec.json.decode(written.replace(before, after), type=RecoveryPlan)
        with pytest.raises(InvalidRequest, match="damaged, or was changed since it was made"):
            await carry_out(one, damaged)
    assert await carry_out(one, msgspec.json.decode(written, type=RecoveryPlan))


async def test_a_server_without_a_cluster_has_nothing_to_recover() -> None:
    store = Store("node1")
    await store.identify()
    with pytest.raises(InvalidRequest, match="never belonged to a cluster"):
        await planned(store)
