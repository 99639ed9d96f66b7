"""Batch and transaction parser: turns a JSON or NDJSON body into operations.

In a batch, an operation that is malformed, or that refers to the ``ref`` of a failed one, fails
here. The others go to the database in one call, and their results are merged back in request order.
A transaction fails as a whole at its first error.
"""

import re
from collections.abc import AsyncIterator, Callable, Iterator, Sequence
from functools import partial
from typing import Final, NamedTuple

import msgspec
from pydantic import ValidationError
from pydantic_core import from_json

from cluster_core.common.config import LimitConfig
from cluster_core.common.scheduling.time_slice import TimeSlice
from cluster_core.errors import DependencyFailed, InvalidRequest, KotobaError, TooLarge
from cluster_core.graph.evaluation.keyed_operations import FindingOperation
from cluster_core.graph.requests.operations import BatchOperation as CoreBatchOperation
from cluster_core.graph.requests.operations import OperationResult
from cluster_core.graph.requests.validation import work_of
from kotoba_server.gateway.parsing.json_checks import (
    keys_of,
    refuse_repeated_keys,
    refuse_very_many_values,
)
from kotoba_server.gateway.problems import invalid, invalid_body
from kotoba_server.gateway.schemas.operations import (
    BATCH,
    BATCH_OPERATION,
    BatchOperation,
    read_operation,
)

__all__ = [
    "SHORT_BYTES",
    "Batch",
    "parse_in_runs",
    "read_json_batch",
    "read_ndjson_batch",
    "read_transaction",
]


VALUES_PER_OPERATION: Final = 10
"""Parsing this many values costs at most as much as one operation without values."""

BYTES_PER_OPERATION: Final = 4 << 10
"""Parsing this many bytes costs as much as one short operation."""

BYTES_PER_TURN: Final = 512 << 10
"""Whitespace scanned in one time slice, at 10 ns a byte."""

SHORT_BYTES: Final = 64 << 10
"""A body up to this size is parsed at once, in a few milliseconds."""

RUN_BYTES: Final = 8 << 10
"""The minimum size of a run (a piece of a longer body): about 40 edges."""

_TEXT: Final = re.compile(rb"[^ \t\r\n]")
_HEAD: Final = re.compile(rb'\s*+\{\s*+"operations"\s*+:\s*+\[\s*+')
_TAIL: Final = re.compile(rb"\s*+\}\s*+")
_BETWEEN: Final = re.compile(rb"\}[ \t\r\n]*+,[ \t\r\n]*+\{")
_RAW: Final = msgspec.json.Decoder(msgspec.Raw)
_TRAILING: Final = re.compile(r"trailing characters \(byte (\d+)\)")


class Malformed(NamedTuple):
    """An operation that could not be parsed. Operations that refer to its ``ref`` fail too."""

    error: KotobaError
    ref: str | None = None


Line = BatchOperation | Malformed


async def read_json_batch(
    body: bytes, operations_max: int, bytes_max: int, time_slice: TimeSlice, *, what: str = "batch"
) -> Sequence[Line]:
    """Parse ``{"operations": […]}``. Each operation may have at most ``bytes_max``."""

    def parse_run(text: bytes) -> Sequence[Line] | None:
        time_slice.work += 2 * text.count(b"{")  # pydantic is slow on objects
        return _all_at_once(text)

    if len(body) <= SHORT_BYTES:
        lines = _all_at_once(body)
    else:
        lines = await parse_in_runs(body, parse_run, operations_max, bytes_max, time_slice)
    if lines is not None:
        _check_count(len(lines), operations_max, what)
        return lines
    await time_slice.yield_now()
    texts: list[bytes] = []
    for text in _texts(body, bytes_max):
        texts.append(text)
        _check_count(len(texts), operations_max, what)
        await time_slice.spend(_work_in(text))
    return await _read_all(texts, _line, time_slice)


def _all_at_once(body: bytes) -> Sequence[Line] | None:
    """Parse a whole body, three times as fast as by operation. Return None if it is invalid."""
    try:
        request = BATCH.validate_json(body)
    except ValidationError:
        return None
    request.refuse_unknown()
    refuse_repeated_keys(body, 1 + sum(map(keys_of, request.operations)))
    return request.operations


async def parse_in_runs[T](
    body: bytes,
    parse: Callable[[bytes], Sequence[T] | None],
    operations_max: int,
    bytes_max: int,
    time_slice: TimeSlice,
) -> list[T] | None:
    """Cut a long body into short ones, and ``parse`` each. Return None if that fails for one, or if
    an operation is long, or there are too many.

    The boundaries between operations are guessed, at a tenth of the cost of a scan. That is safe
    because a wrong cut leaves a string or a bracket open, so the run is not valid JSON.
    """
    operations: list[T] = []
    head, position = b"", 0
    await time_slice.yield_now()
    while position < len(body):
        cut = _BETWEEN.search(body, position + RUN_BYTES, position + SHORT_BYTES)
        end, tail = (len(body), b"") if cut is None else (cut.start() + 1, b"]}")
        if end - position > min(SHORT_BYTES, bytes_max):
            return None
        text = head + body[position:end] + tail
        try:
            run = parse(text)
        except KotobaError:
            return None
        if run is None or len(operations) + len(run) > operations_max:
            return None
        operations += run
        await time_slice.spend(_work_in(text) + len(run))
        head, position = b'{"operations":[', end if cut is None else cut.end() - 1
    return operations


def _texts(body: bytes, bytes_max: int) -> Iterator[bytes]:
    """Yield the text of each operation. Parsing all at once could delay heartbeats by a second."""
    head = _HEAD.match(body)
    if head is None:
        raise _invalid_batch(body, 'must be {"operations": […]}')
    position = head.end()
    separator = b"]" if body.startswith(b"]", position) else b","
    if separator == b"]":
        position += 1
    while separator == b",":
        end = position + _length(body, position, bytes_max)
        yield body[position:end]
        separator, position = body[end : end + 1], end + 1
    if separator != b"]" or _TAIL.fullmatch(body, position) is None:
        raise _invalid_batch(
            body, f"is not valid JSON, or has other fields than operations (byte {position})"
        )


def _length(body: bytes, begin: int, bytes_max: int) -> int:
    """Return the length of the JSON value at ``begin``, including trailing whitespace.

    msgspec skips the value without building it (1 µs) and reports where the trailing text starts.
    """
    window = memoryview(body)[begin : begin + bytes_max + 1]
    try:
        _RAW.decode(window)
    except (msgspec.DecodeError, RecursionError) as error:
        found = _TRAILING.search(str(error))
        if found is not None:
            return int(found[1]) - 1  # msgspec counts from 1
        if len(window) <= bytes_max:
            raise _invalid_batch(
                body, f"{error}, in the value that starts at byte {begin}"
            ) from None
    if len(window) <= bytes_max:
        raise _invalid_batch(body, "ends unexpectedly")
    detail = f"An operation is longer than {bytes_max} bytes, or is not valid JSON"
    raise TooLarge(detail, limit=bytes_max)


def _invalid_batch(body: bytes, why: str) -> KotobaError:
    """Return the error for an invalid batch body, with details if the body is short."""
    if len(body) > SHORT_BYTES:
        return invalid("body", why)
    try:
        BATCH.validate_json(body).refuse_unknown()
        refuse_repeated_keys(body)
    except ValidationError as error:
        return invalid_body(error, body)
    except KotobaError as error:
        return error
    return invalid("body", why)


async def read_ndjson_batch(
    body: bytes, operations_max: int, bytes_max: int, time_slice: TimeSlice
) -> Sequence[Line]:
    """Parse one operation a line, each of at most ``bytes_max``. Blank lines are skipped."""
    if len(body) > SHORT_BYTES:
        await time_slice.yield_now()
    texts: list[bytes] = []
    async for text in _lines(body, time_slice):
        texts.append(text)
        _check_count(len(texts), operations_max)
    return await _read_all(texts, partial(_line_alone, bytes_max), time_slice)


async def _read_all(
    texts: Sequence[bytes], read: Callable[[bytes], Line], time_slice: TimeSlice
) -> Sequence[Line]:
    lines: list[Line] = []
    for text in texts:
        await time_slice.spend(_work_in(text))
        lines.append(read(text))
    return lines


def _work_in(text: bytes) -> int:
    return 1 + len(text) // BYTES_PER_OPERATION + text.count(b",") // VALUES_PER_OPERATION


async def _lines(body: bytes, time_slice: TimeSlice) -> AsyncIterator[bytes]:
    """Yield the non-blank lines lazily, so that the caller can stop at its limit."""
    position = skipped = 0
    while position < len(body):
        text = _TEXT.search(body, position, position + BYTES_PER_TURN)
        begin = position + BYTES_PER_TURN if text is None else text.start()
        skipped += begin - position
        position = begin
        if skipped >= BYTES_PER_TURN:
            skipped = 0
            await time_slice.yield_now()
        if text is not None:
            position = body.find(b"\n", begin) + 1 or len(body)
            yield body[begin:position]


def _line_alone(bytes_max: int, text: bytes) -> Line:
    """Like :func:`_line`, but invalid JSON or excess length fails only this operation."""
    if len(text) > bytes_max:
        detail = f"The operation is longer than {bytes_max} bytes"
        return Malformed(TooLarge(detail, limit=bytes_max))
    try:
        return _line(text)
    except KotobaError as error:
        return Malformed(error, _ref_of(text))


def _line(text: bytes) -> Line:
    try:
        refuse_very_many_values(text)
    except KotobaError as error:
        return Malformed(error)
    try:
        line = BATCH_OPERATION.validate_json(text)
    except ValidationError as error:
        problem = invalid_body(error, text)
        if error.errors(include_url=False)[0]["type"] == "json_invalid":
            raise problem from None
        return Malformed(problem, _ref_of(text))
    refuse_repeated_keys(text, keys_of(line))
    return line


def _ref_of(text: bytes) -> str | None:
    try:
        ref = from_json(text).get("ref")
    except ValueError, AttributeError:
        return None
    return ref if isinstance(ref, str) else None


def _check_count(count: int, operations_max: int, what: str = "batch") -> None:
    if count > operations_max:
        detail = f"The {what} has more than {operations_max} operations. Split it"
        raise TooLarge.beyond(f"{what}_operations_max", operations_max, detail)


# References


class Batch:
    """The executable operations of a batch, and the position of each result."""

    def __init__(self, entity_items_max: int) -> None:
        self._entity_items_max = entity_items_max
        self.operations: list[CoreBatchOperation | FindingOperation] = []
        self._results: list[KotobaError | None] = []
        self._known: set[str] = set()
        self._failed: set[str] = set()

    async def add_all(self, lines: Sequence[Line], time_slice: TimeSlice) -> None:
        for line in lines:
            await time_slice.spend(work_of(line))
            self._add(line)

    def add_valid(self, operations: Sequence[CoreBatchOperation]) -> None:
        """Add converted operations that neither define nor use a ref."""
        self.operations += operations
        self._results += [None] * len(operations)

    def results(
        self, tried: Sequence[OperationResult | KotobaError]
    ) -> list[OperationResult | KotobaError]:
        """Return all results in request order. ``tried`` holds the results of ``operations``."""
        assert len(tried) == len(self.operations)
        rest = iter(tried)
        return [next(rest) if own is None else own for own in self._results]

    def _add(self, line: Line) -> None:
        if isinstance(line, Malformed):
            self._fail(line.error, line.ref)
            return
        try:
            operation = self._resolve(line)
        except KotobaError as error:
            self._fail(error, line.ref)
            return
        self.operations.append(operation)
        self._results.append(None)
        if line.ref is not None:
            self._known.add(line.ref)

    def _fail(self, error: KotobaError, ref: str | None) -> None:
        self._results.append(error)
        if ref is not None and ref not in self._known:
            self._failed.add(ref)

    def _resolve(self, line: BatchOperation) -> CoreBatchOperation | FindingOperation:
        line.refuse_unknown()
        ref = line.ref
        if ref is not None and (ref in self._known or ref in self._failed):
            raise invalid("ref", f"{ref!r} is the ref of an earlier operation")
        return read_operation(line, self._entity_items_max, ref, self._reference)

    def _reference(self, name: str, where: str) -> str:
        if name in self._failed:
            raise DependencyFailed(f"The operation that ${name} names failed", ref=name)
        if name not in self._known:
            raise invalid(where, f"${name} names no earlier operation")
        return name


# Transactions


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
