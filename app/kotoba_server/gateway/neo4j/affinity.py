"""Transaction affinity: behind a load balancer, any server takes the requests of a transaction.

The entry server checks the origin and the credentials, and forwards the request to the server that
began the transaction. That owner admits it like any other, with the client's credentials and
address. So impersonation, read policies, limits and the query log need no special case.

Drivers echo the owner's name in a header. For other clients, all servers are asked.
"""

from __future__ import annotations

from typing import Final

import msgspec
from starlette.requests import Request
from starlette.responses import Response
from starlette.types import ASGIApp, Message

from cluster_core.common.reports.activity import transaction_id
from cluster_core.errors import KotobaError, NoLeader, OutcomeUnknown
from cluster_core.server.forwarding import Read, Write
from kotoba_server.gateway.access import caller_of
from kotoba_server.gateway.access.proxies import root_url
from kotoba_server.gateway.data_handlers import DataHandlers
from kotoba_server.gateway.databases import with_neo4j_database
from kotoba_server.gateway.neo4j.errors import error_json, errors_response
from kotoba_server.gateway.open_transactions import OpenTransactions
from kotoba_server.gateway.paths import path_of
from kotoba_server.gateway.ports import Database
from kotoba_server.gateway.rendering.large_bodies import SlicedResponse
from kotoba_server.gateway.rendering.responses import to_fastapi

__all__ = ["AFFINITY", "ForwardedRequests", "response_of_owner"]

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


async def response_of_owner(request: Request) -> Response | None:
    """Forward the request if another server has its transaction. Raises Unavailable or NoLeader."""
    scope = request.scope
    cluster: Database = request.app.state.database
    handlers: DataHandlers = request.app.state.handlers
    transaction = transaction_id(caller_of(scope).database, request.path_params["id"])
    if handlers.transactions.holds(transaction) or "entry_url" in scope:
        return None
    owner = await cluster.forwarding.find_owner(transaction, request.headers.get(AFFINITY) or None)
    if owner is None:
        return None

    async def read() -> bytes:
        return _encode(await request.receive())

    headers = [header for header in scope["headers"] if header[0] not in _CHECKED_AT_ENTRY]
    head = _Head(request.method, path_of(scope), headers, scope.get("client"), root_url(scope))
    caller_of(scope).may_write = True
    # Only the owner sees lock waits, whose read slots must not keep the holder from committing.
    handlers.access.leave(caller_of(scope))
    try:
        response_head, body = await cluster.forwarding.forward(owner, _encode(head), read)
    except NoLeader:
        raise
    except KotobaError as cause:
        caller_of(scope).log_failure(error := OutcomeUnknown(cause.detail))
        document = {"errors": [error_json(error, commits=True)]}
        return to_fastapi(errors_response(error, scope, document, error.status))
    status, headers = _decode(response_head, type=tuple[int, list[tuple[bytes, bytes]]])
    response = SlicedResponse(memoryview(body), status)
    response.raw_headers = headers
    return response


class ForwardedRequests:
    """The owner's end, which passes requests to ``admit``; implements ``TransactionOwner``."""

    def __init__(self, cluster: Database, transactions: OpenTransactions, admit: ASGIApp) -> None:
        self._cluster = cluster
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

        await self._admit(with_neo4j_database(scope, self._cluster), receive, send)
        if is_cut_off:
            return None
        return _encode((sent["status"], sent["headers"])), sent["body"]
