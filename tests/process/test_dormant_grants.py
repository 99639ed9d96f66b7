"""Tests that no dormant grant of 0.9.0 wakes in a rolling upgrade, on a standby or in a backup."""

import json

import pytest

from cluster_core.catalog.credentials import generated_role
from cluster_core.common.versioning.versions import V0_10_GRANTS_COUNT
from kotoba_server.daemon.dev_cluster import LocalCluster
from tests.formats.backups import ADMIN_KEY
from tests.formats.dormant import (
    DENIALS,
    RELEASE,
    WAKING,
    as_documented,
    deny_later,
    fill,
    generated_denials,
    rights,
)
from tests.formats.releases import (
    PATIENCE_S,
    RELEASES,
    back_up,
    client_of,
    cypher,
    restore,
    send,
    until,
)
from tests.previous_release import start_from
from tests.process.test_mixed_releases import source_of

pytestmark = [pytest.mark.process, pytest.mark.slow, pytest.mark.full, pytest.mark.timeout(600)]


@pytest.fixture
def release(tmp_path):
    return source_of(RELEASES[RELEASE], tmp_path / "source")


def cluster_in(folder, size=1, **options):
    options |= {"partition_count": 1, "backup_targets": folder.parent}
    variables = {"KOTOBA_ADMIN_KEY": ADMIN_KEY}
    return LocalCluster(size, folder=folder, options=options, variables=variables)


def client(cluster, server="node1"):
    return client_of(cluster.nodes[server].url, ADMIN_KEY)


async def filled(cluster):
    """Create the accounts, and return the users' rights."""
    cluster.wait_ready(PATIENCE_S)
    async with client(cluster) as http:
        await fill(http)
        await deny_later(http)
        return await rights(http)


async def await_field(http, path, holds):
    async def is_so():
        response = await http.get(path)
        return response.is_success and holds(response.json())

    await until(is_so)


async def test_a_rolling_upgrade_and_a_rollback_activate_nothing(release, tmp_path):
    cluster = cluster_in(tmp_path / "mixed", 3)
    previous, current = start_from(release, cluster)

    async def restart(server, commands):
        cluster.stop(server)
        cluster.nodes[server].command = commands[server]
        cluster.start(server)
        cluster.wait_ready(PATIENCE_S)
        async with client(cluster, server) as http:
            await await_field(http, "/readyz/caught-up", lambda _: True)

    async def require(server, expected, denials):
        async with client(cluster, server) as http:
            assert (await rights(http), await generated_denials(http)) == (expected, denials)

    with cluster:
        released = await filled(cluster)
        upgraded = as_documented(released)
        for server in ("node1", "node2"):
            await restart(server, current)
        async with client(cluster) as http:
            await cypher(http, "CREATE ROLE written_while_mixed")
        await require("node1", upgraded, [])
        await require("node3", released, [])

        await restart("node1", previous)
        await require("node1", released, [])
        async with client(cluster, "node2") as http:
            await cypher(http, WAKING)
        await require("node3", released, [denial for denial in DENIALS if "-ada-" in denial])

        for server in ("node1", "node3"):
            await restart(server, current)
        async with client(cluster) as http:
            await await_field(
                http,
                "/v1/status",
                lambda it: it["upgrade"]["cluster_version"] >= V0_10_GRANTS_COUNT,
            )
        await require("node1", upgraded, DENIALS)
        await require("node3", upgraded, DENIALS)


async def test_a_new_standby_converts_and_the_release_restores_its_backup(release, tmp_path):
    (key := tmp_path / "key").write_text(ADMIN_KEY)
    (target := tmp_path / "backups").mkdir()
    primary, restored = cluster_in(tmp_path / "primary"), cluster_in(tmp_path / "restored")
    source = primary.urls[0]
    standby = cluster_in(tmp_path / "standby", primary_addresses=source, primary_key_file=key)
    for cluster in (primary, restored):
        start_from(release, cluster)

    with primary, standby:
        upgraded = as_documented(await filled(primary))
        standby.wait_ready(PATIENCE_S)
        async with client(standby) as http:
            await send(http, "POST", "/v1/follow", {"source": source})
            await await_field(http, "/v1/follow", lambda it: it["state"] == "following")
            assert await generated_denials(http) == DENIALS
            await send(http, "POST", "/v1/follow/promote")
            await await_field(http, "/v1/follow", lambda it: it["state"] == "open")
            assert await rights(http) == upgraded
            await cypher(http, WAKING)
            assert await rights(http) == upgraded
            await back_up(http, target)
            await cypher(http, f"DROP ROLE `{generated_role('user', 'ada')}`")
            assert (await rights(http))["ada in neo4j: CREATE (:Visit)"] == []

    (manifest,) = target.glob("*/*/backup.json")
    assert "converted_sha256" in json.loads(manifest.read_bytes())
    with restored:
        restored.wait_ready(PATIENCE_S)
        async with client(restored) as http:
            await restore(http, target, with_keys=True)
            assert (await rights(http), await generated_denials(http)) == (upgraded, DENIALS)
