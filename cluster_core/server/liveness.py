"""Who is alive: what this node hears, and what the members think of each other.

By its own ears (``topology/membership/failure_detector.py``) a node knows whom it can reach. Whether somebody is
dead, only all together can tell (``membership/gossip.py``): that is what status and events say, and
by it replicas are replaced.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Collection
from typing import Final

import msgspec

from cluster_core.common.config import MembershipConfig
from cluster_core.common.ports import Random
from cluster_core.common.types import NodeId
from cluster_core.replication.rpc import PeerRpc
from cluster_core.topology.membership.failure_detector import (
    AwakeTime,
    FailureDetector,
    MemberState,
    Transition,
)
from cluster_core.topology.membership.gossip import Gossip, Message, Output

__all__ = ["LOOK_EVERY_S", "Liveness"]

log = logging.getLogger("kotoba.members")

LOOK_EVERY_S: Final = 0.2
"""How often a node looks at it. Twice as long is taken for late."""

_GOSSIP: Final = "gossip"

_encode: Final = msgspec.msgpack.Encoder().encode
_decode: Final = msgspec.msgpack.Decoder(Message).decode


class Liveness:
    """See the module. ``up`` are the peers whose streams stand, ``present()`` the members that
    serve. ``on_change`` hears of each change of the members' opinion."""

    def __init__(
        self,
        rpc: PeerRpc,
        config: MembershipConfig,
        random: Random,
        *,
        up: Collection[NodeId],
        present: Callable[[], Collection[NodeId]],
        on_change: Callable[[Transition], None],
    ) -> None:
        self._rpc = rpc
        self._up = up
        self._present = present
        self._on_change = on_change
        self._time = asyncio.get_running_loop().time
        now = self._time()
        self._awake = AwakeTime(now, 2 * LOOK_EVERY_S)
        self._ears = FailureDetector(config, [], now)
        self._gossip = Gossip(rpc.node_id, self._ears, config, random)
        rpc.handle_at_once(_GOSSIP, self._serve, timeless=True)

    def set_members(self, others: Collection[NodeId]) -> None:
        self._ears.set_members(others, self._now())
        self._gossip.set_members(others)

    # What the transport tells.

    def heard(self, peer: NodeId) -> None:
        self._ears.heard(peer, self._now())

    def lost(self, peer: NodeId) -> None:
        self._ears.lost(peer, self._now())

    # What to think of it.

    def state(self, node: NodeId) -> MemberState:
        """What the members think of ``node``."""
        return self._gossip.state(node)

    def is_heard(self, node: NodeId) -> bool:
        """By this node, whatever the others say. It hears itself."""
        return self._ears.state(node) == "active"

    def is_confirmed(self, node: NodeId) -> bool:
        """As :meth:`is_heard`, but False for a peer that has not been heard since the start."""
        return self.is_heard(node) and (node == self._rpc.node_id or self._ears.knows(node))

    def unheard_s(self, node: NodeId) -> float:
        """For how long this node has not heard it."""
        return self._ears.silent_s(node, self._now())

    def silent_s(self, node: NodeId) -> float:
        """For how long neither this node nor a majority of the present members has heard it."""
        return self._gossip.silent_s(node, self._present(), self._now())

    def look(self) -> None:
        """To be called every ``LOOK_EVERY_S``."""
        now = self._awake.look(self._time())
        for peer in sorted(self._up):
            self._ears.heard(peer, now)
        for seen in self._ears.tick(now):
            if seen.after == "active":
                log.debug("this node hears %s again", seen.node)
            elif seen.before == "active":
                log.debug("this node does not hear %s", seen.node)
        output = self._gossip.tick(now)
        self._send(output)
        for change in output.changes:
            self._on_change(change)

    def _serve(self, peer: NodeId, request_id: int, body: bytes) -> None:
        self._send(self._gossip.step(peer, _decode(body), self._now()))

    def _send(self, output: Output) -> None:
        for peer, message in output.messages:
            self._rpc.tell(peer, _GOSSIP, _encode(message))

    def _now(self) -> float:
        return self._awake.at(self._time())
