"""Batch request parser: turns a JSON or NDJSON body into independent operations.

An operation that is malformed, or that refers to the ``ref`` of a failed one, fails here. The
others go to the database in one call, and their results are merged back in request order.
"""

from __future__ import annotations

import json
import re
from collections.abc import AsyncIterator, Callable, Iterator, Sequence
from functools import partial
from typing import Any, Final, NamedTuple

import msgspec
from pydantic import BaseModel, ValidationError
from pydantic_core import from_json

from cluster_core.common.time_slice import TimeSlice
from cluster_core.errors import DependencyFailed, KotobaError, TooLarge
from cluster_core.graph.evaluation.keyed_operations import FindingOperation
from cluster_core.graph.requests.operations import BatchOperation as CoreBatchOperation
from cluster_core.graph.requests.operations import OperationResult
from cluster_core.graph.requests.validation import work_of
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
    "keys_of",
    "read_json_batch",
    "read_ndjson_batch",
    "refuse_repeated_keys",
    "refuse_very_many_values",
    "runs_of",
    "work_in",
]

VALUES_PER_OPERATION: Final = 10
"""Parsing this many values costs at most as much as one operation without values."""

BYTES_PER_OPERATION: Final = 4 << 10
"""Parsing this many bytes costs as much as one short operation."""

BYTES_PER_TURN: Final = 512 << 10
"""Whitespace scanned in one time slice, at 10 ns a byte."""

VALUES_MAX: Final = 34_000
"""JSON values in one request or operation, not counting the lists in an operation's properties. A
query has up to 10,000 literals, and a bytes literal counts as three values."""

CONTAINERS_MAX: Final = 64_000
"""JSON objects and arrays in one operation; each costs 30 times as much as a number. This is enough
to fill an entity with links (one object each) or with 32-byte hashes (two each)."""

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
_MANY: Final = re.compile(
    rb'(?:[^",\[{]*+(?:"[^"]*+"[^",\[{]*+){0,2}+[,\[{]){%d}+' % (VALUES_MAX + 1)
)
"""Matches too many commas and opening brackets outside strings, in text without escapes. Valid JSON
has at most two strings (key and value) between them; the parser rejects anything else.
"""
_MANY_CONTAINERS: Final = re.compile(
    rb'(?:[^"\[{]*+(?:"[^"]*+"[^"\[{]*+)*+[\[{]){%d}+' % (CONTAINERS_MAX + 1)
)


class _Properties(msgspec.Struct):
    """The fields of an operation that may hold long lists, unparsed."""

    properties: msgspec.Raw = msgspec.Raw()
    on_create: msgspec.Raw = msgspec.Raw()


_PROPERTIES: Final = msgspec.json.Decoder(_Properties)
_NAMES: Final = msgspec.json.Decoder(dict[str, msgspec.Raw])


class Malformed(NamedTuple):
    """An operation that could not be parsed. Operations that refer to its ``ref`` fail too."""

    error: KotobaError
    ref: str | None = None


Line = BatchOperation | Malformed


async def read_json_batch(
    body: bytes, operations_max: int, bytes_max: int, time_slice: TimeSlice, *, what: str = "batch"
) -> Sequence[Line]:
    """Parse ``{"operations": […]}``. Each operation may have at most ``bytes_max``."""
    if len(body) <= SHORT_BYTES:
        lines = _all_at_once(body)
        if lines is not None:
            _check_count(len(lines), operations_max, what)
            return lines
    elif (lines := await _in_runs(body, operations_max, bytes_max, time_slice)) is not None:
        return lines
    await time_slice.yield_now()
    texts: list[bytes] = []
    for text in _texts(body, bytes_max):
        texts.append(text)
        _check_count(len(texts), operations_max, what)
        await time_slice.spend(work_in(text))
    return await _read_all(texts, _line, time_slice)


def _all_at_once(body: bytes) -> Sequence[Line] | None:
    """Parse a whole body, three times as fast as by operation. Return None if it is invalid."""
    try:
        request = BATCH.validate_json(body)
    except ValidationError:
        return None
    request.refuse_unknown()
    if 1 + sum(map(keys_of, request.operations)) != body.count(b":"):
        refuse_repeated_keys(body)
    return request.operations


async def _in_runs(
    body: bytes, operations_max: int, bytes_max: int, time_slice: TimeSlice
) -> Sequence[Line] | None:
    """Parse a long body as several short runs. Return None on an error or a long operation."""
    lines: list[Line] = []
    await time_slice.yield_now()
    for text in runs_of(body, bytes_max):
        if text is None:
            return None
        await time_slice.spend(work_in(text) + text.count(b"{") + text.count(b"}"))
        try:
            run = _all_at_once(text)
        except KotobaError:
            return None
        if run is None or len(lines) + len(run) > operations_max:
            return None
        lines += run
    return lines


def runs_of(body: bytes, bytes_max: int) -> Iterator[bytes | None]:
    """Cut a long body into short bodies. None stands for the rest, from a long operation on.

    The boundaries between operations are guessed. That is safe because a wrong cut leaves a string
    or a bracket open, so the run is not valid JSON.
    """
    head, position = b"", 0
    while position < len(body):
        cut = _BETWEEN.search(body, position + RUN_BYTES, position + SHORT_BYTES)
        end, tail = (len(body), b"") if cut is None else (cut.start() + 1, b"]}")
        if end - position > min(SHORT_BYTES, bytes_max):
            yield None
            return
        yield head + body[position:end] + tail
        head, position = b'{"operations":[', end if cut is None else cut.end() - 1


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
        await time_slice.spend(work_in(text))
        lines.append(read(text))
    return lines


def work_in(text: bytes) -> int:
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
    if keys_of(line) != text.count(b":"):
        refuse_repeated_keys(text)
    return line


def _ref_of(text: bytes) -> str | None:
    try:
        ref = from_json(text).get("ref")
    except (ValueError, AttributeError):
        return None
    return ref if isinstance(ref, str) else None


def _check_count(count: int, operations_max: int, what: str = "batch") -> None:
    if count > operations_max:
        detail = f"The {what} has more than {operations_max} operations. Split it"
        raise TooLarge.beyond(f"{what}_operations_max", operations_max, detail)


def refuse_very_many_values(text: bytes) -> None:
    """Raise TooLarge if a request, or one operation of a batch, has too many JSON values.

    pydantic takes up to 10 µs a value, so an unbounded body could block the event loop for seconds.
    """
    if not _has_many_values(text):
        return
    if _has_many_values(_without_property_lists(text)):
        detail = f"An operation or query may have at most {VALUES_MAX} JSON values"
        raise TooLarge(
            f"{detail}. Split it, or send the data as Cypher parameters", limit=VALUES_MAX
        )
    if _MANY_CONTAINERS.match(_without_escapes(text)):
        detail = f"An operation may have at most {CONTAINERS_MAX} JSON objects and arrays"
        raise TooLarge(detail, limit=CONTAINERS_MAX)


def _has_many_values(text: bytes) -> bool:
    if len(text) <= VALUES_MAX or sum(map(text.count, (b",", b"[", b"{"))) <= VALUES_MAX:
        return False
    return _MANY.match(_without_escapes(text)) is not None


def _without_escapes(text: bytes) -> bytes:
    return text.replace(b"\\\\", b"").replace(b'\\"', b"")


def _without_property_lists(text: bytes) -> bytes:
    """Return an operation's JSON without its property values, which the entity limits bound."""
    try:
        operation = _PROPERTIES.decode(text)
        for properties in filter(None, (operation.properties, operation.on_create)):
            names = len(_NAMES.decode(properties))
            text = text.replace(bytes(properties), b"," * names, 1)
    except (ValueError, RecursionError):
        pass
    return text


# Duplicate keys: pydantic would silently keep the last one.


def keys_of(model: BaseModel) -> int:
    """Count the keys in the JSON of ``model``, assuming that no property value is an object."""
    count = len(model.__pydantic_fields_set__)
    properties = getattr(model, "properties", None)
    return count + len(properties) if properties else count


def refuse_repeated_keys(body: bytes) -> None:
    """Raise InvalidRequest if an object in ``body``, which is valid JSON, has a duplicate key.

    This costs a second parse with a call for every object. Callers skip it if the number of colons
    equals the number of keys they saw, which rules out a duplicate.
    """
    json.loads(body, object_pairs_hook=_unique_keys, parse_float=len)  # converting floats is slow


def _unique_keys(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
    document = dict(pairs)
    if len(document) != len(pairs):
        raise invalid("body", f"the key {_first_repeated(pairs)!r} appears twice in one object")
    return document


def _first_repeated(pairs: list[tuple[str, Any]]) -> str:
    seen: set[str] = set()
    for name, _ in pairs:
        if name in seen:
            break
        seen.add(name)
    return name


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
