"""Quorum guard: delays a stop until each Raft group has a caught-up majority without this server.

A stopping server repeats three steps:

1. It stops offering its replicas to other stopping servers.
2. It asks its peers which replicas they offer, and leaves if those are a majority in each group.
3. Otherwise it offers its own again, and backs off for a random time.

Of several servers that leave, the last to take step 1 has counted none of the others. So a majority
remains, without a leader or a lock that could outlive its holder.

Nothing waits in vain: not for a group that is too small to spare a voter or has lost its majority
already, and not when all connected servers are stopping.
"""

import asyncio
import logging
from collections.abc import Callable, Mapping
from typing import Final

import msgspec

from cluster_core.common.scheduling.deadlines import within
from cluster_core.common.types import GroupId, NodeId, name_of
from cluster_core.errors import InternalError, KotobaError
from cluster_core.replication.messaging.methods import EMPTY, Method
from cluster_core.replication.replica import Replica
from cluster_core.server.redundancy import is_catching_up
from cluster_core.server.server import Server

__all__ = ["QuorumGuard"]

log = logging.getLogger("kotoba.members")

RESPONSE_S: Final = 2.0
BACKOFF_S: Final = (0.1, 0.5)
VOTERS_MIN: Final = 3
"""A smaller group can never spare a voter."""


class _Offer(msgspec.Struct, array_like=True, frozen=True):
    """The groups in which a stopping server may count on the sender."""

    groups: list[GroupId] = []
    is_stopping: bool = False


_OFFER: Final = Method("stop.offer", EMPTY, _Offer, timeless=True)


class QuorumGuard:
    """Both sides of the protocol. While ``is_broken()``, a server neither waits nor counts."""

    def __init__(self, node: Server, is_broken: Callable[[], bool]) -> None:
        self._node = node
        self._is_broken = is_broken
        self._is_backing_off = False
        node.rpc.serve(_OFFER, self._serve)

    async def wait(self, seconds: float) -> None:
        """Become unready, and return when this server may stop, or after ``seconds``."""
        self._node.ready_servers.withdraw()
        obstacle = None
        try:
            async with asyncio.timeout(seconds):
                while not self._is_broken() and (found := await self._obstacle()):
                    if found != obstacle:
                        log.info("waiting to stop: %s", found)
                    obstacle = found
                    await self._back_off()
        except TimeoutError:
            log.warning("stopping after %g s, although %s", seconds, obstacle or "a peer is silent")

    async def _back_off(self) -> None:
        self._is_backing_off = True
        try:
            await asyncio.sleep(self._node.random.uniform(*BACKOFF_S))
        finally:
            self._is_backing_off = False

    async def _obstacle(self) -> str | None:
        """Ask the peers, and return why this server must stay, if it must."""
        peers = sorted(self._node.rpc.peers)
        offers = await asyncio.gather(*map(self._ask, peers))
        if all(offer.is_stopping for offer in offers):
            return None
        offered = {peer: set(offer.groups) for peer, offer in zip(peers, offers, strict=True)}
        replicas = self._node.host.replicas.values()
        awaited = {
            name_of(peer) for replica in replicas for peer in self._awaited(replica, offered)
        }
        if not awaited:
            return None
        return f"a majority needs this server in place of {', '.join(sorted(awaited))}"

    def _awaited(self, replica: Replica, offered: Mapping[NodeId, set[GroupId]]) -> set[NodeId]:
        """Return the voters whose absence makes ``replica`` indispensable, if it is."""
        node, configuration = self._node, replica.raft.configuration
        awaited: set[NodeId] = set()
        for voters in (configuration.voters, configuration.outgoing):
            if replica.id not in voters or len(voters) < VOTERS_MIN:
                continue
            others = {
                server
                for voter, server in replica.members.items()
                if voter in voters and voter != replica.id
            }
            working = set(filter(node.storage.has_replicas, others & node.rpc.peers))
            staying = {peer for peer in working if replica.group in offered.get(peer, ())}
            majority = len(voters) // 2 + 1
            if len(staying) < majority <= len(working) + 1:
                awaited |= others - staying
        return awaited

    async def _ask(self, peer: NodeId) -> _Offer:
        node = self._node
        try:
            return await node.rpc.call(peer, _OFFER, None, within(RESPONSE_S))
        except InternalError:  # its release lacks the method, and tells only its readiness
            return _Offer(list(node.tables) if node.ready_servers.is_peer_ready(peer) else [])
        except KotobaError:
            return _Offer()

    async def _serve(self, peer: NodeId, request: None) -> _Offer:
        node = self._node
        is_stopping = node.ready_servers.is_stopping
        if self._is_broken() or (is_stopping and not self._is_backing_off):
            return _Offer([], is_stopping)
        groups = [group for group in node.host.replicas if not is_catching_up(node, group)]
        return _Offer(groups, is_stopping)
