"""Schedules in which removed credentials must stay removed through failovers and switchovers.

``_grant_all`` gives a cluster one credential or privilege of each kind, and ``_remove_all`` takes
them away. The invariant: from then on, no cluster of the pair accepts any of them.
"""

import asyncio
from dataclasses import replace
from hashlib import sha256
from typing import Any, Final

from cluster_core.catalog.credentials import id_of
from cluster_core.cluster import KotobaCluster
from cluster_core.jobs.standby.protocol import decode_asked
from tests.simulation.harness.director import Director
from tests.simulation.harness.pair import Line, Pair
from tests.simulation.harness.world import World
from tests.simulation.schedules import users
from tests.simulation.schedules.standby import caught_up, come_to, insist, standby_state_of
from tests.simulation.schedules.steps import settle

CONFIG: Final = replace(users.FOUNDED, partition_count=1)

_ADMIN_KEY, _LIMITED_KEY, _LINK_KEY, _OWN_KEY = (sha256(bytes([n])).digest() for n in range(4))
_LEARN_S: Final = 3.0


async def _run(world: World, *statements: str) -> None:
    for statement in statements:
        await world.nodes[0].ask(lambda cluster, text=statement: cluster.execute_cypher(text))


async def _create_key(world: World, digest: bytes, **limits: Any) -> None:
    await world.nodes[0].ask(lambda cluster: cluster.create_key("ops", "admin", digest, **limits))


async def _revoke_key(world: World, digest: bytes) -> None:
    await world.nodes[0].ask(lambda cluster: cluster.revoke_key(id_of(digest)))


async def _grant_all(world: World) -> None:
    await _run(
        world,
        "CREATE ROLE crew",
        "GRANT MATCH {*} ON GRAPH shop TO crew",
        "CREATE ROLE staff",
        "GRANT ACCESS ON DATABASE shop TO staff",
        "GRANT WRITE ON GRAPH * TO reader",
        "CREATE ALIAS shortcut FOR DATABASE neo4j",
    )
    for name, role in ("leaver", "admin"), ("demoted", "editor"), ("ada", "staff"):
        await users.create(world.nodes[0], name, role)
    await _create_key(world, _ADMIN_KEY)
    await _create_key(world, _LIMITED_KEY, databases=["neo4j"])


async def _remove_all(world: World) -> None:
    await _run(
        world,
        "DROP ROLE crew",
        "REVOKE ACCESS ON DATABASE shop FROM staff",
        "REVOKE WRITE ON GRAPH * FROM reader",
        "DROP ALIAS shortcut FOR DATABASE",
        "DROP USER leaver",
        "REVOKE ROLE editor FROM demoted",
    )
    for digest in (_ADMIN_KEY, _LIMITED_KEY):
        await _revoke_key(world, digest)


def _principals(world: World) -> Any:
    return world.nodes[0].founded.credentials.principals(may_be_old=True)


def _require_removed(*worlds: World, with_aliases: bool = True) -> None:
    for principals in map(_principals, worlds):
        demoted, ada = principals.of_user("demoted"), principals.of_user("ada")
        found = {
            "user": principals.of_user("leaver"),
            "key": principals.of_key(_ADMIN_KEY),
            "limited key": principals.of_key(_LIMITED_KEY),
            "role": principals.with_roles("", "", ["crew", "staff"]).may("read", "shop"),
            "membership": demoted and demoted.may("write", "neo4j"),
            "grant": ada and ada.may("access", "shop"),
            "built-in role": principals.with_roles("", "", ["reader"]).may("write", "neo4j"),
            "alias": with_aliases and principals.aliases,
        }
        revived = [kind for kind, entry in found.items() if entry]
        assert not revived, f"what was removed is back: {revived}"
        assert principals.of_key(_LINK_KEY), "the key of the link is lost"


async def _follow(standby: World, line: Line) -> list[str]:
    """Return the credentials that the response lists as the standby's own."""
    status = await insist(standby, lambda cluster: cluster.follow(line.addresses[0]))
    await caught_up(line.to, standby)
    return status.own_credentials


async def _start(pair: Pair) -> None:
    await settle(pair.first)
    await settle(pair.second)
    await _create_key(pair.first, _LINK_KEY)


async def _fail_over(old: World, new: World) -> None:
    await insist(new, KotobaCluster.promote)
    await come_to(old, "fenced")
    await come_to(new, "open")


async def _empty(world: World) -> None:
    await insist(world, lambda cluster: cluster.stop_following(empty=True))
    await come_to(world, "open")


async def _switch(old: World, new: World) -> list[str]:
    await insist(new, KotobaCluster.switch)
    await come_to(new, "open")
    await caught_up(new, old)
    return (await insist(new, KotobaCluster.following)).own_credentials


async def fail_over_and_back(pair: Pair) -> None:
    """Each cluster in turn is fenced and emptied, and misses the removals that come after that.

    Meanwhile, the removed administrator leaves a key on the empty cluster.
    """
    await _start(pair)
    await _follow(pair.second, pair.to_first)
    rounds = (pair.first, pair.second, pair.to_second), (pair.second, pair.first, pair.to_first)
    for old, new, to_new in rounds:
        await _grant_all(old)
        await caught_up(old, new)
        await _fail_over(old, new)
        await _empty(old)
        await _remove_all(new)
        await _create_key(old, _OWN_KEY)
        await _follow(old, to_new)
        _require_removed(old)
        assert not _principals(old).of_key(_OWN_KEY), "what was removed is back, by another key"
        await _run(new, "DROP ROLE staff", "DROP USER ada", "DROP USER demoted")
        await caught_up(new, old)
    assert await _switch(pair.first, pair.second) == []
    _require_removed(pair.first, pair.second)


async def empty_before_the_fence_is_seen(pair: Pair) -> None:
    """The old primary is emptied while the promoted standby still asks it to give way."""
    old, new = pair.first, pair.second
    await _start(pair)
    await _follow(new, pair.to_first)
    await insist(new, KotobaCluster.promote)
    await Director(old).when(lambda: standby_state_of(old).state == "fencing", pair.cut)
    await come_to(old, "fenced")
    await _empty(old)
    pair.cut(is_cut=False)
    await come_to(new, "open")
    assert standby_state_of(old).state == "open", "an emptied cluster is fenced again"
    await _follow(old, pair.to_second)


async def remove_beside_a_fenced_cluster(pair: Pair) -> None:
    """The fenced cluster learns of removals, but keeps a denial that the promotion has lost."""
    old, new = pair.first, pair.second
    await _start(pair)
    await _grant_all(old)
    await users.create(old.nodes[0], "bob", "reader")
    await _follow(new, pair.to_first)
    pair.cut()
    await _run(old, "DENY TRAVERSE ON GRAPH neo4j NODES Secret TO reader")
    await insist(new, KotobaCluster.promote)
    pair.cut(is_cut=False)
    await come_to(new, "open")
    await _remove_all(new)
    await users.create(new.nodes[0], "successor", "admin")
    await _run(new, "DROP USER root")
    await asyncio.sleep(_LEARN_S)
    _require_removed(old, with_aliases=False)
    assert (await users.log_in(old.nodes[0], "successor")).is_admin
    bob = await users.log_in(old.nodes[0], "bob")
    assert bob.may("access", "neo4j")
    assert bob.policy_on("neo4j") is not None, "a fenced cluster has lost a denial"


async def follow_with_removed_credentials(pair: Pair) -> None:
    """A new standby has its own copies of what the primary has removed, and one key besides."""
    primary, standby = pair.first, pair.second
    await _start(pair)
    for world in (primary, standby):
        await _grant_all(world)
    await _remove_all(primary)
    await _run(primary, "DROP USER root")
    await _create_key(standby, _OWN_KEY)
    own = [f"key {id_of(_OWN_KEY)} (ops)"]
    listed = await _follow(standby, pair.to_first)
    _require_removed(standby)
    assert listed == own
    await _empty(standby)
    assert await _follow(standby, pair.to_first) == own
    assert await _switch(primary, standby) == own
    _require_removed(primary, standby)
    assert _principals(primary).of_key(_OWN_KEY)
    assert not _principals(primary).of_user("root")


async def revoke_during_a_switch(pair: Pair) -> None:
    """The primary revokes a key after the standby's last window, just before it hands over."""
    await _start(pair)
    await _create_key(pair.first, _ADMIN_KEY)
    await _follow(pair.second, pair.to_first)

    async def revoke(question: bytes) -> None:
        if decode_asked(question).what == "hand_over":
            pair.to_first.before = None
            await _revoke_key(pair.first, _ADMIN_KEY)

    pair.to_first.before = revoke
    await _switch(pair.first, pair.second)
    _require_removed(pair.first, pair.second)
