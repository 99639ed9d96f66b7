"""Tests of the requests and snapshots that are in flight while their database is dropped."""

import asyncio
import gc
import re
import weakref
from functools import partial

import pytest

from cluster_core.common.scheduling.deadlines import within
from cluster_core.coordinator.statements.execution import store
from cluster_core.errors import KotobaError, NotFound, Unavailable
from cluster_core.graph.requests.operations import BatchOperation, CreateNode
from cluster_core.replication.snapshots.staging import Staging
from cluster_core.scan.plan import FindNodes
from tests.simulation.checks.watch import Watch
from tests.simulation.clients.tenants import Tenant
from tests.simulation.harness.world import play
from tests.simulation.schedules.databases import (
    ONE_PARTITION,
    create,
    finish,
    group_numbers,
    pause_rebalancing,
    place,
)
from tests.simulation.schedules.steps import TWO_PARTITIONS, leading, settle, silence

pytestmark = [pytest.mark.simulation, pytest.mark.slow]

COUNTERS = "UNWIND range(1, 4) AS key CREATE (:Counter {key: key, n: 0})-[:R]->()"
MISLEADING = re.compile("is stopping|partition [23]")
"""No server stops, and the database numbers its two partitions from 0."""
ITEMS = [BatchOperation(CreateNode(("Item",), {"n": n})) for n in range(4)]


async def in_a_transaction(shop):
    transaction = shop.begin_cypher()
    await transaction.run("MATCH (c:Counter) SET c.n = c.n + 1")
    await transaction.commit()


async def follow_the_feed(shop):
    async for _ in shop.subscribe_events(entities=True):
        pass


REQUESTS = {
    "write": lambda shop: shop.execute_operation(CreateNode(("Item",))),
    "batch": lambda shop: shop.execute_batch(ITEMS),
    "transaction": lambda shop: shop.execute_transaction(ITEMS),
    "query": lambda shop: shop.execute_query(FindNodes(labels=("Counter",))),
    "eventual": lambda shop: shop.execute_query(
        FindNodes(labels=("Counter",)), consistency="eventual"
    ),
    "as of": lambda shop: shop.execute_query(FindNodes(labels=("Counter",)), as_of=shop.now()),
    "cypher read": lambda shop: shop.execute_cypher("MATCH (c:Counter)-->(d) RETURN count(d)"),
    "cypher write": lambda shop: shop.execute_cypher("MATCH (c:Counter) SET c.n = c.n + 1"),
    "batches": lambda shop: shop.execute_cypher(
        "UNWIND range(1, 9) AS n CALL (n) { CREATE (:Item) } IN TRANSACTIONS OF 1 ROW"
    ),
    "explicit": in_a_transaction,
    "constraint": lambda shop: shop.execute_cypher(
        "CREATE CONSTRAINT IF NOT EXISTS FOR (c:Counter) REQUIRE c.key IS UNIQUE"
    ),
    "indexes": lambda shop: shop.indexes(),
    "deletion": lambda shop: shop.delete_nodes("Item", limit=5),
    "issues": lambda shop: shop.issues(),
    "feed": follow_the_feed,
}


async def repeat_until_not_found(cluster, request):
    """Return the messages of the errors that come first."""
    messages = []
    while True:
        try:
            await request(cluster.database("shop"))
        except NotFound:
            return messages
        except KotobaError as error:
            messages.append(error.detail)
        await asyncio.sleep(0.002)


@pytest.mark.parametrize("is_stalled", [False, True])
def test_requests_end_promptly_with_an_error_and_leave_no_task(is_stalled):
    async def scenario(world):
        await settle(world, 1)
        via, tasks = world.nodes[0], asyncio.all_tasks()
        info = await via.ask(lambda c: c.create_database("shop", 2))
        await via.ask(lambda c: c.database("shop").execute_cypher(COUNTERS))
        running = {
            (name, node.name): asyncio.ensure_future(
                node.ask(partial(repeat_until_not_found, request=request))
            )
            for name, request in REQUESTS.items()
            for node in world.nodes
        }
        await asyncio.sleep(0.03)
        if is_stalled:
            silence(world).update(info.partitions.groups)
            await asyncio.sleep(0.1)
        await via.ask(lambda c: c.drop_database("shop"))
        await asyncio.sleep(0.5)
        assert [key for key, task in running.items() if not task.done()] == []
        messages = {message for task in running.values() for message in task.result()}
        assert "the database was dropped" in messages
        assert [message for message in messages if MISLEADING.search(message)] == []
        await asyncio.sleep(1)
        assert asyncio.all_tasks() <= tasks

    play(1, scenario, nodes=4, config=TWO_PARTITIONS)


@pytest.mark.parametrize("consistency", ["strong", "eventual"])
def test_a_read_that_goes_on_after_the_drop_fails_even_if_its_groups_are_reused(consistency):
    async def scenario(world):
        await settle(world, 1)
        (node,) = world.nodes

        async def read_late(cluster):
            dropped = cluster.node.databases.of(await cluster.create_database("shop"))
            await cluster.drop_database("shop")
            for has_successor in (False, True):
                if has_successor:
                    assert (await cluster.create_database("shop")).partitions == dropped.partitions
                    await cluster.database("shop").execute_cypher(COUNTERS)
                with pytest.raises(Unavailable, match="the database was dropped"):
                    await dropped.queries.run(
                        FindNodes(), consistency=consistency, as_of=None, deadline=within(5)
                    )

        with group_numbers(world, 1):
            await node.ask(read_late)

    play(2, scenario, nodes=1, config=TWO_PARTITIONS)


def test_a_dropped_database_is_freed(monkeypatch):
    monkeypatch.setattr(store.SnapshotStore, "wants_columns", lambda self, cost: True)

    async def scenario(world):
        await settle(world, 1)
        (node,) = world.nodes

        async def use(cluster):
            database = cluster.node.databases.of(await cluster.create_database("shop"))
            shop = cluster.database("shop")
            await shop.execute_cypher(COUNTERS)
            await shop.execute_cypher("CREATE FULLTEXT INDEX words FOR (c:Counter) ON EACH [c.t]")
            await shop.execute_cypher("MATCH (c:Counter) RETURN sum(c.n)")
            parts = database, database.router, *database.router.local_replicas()
            return [weakref.ref(part) for part in parts]

        references = await node.ask(use)
        await node.ask(lambda c: c.drop_database("shop"))
        await asyncio.sleep(70)
        gc.collect()
        assert [reference() for reference in references] == [None] * 3

    play(3, scenario, nodes=1, config=TWO_PARTITIONS)


@pytest.mark.parametrize("step", ["verify", "replace"])
def test_a_snapshot_that_is_being_installed_does_not_outlive_the_drop(step, monkeypatch):
    async def scenario(world):
        watch, tenant = Watch(world), Tenant(world, "shop")
        await settle(world, 1)
        via, begun, go_on = world.nodes[0], asyncio.Event(), asyncio.Event()
        original = getattr(Staging, step)

        async def held(*args, **kwargs):
            begun.set()
            while not go_on.is_set():  # noqa: ASYNC110
                await asyncio.sleep(0.05)
            return await original(*args, **kwargs)

        with group_numbers(world, 1):
            await pause_rebalancing(via)
            await tenant.create()
            info = via.founded.database_catalog.find("shop")
            (group,) = info.partitions.groups
            while leading(world, group)[1].log.first_index() < 10:
                await tenant.write(via)
            monkeypatch.setattr(Staging, step, held)
            holders = via.founded.tables[group].nodes
            by_need = sorted(world.nodes, key=lambda node: node.founded.node_id in holders)
            await place(via, info, by_need[:3])
            await world.until(begun.is_set, 10, "the snapshot has arrived")
            await tenant.drop()
            await asyncio.sleep(2)
            with pytest.raises(Unavailable, match="no partition numbers are free"):
                await create(via, "shop")
            go_on.set()
            await tenant.create()
            await tenant.write(by_need[0])
            await finish(world, watch, tenant)

    play(4, scenario, nodes=4, config=ONE_PARTITION)
