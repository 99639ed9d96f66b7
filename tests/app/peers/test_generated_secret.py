"""Tests when a cluster of one server generates its secret, and when it refuses the public key."""

import asyncio
from contextlib import asynccontextmanager
from functools import partial

import pytest

from cluster_core.catalog.servers import generated_secret
from cluster_core.cluster import KotobaCluster
from cluster_core.server.local_ports import NoTransport
from cluster_core.storage import MemoryDisk, MemoryEngine
from kotoba_server.peers.keyring import SECRET_FILE, PeerKeyring
from tests.app.peers.nodes import SECRET, until
from tests.cluster_core.catalog.test_first_administrator import KEY, given
from tests.cluster_core.catalog.test_users import create


@asynccontextmanager
async def serving(keyring, config, **store):
    transport = NoTransport()
    transport.keyring = keyring
    cluster = KotobaCluster("node1", config, transport=transport, **store)
    await cluster.start("node1:1")
    try:
        await cluster.ready()
        yield cluster
    finally:
        await cluster.stop()


def is_holder(cluster):
    state = cluster.node.generated_secret.refresh()
    return state is not None and bool(state.holders)


async def test_the_first_user_seals_a_cluster():
    async with serving(keyring := PeerKeyring(), given()) as cluster:
        await until(lambda: is_holder(cluster))
        assert not keyring.is_sealed
        await create(cluster, "ada")
        await until(lambda: keyring.is_sealed)


@pytest.mark.parametrize("secret", ["", SECRET])
async def test_an_idle_server_does_not_poll(secret, monkeypatch):
    monkeypatch.setattr(generated_secret, "RETRY_S", 0.001)
    async with serving(PeerKeyring(secret), given()) as cluster:
        await until(lambda: bool(secret) or is_holder(cluster))
        looks, refresh = [], cluster.node.generated_secret.refresh
        cluster.node.generated_secret.refresh = lambda: looks.append(1) or refresh()
        await asyncio.sleep(0.1)
        assert len(looks) <= 2


async def test_the_key_of_a_folders_owner_does_not_seal_an_open_cluster():
    store = partial(MemoryEngine, MemoryDisk())
    async with serving(PeerKeyring(), given(), open_engine=store) as cluster:
        await until(lambda: is_holder(cluster))
    opened = given(admin=KEY, admin_is_owner=True)
    async with serving(keyring := PeerKeyring(SECRET), opened, open_engine=store) as cluster:
        await cluster.execute_cypher("CREATE ROLE staff")
        await asyncio.sleep(0.3)
        assert not keyring.is_sealed


@pytest.mark.slow
@pytest.mark.full
async def test_a_new_cluster_is_sealed_with_a_secret_that_its_folder_already_has(tmp_path):
    (tmp_path / SECRET_FILE).write_text(SECRET)
    async with serving(keyring := PeerKeyring(), given(admin=KEY), data_dir=tmp_path):
        await until(lambda: keyring.is_sealed, within=10)
    assert (tmp_path / SECRET_FILE).read_text() == SECRET
