"""Schedules in which a denial must follow its data through drops, restores and standbys.

The user ``ada`` may read and write all databases as an ``editor``. Her role ``intern`` has a denial
on ``shop``. The invariant: every server that offers a copy of ``shop`` applies that denial to her.
"""

import asyncio
import re
from collections.abc import Awaitable, Callable
from dataclasses import replace
from typing import Any, Final, NamedTuple

import pytest

from cluster_core.cluster import KotobaCluster
from cluster_core.common.security.principals import Principal
from cluster_core.common.versioning.versions import FLOOR
from cluster_core.errors import KotobaError, Unavailable
from cluster_core.jobs.archive.manifests import decode_manifest, encode_manifest
from cluster_core.jobs.archive.repository import BackupRepository
from cluster_core.jobs.standby.puller import WindowPuller
from tests.simulation.harness.pair import Pair
from tests.simulation.harness.world import World
from tests.simulation.schedules import users
from tests.simulation.schedules.database_backups import Site
from tests.simulation.schedules.standby import caught_up, come_to, insist, standby_state_of
from tests.simulation.schedules.standby_databases import all_caught_up
from tests.simulation.schedules.steps import settle

CONFIG: Final = replace(users.FOUNDED, partition_count=1)


class Denied(NamedTuple):
    """A privilege on ``shop``, and a test of its denial."""

    privilege: str
    applies: Callable[[Principal, str], bool]

    @property
    def deny(self) -> str:
        return f"DENY {self.privilege} TO intern"

    @property
    def revoke(self) -> str:
        return f"REVOKE DENY {self.privilege} FROM intern"


def _hides_salaries(user: Principal, database: str) -> bool:
    policy = user.policy_on(database)
    return policy is not None and not policy.nodes.shows_key(["Employee"], "salary")


def _limits_writes(user: Principal, database: str) -> bool:
    return not user.may("write", database)


READING: Final = Denied("READ {salary} ON GRAPH shop NODES *", _hides_salaries)
"""With a label, the denial of access to a copy of the past would mask the loss of this one."""
WRITING: Final = Denied("DELETE ON GRAPH shop NODES Employee", _limits_writes)


async def _run(site: Site, *statements: str) -> None:
    for statement in statements:
        await site.execute("neo4j", statement)


async def _hire(site: Site) -> None:
    await _run(site, "CREATE ROLE intern")
    await users.create(site.world.nodes[0], "ada", "editor", "intern")


async def _shop(world: World, *statements: str) -> Site:
    site = await Site(world).start()
    await _hire(site)
    await _run(site, "CREATE DATABASE shop", *statements)
    await site.execute("shop", "CREATE (:Employee {salary: 1})")
    return site


def _count_denying(world: World, denied: Denied, database: str) -> int:
    """Check the invariant, and return the number of servers at which it applies."""
    count = 0
    for server in filter(None, (node.founded for node in world.nodes)):
        info = server.database_catalog.find(database)
        ada = server.credentials.principals(may_be_old=True).of_user("ada")
        if ada and info and info.state == "online":
            assert denied.applies(ada, database), f"a denial is lost in {database}"
            count += 1
    return count


async def _stays_denied(world: World, denied: Denied, database: str = "shop") -> None:
    """Check the invariant every two milliseconds, until all servers offer ``database``."""
    for _ in range(20_000):
        if _count_denying(world, denied, database) == len(world.nodes):
            return
        await asyncio.sleep(0.002)
    raise AssertionError(f"{database} does not open")


async def _restore(site: Site, denied: Denied, database: str = "neo4j", **how: Any) -> str:
    """Restore a copy of ``shop`` or the whole cluster, and return the notes."""
    await site.restore(database, **how)
    await _stays_denied(site.world, denied, "shop" if database == "neo4j" else database)
    return "\n".join(note.message for note in (await site.restored(database)).notes)


async def _require_refused(request: Awaitable[Any], cause: str) -> None:
    detail = ""
    try:
        await request
    except KotobaError as error:
        detail = error.detail
    assert cause in detail, f"not refused for `{cause}`: {detail}"


async def _newest_manifest(site: Site) -> bytes:
    await site.back_up()
    return encode_manifest((await BackupRepository(site.target).chain(None, None)).backups[-1])


async def drop_and_create(world: World, denied: Denied = READING) -> None:
    site = await _shop(world, denied.deny, "GRANT TRAVERSE ON GRAPH shop TO intern")
    await _run(site, "CREATE OR REPLACE DATABASE shop")
    await _stays_denied(world, denied)
    assert await site.execute("neo4j", "SHOW ROLE intern PRIVILEGES YIELD access") == [["DENIED"]]


async def clone_an_earlier_backup(world: World, denied: Denied = READING) -> None:
    """The denial is newer than the backup, and even than the request to restore it."""
    site = await _shop(world)
    await site.back_up()
    await site.restore("copy", source_database="shop")
    await _run(site, denied.deny)
    await _stays_denied(world, denied, "copy")


async def clone_a_live_database(world: World, denied: Denied = READING) -> None:
    """The denial exists only when the clone begins, or only when it opens."""
    site = await _shop(world, denied.deny)
    for name, change in ("first", denied.revoke), ("second", denied.deny):
        await site.clone("shop", name)
        await _run(site, change)
        await _stays_denied(world, denied, name)


async def restore_elsewhere_under_another_name(world: World, denied: Denied = READING) -> None:
    """Only the backup has the denial, which is on the home graph."""
    site = await _shop(
        world,
        "ALTER USER ada SET HOME DATABASE shop",
        "CREATE ROLE guest",
        denied.deny.replace("GRAPH shop", "HOME GRAPH"),
        "DENY TRAVERSE ON GRAPH * TO guest",
    )
    await site.back_up()
    site = await site.lose_everything()
    await _hire(site)
    notes = await _restore(site, denied, "copy", source_database="shop")
    assert re.search(r"GRAPH `copy` NODE \S+ of the role intern is added", notes)
    assert "of the role guest is not restored" in notes


async def restore_over_namesakes(world: World, denied: Denied = READING) -> None:
    site = await _shop(world, denied.deny)
    await site.back_up()
    site = await site.lose_everything()
    await _hire(site)
    await _run(site, "REVOKE ROLE intern FROM ada")
    await _require_refused(site.restore(with_keys=True), "lacks the role intern")
    await _run(site, "GRANT ROLE intern TO ada")
    await _restore(site, denied, with_keys=True)


async def restore_all_rules(world: World, denied: Denied = READING) -> None:
    site = await _shop(
        world,
        denied.deny,
        "GRANT IMPERSONATE (ada) ON DBMS TO admin",
        "GRANT TRAVERSE ON GRAPH * NODES Item TO intern",
        "REVOKE WRITE ON GRAPH * FROM publisher",
        f"DENY {denied.privilege} TO editor",
    )
    privileges = await site.execute("neo4j", "SHOW PRIVILEGES")
    await site.back_up()
    site = await site.lose_everything()
    await _restore(site, denied, with_keys=True)
    assert await site.execute("neo4j", "SHOW PRIVILEGES") == privileges


async def restore_a_moment_before_the_denial(world: World, denied: Denied = READING) -> None:
    site = await _shop(world)
    moment = decode_manifest(await _newest_manifest(site)).span.upto
    await _run(site, denied.deny)
    await site.back_up()
    site = await site.lose_everything()
    assert "intern is added" in await _restore(site, denied, with_keys=True, as_of=moment)


async def clone_while_the_standby_is_stalled(pair: Pair, denied: Denied = READING) -> None:
    """The standby could copy the clone, but gets no window of ``neo4j``, and so no new denial."""
    site = await _shop(pair.first, denied.deny)
    await site.back_up()
    await settle(pair.second)
    await insist(pair.second, lambda cluster: cluster.follow(pair.to_first.addresses[0]))
    await _stays_denied(pair.second, denied)

    async def stall(*_: Any) -> bool:
        raise Unavailable("stalled")

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(WindowPuller, "step", stall)
        await _restore(site, denied, "copy", source_database="shop")
        await asyncio.sleep(5)
        assert _count_denying(pair.second, denied, "copy") == 0
    await _stays_denied(pair.second, denied, "copy")


async def follow_upgrade_and_switch(pair: Pair, denied: Denied = READING) -> None:
    """A standby below the floor, which may ignore denials, is refused until its upgrade."""
    primary, standby = pair.first, pair.second
    site = await _shop(primary, denied.deny)
    await settle(standby)

    def follow() -> Awaitable[Any]:
        return standby.nodes[0].ask(lambda cluster: cluster.follow(pair.to_first.addresses[0]))

    version = FLOOR - 1
    for node in standby.nodes:
        node.founded.following._link._cluster_version = lambda: version
    await _require_refused(follow(), "has not reached cluster version")
    version = FLOOR
    await _run(site, denied.revoke)
    await follow()
    await all_caught_up(primary, standby)
    version = FLOOR - 1
    await asyncio.sleep(3)
    await _run(site, denied.deny)
    await site.execute("shop", "CREATE (:Employee {salary: 2})")
    await standby.until(
        lambda: "has not reached" in standby_state_of(standby).problem, 30, "it is refused"
    )
    await insist(standby, KotobaCluster.switch)
    await asyncio.sleep(3)
    await site.execute("shop", "CREATE (:Employee {salary: 3})")  # the primary is not fenced
    salaries = "MATCH (n:Employee) RETURN n.salary"
    copied = await insist(
        standby, lambda cluster: cluster.database("shop").execute_cypher(salaries)
    )
    assert copied.rows == [[1]], "a denial is lost on the standby"

    version = FLOOR
    await come_to(primary, "following")
    await caught_up(standby, primary)
    for world in (primary, standby):
        await _stays_denied(world, denied)
