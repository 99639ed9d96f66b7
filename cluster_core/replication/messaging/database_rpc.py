"""Database-scoped RPC: the method ``m`` of database 7 travels as ``m@7``.

Each open database therefore registers its own handlers, and a request reaches only the database
that sent it. Database ids are never reused. The default database uses the plain names, which
servers of all releases know.
"""

import asyncio
from typing import Final

from cluster_core.common.types import NodeId
from cluster_core.errors import KotobaError, NoLeader, OutcomeUnknown
from cluster_core.replication.messaging.rpc import InlineHandler, PeerRpc, RequestHandler, Rpc

__all__ = ["DatabaseRpc", "database_of"]

_ID_DIGITS_MAX: Final = 10


def database_of(method: str) -> int | None:
    """Return the database that a method's name on the wire carries, if any."""
    _, separator, digits = method.rpartition("@")
    is_scoped = separator and digits.isdecimal() and len(digits) <= _ID_DIGITS_MAX
    return int(digits) if is_scoped else None


class DatabaseRpc(Rpc):
    """One database's view of the server's endpoint. Request ids and connections are shared."""

    def __init__(self, endpoint: PeerRpc, database: int) -> None:
        self.node_id = endpoint.node_id
        self._endpoint = endpoint
        self._suffix = f"@{database}"
        self._handlers = {}
        self._registered: list[str] = []
        self._serving: dict[asyncio.Task[object], None] = {}
        """The tasks that serve requests of peers, oldest first."""
        self._is_closed = False

    @property
    def peers(self) -> frozenset[NodeId]:
        return self._endpoint.peers

    @property
    def last_request(self) -> int:
        return self._endpoint.last_request

    async def close(self) -> None:
        """Unregister the handlers, and end the requests that they are serving."""
        self._is_closed = True
        for method in self._registered:
            self._endpoint.unregister(method)
        self._handlers = dict.fromkeys(self._handlers, self._refuse)
        tasks = list(self._serving)
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)

    async def _refuse(self, peer: NodeId, body: bytes) -> bytes:
        raise NoLeader(f"the database is closed on {self.node_id}")

    def handle(
        self,
        method: str,
        handler: RequestHandler,
        *,
        cancellable: bool = False,
        timeless: bool = False,
    ) -> None:
        async def serve(peer: NodeId, body: bytes) -> bytes:
            task = asyncio.current_task()
            assert task is not None
            self._serving[task] = None
            try:
                return await handler(peer, body)
            except asyncio.CancelledError:
                if self._is_closed and not task.uncancel():  # the caller is still waiting
                    raise OutcomeUnknown(f"the database was closed on {self.node_id}") from None
                raise
            finally:
                del self._serving[task]

        self._handlers[method] = self._refuse if self._is_closed else handler
        if not self._is_closed:
            self._registered.append(scoped := method + self._suffix)
            self._endpoint.handle(scoped, serve, cancellable=cancellable, timeless=timeless)

    def handle_at_once(
        self, method: str, handler: InlineHandler, *, timeless: bool = False
    ) -> None:
        if not self._is_closed:
            self._registered.append(scoped := method + self._suffix)
            self._endpoint.handle_at_once(scoped, handler, timeless=timeless)

    async def request(
        self, peer: NodeId, method: str, body: bytes, *, deadline: float, probed: bool = False
    ) -> bytes:
        scoped = method + self._suffix
        return await self._endpoint.request(peer, scoped, body, deadline=deadline, probed=probed)

    def ask(
        self, peer: NodeId, method: str, body: bytes, *, deadline: float
    ) -> asyncio.Future[bytes]:
        return self._endpoint.ask(peer, method + self._suffix, body, deadline=deadline)

    def tell(self, peer: NodeId, method: str, body: bytes) -> None:
        self._endpoint.tell(peer, method + self._suffix, body)

    def new_id(self) -> int:
        return self._endpoint.new_id()

    def reply(self, peer: NodeId, request_id: int, body: bytes, *, timeless: bool = False) -> None:
        self._endpoint.reply(peer, request_id, body, timeless=timeless)

    def reply_error(self, peer: NodeId, request_id: int, error: KotobaError) -> None:
        self._endpoint.reply_error(peer, request_id, error)
