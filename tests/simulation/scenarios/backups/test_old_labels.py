"""A role with a read rule on a label cannot enter a copy of the past until it is let in."""

import asyncio
import shlex

import pytest

from tests.simulation.harness.world import play
from tests.simulation.schedules import restored_access
from tests.simulation.schedules.definitions import moment
from tests.simulation.schedules.restored_access import (
    LABEL_ROLES,
    OPEN,
    admitted,
    follow,
    principal,
    run,
    secured,
    with_label_rules,
)

pytestmark = [pytest.mark.simulation, pytest.mark.slow]


def revocations_in(status):
    notes = (note for note in status.notes if "is denied access" in note.message)
    return [shlex.split(note.command)[2] for note in notes]


def test_a_clone_of_the_past_follows_the_rules_of_its_opening():
    play(0, restored_access.clone_the_past, config=OPEN, nodes=1)


@pytest.mark.full
def test_only_the_newest_backup_of_a_cluster_locks_nobody_out():
    play(0, restored_access.recover_a_cluster_with_label_rules, config=OPEN, nodes=1)


@pytest.mark.full
def test_a_clone_of_the_present_is_closed_only_if_its_source_is():
    async def scenario(world):
        site = await with_label_rules(world)
        for source, name, as_of, expected in (
            ("shop", "present", None, [*LABEL_ROLES]),
            ("shop", "past", await moment(site), ["unaffected"]),
            ("past", "again", None, ["unaffected"]),
        ):
            await site.clone(source, name, as_of=as_of)
            await site.restored(name)
            assert await admitted(site, name) == expected

    play(0, scenario, config=OPEN, nodes=1)


@pytest.mark.full
def test_every_backup_of_a_database_is_of_the_past_also_under_its_own_name():
    async def scenario(world):
        site = await secured(world, ada=("reader",))
        await site.back_up()
        await run(site, "DENY MATCH {*} ON GRAPH shop NODES Secret TO reader", "DROP DATABASE shop")
        await asyncio.sleep(3)
        for name in ("copy", "shop"):
            begun = await site.restore(name, source_database="shop")
            status = await site.restored(name)
            command = f"REVOKE DENY ACCESS ON DATABASE `{name}` FROM `reader`"
            assert revocations_in(begun) == revocations_in(status) == [command]
            assert not (await principal(site, "ada")).may("access", name)
            await follow(site, status.notes[:1])
            assert (await principal(site, "ada")).may("match", name)

    play(0, scenario, config=OPEN, nodes=1)


def test_a_rule_of_public_on_the_home_graph_keeps_out_all_but_administrators():
    async def scenario(world):
        rule = "DENY TRAVERSE ON HOME GRAPH NODES Secret TO PUBLIC"
        site = await secured(world, rule, ada=("reader",))
        assert not revocations_in(await site.clone("shop", "away", as_of=await moment(site)))
        await run(site, "ALTER USER ada SET HOME DATABASE shop")
        await site.clone("shop", "home", as_of=await moment(site))
        await site.restored("home")
        assert not (await principal(site, "ada")).may("access", "home")
        assert (await principal(site, "root")).may("read", "home")

    play(0, scenario, config=OPEN, nodes=1)
