"""Tests of meta group commands, and of their errors when the group has no quorum."""

import asyncio

import pytest

from cluster_core.catalog.meta_group import MetaGroup
from cluster_core.cluster import KotobaCluster
from cluster_core.common.scheduling.deadlines import within
from cluster_core.common.types import META_GROUP, NodeId
from cluster_core.errors import ClockCeiling, CutOff, NoLeader, OutcomeUnknown
from cluster_core.replication.messaging.methods import EMPTY, Method
from cluster_core.replication.router import Router, confirm
from cluster_core.storage import keys
from tests.simulation.harness.world import World, play
from tests.simulation.schedules.steps import leading, set_links, settle

pytestmark = pytest.mark.simulation

MOTTO = b"motto"
CHANGE = Method("motto.change", str, EMPTY)


class Motto:
    """Minimal meta group command that stores a motto. Use it as a template for new commands."""

    def __init__(self, meta: MetaGroup) -> None:
        self._meta = meta
        meta.serve(CHANGE, self._serve_change)

    def known(self) -> str:
        """Return the motto in the local replica, which may lag by a heartbeat."""
        replica = self._meta.replica
        motto = None if replica is None else replica.state(MOTTO)
        return "" if motto is None else motto.decode()

    async def change(self, motto: str, deadline: float) -> None:
        """Change the motto, and return once the change is committed."""
        await self._meta.ask(CHANGE, motto, deadline)

    # At the meta leader.

    async def _serve_change(self, peer: NodeId, motto: str) -> None:
        replica, evaluation = self._meta.leading()
        if evaluation.plain(keys.state(META_GROUP, MOTTO)) == motto.encode():
            await confirm(replica)  # required before any response that proposes nothing
            return
        draft = self._meta.draft(replica)
        draft.put(keys.state(META_GROUP, MOTTO), motto.encode())
        await self._meta.propose(replica, draft)


@pytest.mark.slow
def test_a_change_requested_at_one_server_reaches_all_servers() -> None:
    async def scenario(world: World) -> None:
        await settle(world)
        founded = [node.cluster.node for node in world.nodes]
        mottos = [Motto(MetaGroup(one.router, one.clock, one.config)) for one in founded]
        for number, motto in enumerate(mottos):
            for _ in range(2):  # the second time there is nothing to change
                await motto.change(f"that of {number}", within(1))
            await asyncio.sleep(1)
            assert [one.known() for one in mottos] == [f"that of {number}"] * len(mottos)

    play(1, scenario)


def test_a_meta_leader_without_peers_answers_in_time() -> None:
    async def scenario(world: World) -> None:
        await settle(world)
        leader, _ = leading(world, META_GROUP)
        set_links(world, leader, *(node for node in world.nodes if node is not leader), cut=True)

        async def declare(cluster: KotobaCluster) -> None:
            await cluster.declare_index("Person", "name", timeout_ms=100)

        began = world.loop.time()
        with pytest.raises(OutcomeUnknown):
            await leader.ask(declare)
        assert world.loop.time() - began < 0.2

    play(1, scenario)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("error", "message"),
    [(CutOff, "reaches only 1"), (NoLeader, "needs a majority of the servers")],
)
def test_a_command_without_a_majority_fails_definitely(monkeypatch, error, message) -> None:
    if error is NoLeader:  # the server has not noticed the outage
        monkeypatch.setattr(Router, "require_quorum", lambda self, group=None: None)

    async def scenario(world: World) -> None:
        await settle(world)
        left, *others = world.nodes
        for node in others:
            await node.crash()
        await asyncio.sleep(5)  # until it leads nothing any more

        async def declare(cluster: KotobaCluster) -> None:
            await cluster.declare_index("Person", "name", timeout_ms=500)

        with pytest.raises(error, match=message):
            await left.ask(declare)

    play(1, scenario)


def test_a_command_waits_for_the_clock_ceiling_of_the_leader(monkeypatch):
    draft, refusals = MetaGroup.draft, [ClockCeiling("not yet durable")] * 2

    def draft_later(self, replica):
        if refusals:
            raise refusals.pop()
        return draft(self, replica)

    async def scenario(world):
        await settle(world)
        monkeypatch.setattr(MetaGroup, "draft", draft_later)
        _, is_new = await world.nodes[0].ask(lambda cluster: cluster.declare_index("A", "b"))
        assert is_new
        assert not refusals

    play(1, scenario)
