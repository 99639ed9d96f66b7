"""Liveness: drives the failure detector and the gossip protocol.

The local failure detector (``topology/membership/failure_detector.py``) tells which peers this
server can reach. Only the members together can tell whether a server is dead
(``topology/membership/gossip.py``). That shared verdict drives status, events and re-replication.
"""

import asyncio
import logging
from collections.abc import Callable, Collection
from typing import Final

import msgspec

from cluster_core.common.config import MembershipConfig
from cluster_core.common.ports import Random
from cluster_core.common.types import NodeId
from cluster_core.replication.messaging.rpc import PeerRpc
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
"""Interval between checks. A gap of twice this long counts as a pause of this process."""

_GOSSIP: Final = "gossip"

_encode: Final = msgspec.msgpack.Encoder().encode
_decode: Final = msgspec.msgpack.Decoder(Message).decode


class Liveness:
    """Combines local failure detection with the members' gossip.

    ``up`` holds the connected peers, and ``present()`` returns the serving members. ``on_change``
    is called for each change of the shared verdict.
    """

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
        self._detector = FailureDetector(config, [], now)
        self._gossip = Gossip(rpc.node_id, self._detector, config, random)
        rpc.handle_at_once(_GOSSIP, self._serve, timeless=True)

    def set_members(self, others: Collection[NodeId]) -> None:
        self._detector.set_members(others, self._now())
        self._gossip.set_members(others)

    # Transport callbacks.

    def heard(self, peer: NodeId) -> None:
        self._detector.heard(peer, self._awake.at(self._time()))

    def lost(self, peer: NodeId) -> None:
        self._detector.lost(peer, self._now())

    # Queries.

    def state(self, node: NodeId) -> MemberState:
        """Return the members' shared verdict on ``node``."""
        return self._gossip.state(node)

    def is_heard(self, node: NodeId) -> bool:
        """Return whether this server hears ``node``, regardless of gossip. It hears itself."""
        return self._detector.state(node) == "active"

    def is_confirmed(self, node: NodeId) -> bool:
        """As :meth:`is_heard`, but False for a peer that has not been heard since the start."""
        return self.is_heard(node) and (node == self._rpc.node_id or self._detector.knows(node))

    def is_alive(self, node: NodeId) -> bool:
        """Return whether this server or another one has just heard ``node``."""
        return self._gossip.is_alive(node, self._now())

    def unheard_s(self, node: NodeId) -> float:
        """Return how long this server has not heard ``node``."""
        return self._detector.silent_s(node, self._now())

    def silent_s(self, node: NodeId) -> float:
        """Return how long neither this server nor a majority of present members has heard it."""
        return self._gossip.silent_s(node, self._present(), self._now())

    def look(self) -> None:
        """Advance the detector and gossip. Call it every ``LOOK_EVERY_S``."""
        now = self._awake.look(self._time())
        for peer in sorted(self._up):
            self._detector.heard(peer, now)
        for seen in self._detector.tick(now):
            if seen.after == "active":
                log.debug("this server hears %s again", seen.node)
            elif seen.before == "active":
                log.debug("this server does not hear %s", seen.node)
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
