"""A restore opens no secured data, and gives back no right that was revoked later."""

from dataclasses import replace
from functools import partial

import msgspec
import pytest

from cluster_core.catalog.access.denials import Denial
from cluster_core.catalog.credentials import Accounts, ActionRule, generated_role
from cluster_core.errors import InvalidRequest
from cluster_core.jobs.ingest import planning
from cluster_core.jobs.ingest.driver import IngestDriver
from cluster_core.jobs.ingest.notes import of_denials
from tests.simulation.harness.world import play
from tests.simulation.schedules import restored_access, users
from tests.simulation.schedules.database_backups import Site
from tests.simulation.schedules.definitions import moment
from tests.simulation.schedules.restored_access import (
    OPEN,
    changed_between_backups,
    follow,
    principal,
    recovered,
    run,
    secured,
)

pytestmark = [pytest.mark.simulation, pytest.mark.slow]

ACCOUNTS = ("SHOW USERS YIELD user, roles", "SHOW ROLES", "SHOW PRIVILEGES AS COMMANDS")


def alone(scenario):
    play(0, scenario, config=OPEN, nodes=1)


def is_open(world):
    return world.nodes[0].founded.credentials.principals().is_open


async def listings(site):
    return [sorted(map(repr, await site.execute("system", text))) for text in ACCOUNTS]


def test_the_credentials_arrive_no_later_than_the_data_opens():
    alone(restored_access.restore_into_an_open_cluster)


def test_a_revoked_role_stays_revoked_and_leaves_its_denials():
    alone(restored_access.restore_before_revocations)


@pytest.mark.full
@pytest.mark.parametrize("full", [False, True])
def test_only_the_grants_that_a_drop_has_removed_return_with_their_database(full):
    alone(partial(restored_access.restore_before_a_drop, full=full))


@pytest.mark.full
def test_the_notes_bring_back_the_rights_of_the_restored_moment():
    async def scenario(world):
        site = await secured(
            world,
            "GRANT EXECUTE PROCEDURE * ON DBMS TO PUBLIC",
            "CREATE ROLE clerk AS COPY OF editor",
            "DENY READ {salary} ON GRAPH shop TO clerk",
            "GRANT IMPERSONATE (root) ON DBMS TO clerk",
            ada=("admin",),
            bob=("clerk",),
        )
        expected = await listings(site)
        before = await changed_between_backups(
            site,
            "REVOKE ROLE admin FROM ada",
            "RENAME ROLE clerk TO cashier",
            "REVOKE EXECUTE PROCEDURE * ON DBMS FROM PUBLIC",
            "REVOKE WRITE ON GRAPH * FROM editor",
            "CREATE ROLE intern",
            "DENY DELETE ON GRAPH shop TO intern",
            "GRANT ROLE intern TO bob",
        )
        site, notes = await recovered(site, as_of=before)
        bob = await principal(site, "bob")
        assert bob.may("write", "neo4j")
        assert not bob.write_policy_on("shop").allows("delete", "nodes", ())
        assert not bob.may_call("execute_procedure", "db.ping")
        await follow(site, notes)
        assert await listings(site) == expected

    alone(scenario)


@pytest.mark.full
def test_a_limited_key_returns_with_its_dropped_database_unless_it_was_revoked():
    async def scenario(world):
        site, node = await secured(world), world.nodes[0]
        scopes = {"one": ["shop"], "both": ["neo4j", "shop"], "revoked": ["neo4j", "shop"]}
        for name, databases in scopes.items():
            arguments = name, "reader", name[0].encode() * 32
            key = await node.ask(lambda it: it.create_key(*arguments, databases=databases))  # noqa: B023
        await site.back_up()
        before = await moment(site)
        await site.back_up()
        await run(site, "DROP DATABASE shop")
        await node.ask(lambda it: it.revoke_key(key.id))
        await site.back_up()
        await recovered(site, as_of=before)
        found = (node.cluster.authenticate_key(name[0].encode() * 32) for name in scopes)
        assert [it and it.may("read", "shop") for it in found] == [True, True, None]

    alone(scenario)


@pytest.mark.full
def test_data_that_was_secured_only_later_gets_the_later_administrator():
    async def scenario(world):
        site = await Site(world).start()
        await site.back_up()
        before = await moment(site)
        await site.back_up()
        await users.create(world.nodes[0], "root")
        await site.back_up()
        site, _ = await recovered(site, as_of=before)
        assert (await principal(site, "root")).is_admin

    alone(scenario)


@pytest.mark.full
def test_an_open_cluster_refuses_one_secured_database_and_its_roles_yield():
    async def scenario(world):
        site = await secured(world, "CREATE ROLE clerk", ada=("clerk",))
        await site.back_up()
        site = await site.lose_everything()
        with pytest.raises(InvalidRequest, match="--without-keys"):
            await site.restore("shop")
        with pytest.raises(InvalidRequest, match="contradicts"):
            await site.restore(with_keys=True, without_keys=True)
        await run(site, "CREATE ROLE clerk AS COPY OF editor")
        await site.restore()
        await site.restored()
        assert not (await principal(site, "ada")).may("access", "shop")

    alone(scenario)


@pytest.mark.full
def test_a_secured_cluster_says_that_it_leaves_out_the_users():
    async def scenario(world):
        site = await secured(world)
        await site.back_up()
        site = await site.lose_everything()
        await users.create(world.nodes[0], "boss")
        await site.restore(forget_keys=True)
        (note,) = (await site.restored()).notes
        assert "--with-keys" in note.message

    alone(scenario)


@pytest.mark.parametrize(
    ("kind", "memberships", "count"), [("user", [], 0), ("user", ["ada"], 2), ("token", [], 1)]
)
def test_no_note_recreates_the_generated_role_of_an_absent_user(kind, memberships, count):
    role = generated_role(kind, "ada")
    denial = Denial(role, ActionRule("shop", True, "write"))
    lost = [(user, role) for user in memberships]
    assert len(list(of_denials([denial], lost, Accounts()))) == count


@pytest.mark.full
def test_a_job_that_the_previous_release_has_opened_still_adds_the_credentials(monkeypatch):
    def open_as_released(self, job, evaluation, draft):
        bare = msgspec.structs.replace(job, accounts=type(job.accounts)())
        opened = open_now(self, bare, evaluation, draft)
        return msgspec.structs.replace(opened, accounts=job.accounts, has_adopted=False)

    async def scenario(world):
        site = await secured(world)
        await site.back_up()
        await recovered(site)
        assert not is_open(world)

    open_now = IngestDriver._open
    monkeypatch.setattr(IngestDriver, "_open", open_as_released)
    alone(scenario)


@pytest.mark.full
def test_an_open_cluster_refuses_secured_data_while_the_previous_release_may_lead(monkeypatch):
    async def scenario(world):
        site = await secured(world)
        await site.back_up()
        with pytest.raises(InvalidRequest, match="into an open cluster needs cluster version"):
            await recovered(site)

    monkeypatch.setattr(planning, "V0_10_SECURED_OPENING", planning.V0_10_SECURED_OPENING + 1)
    alone(scenario)


@pytest.mark.full
def test_the_local_key_of_a_folder_does_not_stand_in_for_stored_credentials():
    async def scenario(world):
        site = await secured(world)
        await site.back_up()
        site = await site.lose_everything()
        node = world.nodes[0]
        await node.crash()
        keys = replace(OPEN.keys, admin=b"k" * 32, admin_is_owner=True)
        world.config = replace(world.config, keys=keys)
        await site.start()
        assert not is_open(world)
        await site.restore()
        await site.restored()
        assert (await principal(site, "root")).is_admin
        assert node.cluster.authenticate_key(b"k" * 32).is_admin

    alone(scenario)
