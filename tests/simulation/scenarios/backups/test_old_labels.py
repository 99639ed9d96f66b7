"""Tests the warning that a copy of the past shows what a later label has hidden."""

import asyncio
import shlex

import pytest

from cluster_core.common.reports.status import WARNING_PREFIX
from tests.simulation.harness.world import play
from tests.simulation.schedules import denials
from tests.simulation.schedules.database_backups import Site

pytestmark = [pytest.mark.simulation, pytest.mark.slow]

RULES = """
CREATE ROLE hiding AS COPY OF reader
DENY TRAVERSE ON GRAPH shop NODES Secret TO hiding
CREATE ROLE unaffected AS COPY OF reader
DENY READ {salary} ON GRAPH shop TO unaffected
DENY TRAVERSE ON GRAPH shop RELATIONSHIPS HAS TO unaffected
DENY DELETE ON GRAPH shop NODES Secret TO unaffected
REVOKE WRITE ON GRAPH * FROM editor
DENY READ {salary} ON GRAPH * NODES Executive TO editor
"""
PRIVILEGES = "SHOW ROLE hiding, editor PRIVILEGES AS COMMANDS"


async def with_rules(world):
    site = await Site(world).start(shop=1)
    for statement in RULES.strip().splitlines():
        await site.execute("system", statement)
    return site


def warnings_in(status):
    return [note for note in status.notes if note.message.startswith(WARNING_PREFIX)]


def statements_of(note):
    return shlex.split(note.command)[2].split("; ")


def test_only_a_clone_of_the_past_warns_and_it_denies_nothing():
    async def scenario(world):
        site = await with_rules(world)
        moment = world.nodes[0].cluster.now()
        await asyncio.sleep(1)
        assert not warnings_in(await site.clone("shop", "present"))
        (warning,) = warnings_in(await site.clone("shop", "past", as_of=moment))
        assert statements_of(warning) == ["DENY ACCESS ON DATABASE `past` TO `editor`, `hiding`"]
        await site.restored("past")
        assert "DENY ACCESS" not in str(await site.execute("system", PRIVILEGES))
        await site.execute("system", "DENY ACCESS ON DATABASE closed TO editor, hiding")
        assert not warnings_in(await site.clone("shop", "closed", as_of=moment))

    play(0, scenario, config=denials.CONFIG, nodes=1)


@pytest.mark.full
def test_the_restore_of_a_database_warns_of_a_denial_that_came_after_the_backup():
    async def scenario(world):
        site = await Site(world).start(shop=1)
        await site.back_up()
        await site.execute("system", "DENY MATCH {*} ON GRAPH shop NODES Secret TO reader")
        (warning,) = warnings_in(await site.restore("copy", source_database="shop"))
        assert statements_of(warning) == ["DENY ACCESS ON DATABASE `copy` TO `reader`"]
        await site.execute("system", "DROP DATABASE shop")
        await asyncio.sleep(3)
        (warning,) = warnings_in(await site.restore("shop"))
        assert statements_of(warning) == ["DENY ACCESS ON DATABASE `shop` TO `reader`"]

    play(0, scenario, config=denials.CONFIG)


@pytest.mark.full
def test_the_commands_work_before_a_cluster_has_its_roles_and_cost_them_no_grant():
    async def scenario(world):
        site = await with_rules(world)
        before = {command for (command,) in await site.execute("system", PRIVILEGES)}
        await site.back_up()
        site = await site.lose_everything()
        for warning in warnings_in(await site.restore(with_keys=True, forget_keys=True)):
            for statement in statements_of(warning):
                await site.execute("system", statement)
        await site.restored()
        assert {command for (command,) in await site.execute("system", PRIVILEGES)} == before | {
            "DENY ACCESS ON DATABASE `neo4j` TO `editor`",
            "DENY ACCESS ON DATABASE `shop` TO `editor`",
            "DENY ACCESS ON DATABASE `shop` TO `hiding`",
        }

    play(0, scenario, config=denials.CONFIG)
