"""The messages of a snapshot round, and the side of each server that responds to them.

``snapshot_rounds.py`` has the protocol and its proof.
"""

from collections.abc import Callable
from typing import Final

import msgspec

from cluster_core.common.hlc import HybridClock
from cluster_core.common.types import NodeId, Timestamp
from cluster_core.errors import NoLeader
from cluster_core.replication.ack_barrier import Reader
from cluster_core.replication.confirmed_leaders import ConfirmedLeaders
from cluster_core.replication.messaging.rpc import NO_ANSWER
from cluster_core.replication.replica_tables import Here
from cluster_core.replication.router import Router

__all__ = ["YES", "Release", "RoundRequest", "RoundResponse", "SnapshotResponder"]


class RoundRequest(msgspec.Struct, array_like=True, frozen=True):
    """A round 1 request. With ``hold_ms`` 0, nothing is held or refused.

    ``known`` is the runner's version of the peer's replica table.
    """

    number: int
    timestamp: Timestamp
    hold_ms: int
    known: int
    is_for_clients: bool = False
    """Unused. It keeps the position of the next field."""
    is_shared: bool = False
    """True if the runner's last verified round served the readers of several servers."""


class RoundResponse(msgspec.Struct, array_like=True, frozen=True):
    """A round 1 response. A ``clock`` above the requested timestamp is a refusal.

    ``indexes`` are the last log indexes of the led partitions, in replica table order. ``ticket``
    announces the readers that wait for this runner (``snapshot_delegation.py``).
    """

    clock: Timestamp
    version: int = 0
    indexes: list[int] = []
    table: list[Here] | None = None
    ticket: int = 0


class Release(msgspec.Struct, array_like=True, frozen=True):
    """A round 2 request. The response is ``YES`` or ``NO``, and a ticket may follow it."""

    number: int
    version: int


YES: Final = b"\x01"
NO: Final = b"\x00"

_encode = msgspec.msgpack.Encoder().encode
_decode_request = msgspec.msgpack.Decoder(RoundRequest).decode
_decode_release = msgspec.msgpack.Decoder(Release).decode


class SnapshotResponder:
    """Serves both rounds. ``announce(runner)`` returns the ticket for a response, or 0.

    ``on_round(runner, request)`` is called first.
    """

    def __init__(
        self,
        router: Router,
        leaders: ConfirmedLeaders,
        clock: HybridClock,
        announce: Callable[[NodeId], int],
        on_round: Callable[[NodeId, RoundRequest], None],
    ) -> None:
        self._rpc = router.rpc
        self._host = router.host
        self._holds = router.holds
        self._leaders = leaders
        self._clock = clock
        self._announce = announce
        self._on_round = on_round
        self._rpc.handle_at_once("snapshot", self._serve_request)
        self._rpc.handle_at_once("release", self._serve_release)

    def respond(self, reader: Reader, timestamp: Timestamp, hold_s: float) -> RoundResponse | None:
        """Serve round 1 in one turn. Returns None if a restart could forget the raised clock."""
        holds = self._holds
        if not hold_s:
            self._clock.merge(timestamp)
        elif not holds.begin(reader, timestamp, hold_s):
            return RoundResponse(self._clock.latest)
        if not self._clock.is_covered(timestamp):
            holds.end(reader)
            return None
        version = self._leaders.look()
        indexes = []
        for replica in self._leaders.led:
            evaluation, index = replica.evaluation, replica.raft.last_index
            assert evaluation is not None, "its end is seen at the look"
            indexes.append(index)
            evaluation.read_floor = index
            evaluation.awaited = replica.applied < index
            if replica.raft.commit_untold:
                # Remote readers are waiting for this commit index.
                self._host.tell_commit(replica)
        return RoundResponse(timestamp, version, indexes)

    def release(self, reader: Reader, version: int) -> bool:
        """Serve round 2. True if the hold lasted and the replica table still has ``version``."""
        stood = self._holds.end(reader)
        return stood and version == self._leaders.look()

    def _serve_request(self, peer: NodeId, request_id: int, body: bytes) -> None:
        request = _decode_request(body)
        self._on_round(peer, request)
        response = self.respond((peer, request.number), request.timestamp, request.hold_ms / 1000)
        if response is None:
            error = NoLeader("the clock waits for its ceiling to be on disk")
            self._rpc.reply_error(peer, request_id, error)
            return
        table = self._leaders.table_of(response.version, request.known)
        response = msgspec.structs.replace(response, table=table, ticket=self._announce(peer))
        self._rpc.reply(peer, request_id, _encode(response))

    def _serve_release(self, peer: NodeId, request_id: int, body: bytes) -> None:
        release = _decode_release(body)
        response = YES if self.release((peer, release.number), release.version) else NO
        if request_id != NO_ANSWER and (ticket := self._announce(peer)):
            response += ticket.to_bytes(8)
        self._rpc.reply(peer, request_id, response)
