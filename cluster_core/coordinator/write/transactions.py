"""Transactions of operations: resolves their keys, assembles them, and retries stale lookups.

Under an Idempotency-Key a rejection is stored like a result, so that every retry of the request
gets the same response.
"""

import asyncio
from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import contextmanager

import msgspec

from cluster_core.coordinator.write.assembly import Assembler, created_once, fingerprint_in_pauses
from cluster_core.coordinator.write.delivery import (
    OBSTACLES,
    Delivery,
    Outcome,
    client_error,
    unknown,
)
from cluster_core.coordinator.write.merges import LATE, PAUSE_S, Merges, TransactionLookups
from cluster_core.errors import (
    Conflict,
    IdempotencyKeyReused,
    InvalidRequest,
    NameTaken,
    RefusedBefore,
    RequestError,
    RetryError,
    TooLarge,
)
from cluster_core.graph.evaluation.keyed_operations import (
    FindingOperation,
)
from cluster_core.graph.requests.operations import (
    BatchOperation,
    OperationResult,
    TransactionResult,
)
from cluster_core.txn.items import TransactionItem

__all__ = ["Transactions"]


class Transactions:
    """Executes the transactions that ``Writes`` has admitted."""

    def __init__(self, delivery: Delivery, assembler: Assembler, merges: Merges) -> None:
        self._delivery = delivery
        self._assembler = assembler
        self._merges = merges

    async def execute(
        self,
        operations: Sequence[BatchOperation | FindingOperation],
        idempotency_key: str | None,
        principal: str,
        deadline: float,
        *,
        stores_errors: bool = True,
    ) -> TransactionResult:
        """Execute ``operations`` atomically, or return the stored response to their key."""
        lookups = TransactionLookups(self._merges, operations)
        if idempotency_key is None:
            return await self._find_and_transact(lookups, None, principal, b"", deadline)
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
            earlier = await self.refuse(asked, error, deadline)
            return lookups.answer(created_once(earlier))

    async def record(
        self,
        operation: FindingOperation,
        outcome: Outcome | None,
        key: str,
        principal: str,
        deadline: float,
    ) -> Outcome | None:
        """Answer an operation that is known to have no effect, and store a result under ``key``.

        A stored response takes precedence. Without ``outcome``, it only reads, and returns None if
        no response is stored.
        """
        results = [outcome] if isinstance(outcome, OperationResult) else []
        item = self._assembler.named(key, principal, await fingerprint_in_pauses([operation]))
        item = msgspec.structs.replace(item, asks=True, known_results=results)
        if stored := (await self._delivery.transaction(item, deadline)).results:
            return operation.answer(stored[0])
        return outcome

    async def refuse(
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
                unsure, error.is_in_doubt = unsure or error.is_in_doubt, False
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


@contextmanager
def _in_doubt_if(unsure: bool) -> Iterator[None]:
    """If an earlier attempt may still execute, no error may claim that nothing was executed."""
    try:
        yield
    except RetryError as error:
        if unsure:
            raise unknown() from error
        raise
