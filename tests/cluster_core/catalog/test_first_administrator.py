"""Tests that an open cluster adopts configured credentials, and that no other one does."""

from dataclasses import replace
from functools import partial
from hashlib import sha256

import pytest

from cluster_core.catalog.access.first_administrator import _ADOPT, _Offer
from cluster_core.cluster import KotobaCluster
from cluster_core.common.ports import Protocols
from cluster_core.common.versioning.versions import FLOOR
from cluster_core.errors import AlreadyExists, Refused, Unavailable
from cluster_core.storage import MemoryDisk, MemoryEngine
from tests.cluster_core.catalog.test_stay_open import started, state_of, staying
from tests.cluster_core.catalog.test_users import OPEN, PASSWORD, create, soon
from tests.cluster_core.single_node import single_node

KEY = sha256(b"a key").digest()
USER = ("root", PASSWORD)


def given(config=OPEN, **keys):
    storage = replace(config.storage, reserve_bytes=0)
    return replace(config, keys=replace(config.keys, **keys), storage=storage)


async def start(config, *, newest=None, **store):
    """Start a server that supports cluster versions up to ``newest``."""
    cluster = KotobaCluster("node1", config, **store)
    if newest is not None:
        cluster.lifecycle.protocols = Protocols(FLOOR, newest)
    await cluster.start("node1:1")
    return cluster


async def test_an_open_cluster_adopts_both_and_serves_nobody_meanwhile():
    store = partial(MemoryEngine, MemoryDisk())
    cluster = await start(staying(), open_engine=store)
    await cluster.ready()
    await cluster.execute_cypher("CREATE ROLE staff")
    await create(cluster, "inert")
    await cluster.stop()

    cluster = await start(given(staying(), admin=KEY, first_user=USER), open_engine=store)
    try:
        assert cluster.node.credentials.principals(may_be_old=True).is_open
        assert cluster.authenticate_key(None, may_be_old=True) is None
        assert cluster.identify(None, may_be_old=True) is None
        with pytest.raises(Unavailable, match="adopt"):
            cluster.authenticate_key(KEY, may_be_old=True)
        await cluster.ready()
        assert await state_of(cluster) == ("closed", ["root"])
        assert cluster.authenticate_key(KEY).is_admin
        assert (await cluster.log_in(*USER, host="")).is_admin
        assert "staff" in cluster.node.credentials.principals().roles
    finally:
        await cluster.stop()


async def test_the_leader_refuses_an_offer_that_comes_second():
    async with single_node(OPEN) as cluster:
        await create(cluster, "ada")
        with pytest.raises(AlreadyExists):
            await cluster.node.meta.ask(_ADOPT, _Offer(KEY, None), soon())
        assert cluster.authenticate_key(KEY) is None


@pytest.mark.slow
@pytest.mark.full
async def test_adopted_credentials_stay_whatever_the_settings_say(tmp_path, caplog):
    for config in (OPEN, given(first_user=USER), OPEN, given(first_user=("eve", PASSWORD))):
        async with started(config, tmp_path) as cluster:
            state = await state_of(cluster)
    assert state == ("closed", ["root"])
    assert "KOTOBA_AUTH is ignored" in caplog.text


@pytest.mark.slow
@pytest.mark.full
async def test_an_opened_folder_does_not_store_the_key_of_its_owner(tmp_path):
    for config in (OPEN, given(admin=KEY, admin_is_owner=True), OPEN):
        async with started(config, tmp_path) as cluster:
            state = await state_of(cluster)
    assert state == ("open", [])


@pytest.mark.slow
@pytest.mark.full
@pytest.mark.parametrize("has_user", [False, True])
async def test_a_folder_of_the_previous_format_is_refused_only_while_open(tmp_path, has_user):
    cluster = await start(given(), newest=FLOOR, data_dir=tmp_path)
    await cluster.ready()
    if has_user:
        await create(cluster, "ada")
    await cluster.stop()
    if has_user:
        async with started(given(admin=KEY), tmp_path) as cluster:
            assert await state_of(cluster) == ("closed", ["ada"])
            assert cluster.authenticate_key(KEY) is None
    else:
        with pytest.raises(Refused, match="To stay open, start without the admin key"):
            await start(given(admin=KEY), data_dir=tmp_path)


@pytest.mark.slow
@pytest.mark.full
async def test_a_damaged_folder_of_the_previous_format_is_not_called_open(tmp_path):
    cluster = await start(given(), newest=FLOOR, data_dir=tmp_path)
    await cluster.ready()
    await create(cluster, "ada")
    await cluster.stop()
    (tmp_path / "CURRENT").write_text("garbage")
    with pytest.raises(Refused, match="cannot be read to see whether it is still open"):
        await start(given(admin=KEY), data_dir=tmp_path)
