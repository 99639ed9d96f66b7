"""Transaction assembly: turns a request into the item that its home partition executes.

Everything that does not depend on the graph's state happens here: validation, the CIDs of creations
(so every ref is resolved before execution), and the partition of each operation.

All new vertices of a transaction go to one partition, so a transaction that creates a small graph
is a single log entry. Under an Idempotency-Key the key selects that partition, so that every retry
produces the same CIDs. Otherwise a partition led by this server is preferred.
"""

from collections.abc import Awaitable, Callable, Mapping, Sequence
from types import MappingProxyType
from typing import Final

import msgspec

from cluster_core.common.config import LimitConfig
from cluster_core.common.partitions import Partitions
from cluster_core.common.ports import Random
from cluster_core.common.scheduling.time_slice import TimeSlice
from cluster_core.common.types import Digest
from cluster_core.coordinator.write.vertex_placement import StickyPlacement
from cluster_core.errors import KotobaError, TooLarge
from cluster_core.graph.evaluation.decompose_transaction import PlacedOperation
from cluster_core.graph.evaluation.keyed_operations import (
    FindingOperation,
    keyed_operation_fingerprint,
)
from cluster_core.graph.indexes.unique import UniqueKey
from cluster_core.graph.model.values import invalid
from cluster_core.graph.requests.fingerprints import (
    fingerprint_with_refs,
    request_name,
    transaction_fingerprint,
)
from cluster_core.graph.requests.nonces import (
    Creation,
    create,
    keyed_partition,
    place_among,
    place_creation,
    renamed,
)
from cluster_core.graph.requests.operations import (
    BatchOperation,
    CreateEdge,
    CreateNode,
    DeleteEdge,
    DeleteNode,
    Operation,
    TransactionResult,
    UpdateEdge,
    UpdateNode,
    resolve_refs,
)
from cluster_core.graph.requests.update_folding import fold_updates
from cluster_core.graph.requests.validation import (
    check_operation,
    check_refs,
    check_size,
    values_in,
    work_of,
)
from cluster_core.txn.items import TransactionItem

__all__ = [
    "CREATIONS_PER_TURN",
    "NOTHING_FOUND",
    "Assembler",
    "Found",
    "created_once",
    "fingerprint_in_pauses",
]

CREATIONS_PER_TURN: Final = 50
"""Creations between yields: 3 ms of nonce search with 64 partitions."""

CHECKS_PER_TURN: Final = 500
"""Operations validated between yields, at up to 10 µs each."""

Found = Mapping[int, tuple[tuple[UniqueKey, Digest], ...]]
"""The (unique key, vertex) pairs that were looked up, by operation index."""

NOTHING_FOUND: Final[Found] = MappingProxyType({})

Locate = Callable[[list[Digest], float], Awaitable[dict[Digest, Digest]]]


async def fingerprint_in_pauses(
    operations: Sequence[BatchOperation | FindingOperation],
) -> bytes:
    """Fingerprint a list of operations, yielding to the event loop regularly."""
    each: list[bytes] = []
    time_slice = TimeSlice(CHECKS_PER_TURN)
    for one in operations:
        if isinstance(one, FindingOperation):
            each.append(keyed_operation_fingerprint(one))
        else:
            each.append(fingerprint_with_refs(one))
        await time_slice.spend(work_of(one.operation))
    return transaction_fingerprint(each)


class Assembler:
    """Builds transaction items. ``locate(edges, deadline)`` finds the source of each edge."""

    def __init__(
        self,
        placement: StickyPlacement,
        limits: LimitConfig,
        partitions: Partitions,
        random: Random,
        locate: Locate,
    ) -> None:
        self._placement = placement
        self._limits = limits
        self._partitions = partitions
        self._random = random
        self._locate = locate

    async def assemble(
        self,
        operations: Sequence[BatchOperation],
        key: str | None,
        principal: str,
        deadline: float,
        taken: Mapping[int, int],
        found: Found = NOTHING_FOUND,
        fingerprint: bytes = b"",
    ) -> tuple[TransactionItem, list[int]]:
        """Return the item and, for each operation, the index of the one that carries it out.

        See ``fold_updates`` for those indexes. ``taken`` counts the id collisions of each creation
        so far. ``found`` holds each operation's key lookups. ``fingerprint`` is needed if there is
        a ``key``. Validation errors carry the operation's ``index``.
        """
        await self._check(operations)
        folded = fold_updates(operations)
        workers = [worker for _, worker in folded]
        resolved = await self._resolve([one for one, _ in folded], workers, key, principal, taken)
        sources = await self._find_sources(resolved, deadline)
        placed = [
            msgspec.structs.replace(one, found=found[one.index]) if one.index in found else one
            for one in self._place(resolved, sources)
        ]
        if key is None:
            return TransactionItem(placed[0].partition, placed), workers
        asked = self.named(key, principal, fingerprint)
        return msgspec.structs.replace(asked, operations=placed, workers=workers), workers

    def named(self, key: str, principal: str, fingerprint: bytes) -> TransactionItem:
        """Return an item without operations for an Idempotency-Key, which determines its home."""
        home = keyed_partition(principal, key, 0, self._partitions)
        return TransactionItem(home, [], request_name(principal, key), fingerprint)

    def unfolded(
        self,
        operations: Sequence[BatchOperation],
        item: TransactionItem,
        workers: Sequence[int],
        result: TransactionResult,
    ) -> TransactionResult:
        """Expand ``result`` to one result for each operation of the request.

        A response in an old store may lack the results of folded updates.
        """
        if item.workers and len(result.results) == len(workers):
            return created_once(result)
        by_worker = {
            one.index: answer for one, answer in zip(item.operations, result.results, strict=True)
        }
        results = [
            by_worker[worker]
            if worker == index
            else msgspec.structs.replace(by_worker[worker], created=False)
            for index, worker in enumerate(workers)
        ]
        return TransactionResult(results, result.timestamp)

    # Validation.

    async def _check(self, operations: Sequence[BatchOperation]) -> None:
        if not operations:
            raise invalid([{"where": "operations", "why": "must not be empty"}])
        bound = self._limits.transaction_operations_max
        if len(operations) > bound:
            detail = (
                f"a transaction may have at most {bound} operations; this one has {len(operations)}"
            )
            raise TooLarge.beyond("transaction_operations_max", bound, detail)
        check_refs(operations)
        values = 0
        time_slice = TimeSlice(CHECKS_PER_TURN)
        for index, one in enumerate(operations):
            values += values_in(one.operation)
            if values > self._limits.transaction_values_max:
                bound = self._limits.transaction_values_max
                detail = f"a transaction may have at most {bound} properties and list items"
                raise TooLarge.beyond("transaction_values_max", bound, detail)
            with _Indexed(index):
                check_operation(one.operation, self._limits, f"operations.{index}", one.refs)
            await time_slice.spend(work_of(one.operation))

    # CIDs and placement.

    async def _resolve(
        self,
        operations: Sequence[BatchOperation],
        workers: Sequence[int],
        key: str | None,
        principal: str,
        taken: Mapping[int, int],
    ) -> list[tuple[int, Operation, Creation | None]]:
        """Return the operations to execute with their refs resolved, and the CIDs of creations."""
        common = self._common_partition(key, principal)
        known: dict[str, Digest | None] = {}
        digests: list[Digest] = []
        resolved: list[tuple[int, Operation, Creation | None]] = []
        time_slice = TimeSlice(CREATIONS_PER_TURN)
        for index, one in enumerate(operations):
            if workers[index] != index:
                digests.append(digests[workers[index]])
            else:
                operation, made = resolve_refs(one, known), None
                if isinstance(operation, CreateNode | CreateEdge):
                    with _Indexed(index):
                        made = self._create(operation, index, common, key, principal)
                        for _ in range(taken.get(index, 0)):
                            made = renamed(operation, made.nonce, self._partitions)
                    await time_slice.spend(work_of(operation))
                digests.append(_entity_of(operation, made))
                resolved.append((index, operation, made))
            if one.ref is not None:
                known[one.ref] = digests[index]
        return resolved

    def _common_partition(self, key: str | None, principal: str) -> int:
        """Choose the partition for this transaction's new vertices."""
        partitions = self._partitions
        if key is not None:
            return keyed_partition(principal, key, 0, partitions)
        own = self._placement.partition()
        return partitions.of(self._random.randbytes(8)) if own is None else own

    def _create(
        self,
        operation: CreateNode | CreateEdge,
        index: int,
        common: int,
        key: str | None,
        principal: str,
    ) -> Creation:
        """Choose a creation's nonce and build its block. Raises TooLarge."""
        partitions = self._partitions
        check_operation(operation, self._limits, f"operations.{index}")
        if key is not None:
            made = place_creation(operation, principal, key, index, partitions, partition=common)
        elif isinstance(operation, CreateNode):
            made = place_among(operation, (common,), self._random.randbytes(16), partitions)
        else:
            made = create(operation, self._random.randbytes(16), partitions)
        check_size(made.block, self._limits)
        return made

    async def _find_sources(
        self, resolved: Sequence[tuple[int, Operation, Creation | None]], deadline: float
    ) -> dict[Digest, Digest]:
        """Find the source of each edge that is named without a source hint."""
        sources: dict[Digest, Digest] = {}
        lost: list[Digest] = []
        for _, operation, made in resolved:
            if isinstance(operation, CreateEdge):
                assert made is not None
                sources[made.digest] = operation.source
            elif isinstance(operation, UpdateEdge | DeleteEdge) and operation.source is None:
                lost.append(operation.digest)
        lost = list(dict.fromkeys(digest for digest in lost if digest not in sources))
        if lost:
            sources.update(await self._locate(lost, deadline))
        return sources

    def _place(
        self,
        resolved: Sequence[tuple[int, Operation, Creation | None]],
        sources: dict[Digest, Digest],
    ) -> list[PlacedOperation]:
        placed: list[PlacedOperation] = []
        for index, operation, made in resolved:
            if made is not None:
                one = PlacedOperation(index, made.partition, operation, made.nonce)
            elif isinstance(operation, UpdateNode | DeleteNode):
                one = PlacedOperation(index, self._partition_of(operation.digest), operation)
            else:
                assert isinstance(operation, UpdateEdge | DeleteEdge)
                # An unknown edge is routed by its own digest, so that it fails with NotFound in
                # operation order.
                source = operation.source or sources.get(operation.digest, operation.digest)
                one = PlacedOperation(index, self._partition_of(source), operation)
            placed.append(one)
        return placed

    def _partition_of(self, digest: Digest) -> int:
        return self._partitions.of(digest)


def created_once(result: TransactionResult) -> TransactionResult:
    """Clear ``created`` on all but the first result for each entity."""
    made: set[Digest] = set()
    results = []
    for one in result.results:
        is_first = one.digest not in made
        results.append(one if is_first else msgspec.structs.replace(one, created=False))
        made.add(one.digest)
    return TransactionResult(results, result.timestamp)


class _Indexed:
    """Context manager that adds the operation's ``index`` to any KotobaError raised inside it."""

    def __init__(self, index: int) -> None:
        self._index = index

    def __enter__(self) -> None:
        return None

    def __exit__(self, kind: object, error: BaseException | None, trace: object) -> None:
        if isinstance(error, KotobaError):
            error.extra["index"] = self._index


def _entity_of(operation: Operation, made: Creation | None) -> Digest:
    if made is not None:
        return made.digest
    assert not isinstance(operation, CreateNode | CreateEdge)
    return operation.digest
