"""Vectorized counting for ingest verification (``verifier.py``): checksums and index entries.

First versions without an index are processed in batches, all others row by row. The batch path
mirrors, in numpy, the ENTITY, LABEL, OUT and IN keys of ``storage/keys.py``, the first-version
records of ``graph/model/records.py`` and ``hash_of`` in ``archive/rows.py``. Sizes and constants
come from the first two. ``test_keys_of_rows.py`` checks that both paths agree.
"""

from __future__ import annotations

from hashlib import sha256
from operator import add
from typing import Final, NamedTuple

from cluster_core.common.partitions import Partitions
from cluster_core.common.types import ID_BYTES, GroupId, Timestamp
from cluster_core.graph.indexes.definitions import PRESENT, Indexes
from cluster_core.graph.indexes.derived import Pair, edge_pairs, entries_of
from cluster_core.graph.indexes.unique import NO_UNIQUE_INDEXES, UniqueIndexes
from cluster_core.graph.model.records import (
    DIGEST_BYTES,
    EDGE,
    EDGE_RECORD_HEAD,
    KIND_MASK,
    VERTEX,
    VERTEX_RECORD_HEAD,
    edge_ends,
    is_first_version,
    record_created_at,
    record_entity,
    record_labels,
    record_version,
)
from cluster_core.jobs.archive.rows import ChecksumKind, Row, sum_of_digests
from cluster_core.jobs.ingest.batch_encoder import (
    LABEL_BYTES_MAX,
    Edges,
    label_in,
    labels_in,
)
from cluster_core.jobs.ingest.byte_matrix import (
    Column,
    Matrix,
    chosen,
    cut,
    matrix_of,
    np,
    numbers_in,
    places_by,
    rows_passing,
    side_by_side,
    sizes_of,
    strings_in,
)
from cluster_core.jobs.ingest.job import Tally, sum_bytes
from cluster_core.jobs.ingest.pair_batch import PairBatch
from cluster_core.storage import keys

__all__ = ["CountContext", "Counted", "RecordCounter", "count_entries"]

_RECORD_KEY: Final = (keys.TABLE_PREFIX_BYTES, ID_BYTES, keys.TIMESTAMP_BYTES)
_ODD: Final = 0x9E3779B97F4A7C15
"""2^64 divided by the golden ratio. Multiplying by it is invertible and mixes the bits well."""


class Counted(NamedTuple):
    """A tally, with the ids of the live vertices or of the vertices that have live entries."""

    tally: Tally
    vertices: Column


def count_entries(names: list[bytes], values: list[bytes]) -> Counted:
    """Count OUT or IN entries, given all versions of some keys in order."""
    sizes, do_live = sizes_of(names), sizes_of(values) > 0
    balance, ends = 0, [np.empty(0, np.uint64)]
    for size, at in places_by(sizes):
        entries = matrix_of(chosen(names, at), size)[:, keys.GROUP_BYTES : -keys.TIMESTAMP_BYTES]
        entries = entries[_are_newest(entries) & do_live[at]]
        balance -= _checksum(entries)
        ends.append(numbers_in(entries[:, 1 : 1 + ID_BYTES]))
    return Counted(Tally(balance=balance), np.concatenate(ends))


def _are_newest(user_keys: Matrix) -> Column:
    """Return a mask of the first (newest) version of each key, given versions in order."""
    whole = user_keys.view(f"S{user_keys.shape[1]}")[:, 0]
    are_newest = np.ones(len(whole), bool)
    are_newest[1:] = whole[1:] != whole[:-1]
    return are_newest


def _checksum(entries: Matrix) -> int:
    """Hash keys without group and timestamp, 8 bytes at a time, and add the hashes."""
    words = side_by_side(entries, bytes(-entries.shape[1] % 8)).view("<u8")
    stirred = np.zeros(len(words), np.uint64)
    for word in words.T:
        stirred = (stirred ^ word) * _ODD
        stirred ^= stirred >> 32
    return int(stirred.sum())


class CountContext(NamedTuple):
    """The parameters shared by all records of a partition.

    All unique keys get the timestamp ``as_of``, so that duplicates collide.
    """

    group: GroupId
    partitions: Partitions
    indexes: Indexes
    unique: UniqueIndexes
    as_of: Timestamp
    checksum: ChecksumKind
    edge_indexes: UniqueIndexes = NO_UNIQUE_INDEXES


class RecordCounter:
    """Counts a partition's records and collects their label and index entries in ``pairs``."""

    def __init__(self, asked: CountContext) -> None:
        self.pairs: list[PairBatch] = []
        self._asked = asked
        self._indexed = {*asked.indexes, *asked.unique, *asked.edge_indexes}

    def count(self, names: list[bytes], records: list[bytes]) -> Counted:
        """Count ENTITY records, given all versions of some keys in order."""
        _, ids, times = cut(matrix_of(names, sum(_RECORD_KEY)), *_RECORD_KEY)
        heads = matrix_of(records, sum(EDGE_RECORD_HEAD))
        forms = heads[:, 0] * _are_newest(ids)  # 0 unless live
        tally, are_counted = Tally(), forms == 0
        for form, fields, count_batch in (
            (EDGE, EDGE_RECORD_HEAD, self._count_edges),
            (VERTEX, VERTEX_RECORD_HEAD, self._count_vertices),
        ):
            sizes = numbers_in(cut(heads, *fields)[-1])
            for size, at in places_by(sizes * ((forms == form) & (sizes <= LABEL_BYTES_MAX))):
                counted, are_usual = count_batch(chosen(records, at), size, ids[at], times[at])
                are_counted[at] = are_usual
                tally += counted
        at = np.flatnonzero(~are_counted)
        tally += self._count_each([(names[place], records[place]) for place in at.tolist()])
        return Counted(tally, numbers_in(ids[(forms & KIND_MASK) == VERTEX]))

    def _count_edges(
        self, records: list[bytes], size: int, ids: Matrix, times: Matrix
    ) -> tuple[Tally, Column]:
        """Count edges with labels of ``size`` bytes. Also returns a mask of those counted."""
        heads = matrix_of(records, width := sum(EDGE_RECORD_HEAD) + size)
        _, nonce, source, target, _, label = cut(heads, *EDGE_RECORD_HEAD, size)
        are_usual = rows_passing(label, self._is_plain)
        edges, at = Edges(label, nonce, source, target).only(are_usual), np.flatnonzero(are_usual)
        properties = [record[width:] for record in chosen(records, at)]
        blocks = map(add, strings_in(edges.block_heads()), properties)
        names = matrix_of([sha256(block).digest() for block in blocks], DIGEST_BYTES)
        ids, times = ids[at], times[at]
        if (names[:, :ID_BYTES] != ids).any():  # the row-by-row path reports the damage
            return Tally(), np.zeros(len(records), bool)
        prefix, present = keys.labels_prefix(self._asked.group, EDGE), [PRESENT] * len(at)
        self.pairs.append(
            PairBatch.of_fields(prefix, edges.text, keys.LABEL_END, ids, times, values=present)
        )
        entries = (side_by_side(*edges.entries(table, names)) for table in (keys.OUT, keys.IN))
        balance = sum(map(_checksum, entries))
        return Tally(total=self._sum(names, times), edges=len(at), balance=balance), are_usual

    def _is_plain(self, encoded: bytes) -> bool:
        """Return True for a valid edge label that has no index."""
        label = label_in(encoded)
        return label is not None and label not in self._indexed

    def _count_vertices(
        self, records: list[bytes], size: int, ids: Matrix, times: Matrix
    ) -> tuple[Tally, Column]:
        heads = matrix_of(records, sum(VERTEX_RECORD_HEAD) + size)
        _, rests, _, _, encoded = cut(heads, *VERTEX_RECORD_HEAD, size)
        labels = list(map(labels_in, strings_in(encoded)))
        are_usual = np.array([own is not None and self._indexed.isdisjoint(own) for own in labels])
        at = np.flatnonzero(are_usual)
        ends = strings_in(side_by_side(ids[at], times[at]))
        entries = [
            (keys.label_prefix(self._asked.group, VERTEX, label) + end, PRESENT)
            for own, end in zip(chosen(labels, at), ends, strict=True)
            for label in own or ()
        ]
        self.pairs.append(PairBatch.of(entries))
        names = side_by_side(ids[at], rests[at])
        return Tally(total=self._sum(names, times[at]), vertices=len(at)), are_usual

    def _sum(self, names: Matrix, times: Matrix) -> bytes:
        """Return the checksum of first versions whose keys end in the inverted ``times``."""
        if self._asked.checksum is ChecksumKind.ENTITY_DIGESTS:
            return sum_bytes(sum_of_digests(strings_in(names)))
        rows = strings_in(side_by_side(names, names, ~times, ~times))
        return sum_bytes(sum_of_digests([sha256(row).digest() for row in rows]))

    def _count_each(self, records: list[Pair]) -> Tally:
        """Count row by row."""
        group, partitions, indexes, unique, as_of, checksum, edge_indexes = self._asked
        pairs, terms = [], []
        entries: list[Pair] = []
        for stored, record in records:
            name, written = keys.entity_id(stored), keys.split_version(stored)[1]
            for key, value in entries_of(
                group, name, record, indexes, unique, partitions, edge_indexes
            ):
                table = key[keys.GROUP_BYTES : keys.TABLE_PREFIX_BYTES]
                time = as_of if table == keys.UNIQUE else written
                pairs.append((keys.versioned(key, time), value))
            terms.append(checksum.term(_row(name, written, record)))
            if ends := edge_ends(record):
                label = record_labels(record)[0]
                entries += edge_pairs(
                    name, label, ends[0], ends[1], written, partitions, lives=True
                )
        self.pairs.append(PairBatch.of(pairs))
        edges = len(entries) // 2
        called_for = count_entries([key for key, _ in entries], [PRESENT] * len(entries)).tally
        return Tally(
            total=sum_bytes(sum_of_digests(terms)),
            vertices=len(records) - edges,
            edges=edges,
            balance=-called_for.balance,
        )


def _row(name: bytes, written: Timestamp, record: bytes) -> Row:
    """Build a row with only the fields that a checksum uses."""
    entity = record_entity(name, record)
    version = entity if is_first_version(record) else record_version(name, record)
    return Row(entity, version, written, record_created_at(record, written))
