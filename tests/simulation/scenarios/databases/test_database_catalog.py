"""Tests of the database catalog's commands on a healthy cluster: results, refusals and limits."""

import asyncio
from collections import Counter
from dataclasses import replace

import pytest

from cluster_core.catalog import databases
from cluster_core.catalog.database_table import decode_row
from cluster_core.catalog.servers import placements
from cluster_core.common.scheduling.deadlines import within
from cluster_core.errors import AlreadyExists, InvalidRequest, NotFound
from tests.simulation.harness.world import World, play
from tests.simulation.schedules.steps import IDLE, TWO_PARTITIONS, leading, settle

pytestmark = pytest.mark.simulation


def create(node, name, partitions=1):
    return node.ask(lambda c: c.node.database_catalog.create(name, partitions, within(5)))


def drop(node, name):
    return node.ask(lambda c: c.node.database_catalog.drop(name, within(5)))


def test_a_new_database_has_leaders_and_is_known_everywhere_at_once():
    async def scenario(world: World) -> None:
        await settle(world, 1)
        began = world.loop.time()
        info = await create(world.nodes[3], "Sales", 4)
        assert world.loop.time() - began < 0.1
        assert (info.id, info.name, info.state) == (1, "sales", "online")
        for node in world.nodes:
            catalog = node.founded.database_catalog
            assert catalog.find("SALES") == catalog.by_id(1) == info
            assert catalog.of_group(info.partitions.groups[-1]) == info
            assert [known.name for known in catalog.list()] == ["neo4j", "sales"]
        assert len({leading(world, group)[0] for group in info.partitions.groups}) == 4

        await drop(world.nodes[1], "sales")
        for node in world.nodes:
            assert node.founded.database_catalog.was_dropped(info.id)
            assert not node.founded.host.replicas.keys() & set(info.partitions.groups)
        successor = await create(world.nodes[0], "sales")
        assert successor.id == 2
        assert successor.partitions.first not in info.partitions

    play(1, scenario, nodes=4, config=TWO_PARTITIONS)


def test_concurrent_creations_get_distinct_groups_and_balanced_leaders():
    async def scenario(world: World) -> None:
        await settle(world, 1)
        requests = [create(world.nodes[n % 3], f"db{n % 7}") for n in range(9)]
        outcomes = await asyncio.gather(*requests, return_exceptions=True)
        created = [outcome for outcome in outcomes if not isinstance(outcome, AlreadyExists)]
        assert len({info.partitions.first for info in created}) == len(created) == 7
        tables = world.nodes[0].founded.tables
        preferred = Counter(table.nodes[0] for group, table in tables.items() if group)
        assert sorted(preferred.values()) == [3, 3, 3]

    play(2, scenario, config=TWO_PARTITIONS)


def test_bad_names_and_requests_beyond_the_limits_are_refused(monkeypatch):
    monkeypatch.setattr(databases, "DATABASES_MAX", 3)
    monkeypatch.setattr(databases, "ALL_PARTITIONS_MAX", 6)

    async def scenario(world: World) -> None:
        await settle(world, 1)
        node = world.nodes[0]
        for name in (
            "",
            "ab",
            "a" * 64,
            "../x",
            "a_b",
            "abc.",
            "-ab",
            "abc\n",
            "\u212aey",
            "System1",
        ):
            with pytest.raises(InvalidRequest, match="the name of a database"):
                await create(node, name)
        for count in (0, 1_025):
            with pytest.raises(InvalidRequest, match="1 to 1,024 partitions"):
                await create(node, "wide", count)
        with pytest.raises(AlreadyExists):
            await create(node, "Neo4j")
        for name in ("NEO4J", "system"):
            with pytest.raises(InvalidRequest, match="cannot be dropped"):
                await drop(node, name)
        with pytest.raises(NotFound):
            await drop(node, "absent")
        with pytest.raises(InvalidRequest, match="at most 6 partitions, and 2 exist"):
            await create(node, "wide", 5)
        await create(node, "one")
        await create(node, "two")
        with pytest.raises(InvalidRequest, match="at most 3 databases"):
            await create(node, "three")

    play(3, scenario, nodes=1, config=TWO_PARTITIONS)


def test_a_round_that_begins_after_the_drop_asks_no_server():
    async def scenario(world: World) -> None:
        await settle(world, 1)
        node = world.nodes[0]
        info = await create(node, "shop")
        await drop(node, "shop")
        assert node.founded.router.electorate(info.partitions.groups) == frozenset()

    play(4, scenario, nodes=1, config=TWO_PARTITIONS)


def test_a_catalog_change_decodes_only_what_it_wrote(monkeypatch):
    async def scenario(world: World) -> None:
        await settle(world, 1)
        node = world.nodes[0]
        for number in range(5):
            await create(node, f"db{number}")
        decoded = []
        monkeypatch.setattr(
            placements, "decode_row", lambda value: decoded.append(value) or decode_row(value)
        )
        await create(node, "last")
        await node.ask(lambda cluster: cluster.declare_index("Person", "name"))
        await asyncio.sleep(1)
        assert [decode_row(value).info.name for value in decoded] == ["last"]

    play(5, scenario, nodes=1, config=replace(IDLE, partition_count=1))
