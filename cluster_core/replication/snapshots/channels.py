"""Channels of snapshot transfers.

A transfer uses separate calls, so that it delays no heartbeat. While the direct link to the
receiver is broken, its requests share the tunnel with the other frames (``messaging/relay.py``).
"""

from collections.abc import Awaitable, Callable
from functools import partial
from typing import Final

from cluster_core.common.ports import Transport
from cluster_core.common.scheduling.deadlines import within
from cluster_core.common.types import NodeId, name_of
from cluster_core.errors import NoLeader, Unreachable
from cluster_core.replication.messaging.methods import RAW, Method
from cluster_core.replication.messaging.relay import Relay
from cluster_core.replication.messaging.rpc import PeerRpc
from cluster_core.replication.snapshots.messages import SNAPSHOT
from cluster_core.replication.snapshots.receiver import Receiver

__all__ = ["Channel", "Channels"]

CALL_TIMEOUT_S: Final = 5.0

_RELAYED: Final = Method("snapshot.transfer", RAW, RAW, read_only=True)
"""Requests may be repeated, so a lost response needs no error of its own."""

Channel = Callable[[bytes], Awaitable[bytes]]
"""Sends one request, and returns the response. Raises Unreachable, or the receiver's error."""


class Channels:
    """``address_of(node)`` returns a peer's address."""

    def __init__(
        self,
        transport: Transport,
        relay: Relay,
        rpc: PeerRpc,
        receiver: Receiver,
        address_of: Callable[[NodeId], str],
    ) -> None:
        self._transport = transport
        self._relay = relay
        self._rpc = rpc
        self._address_of = address_of
        rpc.serve(_RELAYED, lambda peer, body: receiver.serve(body, certified=name_of(peer)))

    def to(self, node: NodeId) -> Channel:
        return partial(self._call, node, self._address_of(node))

    async def _call(self, node: NodeId, address: str, body: bytes) -> bytes:
        if node not in self._relay.relayed():
            return await self._transport.call(address, SNAPSHOT, body, timeout=CALL_TIMEOUT_S)
        try:
            return await self._rpc.call(node, _RELAYED, body, within(CALL_TIMEOUT_S))
        except NoLeader as error:
            raise Unreachable(error.detail) from None
