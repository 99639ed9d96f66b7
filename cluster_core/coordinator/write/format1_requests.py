"""Lookup of idempotency records that were written in format 1.

Their keys are hashes of the Idempotency-Key that today's keys cannot be derived from, so the
migration copies them as they are. Until they have expired, a migrated server looks a keyed request
up under its format-1 name before it executes it.
"""

import asyncio
from collections.abc import Sequence
from typing import Final

from cluster_core.common.config import ClusterConfig
from cluster_core.common.hlc import HybridClock, first_of_ms
from cluster_core.common.partitions import Partitions
from cluster_core.common.ports import RAFT, Engine
from cluster_core.coordinator.write.assembly import Locate, created_once, fingerprint_in_pauses
from cluster_core.coordinator.write.delivery import Delivery
from cluster_core.errors import IdempotencyKeyReused, KotobaError
from cluster_core.graph.evaluation.keyed_operations import FindingOperation
from cluster_core.graph.requests.fingerprints import fingerprint, format1_batch_name
from cluster_core.graph.requests.nonces import entity_nonce, home_partition, keyed_partition
from cluster_core.graph.requests.operations import (
    BatchOperation,
    CreateEdge,
    CreateNode,
    Operation,
    OperationResult,
    TransactionResult,
)
from cluster_core.graph.requests.update_folding import fold_updates
from cluster_core.storage import keys
from cluster_core.txn.items import TransactionItem

__all__ = ["MIGRATED_AT", "Format1Requests"]

MIGRATED_AT: Final = keys.NODE_SCOPE + b"migrated-at"
"""Raft family: the timestamp at which this store was migrated from format 1."""

_LOOKUPS_AT_ONCE: Final = 64


class Format1Requests:
    """Finds the original response to a request that was made before the migration.

    A lookup raises IdempotencyKeyReused if the key was used for a different request.
    """

    def __init__(
        self,
        engine: Engine,
        clock: HybridClock,
        config: ClusterConfig,
        partitions: Partitions,
        delivery: Delivery,
        locate: Locate,
    ) -> None:
        migrated_at = engine.get(RAFT, MIGRATED_AT)
        retention = first_of_ms(config.replication.dedupe_retention_ms)
        self._expiry = 0 if migrated_at is None else int.from_bytes(migrated_at) + retention
        self._clock = clock
        self._partitions = partitions
        self._delivery = delivery
        self._locate = locate
        self._turns = asyncio.Semaphore(_LOOKUPS_AT_ONCE)

    @property
    def may_exist(self) -> bool:
        """False if this store was not migrated, or the records have expired since."""
        return self._clock.latest < self._expiry

    async def operation(
        self, operation: Operation, principal: str, key: str, deadline: float, index: int = 0
    ) -> OperationResult | None:
        """Look up a single operation, or the one at ``index`` of a batch."""
        name = entity_nonce(principal, key, index, 0)
        home = await self._home(operation, principal, key, deadline)
        if home is None:
            return None
        found = await self._recall(home, name, fingerprint(operation), deadline)
        return found.results[0] if found.results else None

    async def transaction(
        self,
        operations: Sequence[BatchOperation | FindingOperation],
        principal: str,
        key: str,
        deadline: float,
    ) -> TransactionResult | None:
        """Look up a transaction. Its record is in the partition of its first operation."""
        plain = [one for one in operations if isinstance(one, BatchOperation)]
        if not plain or len(plain) < len(operations) or plain[0].refs:
            return None
        home = await self._home(plain[0].operation, principal, key, deadline)
        if home is None:
            return None
        name = entity_nonce(principal, key, 0, 0)
        found = await self._recall(home, name, await fingerprint_in_pauses(plain), deadline)
        if not found.results:
            return None
        workers = [worker for _, worker in fold_updates(plain)]
        by_worker = dict(zip(sorted(set(workers)), found.results, strict=True))
        return created_once(TransactionResult([by_worker[one] for one in workers], found.timestamp))

    async def has_batch(
        self,
        operations: Sequence[BatchOperation | FindingOperation],
        principal: str,
        key: str,
        content: bytes,
        deadline: float,
    ) -> bool:
        """Return True if a batch with the fingerprint ``content`` created nodes under ``key``."""
        name = format1_batch_name(principal, key)

        async def is_in(partition: int) -> bool:
            try:  # the record has no results, so only a mismatch shows that it exists
                await self._recall(partition, name, b"", deadline)
            except IdempotencyKeyReused:
                await self._recall(partition, name, content, deadline)
                return True
            return False

        partitions = {
            keyed_partition(principal, key, index, self._partitions)
            for index, one in enumerate(operations)
            if isinstance(one.operation, CreateNode)
        }
        return any(await asyncio.gather(*map(is_in, sorted(partitions))))

    async def batch_outcomes(
        self, operations: Sequence[tuple[int, Operation]], principal: str, key: str, deadline: float
    ) -> dict[int, OperationResult | KotobaError]:
        """Look up operations of a batch, by position. A creation is found by its CID instead."""
        outcomes: dict[int, OperationResult | KotobaError] = {}

        async def look_up(index: int, operation: Operation) -> None:
            try:
                if result := await self.operation(operation, principal, key, deadline, index):
                    outcomes[index] = result
            except KotobaError as error:
                outcomes[index] = error

        asked = (one for one in operations if not isinstance(one[1], CreateNode | CreateEdge))
        await asyncio.gather(*(look_up(*one) for one in asked))
        return outcomes

    async def _home(
        self, operation: Operation, principal: str, key: str, deadline: float
    ) -> int | None:
        """The partition in which format 1 executed an operation; None for an unknown edge."""
        if isinstance(operation, CreateNode):
            return keyed_partition(principal, key, 0, self._partitions)
        if isinstance(operation, CreateEdge):
            return self._partitions.of(operation.source)
        home = home_partition(operation, None, self._partitions)
        if home is not None:
            return home
        async with self._turns:
            source = (await self._locate([operation.digest], deadline)).get(operation.digest)
        return None if source is None else self._partitions.of(source)

    async def _recall(
        self, partition: int, name: bytes, content: bytes, deadline: float
    ) -> TransactionResult:
        async with self._turns:
            item = TransactionItem(partition, [], name, content, asks=True)
            return await self._delivery.transaction(item, deadline)
