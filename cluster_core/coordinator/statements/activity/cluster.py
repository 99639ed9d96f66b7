"""Cluster-wide listing and termination of Cypher transactions.

Only its coordinating server knows a transaction, so every server is asked. This needs no quorum. A
server that is down, slow, or of a release without these requests is reported as unreachable.
"""

import asyncio
import logging
from collections.abc import Callable, Iterable, Sequence
from functools import partial
from itertools import chain
from typing import Final

import msgspec

from cluster_core.common.reports.activity import (
    SYSTEM_DATABASE,
    ClientInfo,
    RunningTransaction,
    RunningTransactions,
    Termination,
    database_of_transaction,
)
from cluster_core.common.scheduling.deadlines import within
from cluster_core.common.scheduling.scheduler import give_way
from cluster_core.common.scheduling.time_slice import in_chunks
from cluster_core.common.types import NodeId
from cluster_core.coordinator.statements.activity.registry import Activity, ActivityRegistry
from cluster_core.errors import KotobaError
from cluster_core.replication.messaging.methods import Method
from cluster_core.replication.messaging.rpc import PeerRpc

__all__ = ["ClusterActivity"]

log = logging.getLogger("kotoba.transactions")


RESPONSE_S_MAX: Final = 2.0
DESCRIBED_PER_TURN: Final = 100
ID_CHARACTERS_MAX: Final = 128


class _ActivityRequest(msgspec.Struct, array_like=True, frozen=True):
    username: str
    key_id: str | None
    """Restricts the request to the transactions of this :attr:`ClientInfo.owner`."""
    ids: list[str] | None


_LIST: Final = Method("activity.list", _ActivityRequest, list[RunningTransaction])
_TERMINATE: Final = Method("activity.terminate", _ActivityRequest, list[Termination])


class ClusterActivity:
    """Asks all ``members`` about their transactions, and answers for the ``local`` ones."""

    def __init__(
        self, local: ActivityRegistry, rpc: PeerRpc, members: Callable[[], Iterable[NodeId]]
    ) -> None:
        self.local: Final = local
        self._rpc = rpc
        self._members = members
        rpc.serve(_LIST, self._serve_list)
        rpc.serve(_TERMINATE, self._serve_terminate)

    async def running(
        self, client: ClientInfo, ids: Sequence[str] | None = None
    ) -> RunningTransactions:
        return await self._running(client, ids, "show_transaction")

    async def _running(
        self, client: ClientInfo, ids: Sequence[str] | None, action: str
    ) -> RunningTransactions:
        """Return the client's own transactions, and those on which it is granted ``action``."""
        request = _request(client, ids)
        lists, unreachable = await self.ask_peers(_LIST, request)
        lists.append(await self._describe(request))
        by_id = {running.id: running for running in chain(*lists)}
        if _is_delegate(client, action):
            everyone = await self.running(ClientInfo(), ids)
            unreachable = sorted({*unreachable, *everyone.unreachable})
            for running in everyone.transactions:
                if client.principal.actions.allows(action, running.username, running.database):
                    by_id[running.id] = running
        found = [running for running in by_id.values() if _may_see(client, running.id)]
        return RunningTransactions(sorted(found, key=lambda one: -one.elapsed_ms), unreachable)

    async def terminate(self, client: ClientInfo, ids: Sequence[str]) -> list[Termination]:
        """Return a result for each distinct id. What the client may not see is not found."""
        wanted = dict.fromkeys(ids)
        request = _request(client, list(filter(partial(_may_see, client), ids)))
        unreachable: list[NodeId] = []
        if _is_delegate(client, "terminate_transaction"):
            allowed = await self._running(client, ids, "terminate_transaction")
            allowed_ids = [running.id for running in allowed.transactions]
            request = _ActivityRequest(client.username, None, allowed_ids)
            unreachable += allowed.unreachable
        found = self._terminate(request)
        if len(found) < len(wanted):
            more, silent = await self.ask_peers(_TERMINATE, request)
            unreachable += silent
            found += chain(*more)
        by_id = {one.id: one for one in found}
        return [
            by_id.get(one) or Termination(one, None, "unknown" if unreachable else "not_found")
            for one in wanted
        ]

    def peers(self) -> list[NodeId]:
        """Return the other members, whether or not they are up."""
        return sorted(set(self._members()) - {self.local.node_id})

    async def ask_peers[RequestT, T](
        self, method: Method[RequestT, T], request: RequestT, timeout_s: float = RESPONSE_S_MAX
    ) -> tuple[list[T], list[NodeId]]:
        """Return the responses of the other members, and the members that gave none."""
        deadline = within(timeout_s)
        found: list[T] = []
        unreachable: list[NodeId] = []

        async def ask(peer: NodeId) -> None:
            try:
                found.append(await self._rpc.call(peer, method, request, deadline))
            except KotobaError:
                unreachable.append(peer)

        await asyncio.gather(*map(ask, self.peers()))
        return found, sorted(unreachable)

    async def _serve_list(
        self, peer: NodeId, request: _ActivityRequest
    ) -> list[RunningTransaction]:
        return await self._describe(request)

    async def _serve_terminate(self, peer: NodeId, request: _ActivityRequest) -> list[Termination]:
        return self._terminate(request)

    def _selected(self, request: _ActivityRequest) -> list[Activity]:
        ids = None if request.ids is None else set(request.ids)
        return [
            one
            for one in self.local.running.values()
            if _belongs_to(one.client, request.key_id) and (ids is None or one.id in ids)
        ]

    async def _describe(self, request: _ActivityRequest) -> list[RunningTransaction]:
        found: list[RunningTransaction] = []
        for some in in_chunks(self._selected(request), DESCRIBED_PER_TURN):
            found += [one.describe() for one in some]
            await give_way()
        return found

    def _terminate(self, request: _ActivityRequest) -> list[Termination]:
        reason = f"by {request.username}" if request.username else "on request"
        results = [
            Termination(one.id, one.client.username, one.terminate(reason))
            for one in self._selected(request)
        ]
        for result in results:
            log.info("termination of %s %s: %s", result.id, reason, result.outcome)
        return results


def _belongs_to(client: ClientInfo, owner: str | None) -> bool:
    """An impersonated transaction belongs to both of its users."""
    caller = client.impersonator
    return owner in (None, client.owner) or (caller is not None and caller.uid == owner)


def _is_delegate(client: ClientInfo, action: str) -> bool:
    return not client.is_admin and client.principal.actions.grants_any(action)


def _may_see(client: ClientInfo, transaction: str) -> bool:
    database = database_of_transaction(transaction)
    return database == SYSTEM_DATABASE or client.principal.sees(database)


def _request(client: ClientInfo, ids: Sequence[str] | None) -> _ActivityRequest:
    if ids is not None:
        ids = [one for one in ids if len(one) <= ID_CHARACTERS_MAX and one.isascii()]
    return _ActivityRequest(client.username, None if client.is_admin else client.owner, ids)
