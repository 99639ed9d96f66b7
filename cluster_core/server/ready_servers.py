"""Readiness of the members, for the routing tables of Bolt drivers.

A server with a Bolt port tells its peers whether it is ready. A connected peer counts as ready
until it has said otherwise.
"""

from collections.abc import Callable
from typing import Final

from cluster_core.catalog.servers.member_directory import MemberDirectory
from cluster_core.common.types import NodeId
from cluster_core.replication.messaging.methods import EMPTY, Method
from cluster_core.replication.messaging.rpc import PeerRpc
from cluster_core.server.refusals import Refusals

__all__ = ["ReadyServers"]

RESEND_EVERY: Final = 25
"""The state is sent again after this many checks, which is five seconds."""

_READY: Final = Method("ready", bool, EMPTY, timeless=True)


class ReadyServers:
    """Exchanges readiness with the peers. ``is_ready()`` is this server's own."""

    def __init__(
        self,
        rpc: PeerRpc,
        directory: MemberDirectory,
        is_ready: Callable[[], bool],
        refusals: Refusals,
    ) -> None:
        self._rpc = rpc
        self._directory = directory
        self._is_ready = is_ready
        self._refusals = refusals
        self._has_bolt = directory.place_of(rpc.node_id).bolt_address is not None
        self.is_stopping = False
        self._announced = False
        self._looks = 0
        self._peers: dict[NodeId, bool] = {}
        rpc.serve(_READY, self._serve)

    def bolt_addresses(self, among: set[NodeId] | None = None) -> list[str]:
        """Return the Bolt addresses of the connected members that are ready."""
        ready = {peer for peer in self._rpc.peers if self.is_peer_ready(peer)}
        if self._own_state():
            ready.add(self._rpc.node_id)
        return self._directory.bolt_addresses(ready if among is None else ready & among)

    def is_peer_ready(self, peer: NodeId) -> bool:
        return self._peers.get(peer, True)

    def unreachable_bolt_addresses(self) -> list[str]:
        members = {member.node_id for member in self._directory.members}
        return self._directory.bolt_addresses(members - self._rpc.peers - {self._rpc.node_id})

    def look(self) -> None:
        """Announce a change of this server's readiness."""
        self._refusals.look()
        if not self._has_bolt:
            return
        self._looks += 1
        state = self._own_state()
        if state != self._announced or self._looks % RESEND_EVERY == 0:
            self._announced = state
            for peer in sorted(self._rpc.peers):
                self._rpc.notify(peer, _READY, state)

    def withdraw(self) -> None:
        """Leave all routing tables, because this server is stopping."""
        self.is_stopping = True
        self.look()

    def on_peer_up(self, peer: NodeId) -> None:
        if self._has_bolt:
            self._rpc.notify(peer, _READY, self._announced)

    def on_peer_down(self, peer: NodeId) -> None:
        self._peers.pop(peer, None)

    def _own_state(self) -> bool:
        substitutes = self._refusals.substitutes()
        if substitutes and self._directory.bolt_addresses(substitutes):
            return False
        return not self.is_stopping and self._is_ready()

    async def _serve(self, peer: NodeId, is_ready: bool) -> None:
        self._peers[peer] = is_ready
