"""Entry point of the write path: admission control, validation and placement.

Placement assigns an operation to a partition, and gives a new entity the nonce that determines its
CID. If another server leads that partition and the client asked for redirects, the request ends
here with NotLeader. Otherwise :mod:`~cluster_core.coordinator.write.delivery` takes over.
"""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from typing import Any, Final, NamedTuple

import msgspec

from cluster_core.common.config import ClusterConfig
from cluster_core.common.ports import Random
from cluster_core.common.tenants import OWNER, Slots, Tenant
from cluster_core.common.time_slice import TimeSlice
from cluster_core.common.types import Digest, NodeId, group_of, name_of
from cluster_core.coordinator.write.assembly import Assembler, created_once, fingerprint_in_pauses
from cluster_core.coordinator.write.delivery import (
    OBSTACLES,
    Delivery,
    Outcome,
    client_error,
    unknown,
)
from cluster_core.coordinator.write.format1_requests import Format1Requests
from cluster_core.coordinator.write.merges import LATE, PAUSE_S, Merges, TransactionLookups
from cluster_core.coordinator.write.vertex_placement import (
    PACKED_MIN,
    StickyPlacement,
    packed_partitions,
)
from cluster_core.errors import (
    Conflict,
    IdempotencyKeyReused,
    InternalError,
    InvalidRequest,
    KotobaError,
    NameTaken,
    NotFound,
    NotLeader,
    Outdated,
    Overloaded,
    RefusedBefore,
    RequestError,
    RetryError,
    TooLarge,
)
from cluster_core.graph.evaluation.keyed_operations import (
    FindingOperation,
    check_keyed_operation,
    dependency_groups,
    with_refs,
)
from cluster_core.graph.model.cid import cid_text
from cluster_core.graph.model.point_gate import check_points
from cluster_core.graph.requests.fingerprints import (
    answer_name,
    batch_name,
    fingerprint,
    fingerprint_of_batch,
    request_name,
)
from cluster_core.graph.requests.nonces import (
    Creation,
    entity_nonce,
    home_partition,
    place_among,
    place_creation,
)
from cluster_core.graph.requests.operations import (
    BatchOperation,
    CreateEdge,
    CreateNode,
    DeleteEdge,
    Operation,
    OperationResult,
    TransactionResult,
    UpdateEdge,
    resolve_refs,
)
from cluster_core.graph.requests.validation import check_batch, check_operation, check_size, work_of
from cluster_core.replication.router import Router
from cluster_core.txn.items import Item, TransactionItem

__all__ = ["Writes"]

OPERATIONS_PER_TURN: Final = 150
"""Operations of a batch validated and placed between yields, at about 10 µs each."""

BATCH_COST_MAX: Final = 2_000
"""The most that a batch counts towards ``inflight_requests_max``, to leave room for others."""

_WATCHED: Final = ("conflict", "no_leader", "overloaded", "storage_full", "timeout", "unavailable")
"""Error codes whose counters start at 0, so that monitoring sees the first failure as an
increase.
"""

KEYED_OPERATIONS_AT_ONCE: Final = 64
"""Concurrent keyed operations of a batch under an Idempotency-Key. Each is its own transaction."""


class _Origin(NamedTuple):
    """The principal and Idempotency-Key of a batch.

    With a key, ``batch`` names the idempotency record and ``fingerprint`` identifies the content.
    """

    principal: str
    key: str | None = None
    batch: bytes = b""
    fingerprint: bytes = b""
    packed: frozenset[int] = frozenset()
    """The partitions that the new vertices share. Empty if the key selects one for each vertex."""


LocateEdges = Callable[[list[Digest], float], Any]


class Writes:
    """Accepts single operations, batches and transactions from clients.

    ``locate(edges, deadline)`` finds the source of each edge that exists.
    """

    def __init__(
        self,
        router: Router,
        delivery: Delivery,
        config: ClusterConfig,
        random: Random,
        locate: LocateEdges,
        address_of: Callable[[NodeId], str],
        merges: Merges,
        format1: Format1Requests,
        in_flight: Slots,
    ) -> None:
        self.merges = merges
        self._format1 = format1
        self.processed = 0
        self.failures: Final = Counter(dict.fromkeys(_WATCHED, 0))
        """Failure counts by error code."""
        self._router = router
        self._delivery = delivery
        self._config = config
        self._limits = config.limits
        self._partitions = router.partitions
        self._random = random
        self._locate = locate
        self._address_of = address_of
        self._placement = StickyPlacement(router, random)
        self._assembler = Assembler(
            self._placement, config.limits, router.partitions, random, locate
        )
        self._in_flight = in_flight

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
        check_points(operation, self._router.cluster_version())
        tenant = self._enter(1)
        try:
            item: Item | None
            if idempotency_key is not None and self._format1.may_exist:
                first = await self._format1.operation(
                    operation, principal, idempotency_key, deadline
                )
                if first is not None:
                    self.processed += 1
                    return first
            if idempotency_key is not None and not isinstance(operation, CreateNode):
                item = await self._claimed(operation, idempotency_key, principal, deadline)
            elif (item := self._item_alone(operation, idempotency_key, principal, nonce)) is None:
                item = await self._located(operation, deadline)
            elif not forward:
                await self._require_leader_here(item, deadline)
            result = await self._delivered(item, eventual, deadline)
        except NotLeader:
            raise  # a redirect is not a failure
        except KotobaError as error:
            self.failures[error.code] += 1
            raise
        finally:
            self._in_flight.release(tenant, 1)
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
        check_points(asked, self._router.cluster_version())
        if idempotency_key is not None:
            try:
                done = await self.transaction(
                    [asked], idempotency_key=idempotency_key, principal=principal, deadline=deadline
                )
            except KotobaError as error:
                error.extra.pop("index", None)  # meaningless for a single operation
                raise
            return done.results[0]
        tenant = self._enter(1)
        try:
            (outcome,) = await self.merges.each([asked], eventual, deadline)
        finally:
            self._in_flight.release(tenant, 1)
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
        cost = min(len(operations), BATCH_COST_MAX)
        tenant = self._enter(cost)
        try:
            origin = _Origin(principal)
            if idempotency_key is not None:
                origin = await self._claim_batch(operations, idempotency_key, principal, deadline)
            outcomes: list[Outcome | None] = [None] * len(operations)
            known: dict[str, Digest | None] = {}
            todo = list(range(len(operations)))
            while todo:
                wave = [i for i in todo if _are_known(operations[i].refs, known)]
                assert wave, "a ref names an earlier operation"
                await self._wave(
                    wave,
                    operations,
                    known,
                    outcomes,
                    eventual,
                    origin,
                    deadline,
                )
                done = set(wave)
                todo = [position for position in todo if position not in done]
        finally:
            self._in_flight.release(tenant, cost)
        finished = [
            one or InternalError("an operation ended without an outcome") for one in outcomes
        ]
        for outcome in finished:
            self._count(outcome)
        return finished

    async def _claim_batch(
        self,
        operations: Sequence[BatchOperation | FindingOperation],
        key: str,
        principal: str,
        deadline: float,
    ) -> _Origin:
        """Bind ``key`` to this batch and its placement scheme. Raises IdempotencyKeyReused.

        If a release without packing began the batch, it stays unpacked.
        """
        content_hash = await fingerprint_in_pauses(operations)
        origin = _Origin(principal, key, batch_name(principal, key), content_hash)
        creations = sum(isinstance(one.operation, CreateNode) for one in operations)
        is_format1 = self._format1.may_exist and await self._format1.has_batch(
            operations, principal, key, content_hash, deadline
        )
        if creations >= PACKED_MIN and not is_format1:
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
        check_points(operations, self._router.cluster_version())
        tenant = self._enter(len(operations))
        try:
            result = await self._transact(operations, idempotency_key, principal, deadline)
        except KotobaError as error:
            self.failures[error.code] += 1
            raise
        finally:
            self._in_flight.release(tenant, len(operations))
        self.processed += len(operations)
        return result

    async def statement(self, item: TransactionItem, deadline: float) -> TransactionResult:
        """Commit a statement's transaction. Its admission cost is capped to leave room for
        others.
        """
        count = min(item.operation_count(), self._limits.transaction_operations_max)
        tenant = self._enter(count)
        try:
            result = await self._delivery.transaction(
                item, deadline, self._limits.timeout_ms / 1000
            )
        except (Outdated, NameTaken):
            raise  # the statement is retried
        except KotobaError as error:
            self.failures[error.code] += 1
            raise
        finally:
            self._in_flight.release(tenant, count)
        self.processed += item.operation_count()
        return result

    def partition_here(self) -> int | None:
        """Return a partition led here, for new vertices that should be co-located."""
        return self._placement.partition()

    async def _transact(
        self,
        operations: Sequence[BatchOperation | FindingOperation],
        idempotency_key: str | None,
        principal: str,
        deadline: float,
        *,
        stores_errors: bool = True,
    ) -> TransactionResult:
        lookups = TransactionLookups(self.merges, operations)
        if idempotency_key is None:
            return await self._find_and_transact(lookups, None, principal, b"", deadline)
        if self._format1.may_exist:
            first = await self._format1.transaction(
                operations, principal, idempotency_key, deadline
            )
            if first is not None:
                return first
        content_hash = await fingerprint_in_pauses(operations)
        try:
            return await self._find_and_transact(
                lookups, idempotency_key, principal, content_hash, deadline
            )
        except RequestError as error:
            # A validation error raised before sending holds for every attempt, so it needs no
            # record. Keyed operations are the exception: an earlier attempt may have succeeded with
            # different indexes.
            is_unsound = isinstance(error, InvalidRequest | TooLarge) and not lookups.were_sent
            if is_unsound and not lookups.may_differ:
                raise
            asked = self._assembler.named(idempotency_key, principal, content_hash)
            if is_unsound or not stores_errors:
                asked = msgspec.structs.replace(asked, asks=True)
            earlier = await self._refused(asked, error, deadline)
            return lookups.answer(created_once(earlier))

    async def _refused(
        self, asked: TransactionItem, error: RequestError, deadline: float
    ) -> TransactionResult:
        """Store ``error`` as the response to ``asked`` (unless it only ``asks``) and raise it.

        If an earlier attempt has a stored response, that takes precedence: its write may be the
        very cause of ``error``.
        """
        if isinstance(error, RefusedBefore):
            raise error.refusal from None
        if isinstance(error, IdempotencyKeyReused):
            raise error
        refusal = msgspec.structs.replace(asked, refusal=error.fields())
        try:
            earlier = await self._delivery.transaction(refusal, deadline)
        except RefusedBefore as before:
            raise before.refusal from None
        if not earlier.results:
            raise error
        return earlier

    async def _find_and_transact(
        self,
        lookups: TransactionLookups,
        idempotency_key: str | None,
        principal: str,
        content_hash: bytes,
        deadline: float,
    ) -> TransactionResult:
        """Resolve, assemble and execute a transaction.

        Starts over if a lookup is stale, or after an id collision, because other operations may
        refer to the CID that changes.
        """
        taken: Counter[int] = Counter()
        unsure = False
        while True:
            with _in_doubt_if(unsure):
                resolved, found = await lookups.resolve(deadline)
                item, workers = await self._assembler.assemble(
                    resolved, idempotency_key, principal, deadline, taken, found, content_hash
                )
            lookups.were_sent = True
            try:
                with _in_doubt_if(unsure):
                    result = await self._delivery.transaction(item, deadline)
            except RequestError as error:
                unsure = error.extra.pop("unsure", False) or unsure
                is_late = asyncio.get_running_loop().time() >= deadline
                if isinstance(error, NameTaken) and not is_late:
                    taken[error.extra["index"]] += 1
                elif not lookups.is_lookup_stale(error):
                    is_open = unsure and isinstance(error, OBSTACLES)
                    told = unknown() if is_open else client_error(error)
                    if told is error:
                        raise
                    raise told from error
                elif is_late:
                    raise (unknown() if unsure else Conflict(LATE)) from error
                else:
                    await asyncio.sleep(PAUSE_S)
            else:
                return lookups.answer(self._assembler.unfolded(resolved, item, workers, result))

    # Shared steps.

    def _enter(self, count: int) -> Tenant:
        try:
            self._in_flight.acquire(tenant := OWNER.get().tenant, count)
        except Overloaded:
            self.failures[Overloaded.code] += 1
            raise
        return tenant

    def _count(self, outcome: Outcome) -> None:
        if isinstance(outcome, KotobaError):
            self.failures[outcome.code] += 1
        else:
            self.processed += 1

    async def _wave(
        self,
        wave: list[int],
        operations: Sequence[BatchOperation | FindingOperation],
        known: dict[str, Digest | None],
        outcomes: list[Outcome | None],
        eventual: bool,
        origin: _Origin,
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
                check_points(one, self._router.cluster_version())
                if isinstance(one, FindingOperation):
                    check_keyed_operation(one, self._limits)
                    finding.append((position, with_refs(one, known)))
                    continue
                operation = resolve_refs(one, known)
                check_operation(operation, self._limits)
                item = self._batch_item(operation, partitions, origin, position)
            except KotobaError as error:
                outcomes[position] = error
                continue
            if item is None:
                lost.append((position, operation))
            else:
                items.append((position, item))
        if lost:
            found = await self._locate_all(lost, outcomes, deadline)
            items += [(position, _answered(item, origin, position)) for position, item in found]
        if origin.key is not None and self._format1.may_exist:
            asked = [(position, item.operation) for position, item in items]
            first = await self._format1.batch_outcomes(
                asked, origin.principal, origin.key, deadline
            )
            for position, answered in first.items():
                outcomes[position] = answered
            items = [(position, item) for position, item in items if position not in first]
        results = await self._delivery.each([item for _, item in items], eventual, deadline)
        for (position, _), result in zip(items, results, strict=True):
            outcomes[position] = result
        for turn in dependency_groups(finding):
            await self._find_all(turn, outcomes, eventual, origin, deadline)
        for position in wave:
            ref, outcome = operations[position].ref, outcomes[position]
            if ref is not None:
                known[ref] = outcome.digest if isinstance(outcome, OperationResult) else None

    async def _find_all(
        self,
        finding: list[tuple[int, FindingOperation]],
        outcomes: list[Outcome | None],
        eventual: bool,
        origin: _Origin,
        deadline: float,
    ) -> None:
        """Execute the keyed operations of a batch.

        Under an Idempotency-Key, each is a separate request whose key includes its position. As
        everywhere in a batch, errors are not stored.
        """
        if origin.key is None:
            found = await self.merges.each([one for _, one in finding], eventual, deadline)
        else:
            turns = asyncio.Semaphore(KEYED_OPERATIONS_AT_ONCE)

            async def alone(position: int, one: FindingOperation) -> Outcome:
                key = f"{origin.key}\0{position}"
                async with turns:
                    try:
                        done = await self._transact(
                            [one], key, origin.principal, deadline, stores_errors=False
                        )
                    except KotobaError as error:
                        error.extra.pop("index", None)
                        return error
                    return done.results[0]

            found = await asyncio.gather(*(alone(position, one) for position, one in finding))
        for (position, _), outcome in zip(finding, found, strict=True):
            outcomes[position] = outcome

    def _created_here(self, operation: CreateNode) -> Item | None:
        made = self._placement.place(operation)
        return None if made is None else self._created(operation, made)

    def _created(self, operation: CreateNode, made: Creation) -> Item:
        check_size(made.block, self._limits)
        return Item(made.partition, operation, made.nonce, digest=made.digest, block=made.block)

    def _batch_item(
        self, operation: Operation, partitions: frozenset[int], origin: _Origin, index: int
    ) -> Item | None:
        """Place one operation of a batch. ``partitions`` are for creations without a key."""
        principal, key, batch, fingerprint, packed = origin
        if packed and key is not None and isinstance(operation, CreateNode):
            nonce = entity_nonce(principal, key, index, 0)
            return self._created(operation, place_among(operation, packed, nonce, self._partitions))
        if key is None and isinstance(operation, CreateNode):
            made = self._placement.place_in(partitions, operation)
            if made is not None:
                return self._created(operation, made)
        if key is None or not isinstance(operation, (CreateNode, CreateEdge)):
            alone = self._item(operation)
            return None if alone is None else _answered(alone, origin, index)
        if isinstance(operation, CreateEdge):  # the leader builds the block
            home = self._partitions.of(operation.source)
            nonce = entity_nonce(principal, key, index, 0)
            return Item(home, operation, nonce, fingerprint=fingerprint, batch=batch)
        made = place_creation(operation, principal, key, index, self._partitions)
        item = self._created(operation, made)
        return msgspec.structs.replace(item, fingerprint=fingerprint, batch=batch)

    def _item_alone(
        self, operation: Operation, key: str | None, principal: str, nonce: bytes | None
    ) -> Item | None:
        """Like :meth:`_item`, for a single request. Only a vertex creation may have a ``key``."""
        if not isinstance(operation, CreateNode):
            return self._item(operation, nonce)
        if key is not None:
            made = place_creation(operation, principal, key, 0, self._partitions)
            check_size(made.block, self._limits)
            name, content_hash = request_name(principal, key), fingerprint(operation)
            return Item(made.partition, operation, made.nonce, name, content_hash)
        created = self._created_here(operation) if nonce is None else None
        return created or self._item(operation, nonce)

    async def _claimed(
        self, operation: Operation, key: str, principal: str, deadline: float
    ) -> Item:
        """Bind ``key`` to an operation that the key does not place, and return its item.

        The response is stored in the partition of the write. This avoids a distributed transaction
        over both partitions, whose locks would delay other writers of the entity.
        """
        nonce = None
        if isinstance(operation, CreateEdge):
            made = place_creation(operation, principal, key, 0, self._partitions)
            check_size(made.block, self._limits)
            nonce = made.nonce
        asked = self._assembler.named(key, principal, fingerprint(operation))
        try:
            item = self._item(operation, nonce) or await self._located(operation, deadline)
            if item.partition != asked.partition:  # otherwise the response itself claims the key
                await self._delivery.transaction(asked, deadline)
        except RequestError as error:
            await self._refused(asked, error, deadline)
            raise
        return msgspec.structs.replace(item, dedupe=asked.dedupe, fingerprint=asked.fingerprint)

    def _item(self, operation: Operation, nonce: bytes | None = None) -> Item | None:
        """Give the operation its nonce and partition. Return None if its edge must be located."""
        if isinstance(operation, CreateNode | CreateEdge):
            nonce = nonce or self._random.randbytes(16)
        partition = home_partition(operation, nonce, self._partitions)
        return None if partition is None else Item(partition, operation, nonce or b"")

    async def _delivered(self, item: Item, eventual: bool, deadline: float) -> OperationResult:
        try:
            return await self._delivery.one(item, eventual, deadline)
        except RequestError as error:
            if not item.dedupe:
                raise
            asked = TransactionItem(item.partition, [], item.dedupe, item.fingerprint)
            return (await self._refused(asked, error, deadline)).results[0]

    async def _located(self, operation: Operation, deadline: float) -> Item:
        outcomes: list[Outcome | None] = [None]
        found = await self._locate_all([(0, operation)], outcomes, deadline)
        if isinstance(outcomes[0], KotobaError):
            raise outcomes[0]
        return found[0][1]

    async def _locate_all(
        self,
        lost: list[tuple[int, Operation]],
        outcomes: list[Outcome | None],
        deadline: float,
    ) -> list[tuple[int, Item]]:
        """Ask all partitions for the edges in ``lost``. An unknown edge fails with NotFound.

        If the lookup fails, only these operations fail, since others in the batch may have
        executed.
        """
        digests = [_edge_of(operation) for _, operation in lost]
        try:
            sources: dict[Digest, Digest] = await self._locate(digests, deadline)
        except KotobaError as error:
            for position, _ in lost:
                outcomes[position] = error
            return []
        items = []
        for (position, operation), digest in zip(lost, digests, strict=True):
            source = sources.get(digest)
            if source is None:
                cid = cid_text(digest)
                outcomes[position] = NotFound(f"there is no edge {cid}", cid=cid)
                continue
            placed = msgspec.structs.replace(operation, source=source)
            item = self._item(placed)
            assert item is not None
            items.append((position, item))
        return items

    async def _require_leader_here(self, item: Item, deadline: float) -> None:
        group = group_of(item.partition)
        node = await self._router.leader_for_client(group, deadline)
        if node != self._router.node_id:
            leader = {"node_id": name_of(node), "address": self._address_of(node)}
            extra: dict[str, Any] = {"leader": leader}
            if item.nonce:
                extra["nonce"] = item.nonce.hex()
            partition = self._partitions.relative(item.partition)
            raise NotLeader(f"{name_of(node)} leads partition {partition}", **extra)


@contextmanager
def _in_doubt_if(unsure: bool) -> Iterator[None]:
    """If an earlier attempt may still execute, no error may claim that nothing was executed."""
    try:
        yield
    except RetryError as error:
        if unsure:
            raise unknown() from error
        raise


def _are_known(refs: dict[str, str], known: dict[str, Digest | None]) -> bool:
    return not refs or all(name in known for name in refs.values())


def _answered(item: Item, origin: _Origin, index: int) -> Item:
    """Under an Idempotency-Key, name the stored response of an update or deletion in a batch."""
    if not origin.batch:
        return item
    dedupe = answer_name(origin.batch, index)
    return msgspec.structs.replace(
        item, dedupe=dedupe, fingerprint=origin.fingerprint, batch=origin.batch
    )


def _edge_of(operation: Operation) -> Digest:
    assert isinstance(operation, UpdateEdge | DeleteEdge)
    return operation.digest
