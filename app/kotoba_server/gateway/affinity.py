"""Transaction affinity: behind a load balancer, any server takes the requests of a transaction.

The entry server checks the origin and the credentials, and forwards the request to the server that
began the transaction. That owner admits it like any other, with the client's credentials and
address. So impersonation, read policies, limits and the query log need no special case.

Drivers echo the owner's name in a header. For other clients, all servers are asked.
"""

from collections.abc import Iterator
from typing import Final

import msgspec
from starlette.datastructures import Headers
from starlette.responses import Response
from starlette.types import ASGIApp, Message, Receive, Scope

from cluster_core.common.reports.activity import DATABASE
from cluster_core.coordinator.statements.activity.cluster import ID_CHARACTERS_MAX
from cluster_core.errors import KotobaError, NoLeader, OutcomeUnknown
from cluster_core.server.forwarding import Read, Write
from kotoba_server.gateway.access import Access, caller_of
from kotoba_server.gateway.access.proxies import root_url
from kotoba_server.gateway.databases import with_neo4j_database, without_prefix
from kotoba_server.gateway.open_transactions import OpenTransactions
from kotoba_server.gateway.paths import DATABASE_PREFIX, path_of
from kotoba_server.gateway.ports import Database
from kotoba_server.gateway.rendering.large_bodies import SLICE_BYTES, SlicedResponse

__all__ = ["AFFINITY", "ForwardedRequests", "Forwarder"]

AFFINITY: Final = "neo4j-cluster-affinity"
_CHECKED_AT_ENTRY: Final = (b"host", b"origin")
"""The owner may not know the names of the entry server."""
_CLIENT_GONE: Final = 499


class _Head(msgspec.Struct, frozen=True):
    """The part of an ASGI scope that travels between servers."""

    method: str
    path: str
    headers: list[tuple[bytes, bytes]]
    client: tuple[str, int] | None
    entry_url: str


_encode: Final = msgspec.msgpack.encode
_decode: Final = msgspec.msgpack.decode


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
        try:
            head, content = await forwarding.forward(owner, _head_of(scope), read, bytes_max)
        except NoLeader:
            raise
        except KotobaError as cause:
            raise OutcomeUnknown(cause.detail) from None
        status, headers = _decode(head, type=tuple[int, list[tuple[bytes, bytes]]])
        response = SlicedResponse(memoryview(content), status)
        response.raw_headers = headers
        return response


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
        is_cut_off = False

        async def receive() -> Message:
            nonlocal is_cut_off
            try:
                message: Message = _decode(await read())
            except KotobaError:
                is_cut_off = True
                return {"type": "http.disconnect"}
            return message

        async def send(message: Message) -> None:
            nonlocal is_cut_off
            if not message.get("more_body"):
                sent.update(message)
            elif not is_cut_off:
                try:
                    await write(message["body"])
                except KotobaError:
                    is_cut_off = True

        resolve = without_prefix if scope["path"].startswith("/v1/") else with_neo4j_database
        await self._admit(resolve(scope), receive, send)
        if is_cut_off:
            return None
        return _encode((sent["status"], sent["headers"])), sent["body"]
