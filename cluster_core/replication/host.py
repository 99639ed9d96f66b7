"""Multi-Raft host: drives all Raft groups of a server with messages, ticks and leader changes.

It builds on the set of local replicas (``replica_set.py``) and on the loop that persists and
applies their output (``flush_loop.py``).
"""

import asyncio
from collections import deque
from collections.abc import Callable, Collection
from typing import Final

from cluster_core.common.config import ClusterConfig
from cluster_core.common.hlc import HybridClock
from cluster_core.common.ports import Engine, Random
from cluster_core.common.reports.metrics import Durations
from cluster_core.common.resources.memory import MemoryBudget
from cluster_core.common.scheduling.deadlines import Ticker
from cluster_core.common.scheduling.supervision import spawn
from cluster_core.common.types import NodeId, ReplicaId
from cluster_core.errors import KotobaError
from cluster_core.raft.messages import Message, Vote
from cluster_core.replication.failover import Failover
from cluster_core.replication.flush_loop import FlushLoop
from cluster_core.replication.replica import Replica

__all__ = ["Heard", "ReplicationHost", "slack_for"]

LATE_TICKS: Final = 5
LATENESS_S_MAX: Final = 0.15
"""Lateness is the mean over so many ticks without the worst of them, so one stall is none."""
USUAL_LATENESS_S: Final = 0.003
SLACK_TURNS: Final = 16
"""An exchange between servers waits for a core about so many times."""

Heard = tuple[Collection[ReplicaId], Collection[ReplicaId]]


def slack_for(lateness_s: float) -> float:
    """Return how much longer an exchange may take while timers fire so late."""
    return SLACK_TURNS * max(lateness_s - USUAL_LATENESS_S, 0.0)


class ReplicationHost(FlushLoop):
    """Owns the replicas of one server, and runs their ticks, flushes and syncs."""

    def __init__(
        self,
        *,
        node_id: NodeId,
        engine: Engine,
        clock: HybridClock,
        config: ClusterConfig,
        random: Random,
        steady_s: Callable[[], float],
        send: Callable[[NodeId, list[Message]], None],
        on_leader: Callable[[Replica], None],
        on_storage_failed: Callable[[KotobaError], None],
        memory: MemoryBudget | None = None,
    ) -> None:
        super().__init__(
            node_id=node_id,
            engine=engine,
            clock=clock,
            config=config,
            random=random,
            steady_s=steady_s,
            send=send,
            on_leader=on_leader,
            on_storage_failed=on_storage_failed,
            memory=memory,
        )
        self.members_heard: Callable[[Replica], Heard] = lambda replica: ((), ())
        """Returns the arguments of :meth:`Raft.tick` for a led group."""
        self.on_tick: Callable[[], None] = lambda: None
        """Called after the groups' ticks, so that reads started there share the heartbeat round."""
        self._tick_task: asyncio.Task[None] | None = None
        self.delays: Final = Durations()
        """The lateness of ticks, which shows how long the event loop was blocked."""
        self.slack_s = 0.0
        """What to add to a timeout that starts more work, such as a retry or a fallback.

        It is 0 unless this server is short of CPU time. Its peers then probably are too, and would
        be taken for absent just when that work does the most harm.
        """
        self._failover = Failover(config.raft, random, self._campaign)

    def start(self) -> None:
        self._tick_task = spawn(self._tick_forever())
        for replica in self._all():
            self.mark(replica)

    async def stop(self) -> None:
        """Stop at once. Any leader transfers must be done beforehand."""
        self._closed = True
        self._failover.close()
        self._notices.close()
        tasks = [task for task in (self._tick_task, self._sync_task) if task is not None]
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)
        error = self._stopping()
        self._sync_waiters.fail(error)
        for replica in self._all():
            self._close(replica, error)

    # Messages.

    def on_messages(self, peer: NodeId, messages: list[Message]) -> None:
        """Step Raft messages from ``peer``. Those with an unknown source or group are dropped."""
        if self.storage_error is not None:
            return
        covered = self._clock.is_covered(self._clock.latest)
        outbox: dict[NodeId, list[Message]] = {}
        try:
            for message in messages:
                replica = self.find(message.group)
                if replica is None or replica.members.get(message.source) != peer:
                    continue
                if replica.sleeps:
                    self._wake(replica, asyncio.get_running_loop().time())
                raft = replica.raft
                raft.step(message)
                if type(message) is Vote:
                    self._failover.on_vote(replica, message)
                if covered and not replica.dirty and (replies := raft.take_replies()):
                    self._route(replica, replies, outbox)
                if not replica.dirty and raft.has_ready():
                    self.mark(replica)
                elif not replica.dirty and raft.commit_untold:
                    self._notices.add(replica)
        except BaseException as error:
            self._fail_in("a Raft message", error)
        if outbox and self.storage_error is None:
            self._send_all(outbox)

    def on_peer_down(self, peer: NodeId) -> None:
        """Handle a broken stream: groups led by ``peer`` campaign before their election timeout."""
        if self.storage_error is not None:
            return
        for replica in self._all():
            if replica.leader == peer:
                lost = replica.raft.leader
                replica.raft.leader_lost()
                self._failover.leader_lost(replica, lost)
            elif replica.is_leader:
                for other, node in replica.members.items():
                    if node == peer:
                        replica.raft.peer_unreachable(other)
            self.mark(replica)

    # Time.

    async def _tick_forever(self) -> None:
        """Tick periodically, without catching up after a stall or a suspended process.

        A burst of ticks would start elections for a period in which no message could be received.
        """
        ticks, recent = Ticker(self._config.raft.tick_ms / 1000), deque[float](maxlen=LATE_TICKS)
        while True:
            self.delays.add(late_s := await ticks.next())
            recent.append(min(late_s, LATENESS_S_MAX))
            lateness_s = (sum(recent) - max(recent)) / (LATE_TICKS - 1)
            self.slack_s = slack_for(lateness_s)
            self._tick(asyncio.get_running_loop().time())

    def _tick(self, now: float) -> None:
        awake = self._take_awake()
        try:
            for replica in awake:
                replica.expire(now)
            if self.storage_error is None:
                if self._disk_stalled():
                    self._give_up_leaderships()
                else:
                    self._tick_groups(awake, now)
            self.on_tick()
        except BaseException as error:
            self._fail_in("a tick", error)

    def _tick_groups(self, awake: list[Replica], now: float) -> None:
        for replica in awake:
            if replica.is_leader:
                replica.raft.tick(*self.members_heard(replica))
                replica.note_levels(now)
            else:
                replica.raft.tick()
            if replica.raft.has_ready():
                self.mark(replica)
            elif replica.raft.is_quiescent:
                replica.sleeps = replica.is_idle and replica.evaluation is not None
        if self._clock.wanted_ceiling() is not None:
            self._schedule()

    def _give_up_leaderships(self) -> None:
        for replica in self.replicas.values():
            if replica.is_leader:
                replica.raft.step_down()
                self.mark(replica)

    # Leadership.

    def elect(self, replica: Replica) -> None:
        """Campaign with a founding voter, without waiting for the election timeout."""
        self._failover.founded(replica)

    def _campaign(self, replica: Replica) -> None:
        replica.raft.campaign()
        self.mark(replica)

    def transfer(self, replica: Replica, node: NodeId) -> bool:
        """Start a leader transfer to ``node``. Returns False if that is impossible."""
        target = replica.voter_at(node)
        if not replica.is_leader or target is None or target == replica.id:
            return False
        replica.raft.transfer_leadership(target)
        self.mark(replica)
        return True

    def retire(self) -> None:
        """Keep all replicas from campaigning, because this server is about to stop."""
        for replica in self._all():
            replica.raft.retire()

    def abort_transfers(self, node: NodeId) -> None:
        """Abort all leader transfers to ``node``, which no longer accepts them."""
        for replica in self.replicas.values():
            target = replica.voter_at(node)
            if target is not None and replica.is_leader:
                replica.raft.abort_transfer(target)
                self.mark(replica)
