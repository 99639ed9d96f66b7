"""Tests of ``stay_open``: users leave an open cluster open, and nothing opens a closed one."""

from contextlib import asynccontextmanager
from dataclasses import replace

import pytest

from cluster_core.cluster import KotobaCluster
from cluster_core.errors import AlreadyExists, InvalidRequest
from tests.cluster_core.catalog.test_users import FOUNDED, OPEN, PASSWORD, create, soon
from tests.cluster_core.single_node import single_node


def staying(config=OPEN):
    return replace(config, keys=replace(config.keys, stay_open=True))


@asynccontextmanager
async def started(config, folder):
    config = replace(config, storage=replace(config.storage, reserve_bytes=0))
    cluster = KotobaCluster("node1", config, data_dir=folder)
    await cluster.start("node1:1")
    try:
        await cluster.ready()
        yield cluster
    finally:
        await cluster.stop()


async def state_of(cluster):
    names = [user.name for user in await cluster.node.users.users(soon())]
    return "open" if cluster.authenticate_key(None, may_be_old=True) else "closed", names


async def test_users_are_administered_but_are_no_credentials():
    async with single_node(staying()) as cluster:
        await cluster.execute_cypher("CREATE ROLE staff")
        assert await create(cluster, "ada", "staff") is None
        with pytest.raises(AlreadyExists):
            await create(cluster, "ada")
        await cluster.execute_cypher("GRANT IMPERSONATE (ada) ON DBMS TO admin")
        await cluster.execute_cypher("RENAME ROLE staff TO crew")
        shown = await cluster.execute_cypher("SHOW USERS YIELD user, roles")
        assert shown.rows == [["ada", ["crew", "PUBLIC"]]]
        assert await state_of(cluster) == ("open", ["ada"])
        assert (await cluster.node.credentials.read(soon())).is_open  # as a standby reads them
        await cluster.execute_cypher("DROP USER ada")
        assert await state_of(cluster) == ("open", [])


async def test_the_first_key_closes_the_cluster_and_discards_those_users():
    async with single_node(staying()) as cluster:
        await create(cluster, "ada", "admin")
        key = await cluster.create_key("ops", "admin", b"k" * 32)
        assert await state_of(cluster) == ("closed", [])
        assert await cluster.log_in("ada", PASSWORD) is None
        with pytest.raises(InvalidRequest, match="last admin key"):
            await cluster.revoke_key(key.id)


async def test_a_namesake_inherits_nothing_from_a_discarded_user():
    async with single_node(staying()) as cluster:
        await create(cluster, "ada", "editor")
        await cluster.execute_cypher("CREATE ROLE proxy")
        await cluster.execute_cypher("GRANT IMPERSONATE (ada) ON DBMS TO proxy")
        await cluster.create_key("ops", "admin", b"k" * 32)
        assert not (await create(cluster, "ada")).may("read", "neo4j")
        assert cluster.impersonated(await create(cluster, "service", "proxy"), "ada") is None
        assert (await cluster.execute_cypher("SHOW ROLE proxy PRIVILEGES")).rows == []


async def test_a_cluster_that_is_founded_with_a_user_ignores_the_setting():
    async with single_node(staying(FOUNDED)) as cluster:
        assert (await create(cluster, "ada")).name == "ada"
        with pytest.raises(InvalidRequest, match="without an administrator"):
            await cluster.node.users.drop_user("root", soon())
        assert await state_of(cluster) == ("closed", ["ada", "root"])
        assert not cluster.is_closed_by_user()


@pytest.mark.slow
async def test_no_restart_changes_who_may_connect(tmp_path):
    async with started(staying(), tmp_path) as cluster:
        await create(cluster, "ada", "admin")
    async with started(staying(), tmp_path) as cluster:
        assert await state_of(cluster) == ("open", ["ada"])
    async with started(OPEN, tmp_path) as cluster:
        assert await state_of(cluster) == ("open", [])
        await cluster.node.users.create_user("root", PASSWORD, soon())
    async with started(staying(), tmp_path) as cluster:
        assert await state_of(cluster) == ("closed", ["root"])
        assert cluster.is_closed_by_user()
