"""Refusals: states in which a server replicates and votes, but turns its own clients away.

Such a server diverts its clients if it has a *substitute*: an available peer that refuses fewer
clients. It then leaves the routing tables and fails its readiness probes. The best available server
has no substitute, so a cause that all servers share takes none out of service.

A server that lacks only signing keys still serves passwords and API keys. It passes its probes, or
an outage of the identity provider would stall every rolling restart and rollback.

Servers exchange their states only while one of them refuses. A peer that has sent none is no
substitute: it may share the cause.
"""

from collections.abc import Callable, Sequence
from typing import Final, NamedTuple

import msgspec

from cluster_core.common.types import NodeId
from cluster_core.replication.messaging.methods import EMPTY, Method
from cluster_core.replication.messaging.rpc import PeerRpc

__all__ = ["CAUSES", "Refusals"]


class _Cause(NamedTuple):
    severity: int
    """Higher if it affects more clients."""
    predicate: str
    """It has no details, because probes need no credentials."""


CAUSES: Final = {
    "query_log": _Cause(3, "cannot write its query log, and refuses data requests"),
    "no_credentials": _Cause(3, "requires credentials, but the cluster has no user or API key"),
    "certificate": _Cause(2, "has an expired certificate"),
    "signing_keys": _Cause(1, "has no keys of an identity provider, and refuses its tokens"),
}
_UNKNOWN: Final = _Cause(3, "refuses requests")

EXPIRY_LOOKS: Final = 25
"""A peer's state is forgotten after this many checks, which is five seconds."""


class _State(msgspec.Struct, array_like=True, frozen=True):
    is_available: bool
    causes: list[str]


_STATE: Final = Method("refusals", _State, EMPTY, timeless=True)


class Refusals:
    """``causes()`` returns keys of ``CAUSES``; ``is_available()`` is readiness apart from them.

    That includes having caught up, or a load balancer could be left without any server.
    """

    def __init__(
        self,
        rpc: PeerRpc,
        causes: Callable[[], Sequence[str]],
        is_available: Callable[[], bool],
    ) -> None:
        self._rpc = rpc
        self._causes = causes
        self._is_available = is_available
        self.own: list[str] = []
        """This server's causes at the latest check."""
        self._looks = 0
        self._received: dict[NodeId, tuple[_State, int]] = {}
        """Each peer's state, and the number of the check at which it expires."""
        rpc.serve(_STATE, self._serve)

    def look(self) -> None:
        """Check this server, and send its state if any server refuses or has just recovered."""
        self._looks += 1
        previous, self.own = self.own, list(self._causes())
        if previous or self.own or any(state.causes for state in self._peers().values()):
            state = _State(self._is_available(), self.own)
            for peer in sorted(self._rpc.peers):
                self._rpc.notify(peer, _STATE, state)

    def substitutes(self) -> list[NodeId]:
        """Return the peers that this server's clients should use instead."""
        return [
            peer
            for peer, state in self._peers().items()
            if state.is_available and _severity(state.causes) < _severity(self.own)
        ]

    def fails_probes(self) -> bool:
        return bool(self.substitutes()) and self.own != ["signing_keys"]

    def of(self, server: NodeId) -> list[str]:
        """Describe the refusals of a server, each as the predicate of a sentence."""
        causes = {peer: state.causes for peer, state in self._peers().items()}
        causes[self._rpc.node_id] = self.own
        return [CAUSES.get(cause, _UNKNOWN).predicate for cause in causes.get(server, ())]

    def _peers(self) -> dict[NodeId, _State]:
        return {
            peer: state
            for peer, (state, expiry) in self._received.items()
            if self._looks < expiry and peer in self._rpc.peers
        }

    async def _serve(self, peer: NodeId, state: _State) -> None:
        self._received[peer] = state, self._looks + EXPIRY_LOOKS


def _severity(causes: Sequence[str]) -> int:
    return max((CAUSES.get(cause, _UNKNOWN).severity for cause in causes), default=0)
