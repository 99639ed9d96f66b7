"""Tests of what a server does for each of its databases: opening, upkeep, budgets and closing."""

import asyncio
from contextlib import suppress
from dataclasses import replace

import pytest

from cluster_core.common.ports import DATA
from cluster_core.common.scheduling.deadlines import within
from cluster_core.common.types import META_GROUP
from cluster_core.coordinator.derived import cache_upkeep
from cluster_core.coordinator.derived.search import memory
from cluster_core.coordinator.statements.execution import store
from cluster_core.coordinator.statements.execution.store import cache_access
from cluster_core.cypher import engine
from cluster_core.cypher.prepared import variants
from cluster_core.errors import NoLeader, NotFound, Terminated, TooLarge
from cluster_core.graph.model.events import Change, ClusterEvent
from cluster_core.replication import router
from cluster_core.storage import keys
from cluster_core.txn.participant import Participant
from tests.simulation.harness.loop import ProcessDied
from tests.simulation.harness.world import play
from tests.simulation.schedules.search import play_searched
from tests.simulation.schedules.steps import TWO_PARTITIONS, leading, settle

pytestmark = [pytest.mark.simulation, pytest.mark.slow]

TEXTS = "UNWIND range(1, $count) AS n CREATE (:Text {n: n, text: 'word' + n})"
VECTORS = "UNWIND range(1, 80) AS x CREATE (:Big {v: [y IN range(x, x + 999) | toFloat(y)]})"
SEARCH = "CALL db.index.vector.queryNodes('big', 1, range(1, 1000)) YIELD node RETURN node.v[0]"
SUM = "MATCH (t:Text) RETURN sum(t.n), sum(size(t.text)) > 0"


async def created(world, *names, partitions=1):
    await settle(world, 1)
    node = world.nodes[0]
    return [await node.ask(lambda c, n=name: c.create_database(n, partitions)) for name in names]


async def rows(node, database, statement, **parameters):
    result = await node.ask(lambda c: c.database(database).execute_cypher(statement, parameters))
    return result.rows


def with_storage(**settings):
    return replace(TWO_PARTITIONS, storage=replace(TWO_PARTITIONS.storage, **settings))


@pytest.fixture
def always_cached(monkeypatch):
    monkeypatch.setattr(store.SnapshotStore, "wants_columns", lambda self, cost: True)
    monkeypatch.setattr(cache_access, "PATIENCE_S_MIN", 30)


def test_databases_have_their_own_data_and_constraints_on_every_server():
    async def scenario(world):
        await created(world, "shop", "blog", partitions=3)
        first, second, third = world.nodes
        for count, database in enumerate(("neo4j", "shop", "blog"), 5):
            await rows(first, database, TEXTS, count=count)
        await rows(second, "shop", "CREATE CONSTRAINT one FOR (t:Text) REQUIRE t.n IS UNIQUE")
        await rows(second, "blog", "CREATE INDEX one FOR (t:Text) ON (t.text)")
        await rows(third, "blog", TEXTS, count=1)
        await first.crash()
        first.start()
        await settle(world, 3)
        for database, count, kinds in (("neo4j", 5, 0), ("shop", 6, 1), ("blog", 8, 0)):
            assert await rows(first, database, "MATCH (t:Text) RETURN count(t)") == [[count]]
            assert len(await rows(first, database, "SHOW CONSTRAINTS")) == kinds
        assert not await first.ask(lambda c: c.indexes())
        (index,) = await first.ask(lambda c: c.database("BLOG").indexes())
        assert (index.property, index.state, index.partition_count) == ("text", "ready", 3)

    play(1, scenario, config=TWO_PARTITIONS)


def test_a_router_view_refuses_foreign_groups_and_unknown_databases_are_not_executed():
    async def scenario(world):
        (shop,) = await created(world, "shop")
        node, _ = leading(world, shop.partitions.groups[0])
        other = next(peer for peer in world.nodes if peer is not node)

        async def check(cluster):
            server = cluster.node
            server.databases.of(shop).router.leading(shop.partitions.groups[0])
            with pytest.raises(NoLeader):
                server.default.router.leading(shop.partitions.groups[0])
            with pytest.raises(NoLeader, match="does not know the database"):
                await server.rpc.request(other.founded.node_id, "query@9", b"", deadline=within(1))

        await node.ask(check)

    play(2, scenario, config=TWO_PARTITIONS)


def test_an_index_is_built_by_servers_that_restarted_and_have_no_client():
    async def scenario(world):
        (shop,) = await created(world, "shop", partitions=2)
        node = world.nodes[0]
        await rows(node, "shop", TEXTS, count=50)
        await node.ask(
            lambda c: c.node.databases.of(shop).indexes.declare("Text", ["n"], within(5))
        )
        for server in world.nodes:
            await server.crash()
        world.start_all()
        await world.until_ready()
        await asyncio.sleep(8)
        (index,) = await node.ask(lambda c: c.database("shop").indexes())
        assert index.state == "ready"
        for server in world.nodes:
            database = server.founded.databases.opened.get(shop.id)
            assert database is None or database._tasks.keys() == {"change feed", "column cache"}

    play(3, scenario, config=TWO_PARTITIONS)


def test_the_sweep_opens_a_database_to_recover_its_transaction_and_no_other():
    async def scenario(world):
        shop, idle = await created(world, "shop", "idle", partitions=3)
        node = world.nodes[0]
        for partition in shop.partitions:
            await rows(leading(world, partition + 1)[0], "shop", TEXTS, count=1)

        def intents():
            replicas = (server.founded.host.replicas for server in world.nodes)
            return any(own[group].intents for own in replicas for group in shop.partitions.groups)

        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(Participant, "resolve", lambda *_, **__: asyncio.Event().wait())
            writing = asyncio.ensure_future(rows(node, "shop", "MATCH (t:Text) SET t.n = 2"))
            await world.until(intents, 5, "the transaction has prepared")
            await asyncio.sleep(0.2)
            for server in world.nodes:
                await server.crash()
        with suppress(ProcessDied):
            await writing
        world.start_all()
        await world.until_ready()
        assert intents()
        await world.until(lambda: not intents(), 60, "the intents are resolved")
        assert all(idle.id not in server.founded.databases.opened for server in world.nodes)

    play(4, scenario, config=TWO_PARTITIONS)


def test_a_drop_ends_transactions_feeds_and_handlers_and_deletes_keys_and_files(always_cached):
    async def scenario(world):
        (shop,) = await created(world, "shop")
        node, crashed, other = world.nodes
        await rows(node, "shop", TEXTS, count=20)
        await rows(node, "shop", "CREATE INDEX FOR (t:Text) ON (t.n)")
        for server in (node, crashed):
            await rows(server, "shop", SUM)
        await asyncio.sleep(10)
        assert node.column_folder.databases() == crashed.column_folder.databases() == [shop.id]

        async def begin(cluster):
            transaction = cluster.database("shop").begin_cypher()
            await transaction.run("CREATE (:Late)")
            return transaction, cluster.database("shop").subscribe_events(["NodeFailed"])

        async def drain(_):
            return [event async for event in subscription]

        transaction, subscription = await node.ask(begin)
        await crashed.crash()
        await other.ask(lambda c: c.drop_database("shop"))
        with pytest.raises(Terminated, match="database was dropped"):
            await node.ask(lambda _: transaction.commit())
        with pytest.raises(NotFound):
            await node.ask(drain)
        crashed.start()
        await settle(world, 5)
        prefix = keys.catalog_prefix(META_GROUP, shop.id)
        for server in world.nodes:
            assert list(server.founded.databases.opened) == [0]
            assert not [method for method in server.founded.rpc._handlers if "@" in method]
            assert not server.column_folder.databases()
            assert not list(server.engine.scan(DATA, prefix, keys.after(prefix)))
        assert node.founded.column_metrics.size_bytes == 0

    play(5, scenario, config=TWO_PARTITIONS)


def test_subscribers_get_the_changes_and_elections_of_their_own_database():
    async def scenario(world):
        await created(world, "blog", "shop")
        node = world.nodes[0]

        async def subscribe(cluster):
            return [cluster.database(name).subscribe_events() for name in ("shop", "blog", "neo4j")]

        subscriptions = await node.ask(subscribe)
        await asyncio.sleep(2)
        await rows(node, "shop", "CREATE (:Item)")
        leader = (await node.ask(lambda c: c.database("shop").partition(0))).leader
        follower = next(server.name for server in world.nodes if server.name != leader)
        await node.ask(lambda c: c.database("shop").transfer_leadership(0, follower))
        await asyncio.sleep(2)
        own, *others = (
            [event for event in subscription._queue if isinstance(event, Change | ClusterEvent)]
            for subscription in subscriptions
        )
        assert {type(event) for event in own} == {Change, ClusterEvent}
        assert {event.partition for event in own} == {0}
        assert others == [[], []]

    play(6, scenario, config=TWO_PARTITIONS)


def test_alternating_between_databases_plans_nothing_again(monkeypatch):
    planned, plan = [], variants.plan_statement
    monkeypatch.setattr(engine, "_programs", engine._ProgramCache())
    monkeypatch.setattr(
        variants, "plan_statement", lambda *a, **k: planned.append(1) or plan(*a, **k)
    )

    async def scenario(world):
        await created(world, "shop", "blog")
        (node,) = world.nodes
        await rows(node, "shop", TEXTS, count=3)
        await rows(node, "blog", TEXTS, count=90)
        counts = []
        for _ in range(6):
            for database in ("shop", "blog"):
                await rows(node, database, "MATCH (a:Text)-->(b:Text) RETURN count(*)")
            counts.append(len(planned))
        assert counts[-1] == counts[2]

    play(7, scenario, nodes=1, config=TWO_PARTITIONS)


def test_an_idle_column_cache_gives_way_to_a_busy_one_and_is_closed_later(
    always_cached, monkeypatch
):
    monkeypatch.setattr(router, "WARM_DATABASES_MAX", 3)

    async def scenario(world):
        infos = await created(world, "shop", "blog")
        (node,) = world.nodes
        caches = []
        for info in infos:
            await rows(node, info.name, TEXTS, count=500)
            caches.append(node.founded.databases.opened[info.id].statements.columns)
        shop, blog = (cache.budget for cache in caches)
        await rows(node, "shop", SUM)
        await asyncio.sleep(1)
        size = shop.cached_bytes
        shop.bytes_max = blog.bytes_max = size * 5 // 4
        assert await rows(node, "blog", SUM) == [[125_250, True]]
        await asyncio.sleep(1)
        assert blog.cached_bytes > size * 3 // 4 > shop.cached_bytes
        assert node.founded.column_metrics.size_bytes <= blog.bytes_max
        await asyncio.sleep(cache_upkeep.IDLE_S + 15)
        assert not any(cache.is_in_use for cache in caches)
        assert "column cache" not in node.founded.databases.opened[infos[1].id]._tasks
        assert await rows(node, "blog", SUM) == [[125_250, True]]
        assert node.founded.column_metrics.reopenings == 1

    play(8, scenario, nodes=1, config=TWO_PARTITIONS)


def test_an_idle_search_index_gives_way_to_a_busy_one_and_comes_back():
    async def scenario(world):
        await created(world, "shop", "blog")
        (node,) = world.nodes
        for database in ("shop", "blog"):
            await rows(node, database, VECTORS)
            await rows(node, database, "CREATE VECTOR INDEX big FOR (n:Big) ON n.v")
            if database == "shop":
                assert await rows(node, "shop", SEARCH) == [[1.0]]
        with pytest.raises(TooLarge, match="does not fit"):
            await rows(node, "blog", SEARCH)
        await asyncio.sleep(memory.EVICTABLE_AFTER_S + 1)
        for database in ("blog", "shop"):  # the lender need not wait for the borrower to be idle
            assert await rows(node, database, SEARCH) == [[1.0]]
            assert node.founded.memory.used_bytes["search_indexes"] <= 500_000
        with pytest.raises(TooLarge, match="does not fit"):
            await rows(node, "blog", SEARCH)
        assert await rows(node, "shop", SEARCH) == [[1.0]]
        await node.ask(lambda c: c.drop_database("shop"))
        await asyncio.sleep(3)
        assert not (node.search_folder / "database-1").exists()

    play_searched(scenario, 9, nodes=1, config=with_storage(search_index_bytes_max=500_000))


@pytest.mark.full
def test_a_leaderless_database_is_named_by_the_issues_and_fails_no_probe():
    async def scenario(world):
        (shop,) = await created(world, "shop")
        await settle(world, 2)
        holders = world.nodes[0].founded.tables[shop.partitions.groups[0]].nodes
        node = next(server for server in world.nodes if server.founded.node_id not in holders)
        own = world.nodes[0].founded.default.partitions.groups
        voters = [set(node.founded.tables[group].nodes) for group in own]
        lost = next(
            {first, second}
            for first in holders
            for second in holders
            if first != second and all(len(nodes & {first, second}) < 2 for nodes in voters)
        )
        for server in world.nodes:
            if server.founded.node_id in lost:
                await server.crash()
        await asyncio.sleep(12)
        assert (await node.ask(lambda c: c.readiness())).is_ready
        assert (await node.ask(lambda c: c.get_status())).partitions.without_leader == 0
        assert (await node.ask(lambda c: c.database("shop").get_status())).partitions.without_leader
        health = await node.ask(lambda c: c.check_health())
        assert health.can_serve
        assert "1 partitions have no leader" in health.reasons
        issues = await node.ask(lambda c: c.issues())
        (issue,) = (issue for issue in issues if issue.code == "partition_without_leader")
        assert (issue.databases, issue.partitions) == (["shop"], [0])
        assert issue.summary.startswith("database shop: partition 0")
        assert issue.command == "kotoba --database shop partitions"
        assert "shop" not in repr(await node.ask(lambda c: c.database("neo4j").issues()))

    play(10, scenario, nodes=5, config=replace(TWO_PARTITIONS, partition_count=1))
