"""The keyed operations of a batch under an Idempotency-Key.

Each is a transaction of its own, whose key includes its position. As everywhere in a batch, errors
are not stored. Operations on one subject form a *chain*, and run in order. Repeats
(``txn/repeats.py``) only store their responses, which needs no locks, so they do that concurrently.

On a retry, an outcome may be a stored response, which says nothing about the entity's present
state. An outcome therefore answers repeats only if it is *fresh*: its operation was found to have
no stored response, and was then executed.
"""

import asyncio
from collections import deque
from collections.abc import Hashable, Sequence
from itertools import islice, takewhile
from typing import Final

from msgspec.structs import replace

from cluster_core.common.scheduling.time_slice import in_slices
from cluster_core.coordinator.write.delivery import Outcome
from cluster_core.coordinator.write.merges import KEYS_PER_TURN
from cluster_core.coordinator.write.transactions import Transactions
from cluster_core.errors import KotobaError
from cluster_core.graph.evaluation.keyed_operations import (
    FindingOperation,
    keyed_operation_fingerprint,
    subject_of,
)
from cluster_core.txn.entity_order import error_behind
from cluster_core.txn.repeats import Repeats

__all__ = ["IdempotentMerges"]

AT_ONCE: Final = 64
"""The concurrent transactions of one batch."""

_Step = tuple[int, FindingOperation]
"""An operation with its position in the batch."""


class IdempotentMerges:
    """Executes keyed operations of one batch, and puts their outcomes into ``outcomes``."""

    def __init__(
        self,
        transactions: Transactions,
        key: str,
        principal: str,
        deadline: float,
        outcomes: list[Outcome | None],
    ) -> None:
        self._transactions = transactions
        self._key = key
        self._principal = principal
        self._deadline = deadline
        self._outcomes = outcomes
        self._turns = asyncio.Semaphore(AT_ONCE)

    async def execute(self, steps: Sequence[_Step]) -> None:
        chains: dict[Hashable, deque[_Step]] = {}
        async for chunk in in_slices(steps, KEYS_PER_TURN):
            for position, operation in chunk:
                subject = subject_of(operation) or position
                chains.setdefault(subject, deque()).append((position, operation))
        await asyncio.gather(*map(self._run_chain, chains.values()))

    async def _run_chain(self, chain: deque[_Step]) -> None:
        """A retry of the batch repeats a failed operation, so none may have overtaken it."""
        repeats, fresh = Repeats(), dict[bytes, Outcome]()
        while chain:
            for answered in await self._advance(chain, repeats, fresh):
                position, operation = step = chain.popleft()
                outcome = self._outcomes[position] = answered or await self._execute(step)
                if error := error_behind(outcome):
                    while chain:
                        self._outcomes[chain.pop()[0]] = error
                    return
                if chain:
                    repeats.note(operation.operation, _signature(operation), outcome)
                if not repeats.outcomes:
                    fresh.clear()

    async def _advance(
        self, chain: deque[_Step], repeats: Repeats, fresh: dict[bytes, Outcome]
    ) -> Sequence[Outcome | None]:
        """Return the outcomes of the chain's next operations, with None for each to be executed."""
        if not repeats.outcomes or (signature := _signature(chain[0][1])) not in repeats.outcomes:
            return [None]
        steps = list(islice(chain, AT_ONCE))
        if signature in fresh:
            known = takewhile(bool, (fresh.get(_signature(operation)) for _, operation in steps))
            return await asyncio.gather(*map(self._record, steps, known))
        if stored := await self._record(steps[0]):
            return [stored, *takewhile(bool, await asyncio.gather(*map(self._record, steps[1:])))]
        fresh[signature] = await self._execute(steps[0])
        return [fresh[signature]]

    async def _record(self, step: _Step, known: Outcome | None = None) -> Outcome | None:
        position, operation = step
        async with self._turns:
            try:
                return await self._transactions.record(operation, known, *self._request(position))
            except KotobaError as error:
                return error

    async def _execute(self, step: _Step) -> Outcome:
        position, operation = step
        async with self._turns:
            try:
                result = await self._transactions.execute(
                    [operation], *self._request(position), stores_errors=False
                )
            except KotobaError as error:
                error.extra.pop("index", None)
                return error
            return result.results[0]

    def _request(self, position: int) -> tuple[str, str, float]:
        return f"{self._key}\0{position}", self._principal, self._deadline


def _signature(operation: FindingOperation) -> bytes:
    return keyed_operation_fingerprint(replace(operation, ref=None))
