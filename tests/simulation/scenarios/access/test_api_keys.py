"""Tests of API keys under faults: revoked keys are refused, and one admin key always remains."""

import asyncio
from collections.abc import Callable, Coroutine
from contextlib import suppress
from dataclasses import replace
from hashlib import sha256
from typing import Any

import pytest

from cluster_core.catalog.access.api_keys import ANONYMOUS, ApiKey
from cluster_core.catalog.access.credential_table import OPEN_AFTER_S, CredentialTable
from cluster_core.cluster import KotobaCluster
from cluster_core.common.config import KeyConfig
from cluster_core.common.ports import RAFT
from cluster_core.common.types import META_GROUP
from cluster_core.errors import InvalidRequest, KotobaError, Unavailable
from cluster_core.replication.evaluation import Evaluation
from cluster_core.storage import keys
from tests.simulation.harness.world import SIM_CONFIG, SimNode, World, play
from tests.simulation.mutants.hunt import Everywhere, Mutant, hunt
from tests.simulation.schedules.steps import leading, set_links, settle

pytestmark = pytest.mark.simulation


FOUNDER = sha256(b"founder").digest()
SHOP = sha256(b"shop").digest()
TRUSTED_S = 10
SHUT = replace(SIM_CONFIG, keys=KeyConfig(admin=FOUNDER, trusted_ms=TRUSTED_S * 1000))


def create(name: str, role: Any, digest: bytes) -> Callable[[KotobaCluster], Any]:
    return lambda cluster: cluster.create_key(name, role, digest)


def revoke(key: ApiKey) -> Callable[[KotobaCluster], Coroutine[Any, Any, ApiKey]]:
    return lambda cluster: cluster.revoke_key(key.id)


async def who(node: SimNode, digest: bytes | None) -> ApiKey | None:
    async def identify(cluster: KotobaCluster) -> ApiKey | None:
        return cluster.identify(digest)

    return await node.ask(identify)


@pytest.mark.parametrize("seed", range(3))
def test_a_revoked_key_is_refused_everywhere_within_a_second(seed: int) -> None:
    async def scenario(world: World) -> None:
        await settle(world)
        first, *others = world.nodes
        shop = await first.ask(create("shop", "writer", SHOP))
        assert await who(first, SHOP) == shop
        await asyncio.sleep(1)
        assert [await who(node, SHOP) for node in world.nodes] == [shop] * len(world.nodes)
        await others[0].ask(revoke(shop))
        await asyncio.sleep(1)
        assert [await who(node, SHOP) for node in world.nodes] == [None] * len(world.nodes)

    play(seed, scenario, config=SHUT)


async def revoke_two_at_once(world: World) -> None:
    """Two servers revoke the last two admin keys concurrently. One key must remain."""
    await settle(world)
    one, two, three = world.nodes
    founder = await who(one, FOUNDER)
    assert founder is not None
    second = await one.ask(create("ops", "admin", SHOP))
    outcomes = await asyncio.gather(
        two.ask(revoke(founder)), three.ask(revoke(second)), return_exceptions=True
    )
    refused = [type(outcome) for outcome in outcomes if isinstance(outcome, BaseException)]
    assert refused == [InvalidRequest]
    await asyncio.sleep(1)
    for node in world.nodes:
        left = [await who(node, digest) for digest in (FOUNDER, SHOP)]
        assert sum(key is not None for key in left) == 1


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(10))
def test_concurrent_revocation_of_the_last_two_admin_keys_keeps_one(seed: int) -> None:
    play(seed, revoke_two_at_once, config=SHUT)


def ignores_revocations_in_flight(patch: pytest.MonkeyPatch) -> None:
    def applied(self: CredentialTable, evaluation: Evaluation) -> Any:
        self._refresh()
        return self._table

    patch.setattr(CredentialTable, "_newest", applied)


def test_a_leader_that_ignores_revocations_in_flight_is_detected() -> None:
    hunt(
        Mutant(
            broken=ignores_revocations_in_flight,
            area="API keys",
            rule="the last admin key cannot be revoked",
            scenario=Everywhere(revoke_two_at_once, SHUT),
            checker="schedule",
            within=5,
        )
    )


def test_an_isolated_server_trusts_its_keys_for_a_limited_time() -> None:
    async def scenario(world: World) -> None:
        await settle(world)
        lone, *others = sorted(world.nodes, key=lambda node: node is leading(world, META_GROUP)[0])
        shop = await lone.ask(create("shop", "writer", SHOP))
        await asyncio.sleep(1)
        set_links(world, lone, *others, cut=True)
        await others[0].ask(revoke(shop))
        assert await who(lone, SHOP) == shop
        await asyncio.sleep(TRUSTED_S + 1)
        with pytest.raises(Unavailable, match="cut off"):
            await who(lone, SHOP)
        assert lone.cluster.identify(SHOP, may_be_old=True) == shop
        set_links(world, lone, *others, cut=False)
        await asyncio.sleep(5)
        assert await who(lone, SHOP) is None

    play(1, scenario, config=SHUT)


async def miss_the_first_key(world: World) -> None:
    """A server is down while a cluster without authentication gets its first key."""
    await settle(world)
    late, *others = sorted(world.nodes, key=lambda node: node is leading(world, META_GROUP)[0])
    assert await who(late, None) is ANONYMOUS
    await late.crash()
    await others[0].ask(create("ops", "admin", SHOP))
    late.start()
    for _ in range(1_000):
        seen = None
        with suppress(KotobaError):
            seen = await who(late, None) if late.founded else None
        assert seen is None, "somebody is let in without a key"
        await asyncio.sleep(0.005)
    assert await who(late, SHOP) is not None


def test_a_server_that_missed_the_first_key_admits_nobody_until_it_learns_of_it() -> None:
    play(1, miss_the_first_key)


def trusts_stale_keys(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(CredentialTable, "_is_current", lambda self: True)


def test_a_server_that_trusts_stale_keys_on_its_disk_is_detected() -> None:
    hunt(
        Mutant(
            broken=trusts_stale_keys,
            area="API keys",
            rule="a server trusts its stored keys only while they are current",
            scenario=Everywhere(miss_the_first_key),
            checker="schedule",
            message="without a key",
            first=1,
            within=1,
        )
    )


def test_a_server_whose_table_is_being_rebuilt_is_not_open_meanwhile() -> None:
    """While its meta replica is rebuilt, the server has only the keyless bootstrap state."""

    async def scenario(world: World) -> None:
        await settle(world)
        lone, *others = sorted(world.nodes, key=lambda node: node is leading(world, META_GROUP)[0])
        await others[0].ask(create("ops", "admin", SHOP))
        await asyncio.sleep(1)
        assert await who(lone, None) is None
        batch = lone.engine.batch()
        batch.put(RAFT, keys.distrusted(META_GROUP), bytes(8))
        lone.engine.write(batch)
        await lone.engine.sync()
        await lone.crash()
        set_links(world, lone, *others, cut=True)
        lone.start()
        await asyncio.sleep(OPEN_AFTER_S + 5)
        assert lone.founded is not None
        with pytest.raises(Unavailable, match="cut off"):
            await who(lone, None)

    play(1, scenario)


def test_a_server_cut_off_from_the_meta_leader_learns_of_the_first_key_from_others() -> None:
    """The server can still forward writes to its peers, so it must enforce the key."""

    async def scenario(world: World) -> None:
        await settle(world)
        leader, _ = leading(world, META_GROUP)
        lone, other = (node for node in world.nodes if node is not leader)
        set_links(world, lone, leader, cut=True)
        await other.ask(create("ops", "admin", SHOP))
        await asyncio.sleep(2 * OPEN_AFTER_S)
        assert leading(world, META_GROUP)[0] is leader
        assert await who(lone, None) is None

    play(1, scenario)
