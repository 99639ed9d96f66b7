"""Transaction affinity: behind a load balancer, any server takes the requests of a transaction.

The entry server checks the origin and the credentials, and forwards the request to the server that
began the transaction. That owner admits it like any other, with the client's credentials and
address. So impersonation, read policies, limits and the query log need no special case.

Drivers echo the owner's name in a header. For other clients, all servers are asked.
"""

import asyncio
from collections.abc import Awaitable, Callable, Iterator
from contextlib import ExitStack, suppress
from functools import partial
from typing import Final

import msgspec
from starlette.datastructures import Headers
from starlette.responses import Response
from starlette.types import ASGIApp, Message, Receive, Scope, Send

from cluster_core.common.reports.activity import DATABASE
from cluster_core.common.scheduling.shielding import shielded
from cluster_core.common.scheduling.supervision import spawn
from cluster_core.coordinator.statements.activity.cluster import ID_CHARACTERS_MAX
from cluster_core.errors import KotobaError, NoLeader, OutcomeUnknown
from cluster_core.server.forwarding import Read, Write
from kotoba_server.gateway.access import Access, caller_of
from kotoba_server.gateway.access.proxies import root_url
from kotoba_server.gateway.databases import with_neo4j_database, without_prefix
from kotoba_server.gateway.open_transactions import OpenTransactions
from kotoba_server.gateway.paths import DATABASE_PREFIX, path_of
from kotoba_server.gateway.ports import Database
from kotoba_server.gateway.problems import ClientGone
from kotoba_server.gateway.rendering.large_bodies import SLICE_BYTES, SlicedResponse, break_off

__all__ = ["AFFINITY", "ForwardedRequests", "Forwarder", "RelayedResponse"]

AFFINITY: Final = "neo4j-cluster-affinity"
_CHECKED_AT_ENTRY: Final = (b"host", b"origin")
"""The owner may not know the names of the entry server."""
_CLIENT_GONE: Final = 499

_Forward = Callable[[Write], Awaitable[tuple[bytes, bytearray]]]


class _Head(msgspec.Struct, frozen=True):
    """The part of an ASGI scope that travels between servers."""

    method: str
    path: str
    headers: list[tuple[bytes, bytes]]
    client: tuple[str, int] | None
    entry_url: str


_encode: Final = msgspec.msgpack.encode
_decode: Final = msgspec.msgpack.decode
_decode_status_and_headers: Final = msgspec.msgpack.Decoder(
    tuple[int, list[tuple[bytes, bytes]]]
).decode


class Forwarder:
    """The entry server's end."""

    def __init__(self, cluster: Database, access: Access, transactions: OpenTransactions) -> None:
        self._cluster = cluster
        self._access = access
        self._transactions = transactions

    async def response_of_owner(
        self, transaction: str, scope: Scope, receive: Receive, body: bytes = b""
    ) -> Response | None:
        """Forward the request if another server has its transaction.

        Pass the ``body`` if it has been read. Raises Unavailable, NoLeader or OutcomeUnknown.
        """
        is_here = self._transactions.holds(transaction) or "entry_url" in scope
        if is_here or len(transaction) > ID_CHARACTERS_MAX or not transaction.isascii():
            return None
        forwarding, name = self._cluster.forwarding, Headers(scope=scope).get(AFFINITY)
        if (owner := await forwarding.find_owner(transaction, name or None)) is None:
            return None
        replayed = _messages_of(body)

        async def read() -> bytes:
            return _encode(next(replayed, None) or await receive())

        caller = caller_of(scope)
        caller.may_write = True
        # Only the owner sees lock waits, whose read slots must not keep the holder from committing.
        self._access.leave(caller)
        # The owner limits whole responses, apart from their summaries, but not streams.
        bytes_max = 2 * self._cluster.config.limits.cypher_response_bytes_max
        relayed = RelayedResponse(
            partial(forwarding.forward, owner, _head_of(scope), read, bytes_max=bytes_max)
        )
        try:
            return await relayed.or_whole()
        except NoLeader:
            raise
        except KotobaError as cause:
            raise OutcomeUnknown(cause.detail) from None


class RelayedResponse(Response):
    """Passes on the owner's streamed response, no faster than the client reads it."""

    def __init__(self, forward: _Forward) -> None:
        super().__init__()
        self.held = ExitStack()
        """Resources of the request, which are released when the response ends."""
        loop = asyncio.get_running_loop()
        self._head: asyncio.Future[bytes] = loop.create_future()
        self._send: asyncio.Future[Send] = loop.create_future()
        self._forwarding = spawn(self._outcome_of(forward))

    async def or_whole(self) -> Response:
        """Return this response once the owner streams, or else the owner's whole response."""
        try:
            await asyncio.wait((self._head, self._forwarding), return_when=asyncio.FIRST_COMPLETED)
        except BaseException:
            self._forwarding.cancel()
            raise
        response: Response = self
        if self._head.done():
            head = self._head.result()
        elif isinstance(outcome := self._forwarding.result(), KotobaError):
            raise outcome
        else:
            head, response = outcome[0], SlicedResponse(memoryview(outcome[1]))
        response.status_code, response.raw_headers = _decode_status_and_headers(head)
        return response

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        with self.held:
            self.held.callback(self._forwarding.cancel)
            status, headers = self.status_code, self.raw_headers
            await send({"type": "http.response.start", "status": status, "headers": headers})
            self._send.set_result(send)
            outcome = await self._forwarding
        if isinstance(outcome, KotobaError):
            break_off(scope)
        else:
            await send({"type": "http.response.body", "body": bytes(outcome[1])})

    async def _relay(self, data: bytes, head: bytes) -> None:
        if not self._head.done():
            self._head.set_result(head)
        send = await shielded(self._send)
        await send({"type": "http.response.body", "body": data, "more_body": True})

    async def _outcome_of(self, forward: _Forward) -> tuple[bytes, bytearray] | KotobaError:
        """A task that raises would count as a crash."""
        try:
            return await forward(self._relay)
        except KotobaError as error:
            return error


def _head_of(scope: Scope) -> bytes:
    path, database = path_of(scope), caller_of(scope).given_database
    if path.startswith("/v1/") and database != DATABASE:
        path = f"{DATABASE_PREFIX}{database}{path.removeprefix('/v1')}"
    headers = [header for header in scope["headers"] if header[0] not in _CHECKED_AT_ENTRY]
    return _encode(_Head(scope["method"], path, headers, scope.get("client"), root_url(scope)))


def _messages_of(body: bytes) -> Iterator[Message]:
    for start in range(0, len(body), SLICE_BYTES):
        end = start + SLICE_BYTES
        yield {"type": "http.request", "body": body[start:end], "more_body": end < len(body)}


class ForwardedRequests:
    """The owner's end, which passes requests to ``admit``; implements ``TransactionOwner``."""

    def __init__(self, transactions: OpenTransactions, admit: ASGIApp) -> None:
        self._transactions = transactions
        self._admit = admit

    def holds(self, transaction: str) -> bool:
        return self._transactions.holds(transaction)

    async def respond(self, head: bytes, read: Read, write: Write) -> tuple[bytes, bytes] | None:
        scope = msgspec.structs.asdict(_decode(head, type=_Head))
        scope |= {"type": "http", "query_string": b"", "origin_removed": True}
        sent: Message = {"status": _CLIENT_GONE, "headers": [], "body": b""}
        is_cut_off, stream_head = False, b""

        async def receive() -> Message:
            nonlocal is_cut_off
            try:
                message: Message = _decode(await read())
            except KotobaError:
                is_cut_off = True
                return {"type": "http.disconnect"}
            return message

        async def send(message: Message) -> None:
            nonlocal is_cut_off, stream_head
            if "headers" in message and b"content-length" not in dict(message["headers"]):
                stream_head = _encode((message["status"], message["headers"]))
            if not message.get("more_body"):
                sent.update(message, more_body="headers" in message)
            elif not is_cut_off:
                try:
                    await write(message["body"], stream_head)
                except KotobaError:
                    is_cut_off = True
            if is_cut_off and stream_head:
                raise ClientGone

        resolve = without_prefix if scope["path"].startswith("/v1/") else with_neo4j_database
        with suppress(ClientGone):
            await self._admit(resolve(scope), receive, send)
        if is_cut_off or sent.get("more_body"):
            return None
        return _encode((sent["status"], sent["headers"])), sent["body"]
