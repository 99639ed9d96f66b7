"""Tests of the backup, restore and bulk load of several databases."""

import asyncio
import json
from dataclasses import replace

import pytest

from cluster_core.common.hlc import parse_timestamp
from cluster_core.errors import AlreadyExists, InvalidRequest, NotFound, Unavailable
from cluster_core.graph.model.cid import cid_text
from cluster_core.jobs.archive.repository import BackupRepository
from cluster_core.jobs.archive.rows import sum_of_digests
from cluster_core.jobs.archive.segments import Segment, encode_page
from cluster_core.scan.plan import FindNodes
from tests.cluster_core.jobs.archive.examples import vertex
from tests.simulation.checks.database_contents import graph_of, require_archived, require_served
from tests.simulation.harness.world import SIM_CONFIG, play
from tests.simulation.schedules import database_backups
from tests.simulation.schedules.database_backups import Site
from tests.simulation.schedules.databases import ONE_PARTITION, create, drop, finish
from tests.simulation.schedules.restoring import backed_up
from tests.simulation.schedules.steps import silence

pytestmark = [pytest.mark.simulation, pytest.mark.slow]


def run(scenario, seed=0):
    play(seed, scenario, config=ONE_PARTITION)


@pytest.mark.parametrize(
    "schedule",
    [database_backups.a_chain_outlives_its_databases, database_backups.drop_during_a_backup],
)
def test_backups_follow_the_databases(schedule):
    run(schedule)


@pytest.mark.parametrize(
    "seed", [0, *(pytest.param(seed, marks=pytest.mark.full) for seed in (1, 2, 3))]
)
@pytest.mark.parametrize(
    "schedule", [database_backups.clone_under_crashes, database_backups.give_up_under_crashes]
)
def test_the_restore_of_one_database_survives_crashes(schedule, seed):
    run(schedule, seed)


@pytest.mark.full
@pytest.mark.parametrize("seed", range(2))
@pytest.mark.parametrize(
    "schedule",
    [database_backups.restore_all_under_crashes, database_backups.back_up_tenants_under_faults],
)
def test_all_databases_are_kept_under_faults(schedule, seed):
    run(schedule, seed)


def test_a_restored_database_is_served_beside_a_replica_that_has_not_opened_it():
    async def scenario(world):
        site = await Site(world).start(shop=1)
        graphs = await site.save()
        site.target.delay_s = 0.1
        await site.restore(database="copy", source_database="shop")
        await asyncio.sleep(0.1)
        (group,) = world.nodes[0].cluster.node.database_catalog.find("copy").partitions.groups

        def followers():
            found = ((node, node.cluster.node.host.replicas.get(group)) for node in world.nodes)
            return [
                (node, replica)
                for node, replica in found
                if replica and replica.mode.name == "restoring" and not replica.is_leader
            ]

        await world.until(followers, 10, "a follower has begun the restore")
        follower, replica = followers()[0]
        silence(world, towards=follower).add(group)
        await site.restored("copy")
        await asyncio.sleep(0.2)  # until the follower's catalog has the database as online
        assert await graph_of(follower, "copy") == graphs["shop"]
        assert replica.mode.name == "restoring"

    run(scenario)


def test_a_job_keeps_its_choice_of_databases_until_it_is_changed():
    async def scenario(world):
        site = await Site(world).start(shop=1)
        with pytest.raises(NotFound, match="no database `shoe`"):
            await site.ask(databases=["shoe"])
        await site.back_up(databases=["neo4j"])
        (manifest,) = (name for name in site.target.content if name.endswith("backup.json"))
        parts = json.loads(site.target.content[manifest])["parts"]
        assert [part["database"] for part in parts] == ["neo4j"]
        await site.back_up(databases=["Shop"])
        await site.write("shop")
        await site.back_up()
        assert (await site.job()).databases == ["shop"]
        await require_archived(site.target, {"shop": (await site.graphs())["shop"]})
        await drop(world.nodes[0], "shop")
        await site.ask()
        assert "was dropped" in (await site.job()).backups[0].detail
        await site.save(databases=["*"])

    run(scenario)


def test_a_dropped_database_is_restored_from_its_last_backup():
    async def scenario(world):
        site = await Site(world).start(shop=1)
        graphs = await site.save()
        unsaved = world.nodes[0].cluster.now()
        await drop(world.nodes[0], "shop")
        await site.save()
        await site.save(full=True)
        with pytest.raises(NotFound, match="no backup has the database `shop` as of"):
            await site.restore(as_of=unsaved)
        with pytest.raises(NotFound, match="no backup has a database `shoe`"):
            await site.restore(database="shoe")
        with pytest.raises(InvalidRequest, match="with_keys"):
            await site.restore(database="shop", with_keys=True)
        await site.restore(database="shop")
        await site.restore(database="shop")  # a retry joins the first request
        await site.restored("shop")
        await require_served(world.nodes[1], graphs)
        with pytest.raises(AlreadyExists, match="this database has nodes"):
            await site.restore(database="shop")

    run(scenario)


def test_the_restore_of_a_dropped_database_brings_back_no_grant_or_key():
    async def scenario(world):
        site, node = await Site(world).start(shop=1), world.nodes[0]

        async def access():
            shown = await site.execute("neo4j", "SHOW ROLE clerk PRIVILEGES YIELD graph")
            keys = await node.ask(lambda cluster: cluster.keys())
            return {graph for (graph,) in shown}, {key.name for key in keys}

        await node.ask(lambda cluster: cluster.create_key("root", "admin", b"r" * 32))
        await node.ask(
            lambda cluster: cluster.create_key("app", "writer", b"a" * 32, databases=["shop"])
        )
        await site.execute("neo4j", "CREATE ROLE clerk")
        await site.execute("neo4j", "GRANT ACCESS ON DATABASE shop, neo4j TO clerk")
        graphs = await site.save()
        assert await access() == ({"neo4j", "shop"}, {"root", "app"})
        await drop(node, "shop")
        await site.restore(database="shop")
        await site.restored("shop")
        await require_served(node, graphs)
        assert await access() == ({"neo4j"}, {"root"})

    run(scenario)


def test_a_backup_of_format_1_is_restored_under_a_new_name():
    async def scenario(world):
        site = Site(world)
        past = await backed_up(world)
        await site.write("neo4j")
        session = world.nodes[0].cluster.now()
        await site.restore(database="old", source_database="neo4j", partition_count=1)
        await site.restored("old")
        rows = past.graph(past.times[-1])
        expected = {entity: (row.version, row.written) for entity, row in rows.items()}
        assert await graph_of(world.nodes[1], "old") == expected
        how = {"consistency": "read_your_writes", "session": session}  # from another database
        await world.nodes[2].ask(lambda it: it.database("old").execute_query(FindNodes(), **how))

    run(scenario)


@pytest.mark.parametrize("then", ["repair", "force", "give up"])
def test_a_damaged_database_blocks_the_restore_of_the_cluster(then):
    async def scenario(world):
        site = await Site(world).start(shop=1, stock=1)
        graphs = await site.save()
        chain = await BackupRepository(site.target).chain(database="shop")
        page = chain.backups[0].pages[0]
        content = dict(site.target.content)
        del site.target.content[next(name for name in content if cid_text(page) in name)]
        site = await site.lose_everything()
        await site.restore()
        status = await site.reaches("neo4j", "damaged")
        assert "in the database `shop`" in status.problem
        await site.restored("stock")
        with pytest.raises(Unavailable):
            await graph_of(world.nodes[0], "stock")
        if then == "repair":
            site.target.content.update(content)
            assert await site.reaches("neo4j", "done")
            await require_served(world.nodes[0], graphs)
        elif then == "force":
            await site.insist(lambda it: it.insist_on_restore("damaged"))
            status = await site.reaches("neo4j", "differs", "done")
            assert "in the database `shop`, damaged pages were skipped" in status.problem
            await site.insist(lambda it: it.insist_on_restore("differs"))
            await site.reaches("neo4j", "done")
            assert await graph_of(world.nodes[0], "stock") == graphs["stock"]
        else:
            await site.insist(lambda it: it.give_up_restore())
            await site.reaches("neo4j", "given_up")
            await finish(world, site.watch)
            await require_served(world.nodes[0], {"neo4j": {}})

    run(scenario)


def test_a_cluster_is_not_restored_over_a_database_of_the_same_name():
    async def scenario(world):
        site = await Site(world).start(shop=1)
        graphs = await site.save()
        with pytest.raises(AlreadyExists, match="database `shop`, and so has this cluster"):
            await site.restore()
        await require_served(world.nodes[0], graphs)

    run(scenario)


def test_a_bulk_load_into_one_database_neither_stops_the_others_nor_their_backups():
    async def scenario(world):
        site = await Site(world).start()
        await create(world.nodes[0], "shop")
        await site.save()
        await site.insist(lambda it: it.database("shop").begin_load("first"))
        as_of = parse_timestamp((await site.reaches("shop", "loading")).as_of)
        await site.write("neo4j")
        await site.back_up()
        await require_archived(site.target, {"neo4j": await graph_of(world.nodes[0], "neo4j")})
        rows = [vertex(str(number), as_of) for number in range(20)]
        page, total = encode_page(Segment(rows))[1], sum_of_digests(row.entity for row in rows)
        await site.insist(lambda it: it.database("shop").load_page("first", page))
        await site.insist(lambda it: it.database("shop").finish_load("first", total))
        await site.restored("shop")
        assert (await site.save())["shop"].keys() == {row.entity for row in rows}
        assert (await site.job()).backups[0].kind == "increment"

    run(scenario)


def test_a_restore_into_neo4j_leaves_no_gap_in_the_chain_of_the_others():
    async def scenario(world):
        site = await Site(world).start(shop=1)
        await site.save()
        await site.write("shop")
        before, moment = await graph_of(world.nodes[0], "shop"), world.nodes[0].cluster.now()
        await site.restore(source_database="shop", forget_keys=True)
        await site.restored()
        await site.write("neo4j")
        await site.write("shop")
        await site.save()
        await site.restore(database="past", source_database="shop", as_of=moment)
        await site.restored("past")
        assert await graph_of(world.nodes[0], "past") == before

    run(scenario)


def test_a_pin_from_before_a_database_was_restored_keeps_history_in_all():
    async def scenario(world):
        site = await Site(world).start(shop=1)
        await site.save()
        await site.insist(lambda it: it.put_pin("audit"))
        graphs, pinned = await site.graphs(), world.nodes[0].cluster.now()
        await site.restore(database="copy", source_database="shop")
        await site.restored("copy")
        await site.insist(lambda it: it.put_pin("audit", pinned))
        (job,) = await site.insist(lambda it: it.backup_jobs())
        await site.insist(lambda it: it.stop_backup_job(job.id))
        await site.write("shop")
        await asyncio.sleep(4)
        past = await site.insist(
            lambda it: it.database("shop").execute_query(FindNodes(), as_of=pinned)
        )
        assert {row.digest for row in past.rows} <= graphs["shop"].keys()
        assert len(past.rows) == 7

    replication = replace(SIM_CONFIG.replication, history_retention_ms=1_000)
    play(0, scenario, config=replace(ONE_PARTITION, replication=replication))
