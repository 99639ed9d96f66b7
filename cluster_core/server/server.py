"""A running server: starts and stops its subsystems, and tells them of changes among the peers."""

import asyncio
from collections.abc import Mapping, Sequence
from typing import Final

from cluster_core.common.ports import (
    Peer,
)
from cluster_core.common.scheduling.supervision import Work
from cluster_core.common.types import META_GROUP, NodeId
from cluster_core.replication.log_store import INITIAL_TERM
from cluster_core.server.wiring import Subsystems

__all__ = ["Server"]

FIRST_CAMPAIGN_S: Final = 0.3
"""In a new cluster, the preferred leaders campaign within this time after the start."""


class Server(Subsystems):
    """One cluster member, over one open store. ``Lifecycle`` owns it."""

    was_restarted = False
    """True if the server started with Raft state on disk, which may be out of date."""
    has_caught_up = False
    """True once all its replicas have been seen to be current (``health.catch_up_of``)."""
    _peers: Mapping[NodeId, Peer] = {}
    """The peers to which the transport keeps a stream."""
    _tasks: Sequence[asyncio.Task[None]] = ()

    def start(self) -> None:
        """Load the local replicas, connect to the peers and start the background tasks."""
        self.tables[META_GROUP] = self.member_directory.members.meta_table()
        self._local_replicas.load()
        self.comparison.load(self.tables)
        finite: dict[str, Work] = {"arrival": self.join_progress.run}
        if self.generated_secret is not None:
            self.generated_secret.refresh()  # before any peer is served
            finite["cluster secret"] = self.generated_secret.run
        if self.config.keys.has_administrator:
            finite["first administrator"] = self.first_administrator.run
        is_new = all(one.raft.term <= INITIAL_TERM for one in self.host.replicas.values())
        self.was_restarted = not is_new
        self._follow_members()
        self.host.start()
        self.storage.look()
        loop = asyncio.get_running_loop()
        work = {
            "transaction sweep": self._sweep.run,
            "history retention": self._retention.run,
            "backups": self.backups.run,
            "database upkeep": self.upkeep.run,
            "API keys": self.credentials.run,
            "replica placement": self._local_replicas.run,
            "database drops": self.database_drops.run,
            "replica mover": self._replica_mover.run,
            "standby replication": self.following.driver.run,
            "restart fence": self.following.restart_fence.run,
            "rebalancer": self.rebalancer.run,
            "replica comparison": self.comparison.run,
            "member discovery": self.member_directory.run,
            "cluster version": self.cluster_version.run,
            "release check": self.release_check.run,
            "housekeeping": self.housekeeping.run,
        }
        self.default.start()
        self._tasks = [
            *(self.supervisor.start(name, run) for name, run in work.items()),
            *(self.supervisor.start(name, run, may_return=True) for name, run in finite.items()),
        ]
        if is_new or self.member_directory.members.present == [self.node_id]:
            loop.call_later(
                self.random.uniform(0.3, 1.0) * FIRST_CAMPAIGN_S, self._campaign_for_own
            )

    def _campaign_for_own(self) -> None:
        """Campaign at once in the groups that prefer this server as leader.

        This skips the election timeout in a new cluster and in a cluster of one server.
        """
        if self.clocks.own_ahead_ms:
            return
        for group, replica in self.host.replicas.items():
            if self.leaderships.preferred(group) == self.node_id and not replica.raft.leader:
                replica.raft.campaign()
                self.host.mark(replica)

    async def hand_over(self, *, grace_s: float = 1.0) -> None:
        """Transfer leaderships before a stop. Requests are forwarded to the new leaders."""
        self.ready_servers.withdraw()
        await self.leaderships.hand_over(grace_s)

    async def stop(self) -> None:
        """Stop at once. Requests in flight fail as not executed or with an unknown outcome."""
        for task in self._tasks:
            task.cancel()
        self.databases.stop_tasks()
        await asyncio.gather(*self._tasks, return_exceptions=True)
        await self.clocks.close()
        await self.member_directory.close()
        await self.outgoing.close()
        await self.incoming.close()
        await self.databases.close()
        await self.budgets.close()
        await self.host.stop()
        await self.rpc.close()

    # Members.

    def _follow_members(self) -> None:
        """Apply the latest known member list to the meta group, the monitors and the transport."""
        self.events.members_changed(self.member_directory.members)
        own = self.member_directory.members.find(self.node_id)
        if own is None or own.state == "removed":
            self._on_removed()
            return
        table = self.tables[META_GROUP] = self.member_directory.members.meta_table()
        meta = self.host.find(META_GROUP)
        if meta is not None:
            meta.members = table.members
        leaving = () if meta is None else meta.raft.configuration.members
        peers = self.member_directory.peers(leaving)
        if peers != self._peers:
            self._peers = peers
            watched = [member.node_id for member in self.member_directory.members]
            watched.remove(self.node_id)
            self.liveness.set_members(watched)
            self.comparison.set_members(watched)
            self.relay.set_peers(peers)
        self._transport.identify(self.member_directory.hello())

    # Callbacks of the relay, which the transport calls.

    def on_frames(self, peer: NodeId, frames: list[bytes]) -> None:
        self.liveness.heard(peer)
        self.rpc.on_frames(peer, frames)

    def on_peer_up(self, peer: NodeId) -> None:
        self.peers_up[peer] = asyncio.get_running_loop().time()
        self.rpc.on_peer_up(peer)
        self.leaderships.on_peer_up(peer)
        self.liveness.heard(peer)
        self.clocks.on_peer_up(peer)
        self.ready_servers.on_peer_up(peer)
        self.release_check.on_peer_up()

    def on_peer_down(self, peer: NodeId) -> None:
        self.peers_up.pop(peer, None)
        self.liveness.lost(peer)
        self.host.on_peer_down(peer)
        self.rpc.on_peer_down(peer)
        self.router.on_peer_down(peer)
        self.heartbeats.on_peer_down(peer)
        self.databases.on_peer_down(peer)
        self.storage.on_peer_down(peer)
        self.clocks.on_peer_down(peer)
        self.ready_servers.on_peer_down(peer)
