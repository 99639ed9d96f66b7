"""Intent resolution: turns decided intents into versions or discards them, and deletes records.

Each step starts only after the previous one is applied:

1. In a chunked deletion, the writes of the intents become versions, so unique keys are free as soon
   as their owner is deleted. The intents keep their locks.
2. In a chunked deletion, the edges are deleted (``detach.py``).
3. Every participant resolves its intent.
4. The record is deleted, by whichever entry the home logs next. In an idle partition the sweep logs
   one.

All of this runs in the background. After a failure, the sweep of the current or next leader finds
the record and starts again.
"""

import asyncio
import logging
from collections.abc import Awaitable, Collection, Sequence

from cluster_core.common.config import ClusterConfig
from cluster_core.common.hlc import HybridClock
from cluster_core.common.scheduling.deadlines import in_ms
from cluster_core.common.scheduling.supervision import spawn
from cluster_core.common.types import GroupId, NodeId, Timestamp
from cluster_core.errors import KotobaError
from cluster_core.graph.model.values import encode_message, message_decoder
from cluster_core.replication.messaging.rpc import decoded
from cluster_core.replication.router import Router
from cluster_core.replication.waiters import concurrently
from cluster_core.storage import keys
from cluster_core.txn.detach import EdgeDeletion
from cluster_core.txn.participant import Participant, find_leaders
from cluster_core.txn.records import ResolveRequest, TransactionRecord

__all__ = ["Committed", "IntentResolver"]

log = logging.getLogger("kotoba.txn")

_decode_groups = message_decoder(list[GroupId])

Committed = tuple[GroupId, bytes, TransactionRecord]
"""(home, transaction id, record) of a transaction whose COMMITTED record is applied."""

Decided = tuple[GroupId, bytes, Timestamp, Timestamp]
"""(group, transaction id, begin, commit timestamp or 0): a decision sent to a participant."""


class IntentResolver:
    """Resolves the intents of decided transactions and deletes their records, in the background."""

    def __init__(
        self,
        router: Router,
        participant: Participant,
        deletion: EdgeDeletion,
        clock: HybridClock,
        config: ClusterConfig,
    ) -> None:
        self._router = router
        self._participant = participant
        self._deletion = deletion
        self._clock = clock
        self._config = config
        self._gathering: list[Committed] = []
        self._under_way: set[bytes] = set()
        self._tasks: set[asyncio.Task[None]] = set()

    async def close(self) -> None:
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)

    def _spawn(self, work: Awaitable[object]) -> asyncio.Task[None]:
        return spawn(_quietly(work), self._tasks)

    def is_under_way(self, transaction: bytes) -> bool:
        """Return True if this server is finishing the transaction, so it needs no recovery."""
        return transaction in self._under_way

    def finish_later(self, committed: Committed) -> None:
        """Schedule :meth:`finish`, batched with other transactions that commit in this turn."""
        self._under_way.add(committed[1])
        self._gathering.append(committed)
        if len(self._gathering) == 1:
            self._spawn(self._finish_gathered())

    def finish_alone(self, committed: Committed) -> asyncio.Task[None]:
        """Run :meth:`finish` in a separate task, because a chunked deletion may take long."""
        self._under_way.add(committed[1])
        return self._spawn(self.finish_and_delete(committed[0], [committed]))

    def resolve_later(self, decided: Sequence[Decided]) -> asyncio.Task[None]:
        """Run :meth:`resolve` in the background."""
        return self._spawn(self.resolve(decided))

    async def _finish_gathered(self) -> None:
        committed, self._gathering = self._gathering, []
        await self.finish(committed)

    async def finish_and_delete(self, home: GroupId, committed: list[Committed]) -> None:
        """Run :meth:`finish`, and log the deletion of all finished records of ``home``."""
        if committed:
            await self.finish(committed)
        replica, evaluation = self._router.leading(home)
        if evaluation.finished:
            draft = replica.draft()
            draft.advance(self._clock.now())
            draft.delete_finished()
            await replica.propose(draft, self._deadline())

    async def finish(self, committed: list[Committed]) -> None:
        """Resolve all intents, and then leave the records to be deleted by their homes.

        Failures are left to the sweep.
        """
        transactions = [transaction for _, transaction, _ in committed]
        self._under_way.update(transactions)
        try:
            await self._finish(committed)
        finally:
            self._under_way.difference_update(transactions)

    async def _finish(self, committed: list[Committed]) -> None:
        if deletions := [one for one in committed if one[2].detach]:
            await self._free_keys(deletions)
            committed = [one for one in committed if await self._delete_edges(one)]
        unresolved = await self.resolve(_decisions(committed))
        self._mark_finished(
            [one for one in committed if unresolved.isdisjoint(one[2].participants)]
        )

    async def _free_keys(self, deletions: Sequence[Committed]) -> None:
        """Commit the writes of chunked deletions. Final resolution covers failures."""
        await self.resolve(_decisions(deletions), holding=True)

    async def _delete_edges(self, committed: Committed) -> bool:
        """Delete the edges of a chunked deletion. Return True if none remain."""
        home, transaction, record = committed
        return await self._deletion.delete_edges(home, transaction, record.detach, record.commit)

    def _mark_finished(self, resolved: Sequence[Committed]) -> None:
        replicas, now = self._router.replicas, asyncio.get_running_loop().time()
        for home, transaction, _ in resolved:
            replica = replicas.get(home)
            if replica is not None and replica.evaluation is not None:
                replica.evaluation.finished[keys.record(home, transaction)] = now

    async def resolve(self, decided: Sequence[Decided], *, holding: bool = False) -> set[GroupId]:
        """Send decisions to the participants, and return the groups that may remain unresolved.

        For ``holding``, see :meth:`Participant.resolve`.
        """
        deadline = self._deadline()
        groups = {item[0] for item in decided}
        leaders = await find_leaders(self._router, groups, deadline)
        by_node: dict[NodeId, list[Decided]] = {}
        for item in decided:
            node = leaders[item[0]]
            if node is not None:
                by_node.setdefault(node, []).append(item)
        outcomes = await concurrently(
            [self._resolve_at(node, items, holding, deadline) for node, items in by_node.items()]
        )
        return {group for group, node in leaders.items() if node is None}.union(*outcomes)

    async def _resolve_at(
        self, node: NodeId, items: list[Decided], holding: bool, deadline: float
    ) -> Collection[GroupId]:
        if node == self._router.node_id:
            return await self._participant.resolve(items, deadline, holding=holding)
        body = encode_message(ResolveRequest(items, holding))
        try:
            answer = await self._router.rpc.request(node, "txn.resolve", body, deadline=deadline)
            return decoded(answer, _decode_groups)
        except KotobaError as error:
            log.debug("intents left to the sweep: %s", error.detail)
            return [group for group, *_ in items]

    def _deadline(self) -> float:
        return in_ms(self._config.limits.timeout_ms)


def _decisions(committed: Sequence[Committed]) -> list[Decided]:
    return [
        (group, transaction, record.begin, record.commit)
        for _, transaction, record in committed
        for group in record.participants
    ]


async def _quietly(work: Awaitable[object]) -> None:
    """Run background work, leaving failures such as a leader change to the sweep."""
    try:
        await work
    except KotobaError as error:
        log.debug("left to the sweep: %s", error.detail)
