"""Backup scanner: reads a replica's rows and idempotency records in key order.

A full backup reads sorted runs (``runs.py``), and an increment follows the change log. Any replica
can resume a scan at a position that another has reached (``positions.py``).

The caller ensures that the replica has applied everything up to the backup's end, and checks after
reading that it has kept its history since the backup's start.
"""

from collections.abc import Callable, Iterator, Sequence
from hashlib import sha256
from itertools import compress
from typing import Final, NamedTuple

from msgspec.structs import replace

from cluster_core.common.hlc import COUNTER_BITS
from cluster_core.common.partitions import Partitions
from cluster_core.common.ports import DATA, Engine
from cluster_core.common.types import ID_BYTES, EntityId, Timestamp
from cluster_core.errors import BackupDamaged, HistoryCollected
from cluster_core.graph.model.blocks import NONCE_BYTES
from cluster_core.graph.model.records import first_version
from cluster_core.jobs.archive.manifests import Span
from cluster_core.jobs.archive.rows import Row, row_of
from cluster_core.jobs.archive.segments import PAGE_ROWS_MAX, RequestKey
from cluster_core.jobs.backup.positions import SECOND_PASS, in_first_pass, split_deferred
from cluster_core.jobs.backup.runs import RUN_BYTES, Run, read_runs
from cluster_core.replication.evaluation import timed_since
from cluster_core.storage import keys, mvcc
from cluster_core.txn.idempotency import (
    IdempotencyRecord,
    decode_idempotency_record,
    encode_idempotency_record,
    idempotency_record_key,
)

__all__ = ["BackupScanner", "Found"]

_GROUP_BYTES: Final = 2
_TABLE_BYTES: Final = 3

_UNTIMED: Final = b"\xff"
"""The prefix of positions in an increment that must scan all requests. It sorts last."""


class Found(NamedTuple):
    """The result of one short step of a scan, and the position after it."""

    position: bytes
    rows: Sequence[Row] = ()
    requests: Sequence[RequestKey] = ()
    pairs_read: int = 1


class BackupScanner:
    """Scans one partition. A full backup includes the deletions of the last ``recent_ms``.

    No step yields more live rows than ``room()``, which must be positive.
    """

    def __init__(
        self,
        engine: Engine,
        partitions: Partitions,
        relative: int,
        span: Span,
        recent_ms: int,
        *,
        room: Callable[[], int] = lambda: PAGE_ROWS_MAX,
    ) -> None:
        self._engine = engine
        self._partition = relative
        self._group = partitions.groups[relative]
        self._span = span
        self._recent = max(0, span.upto - (recent_ms << COUNTER_BITS))
        self._room = room
        self.next_pass: bytes | None = None
        """Once a scan is exhausted: the position of its deferred deletions, if it has any."""

    def everything(self, position: bytes) -> Iterator[Found]:
        """Scan from ``position``. Each table is read as it is when the scan reaches it."""
        if self._span.after is None:
            yield from self._all_requests(position)
            if position.startswith(SECOND_PASS):
                yield from self._second_pass(position.removeprefix(SECOND_PASS))
            else:
                yield from self._first_pass(*split_deferred(position))
            return
        yield from self.rows(position)
        is_untimed = position.startswith(_UNTIMED)
        # The time index stays valid even if its pin has expired since the previous segment.
        if position.startswith(keys.ASKED) or (not is_untimed and self._is_timed()):
            yield from self._timed_requests(max(self._span.after, self._recent), position)
        else:
            for found in self._all_requests(position[1:] if is_untimed else b""):
                yield found._replace(position=_UNTIMED + found.position)

    def by_time(self, position: bytes) -> Iterator[Found]:
        """Like :meth:`everything` for an increment, but never scans older requests.

        A standby calls this several times a second. Raises HistoryCollected.
        """
        if not self._is_timed():
            raise HistoryCollected(
                "the primary no longer has the history that the standby needs, because its pin "
                "has ended: empty the standby and let it follow again"
            )
        yield from self.rows(position)
        yield from self._timed_requests(self._span.after or 0, position)

    def _is_timed(self) -> bool:
        """Requests are indexed by time if some pin has existed throughout the span."""
        since = timed_since(self._engine, self._group)
        return since is not None and since <= (self._span.after or 0)

    def _timed_requests(self, after: Timestamp, position: bytes) -> Iterator[Found]:
        group = self._group
        begin, end = keys.asked(group, after + 1, b""), keys.asked(group, self._span.upto + 1, b"")
        for key, _ in self._engine.scan(DATA, *self._within(begin, end, position)):
            yield Found(key[_GROUP_BYTES:] + b"\0", (), self._asked(key[len(begin) :]))

    def _asked(self, name: bytes) -> list[RequestKey]:
        """Look up a record. Skip it if aborted or expired; if renewed since, it is archived
        later.
        """
        value = self._engine.get(DATA, idempotency_record_key(self._group, name))
        entry, upto = value and decode_idempotency_record(value), self._span.upto
        if not entry or not (self._span.after or 0) < entry.timestamp <= upto:
            return []
        found = [self._key(name, replace(entry, transaction=b""))]
        if len(name) > NONCE_BYTES:
            found.append(
                self._key(name[:NONCE_BYTES], IdempotencyRecord(entry.fingerprint, [], upto))
            )
        return found

    def rows(self, position: bytes, until: bytes | None = None) -> Iterator[Found]:
        """Scan only rows, which are the same on all replicas whenever they are read.

        Deletions are never deferred here. Each cancels its last version in a checksum.
        """
        after, group = self._span.after, self._group
        if after is None:
            runs = self._runs(split_deferred(position)[1], until and split_deferred(until)[1])
            return (found for run in runs for found in self._steps(run))
        begin, end = (
            keys.change(group, after + 1, b""),
            keys.change(group, self._span.upto + 1, b""),
        )
        return self._changes(*self._within(begin, end, position, until))

    def _within(
        self, begin: bytes, end: bytes, position: bytes, until: bytes | None = None
    ) -> tuple[bytes, bytes]:
        prefix = keys.group_prefix(self._group)
        end = end if until is None else min(end, prefix + until)
        return min(max(begin, prefix + position), end), end

    def _runs(self, position: bytes, until: bytes | None = None) -> Iterator[Run]:
        prefix = keys.table_prefix(self._group, keys.ENTITY)
        begin, end = self._within(prefix, keys.after(prefix), position, until)
        upto = self._span.upto
        return read_runs(self._engine, begin, end, upto, RUN_BYTES, deleted_after=self._recent)

    def _first_pass(self, deferred: EntityId, position: bytes) -> Iterator[Found]:
        for run in self._runs(position):
            defers = not all(run.records)
            if defers and not deferred:
                deferred = keys.entity_id(run.keys[run.records.index(b"")])
            for found in self._steps(_only(run, live=True) if defers else run):
                yield found._replace(position=in_first_pass(deferred, found.position))
        if deferred:
            self.next_pass = SECOND_PASS + keys.ENTITY + deferred

    def _second_pass(self, position: bytes) -> Iterator[Found]:
        for run in self._runs(position):
            for found in self._steps(_only(run, live=False)):
                yield found._replace(position=SECOND_PASS + found.position)

    def _steps(self, run: Run) -> Iterator[Found]:
        """Convert a run to rows: the live records between two deletions together."""
        records, begin = [*run.records, b""], 0
        while begin < len(run.keys):
            if records[begin]:
                end = min(records.index(b"", begin), begin + self._room())
                rows = _live_rows(run.keys[begin:end], records[begin:end])
            else:
                end, rows = begin + 1, self._deletion(run.keys[begin])
            last = run.keys[end - 1][_GROUP_BYTES : -keys.TIMESTAMP_BYTES]
            yield Found(last + keys.ALL_VERSIONS, rows, pairs_read=0)
            begin = end
        yield Found(run.following[_GROUP_BYTES:], pairs_read=run.pairs_read)

    def _deletion(self, key: bytes) -> list[Row]:
        entity, written = keys.entity_id(key), keys.split_version(key)[1]
        before = self._before(entity, written)
        if before is None:
            return []
        return [_checked(entity, *before, None), _checked(entity, written, b"", before)]

    def _changes(self, begin: bytes, end: bytes) -> Iterator[Found]:
        for key, _ in self._engine.scan(DATA, begin, end):
            entity, written = key[-ID_BYTES:], int.from_bytes(key[_TABLE_BYTES:-ID_BYTES], "big")
            version = keys.versioned(keys.entity(self._group, entity), written)
            record, before = self._engine.get(DATA, version), self._before(entity, written)
            if record is None:
                raise BackupDamaged(f"a version of {entity.hex()} is missing")
            # An entity created and deleted by one transaction was never visible.
            rows = (_checked(entity, written, record, before),) if record or before else ()
            yield Found(key[_GROUP_BYTES:] + b"\0", rows)

    def _before(self, entity: EntityId, written: Timestamp) -> tuple[Timestamp, bytes] | None:
        """Return the version that was live just before ``written``."""
        found = mvcc.read_at(self._engine, keys.entity(self._group, entity), written - 1)
        return found if found is not None and found[1] else None

    def _all_requests(self, position: bytes) -> Iterator[Found]:
        yield from self._requests(keys.ANSWER, position)
        yield from self._requests(keys.DEDUPE, position)

    def _requests(self, table: bytes, position: bytes) -> Iterator[Found]:
        """Scan a table of idempotency records.

        The backup's end is closed, so every transaction prepared by then is decided, and the
        records of aborted ones are gone.
        """
        prefix, batch = keys.table_prefix(self._group, table), b""
        after, upto = self._span.after or 0, self._span.upto
        for key, value in self._engine.scan(
            DATA, *self._within(prefix, keys.after(prefix), position)
        ):
            name, entry, found = key[_TABLE_BYTES:], decode_idempotency_record(value), []
            if after < entry.timestamp <= upto:
                found.append(self._key(name, replace(entry, transaction=b"")))
                if table == keys.ANSWER and name[:NONCE_BYTES] != batch:
                    # Each operation renews the batch's record, so that may be later than the end.
                    batch = name[:NONCE_BYTES]
                    found.append(self._key(batch, IdempotencyRecord(entry.fingerprint, [], upto)))
            yield Found(key[_GROUP_BYTES:] + b"\0", (), found)

    def _key(self, name: bytes, entry: IdempotencyRecord) -> RequestKey:
        return RequestKey(self._partition, name, encode_idempotency_record(entry))


def _only(run: Run, *, live: bool) -> Run:
    """Select the live records of a run, or its tombstones."""
    mask = [bool(record) is live for record in run.records]
    return run._replace(keys=[*compress(run.keys, mask)], records=[*compress(run.records, mask)])


def _live_rows(stored: list[bytes], records: list[bytes]) -> list[Row]:
    """Like :func:`_checked` for each record, but a block is joined and hashed only once."""
    rows = []
    for (entity, inverted), record in zip(map(keys.unpack_entity, stored), records, strict=True):
        written = keys.TIMESTAMP_MAX - inverted
        if first := first_version(entity, record):
            digest, block = first
            rows.append(Row(digest, digest, written, written, block))
        else:
            rows.append(_checked(entity, written, record, None))
    return rows


def _checked(
    entity: EntityId, written: Timestamp, record: bytes, before: tuple[Timestamp, bytes] | None
) -> Row:
    """Build a row and verify its hash, so that on-disk corruption is never archived."""
    try:
        row = row_of(entity, written, record, before)
        if row.entity.startswith(entity) and row.version in (None, sha256(row.block).digest()):
            return row
    except Exception:  # corrupt bytes can make a decoder raise anything
        pass
    raise BackupDamaged(f"the record of {entity.hex()} does not match its hash")
