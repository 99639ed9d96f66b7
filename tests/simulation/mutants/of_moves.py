"""Mutants of replica moves. ``test_move_mutants.py`` has more."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from cluster_core.catalog import placements
from cluster_core.catalog.placements import Placements
from cluster_core.common.types import NodeId
from cluster_core.raft import decode_configuration
from cluster_core.raft.messages import Message
from cluster_core.replication.host import ReplicationHost
from cluster_core.topology.placement.table import observed
from tests.simulation.mutants.hunt import Everywhere, Mutant, Whole
from tests.simulation.runs import Plan
from tests.simulation.schedules.moves import move_by_an_old_table, report_by_an_old_table

__all__ = ["MUTANTS"]

AREA = "Moving replicas"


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
        before = self._table(evaluation, observation.group)
        configuration = decode_configuration(observation.configuration)
        after = observed(before, configuration, observation.highest)
        await self._put(replica, observation.group, before, after)

    patch.setattr(Placements, "_serve_observation", take_it)


MUTANTS = [
    Mutant(
        broken=moves_by_an_old_table,
        area=AREA,
        rule="a leader moves replicas by a table fetched in its term",
        scenario=Everywhere(move_by_an_old_table, nodes=5),
        within=3,
    ),
    Mutant(
        broken=accepts_stale_placement_reports,
        area=AREA,
        rule="a leader's report counts only for its table version",
        scenario=Everywhere(report_by_an_old_table, nodes=5),
        within=3,
    ),
    Mutant(
        broken=confuses_server_and_replica_ids,
        area=AREA,
        rule="a message counts only between the replicas that it names",
        scenario=Whole(
            Plan(
                nodes=5,
                seconds=5,
                clients=2,
                bank_clients=0,
                only=("move_replicas", "crash"),
                pace=0.3,
            )
        ),
        first=4,
        quick=False,
    ),
]
