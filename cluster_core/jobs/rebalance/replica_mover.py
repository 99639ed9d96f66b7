"""Replica mover: Raft membership changes that bring each group led here in line with its table.

This includes the meta group, whose table derives from the member list (``membership/members.py``):
each member has a replica whose id is the member's number.

``placement/table.py`` computes the next step from the table and the Raft configuration alone, so a
move survives any crash: the next leader continues it.

**A stale table is harmless.** A leader acts only on a table fetched in its own term. It reports
only what it observed, with confirmed leadership, under that table version, and the meta group
accepts reports only for its current version. So once a replica outside the configuration is dropped
from the table, every later leader has seen that it is unwanted, and never adds it.
"""

import asyncio
import logging
from collections.abc import Collection
from typing import Final

from cluster_core.catalog.servers.placements import Placements
from cluster_core.common.scheduling.deadlines import Ticker, within
from cluster_core.common.types import META_GROUP, NodeId, ReplicaId
from cluster_core.errors import KotobaError
from cluster_core.raft import Change
from cluster_core.replication.evaluation import Evaluation
from cluster_core.replication.host import ReplicationHost
from cluster_core.replication.replica import Replica
from cluster_core.topology.placement.table import GroupTable, next_change, observed

__all__ = ["ReplicaMover"]

log = logging.getLogger("kotoba.mover")

LOOK_EVERY_S: Final = 0.1
"""The interval for checking the groups led here. Nothing is sent unless one is moving."""

STEP_TIMEOUT_S: Final = 1.0

FAREWELL_S: Final = 10.0
"""The time that a connected, removed member stays in the meta group to learn of its removal."""

MOVES_MAX: Final = 4
"""The most groups per leader that wait for a new replica to catch up. Clients take priority."""


class ReplicaMover:
    """Proposes configuration changes. ``peers_up`` holds the reachable servers."""

    def __init__(
        self, host: ReplicationHost, placements: Placements, peers_up: Collection[NodeId]
    ) -> None:
        self._host = host
        self._placements = placements
        self._peers_up = peers_up
        self._farewells: dict[ReplicaId, float] = {}
        """The deadline for each removed member to learn of its removal."""

    async def run(self) -> None:
        """Take the steps that are due, until cancelled."""
        looks = Ticker(LOOK_EVERY_S)
        while True:
            await looks.next()
            try:
                await self._move_all()
            except (KotobaError, TimeoutError) as error:
                log.debug("moving replicas will be retried: %r", error)

    def _table(self, replica: Replica) -> GroupTable:
        return self._placements.tables[replica.group]

    async def _move_all(self) -> None:
        led = [
            (replica, replica.evaluation)
            for replica in map(self._host.replicas.get, (META_GROUP, *self._placements.unsettled))
            if replica and replica.evaluation is not None and not self._is_settled(replica)
        ]
        if not led:
            return
        deadline = within(STEP_TIMEOUT_S)
        await self._placements.bring_up_to_date(deadline)
        for replica, term in sorted(led, key=lambda pair: pair[0].group):
            if _is_steady(replica, term):
                await self._step(replica, term, deadline)

    def _is_settled(self, replica: Replica) -> bool:
        if replica.group != META_GROUP:
            return self._table(replica).settled
        configuration = replica.raft.configuration
        if configuration.is_joint:
            return True  # nothing to do until the joint configuration ends
        return next_change(self._table(replica), configuration, replica.highest_id) is None

    async def _step(self, replica: Replica, term: Evaluation, deadline: float) -> None:
        """Take one step for a group that is led here and whose configuration is committed."""
        table, configuration = self._table(replica), replica.raft.configuration
        is_data = replica.group != META_GROUP
        if is_data and observed(table, configuration, replica.highest_id) != table:
            async with asyncio.timeout_at(deadline):
                await replica.read_barrier()
            if _is_steady(replica, term) and replica.raft.configuration == configuration:
                await self._placements.report(
                    replica.group, table.version, configuration, replica.highest_id, deadline
                )
            return
        change = next_change(table, configuration, replica.highest_id)
        if change is None or replica.raft.change_refusal(change) is not None:
            return
        if is_data and change.add_learners and not self._may_begin(replica):
            return
        if self._hand_over(replica, change):
            return  # transfer before waiting, or the next leader would wait again
        if not is_data and not self._have_heard(replica, change.remove):
            return
        log.debug("group %d: %s", replica.group, change)
        replica.propose_configuration(change)

    def _have_heard(self, meta: Replica, removed: Collection[ReplicaId]) -> bool:
        """Return True once removed members have learned of it, which they show by disconnecting.

        A member that is offline now learns of it when it reconnects.
        """
        now = asyncio.get_running_loop().time()
        self._farewells = {
            number: self._farewells.get(number, now + FAREWELL_S) for number in removed
        }
        return all(
            now >= until or meta.members.get(number) not in self._peers_up
            for number, until in self._farewells.items()
        )

    def _hand_over(self, replica: Replica, change: Change) -> bool:
        """If ``change`` removes or demotes this leader, transfer to a voter that stays."""
        if replica.id not in (*change.remove, *change.demote):
            return False
        raft = replica.raft
        for voter in self._table(replica).voters:
            node = replica.members[voter]
            level = voter in raft.voters and raft.match_index(voter) >= raft.commit
            if level and node in self._peers_up and self._host.transfer(replica, node):
                return True
        return False

    def _may_begin(self, replica: Replica) -> bool:
        """Return True if another move may start, or if this group is already moving.

        Otherwise groups that each have one of two new voters could deadlock.
        """
        unsettled = map(self._host.replicas.get, self._placements.unsettled)
        moving = sum(self._is_moving(other) for other in unsettled if other and other.is_leader)
        return moving < MOVES_MAX or self._is_moving(replica)

    def _is_moving(self, replica: Replica) -> bool:
        """Return True if the group has a learner that is to become a voter."""
        return not set(replica.raft.learners).isdisjoint(self._table(replica).voters)


def _is_steady(replica: Replica, term: Evaluation) -> bool:
    """Return True if the leadership has lasted, no change is pending, and the leader is a voter.

    A removed leader only transfers its leadership.
    """
    raft = replica.raft
    return (
        replica.evaluation is term
        and not raft.change_pending
        and raft.configuration.is_voter(raft.replica)
    )
