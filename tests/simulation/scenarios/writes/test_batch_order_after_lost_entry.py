"""Tests that a batch's later update does not overtake one whose log entry is replaced."""

import asyncio

import pytest

from cluster_core.common.types import group_of
from cluster_core.graph.model.cid import parse_cid
from cluster_core.graph.requests.operations import BatchOperation, OperationResult, UpdateNode
from cluster_core.txn import executor
from cluster_core.txn.attempt import Transaction
from cluster_core.txn.claims.write_check import is_blocked
from cluster_core.txn.two_phase_commit import TwoPhaseCommit
from tests.simulation.harness.world import play
from tests.simulation.schedules.batches import batch, with_emails
from tests.simulation.schedules.open_transactions import Session
from tests.simulation.schedules.progress import cypher
from tests.simulation.schedules.steps import (
    hand_over,
    held,
    leading,
    replica_of,
    set_links,
    silence,
    update,
)

pytestmark = [
    pytest.mark.simulation,
    pytest.mark.parametrize("first", ["old", "first"], ids=["no-op", "write"]),
]

EMAIL = 11
"""Its key is in another partition than user 2."""
RESERVE_EMAIL = """MATCH (u:User {email: $email}) WITH count(u) AS users
    UNWIND range(0, 100) AS i CREATE (:Report {users: users})"""


class Schedule:
    """A batch for user 2, whose first log entry is replaced by a new leader."""

    async def prepare(self, world, monkeypatch):
        await with_emails(world)
        node, create = world.nodes[0], Transaction.__init__
        ((cid,),) = await cypher(node, "MATCH (u:User {id: 2}) RETURN elementId(u)")
        self.world, self.user, self.attempts = world, parse_cid(cid), []

        def recorded(attempt, *arguments):
            create(attempt, *arguments)
            self.attempts.append(attempt)

        self.group = group_of((await update(node, self.user, email=None)).partition)
        await asyncio.sleep(1)
        monkeypatch.setattr(Transaction, "__init__", recorded)
        self.leader = leading(world, self.group)[0]
        self.others = [other for other in world.nodes if other is not self.leader]
        self._silent = silence(world)
        return self

    async def send(self, first, **last):
        """Send the batch to the leader, whose entries reach no follower."""
        changes = {"name": first}, {"name": "last", **last}
        updates = [BatchOperation(UpdateNode(self.user, change)) for change in changes]
        self._silent.add(self.group)
        self._sent = asyncio.ensure_future(batch(self.leader, updates, timeout_ms=60_000))
        await asyncio.sleep(0.1)

    async def replace_entries(self):
        world, replica = self.world, replica_of(self.leader, self.group)
        successors = [replica_of(other, self.group) for other in self.others]
        set_links(world, self.leader, *self.others, cut=True)
        self._silent.clear()
        await world.until(lambda: any(it.evaluation for it in successors), 20, "a new leader")
        set_links(world, self.leader, *self.others, cut=False)
        await world.until(lambda: not replica.queued, 20, "the entries are replaced")

    async def lead_again(self):
        await self.replace_entries()
        await asyncio.sleep(1)
        if replica_of(self.leader, self.group).evaluation is None:
            await hand_over(self.world, self.group, self.leader)

    async def require_order(self):
        assert all(isinstance(outcome, OperationResult) for outcome in await self._sent)
        assert await cypher(self.leader, "MATCH (u:User {id: 2}) RETURN u.name") == [["last"]]


def test_a_transaction_that_a_reservation_blocks(monkeypatch, first):
    async def scenario(world):
        schedule = await Schedule().prepare(world, monkeypatch)
        holder = Session(schedule.others[0])
        await holder.run(RESERVE_EMAIL, email=EMAIL)
        await schedule.send(first, email=EMAIL)
        assert any(is_blocked(attempt.error) for attempt in schedule.attempts)
        await schedule.replace_entries()
        await holder.rollback()
        await schedule.require_order()

    play(1, scenario)


def test_a_transaction_that_is_prepared_until_its_server_leads_again(monkeypatch, first):
    async def scenario(world):
        schedule = await Schedule().prepare(world, monkeypatch)
        with held(TwoPhaseCommit, "_prepare"):
            await schedule.send(first, email=EMAIL)
            assert schedule.attempts
            await schedule.lead_again()
        await schedule.require_order()

    play(1, scenario)


def test_a_portion_that_waits_until_its_server_leads_again(monkeypatch, first):
    async def scenario(world):
        schedule = await Schedule().prepare(world, monkeypatch)
        monkeypatch.setattr(executor, "JOBS_PER_TURN", 1)
        with held(executor, "give_way") as pauses:
            await schedule.send(first)
            assert pauses
            await schedule.lead_again()
        await schedule.require_order()

    play(1, scenario)
