"""Vectorized counting for ingest verification (``verifier.py``): checksums and index entries.

First versions are processed in batches; later ones and indexed edges row by row. The batch path
mirrors, in numpy, the ENTITY, LABEL, UNIQUE, OUT and IN keys of ``storage/keys.py``, the
first-version records of ``graph/model/records.py`` and ``hash_of`` in ``archive/rows.py``. Sizes
and constants come from the first two. ``test_keys_of_rows.py`` checks that both paths agree.
"""

from collections import defaultdict
from hashlib import sha256
from itertools import compress
from typing import Final, NamedTuple

from cluster_core.common.partitions import Partitions
from cluster_core.common.types import ID_BYTES, GroupId, Timestamp, group_of
from cluster_core.graph.indexes.definitions import PRESENT, Indexes, entry_value
from cluster_core.graph.indexes.derived import Pair, edge_pairs, entries_of
from cluster_core.graph.indexes.unique import (
    NO_UNIQUE_INDEXES,
    UniqueIndexes,
    UniqueKey,
    keys_in_index,
    partitions_of_keys,
)
from cluster_core.graph.model.records import (
    DIGEST_BYTES,
    EDGE,
    EDGE_RECORD_HEAD,
    KIND_MASK,
    VERTEX,
    VERTEX_RECORD_HEAD,
    all_properties,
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
    padded_strings_in,
    places_by,
    rows_at,
    rows_in,
    rows_passing,
    side_by_side,
    sizes_of,
    strings_in,
    written,
)
from cluster_core.jobs.ingest.job import Tally, sum_bytes
from cluster_core.jobs.ingest.pair_batch import PairBatch
from cluster_core.storage import keys

__all__ = ["CountContext", "Counted", "RecordCounter", "count_entries"]

_RECORD_KEY: Final = (keys.TABLE_PREFIX_BYTES, ID_BYTES, keys.TIMESTAMP_BYTES)
_HEAD_BYTES_MAX: Final = sum(EDGE_RECORD_HEAD) + LABEL_BYTES_MAX
_DECODING_WORK: Final = 2
_ROW_BY_ROW_WORK: Final = 8
"""The extra cost of a record, in that of a pair of the batch path."""
_ODD: Final = 0x9E3779B97F4A7C15
"""2^64 divided by the golden ratio. Multiplying by it is invertible and mixes the bits well."""


class Counted(NamedTuple):
    """A tally, with the ids of the live vertices or of the vertices that have live entries."""

    tally: Tally
    vertices: Column


def count_entries(names: list[bytes], values: list[bytes]) -> Counted:
    """Count OUT or IN entries, given all versions of some keys in order."""
    sizes = sizes_of(names)
    do_live = np.ones(len(values), bool) if all(values) else sizes_of(values) > 0
    joined, begins = b"".join(names), sizes.cumsum() - sizes + keys.GROUP_BYTES
    balance, ends = 0, [np.empty(0, np.uint64)]
    for size, at in places_by(sizes):
        entries = rows_at(joined, begins[at], size - keys.GROUP_BYTES - keys.TIMESTAMP_BYTES)
        if not (are_counted := _are_newest(entries) & do_live[at]).all():
            entries = entries[are_counted]
        balance -= _checksum(entries)
        ends.append(numbers_in(entries[:, 1 : 1 + ID_BYTES]))
    return Counted(Tally(balance=balance), np.concatenate(ends))


def _are_newest(user_keys: Matrix) -> Column:
    """Return a mask of the first (newest) version of each key, given versions in order."""
    whole = user_keys.view(f"S{user_keys.shape[1]}")[:, 0]
    are_newest = np.ones(len(whole), bool)
    are_newest[1:] = whole[1:] != whole[:-1]
    return are_newest


def _have_ids(names: Matrix, ids: Matrix) -> bool:
    """Compare the digests of records with the ids in their keys, which a client may have sent."""
    return bool((numbers_in(names[:, :ID_BYTES]) == numbers_in(ids)).all())


def _checksum(*fields: Matrix | bytes) -> int:
    """Hash keys without group and timestamp, 8 bytes at a time, and add the hashes."""
    width = sum(len(field) if isinstance(field, bytes) else field.shape[1] for field in fields)
    words = side_by_side(*fields, bytes(-width % 8)).view("<u8")
    stirred = np.zeros(len(words), np.uint64)
    for word in words.T:
        stirred ^= word
        stirred *= _ODD
        stirred ^= stirred >> 32
    return int(stirred.sum())


class _Records(NamedTuple):
    """Some records of a batch, with the ids and inverted timestamps of their keys."""

    batch: list[bytes]
    places: Column
    sizes: Column
    heads: Matrix
    """Up to ``_HEAD_BYTES_MAX`` of each record, padded with zeros."""
    ids: Matrix
    times: Matrix

    def at(self, places: Column) -> _Records:
        if len(places) == len(self.places):
            return self
        return _Records(self.batch, *(column.take(places, axis=0) for column in self[1:]))

    def rejoined(self, fields: list[Matrix | bytes], width: int) -> list[bytes]:
        """Return the records with ``fields`` in place of their first ``width`` bytes."""
        matrix = side_by_side(*fields, self.heads[:, width:])
        growth = matrix.shape[1] - self.heads.shape[1]
        strings = padded_strings_in(matrix, np.minimum(self.sizes, _HEAD_BYTES_MAX) + growth)
        long = np.flatnonzero(self.sizes > _HEAD_BYTES_MAX)
        for at, place in zip(long.tolist(), self.places[long].tolist(), strict=True):
            strings[at] += self.batch[place][_HEAD_BYTES_MAX:]
        return strings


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
        self._extra_work = 0

    @property
    def work(self) -> int:
        """The estimated cost so far, in pairs."""
        return sum(map(len, self.pairs)) + self._extra_work

    def count(self, names: list[bytes], records: list[bytes]) -> Counted:
        """Count ENTITY records, given all versions of some keys in order."""
        _, ids, times = cut(matrix_of(names, sum(_RECORD_KEY)), *_RECORD_KEY)
        sizes = sizes_of(records)
        heads = matrix_of(records, sizes.max().clip(sum(EDGE_RECORD_HEAD), _HEAD_BYTES_MAX))
        batch = _Records(records, np.arange(len(records)), sizes, heads, ids.copy(), times.copy())
        forms = heads[:, 0] * _are_newest(ids)  # 0 unless live
        tally, are_counted = Tally(), forms == 0
        for form, fields, count_batch in (
            (EDGE, EDGE_RECORD_HEAD, self._count_edges),
            (VERTEX, VERTEX_RECORD_HEAD, self._count_vertices),
        ):
            labels = numbers_in(cut(heads, *fields)[-1])
            are_whole = (labels <= LABEL_BYTES_MAX) & (labels <= sizes - sum(fields))
            for size, at in places_by(labels * ((forms == form) & are_whole)):
                counted, are_usual = count_batch(batch.at(at), size)
                are_counted[at] = are_usual
                tally += counted
        at = np.flatnonzero(~are_counted)
        tally += self._count_each([(names[place], records[place]) for place in at.tolist()])
        return Counted(tally, numbers_in(ids[(forms & KIND_MASK) == VERTEX]))

    def _count_edges(self, records: _Records, size: int) -> tuple[Tally, Column]:
        """Count edges with labels of ``size`` bytes. Also returns a mask of those counted."""
        are_usual = rows_passing(cut(records.heads, *EDGE_RECORD_HEAD, size)[-1], self._is_plain)
        records = records.at(np.flatnonzero(are_usual))
        _, nonce, source, target, _, label = cut(records.heads, *EDGE_RECORD_HEAD, size)
        edges, ids, times = Edges(label, nonce, source, target), records.ids, records.times
        blocks = records.rejoined(edges.block_fields(), sum(EDGE_RECORD_HEAD) + size)
        names = rows_in(b"".join([sha256(block).digest() for block in blocks]), DIGEST_BYTES)
        if not _have_ids(names, ids):
            return Tally(), np.zeros_like(are_usual)  # the row-by-row path reports the damage
        prefix = keys.labels_prefix(self._asked.group, EDGE)
        self.pairs.append(PairBatch.of_fields(prefix, edges.text, keys.LABEL_END, ids, times))
        balance = sum(_checksum(*edges.entries(table, ids)) for table in (keys.OUT, keys.IN))
        return Tally(total=self._sum(names, times), edges=len(ids), balance=balance), are_usual

    def _is_plain(self, encoded: bytes) -> bool:
        """Return True for a valid edge label that has no index."""
        label = label_in(encoded)
        return label is not None and label not in self._indexed

    def _count_vertices(self, records: _Records, size: int) -> tuple[Tally, Column]:
        encoded = cut(records.heads, *VERTEX_RECORD_HEAD, size)[-1]
        are_usual = rows_passing(encoded, lambda labels: labels_in(labels) is not None)
        records = records.at(np.flatnonzero(are_usual))
        _, rests, _, _, encoded = cut(records.heads, *VERTEX_RECORD_HEAD, size)
        names = side_by_side(records.ids, rests)
        places_of: defaultdict[str, list[int]] = defaultdict(list)
        for place, labels in enumerate(map(labels_in, strings_in(encoded))):
            for label in labels or ():
                places_of[label].append(place)
        ends, entries = strings_in(side_by_side(records.ids, records.times)), []
        for label, places in places_of.items():
            prefix = keys.label_prefix(self._asked.group, VERTEX, label)
            entries += [(prefix + ends[place], PRESENT) for place in places]
            if label in self._indexed:
                self._index_vertices(label, records.at(np.array(places)), names[places])
        self.pairs.append(PairBatch.of(entries))
        return Tally(total=self._sum(names, records.times), vertices=len(names)), are_usual

    def _index_vertices(self, label: str, records: _Records, names: Matrix) -> None:
        """Collect the entries of these vertices in the property and unique indexes of ``label``."""
        self._extra_work += _DECODING_WORK * len(names)
        maps = list(all_properties(chosen(records.batch, records.places)))
        group, digests, times = self._asked.group, strings_in(names), strings_in(records.times)
        for indexed, index in self._asked.indexes.get(label, ()):
            values = (entry_value(indexed, properties) for properties in maps)
            entries = [
                (keys.valued(group, index, VERTEX, value, digest) + time, PRESENT)
                for value, digest, time in zip(values, digests, times, strict=True)
            ]
            self.pairs.append(PairBatch.of(entries))
        for index, unique in self._asked.unique.get(label, ()):
            columns = [[properties.get(name) for properties in maps] for name in unique]
            if any(found := keys_in_index(index, columns)):
                self._add_unique(list(filter(None, found)), list(compress(digests, found)))

    def _add_unique(self, unique_keys: list[UniqueKey], owners: list[bytes]) -> None:
        homes = map(group_of, partitions_of_keys(unique_keys, self._asked.partitions))
        groups = written(np.fromiter(homes, np.intp), keys.GROUP_BYTES)
        hashed = matrix_of(unique_keys, len(unique_keys[0]))
        time = keys.versioned(b"", self._asked.as_of)
        self.pairs.append(PairBatch.of_fields(groups, keys.UNIQUE, hashed, time, values=owners))

    def _sum(self, names: Matrix, times: Matrix) -> bytes:
        """Return the checksum of first versions whose keys end in the inverted ``times``."""
        if self._asked.checksum is ChecksumKind.ROW_HASHES:
            rows = strings_in(side_by_side(names, names, ~times, ~times))
            names = rows_in(b"".join([sha256(row).digest() for row in rows]), DIGEST_BYTES)
        sums = names.view(">u4").sum(axis=0, dtype=np.uint64).tolist()
        return sum_bytes(sum(part << 32 * at for at, part in enumerate(reversed(sums))))

    def _count_each(self, records: list[Pair]) -> Tally:
        """Count row by row."""
        group, partitions, indexes, unique, as_of, checksum, edge_indexes = self._asked
        self._extra_work += _ROW_BY_ROW_WORK * len(records)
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
