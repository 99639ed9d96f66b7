"""Disk monitor: tracks which servers have a full or failed disk.

Each server checks its own disk and tells its peers of changes, and repeats this periodically
because messages may be lost. A client write needs room on a majority of its partition's voters, so
it is refused while the disks can still take terms, votes, transaction decisions and clock ceilings.

A server whose disk has failed or is completely full reports that it has no replicas, and the groups
that it led elect new leaders at once. It keeps forwarding requests and so appears alive, but if the
condition lasts, its replicas are re-replicated like those of a dead server.
"""

import asyncio
from collections.abc import Callable
from typing import Final

import msgspec

from cluster_core.common.ports import Engine, StorageState
from cluster_core.common.types import NodeId
from cluster_core.errors import StorageFull
from cluster_core.graph.model.events import EventType
from cluster_core.replication.host import ReplicationHost
from cluster_core.replication.messaging.methods import EMPTY, Method
from cluster_core.replication.messaging.rpc import PeerRpc

__all__ = ["DiskMonitor"]


RESEND_EVERY: Final = 25
"""The state is sent again after this many checks, which is five seconds."""


class _DiskReport(msgspec.Struct, array_like=True, frozen=True):
    state: StorageState
    has_replicas: bool


_REPORT: Final = Method("storage", _DiskReport, EMPTY)


class DiskMonitor:
    """Exchanges disk states with the peers and passes them to the Raft host.

    ``publish(type, node, detail)`` reports StorageFull and StorageRecovered. ``was_full`` is the
    state last reported for this server before its store was reopened.
    """

    def __init__(
        self,
        engine: Engine,
        host: ReplicationHost,
        rpc: PeerRpc,
        publish: Callable[[EventType, NodeId, str], None],
        *,
        was_full: bool,
    ) -> None:
        self._engine = engine
        self._host = host
        self._rpc = rpc
        self._publish = publish
        self._peers: dict[NodeId, _DiskReport] = {}
        self._broken: dict[NodeId, float] = {}
        """The event-loop time since which each peer has had no replicas. The entry stays if the
        peer stops.
        """
        self._sent: dict[NodeId, _DiskReport] = {}
        """The last message sent to each peer."""
        self._looks = 0
        self._reported = {host.node_id} if was_full else set()
        """The servers whose disks were last published as full."""
        rpc.serve(_REPORT, self._serve)

    @property
    def state(self) -> StorageState:
        """The state of this server's disk."""
        error = self._host.storage_error
        if error is None:
            return self._engine.state
        return "full" if isinstance(error, StorageFull) else "failed"

    def states(self) -> dict[NodeId, StorageState]:
        """Return the disk states of this server and of the peers that have reported theirs."""
        told = {peer: self._peers[peer].state for peer in sorted(self._peers)}
        return {self._host.node_id: self.state, **told}

    @property
    def without_room(self) -> frozenset[NodeId]:
        return frozenset(node for node, state in self.states().items() if state != "ok")

    def has_replicas(self, node: NodeId) -> bool:
        """False if ``node`` has given up its replicas because of its disk, as last reported."""
        if node == self._host.node_id:
            return self._host.storage_error is None
        return node not in self._broken

    def broken_s(self, node: NodeId) -> float:
        """Return how long ``node`` has reported being without replicas because of its disk."""
        now = asyncio.get_running_loop().time()
        return now - self._broken.get(node, now)

    def look(self) -> None:
        """Check this server's disk and inform the peers."""
        self._host.check_storage()
        if self._host.storage_error is None:
            self._engine.has_room()
        self._looks += 1
        if self._looks % RESEND_EVERY == 0:
            self._sent.clear()
        report = _DiskReport(self.state, self._host.storage_error is None)
        for peer in sorted(self._rpc.peers):
            if self._sent.get(peer) != report:
                self._sent[peer] = report
                self._rpc.notify(peer, _REPORT, report)
        self._note(self._host.node_id, self.state)
        self._host.set_full(self.without_room)

    def on_peer_down(self, peer: NodeId) -> None:
        """Forget the state of a disconnected peer, which accepts no writes anyway."""
        self._peers.pop(peer, None)
        self._sent.pop(peer, None)

    async def _serve(self, peer: NodeId, report: _DiskReport) -> None:
        before = self._peers.get(peer)
        self._peers[peer] = report
        if report.has_replicas:
            self._broken.pop(peer, None)
        else:
            self._broken.setdefault(peer, asyncio.get_running_loop().time())
        if not report.has_replicas and (before is None or before.has_replicas):
            self._host.on_peer_down(peer)
        if before is None or before.state != report.state:
            self._note(peer, report.state)
            self._host.set_full(self.without_room)

    def _note(self, node: NodeId, state: StorageState) -> None:
        is_full, was_full = state == "full", node in self._reported
        if is_full and not was_full:
            self._reported.add(node)
            self._publish(EventType.STORAGE_FULL, node, f"the disk of {node} is full")
        elif was_full and state == "ok":
            self._reported.discard(node)
            self._publish(EventType.STORAGE_RECOVERED, node, f"the disk of {node} has room again")
