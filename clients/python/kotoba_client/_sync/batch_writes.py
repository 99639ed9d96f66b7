# Written by `make clients` from _async/batch_writes.py; do not edit.

"""Writes one batch of a load: as a statement or, if that fails, as an operation for each row.

A batch of creations has an idempotency key, which its statement and its first operations share. The
server lets only one request have a key, so the rows are never written in both forms, not even if
the outcome of the statement is unknown. Upserts need no key.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import closing, suppress
from typing import Final

import msgspec

from kotoba_client._sync.bulk import ANSWER_S, BATCH_BYTES, Outcome, write_batch
from kotoba_client._sync.connection import Connection
from kotoba_client._sync.world import each, in_order
from kotoba_client.cypher import Table
from kotoba_client.errors import IdempotencyKeyReused, Internal, ProblemError, RetryError
from kotoba_client.load_results import LoadResult, RowFailure
from kotoba_client.routing import Request
from kotoba_client.row_batches import Batch
from kotoba_client.row_operations import EdgeRows, NodeRows
from kotoba_client.values import to_json

__all__ = ["BatchWriter"]

OPERATIONS_MAX: Final = 1_000
REQUESTS_IN_FLIGHT: Final = 4

_Lines = dict[int, bytes]
"""The encoded operation of each row of one request."""


class BatchWriter:
    """Adds the outcome of each batch to ``result``."""

    def __init__(self, connection: Connection, rows: NodeRows | EdgeRows, timeout_s: float) -> None:
        self.result: Final = LoadResult()
        self._connection, self._rows, self._timeout_s = connection, rows, timeout_s

    def write(self, batch: Batch, key: str | None) -> None:
        self.result.failures += batch.failures
        try:
            if not batch.positions or self._as_statement(batch, key):
                return
            failure = None
        except ProblemError as error:
            failure = error
        self._as_operations(batch, key, failure)

    def _as_statement(self, batch: Batch, key: str | None) -> bool:
        """Return False if the batch has no such form."""
        body = b""
        with suppress(TypeError, ValueError):
            body = to_json(self._rows.statement(batch) | {"timeout_ms": int(1000 * ANSWER_S)})
        if not 0 < len(body) <= 2 * BATCH_BYTES:
            return False
        request = Request(
            method="POST",
            path="/v1/cypher",
            body=body,
            idempotency_key=key,
            repeatable=True,
            everywhere=True,
            open_ended=True,
        )
        response = self._connection.ask(request, self._timeout_s)
        statistics = msgspec.json.decode(response.content, type=Table).statistics
        created = statistics.nodes_created + statistics.relationships_created
        self.result.created += created
        self.result.updated += len(batch.positions) - created
        return True

    def _as_operations(self, batch: Batch, key: str | None, failure: ProblemError | None) -> None:
        def send(lines: _Lines, own_key: str | None) -> list[tuple[int, Outcome]]:
            content = b"\n".join(lines.values())
            outcomes = write_batch(self._connection, content, self._timeout_s, own_key)
            for outcome in outcomes:
                if isinstance(outcome, RetryError):  # the cluster's fault, not the row's
                    raise outcome
            return list(zip(lines, outcomes, strict=True))

        def send_part(lines: _Lines) -> list[tuple[int, Outcome]]:
            return send(lines, key and f"{key}-{next(iter(lines))}")

        parts = self._parts(batch)
        if (first := next(parts, None)) is None:
            return
        try:
            outcomes = send(first, key)
        except IdempotencyKeyReused:
            if failure is None or isinstance(failure, IdempotencyKeyReused):
                raise
            if isinstance(failure, RetryError | Internal) or not failure.code:  # it may be written
                raise failure from None
            outcomes = send_part(first)  # the key holds the error of the statement
        with closing(in_order(send_part, each(parts), REQUESTS_IN_FLIGHT)) as written:
            outcomes += list(written)
        for position, outcome in outcomes:
            self._count(position, outcome)

    def _parts(self, batch: Batch) -> Iterator[_Lines]:
        lines, size = _Lines(), 0
        for index, position in enumerate(batch.positions):
            try:
                line = to_json(self._rows.operation(batch, index))
                if len(line) > BATCH_BYTES:
                    raise ValueError(f"the row is larger than {BATCH_BYTES >> 20} MiB")
            except (TypeError, ValueError) as error:
                self.result.failures.append(RowFailure(position, str(error)))
                continue
            if size + len(line) > BATCH_BYTES or len(lines) == OPERATIONS_MAX:
                yield lines
                lines, size = {}, 0
            lines[position] = line
            size += len(line) + 1
        if lines:
            yield lines

    def _count(self, position: int, outcome: Outcome) -> None:
        if isinstance(outcome, ProblemError):
            self.result.failures.append(RowFailure(position, str(outcome)))
        elif outcome.created is False:
            self.result.updated += 1
        else:
            self.result.created += 1
