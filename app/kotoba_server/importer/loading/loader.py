"""Import loader: sends files to a cluster in concurrent, idempotent chunks.

A *chunk* is a run of consecutive rows of one file. Its bounds depend only on the file and the
ledger, so every attempt cuts the same chunks. It is sent as one batch, or several if large. Each
batch has an Idempotency-Key derived from the import, the file and its first line, and entities get
their nonces from that key. A chunk therefore creates its entities once, however often it is sent,
even after the idempotency record has expired.

An update sends merges, which need no key, and may restart at any time. A bulk load sends segments
(``bulk_load.py``).

Nodes are loaded before the edges that refer to them. Memory holds one chunk per connection.
"""

import asyncio
from collections.abc import Awaitable, Callable, Iterator, Sequence
from contextlib import closing
from dataclasses import dataclass
from functools import partial
from itertools import chain, repeat
from typing import Any, Final, NamedTuple, Protocol

import msgspec
import orjson

from cluster_core.graph.model.cid import parse_cid
from kotoba_server.command_errors import CommandFailed
from kotoba_server.connection.api import TRANSIENT, Api, ApiResponse
from kotoba_server.importer.ledger import Counts, FileProgress, Ledger, RowError
from kotoba_server.importer.loading.create_operations import Creations
from kotoba_server.importer.model.rows import BadRow, ColumnBatch, Key, NodeRow, Row, Rows
from kotoba_server.importer.planning.derived import Identified, Input, chunks_of, file_of

__all__ = [
    "CHUNK_ROWS",
    "CHUNK_ROWS_MAX",
    "CONNECTIONS",
    "Arrived",
    "FileReport",
    "Loader",
    "TooManyFailures",
    "Update",
    "Watcher",
]

CHUNK_ROWS: Final = 2_000
NEW_EDGES_CHUNK_ROWS: Final = 5_000
"""A chunk of new edges costs two entries of each partition's log, however many rows it has."""
CHUNK_ROWS_MAX: Final = 10_000
"""A server's default limit on the operations in one batch."""
CONNECTIONS: Final = 4
"""Default number of chunks in flight."""
_BATCH_BYTES: Final = 8 << 20
"""Bytes of JSON in one batch: half of a server's default body limit, and more than any operation. A
row's JSON can be many times as long as the row, because it repeats the column names. The cut
decides an operation's Idempotency-Key, so it must not depend on the server.
"""
_TIMEOUT_MS: Final = 30_000


class TooManyFailures(CommandFailed):
    """More rows failed than ``errors_max`` allows."""


class Watcher(Protocol):
    """Receives progress reports from the loader."""

    def began(self, source: Input, size: int) -> None: ...

    def advanced(self, source: Input, *, position: int, rows: int, skipped: bool) -> None:
        """The chunk that ends at ``position`` is done; ``skipped``: it was done before."""
        ...


@dataclass(frozen=True, slots=True)
class FileReport:
    """The outcome for one file, including earlier runs."""

    source: Input
    counts: Counts
    again: bool
    """True if an earlier run had finished the file."""
    earlier: int = 0
    """Rows that were written before the file was reopened."""

    @property
    def rows(self) -> int:
        return self.counts.rows

    @property
    def written(self) -> int:
        return self.counts.written

    @property
    def failed(self) -> int:
        return self.rows - self.written


class Writing(Protocol):
    """Converts rows to operations."""

    def operation(self, file: int, row: Row) -> dict[str, Any] | RowError:
        """Return the row's operation as JSON, or its error."""
        ...


class Update(NamedTuple):
    """The additional inputs of an import with ``--update``."""

    merges: Writing
    told: str
    """The options that distinguish this update from another of the same files."""
    now: str
    """A database timestamp; newer versions count as written by this update."""


class Arrived(NamedTuple):
    """The outcome of one chunk."""

    nodes: list[tuple[Key, bytes]]
    """Digests of the named nodes that the ledger does not have yet."""
    errors: list[RowError]
    created: int = 0
    changed: int = 0
    total: int = 0
    """For a bulk load, the checksum of the rows."""
    entities: Sequence[str] | Sequence[bytes] = ()
    """The CID or digest of each entity that was written."""


Carry = Callable[[int, str | None, list[Rows]], Awaitable[Arrived]]
"""Sends rows of a file to the cluster, and may empty their list. The key is the same for that file
in every attempt.
"""


@dataclass(slots=True)
class _Chunk:
    number: int
    rows: list[Rows]
    count: int
    position: int


@dataclass(slots=True)
class _Work:
    """A chunk's operations, and the rows that fail before anything is sent."""

    operations: list[bytes]
    """The JSON of each operation."""
    lines: list[int]
    keys: list[Key | None]
    """The name of each operation's node, if it has one."""
    errors: list[RowError]


class _Result(msgspec.Struct, gc=False):
    cid: str = ""
    version: str = ""
    timestamp: str = ""
    error: dict[str, Any] | None = None


class _Response(msgspec.Struct):
    results: list[_Result]


_decode_response: Final = msgspec.json.Decoder(_Response).decode


class _Batch(NamedTuple):
    first_line: int
    operations: list[bytes]


class Loader:
    """Loads files chunk by chunk, and records the progress in the ledger.

    It gives up after more than ``errors_max`` failed rows. Failures of earlier runs do not count,
    so the import can be resumed.
    """

    def __init__(
        self,
        api: Api,
        ledger: Ledger,
        watcher: Watcher,
        *,
        connections: int,
        chunk_rows: int | None = None,
        errors_max: int | None = None,
        update: Update | None = None,
        carry: Carry | None = None,
    ) -> None:
        self._api = api
        self._ledger = ledger
        self._update = update
        self._carry = carry or self._in_batches
        self._creations = Creations(ledger)
        self._reuse_warnings: list[str] = []
        self._writing: Writing = self._creations if update is None else update.merges
        self._began = ""
        """Versions newer than this timestamp count as written by this import."""
        self._watcher = watcher
        self._connections = connections
        self._overload = asyncio.Lock()
        """Held while a batch that overloaded the cluster is repeated. No other starts meanwhile."""
        self._chunk_rows = chunk_rows
        self._errors_max = errors_max
        self._errors = 0
        self._numbers: dict[int, int] = {}
        """The ledger's number for each input that was opened, by the input's ``id``."""

    @property
    def known_before(self) -> int:
        """Number of rows that failed because an earlier import created their nodes."""
        return self._creations.known_before

    @property
    def warnings(self) -> list[str]:
        return list(dict.fromkeys([*self._reuse_warnings, *self._creations.warnings.values()]))

    async def load(self, inputs: Sequence[Identified]) -> list[FileReport]:
        """Load the inputs in order."""
        identities = [one.identity for one in inputs]
        if self._update is None:
            self._ledger.bind(self._api.graph_id)
            self._ledger.files.check_order(identities)
        else:
            facts = [self._api.graph_id, self._update.told, *(one.hex() for one in identities)]
            self._began = self._ledger.begin_update(" ".join(facts), self._update.now)
        known = {record.identity for record in self._ledger.files.records()}
        # A new file of edges may hold corrected rows, which a retry would write a second time.
        retries = all(one.identity in known for one in inputs if one.input.kind == "edges")
        return [await self._load_file(one, retries=retries) for one in inputs]

    async def _load_file(self, one: Identified, *, retries: bool) -> FileReport:
        source = one.input
        _require_unchanged(one)
        chunk_rows = self._chunk_rows or self._default_chunk_rows(source)
        name = str(file_of(source).path)
        progress = self._ledger.files.open(
            one.identity, name, chunk_rows, retries=retries, types=one.types
        )
        self._numbers[id(source)] = progress.file
        if source.kind == "nodes":
            is_optional = source is file_of(source) and file_of(source).has_optional_ids
            self._ledger.names.mark_optional(progress.file, is_optional=is_optional)
        self._watcher.began(source, one.size)
        if progress.done:
            counts = self._ledger.chunks.counts(progress.file)
            self._watcher.advanced(source, position=one.size, rows=counts.rows, skipped=True)
            return FileReport(source, counts, again=True)
        if source.kind == "edges":
            files = (record.file for record in self._ledger.files.records())
            self._reuse_warnings += filter(None, map(self._ledger.names.reuse_warning, files))
        last_line = await self._load_chunks(source, one.identity, progress)
        _require_unchanged(one)
        counts = self._ledger.chunks.counts(progress.file)
        wrote_nodes = source.kind == "nodes" and counts.written > progress.earlier
        self._ledger.files.finish(progress.file, one.size, last_line, wrote_nodes=wrote_nodes)
        return FileReport(source, counts, again=False, earlier=progress.earlier)

    def _default_chunk_rows(self, source: Input) -> int:
        """Choose long chunks only if the server reports limits that admit them. The ledger keeps
        the choice, so a later attempt cuts the same chunks whatever its server reports.
        """
        status = self._api.status
        has_room = (
            status["batch_operations_max"] >= NEW_EDGES_CHUNK_ROWS
            and status["body_bytes_max"] >= 2 * _BATCH_BYTES
        )
        creates_edges = source.kind == "edges" and self._update is None
        return NEW_EDGES_CHUNK_ROWS if creates_edges and has_room else CHUNK_ROWS

    async def _load_chunks(self, source: Input, identity: bytes, progress: FileProgress) -> int:
        """Send the unfinished chunks, and return the line of the last row."""
        file, last_line = progress.file, 0
        finished = self._ledger.chunks.finished(file)
        free = asyncio.Semaphore(self._connections)
        key = None
        if self._update is None:
            key = f"{self._ledger.import_id}:{file}:{identity.hex()[:16]}"
            key += f".{progress.pass_}" if progress.pass_ else ""
        chunks = chunks_of(source, progress.chunk_rows, lambda one: self._numbers[id(one)])
        try:
            with closing(chunks):
                async with asyncio.TaskGroup() as sending:
                    for number, (read, position) in enumerate(chunks):
                        last_line = _line_at(read[-1], -1) if read else last_line
                        rows = self._of_this_pass(read, progress) if progress.pass_ else read
                        chunk = _Chunk(number, rows, sum(map(len, rows)), position)
                        if number in finished or not rows:
                            self._report(source, chunk, skipped=number in finished)
                        else:
                            await free.acquire()
                            sending.create_task(self._send(source, file, chunk, key, free))
                        # Starts the chunk while its rows are in the CPU cache; lets Ctrl-C through.
                        await asyncio.sleep(0)
        except BaseExceptionGroup as group:
            raise group.exceptions[0] from None
        return last_line

    def _of_this_pass(self, chunk: list[Rows], progress: FileProgress) -> list[Rows]:
        """Select the appended rows and the retries of a reopened file."""
        selected: list[Rows] = []
        for rows in chunk:
            first, last = _line_at(rows, 0), _line_at(rows, -1)
            retries = self._ledger.chunks.retries(progress.file, first, last)
            if first > progress.after_line:
                selected.append(rows)
            elif retries or last > progress.after_line:
                after = progress.after_line
                selected.append([row for row in rows if row.line > after or row.line in retries])
        return list(filter(None, selected))

    def _report(self, source: Input, chunk: _Chunk, *, skipped: bool) -> None:
        self._watcher.advanced(source, position=chunk.position, rows=chunk.count, skipped=skipped)

    async def _send(
        self,
        source: Input,
        file: int,
        chunk: _Chunk,
        key: str | None,
        free: asyncio.Semaphore,
    ) -> None:
        try:
            nodes, errors, created, changed, total, entities = await self._carry(
                file, key, chunk.rows
            )
            counts = Counts(chunk.count, chunk.count - len(errors), created, changed)
            self._ledger.chunks.add_witnesses(file, chunk.number, entities)
            self._ledger.chunks.finish(file, chunk.number, counts, nodes, errors, total)
            self._count_errors(errors)
            self._report(source, chunk, skipped=False)
        finally:
            free.release()

    async def _in_batches(self, file: int, key: str | None, chunk: list[Rows]) -> Arrived:
        work = self._work(file, chunk)
        results = await self._results(work, key, _first_line(chunk))
        nodes: list[tuple[Key, bytes]] = []
        created = changed = 0
        for line, name, result in zip(work.lines, work.keys, results, strict=True):
            if result.error is not None:
                work.errors.append(RowError(line, result.error["code"], result.error["detail"]))
                continue
            if name is not None:
                nodes.append((name, parse_cid(result.cid)))
            if result.timestamp > self._began:
                is_first = result.version == result.cid
                created, changed = created + is_first, changed + (not is_first)
        cids = [result.cid for result in results if result.error is None]
        return Arrived(nodes, work.errors, created, changed, entities=cids)

    async def _results(self, work: _Work, key: str | None, first_line: int) -> list[_Result]:
        results: list[_Result] = []
        for batch in _batches(work, first_line):
            send = partial(
                self._api.request,
                "POST",
                "/v1/operations/batch",
                parameters={"timeout_ms": str(_TIMEOUT_MS)},
                body=b'{"operations":[' + b",".join(batch.operations) + b"]}",
                idempotency_key=None if key is None else f"{key}:{batch.first_line}",
            )
            await self._overload.acquire()
            self._overload.release()
            answer = await send(unsettled=partial(_stalled, len(batch.operations) + 1))
            if _overloaded(answer):
                async with self._overload:
                    while left := _overloaded(answer):
                        self._api.retried += 1
                        answer = await send(unsettled=partial(_stalled, left))
            results += _decode_response(answer.content).results
        return results

    def _count_errors(self, errors: Sequence[RowError]) -> None:
        self._errors += len(errors)
        if errors and self._errors_max is not None and self._errors > self._errors_max:
            raise TooManyFailures(
                f"more than {self._errors_max:,} rows failed; run the same command to resume, with "
                "a higher --errors-max to allow more"
            )

    # Conversion of rows to operations

    def _work(self, file: int, chunk: list[Rows]) -> _Work:
        """Convert rows deterministically: every attempt yields the same operations in order."""
        work = _Work([], [], [], [])
        for rows in chunk:
            for line, key, made in self._operations(file, rows):
                written = made if isinstance(made, RowError) else _json(line, made)
                if isinstance(written, RowError):
                    work.errors.append(written)
                else:
                    work.operations.append(written)
                    work.lines.append(line)
                    work.keys.append(key)
        return work

    def _operations(
        self, file: int, rows: Rows
    ) -> Iterator[tuple[int, Key | None, dict[str, Any] | RowError]]:
        """Return each row's line, the name of its node, and its operation."""
        if self._update is None and isinstance(rows, ColumnBatch) and rows.has_edges:
            edges = self._creations.edges(rows)
            if edges is not None:
                return zip(rows.lines, repeat(None), edges)
        convert = self._writing.operation
        settle, files = self._creations.with_free_name, set(self._numbers.values())
        settled = rows if self._update else (settle(file, row, files) for row in rows)
        return (
            (row.line, row.key if isinstance(row, NodeRow) else None, convert(file, row))
            for row in settled
        )


def _require_unchanged(one: Identified) -> None:
    """Fail if the file changed; the ledger would otherwise record rows that were never sent."""
    file = file_of(one.input)
    if file.stamp != one.stamp:
        raise CommandFailed(f"{file.path} was changed while it was being imported")


def _first_line(chunk: list[Rows]) -> int:
    """Return the line that is part of the chunk's Idempotency-Key."""
    rows = chain.from_iterable(
        some[:1] if isinstance(some, ColumnBatch) else some for some in chunk
    )
    return next((row.line for row in rows if not (isinstance(row, BadRow) and row.is_layout)), 0)


def _line_at(rows: Rows, index: int) -> int:
    return rows.lines[index] if isinstance(rows, ColumnBatch) else rows[index].line


def _json(line: int, operation: dict[str, Any]) -> bytes | RowError:
    try:
        written = orjson.dumps(operation)
    except orjson.JSONEncodeError as error:
        return RowError(line, "unreadable", f"the row cannot be encoded as JSON: {error}")
    if len(written) > _BATCH_BYTES:
        return RowError(line, "too_large", f"the row is larger than {_BATCH_BYTES:,} bytes as JSON")
    return b"%b" % written  # orjson's result keeps a buffer of several kilobytes


def _batches(work: _Work, first_line: int) -> Iterator[_Batch]:
    """Split the operations of a chunk that begins at ``first_line`` into bounded batches."""
    batch, size = _Batch(first_line, []), 0
    for line, operation in zip(work.lines, work.operations, strict=True):
        if batch.operations and size + len(operation) > _BATCH_BYTES:
            yield batch
            batch, size = _Batch(line, []), 0
        batch.operations.append(operation)
        size += len(operation)
    if batch.operations:
        yield batch


def _overloaded(answer: ApiResponse) -> int:
    """Count the operations for which the cluster had no capacity."""
    if b'"overloaded"' not in answer.content:
        return 0
    errors = (result.error for result in _decode_response(answer.content).results)
    return sum(error is not None and error["code"] == "overloaded" for error in errors)


def _stalled(left: int, answer: ApiResponse) -> str | None:
    """Like :func:`_unsettled`, but fewer than ``left`` overloaded operations count as progress."""
    return None if 0 < _overloaded(answer) < left else _unsettled(answer)


def _unsettled(answer: ApiResponse) -> str | None:
    """Return a reason to retry the batch if one of its operations failed transiently."""
    if b'"error"' not in answer.content:  # avoids parsing a successful response twice
        return None
    for result in answer.json()["results"]:
        problem = result.get("error")
        if problem is not None and problem["code"] in TRANSIENT:
            return f"{problem['code']}: {problem['detail']}"
    return None
