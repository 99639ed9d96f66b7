"""Tests of clones of live databases."""

import asyncio
import shlex

import pytest

from cluster_core.cluster import KotobaCluster
from cluster_core.common.cypher_names import expiry_command
from cluster_core.common.hlc import first_of_ms
from cluster_core.common.types import META_GROUP
from cluster_core.coordinator.derived.search.local_index import LocalIndex
from cluster_core.errors import (
    AlreadyExists,
    HistoryCollected,
    InvalidRequest,
    NotFound,
    ReadOnly,
    Unavailable,
)
from cluster_core.jobs.backup.backups import Backups
from tests.simulation.checks.clones import require_unpinned
from tests.simulation.checks.database_contents import graph_of, require_archived
from tests.simulation.harness.pair import in_pair
from tests.simulation.harness.world import play
from tests.simulation.schedules import clones, standby_databases
from tests.simulation.schedules.backups import FORGOTTEN_S
from tests.simulation.schedules.clones import CONFIG, opens_with
from tests.simulation.schedules.database_backups import Site
from tests.simulation.schedules.databases import ONE_PARTITION
from tests.simulation.schedules.standby import come_to, insist
from tests.simulation.schedules.steps import held, leading

pytestmark = [pytest.mark.simulation, pytest.mark.slow]


def test_a_clone_pins_its_snapshot_while_it_reads():
    play(0, clones.stall_beyond_the_retention, config=CONFIG)


@pytest.mark.full
@pytest.mark.parametrize("seed", range(3))
@pytest.mark.parametrize(
    "schedule", [clones.clone_beside_a_writer, clones.replace_the_source, clones.cancel]
)
def test_a_clone_opens_whole_or_leaves_nothing(schedule, seed):
    play(seed, schedule, config=CONFIG)


@pytest.mark.full
@pytest.mark.parametrize("servers", [3, 6])
def test_a_clone_ends_without_the_server_that_began_it(servers):
    async def scenario(world):
        site = await Site(world).start(shop=3)
        snapshot = await graph_of(world.nodes[0], "shop")
        await site.clone("shop", "copy")
        await site.reaches("copy", "loading")
        await leading(world, META_GROUP)[0].crash()
        await site.restored("copy")
        world.start_all()
        await world.until_ready()
        await opens_with(site, "copy", snapshot)

    play(0, scenario, config=CONFIG, nodes=servers)


def test_a_refused_clone_leaves_no_database_and_no_pin():
    async def scenario(world):
        site, cluster = await Site(world).start(shop=1), world.nodes[0].cluster
        collected = cluster.now()
        await asyncio.sleep(FORGOTTEN_S)
        before_creation = cluster.now()
        await site.clone("shop", "busy")
        await site.execute("neo4j", "CREATE DATABASE young")
        await site.execute("neo4j", "CREATE ALIAS live FOR DATABASE shop")
        for source, name, how, error, message in (
            ("busy", "copy", {}, Unavailable, "`busy` is being restored"),
            ("shop", "busy", {}, AlreadyExists, "`busy` exists"),
            ("young", "copy", {"as_of": before_creation}, HistoryCollected, "kept only since"),
            ("shop", "copy", {"as_of": collected}, HistoryCollected, "kept only since"),
            ("neo4j", "copy", {"as_of": 0}, HistoryCollected, "kept only since"),
            ("shop", "copy", {"as_of": collected + first_of_ms(60_000)}, InvalidRequest, "future"),
            ("shoe", "copy", {}, NotFound, "no database `shoe`"),
            ("system", "copy", {}, NotFound, "no database `system`"),
            ("shop", "Shop", {}, AlreadyExists, "`shop` exists"),
            ("shop", "neo4j", {}, AlreadyExists, "`neo4j` exists"),
            ("live", "live", {}, AlreadyExists, "an alias `live` exists"),
            ("shop", "a/b", {}, InvalidRequest, "name"),
            ("shop", "copy", {"partition_count": 0}, InvalidRequest, "partition_count"),
        ):
            with pytest.raises(error, match=message):
                await site.clone(source, name, **how)
        await site.restored("busy")
        assert (await site.graphs()).keys() == {"neo4j", "shop", "busy", "young"}
        await require_unpinned(world)

    play(0, scenario, config=CONFIG, nodes=1)


@pytest.mark.parametrize("has_journal", [False, True])
def test_a_clone_of_the_past_names_the_definitions_that_it_lacks(has_journal):
    async def scenario(world):
        site = await Site(world).start(shop=1)
        if has_journal:
            await site.back_up()
        snapshot, moment = await graph_of(world.nodes[0], "shop"), world.nodes[0].cluster.now()
        for statement in (
            "MATCH (p:Part) DETACH DELETE p",
            "DROP CONSTRAINT row_key",
            "CREATE CONSTRAINT later FOR (p:Part) REQUIRE p.of IS UNIQUE",
        ):
            await site.execute("shop", statement)
        await site.clone("shop", "present")
        status = await site.clone("shop", "past", as_of=moment)
        await opens_with(site, "past", snapshot)
        listing = "SHOW CONSTRAINTS YIELD name"
        assert await site.execute("past", listing) == [["row_key"]] * has_journal
        assert "CREATE CONSTRAINT `later`" in status.notes[0].command
        assert ("current ones" in status.notes[-1].message) != has_journal
        assert not (await site.restored("present")).notes
        assert await site.execute("present", listing) == [["later"]]

    play(0, scenario, config=ONE_PARTITION, nodes=1)


@pytest.mark.full
def test_a_copy_names_its_search_indexes_and_reports_their_build(monkeypatch):
    async def scenario(world):
        site = await Site(world).start(shop=1)
        await site.execute("shop", "CREATE FULLTEXT INDEX words FOR (p:Part) ON EACH [p.of]")
        await site.back_up()
        await site.clone("shop", "clone")
        await site.restore("copy", source_database="shop")
        for name in ("clone", "copy"):
            with monkeypatch.context() as unbuilt:
                unbuilt.setattr(LocalIndex, "valid", lambda _: None)
                status = await site.restored(name)
            (note,) = status.notes
            assert "words" in note.message
            assert status.search_percent is not None
            await site.execute(name, shlex.split(note.command)[-1])
            assert (await site.restored(name)).search_percent is None

    play(0, scenario, config=ONE_PARTITION, nodes=1)


@pytest.mark.full
def test_a_clone_has_its_expiry_policies_off():
    async def scenario(world):
        site = await Site(world).start()
        await site.execute("neo4j", "CREATE INDEX seen FOR (s:Session) ON (s.seen)")
        await site.execute("neo4j", "CALL db.awaitIndexes()")
        await site.execute("neo4j", expiry_command("seen", "PT2S"))
        await site.execute("neo4j", "CREATE (:Session {seen: datetime()})")
        snapshot = await graph_of(world.nodes[0], "neo4j")
        (note,) = (await site.clone("neo4j", "copy")).notes
        assert "policy seen of the database copy is off" in note.message
        await asyncio.sleep(65)
        assert snapshot != await graph_of(world.nodes[0], "neo4j")
        await opens_with(site, "copy", snapshot)

    play(0, scenario, config=ONE_PARTITION, nodes=1)


@pytest.mark.parametrize("count", [2, 3])
def test_a_retry_that_reaches_the_clone_is_not_executed_again(count):
    async def scenario(world):
        site = await Site(world).start(shop=2)

        async def send(cluster, name):
            for key in "abcdef":
                await cluster.database(name).execute_cypher("CREATE (:Once)", idempotency_key=key)

        await world.nodes[0].ask(lambda cluster: send(cluster, "shop"))
        await site.clone("shop", "copy", partition_count=count)
        await site.restored("copy")
        await world.nodes[0].ask(lambda cluster: send(cluster, "copy"))
        await opens_with(site, "copy", await graph_of(world.nodes[0], "shop"))

    play(0, scenario, config=ONE_PARTITION, nodes=1)


def test_backups_include_a_clone_once_it_is_open():
    async def scenario(world):
        site = await Site(world).start()
        await site.write("neo4j")
        graphs = await site.graphs()
        with held(Backups, "page"):
            await site.clone("neo4j", "copy")
            await site.back_up()
        await require_archived(site.target, graphs)
        await site.restored("copy")
        assert (await site.save())["copy"] == graphs["neo4j"]

    play(0, scenario, config=CONFIG, nodes=1)


@pytest.mark.full
def test_a_standby_follows_a_clone_and_makes_none_until_it_takes_over():
    async def scenario(pair):
        primary, standby = pair.first, pair.second

        async def clone(world, source, name):
            await world.nodes[0].ask(lambda cluster: cluster.clone_database(source, name))

        await standby_databases.begin(pair)
        await clone(primary, "shop", "copy")
        await standby_databases.require_alike(primary, standby)
        with pytest.raises(ReadOnly):
            await clone(standby, "shop", "own")
        await insist(standby, KotobaCluster.switch)
        await come_to(standby, "open")
        await clone(standby, "copy", "own")
        await standby_databases.require_alike(standby, primary)
        assert await standby_databases.items(primary, "own") == [*range(12)]

    play(1, in_pair(scenario), config=ONE_PARTITION, nodes=1)
