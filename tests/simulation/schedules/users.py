"""Schedules for users: revocation under faults, and concurrent removal of administrators."""

import asyncio
from contextlib import suppress
from dataclasses import replace
from typing import Any

from cluster_core.catalog.access.users import Users
from cluster_core.common.config import KeyConfig
from cluster_core.common.scheduling.deadlines import within
from cluster_core.common.types import META_GROUP
from cluster_core.errors import InvalidRequest, KotobaError
from tests.simulation.harness.world import SIM_CONFIG, SimNode, World
from tests.simulation.schedules.steps import leading, set_links, settle

PASSWORD = "correct horse"
TRUSTED_S = 5
CHEAP_HASHES = replace(SIM_CONFIG, keys=KeyConfig(password_cost=1, trusted_ms=TRUSTED_S * 1000))
FOUNDED = replace(CHEAP_HASHES, keys=replace(CHEAP_HASHES.keys, first_user=("root", PASSWORD)))


async def administer(node: SimNode, command: Any, *arguments: Any, **options: Any) -> Any:
    return await node.ask(
        lambda cluster: command(cluster.node.users, *arguments, within(10), **options)
    )


async def create(node: SimNode, name: str, *roles: str) -> None:
    await administer(node, Users.create_user, name, PASSWORD, must_change_password=False)
    await administer(node, Users.grant_roles, roles, [name])


async def log_in(node: SimNode, name: str) -> Any:
    return await node.ask(lambda cluster: cluster.log_in(name, PASSWORD))


async def _may_read(node: SimNode, session: Any) -> bool:
    """Return True if the old session or the old password lets a client read."""
    with suppress(KotobaError):
        if node.founded:
            logins = (node.cluster.renew_login(session), await log_in(node, session.name))
            return any(login is not None and login.may("read", "neo4j") for login in logins)
    return False


async def revoke_under_faults(world: World) -> None:
    """Users lose access in four ways, while one server is first isolated and then restarted."""
    await settle(world)
    lone, *others = sorted(world.nodes, key=lambda node: node is leading(world, META_GROUP)[0])
    names = ("dropped", "suspended", "reset", "demoted")
    for name in names:
        await create(others[0], name, "reader")
    await asyncio.sleep(1)
    sessions = [await log_in(lone, name) for name in names]
    for node in world.nodes:
        assert all([await _may_read(node, session) for session in sessions])

    async def require_refused(*nodes: SimNode) -> None:
        for node in nodes:
            for session in sessions:
                assert not await _may_read(node, session), f"{session.name} still has access"

    set_links(world, lone, *others, cut=True)
    await asyncio.gather(
        administer(others[0], Users.drop_user, "dropped"),
        administer(others[1], Users.alter_user, "suspended", is_suspended=True),
        administer(others[0], Users.alter_user, "reset", password="another password"),
        administer(others[1], Users.revoke_roles, ["reader"], ["demoted"]),
    )
    await asyncio.sleep(1)
    await require_refused(*others)
    await asyncio.sleep(TRUSTED_S)
    await require_refused(lone)
    await lone.crash()
    set_links(world, lone, *others, cut=False)
    lone.start()
    for _ in range(100):
        await require_refused(lone)
        await asyncio.sleep(0.05)
    assert (await log_in(lone, "root")).is_admin


async def remove_both_administrators(world: World) -> None:
    """Two servers concurrently drop the last admin user and revoke the last admin key."""
    await settle(world)
    first, second, third = world.nodes
    key = await first.ask(lambda cluster: cluster.create_key("ops", "admin", b"k" * 32))
    await create(first, "ada")
    outcomes = await asyncio.gather(
        administer(second, Users.drop_user, "root"),
        third.ask(lambda cluster: cluster.revoke_key(key.id)),
        return_exceptions=True,
    )
    refused = [type(outcome) for outcome in outcomes if isinstance(outcome, BaseException)]
    assert refused == [InvalidRequest], "no administrator is left"
