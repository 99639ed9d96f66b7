"""Transaction request parser: turns a JSON body into operations, failing at the first error."""

from __future__ import annotations

from collections.abc import Sequence

from cluster_core.common.config import LimitConfig
from cluster_core.common.time_slice import TimeSlice
from cluster_core.errors import InvalidRequest, KotobaError
from cluster_core.graph.evaluation.keyed_operations import FindingOperation
from cluster_core.graph.requests.operations import BatchOperation as CoreBatchOperation
from cluster_core.graph.requests.validation import work_of
from kotoba_server.gateway.parsing.batch import Malformed, read_json_batch
from kotoba_server.gateway.schemas.operations import BatchOperation, read_operation

__all__ = ["read_transaction"]


async def read_transaction(
    body: bytes, limits: LimitConfig, bytes_max: int, time_slice: TimeSlice
) -> Sequence[CoreBatchOperation | FindingOperation]:
    """Parse ``{"operations": […]}``. Raises the first invalid operation's error, with its
    ``index``.
    """
    operations_max = limits.transaction_operations_max
    lines = await read_json_batch(body, operations_max, bytes_max, time_slice, what="transaction")
    operations = []
    for index, line in enumerate(lines):
        await time_slice.spend(work_of(line))
        try:
            if isinstance(line, Malformed):
                raise line.error
            operations.append(_to_core(line, limits.entity_items_max))
        except KotobaError as error:
            raise _with_index(error, index) from None
    return operations


def _to_core(line: BatchOperation, entity_items_max: int) -> CoreBatchOperation | FindingOperation:
    """Convert one operation. A reference like ``$a`` stays a name, which the database resolves."""
    line.refuse_unknown()
    return read_operation(line, entity_items_max, line.ref, lambda name, _: name)


def _with_index(error: KotobaError, index: int) -> KotobaError:
    """Add ``index`` to an operation's error, and make its paths relative to the request."""
    error.extra["index"] = index
    if isinstance(error, InvalidRequest):
        error.extra["errors"] = [
            {**mistake, "where": f"operations.{index}.{mistake['where']}"}
            for mistake in error.extra.get("errors", ())
        ]
    return error
