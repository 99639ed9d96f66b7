"""Tests that an idle database costs no periodic work, and no message to a server without it."""

import asyncio
from collections import Counter
from dataclasses import replace

import pytest

from cluster_core.common.hlc import wall_of
from cluster_core.coordinator.changefeed import feed
from cluster_core.graph.model.events import Change
from cluster_core.replication import heartbeats, subscriptions
from cluster_core.replication.closed_timestamps import ClosedTimestamps
from cluster_core.replication.messaging.rpc import PeerRpc
from cluster_core.replication.replica import Replica
from cluster_core.txn import sweep
from tests.simulation.harness.world import play
from tests.simulation.schedules.quiescence import until_asleep
from tests.simulation.schedules.steps import AT_HOME_S, IDLE, set_links, settle

pytestmark = [pytest.mark.simulation, pytest.mark.slow]

HOUR_MS = 3_600_000
RESTING = replace(
    IDLE,
    partition_count=1,
    replication=replace(
        IDLE.replication, history_retention_ms=HOUR_MS, consistency_check_interval_ms=HOUR_MS
    ),
)
PERIOD_TICKS = 15
WRITE = "CREATE (:Item)"


@pytest.fixture
def mentions(monkeypatch):
    """Count the messages to each server that concern each group."""
    monkeypatch.setattr(subscriptions, "PERIOD_TICKS", PERIOD_TICKS)
    counted, tell, send = Counter(), PeerRpc.tell, PeerRpc.send_messages

    def count_beat(self, peer, method, body):
        if method == "beat":
            beat = heartbeats._decode(body)
            groups = {*beat.levels, *(row[0] for row in (*beat.closed, *(beat.table or ())))}
            groups.update(heartbeats._decode_indexes(beat.quiescent) if beat.quiescent else ())
            counted.update((peer, group) for group in groups)
        tell(self, peer, method, body)

    def count_raft(self, peer, messages):
        counted.update((peer, message.group) for message in messages)
        send(self, peer, messages)

    monkeypatch.setattr(PeerRpc, "tell", count_beat)
    monkeypatch.setattr(PeerRpc, "send_messages", count_raft)
    return counted


async def run(node, database, statement):
    return await node.ask(lambda c: c.database(database).execute_cypher(statement))


async def shop_on_some_servers(world, partitions=1):
    """Return the groups of a new database, the servers with a replica of it, and the others."""
    await settle(world, AT_HOME_S)
    info = await world.nodes[0].ask(lambda c: c.create_database("shop", partitions))
    await settle(world, AT_HOME_S)
    await until_asleep(world)
    groups = info.partitions.groups
    holders = [node for node in world.nodes if node.founded.host.replicas.keys() & set(groups)]
    return groups, holders, [node for node in world.nodes if node not in holders]


def test_only_holders_and_readers_get_messages_about_a_database(mentions):
    async def receivers(group, action):
        mentions.clear()
        await action
        return {peer for peer, mentioned in mentions if mentioned == group}

    async def write_for_a_second(node):
        for _ in range(10):
            await run(node, "shop", WRITE)
            await asyncio.sleep(0.1)

    async def scenario(world):
        (group,), holders, (reader, _) = await shop_on_some_servers(world)
        leader = next(node for node in holders if node.founded.host.replicas[group].is_leader)
        followers = {node.name for node in holders if node is not leader}
        assert await receivers(group, asyncio.sleep(1)) == followers
        assert await receivers(group, write_for_a_second(leader)) == followers | {leader.name}
        await until_asleep(world)

        async def subscribe(cluster):
            return cluster.database("shop").subscribe_events()

        subscription = await reader.ask(subscribe)
        await asyncio.sleep(3 * PERIOD_TICKS / 10)
        assert await receivers(group, asyncio.sleep(1)) == followers | {reader.name}
        subscription.close()
        await asyncio.sleep(3 * PERIOD_TICKS / 10)
        assert await receivers(group, asyncio.sleep(1)) == followers

    play(1, scenario, config=RESTING, nodes=5)


def test_a_server_with_one_partition_follows_the_closed_timestamps_of_all():
    async def scenario(world):
        groups, holders, _ = await shop_on_some_servers(world, partitions=2)
        assert any(set(groups) - node.founded.host.replicas.keys() for node in holders)
        for node in holders:
            assert wall_of(node.cluster.now()) - wall_of(node.founded.closed.among(groups)) < 700

    play(1, scenario, config=RESTING, nodes=5)


def test_a_server_without_a_replica_serves_nothing_from_an_ended_subscription(mentions):
    async def scenario(world):
        groups, (writer, *_), (reader, other) = await shop_on_some_servers(world)
        page = await other.ask(lambda c: c.database("shop").archive_page(0))
        assert wall_of(other.cluster.now()) - wall_of(page.upto) < 700

        async def next_change(cluster):
            subscription = cluster.database("shop").subscribe_events()
            try:
                return await anext(e async for e in subscription if isinstance(e, Change))
            finally:
                subscription.close()

        for _ in range(2):
            await run(writer, "shop", WRITE)
            await asyncio.sleep(1)
            began = writer.cluster.now()
            change = asyncio.ensure_future(reader.ask(next_change))
            await asyncio.sleep(0.01)  # long before the first closed timestamp arrives
            await run(writer, "shop", WRITE)
            assert (await asyncio.wait_for(change, 3)).timestamp > began
            await asyncio.sleep(3 * PERIOD_TICKS / 10)
        assert other.founded.closed.among(groups) == 0

    play(1, scenario, config=RESTING, nodes=5)


def test_periodic_tasks_do_not_visit_the_replicas_of_idle_databases(monkeypatch):
    monkeypatch.setattr(sweep, "FORGET_EVERY", 1 << 20)  # expiry depends on time alone

    async def scenario(world):
        groups, holders, _ = await shop_on_some_servers(world)
        for node in holders:
            await run(node, "shop", WRITE)
        await asyncio.sleep(5)  # every task has seen the replicas quiescent by then
        visits = Counter()

        def visit(replica, name):
            if object.__getattribute__(replica, "group") in groups:
                visits[name] += 1
            return object.__getattribute__(replica, name)

        def record(closed, group, point, original=ClosedTimestamps._record):
            visits.update(["closed timestamp"] * (group in groups))
            return original(closed, group, point)

        with monkeypatch.context() as patch:
            patch.setattr(world.loop, "after_turn", None)  # the invariants look at all replicas
            patch.setattr(Replica, "__getattribute__", visit)
            patch.setattr(ClosedTimestamps, "_record", record)
            await asyncio.sleep(5)
        assert not visits

    play(1, scenario, config=RESTING)


def test_a_feed_skips_no_write_however_long_its_subscription_takes(monkeypatch):
    monkeypatch.setattr(feed, "SUBSCRIBE_S", 0.2)

    async def subscribe(cluster):
        return cluster.database("shop").subscribe_events(["Change"])

    async def scenario(world):
        _, holders, (reader, other) = await shop_on_some_servers(world)
        subscription = await reader.ask(subscribe)
        set_links(world, reader, other, *holders, cut=True)
        await asyncio.sleep(0.1)
        written = await run(holders[0], "shop", WRITE)
        await asyncio.sleep(2)
        set_links(world, reader, other, *holders, cut=False)

        async def read(cluster):
            return await anext(subscription), await anext(subscription)

        start, change = await reader.ask(read)
        assert start.timestamp < written.timestamp == change.timestamp

    play(1, scenario, config=RESTING, nodes=5)
