"""Request forwarding: carries a client's request to the server that has its open transaction.

::

    client ──► entry server                      owner
                   ├──── forward.holds ────────────►│   has it the transaction?
                   ├──── forward.request ──────────►│   lasts until the response
                   │◄─── forward.read ──────────────┤   each chunk of the request body
                   │◄─── forward.write ─────────────┤   each chunk of the response but the last

A request has one chunk in flight, so a large body cannot fill the queue that Raft shares. Nothing
is retried, so a request runs at most once. Only the gateways interpret the bytes.

The entry server collects a response, unless its chunks carry its head. It then relays each to the
client before it asks for the next, so a stream may have any length.
"""

import asyncio
from collections.abc import Awaitable, Callable
from functools import partial
from typing import Final, NamedTuple, Protocol

import msgspec

from cluster_core.common.scheduling.deadlines import within
from cluster_core.common.scheduling.shielding import shielded
from cluster_core.common.scheduling.supervision import spawn
from cluster_core.common.types import NodeId, NodeName, name_of
from cluster_core.errors import (
    InternalError,
    KotobaError,
    NotFound,
    OutcomeUnknown,
    TooLarge,
    Unavailable,
)
from cluster_core.replication.messaging.methods import EMPTY, RAW, TEXT, Method
from cluster_core.replication.messaging.rpc import PeerRpc

__all__ = ["Forwarding", "Read", "TransactionOwner", "Write"]

LOOKUP_S_MAX: Final = 5.0
REQUEST_S_MAX: Final = 7 * 86_400.0
"""A last resort. The owner applies the timeouts, and probes detect a lost call."""

Read = Callable[[], Awaitable[bytes]]
"""Waits for the next event of the client: a chunk of its body, or its disconnection."""
Write = Callable[[bytes, bytes], Awaitable[None]]
"""Sends a chunk of the response body as one frame, and waits until it has arrived. The second
argument is the head of a streamed response, or else empty.
"""


class TransactionOwner(Protocol):
    """The gateway of a server, which keeps transactions between their requests."""

    def holds(self, transaction: str) -> bool: ...

    async def respond(self, head: bytes, read: Read, write: Write) -> tuple[bytes, bytes] | None:
        """Return the response's head and last chunk, or None if it is incomplete."""
        ...


class _Chunk(msgspec.Struct, array_like=True, frozen=True):
    request: int
    data: bytes


class _ResponseChunk(_Chunk, frozen=True):
    head: bytes = b""


class _Reply(msgspec.Struct, array_like=True, frozen=True):
    head: bytes
    last_chunk: bytes


class _Pending(NamedTuple):
    read: Read
    relay: Write
    response: bytearray
    bytes_max: int


_HOLDS: Final = Method("forward.holds", TEXT, bool)
_REQUEST: Final = Method("forward.request", _Chunk, _Reply, cancellable=True, probed=True)
_READ: Final = Method("forward.read", int, RAW, cancellable=True, probed=True)
_WRITE: Final = Method("forward.write", _ResponseChunk, EMPTY, cancellable=True, probed=True)


class Forwarding:
    """Both ends of forwarding on one server. Its gateway registers as ``local``."""

    def __init__(self) -> None:
        self.local: TransactionOwner | None = None
        self._rpc: PeerRpc | None = None
        self._pending: dict[tuple[NodeId, int], _Pending] = {}
        self._responding: set[asyncio.Task[tuple[bytes, bytes] | None]] = set()

    def attach(self, rpc: PeerRpc) -> None:
        """Use ``rpc`` from now on. A server has a new one whenever it reopens its store."""
        self._rpc = rpc
        rpc.serve(_HOLDS, self._serve_holds)
        rpc.serve(_REQUEST, partial(self._serve_request, rpc))
        rpc.serve(_READ, self._serve_read)
        rpc.serve(_WRITE, self._serve_write)

    # The entry server.

    async def find_owner(self, transaction: str, name: NodeName | None) -> NodeId | None:
        """Return the peer that holds a transaction, if any.

        With a ``name``, ask only that server, and raise Unavailable if it does not respond.
        """
        if (rpc := self._rpc) is None or name == name_of(rpc.node_id):
            return None

        async def ask(peer: NodeId) -> tuple[NodeId, bool | None]:
            try:
                return peer, await rpc.call(peer, _HOLDS, transaction, within(LOOKUP_S_MAX))
            except KotobaError as error:
                return peer, False if isinstance(error, InternalError) else None

        calls = [spawn(ask(peer)) for peer in sorted(rpc.peers) if name in (None, name_of(peer))]
        holds = None
        try:
            for call in asyncio.as_completed(calls):
                peer, holds = await call
                if holds:
                    return peer
        finally:
            for task in calls:
                task.cancel()
        if name is not None and holds is None:
            raise Unavailable("The server of this transaction is unreachable. Begin a new one")
        return None

    async def forward(
        self, owner: NodeId, head: bytes, read: Read, relay: Write, bytes_max: int
    ) -> tuple[bytes, bytearray]:
        """Return the owner's response, without the chunks that ``relay`` has taken.

        Only NoLeader means that the request was not executed.
        """
        assert self._rpc is not None
        number, response = self._rpc.new_id(), bytearray()
        self._pending[owner, number] = _Pending(read, relay, response, bytes_max)
        try:
            reply = await self._rpc.call(
                owner, _REQUEST, _Chunk(number, head), within(REQUEST_S_MAX)
            )
        finally:
            del self._pending[owner, number]
        response += reply.last_chunk
        return reply.head, response

    async def _serve_read(self, owner: NodeId, number: int) -> bytes:
        return await self._request(owner, number).read()

    async def _serve_write(self, owner: NodeId, chunk: _ResponseChunk) -> None:
        pending = self._request(owner, chunk.request)
        if chunk.head:
            await pending.relay(chunk.data, chunk.head)
            return
        if len(pending.response) > pending.bytes_max:
            raise TooLarge("the forwarded response is too large", limit=pending.bytes_max)
        pending.response.extend(chunk.data)

    def _request(self, owner: NodeId, number: int) -> _Pending:
        if (pending := self._pending.get((owner, number))) is None:
            raise NotFound("the forwarded request has ended")
        return pending

    # The owner.

    async def _serve_holds(self, entry: NodeId, transaction: str) -> bool:
        return self.local is not None and self.local.holds(transaction)

    async def _serve_request(self, rpc: PeerRpc, entry: NodeId, head: _Chunk) -> _Reply:
        if self.local is None:
            raise NotFound("this server has no gateway")
        deadline = within(REQUEST_S_MAX)

        async def read() -> bytes:
            return await rpc.call(entry, _READ, head.request, deadline)

        async def write(data: bytes, stream_head: bytes) -> None:
            await rpc.call(entry, _WRITE, _ResponseChunk(head.request, data, stream_head), deadline)

        # The loss of the entry server must not interrupt a commit. It makes ``read`` fail instead.
        responding = spawn(self.local.respond(head.data, read, write), self._responding)
        if (response := await shielded(responding)) is None:
            raise OutcomeUnknown("a part of the forwarded request or response was lost")
        return _Reply(*response)
