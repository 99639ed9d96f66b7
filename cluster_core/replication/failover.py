"""Fast failover: starts a leader election as soon as the stream to the leader breaks.

Simultaneous candidates can split the vote and leave the group without a leader until they retry. So
campaigns are staggered:

- The first remaining voter starts a pre-vote at once. Each further one waits a multiple of the
  duration of a campaign.
- A replica that sees a pre-vote with a log at least as up-to-date as its own backs off.
- A replica that grants a vote leaves the rest to that election and to the election timeout, however
  slow the disks are.
- A replica that sees a pre-vote with a less up-to-date log campaigns at once, since the other
  cannot win.

Other cases fall back to random delays and, after a few attempts, to the election timeout.
"""

import asyncio
from collections.abc import Callable
from typing import Final

from cluster_core.common.config import RaftConfig
from cluster_core.common.ports import Random
from cluster_core.common.types import GroupId, ReplicaId
from cluster_core.raft.messages import Vote
from cluster_core.raft.roles import Role
from cluster_core.replication.replica import Replica

__all__ = ["Failover"]

ATTEMPTS_MAX: Final = 5
"""Pre-vote attempts after a broken stream, before falling back to the election timeout."""


class Failover:
    """The failover timers of one server. ``campaign(replica)`` starts a campaign."""

    def __init__(
        self, config: RaftConfig, random: Random, campaign: Callable[[Replica], None]
    ) -> None:
        self._unit_s = config.failover_delay_ms / 1000
        self._random = random
        self._campaign = campaign
        self._timers: dict[GroupId, asyncio.TimerHandle] = {}
        self._attempts: dict[GroupId, int] = {}

    def leader_lost(self, replica: Replica, lost: ReplicaId) -> None:
        """Schedule a campaign, because the stream to the server of the leader ``lost`` broke."""
        others = [voter for voter in sorted(replica.raft.voters) if voter != lost]
        rank = others.index(replica.id) if replica.id in others else len(others)
        self._attempts[replica.group] = 0
        self._set(replica, self._unit_s * (2 * rank + self._random.uniform(0, 0.2)))

    def founded(self, replica: Replica) -> None:
        """Schedule the first campaign of a new group. The voter with the lowest id has a start."""
        rank = sorted(replica.raft.voters).index(replica.id)
        self._attempts[replica.group] = 0
        self._set(replica, self._unit_s * (3 + 2 * rank) if rank else 0.0)

    def on_vote(self, replica: Replica, vote: Vote) -> None:
        """Adjust the failover timer, if any, after the replica's Raft has processed ``vote``."""
        if replica.group not in self._timers:
            return
        raft = replica.raft
        if vote.pre and raft.is_ahead_of(vote):
            self._set(replica, self._unit_s * self._random.uniform(0, 0.2))
        elif (raft.term, raft.vote) == (vote.term, vote.source) and not vote.pre:
            self._timers.pop(replica.group).cancel()
        else:
            self._stand_back(replica)

    def close(self) -> None:
        for timer in self._timers.values():
            timer.cancel()
        self._timers.clear()

    def _stand_back(self, replica: Replica) -> None:
        self._set(replica, self._unit_s * self._random.uniform(2, 6))

    def _set(self, replica: Replica, delay: float) -> None:
        before = self._timers.pop(replica.group, None)
        if before is not None:
            before.cancel()
        loop = asyncio.get_running_loop()
        self._timers[replica.group] = loop.call_later(delay, self._fire, replica)

    def _fire(self, replica: Replica) -> None:
        del self._timers[replica.group]
        if replica.failed is not None or replica.raft.leader or replica.is_leader:
            return
        if replica.raft.role is not Role.CANDIDATE:
            # A candidate must not restart: that would discard the votes in flight, and with slow
            # disks it would do so every time.
            self._campaign(replica)
        self._attempts[replica.group] += 1
        if self._attempts[replica.group] < ATTEMPTS_MAX:
            self._stand_back(replica)
