"""Batches: operations that succeed or fail independently.

A batch runs in waves. Each wave holds the operations whose refs the earlier waves have defined.
"""

from collections.abc import Hashable, Sequence
from contextlib import suppress
from operator import itemgetter
from typing import Final

from cluster_core.common.config import LimitConfig
from cluster_core.common.scheduling.time_slice import TimeSlice
from cluster_core.common.types import Digest
from cluster_core.coordinator.write.assembly import Assembler, fingerprint_in_pauses
from cluster_core.coordinator.write.delivery import (
    Delivery,
    Outcome,
)
from cluster_core.coordinator.write.idempotent_merges import IdempotentMerges
from cluster_core.coordinator.write.item_builder import (
    BatchOrigin,
    ItemBuilder,
    with_response_name,
)
from cluster_core.coordinator.write.merges import Merges
from cluster_core.coordinator.write.transactions import Transactions
from cluster_core.coordinator.write.vertex_placement import (
    PACKED_MIN,
    StickyPlacement,
    packed_partitions,
)
from cluster_core.errors import (
    IdempotencyKeyReused,
    InternalError,
    KotobaError,
    RefusedBefore,
)
from cluster_core.graph.evaluation.keyed_operations import (
    FindingOperation,
    check_keyed_operation,
    dependency_groups,
    subject_of,
    with_refs,
)
from cluster_core.graph.requests.fingerprints import (
    batch_name,
    fingerprint_of_batch,
)
from cluster_core.graph.requests.operations import (
    BatchOperation,
    CreateNode,
    Operation,
    OperationResult,
    resolve_refs,
)
from cluster_core.graph.requests.validation import check_operation, work_of
from cluster_core.replication.router import Router
from cluster_core.txn.entity_order import error_behind
from cluster_core.txn.items import Item

__all__ = ["Batches"]

OPERATIONS_PER_TURN: Final = 150
"""Operations of a batch validated and placed between yields, at about 10 µs each."""


class Batches:
    """Executes the batches that ``Writes`` has admitted."""

    def __init__(
        self,
        *,
        router: Router,
        delivery: Delivery,
        limits: LimitConfig,
        placement: StickyPlacement,
        items: ItemBuilder,
        assembler: Assembler,
        transactions: Transactions,
        merges: Merges,
    ) -> None:
        self._partitions = router.partitions
        self._delivery = delivery
        self._limits = limits
        self._placement = placement
        self._items = items
        self._assembler = assembler
        self._transactions = transactions
        self._merges = merges

    async def execute(
        self,
        operations: Sequence[BatchOperation | FindingOperation],
        eventual: bool,
        idempotency_key: str | None,
        principal: str,
        deadline: float,
    ) -> list[Outcome]:
        """Return the outcomes of ``operations``, in their order."""
        origin = BatchOrigin(principal)
        if idempotency_key is not None:
            try:
                origin = await self._claim_batch(operations, idempotency_key, principal, deadline)
            except RefusedBefore as before:  # it was claimed under another partition count
                raise before.refusal from None
        outcomes: list[Outcome | None] = [None] * len(operations)
        known: dict[str, Digest | None] = {}
        todo = list(range(len(operations)))
        while todo:
            wave = [i for i in todo if _are_known(operations[i].refs, known)]
            assert wave, "a ref names an earlier operation"
            await self._wave(wave, operations, known, outcomes, eventual, origin, deadline)
            done = set(wave)
            todo = [position for position in todo if position not in done]
        return [one or InternalError("an operation ended without an outcome") for one in outcomes]

    async def _claim_batch(
        self,
        operations: Sequence[BatchOperation | FindingOperation],
        key: str,
        principal: str,
        deadline: float,
    ) -> BatchOrigin:
        """Bind ``key`` to this batch and its placement scheme. Raises IdempotencyKeyReused.

        If the key's stored record is that of an unpacked batch, it stays unpacked.
        """
        content_hash = await fingerprint_in_pauses(operations)
        origin = BatchOrigin(principal, key, batch_name(principal, key), content_hash)
        creations = sum(isinstance(one.operation, CreateNode) for one in operations)
        if creations >= PACKED_MIN:
            asked = self._assembler.named(
                key, principal, fingerprint_of_batch(content_hash, packed=True)
            )
            with suppress(IdempotencyKeyReused):
                await self._delivery.transaction(asked, deadline)
                packed = packed_partitions(asked.partition, self._partitions)
                return origin._replace(packed=packed)
        asked = self._assembler.named(key, principal, fingerprint_of_batch(content_hash))
        await self._delivery.transaction(asked, deadline)
        return origin

    async def _wave(
        self,
        wave: list[int],
        operations: Sequence[BatchOperation | FindingOperation],
        known: dict[str, Digest | None],
        outcomes: list[Outcome | None],
        eventual: bool,
        origin: BatchOrigin,
        deadline: float,
    ) -> None:
        items: list[tuple[int, Item]] = []
        lost: list[tuple[int, Operation]] = []
        finding: list[tuple[int, FindingOperation]] = []
        time_slice = TimeSlice(OPERATIONS_PER_TURN)
        partitions = self._placement.for_batch(len(wave))
        for position in wave:
            one = operations[position]
            await time_slice.spend(work_of(one.operation))
            try:
                if isinstance(one, FindingOperation):
                    check_keyed_operation(one, self._limits)
                    finding.append((position, with_refs(one, known)))
                    continue
                operation = resolve_refs(one, known)
                check_operation(operation, self._limits)
                item = self._items.place_in_batch(operation, partitions, origin, position)
            except KotobaError as error:
                outcomes[position] = error
                continue
            if item is None:
                lost.append((position, operation))
            else:
                items.append((position, item))
        if lost:
            found = await self._items.locate_all(lost, outcomes, deadline)
            items += [
                (position, with_response_name(item, origin, position)) for position, item in found
            ]
            items.sort(key=itemgetter(0))
        results = await self._delivery.each([item for _, item in items], eventual, deadline)
        for (position, _), result in zip(items, results, strict=True):
            outcomes[position] = result
        await self._find_in_groups(finding, outcomes, eventual, origin, deadline)
        for position in wave:
            ref, outcome = operations[position].ref, outcomes[position]
            if ref is not None:
                known[ref] = outcome.digest if isinstance(outcome, OperationResult) else None

    async def _find_in_groups(
        self,
        finding: list[tuple[int, FindingOperation]],
        outcomes: list[Outcome | None],
        eventual: bool,
        origin: BatchOrigin,
        deadline: float,
    ) -> None:
        """No operation overtakes one on its subject that the client may retry."""
        errors: dict[Hashable, KotobaError] = {}
        for group in dependency_groups(finding):
            for position, operation in group if errors else ():
                outcomes[position] = errors.get(subject_of(operation))
            runnable = [step for step in group if outcomes[step[0]] is None]
            await self._find_all(runnable, outcomes, eventual, origin, deadline)
            for position, operation in runnable:
                error = error_behind(outcomes[position])
                if error and (subject := subject_of(operation)):
                    errors[subject] = error

    async def _find_all(
        self,
        finding: list[tuple[int, FindingOperation]],
        outcomes: list[Outcome | None],
        eventual: bool,
        origin: BatchOrigin,
        deadline: float,
    ) -> None:
        """Execute the keyed operations of a batch."""
        if origin.key is None:
            found = await self._merges.each([one for _, one in finding], eventual, deadline)
            for (position, _), outcome in zip(finding, found, strict=True):
                outcomes[position] = outcome
            return
        merges = IdempotentMerges(
            self._transactions, origin.key, origin.principal, deadline, outcomes
        )
        await merges.execute(finding)


def _are_known(refs: dict[str, str], known: dict[str, Digest | None]) -> bool:
    return not refs or all(name in known for name in refs.values())
