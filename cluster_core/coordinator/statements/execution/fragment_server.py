"""Fragment server: runs a piece of a statement for its coordinator, at the statement's snapshot.

The coordinator has checked the client's privileges, and holds the admission slot. The piece shares
this server's scheduler and memory budget with its own statements, and is cancelled with its
request. It only reads, and its store is never committed.
"""

import asyncio
from typing import Final

from cluster_core.columns.files.data_file import CacheFailed
from cluster_core.common.release import VERSION
from cluster_core.common.scheduling.deadlines import in_ms
from cluster_core.common.types import NodeId
from cluster_core.coordinator.derived.sharding import CATCH_UP_S
from cluster_core.coordinator.statements.execution.context import StatementContext
from cluster_core.coordinator.statements.execution.services.scatter import (
    FRAGMENT,
    FragmentCall,
    FragmentResponse,
)
from cluster_core.coordinator.statements.execution.store import SnapshotStore
from cluster_core.cypher.engine import run_fragment
from cluster_core.cypher.functions.signatures import FunctionContext
from cluster_core.cypher.semantics.sizes import limiting_values
from cluster_core.errors import HistoryCollected, OutcomeUnknown, Unavailable

__all__ = ["serve_fragment"]

LISTED_READS_MAX: Final = 1_000
"""The most keys of each kind that a piece returns for the read set. More are widened to labels."""


async def serve_fragment(context: StatementContext, caller: NodeId, body: bytes) -> bytes:
    """Handle a request. A RetryError or OutcomeUnknown sends the caller to another server."""
    call, here = FRAGMENT.request.decode(body), context.router.node_id
    if call.release != VERSION:
        raise Unavailable(f"{here} runs another release")
    partitions, wanted = set(context.router.partitions), call.request.piece.partitions
    if call.point.applied.keys() != partitions or not partitions.issuperset(wanted):
        raise Unavailable("the snapshot or the piece has other partitions than the database")
    try:
        async with asyncio.timeout(call.timeout_ms / 1000):
            response = await _run(context, call)
    except TimeoutError:
        raise OutcomeUnknown(f"a fragment has timed out on {here}") from None
    except (CacheFailed, HistoryCollected) as error:
        raise Unavailable(f"{here} cannot run a fragment: {error}") from None
    encoded = FRAGMENT.response.encode(response)
    if caller != here:
        context.columns.metrics.fragment_rows += response.answer.rows
        context.columns.metrics.fragment_bytes += len(encoded)
    return encoded


async def _run(context: StatementContext, call: FragmentCall) -> FragmentResponse:
    request, reader = call.request, context.reader_at(call.point, track_reads=call.tracks_reads)
    reader.begin(in_ms(call.timeout_ms))
    store = SnapshotStore(context, reader, context.origin)
    store.cache_wait_s_max = CATCH_UP_S
    functions = FunctionContext(
        request.now_ms, context.random, store.digest_of, request.integer_ids, context.database
    )
    with store.account, limiting_values(context.limits):
        answer = await run_fragment(request, store, functions, context.governor, context.limits)
    if reader.read_tracker is None or answer.outcome != "rows":
        return FragmentResponse(answer)
    return FragmentResponse(answer, reader.read_tracker.exported(LISTED_READS_MAX))
