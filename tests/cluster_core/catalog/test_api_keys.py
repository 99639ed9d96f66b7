"""Tests of API key authentication and lockout protection on one server."""

from dataclasses import replace
from functools import partial
from hashlib import sha256

import pytest

from cluster_core.catalog.access.api_keys import ANONYMOUS
from cluster_core.cluster import KotobaCluster
from cluster_core.common.config import ClusterConfig, KeyConfig
from cluster_core.common.hlc import first_of_ms
from cluster_core.errors import AlreadyExists, InvalidRequest, NotFound, Unavailable
from cluster_core.storage import MemoryDisk, MemoryEngine
from tests.cluster_core.single_node import single_node

OPEN = ClusterConfig(partition_count=1)
FOUNDER = sha256(b"founder").digest()
SHUT = replace(OPEN, keys=KeyConfig(admin=FOUNDER))
SHOP = sha256(b"shop").digest()


async def test_a_cluster_is_open_until_its_first_key_which_must_be_an_admin_key() -> None:
    async with single_node(OPEN) as node:
        assert node.identify(None) is ANONYMOUS
        assert node.identify(SHOP) is ANONYMOUS
        with pytest.raises(InvalidRequest, match="must be admin"):
            await node.create_key("shop", "writer", SHOP)
        with pytest.raises(InvalidRequest, match="not expire"):
            await node.create_key("shop", "admin", SHOP, expires_at=node.now() + (1 << 40))
        assert node.identify(None) is ANONYMOUS
        made = await node.create_key("shop", "admin", SHOP)
        assert node.identify(SHOP) == made
        assert node.identify(None) is None


async def test_a_cluster_bootstrapped_with_a_key_accepts_no_other() -> None:
    async with single_node(SHUT) as node:
        assert node.identify(None) is None
        assert node.identify(SHOP) is None
        founder = node.identify(FOUNDER)
        assert founder is not None
        assert (founder.name, founder.role, founder.id) == ("admin", "admin", FOUNDER[:8].hex())


async def test_the_bootstrap_key_is_required_before_the_cluster_forms() -> None:
    node = KotobaCluster("node1", SHUT)
    assert node.identify(None) is None
    assert node.identify(FOUNDER) is not None
    with pytest.raises(Unavailable):
        node.identify(SHOP)
    assert KotobaCluster("node1", OPEN).identify(None) is ANONYMOUS


async def test_a_hash_with_only_a_matching_prefix_is_another_key() -> None:
    async with single_node(SHUT) as node:
        assert node.identify(FOUNDER[:8] + bytes(24)) is None


async def test_the_last_non_expiring_admin_key_cannot_be_revoked() -> None:
    async with single_node(SHUT) as node:
        founder = node.identify(FOUNDER)
        assert founder is not None
        await node.create_key("ops", "admin", SHOP, expires_at=node.now() + (1 << 40))
        with pytest.raises(InvalidRequest, match="last admin key"):
            await node.revoke_key(founder.id)
        lasting = await node.create_key("ops", "admin", sha256(b"lasting").digest())
        await node.revoke_key(founder.id)
        assert node.identify(FOUNDER) is None
        with pytest.raises(InvalidRequest, match="last admin key"):
            await node.revoke_key(lasting.id)
        with pytest.raises(NotFound):
            await node.revoke_key(founder.id)
        assert [key.name for key in await node.keys()] == ["ops", "ops"]


async def test_a_key_expires() -> None:
    async with single_node(SHUT) as node:
        with pytest.raises(InvalidRequest, match="is in the past"):
            await node.create_key("shop", "reader", SHOP, expires_at=first_of_ms(1))
        soon = node.now() + first_of_ms(30_000)
        made = await node.create_key("shop", "reader", SHOP, expires_at=soon)
        assert node.identify(SHOP) == made
        assert node.founded is not None
        node.founded.clock.merge(soon)
        assert node.identify(SHOP) is None


async def test_keys_may_share_a_name_but_a_key_has_one_name() -> None:
    async with single_node(SHUT) as node:
        await node.create_key("shop", "reader", SHOP)
        await node.create_key("shop", "reader", sha256(b"its next one").digest())
        with pytest.raises(AlreadyExists):
            await node.create_key("other", "reader", SHOP)
        with pytest.raises(InvalidRequest, match="name"):
            await node.create_key("two words", "reader", sha256(b"more").digest())


@pytest.mark.slow
async def test_an_existing_cluster_keeps_its_keys_despite_server_settings(
    caplog: pytest.LogCaptureFixture,
) -> None:
    for founded_with, given_now, said in (
        (FOUNDER, SHOP, "other credentials"),
        (b"", b"", ""),
        (FOUNDER, FOUNDER, ""),
        (FOUNDER, b"", ""),
    ):
        disk = MemoryDisk()
        for admin in (founded_with, given_now):
            caplog.clear()
            config = replace(OPEN, keys=KeyConfig(admin=admin))
            node = KotobaCluster("node1", config, open_engine=partial(MemoryEngine, disk))
            await node.start("node1:1")
            await node.ready()
            assert (node.identify(None) is ANONYMOUS) == (not founded_with)
            assert (node.identify(FOUNDER) is not None) or not founded_with
            await node.stop()
        assert said in caplog.text
        assert bool(said) == ("ignored" in caplog.text)
