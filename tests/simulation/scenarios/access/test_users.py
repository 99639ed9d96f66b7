"""Tests of users under faults: founding, revocation, and the last administrator."""

import asyncio
from contextlib import suppress

import pytest

from cluster_core.catalog.access.credential_table import CredentialTable
from cluster_core.catalog.access.logins import Logins
from cluster_core.catalog.access.users import Users
from cluster_core.common.reports.activity import ClientInfo
from cluster_core.errors import Unavailable
from tests.simulation.harness.world import World, play
from tests.simulation.mutants.hunt import Everywhere, Mutant, hunt
from tests.simulation.schedules import users
from tests.simulation.schedules.damage import bad_records
from tests.simulation.schedules.disaster_recovery import refound
from tests.simulation.schedules.steps import at_home, settle

pytestmark = pytest.mark.simulation


def test_founders_agree_on_the_first_user() -> None:
    async def scenario(world: World) -> None:
        await settle(world, 1)
        for node in world.nodes:
            assert node.cluster.authenticate_key(None) is None
            assert (await users.log_in(node, "root")).is_admin

    play(0, scenario, config=users.FOUNDED)


def test_no_server_shows_a_user_the_statistics_of_a_dropped_namesake() -> None:
    async def run(node, text):
        principal = await users.log_in(node, "ada")
        client = ClientInfo("ada", principal.id, is_admin=False, principal=principal)
        return (await node.ask(lambda cluster: cluster.execute_cypher(text, client=client))).rows

    async def scenario(world: World) -> None:
        await settle(world)
        first = world.nodes[0]
        for _ in range(2):
            await users.create(first, "ada", "reader")
            await asyncio.sleep(1)
            for node in world.nodes:
                await run(node, "RETURN 1")
            assert await run(first, "CALL kotoba.statements() YIELD calls RETURN max(calls)") == [
                [3]
            ]
            await users.administer(first, Users.drop_user, "ada")

    play(0, scenario, config=users.FOUNDED)


@pytest.mark.slow
def test_users_survive_the_repair_of_a_store_and_the_loss_of_a_majority() -> None:
    async def scenario(world: World) -> None:
        await at_home(world)
        node, *lost = world.nodes
        await users.create(node, "ada", "admin")
        await users.administer(node, Users.drop_user, "root")
        node.volume.damage(bad_records(999, scrubbed_at=world.loop.time() + 1))
        while not node.volume.quarantines or node.volume.has_quarantine:
            assert node.cluster.authenticate_key(None, may_be_old=True) is None
            with suppress(Unavailable):
                assert await users.log_in(node, "root") is None
            await asyncio.sleep(0.02)
        await settle(world, 10)
        assert (await users.log_in(node, "ada")).is_admin
        for crashed in world.nodes:
            await crashed.crash()
        for gone in lost:
            world.give_up(gone)
        await refound(world, [node])
        node.start()
        await world.until_ready()
        assert (await users.log_in(node, "ada")).is_admin
        assert await users.log_in(node, "root") is None

    play(0, scenario, config=users.FOUNDED)


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(2))
def test_revocation_reaches_sessions_and_cached_passwords_under_faults(seed: int) -> None:
    play(seed, users.revoke_under_faults, config=users.FOUNDED)


@pytest.mark.parametrize("seed", range(4))
def test_concurrent_removal_of_the_last_admin_user_and_key_keeps_one(seed: int) -> None:
    play(seed, users.remove_both_administrators, config=users.FOUNDED)


def sessions_outlast_their_password(patch: pytest.MonkeyPatch) -> None:
    def renew(self, principal, *, may_be_old=False):
        return self._table.principals(may_be_old=may_be_old).of_user(principal.name)

    patch.setattr(Logins, "renew", renew)


def trusts_stale_users(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(CredentialTable, "_is_current", lambda self: True)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("broken", "user"),
    [(sessions_outlast_their_password, "reset"), (trusts_stale_users, "dropped")],
)
def test_a_server_that_misses_a_revocation_is_detected(broken, user) -> None:
    hunt(
        Mutant(
            broken=broken,
            area="users",
            rule="a revoked user has no access",
            scenario=Everywhere(users.revoke_under_faults, users.FOUNDED),
            checker="schedule",
            message=f"{user} still has access",
            within=1,
        )
    )
