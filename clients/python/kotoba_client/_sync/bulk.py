# Written by `make clients` from _async/bulk.py; do not edit.

"""Batched writes: splits operations into batches and keeps a bounded number in flight."""

from collections.abc import Generator, Iterator
from itertools import count
from time import monotonic
from typing import Any, Final, TypeAlias

import msgspec

from kotoba_client._sync.connection import Connection
from kotoba_client._sync.world import Source, each, in_order, sleep
from kotoba_client.errors import ProblemError, RetryError, Timeout, error_of
from kotoba_client.models import OperationAnswer, Problem
from kotoba_client.operations import Operation
from kotoba_client.routing import Request, new_key, pause_s
from kotoba_client.values import to_json

__all__ = ["BATCH_BYTES", "Outcome", "write_batch", "write_many"]

Outcome: TypeAlias = OperationAnswer | ProblemError

BATCH_BYTES: Final = 8 << 20
"""Half of the server's request size limit."""
ANSWER_S: Final = 20.0
"""Initial timeout of one batch, long enough for a busy cluster."""


class _Answer(msgspec.Struct):
    results: list[dict[str, Any]]


def write_many(
    connection: Connection,
    operations: Source[Operation],
    *,
    batch_size: int,
    at_once: int,
    timeout_s: float,
) -> Generator[Outcome]:
    def write(batch: bytes) -> list[Outcome]:
        return write_batch(connection, batch, timeout_s, new_key())

    return in_order(write, _batches(operations, batch_size), at_once)


def _batches(operations: Source[Operation], size: int) -> Iterator[bytes]:
    """Encode operations as NDJSON batches, one operation per line."""
    lines: list[bytes] = []
    length = 0
    for operation in each(operations):
        line = to_json(operation)
        if len(lines) == size or (lines and length + len(line) > BATCH_BYTES):
            yield b"\n".join(lines)
            lines, length = [], 0
        lines.append(line)
        length += len(line) + 1
    if lines:
        yield b"\n".join(lines)


def write_batch(
    connection: Connection, batch: bytes, timeout_s: float, idempotency_key: str | None
) -> list[Outcome]:
    """Write one batch and return the outcome of each operation.

    While any operation has a retryable error, the whole batch is resent with the same idempotency
    key. Operations that already succeeded return their original responses and are not re-executed.
    Without a key, the operations must be idempotent themselves.
    """
    request = Request(
        method="POST",
        path="/v1/operations/batch",
        body=batch,
        content_type="application/x-ndjson",
        idempotency_key=idempotency_key,
        repeatable=True,
        everywhere=True,
        answer_s=ANSWER_S,
    )
    deadline = monotonic() + timeout_s
    outcomes: list[Outcome] = []
    for tries in count():
        response = connection.ask(request, max(1.0, deadline - monotonic()))
        answer = msgspec.json.decode(response.content, type=_Answer)
        latest = [_outcome(result) for result in answer.results]
        outcomes = list(map(_known, outcomes or latest, latest))
        wait_s = pause_s(tries)
        unsettled = any(isinstance(outcome, RetryError) for outcome in outcomes)
        if not unsettled or monotonic() + wait_s > deadline:
            break
        sleep(wait_s)
    return outcomes


def _known(earlier: Outcome, later: Outcome) -> Outcome:
    """Combine two attempts. A failed retry never hides an earlier success or unknown outcome."""
    if isinstance(earlier, OperationAnswer):
        return earlier
    return earlier if isinstance(earlier, Timeout) and isinstance(later, RetryError) else later


def _outcome(result: dict[str, Any]) -> Outcome:
    if "error" in result:
        return error_of(msgspec.convert(result["error"], Problem))
    return msgspec.convert(result, OperationAnswer)
