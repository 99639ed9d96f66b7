"""Entry point of the write path: admission control, validation, and the counts of outcomes.

A single operation is placed in a partition. If another server leads that partition and the client
asked for redirects, the request ends here with NotLeader. Otherwise
:mod:`~cluster_core.coordinator.write.delivery` takes over.
"""

from collections import Counter
from collections.abc import Callable, Sequence
from copy import copy
from typing import Any, Final

import msgspec

from cluster_core.common.config import ClusterConfig
from cluster_core.common.ports import Random
from cluster_core.common.scheduling.deadlines import now
from cluster_core.common.types import NodeId, group_of, name_of
from cluster_core.coordinator.write.admission import BATCH_COST_MAX, AdmittedWrite, WriteAdmission
from cluster_core.coordinator.write.assembly import Assembler
from cluster_core.coordinator.write.batches import Batches
from cluster_core.coordinator.write.delivery import (
    Delivery,
    Outcome,
)
from cluster_core.coordinator.write.item_builder import (
    ItemBuilder,
    LocateEdges,
)
from cluster_core.coordinator.write.merges import Merges
from cluster_core.coordinator.write.transactions import Transactions
from cluster_core.coordinator.write.vertex_placement import (
    StickyPlacement,
)
from cluster_core.errors import (
    KotobaError,
    NameTaken,
    NotLeader,
    Outdated,
    Overloaded,
    RequestError,
)
from cluster_core.graph.evaluation.keyed_operations import (
    FindingOperation,
    check_keyed_operation,
)
from cluster_core.graph.requests.fingerprints import (
    fingerprint,
)
from cluster_core.graph.requests.operations import (
    BatchOperation,
    CreateEdge,
    CreateNode,
    Operation,
    OperationResult,
    TransactionResult,
)
from cluster_core.graph.requests.validation import check_batch, check_operation
from cluster_core.replication.router import Router
from cluster_core.txn.edge_batches import FEW_EDGES
from cluster_core.txn.items import Item, TransactionItem

__all__ = ["Writes"]

_WATCHED: Final = ("conflict", "no_leader", "overloaded", "storage_full", "timeout", "unavailable")
"""Error codes whose counters start at 0, so that monitoring sees the first failure as an
increase.
"""


class Writes:
    """Accepts single operations, batches and transactions from clients.

    ``locate(edges, deadline)`` finds the source of each edge that exists. ``address_of(leader)``
    is None if no client should be redirected there; the write is then forwarded.
    """

    def __init__(
        self,
        router: Router,
        delivery: Delivery,
        config: ClusterConfig,
        random: Random,
        locate: LocateEdges,
        address_of: Callable[[NodeId], str | None],
        merges: Merges,
        admission: WriteAdmission,
    ) -> None:
        self.merges = merges
        self._is_paced = False
        self.processed = 0
        self.failures: Final = Counter(dict.fromkeys(_WATCHED, 0))
        """Failure counts by error code."""
        self._router = router
        self._delivery = delivery
        self._limits = config.limits
        self._partitions = router.partitions
        self._address_of = address_of
        self._placement = StickyPlacement(router, random)
        self._assembler = Assembler(
            self._placement, config.limits, router.partitions, random, locate
        )
        self._items = ItemBuilder(self._placement, config.limits, router.partitions, random, locate)
        self._transactions = Transactions(delivery, self._assembler, merges)
        self._batches = Batches(
            router=router,
            delivery=delivery,
            limits=config.limits,
            placement=self._placement,
            items=self._items,
            assembler=self._assembler,
            transactions=self._transactions,
            merges=merges,
        )
        self._admission = admission

    async def operation(
        self,
        operation: Operation,
        *,
        eventual: bool,
        idempotency_key: str | None,
        principal: str,
        nonce: bytes | None,
        forward: bool,
        deadline: float,
    ) -> OperationResult:
        """Execute one operation. Without ``forward``, raise NotLeader if another server leads."""
        check_operation(operation, self._limits)
        self._router.value_gate.check(operation)
        admitted = self._enter(1)
        try:
            item: Item | OperationResult | None
            if idempotency_key is not None and not isinstance(operation, CreateNode):
                item = await self._claimed(operation, idempotency_key, principal, deadline)
            elif (
                item := self._items.place_alone(operation, idempotency_key, principal, nonce)
            ) is None:
                item = await self._items.locate(operation, deadline)
            elif not forward:
                await self._require_leader_here(item, deadline)
            result = (
                await self._delivered(item, eventual, deadline) if isinstance(item, Item) else item
            )
        except NotLeader:
            raise  # a redirect is not a failure
        except KotobaError as error:
            self.failures[error.code] += 1
            raise
        finally:
            admitted.end()
        self.processed += 1
        return result

    async def finding(
        self,
        asked: FindingOperation,
        *,
        eventual: bool,
        idempotency_key: str | None,
        principal: str,
        deadline: float,
    ) -> OperationResult:
        """Execute one keyed operation. It is always forwarded, never redirected."""
        check_keyed_operation(asked, self._limits)
        self._router.value_gate.check(asked)
        if idempotency_key is not None:
            try:
                done = await self.transaction(
                    [asked], idempotency_key=idempotency_key, principal=principal, deadline=deadline
                )
            except KotobaError as error:
                error.extra.pop("index", None)  # meaningless for a single operation
                raise
            return done.results[0]
        admitted = self._enter(1)
        try:
            (outcome,) = await self.merges.each([asked], eventual, deadline)
        finally:
            admitted.end()
        self._count(outcome)
        if isinstance(outcome, KotobaError):
            raise outcome
        return outcome

    async def batch(
        self,
        operations: Sequence[BatchOperation | FindingOperation],
        *,
        eventual: bool,
        idempotency_key: str | None,
        principal: str,
        deadline: float,
    ) -> list[Outcome]:
        """Execute operations independently and return their outcomes in order.

        An operation that uses a ref waits for the operation that defines it.
        """
        check_batch(operations, self._limits)
        self._router.value_gate.check(operations)
        cost = min(len(operations), BATCH_COST_MAX)
        is_paced, began = len(operations) > FEW_EDGES, now()
        admitted = self._enter(cost, is_paced=is_paced)
        try:
            outcomes = await self._batches.execute(
                operations, eventual, idempotency_key, principal, deadline
            )
        finally:
            admitted.end()
        if not is_paced:
            self._router.host.pacer.note_duration(now() - began)
        for outcome in outcomes:
            self._count(outcome)
        return outcomes

    async def transaction(
        self,
        operations: Sequence[BatchOperation | FindingOperation],
        *,
        idempotency_key: str | None,
        principal: str,
        deadline: float,
    ) -> TransactionResult:
        """Execute ``operations`` atomically at one timestamp.

        Raises the error of the first failed operation, with its ``index``.
        """
        self._router.value_gate.check(operations)
        admitted, began = self._enter(len(operations)), now()
        try:
            result = await self._transactions.execute(
                operations, idempotency_key, principal, deadline
            )
        except KotobaError as error:
            self.failures[error.code] += 1
            raise
        finally:
            admitted.end()
        self._router.host.pacer.note_duration(now() - began)
        self.processed += len(operations)
        return result

    async def statement(self, item: TransactionItem, deadline: float) -> TransactionResult:
        """Commit a statement's transaction. Its admission cost is capped to leave room for
        others. One with claims is always admitted, since the others may be waiting for it.
        """
        count = min(item.operation_count(), self._limits.transaction_operations_max)
        admitted = self._enter(count, is_paced=self._is_paced, is_forced=bool(item.owner))
        try:
            result = await self._delivery.transaction(
                item, deadline, self._limits.timeout_ms / 1000
            )
        except Outdated, NameTaken:
            raise  # the statement is retried
        except KotobaError as error:
            self.failures[error.code] += 1
            raise
        finally:
            admitted.end()
        self.processed += item.operation_count()
        return result

    def paced(self) -> Writes:
        """Return a view for background statements, which the pacer must not take for clients'."""
        view = copy(self)
        view._is_paced = True
        return view

    def partition_here(self) -> int | None:
        """Return a partition led here, for new vertices that should be co-located."""
        return self._placement.partition()

    def _enter(
        self, count: int, *, is_paced: bool = False, is_forced: bool = False
    ) -> AdmittedWrite:
        self._router.host.pacer.requests += not is_paced
        try:
            return AdmittedWrite(self._admission, count, is_forced=is_forced)
        except Overloaded:
            self.failures[Overloaded.code] += 1
            raise

    def _count(self, outcome: Outcome) -> None:
        if isinstance(outcome, KotobaError):
            self.failures[outcome.code] += 1
        else:
            self.processed += 1

    async def _claimed(
        self, operation: Operation, key: str, principal: str, deadline: float
    ) -> Item | OperationResult:
        """Bind ``key`` to an operation that the key does not place, and return its item.

        The response is stored in the partition of the write. This avoids a distributed transaction
        over both partitions, whose locks would delay other writers of the entity.

        Returns the response instead if the key's partition has it, which happens after a change of
        the partition count (``jobs/standby/repartitioning.py``).
        """
        nonce = None
        if isinstance(operation, CreateEdge):
            nonce = self._items.edge_nonce(operation, key, principal)
        asked = self._assembler.named(key, principal, fingerprint(operation))
        try:
            item = self._items.place(operation, nonce)
            item = item or await self._items.locate(operation, deadline)
            if item.partition != asked.partition:  # otherwise the response itself claims the key
                earlier = await self._delivery.transaction(asked, deadline)
                if earlier.results:
                    return earlier.results[0]
        except RequestError as error:
            await self._transactions.refuse(asked, error, deadline)
            raise
        return msgspec.structs.replace(item, dedupe=asked.dedupe, fingerprint=asked.fingerprint)

    async def _delivered(self, item: Item, eventual: bool, deadline: float) -> OperationResult:
        try:
            return await self._delivery.one(item, eventual, deadline)
        except RequestError as error:
            if not item.dedupe:
                raise
            asked = TransactionItem(item.partition, [], item.dedupe, item.fingerprint)
            return (await self._transactions.refuse(asked, error, deadline)).results[0]

    async def _require_leader_here(self, item: Item, deadline: float) -> None:
        group = group_of(item.partition)
        node = await self._router.leader_for_client(group, deadline)
        if node != self._router.node_id and (address := self._address_of(node)) is not None:
            leader = {"node_id": name_of(node), "address": address}
            extra: dict[str, Any] = {"leader": leader}
            if item.nonce:
                extra["nonce"] = item.nonce.hex()
            partition = self._partitions.relative(item.partition)
            raise NotLeader(f"{name_of(node)} leads partition {partition}", **extra)
