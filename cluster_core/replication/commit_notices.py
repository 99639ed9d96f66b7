"""Commit notices: how followers learn of a commit that no further Append follows.

With many groups, nearly every write is the only one of its group for a while. A frame for each
notice would add half to the frames of a write, and make each follower wake up and write to its
store once more. So a notice is piggybacked on the next Raft frame to the follower's server,
whatever its groups, and is applied in the flush that this frame causes. Notices take a frame of
their own only if a reader may be waiting:

=============================================== ====================================================
A read point was just sent to another server    at once
``Replica.awaited_index`` covers the entry      within ``AWAITED_S``
Otherwise                                       never: the next tick's beat carries the index
=============================================== ====================================================

A notice is built when it is sent, so a deposed leader sends none. It promises nothing about the
clock or the disk of its sender, and waits for neither.
"""

import asyncio
from collections.abc import Callable
from typing import Final

from cluster_core.common.types import NodeId, ReplicaId
from cluster_core.raft.messages import Message
from cluster_core.replication.replica import Replica

__all__ = ["AWAITED_S", "CommitNotices"]

AWAITED_S: Final = 0.01
"""The longest that a notice waits for a frame to carry it, if a reader may be waiting."""


class CommitNotices:
    """Sends the Raft messages of a server through ``send``, and adds the notices that are due."""

    def __init__(self, send: Callable[[NodeId, list[Message]], None]) -> None:
        self._send = send
        self._due: dict[NodeId, dict[Replica, ReplicaId]] = {}
        """For each server, the local leaders that may owe it a notice, and their followers."""
        self._timers: dict[NodeId, asyncio.TimerHandle] = {}

    def add(self, replica: Replica) -> None:
        """Queue the notices that the leader ``replica`` owes."""
        for follower, commit_sent in replica.raft.untold():
            node = replica.members.get(follower)
            if node is None:
                continue
            self._due.setdefault(node, {})[replica] = follower
            if commit_sent < replica.awaited_index and node not in self._timers:
                loop = asyncio.get_running_loop()
                self._timers[node] = loop.call_later(AWAITED_S, self.send, node, [])

    def send_now(self, replica: Replica) -> None:
        """Send the notices that ``replica`` owes, and all others for the same servers."""
        for follower, _ in replica.raft.untold():
            if (node := replica.members.get(follower)) is not None:
                self._due.setdefault(node, {})[replica] = follower
                self.send(node, [])

    def send(self, peer: NodeId, messages: list[Message]) -> None:
        """Send ``messages`` and the notices for ``peer`` as one frame."""
        if due := self._due.pop(peer, None):
            if timer := self._timers.pop(peer, None):
                timer.cancel()
            for replica, follower in due.items():
                if notice := replica.raft.commit_notice(follower):
                    messages.append(notice)
        if messages:
            self._send(peer, messages)

    def close(self) -> None:
        for timer in self._timers.values():
            timer.cancel()
        self._timers.clear()
        self._due.clear()
