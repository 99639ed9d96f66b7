"""The keyed operations of a batch under an Idempotency-Key.

Each is a transaction of its own, whose key includes its position. As everywhere in a batch, errors
are not stored. Operations on one subject form a *chain*, and run in order. Repeats
(``txn/repeats.py``) only store their responses, which needs no locks, so they do that concurrently.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Hashable, Sequence
from itertools import islice
from typing import Final

from msgspec.structs import replace

from cluster_core.common.scheduling.time_slice import in_slices
from cluster_core.coordinator.write.delivery import Outcome
from cluster_core.coordinator.write.merges import KEYS_PER_TURN
from cluster_core.coordinator.write.transactions import Transactions
from cluster_core.errors import KotobaError, OutcomeUnknown, RetryError
from cluster_core.graph.evaluation.keyed_operations import (
    FindingOperation,
    keyed_operation_fingerprint,
    subject_of,
)
from cluster_core.txn.entity_order import behind_undecided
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
        repeats = Repeats()
        while chain:
            for outcome in await self._advance(chain, repeats):
                position, operation = chain.popleft()
                self._outcomes[position] = outcome
                if isinstance(outcome, OutcomeUnknown | RetryError):
                    error = outcome if isinstance(outcome, RetryError) else behind_undecided()
                    while chain:
                        self._outcomes[chain.pop()[0]] = error
                    return
                if chain:
                    repeats.note(operation.operation, _signature(operation), outcome)

    async def _advance(self, chain: deque[_Step], repeats: Repeats) -> list[Outcome]:
        """Return the outcomes of the chain's leading repeats, or else of its first operation."""
        known: list[Outcome] = []
        for _, operation in islice(chain, AT_ONCE if repeats.outcomes else 0):
            if (outcome := repeats.outcomes.get(_signature(operation))) is None:
                break
            known.append(outcome)
        if known:
            return await asyncio.gather(*map(self._run, chain, known))
        return [await self._run(chain[0], None)]

    async def _run(self, step: _Step, known: Outcome | None) -> Outcome:
        position, operation = step
        request = f"{self._key}\0{position}", self._principal, self._deadline
        async with self._turns:
            try:
                if known and (
                    stored := await self._transactions.record(operation, known, *request)
                ):
                    return stored
                result = await self._transactions.execute(
                    [operation], *request, stores_errors=False
                )
            except KotobaError as error:
                error.extra.pop("index", None)
                return error
            return result.results[0]


def _signature(operation: FindingOperation) -> bytes:
    return keyed_operation_fingerprint(replace(operation, ref=None))
