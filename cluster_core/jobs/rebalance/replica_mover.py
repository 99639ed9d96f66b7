"""Moves replicas: leads the groups of this node from what they have to what the table wants.

The meta group is one of them. Its table is the member list's (``membership/members.py``): each
member has a replica, whose id is the member's number.

The leader of each group looks at both and takes the next step, which ``placement/table.py`` finds
from the two alone. So a move survives the death of anybody: the next leader finds it where it is.

**Why an old table does no harm.** A leader takes steps only by a table that it has asked for in its
own term, and reports only what it saw, with its leadership confirmed, while it had that version of
the table; the meta group takes a report only of the version that it has. So when a replica that is
not in the configuration is dropped from the table, every later leader of the group has seen that it
is not wanted, and never adds it.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Collection
from typing import Final

from cluster_core.catalog.placements import Placements
from cluster_core.common.deadlines import Ticker, within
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
"""Between two looks at the groups led here; nothing is asked when nothing moves."""

STEP_TIMEOUT_S: Final = 1.0

FAREWELL_S: Final = 10.0
"""How long the meta group keeps a removed member that is there, for it to hear of that."""

MOVES_MAX: Final = 4
"""Groups led by one node that wait for a new replica to catch up: clients come first."""


class ReplicaMover:
    """See the module. ``peers_up`` are the nodes in reach."""

    def __init__(
        self, host: ReplicationHost, placements: Placements, peers_up: Collection[NodeId]
    ) -> None:
        self._host = host
        self._placements = placements
        self._peers_up = peers_up
        self._farewells: dict[ReplicaId, float] = {}
        """Until when removed members are waited for."""

    async def run(self) -> None:
        """Take the steps that are due, until cancelled."""
        looks = Ticker(LOOK_EVERY_S)
        while True:
            await looks.next()
            try:
                await self._move_all()
            except (KotobaError, TimeoutError) as error:
                log.debug("moving replicas, next time: %r", error)

    def _table(self, replica: Replica) -> GroupTable:
        return self._placements.tables[replica.group]

    async def _move_all(self) -> None:
        led = [
            (replica, replica.evaluation)
            for replica in self._host.replicas.values()
            if replica.evaluation is not None and not self._is_settled(replica)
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
            return True  # nobody's business yet
        return next_change(self._table(replica), configuration, replica.highest_id) is None

    async def _step(self, replica: Replica, term: Evaluation, deadline: float) -> None:
        """One step of a group that is led here and whose configuration is committed."""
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
            return  # before it waits: the next leader would wait as long once more
        if not is_data and not self._have_heard(replica, change.remove):
            return
        log.debug("group %d: %s", replica.group, change)
        replica.propose_configuration(change)

    def _have_heard(self, meta: Replica, removed: Collection[ReplicaId]) -> bool:
        """Whether those who are no members any more know it: then they end their streams. Who is
        not there now hears of it when it comes."""
        now = asyncio.get_running_loop().time()
        self._farewells = {
            number: self._farewells.get(number, now + FAREWELL_S) for number in removed
        }
        return all(
            now >= until or meta.members.get(number) not in self._peers_up
            for number, until in self._farewells.items()
        )

    def _hand_over(self, replica: Replica, change: Change) -> bool:
        """A leader that is to go leaves the change that removes it to one that stays."""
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
        """Whether there is room for another move; what is under way goes on. Else groups that all
        have one of two new voters would wait for each other."""
        led = [one for one in self._host.replicas.values() if one.is_leader]
        moving = sum(self._is_moving(one) for one in led if one.group != META_GROUP)
        return moving < MOVES_MAX or self._is_moving(replica)

    def _is_moving(self, replica: Replica) -> bool:
        """Whether it has a replica that shall vote and does not yet."""
        return not set(replica.raft.learners).isdisjoint(self._table(replica).voters)


def _is_steady(replica: Replica, term: Evaluation) -> bool:
    """Whether the leadership has lasted, nothing is changing, and the leader is there to stay: one
    that was let go only hands over."""
    raft = replica.raft
    return (
        replica.evaluation is term
        and not raft.change_pending
        and raft.configuration.is_voter(raft.replica)
    )
