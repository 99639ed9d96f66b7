# Written by `make clients` from _async/batch_writes.py; do not edit.

"""Writes one batch of a load: as a statement or, if that fails, as an operation for each row.

A batch of creations has an idempotency key, which its statement and its first operations share. The
server lets only one request have a key, so the rows are never written in both forms, not even if
the outcome of the statement is unknown. Upserts need no key.
"""

from collections.abc import Iterable, Iterator
from contextlib import closing, suppress
from itertools import chain, groupby
from typing import Final, NamedTuple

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


class _Part(NamedTuple):
    start: int
    """The offset in the load at which its range begins."""
    lines: _Lines


class BatchWriter:
    """Adds the outcome of each batch to ``result``."""

    def __init__(
        self,
        connection: Connection,
        rows: NodeRows | EdgeRows,
        key_prefix: str,
        timeout_s: float,
    ) -> None:
        self.result: Final = LoadResult()
        self._connection, self._rows = connection, rows
        self._key_prefix, self._timeout_s = key_prefix, timeout_s

    def write(self, batch: Batch) -> None:
        self.result.failures += batch.failures
        try:
            if not batch.positions or self._as_statement(batch):
                return
            failure = None
        except ProblemError as error:
            failure = error
        self._as_operations(batch, failure)

    def _as_statement(self, batch: Batch) -> bool:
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
            idempotency_key=self._key(batch.start),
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

    def _as_operations(self, batch: Batch, failure: ProblemError | None) -> None:
        """Write the first part alone, under the key of the statement, and then the others."""
        ranges = filter(None, self._ranges(batch))
        if (parts := next(ranges, None)) is None:
            return
        (_, first), *others = parts
        key = self._key(batch.start)
        try:
            self._send(first, key)
        except IdempotencyKeyReused:
            if failure is None or isinstance(failure, IdempotencyKeyReused):
                raise
            if isinstance(failure, RetryError | Internal) or not failure.code:  # it may be written
                raise failure from None
            self._send(first, f"{key}-rows")  # the key holds the error of the statement
        self._send_ranges(chain([others], ranges))

    def _send_ranges(self, ranges: Iterable[list[_Part]]) -> None:
        def send_range(parts: list[_Part]) -> list[tuple[int, Outcome]]:
            outcomes = []
            for start, lines in parts:  # in turn, so that a refusal stops the later ones
                outcomes += self._outcomes(lines, self._key(start))
            return outcomes

        with closing(in_order(send_range, each(ranges), REQUESTS_IN_FLIGHT)) as written:
            for position, outcome in written:
                self._count(position, outcome)

    def _send(self, lines: _Lines, key: str | None) -> None:
        for position, outcome in self._outcomes(lines, key):
            self._count(position, outcome)

    def _outcomes(self, lines: _Lines, key: str | None) -> list[tuple[int, Outcome]]:
        content = b"\n".join(lines.values())
        outcomes = write_batch(self._connection, content, self._timeout_s, key)
        for outcome in outcomes:
            if isinstance(outcome, RetryError):  # the cluster's fault, not the row's
                raise outcome
        return list(zip(lines, outcomes, strict=True))

    def _key(self, start: int) -> str | None:
        return None if self._rows.is_upsert else f"{self._key_prefix}-{start}"

    def _ranges(self, batch: Batch) -> Iterator[list[_Part]]:
        """Cut the batch into fixed ranges. Failed rows count, so they move no row to another."""
        rows = enumerate(batch.offsets)
        for number, group in groupby(rows, lambda row: (row[1] - batch.start) // OPERATIONS_MAX):
            yield list(self._parts(batch, batch.start + number * OPERATIONS_MAX, group))

    def _parts(self, batch: Batch, start: int, rows: Iterable[tuple[int, int]]) -> Iterator[_Part]:
        """Encode a range as one request, or as several if it is too large."""
        lines, size, end = _Lines(), 0, start
        for index, offset in rows:
            try:
                line = to_json(self._rows.operation(batch, index))
                if len(line) > BATCH_BYTES:
                    raise ValueError(f"the row is larger than {BATCH_BYTES >> 20} MiB")
            except (TypeError, ValueError) as error:
                self.result.failures.append(RowFailure(batch.positions[index], str(error)))
                continue
            if lines and size + len(line) > BATCH_BYTES:
                yield _Part(start, lines)
                lines, size, start = {}, 0, end
            lines[batch.positions[index]] = line
            size, end = size + len(line) + 1, offset + 1
        if lines:
            yield _Part(start, lines)

    def _count(self, position: int, outcome: Outcome) -> None:
        if isinstance(outcome, ProblemError):
            self.result.failures.append(RowFailure(position, str(outcome)))
        elif outcome.created is False:
            self.result.updated += 1
        else:
            self.result.created += 1
