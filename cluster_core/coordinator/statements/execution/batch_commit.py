"""Commit of one batch of ``IN TRANSACTIONS``, with the retries that its client cannot make.

Each commit has an idempotency key of its own, so it is sent again after a lost connection. If that
fails while the first request may still arrive, a refusal is stored under the key. Whichever is
stored first is the outcome.
"""

from __future__ import annotations

import asyncio
from typing import Final

from msgspec.structs import replace

from cluster_core.common.deadlines import in_ms
from cluster_core.common.types import Timestamp
from cluster_core.coordinator.statements.activity.registry import Activity, timed_out
from cluster_core.coordinator.statements.execution.context import StatementContext
from cluster_core.coordinator.statements.execution.retry import RetryLoop, conflict
from cluster_core.coordinator.statements.execution.store import SnapshotStore
from cluster_core.cypher.errors import StatementTimedOut
from cluster_core.errors import KotobaError, OutcomeUnknown, Outdated, Overloaded, RefusedBefore
from cluster_core.graph.requests.fingerprints import request_name
from cluster_core.replication.router import RETRY_DELAY_S
from cluster_core.txn.items import StoredResponse, TransactionItem

__all__ = ["commit_batch"]

_PRINCIPAL: Final = "(batches)"
"""No API key has this name, so these records count against no client's share."""


async def commit_batch(
    context: StatementContext,
    batch: Activity,
    store: SnapshotStore,
    item: TransactionItem,
    deadline: float,
) -> Timestamp:
    """Commit. After an error, ``batch.is_committing`` tells whether it may have committed."""
    key = context.random.randbytes(16)
    name = request_name(_PRINCIPAL, key.hex())
    keyed: TransactionItem | None
    keyed = TransactionItem(item.partition, [], name, key, answer=b"committed")
    attempts = RetryLoop(context, deadline, batch)
    while True:
        try:
            return (await attempts.commit(store, item, keyed)).timestamp
        except RefusedBefore as before:
            batch.is_committing = False
            raise before.refusal from None
        except KotobaError as error:
            if batch.is_committing and keyed is not None:
                return await _resolve(context, batch, keyed, deadline)
            if not (isinstance(error, Overloaded) and context.router.may_try_again(deadline)):
                raise
            if "dedupe_entries_max" in error.detail:
                keyed = None
        await asyncio.sleep(RETRY_DELAY_S)


async def _resolve(
    context: StatementContext, batch: Activity, keyed: TransactionItem, deadline: float
) -> Timestamp:
    """Return the timestamp of a commit in doubt, or rule it out. Then raise Outdated, or
    StatementTimedOut if there is no time to run the batch again.
    """
    refusal = replace(keyed, answer=None, refusal=conflict().fields())
    try:
        stored = await context.writes.statement(refusal, in_ms(context.limits.timeout_ms))
    except RefusedBefore:
        stored = None
    except KotobaError:
        raise OutcomeUnknown("the commit of a batch got no response") from None
    if isinstance(stored, StoredResponse):
        return stored.timestamp
    batch.is_committing = False
    if not context.router.may_try_again(deadline):
        raise timed_out(StatementTimedOut)
    raise Outdated("the batch did not commit, and runs again")
