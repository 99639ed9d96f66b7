"""Schedules in which a restore or a clone must give nobody more than the source does now."""

import asyncio
import shlex
from collections.abc import Iterable
from dataclasses import replace
from typing import Any

from cluster_core.common.reports.status import RestoreNote
from cluster_core.common.security.principals import Principal
from cluster_core.common.types import Timestamp
from tests.simulation.harness.world import World
from tests.simulation.schedules import users
from tests.simulation.schedules.database_backups import Site
from tests.simulation.schedules.definitions import moment

OPEN = replace(users.CHEAP_HASHES, partition_count=1)

LABEL_RULES = (
    "CREATE ROLE hiding AS COPY OF reader",
    "DENY TRAVERSE ON GRAPH shop NODES Secret TO hiding",
    "CREATE ROLE granted",
    "GRANT ACCESS ON DATABASE * TO granted",
    "GRANT MATCH {*} ON GRAPH * NODES Published TO granted",
    "CREATE ROLE unaffected AS COPY OF reader",
    "DENY READ {salary} ON GRAPH shop TO unaffected",
    "DENY TRAVERSE ON GRAPH shop RELATIONSHIPS HAS TO unaffected",
    "DENY DELETE ON GRAPH shop NODES Secret TO unaffected",
)
LABEL_ROLES = ("granted", "hiding", "unaffected")


async def run(site: Site, *statements: str) -> None:
    for statement in statements:
        await site.execute("system", statement)


async def follow(site: Site, notes: Iterable[RestoreNote]) -> None:
    await run(site, *(shlex.split(note.command or "")[2] for note in notes))


async def secured(world: World, *statements: str, **members: tuple[str, ...]) -> Site:
    """Return a cluster that has ``shop``, the administrator ``root``, and users with roles."""
    site = await Site(world).start(shop=1)
    await users.create(world.nodes[0], "root")
    await run(site, *statements)
    for name, roles in members.items():
        await users.create(world.nodes[0], name, *roles)
    return site


async def with_label_rules(world: World) -> Site:
    """Each of ``LABEL_ROLES`` has a member of its name."""
    return await secured(world, *LABEL_RULES, **{name: (name,) for name in LABEL_ROLES})


async def changed_between_backups(site: Site, *statements: str, **how: Any) -> Timestamp:
    await site.back_up()
    before = await moment(site)
    await run(site, *statements)
    await site.back_up(**how)
    return before


async def recovered(site: Site, **how: Any) -> tuple[Site, list[RestoreNote]]:
    site = await site.lose_everything()
    await site.restore(**how, forget_keys=True)
    return site, (await site.restored()).notes


async def principal(site: Site, name: str) -> Principal:
    await asyncio.sleep(1)
    found: Principal | None = await users.log_in(site.world.nodes[0], name)
    assert found is not None, f"{name} cannot log in"
    return found


async def admitted(site: Site, database: str) -> list[str]:
    return [it for it in LABEL_ROLES if (await principal(site, it)).may("access", database)]


async def restore_into_an_open_cluster(world: World) -> None:
    """No server that has opened the data is itself still open."""
    site = await secured(world)
    await site.back_up()
    site = await site.lose_everything()
    await site.restore()
    servers, states = [node.founded for node in world.nodes], set[str]()
    while states != {"done"}:
        await asyncio.sleep(0.002)
        states.clear()
        for server in servers:
            status = (await server.databases.named("neo4j", 0)).restores.known()
            states.add(state := status.state if status else "")
            is_open = server.credentials.principals(may_be_old=True).is_open
            assert not (is_open and state in ("opening", "done")), "the data is open to everybody"


async def restore_before_revocations(world: World) -> None:
    site = await secured(
        world,
        "CREATE ROLE intern AS COPY OF editor",
        "DENY READ {salary} ON GRAPH shop TO intern",
        ada=("admin",),
        bob=("intern", "reader"),
    )
    before = await changed_between_backups(
        site, "REVOKE ROLE admin FROM ada", "REVOKE ROLE intern FROM bob", "RENAME USER bob TO rob"
    )
    site, _ = await recovered(site, as_of=before)
    ada, bob = await principal(site, "ada"), await principal(site, "bob")
    assert not ada.is_admin, "a revoked right is back"
    assert not bob.may("change", "neo4j"), "a revoked right is back"
    assert bob.may("match", "shop")
    assert not bob.may("read", "shop"), "a denial is lost"


async def restore_before_a_drop(world: World, *, full: bool = False) -> None:
    """One role loses its grant by the drop, and the other just before it."""
    grants = [
        statement
        for role in ("kept", "revoked")
        for statement in (f"CREATE ROLE {role}", f"GRANT ACCESS ON DATABASE shop TO {role}")
    ]
    site = await secured(world, *grants, ada=("kept",), bob=("revoked",))
    await site.back_up()
    before = await moment(site)
    await site.back_up()
    await run(site, "REVOKE ACCESS ON DATABASE shop FROM revoked", "DROP DATABASE shop")
    await site.back_up(full=full)
    await site.back_up()
    site, _ = await recovered(site, as_of=before)
    assert (await principal(site, "ada")).may("access", "shop"), "a drop is not undone"
    assert not (await principal(site, "bob")).may("access", "shop"), "a revoked right is back"


async def clone_the_past(world: World) -> None:
    """The role ``unaffected`` gets its rule on a label only while the second clone runs."""
    site = await with_label_rules(world)
    before = await moment(site)
    await site.clone("shop", "first", as_of=before)
    await site.restored("first")
    assert await admitted(site, "first") == ["unaffected"], "old labels are exposed"
    await site.clone("shop", "second", as_of=before)
    await run(site, "DENY READ {salary} ON GRAPH * NODES Executive TO unaffected")
    notes = (await site.restored("second")).notes
    assert await admitted(site, "second") == [], "old labels are exposed"
    await follow(site, (note for note in notes if "is denied access" in note.message))
    assert await admitted(site, "second") == [*LABEL_ROLES]


async def recover_a_cluster_with_label_rules(world: World) -> None:
    site = await with_label_rules(world)
    before = await changed_between_backups(site)
    site, _ = await recovered(site)
    assert await admitted(site, "shop") == [*LABEL_ROLES], "a recovery locks out an application"
    site, notes = await recovered(site, as_of=before)
    assert await admitted(site, "shop") == ["unaffected"], "old labels are exposed"
    assert await admitted(site, "neo4j") == ["hiding", "unaffected"]
    await follow(site, notes)
    assert await admitted(site, "shop") == await admitted(site, "neo4j") == [*LABEL_ROLES]
