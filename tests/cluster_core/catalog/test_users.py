"""Tests of users, roles, limited keys and password checks on one server."""

import asyncio
import threading
from dataclasses import replace

import msgspec
import pytest

from cluster_core.catalog.access import logins, password_hasher
from cluster_core.catalog.access import users as users_module
from cluster_core.catalog.credentials import ActionRule, ApiKey
from cluster_core.common.config import ClusterConfig, KeyConfig
from cluster_core.common.reports.activity import ClientInfo
from cluster_core.common.scheduling.deadlines import within
from cluster_core.common.security.passwords import hash_password
from cluster_core.common.security.principals import PRIVILEGES
from cluster_core.errors import (
    AlreadyExists,
    BackupDamaged,
    InvalidRequest,
    LoginThrottled,
    NotFound,
    Overloaded,
    TooLarge,
)
from cluster_core.jobs.archive.manifests import Manifest, Span, decode_manifest, encode_manifest
from tests.cluster_core.single_node import single_node

PASSWORD = "correct horse"
OPEN = ClusterConfig(partition_count=1, keys=KeyConfig(password_cost=1))
FOUNDED = replace(OPEN, keys=KeyConfig(password_cost=1, first_user=("root", PASSWORD)))


def soon():
    return within(60)


async def create(cluster, name, *roles, **options):
    users = cluster.node.users
    await users.create_user(name, PASSWORD, soon(), **{"must_change_password": False, **options})
    await users.grant_roles(roles, [name], soon())
    return await cluster.log_in(name, PASSWORD)


def held(principal, database):
    return {privilege for privilege in PRIVILEGES if principal.may(privilege, database)}


@pytest.fixture
def hashed(monkeypatch):
    """The passwords that have been hashed."""
    passwords = []

    def recording(password, salt, cost):
        passwords.append(password)
        return hash_password(password, salt, cost)

    monkeypatch.setattr(password_hasher, "hash_password", recording)
    monkeypatch.setattr(logins, "FORGIVE_S", 3_600.0)
    return passwords


async def test_the_first_user_closes_the_cluster_and_administers_it():
    async with single_node(OPEN) as cluster:
        with pytest.raises(InvalidRequest, match="must be active"):
            await create(cluster, "ada", is_suspended=True)
        assert cluster.authenticate_key(None).is_admin
        assert (await create(cluster, "ada")).is_admin
        assert cluster.authenticate_key(None) is None
        assert cluster.identify(None) is None
        assert not (await create(cluster, "bob")).is_admin


async def test_an_administrator_always_remains():
    async with single_node(FOUNDED) as cluster:
        users = cluster.node.users
        for removal in (
            users.drop_user("root", soon()),
            users.alter_user("root", soon(), is_suspended=True),
            users.revoke_roles(["admin"], ["root"], soon()),
            users.create_user("root", PASSWORD, soon(), or_replace=True),
        ):
            with pytest.raises(InvalidRequest, match="without an administrator"):
                await removal
        key = await cluster.create_key("ops", "admin", b"k" * 32)
        await cluster.revoke_key(key.id)
        key = await cluster.create_key("ops", "admin", b"k" * 32)
        await cluster.create_key("shop", "admin", b"s" * 32, databases=["neo4j"])
        await users.drop_user("root", soon())
        with pytest.raises(InvalidRequest, match="last admin key"):
            await cluster.revoke_key(key.id)


async def test_privileges_add_up_over_roles_and_need_access():
    async with single_node(FOUNDED) as cluster:
        users = cluster.node.users
        assert held(await create(cluster, "e", "editor"), "x") == {"access", "read", "write"}
        assert held(await create(cluster, "a", "architect"), "x") == set(PRIVILEGES)
        await users.create_role("clerk", soon())
        await cluster.execute_cypher("GRANT ALL ON GRAPHS Shop, other TO clerk")
        ada = await create(cluster, "ada", "clerk", home="SHOP")
        assert held(ada, "shop") == {"access", "read", "write"}
        assert held(ada, "other") == held(ada, "neo4j") == set()
        await users.rename_role("clerk", "seller", soon())
        reads = [ActionRule("shop", False, "match", of) for of in ("nodes", "edges")]
        assert await users.change_rules(reads, ["seller"], soon(), revokes=True)
        assert not await users.change_rules(reads, ["seller"], soon(), revokes=True)
        assert held(cluster.renew_login(ada), "shop") == {"access"}
        await users.drop_role("seller", soon())
        assert cluster.renew_login(ada).roles == ("PUBLIC",)


async def test_invalid_commands_are_refused(monkeypatch):
    monkeypatch.setattr(users_module, "USERS_MAX", 1)
    async with single_node(FOUNDED) as cluster:
        users = cluster.node.users
        for error, command in (
            (AlreadyExists, users.create_user("root", PASSWORD, soon())),
            (TooLarge, users.create_user("ada", PASSWORD, soon())),
            (InvalidRequest, users.create_user("a:b", PASSWORD, soon())),
            (InvalidRequest, users.create_user("ada", "short", soon())),
            (NotFound, users.drop_user("ada", soon())),
            (NotFound, users.grant_roles(["missing"], ["root"], soon())),
            (InvalidRequest, users.drop_role("reader", soon())),
            (
                InvalidRequest,
                users.change_rules([ActionRule("*", True, "write")], ["admin"], soon()),
            ),
        ):
            with pytest.raises(error):
                await command
        assert not await users.create_user("root", PASSWORD, soon(), if_not_exists=True)


async def test_a_password_change_ends_other_sessions_and_grants_privileges():
    async with single_node(FOUNDED) as cluster:
        ada = await create(cluster, "ada", "admin", must_change_password=True)
        assert (ada.is_admin, held(ada, "neo4j")) == (False, set())
        client, users = ClientInfo(principal=ada), cluster.node.users
        with pytest.raises(InvalidRequest, match="old password is wrong"):
            await users.change_password(client, "not the password", "a new password", soon())
        await users.change_password(client, PASSWORD, "a new password", soon())
        assert cluster.renew_login(client.principal).is_admin
        assert cluster.renew_login(ada) is None
        assert await cluster.log_in("ada", PASSWORD) is None


async def test_a_limited_key_is_invisible_to_code_that_knows_only_roles():
    class OlderTable(msgspec.Struct, array_like=True):
        version: int
        keys: tuple[ApiKey, ...]

    async with single_node(FOUNDED) as cluster:
        key = await cluster.create_key("shop", "admin", b"s" * 32, databases=["Shop"])
        principal = cluster.authenticate_key(b"s" * 32)
        assert (held(principal, "shop"), held(principal, "neo4j")) == (set(PRIVILEGES), set())
        assert not principal.is_admin
        assert await cluster.key_databases() == {key.id: ("shop",)}
        assert cluster.identify(b"s" * 32) is None
        stored = msgspec.msgpack.encode(cluster.node.credentials._table)
        assert msgspec.msgpack.decode(stored, type=OlderTable).keys == ()
        await cluster.revoke_key(key.id)
        assert cluster.authenticate_key(b"s" * 32) is None


async def test_a_manifest_protects_its_accounts_by_a_hash():
    async with single_node(FOUNDED) as cluster:
        accounts = (await cluster.node.credentials.read(soon())).accounts
    plain = Manifest(
        span=Span("past", None, 1 << 20), partition_count=1, pages=(), sums=(0,), rows=0
    )
    encoded = encode_manifest(msgspec.structs.replace(plain, accounts=accounts))
    assert decode_manifest(encoded).accounts == accounts
    with pytest.raises(BackupDamaged):
        decode_manifest(encoded.replace(b'"root"', b'"toor"'))


async def test_each_distinct_attempt_costs_one_hash_whether_or_not_the_user_exists(hashed):
    async with single_node(FOUNDED) as cluster:
        hashed.clear()
        for name, password in (("root", PASSWORD), ("root", "wrong"), ("nobody", "unknown")):
            found = await asyncio.gather(*(cluster.log_in(name, password) for _ in range(50)))
            assert {login is not None for login in found} == {password == PASSWORD}
        assert hashed == [PASSWORD, "wrong", "unknown"]


async def test_guessing_is_throttled_for_its_address_only(hashed, monkeypatch):
    async with single_node(FOUNDED) as cluster:
        assert await cluster.log_in("root", PASSWORD, host="192.0.2.1")
        for guess in range(logins.FAILURES_PER_NAME):
            assert await cluster.log_in("root", str(guess), host=f"2001:db8::{guess}") is None
        for password in ("another guess", PASSWORD):  # the cache must not answer a guess
            with pytest.raises(LoginThrottled):
                await cluster.log_in("root", password, host="2001:db8::ff")
        assert await cluster.log_in("root", PASSWORD, host="192.0.2.1")
        loop = asyncio.get_running_loop()
        buckets = cluster.node.users.logins._by_name._full_at
        buckets.update(dict.fromkeys(buckets, loop.time()))
        assert await cluster.log_in("root", PASSWORD, host="2001:db8::ff")


async def test_a_flood_of_wrong_logins_blocks_neither_the_loop_nor_other_addresses(monkeypatch):
    """The first hash stalls until the server has done other work, so it cannot be on the loop."""
    release, calls = threading.Event(), []

    def stalling(password, salt, cost):
        calls.append((password, threading.get_ident()))
        assert release.wait(60)
        return hash_password(password, salt, cost)

    async with single_node(FOUNDED) as cluster:
        monkeypatch.setattr(password_hasher, "hash_password", stalling)
        flood = [cluster.log_in(f"user{n}", "wrong", host="192.0.2.1") for n in range(50)]
        attempts = asyncio.gather(*flood, return_exceptions=True)
        legitimate = asyncio.create_task(cluster.log_in("root", PASSWORD, host="192.0.2.2"))
        await cluster.create_key("ops", "admin", b"k" * 32)
        release.set()
        assert (await legitimate).is_admin
        outcomes = await attempts
    assert outcomes.count(None) == password_hasher.QUEUED_PER_SOURCE_MAX
    assert {type(outcome) for outcome in outcomes} == {type(None), Overloaded}
    assert [password for password, _ in calls].index(PASSWORD) == 1
    assert threading.get_ident() not in {thread for _, thread in calls}


async def test_retries_of_the_right_password_under_overload_are_not_throttled(monkeypatch):
    async with single_node(FOUNDED) as cluster:
        with monkeypatch.context() as patch:
            patch.setattr(password_hasher, "QUEUED_MAX", 0)
            for _ in range(2 * logins.FAILURES_PER_SOURCE):
                with pytest.raises(Overloaded):
                    await cluster.log_in("root", PASSWORD)
        assert await cluster.log_in("root", PASSWORD)


async def test_overload_does_not_let_the_cache_answer_guesses(monkeypatch):
    monkeypatch.setattr(logins, "FORGIVE_S", 3_600)
    async with single_node(FOUNDED) as cluster:
        assert await cluster.log_in("root", PASSWORD)
        monkeypatch.setattr(password_hasher, "QUEUED_MAX", 0)
        for guess in range(logins.FAILURES_PER_NAME):
            with pytest.raises(Overloaded):
                await cluster.log_in("root", str(guess))
        for password in ("0", "another guess", PASSWORD):
            with pytest.raises(LoginThrottled):
                await cluster.log_in("root", password)
