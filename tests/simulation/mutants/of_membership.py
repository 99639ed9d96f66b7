"""Mutants of cluster bootstrap, store identity, fast failover and failure detection."""

import random
from collections.abc import Collection, Sequence
from typing import Any

import pytest

from cluster_core.catalog.servers import member_directory
from cluster_core.catalog.servers.identity import Identity
from cluster_core.common.config import ClusterConfig
from cluster_core.common.ports import Engine, Hello, Random
from cluster_core.common.types import NodeId, NodeName
from cluster_core.raft import Raft
from cluster_core.topology.membership import handshake
from cluster_core.topology.membership.bootstrap import Bootstrap, InitialCluster, Profile
from cluster_core.topology.membership.gossip import Gossip
from tests.cluster_core.topology.membership.forming_schedules import World
from tests.simulation.mutants.hunt import Everywhere, Mutant
from tests.simulation.schedules.elections import fail_over
from tests.simulation.schedules.failure_detection import HASTY, be_deaf_to_a_node
from tests.simulation.schedules.stores import (
    come_back_with_a_new_disk,
    crash_while_others_agree,
    pose_as_a_node,
)

__all__ = ["MUTANTS"]


def bootstraps_without_all_proposals(patch: pytest.MonkeyPatch) -> None:
    """A cluster is bootstrapped without the other members' durable proposals."""

    def hasty(self: Bootstrap, initial_cluster: InitialCluster) -> bool:
        return True

    patch.setattr(Bootstrap, "_all_proposed", hasty)


def forgets_its_proposal(patch: pytest.MonkeyPatch) -> None:
    """A store that has proposed a cluster may propose another after a restart."""
    begin = Bootstrap.__init__

    def mutated(
        self: Bootstrap,
        own: Profile,
        peers: Sequence[str],
        config: ClusterConfig,
        proposed: InitialCluster | None,
        *args: Any,
        **kwargs: Any,
    ) -> None:
        begin(self, own, peers, config, None, *args, **kwargs)

    patch.setattr(Bootstrap, "__init__", mutated)


def ignores_store_id_at_bootstrap(patch: pytest.MonkeyPatch) -> None:
    """A server accepts any cluster that lists its name, regardless of the store id."""

    def by_name(self: Bootstrap, member: Profile) -> bool:
        return member.node_id == self._own.node_id

    patch.setattr(Bootstrap, "_is_ours", by_name)


def reuses_store_id(patch: pytest.MonkeyPatch) -> None:
    """A new disk gets the previous disk's store id."""
    load = Identity.load

    async def named(_: type, engine: Engine, node_id: NodeId, source: Random) -> Identity:
        return await load(engine, node_id, random.Random(node_id))

    patch.setattr(Identity, "load", classmethod(named))


class _Unsynced:
    """Engine wrapper whose ``sync`` returns without syncing."""

    def __init__(self, engine: Engine) -> None:
        self._engine = engine

    def __getattr__(self, name: str) -> Any:
        return getattr(self._engine, name)

    async def sync(self) -> None:
        pass


def reports_unsynced_store_id(patch: pytest.MonkeyPatch) -> None:
    """An empty server reports its store id before the id is durable."""
    load = Identity.load

    async def hasty(_: type, engine: Engine, node_id: NodeId, source: Random) -> Identity:
        identity = await load(_Unsynced(engine), node_id, source)
        identity._engine = engine
        return identity

    patch.setattr(Identity, "load", classmethod(hasty))


def keeps_the_lease_of_a_lost_leader(patch: pytest.MonkeyPatch) -> None:
    """A broken stream does not end the leader's lease, so elections after a crash are refused."""
    patch.setattr(Raft, "leader_lost", lambda self: None)


def form_at_random(seed: int) -> None:
    """Bootstrap under random message order, message loss, crashes and wiped disks."""
    world = World(seed, 3, wipes=True)
    for _ in range(150):
        world.step()
    world.check()
    world.settle()
    world.check()


def ignores_store_id_in_handshake(patch: pytest.MonkeyPatch) -> None:
    """The handshake identifies a server by name and ignores its store id."""
    judge = handshake.judge

    def careless(
        theirs: Hello, ours: Hello, store_id: str | None, *, certified: NodeName | None = None
    ) -> int:
        return judge(theirs, ours, store_id and theirs.store_id, certified=certified)

    patch.setattr(member_directory, "judge", careless)
    patch.setattr(member_directory.MemberDirectory, "_is_copy", lambda self, node, place: False)


def declares_death_without_witnesses(patch: pytest.MonkeyPatch) -> None:
    """The meta leader declares a server dead without asking whether others can reach it."""

    def alone(self: Gossip, node: NodeId, present: Collection[NodeId], now: float) -> float:
        return self._ears.silent_s(node, now)

    patch.setattr(Gossip, "silent_s", alone)


MUTANTS = [
    Mutant(
        broken=bootstraps_without_all_proposals,
        area="Bootstrap",
        rule="bootstrap needs the durable proposals of all members",
        scenario=form_at_random,
        checker="forming schedules",
        first=8,
        within=400,
    ),
    Mutant(
        broken=forgets_its_proposal,
        area="Bootstrap",
        rule="a store proposes one cluster in its life",
        scenario=form_at_random,
        checker="forming schedules",
        first=1,
        within=400,
    ),
    Mutant(
        broken=ignores_store_id_at_bootstrap,
        area="Bootstrap",
        rule="a server with an empty disk is refused under its old name",
        scenario=form_at_random,
        checker="forming schedules",
        first=1,
        within=400,
    ),
    Mutant(
        broken=reuses_store_id,
        area="Bootstrap",
        rule="a wiped disk is a new store",
        scenario=Everywhere(come_back_with_a_new_disk),
        checker="schedule",
        within=3,
    ),
    Mutant(
        broken=reports_unsynced_store_id,
        area="Bootstrap",
        rule="a store id is durable before it is reported",
        scenario=Everywhere(crash_while_others_agree),
        checker="liveness",
        message=r"node\d ready",
        within=3,
    ),
    Mutant(
        broken=ignores_store_id_in_handshake,
        area="Bootstrap",
        rule="the handshake checks the store id",
        scenario=Everywhere(pose_as_a_node),
        checker="schedule",
        within=3,
    ),
    Mutant(
        broken=keeps_the_lease_of_a_lost_leader,
        area="Raft",
        rule="a broken stream ends the lease of the leader",
        scenario=fail_over,
        checker="liveness",
        message="new leaders",
        within=3,
        quick=False,
    ),
    Mutant(
        broken=declares_death_without_witnesses,
        area="Membership",
        rule="a server is dead only if a majority cannot reach it",
        scenario=Everywhere(be_deaf_to_a_node, nodes=5, config=HASTY),
        checker="schedule",
        within=3,
        quick=False,
    ),
]
