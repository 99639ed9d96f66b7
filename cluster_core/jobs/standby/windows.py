"""Replication windows: pure conversion of a window's rows to partition keys.

A row alone gives its record, version pointer and adjacency entries. Label, property and unique
entries and the change record also need the previous version, which the partition's leader has.
"""

from collections.abc import Iterator
from typing import Final, cast

import msgspec

from cluster_core.common.config import LimitConfig
from cluster_core.common.partitions import Partitions
from cluster_core.common.types import Digest, GroupId, Timestamp, id_of
from cluster_core.errors import BackupDamaged
from cluster_core.graph.evaluation.parts import Change, OperationName, encode_change
from cluster_core.graph.indexes.derived import Pair, entries_of
from cluster_core.graph.model.cid import cid_text
from cluster_core.graph.model.records import VERTEX, record_kind, record_labels, record_version
from cluster_core.jobs.archive.rows import Row, hash_of, row_of
from cluster_core.jobs.archive.segments import RequestKey
from cluster_core.jobs.ingest.segment_loader import pairs_of
from cluster_core.replication.evaluation import Evaluation
from cluster_core.storage import keys
from cluster_core.txn.idempotency import idempotency_record_key

__all__ = ["Load", "Loads", "Version", "Window", "derived_of", "group_in"]

LOAD_BYTES: Final = 64 << 10
"""The size of a log entry, plus one row. Deriving the other keys takes a few milliseconds."""


class Window(msgspec.Struct, array_like=True, frozen=True):
    """The writes in ``(after, upto]``. ``turn`` is the turn of the mode."""

    turn: int
    after: Timestamp
    upto: Timestamp


class Version(msgspec.Struct, array_like=True, frozen=True, gc=False):
    """A row in stored form. A deletion has an empty record."""

    entity: Digest
    written: Timestamp
    record: bytes
    replaced: bytes | None


class Load(msgspec.Struct, array_like=True):
    """The contents of one entry of a partition's log."""

    versions: list[Version] = []
    pairs: list[Pair] = []
    size: int = 0


def group_in(key: bytes) -> GroupId:
    return int.from_bytes(key[:2], "big")


class Loads:
    """The loads of a window for each group, in order."""

    def __init__(self, window: Window, partitions: Partitions) -> None:
        self.of: dict[GroupId, list[Load]] = {}
        self.size = 0
        self._window = window
        self._partitions = partitions

    def add_row(self, row: Row, limits: LimitConfig) -> None:
        """Add a row. Like :meth:`add_request`, raises BackupDamaged for invalid input."""
        self._require_within(row.written)
        (key, record), *others = pairs_of(row, self._partitions, limits)
        version = Version(row.entity, row.written, record, row.replaced)
        self._load(key, len(record)).versions.append(version)
        for pair in others:
            self.add_pair(pair)

    def add_request(self, request: RequestKey) -> None:
        self._require_within(request.written)
        if request.partition >= self._partitions.count:
            raise BackupDamaged("a page has an Idempotency-Key for an unknown partition")
        group = self._partitions.groups[request.partition]
        self.add_pair((idempotency_record_key(group, request.name), request.entry))
        self.add_pair((keys.asked(group, request.written, request.name), b""))

    def add_pair(self, pair: Pair) -> None:
        self._load(pair[0], len(pair[1])).pairs.append(pair)

    def _load(self, key: bytes, value_bytes: int) -> Load:
        loads = self.of.setdefault(group_in(key), [])
        if not loads or loads[-1].size >= LOAD_BYTES:
            loads.append(Load())
        loads[-1].size += len(key) + value_bytes
        self.size += len(key) + value_bytes
        return loads[-1]

    def _require_within(self, written: Timestamp) -> None:
        if not self._window.after < written <= self._window.upto:
            raise BackupDamaged("the primary sent data outside the requested time range")


def derived_of(
    version: Version,
    before: tuple[Timestamp, bytes] | None,
    evaluation: Evaluation,
    partitions: Partitions,
) -> Iterator[Pair]:
    """Yield a version's record, its change record, and the entries that it adds and removes.

    ``before`` is the previous live version. Raises BackupDamaged if the primary had a different
    one.
    """
    group, name, written = evaluation.group, id_of(version.entity), version.written
    if version.replaced != (before and hash_of(row_of(name, *before))):
        raise BackupDamaged(
            f"{cid_text(version.entity)} differs from its version at the primary: empty this "
            "cluster and let it follow again"
        )
    old = before[1] if before else b""
    layout = evaluation.indexes, evaluation.unique_indexes, partitions, evaluation.edge_indexes
    left = dict(entries_of(group, name, old, *layout)) if old else {}
    came = dict(entries_of(group, name, version.record, *layout)) if version.record else {}
    yield keys.versioned(keys.entity(group, name), written), version.record
    yield keys.change(group, written, name), encode_change(_change(version, old))
    yield from ((keys.versioned(key, written), b"") for key in left if key not in came)
    yield from ((keys.versioned(key, written), came[key]) for key in came if key not in left)


def _change(version: Version, old: bytes) -> Change:
    new = version.record
    verb = "delete" if not new else "update" if old else "create"
    noun = "node" if record_kind(new or old) == VERTEX else "edge"
    return Change(
        cast("OperationName", f"{verb}_{noun}"),
        version.entity,
        record_version(id_of(version.entity), new) if new else None,
        record_labels(new or old),
        record_labels(old) if old else (),
    )
