"""Tests that a server that refuses its clients diverts them, while another can serve them."""

import asyncio

import pytest

from cluster_core.catalog.servers.member_directory import MemberDirectory
from cluster_core.server import health
from cluster_core.server.refusals import Refusals
from tests.simulation.harness.world import World, play
from tests.simulation.schedules.steps import AT_HOME_S, IDLE, settle

pytestmark = pytest.mark.simulation


async def in_service(world: World, *causes: str) -> list[bool]:
    """Give the first servers a cause each, or none. Return which of them attract clients."""
    nodes = world.nodes[: len(causes)]
    for node, cause in zip(nodes, causes, strict=True):
        node.cluster.node.refusals._causes = cause.split
    await asyncio.sleep(1.0)
    return [await node.ask(attracts_clients) for node in nodes]


async def attracts_clients(cluster) -> bool:
    is_ready = (await cluster.readiness()).is_ready
    assert (await cluster.caught_up()).is_ready == is_ready
    assert (await cluster.check_health()).can_serve == is_ready
    assert (cluster.node.node_id in await cluster.ready_bolt_addresses()) == is_ready
    return is_ready


@pytest.fixture(autouse=True)
def names_as_bolt_addresses(monkeypatch):
    monkeypatch.setattr(MemberDirectory, "bolt_addresses", lambda self, among: sorted(among))


def test_only_the_servers_that_refuse_least_stay_in_service():
    async def scenario(world: World) -> None:
        await settle(world, AT_HOME_S)
        first, _, last = world.nodes
        log, tls = "query_log", "certificate"
        assert await in_service(world, log, "", "") == [False, True, True]
        assert (await last.ask(lambda cluster: cluster.check_health())).reasons == [
            f"{first.name} cannot write its query log, and refuses data requests"
        ]
        assert await in_service(world, log, log, log) == [True, True, True]
        assert await in_service(world, f"{log} {tls}", tls, tls) == [False, True, True]
        assert await in_service(world, "", "", "") == [True, True, True]
        assert (await last.ask(lambda cluster: cluster.check_health())).is_healthy
        assert await in_service(world, tls, tls, "") == [False, False, True]
        await last.ask(lambda cluster: cluster.node.hand_over())
        assert await in_service(world, tls, tls) == [True, True]

    play(0, scenario, config=IDLE)


def test_a_peer_of_an_earlier_release_is_no_substitute(monkeypatch):
    async def scenario(world: World) -> None:
        await settle(world, AT_HOME_S)
        assert await in_service(world, "signing_keys", "", "") == [True, True, True]

    monkeypatch.setattr(Refusals, "_serve", lambda *_: asyncio.sleep(0))
    play(0, scenario, config=IDLE)


def test_a_server_that_lacks_only_signing_keys_passes_its_probes():
    async def check(cluster) -> None:
        for causes, is_ready in ("signing_keys", True), ("signing_keys query_log", False):
            cluster.node.refusals._causes = causes.split
            await asyncio.sleep(1.0)
            assert cluster.node.node_id not in await cluster.ready_bolt_addresses()
            assert (await cluster.readiness()).is_ready == is_ready
            assert (await cluster.caught_up()).is_ready == is_ready
            health = await cluster.check_health()
            assert (health.is_healthy, health.can_serve) == (False, is_ready)

    async def scenario(world: World) -> None:
        await settle(world, AT_HOME_S)
        await world.nodes[0].ask(check)

    play(0, scenario, config=IDLE)


def test_a_peer_that_is_catching_up_is_no_substitute(monkeypatch):
    async def scenario(world: World) -> None:
        await settle(world, AT_HOME_S)
        lagging = world.nodes[2].cluster.node
        lagging.has_caught_up = False
        monkeypatch.setattr(health, "_arrears", lambda node: ["lags"] if node is lagging else [])
        assert await in_service(world, "query_log", "query_log") == [True, True]

    play(0, scenario, config=IDLE)
