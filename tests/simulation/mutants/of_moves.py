"""Mutants of replica moves."""

import pytest
from msgspec.structs import replace

from cluster_core.catalog.servers import placements
from cluster_core.catalog.servers.placements import Placements
from cluster_core.catalog.servers.replica_records import LocalReplicaRecord, read_replica_record
from cluster_core.common.ports import Engine
from cluster_core.common.types import GroupId, NodeId, ReplicaId
from cluster_core.jobs.rebalance import local_replicas, replica_mover
from cluster_core.jobs.rebalance.local_replicas import LocalReplicas
from cluster_core.raft import Change, Configuration, decode_configuration, leadership
from cluster_core.raft.membership import changed
from cluster_core.raft.messages import Message
from cluster_core.raft.peers import Peers
from cluster_core.replication.host import ReplicationHost
from cluster_core.topology.placement.table import GroupTable, next_change, observed, with_voters
from tests.simulation.mutants.hunt import Everywhere, Mutant, Whole
from tests.simulation.runs import Plan
from tests.simulation.schedules.moves import (
    leave_and_come_back,
    move_by_an_old_table,
    report_by_an_old_table,
)

__all__ = ["MUTANTS"]

AREA = "Moving replicas"
MOVING = Whole(
    Plan(nodes=5, seconds=5, clients=2, bank_clients=0, only=("move_replicas", "crash"), pace=0.3)
)
"""Replicas move while servers crash."""


def confuses_server_and_replica_ids(patch: pytest.MonkeyPatch) -> None:
    """Messages are attributed by server instead of by replica id.

    The receiver maps both servers to replicas of the configuration it knows, so the vote of a
    server's new replica counts as that of its removed one.
    """
    on_messages = ReplicationHost.on_messages

    def readdressed(self: ReplicationHost, peer: NodeId, message: Message) -> Message:
        replica = self.find(message.group)
        if replica is None:
            return message
        members = replica.raft.configuration.members
        known = [one for one in members if replica.members.get(one) == peer]
        source = message.source if message.source in known or not known else known[-1]
        return replace(message, source=source, target=replica.id)

    def careless(self: ReplicationHost, peer: NodeId, messages: list[Message]) -> None:
        on_messages(self, peer, [readdressed(self, peer, message) for message in messages])

    patch.setattr(ReplicationHost, "on_messages", careless)


def moves_by_an_old_table(patch: pytest.MonkeyPatch) -> None:
    """A leader moves replicas by its local partition table without fetching the latest."""

    async def as_it_is(self: Placements, deadline: float) -> None:
        self.refresh()

    patch.setattr(Placements, "bring_up_to_date", as_it_is)


def accepts_stale_placement_reports(patch: pytest.MonkeyPatch) -> None:
    """A leader's report is accepted regardless of the table version it was based on."""

    async def take_it(self: Placements, peer: NodeId, observation: placements._Observation) -> None:
        replica, evaluation = self._meta.leading()
        before = self.newest(evaluation, observation.group)
        configuration = decode_configuration(observation.configuration)
        after = observed(before, configuration, observation.highest)
        await self._put(replica, observation.group, before, after)

    patch.setattr(Placements, "_serve_observation", take_it)


def _with_old_ids(table: GroupTable, nodes: list[NodeId]) -> GroupTable:
    """Like ``with_voters``, but a returning server gets its previous replica id."""
    after = with_voters(table, nodes)
    ids = {
        one: 10 + int(node.removeprefix("node")) if one >= table.next_id else one
        for one, node in after.members.items()
    }
    return replace(
        after,
        members={ids[one]: node for one, node in after.members.items()},
        voters=tuple(ids[one] for one in after.voters),
        next_id=max(table.next_id, 1_000),
    )


def returns_with_its_old_replica_id(patch: pytest.MonkeyPatch) -> None:
    """A server that returns to a group gets its previous replica id, which the group accepts."""
    patch.setattr(placements, "with_voters", _with_old_ids)
    patch.setattr(placements, "observed", lambda table, now, _: observed(table, now, 0))
    patch.setattr(replica_mover, "observed", lambda table, now, _: observed(table, now, 0))
    patch.setattr(replica_mover, "next_change", lambda table, now, _: next_change(table, now, 0))


def returns_without_its_votes(patch: pytest.MonkeyPatch) -> None:
    """The id is reused, and neither the server nor the group remembers its earlier use."""

    def unremembered(engine: Engine, group: GroupId) -> LocalReplicaRecord:
        return replace(read_replica_record(engine, group), removed=0)

    returns_with_its_old_replica_id(patch)
    patch.setattr(local_replicas, "read_replica_record", unremembered)


def skips_joint_consensus(patch: pytest.MonkeyPatch) -> None:
    """Several voters change in one step."""

    def at_once(old: Configuration, change: Change) -> Configuration:
        after = changed(old, change)
        return Configuration(after.voters, (), after.learners)

    patch.setattr(leadership, "changed", at_once)


def promotes_a_lagging_learner(patch: pytest.MonkeyPatch) -> None:
    """A learner becomes a voter before it has caught up."""

    def always(peers: Peers, learner: ReplicaId, last_index: int) -> bool:
        return True

    patch.setattr(Peers, "caught_up", always)


def deletes_a_replica_before_its_removal(patch: pytest.MonkeyPatch) -> None:
    """The group still counts on a replica that its server has removed."""
    follow = LocalReplicas._follow

    def hasty(self: LocalReplicas, group: GroupId, table: GroupTable) -> bool:
        wanted = {one: table.members[one] for one in table.wanted}
        return follow(self, group, replace(table, members=wanted))

    patch.setattr(LocalReplicas, "_follow", hasty)


def drops_a_current_replica_from_the_table(patch: pytest.MonkeyPatch) -> None:
    """The placement table omits replicas that are still in the configuration."""

    def forgetful(
        table: GroupTable, configuration: Configuration, highest: ReplicaId
    ) -> GroupTable:
        after = observed(table, configuration, highest)
        members = {one: after.members[one] for one in after.wanted}
        return replace(after, members=members, version=table.version + 1)

    patch.setattr(placements, "observed", forgetful)


MUTANTS = [
    Mutant(
        broken=moves_by_an_old_table,
        area=AREA,
        rule="a leader moves replicas by a table fetched in its term",
        scenario=Everywhere(move_by_an_old_table, nodes=5),
        checker="voters remember",
        within=3,
    ),
    Mutant(
        broken=accepts_stale_placement_reports,
        area=AREA,
        rule="a leader's report counts only for its table version",
        scenario=Everywhere(report_by_an_old_table, nodes=5),
        checker="voters remember",
        first=1,
        within=3,
    ),
    Mutant(
        broken=confuses_server_and_replica_ids,
        area=AREA,
        rule="a message counts only between the replicas that it names",
        scenario=MOVING,
        checker="background error",
        message="lacks entries that it acknowledged",
        first=4,
        quick=False,
    ),
    Mutant(
        broken=returns_with_its_old_replica_id,
        area=AREA,
        rule="a group never reuses a replica id",
        scenario=Everywhere(leave_and_come_back, nodes=5),
        checker="configuration chain",
        message="came back",
        within=1,
        quick=False,
    ),
    Mutant(
        broken=returns_without_its_votes,
        area=AREA,
        rule="a replica id never returns with an empty store",
        scenario=Everywhere(leave_and_come_back, nodes=5),
        checker="configuration chain",
        message="came back|went back",
        first=2,
        within=3,
    ),
    Mutant(
        broken=skips_joint_consensus,
        area=AREA,
        rule="several voters change only through a joint configuration",
        scenario=MOVING,
        checker="configuration chain",
        message="need not meet",
        within=5,
        quick=False,
    ),
    Mutant(
        broken=promotes_a_lagging_learner,
        area=AREA,
        rule="a learner is promoted when it has caught up",
        scenario=MOVING,
        checker="voters remember",
        message="has nothing",
        first=2,
        within=5,
        quick=False,
    ),
    Mutant(
        broken=deletes_a_replica_before_its_removal,
        area=AREA,
        rule="a replica is deleted after its group has removed it",
        scenario=MOVING,
        checker="voters remember",
        message="which votes",
        within=5,
        quick=False,
    ),
    Mutant(
        broken=drops_a_current_replica_from_the_table,
        area=AREA,
        rule="a table lists every replica of the configuration",
        scenario=MOVING,
        checker="voters remember",
        first=1,
        within=5,
        quick=False,
    ),
]
