"""Periodic housekeeping: monitors, leader balancing, Raft log truncation and idle compaction."""

import asyncio
import logging
from collections.abc import Callable, Container
from math import inf
from typing import Final

from cluster_core.common.config import RaftConfig
from cluster_core.common.ports import Engine
from cluster_core.common.scheduling.deadlines import Ticker
from cluster_core.common.scheduling.supervision import report_failure
from cluster_core.common.types import GroupId, NodeId
from cluster_core.jobs.rebalance.leader_balancer import LeaderBalancer
from cluster_core.jobs.standby.restart_fence import RestartFence
from cluster_core.replication.clock_skew import ClockSkewMonitor
from cluster_core.replication.host import ReplicationHost
from cluster_core.replication.messaging.relay import Relay
from cluster_core.replication.replica import Replica
from cluster_core.replication.snapshots import Receiver
from cluster_core.replication.watches import Selection
from cluster_core.server.databases import OpenDatabases
from cluster_core.server.disk_monitor import DiskMonitor
from cluster_core.server.liveness import LOOK_EVERY_S, Liveness
from cluster_core.server.ready_servers import ReadyServers

__all__ = ["Housekeeping"]

log = logging.getLogger("kotoba.server")

CUT_OFF_S_MAX: Final = 5.0
"""A server that is cut off waits this long for the outcome of its proposals. After a shorter cut
their clients learn it, and may retry."""


class Housekeeping:
    """Runs the short periodic duties of a server from one timer, in a fixed order."""

    def __init__(
        self,
        node_id: NodeId,
        config: RaftConfig,
        *,
        engine: Engine,
        host: ReplicationHost,
        liveness: Liveness,
        relay: Relay,
        databases: OpenDatabases,
        ready_servers: ReadyServers,
        restart_fence: RestartFence,
        disks: DiskMonitor,
        clocks: ClockSkewMonitor,
        leader_balancer: LeaderBalancer,
        snapshots: Receiver,
        connected: Container[NodeId | None],
        is_cut_off: Callable[[], bool],
        follow_members: Callable[[], None],
    ) -> None:
        self._node_id = node_id
        self._config = config
        self._engine = engine
        self._host = host
        self._watch = host.watch()
        self._large: set[GroupId] = set()
        """Only these share the log space, so that small databases do not shorten large logs."""
        self._long = Selection(host.watch(), lambda replica: _may_truncate(replica, config))
        self._liveness = liveness
        self._relay = relay
        self._databases = databases
        self._ready_servers = ready_servers
        self._restart_fence = restart_fence
        self._disks = disks
        self._clocks = clocks
        self._leader_balancer = leader_balancer
        self._snapshots = snapshots
        self._connected = connected
        self._is_cut_off = is_cut_off
        self._cut_off_since = inf
        self._follow_members = follow_members

    async def run(self) -> None:
        ticker = Ticker(LOOK_EVERY_S)
        while True:
            await ticker.next()
            try:
                self._tick(asyncio.get_running_loop().time())
            except Exception:
                # The next tick may succeed, and the rest of the server depends on it.
                report_failure(log, "housekeeping failed")

    def _tick(self, now: float) -> None:
        self._liveness.look()
        self._relay.look()
        self._databases.look()
        self._expire_stranded_proposals(now)
        self._restart_fence.look()
        self._disks.look()
        self._follow_members()
        self._clocks.look(now)
        self._ready_servers.look()
        self._balance_leaders(now)
        self.truncate_logs()
        self._engine.tidy()
        self._snapshots.tidy()

    def _expire_stranded_proposals(self, now: float) -> None:
        """Report an unknown outcome. Keep-alives would hold a driver for its whole timeout."""
        self._cut_off_since = min(self._cut_off_since, now) if self._is_cut_off() else inf
        if now - self._cut_off_since >= CUT_OFF_S_MAX:
            for replica in self._host.replicas.values():
                if not replica.is_leader and replica.leader not in self._connected:
                    replica.expire(inf)

    def _balance_leaders(self, now: float) -> None:
        """Move leaders to their preferred servers, and away from full disks and fast clocks."""
        ahead = self._clocks.ahead_ms()
        unfit = self._disks.without_room.union(ahead)
        balancer = self._leader_balancer
        balancer.send_home(now, unfit)
        balancer.send_away(unfit, all_of_them=self._node_id in ahead)

    def truncate_logs(self) -> None:
        """Truncate each Raft log to the bounds in ``RaftConfig``, which grow with the data."""
        config = self._config
        for group in self._watch.take():
            if (replica := self._host.replicas.get(group)) is None or _is_small(replica, config):
                self._large.discard(group)
            else:
                self._large.add(group)
        data = (self._engine.disk_bytes() - self._engine.reserve_bytes) // max(1, len(self._large))
        keep = max(config.log_keep_bytes, data // 8)
        most = max(config.log_bytes_max, data // 2)
        for replica in self._long.replicas():
            # All data of a restore passes through the logs twice. Entries that are dropped while
            # still in a memtable are never written to an SST file or compacted.
            is_short = replica.mode.name == "restoring" and self._is_group_caught_up(replica)
            self._host.truncate(replica, config.log_keep_bytes // 8 if is_short else keep, most)

    def _is_group_caught_up(self, replica: Replica) -> bool:
        """Return whether the other replicas of the group keep up.

        A follower only knows which are connected; Raft keeps the entries they lack in any case.
        """
        raft = replica.raft
        others = set(raft.configuration.members) - {replica.id}
        if replica.is_leader:
            return all(raft.match_index(other) >= replica.applied for other in others)
        return all(replica.members.get(other) in self._connected for other in others)


def _may_truncate(replica: Replica, config: RaftConfig) -> bool:
    """True if the log is well above the least that is kept in the replica's mode."""
    least = config.log_keep_bytes // (8 if replica.mode.name == "restoring" else 1)
    return replica.log.size >= least + least // 2


def _is_small(replica: Replica, config: RaftConfig) -> bool:
    """True if all that the group has ever written is too little to truncate."""
    return replica.log.size < config.log_keep_bytes // 8 and replica.log.first_index() == 1
