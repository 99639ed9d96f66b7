"""Tests of ``SHOW SETTINGS``, ``dbms.checkConfigValue`` and the roles in ``SHOW PROCEDURES``."""

from functools import partial
from hashlib import sha256

import pytest

from cluster_core.cluster import KotobaCluster
from cluster_core.common.reports.activity import ClientInfo
from kotoba_server.settings import NodeSettings
from kotoba_server.settings.listing import listed_settings
from tests.cluster_core.cypher.town import rows_of

SECRET = "a secret of the cluster"


@pytest.fixture
async def node():
    settings = NodeSettings(partition_count=1, cluster_secret=SECRET)
    node = KotobaCluster(
        "node1", settings.cluster_config(), settings=partial(listed_settings, settings)
    )
    await node.start("node1:1")
    try:
        await node.ready()
        yield node
    finally:
        await node.stop()


async def test_an_admin_sees_all_settings_but_the_secrets(node):
    columns = "value, defaultValue, isExplicitlySet, validValues"
    assert await rows_of(node, f"SHOW SETTINGS 'partition_count', 'no_tls' YIELD {columns}") == [
        ["false", "false", False, "true or false"],
        ["1", "64", True, "an integer, at least 1, at most 1024"],
    ]
    assert await rows_of(node, f"SHOW SETTINGS 'lock_waits' YIELD {columns}") == [
        ["hold", "hold", False, "yield or hold"]
    ]
    rows = await rows_of(node, "SHOW SETTINGS YIELD *")
    assert SECRET not in repr(rows)
    hidden = NodeSettings.model_fields.keys() - {row[0] for row in rows}
    assert hidden == {"cluster_secret", "accepted_secret", "admin_key", "auth", "oidc_proxy"}
    assert (
        await node.execute_cypher("SHOW SETTINGS", client=ClientInfo(is_admin=False))
    ).rows == []


async def test_the_procedure_lists_the_same_settings_by_a_part_of_their_name(node):
    listed = await rows_of(node, "CALL dbms.listConfig() YIELD name, value, defaultValue")
    assert listed == await rows_of(node, "SHOW SETTINGS YIELD name, value, defaultValue")
    found = await rows_of(node, "CALL dbms.listConfig('TITION_COUNT') YIELD name, value")
    assert found == [["partition_count", "1"]]


async def test_a_value_is_checked_as_at_startup(node):
    check = partial(rows_of, node, "CALL dbms.checkConfigValue")
    assert await check(setting="tick_ms", value="50") == [[True, "requires restart"]]
    for setting, value in (("tick_ms", "1"), ("address", "x"), ("cluster_secret", SECRET)):
        ((is_valid, _),) = await check(setting=setting, value=value)
        assert not is_valid, setting


async def test_the_role_of_a_key_decides_which_procedures_are_executable(node):
    modes = "YIELD mode, admin RETURN collect(DISTINCT [mode, admin])"
    read, write = [["DBMS", False], ["READ", False]], [["WRITE", False]]
    every = sorted([*read, *write, ["DBMS", True], ["SCHEMA", False]])
    allowed = {"admin": every, "writer": read + write, "reader": read}
    for role, expected in allowed.items():
        key = await node.create_key(f"a_{role}", role, sha256(role.encode()).digest())
        run = partial(node.execute_cypher, client=ClientInfo(key.name, key.id, role == "admin"))
        own = (await run(f"SHOW PROCEDURES EXECUTABLE {modes}")).rows
        assert own == await rows_of(node, f"SHOW PROCEDURES EXECUTABLE BY {key.name} {modes}")
        assert sorted(own[0][0]) == expected
        assert (await run("CALL dbms.showCurrentUser()")).rows == [[key.name, [role], []]]
