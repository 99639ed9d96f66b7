"""Tests that the users of 0.9.0 keep their rights in its data folder and from its backups."""

import hashlib
from contextlib import asynccontextmanager
from functools import cache

import pytest

from cluster_core.catalog.access.dormant_grants import needs_conversion
from cluster_core.catalog.credentials import generated_role
from cluster_core.cluster import KotobaCluster
from cluster_core.common.config import BackupConfig, ClusterConfig, LimitConfig
from cluster_core.common.scheduling.deadlines import within
from tests.formats.backups import ADMIN_KEY
from tests.formats.dormant import ARCHIVE, DENIALS, WAKING, as_documented, generated_denials, rights
from tests.formats.folder import unpack
from tests.formats.releases import ClockFrom, client_of, cypher, facts_of, restore, until

pytestmark = pytest.mark.slow

FACTS = facts_of(ARCHIVE)

_scrypt_once = cache(hashlib.scrypt)


@pytest.fixture
def recorded(tmp_path, monkeypatch):
    monkeypatch.setattr(hashlib, "scrypt", _scrypt_once)
    return unpack(ARCHIVE, tmp_path)


@asynccontextmanager
async def served(backups, folder=None, *, opts_in=False, later_s=60):
    """Yield a client of a server, once that has stored its accounts as converted."""
    behaviours = ("restricted-writes",) if opts_in else ()
    config = ClusterConfig(
        partition_count=1,
        backup=BackupConfig(targets=(str(backups),)),
        limits=LimitConfig(key_requests_per_s_max=1 << 30, neo4j_behaviours=behaviours),
    )
    clock = ClockFrom(int(float(FACTS[backups.parent.name]["upto"])) + later_s * 1000)
    server = KotobaCluster("node1", config, data_dir=folder, clock=clock)

    async def is_converted():
        return not needs_conversion((await server.node.credentials.read(within(60))).accounts)

    await server.start("node1:1")
    try:
        await server.ready()
        await until(is_converted)
        async with client_of(server, ADMIN_KEY) as http:
            yield http
    finally:
        await server.stop()


async def test_a_folder_opens_with_denials_in_place_of_dormancy(recorded):
    expected = as_documented(FACTS["plain"]["rights"])
    async with served(recorded / "plain/backups", recorded / "plain/node1") as http:
        assert await generated_denials(http) == DENIALS
        assert await rights(http) == expected
        await cypher(http, WAKING)
        assert await rights(http) == expected


@pytest.mark.parametrize(
    "as_of",
    [pytest.param(None, marks=pytest.mark.full), FACTS["plain"]["moment"]],
    ids=["end", "earlier"],
)
async def test_a_restore_has_the_same_denials_also_before_the_last_of_them(recorded, as_of):
    assert FACTS["plain"]["earlier_rights"] != FACTS["plain"]["rights"]
    async with served(backups := recorded / "plain/backups") as http:
        await restore(http, backups, as_of=as_of, with_keys=True)
        assert await rights(http) == as_documented(FACTS["plain"]["rights"])
        assert await generated_denials(http) == DENIALS
        assert [generated_role("token", "hiding")] in await cypher(http, "SHOW ROLES")


@pytest.mark.full
@pytest.mark.parametrize("restores", [False, True])
async def test_users_keep_writing_after_restricted_writes_is_removed(recorded, restores):
    expected, backups = FACTS["opted-in"]["rights"], recorded / "opted-in/backups"
    folder = recorded / ("new" if restores else "opted-in/node1")
    assert expected["ada in neo4j: CREATE (:Visit)"] == []
    async with served(backups, folder, opts_in=True) as http:
        if restores:
            await restore(http, backups, with_keys=True)
        assert await rights(http) == expected
    async with served(backups, folder, later_s=600) as http:
        assert await rights(http) == expected
        assert await generated_denials(http) == []
