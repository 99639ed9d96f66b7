"""Converts the contents of a format-1 store to the current format.

Raft terms, votes, log indexes and replica ids are preserved, so elections and transaction recovery
afterwards decide exactly what they would have decided before. Of each replica:

- The applied state is converted pair by pair.
- The log entries after the applied index are converted, committed or not. Applied entries are
  dropped, as in a log compaction: they may refer to versions that were garbage-collected since.
- A snapshot whose installation had begun is installed; one that was still arriving is dropped.

**Invariant.** Converting commutes with applying: a replica that converts an entry and then applies
it gets the same bytes as one that applied it before the migration. A pair is converted by itself,
except for two that need the preceding version of a key: an adjacency tombstone (for the far end of
the edge) and a change record (for the labels before an update). Every replica has that version if
the pair is above the GC threshold, and replicas need not agree below it.
"""

import logging
import time
from collections.abc import Iterable, Iterator
from hashlib import sha256
from itertools import chain, pairwise
from struct import Struct
from struct import error as StructError  # noqa: N812
from typing import Final

import msgspec

from cluster_core.catalog.servers.initial_placement import INITIAL_CLUSTER, partition_table
from cluster_core.catalog.servers.replica_records import LocalReplicaRecord, encode_replica_record
from cluster_core.common.ports import DATA, RAFT
from cluster_core.common.types import (
    ID_BYTES,
    META_GROUP,
    VIRTUAL_NODES_MAX,
    GroupId,
    Timestamp,
    id_of,
)
from cluster_core.errors import StorageFailed
from cluster_core.graph.evaluation.parts import (
    LARGE_DETACH,
    Change,
    LockKind,
    OperationName,
    PutEdge,
    encode_change,
    locks_of,
)
from cluster_core.graph.indexes.definitions import PRESENT, content_labels
from cluster_core.graph.model.blocks import decode_block
from cluster_core.graph.model.records import first_record, next_record
from cluster_core.migrations.format_1.old_store import IDENTITY, OldStore, Pair, damaged
from cluster_core.raft.messages import Entry, SnapshotOffer
from cluster_core.replication.command import Command, encode_command
from cluster_core.replication.flush_loop import CEILING_KEY
from cluster_core.replication.locking.intents import Intent, encode_intent
from cluster_core.replication.log_store import LogStore
from cluster_core.replication.replica import APPLIED_STATE, applied_state
from cluster_core.storage import RocksEngine, keys
from cluster_core.topology.membership.bootstrap import InitialCluster, Profile
from cluster_core.topology.placement.initial import Places
from cluster_core.topology.placement.ring import place

__all__ = ["convert_store"]

log = logging.getLogger("kotoba.migration")

_BATCH_BYTES: Final = 1 << 20
_PROGRESS_EVERY_S: Final = 5.0

_Source = OldStore | RocksEngine


def _scan_prefix(source: _Source, family: int, prefix: bytes) -> Iterator[Pair]:
    return source.scan(family, prefix, keys.after(prefix))


def _write(engine: RocksEngine, family: int, pairs: Iterable[Pair]) -> None:
    batch, size = engine.batch(), 0
    for key, value in pairs:
        batch.put(family, key, value)
        size += len(key) + len(value)
        if size >= _BATCH_BYTES:
            engine.write(batch)
            batch, size = engine.batch(), 0
    engine.write(batch)


# Format 1, where it differs from the current one. Its keys name entities by whole digests.

_PROPOSED: Final = keys.NODE_SCOPE + b"proposed"
_FOUNDED: Final = keys.NODE_SCOPE + b"founded"

_DIGEST: Final = 32
_TIME: Final = 8
_META_VOTERS_MAX: Final = 5
_LARGE_DETACH: Final = bytes(_DIGEST)
_ADJACENCY: Final = (keys.OUT, keys.IN)
_VERSIONED: Final = (keys.ENTITY, keys.LABEL, keys.PROPERTY, *_ADJACENCY)
_UNCHANGED: Final = (keys.INDEX, keys.PLACEMENT, keys.DEDUPE, keys.REFUSAL, keys.STATE)

_RECORD_HEAD: Final = Struct(">B32sQ")
"""Kind, version and creation time; the block follows."""
_TWO_NUMBERS: Final = Struct(">QQ")
"""The applied index and timestamp, or the index and term before the first log entry."""

_Member = tuple[str, str, str, str | None, str]
"""Name, store id, address, zone, role."""
_decode_identity: Final = msgspec.msgpack.Decoder(tuple[int, str, str]).decode
_decode_initial_cluster: Final = msgspec.msgpack.Decoder(
    tuple[str, list[_Member], int, int, int]
).decode
_decode_change: Final = msgspec.msgpack.Decoder(
    tuple[OperationName, bytes | None, tuple[str, ...]]
).decode
_decode_transaction: Final = msgspec.msgpack.Decoder(
    tuple[int, int, int, list[int], bytes, bytes]
).decode
_decode_manifest: Final = msgspec.msgpack.Decoder(
    tuple[bytes, SnapshotOffer, bytes, bool, bool]
).decode
_decode_chunk: Final = msgspec.msgpack.Decoder(list[bytes]).decode


class _OldCommand(msgspec.Struct, array_like=True):
    timestamp: Timestamp
    puts: list[bytes]
    deletes: list[bytes]
    prepared: list[bytes]
    resolved: list[tuple[bytes, Timestamp]]
    horizon: Timestamp


class _OldIntent(msgspec.Struct, array_like=True):
    transaction: bytes
    begin: Timestamp
    prepared: Timestamp
    record_group: GroupId
    locks: list[tuple[bytes, LockKind]]
    writes: list[Pair]
    pointers: list[Pair]
    changes: list[Pair]
    detach: bytes


def _in_pairs(flat: list[bytes]) -> Iterator[Pair]:
    return zip(flat[::2], flat[1::2], strict=True)


# The store.


def convert_store(old: OldStore, new: RocksEngine, scratch: RocksEngine) -> None:
    try:
        initial_cluster = _convert_server(old, new)
        if initial_cluster is None:
            return
        progress = _Progress(len(initial_cluster.groups))
        for group in range(len(initial_cluster.groups)):
            progress.group = group
            _ReplicaConverter(old, scratch, initial_cluster, group).convert(new, progress)
    except (msgspec.DecodeError, StructError, ValueError, LookupError) as error:
        raise StorageFailed(f"the store has a record that is not of format 1 ({error})") from error


def _convert_server(old: OldStore, new: RocksEngine) -> InitialCluster | None:
    """Convert the identity, the clock and the founding. Return None if no cluster was founded."""
    _, name, store_id = _decode_identity(old.get(RAFT, IDENTITY) or b"")
    ceiling = old.get(RAFT, CEILING_KEY) or bytes(_TIME)
    records = {
        IDENTITY: msgspec.msgpack.encode((name, store_id)),
        CEILING_KEY: ceiling,
    }
    stored = {key: old.get(RAFT, key) for key in (_PROPOSED, _FOUNDED)}
    foundings = {key: _convert_initial_cluster(value) for key, value in stored.items() if value}
    records |= {key: msgspec.msgpack.encode(one) for key, one in foundings.items()}
    initial_cluster = foundings.get(_FOUNDED)
    if initial_cluster is not None:
        # Format 1 has no record of a founding replica; the records that it has are copied later.
        for group, table in partition_table(initial_cluster).items():
            if (replica := table.replica_at(name)) is not None:
                records.update([encode_replica_record(group, LocalReplicaRecord(replica))])
    _write(new, RAFT, records.items())
    return initial_cluster


def _convert_initial_cluster(value: bytes) -> InitialCluster:
    """Add the initial placement, which format 1 computed at every start."""
    cluster_id, members, partition_count, replication_factor, points = _decode_initial_cluster(
        value
    )
    profiles = tuple(Profile(*one, virtual_nodes=min(points, VIRTUAL_NODES_MAX)) for one in members)
    numbers = {one.node_id: number for number, one in enumerate(profiles)}
    zones = {one.node_id: one.zone for one in profiles if one.role != "witness"}
    witnesses = [name for name in numbers if name not in zones]

    def places(names: Iterable[str], voters: int) -> Places:
        return Places(tuple(numbers[name] for name in (*names, *witnesses)), voters)

    meta = places(zones, min(len(zones), _META_VOTERS_MAX))
    placed = place(partition_count, zones, replication_factor, points)
    groups = (meta, *(places(names, len(names)) for names in placed))
    initial_cluster = InitialCluster(
        cluster_id, profiles, partition_count, replication_factor, groups
    )
    try:
        return msgspec.msgpack.decode(msgspec.msgpack.encode(initial_cluster), type=InitialCluster)
    except msgspec.ValidationError as error:
        raise StorageFailed(f"a member's name or address is no longer valid ({error})") from None


class _Progress:
    """Logs how far the conversion is, every few seconds."""

    def __init__(self, groups: int) -> None:
        self.group = 0
        self._groups = groups
        self._count = 0
        self._due = 0.0

    def counting(self, pairs: Iterable[Pair]) -> Iterator[Pair]:
        for pair in pairs:
            if self._count % 1000 == 0 and time.monotonic() >= self._due:
                self._due = time.monotonic() + _PROGRESS_EVERY_S
                line = "migration: Raft group %d of %d, %d keys converted"
                log.info(line, self.group + 1, self._groups, self._count)
            self._count += 1
            yield pair


class _ReplicaConverter:
    """Converts the state and the log of one replica.

    ``scratch`` holds format-1 pairs that are not in the old state: those of a snapshot that
    replaces it, and the versions written by the log entries converted so far.
    """

    def __init__(
        self, old: OldStore, scratch: RocksEngine, initial_cluster: InitialCluster, group: GroupId
    ) -> None:
        self._old = old
        self._scratch = scratch
        self._initial_cluster = initial_cluster
        self._group = group
        self._state: _Source = old

    def convert(self, new: RocksEngine, progress: _Progress) -> None:
        group = self._group
        replaced_log = self._install_snapshot()
        kept = [keys.hard_state(group), keys.replica_record(group)]
        if self._state is self._old:
            kept += [keys.collected(group), keys.distrusted(group)]
        _write(new, RAFT, ((key, value) for key in kept if (value := self._old.get(RAFT, key))))
        _write(new, DATA, progress.counting(self._converted_state()))

        stored = self._state.get(DATA, keys.state(group, APPLIED_STATE))
        applied, timestamp = _TWO_NUMBERS.unpack(stored) if stored else (0, 0)
        if group == META_GROUP and applied:
            first = self._initial_command()
            state = applied_state(group, applied, max(timestamp, first.timestamp))
            _write(new, DATA, [*_in_pairs(first.puts), state])
        new_log = LogStore(new, group)
        if applied:
            batch = new.batch()
            term = replaced_log.last_term if replaced_log else self._term_at(applied)
            new_log.replace(batch, applied, term)
            new.write(batch)
        for entry in () if replaced_log else self._converted_entries(applied + 1):
            batch = new.batch()
            new_log.append(batch, (entry,))
            new.write(batch)

    def _install_snapshot(self) -> SnapshotOffer | None:
        """Finish an installation that had begun. Return the snapshot if it replaces the log too."""
        manifest = self._old.get(RAFT, keys.staged_transfer(self._group))
        if manifest is None:
            return None
        _, offer, _, is_replacing, keeps_log = _decode_manifest(manifest)
        if not is_replacing:
            return None
        for _, value in _scan_prefix(self._old, RAFT, keys.staged(self._group) + b"\1"):
            checksum, chunk = value[:_DIGEST], value[_DIGEST:]
            if sha256(chunk).digest() != checksum:
                raise damaged(f"a snapshot of group {self._group} has a wrong checksum")
            _write(self._scratch, DATA, _in_pairs(_decode_chunk(chunk)))
        self._state = self._scratch
        return None if keeps_log else offer

    # The log.

    def _term_at(self, index: int) -> int:
        if (value := self._old.get(RAFT, keys.log_entry(self._group, index))) is not None:
            return int.from_bytes(value[1:8])
        start = self._old.get(RAFT, keys.log_start(self._group))
        before, term = _TWO_NUMBERS.unpack(start) if start else (0, 0)
        if before != index:
            raise damaged(f"the log of group {self._group} lacks entry {index}")
        return int(term)

    def _converted_entries(self, first: int) -> Iterator[Entry]:
        end = keys.after(keys.table_prefix(self._group, keys.LOG))
        stored = self._old.scan(RAFT, keys.log_entry(self._group, first), end)
        for index, (key, value) in enumerate(stored, first):
            if key != keys.log_entry(self._group, index):
                raise damaged(f"the log of group {self._group} lacks entry {index}")
            kind, term, data = value[0], int.from_bytes(value[1:8]), value[8:]
            if (self._group, index) == (META_GROUP, 1):
                data = encode_command(self._initial_command())
            elif data and not kind:
                data = encode_command(self._command(msgspec.msgpack.decode(data, type=_OldCommand)))
            yield Entry(term, index, data, kind)

    def _initial_command(self) -> Command:
        """The first entry of the meta group, which in format 1 is the first leader's empty one."""
        return Command(
            1,
            [
                keys.state(META_GROUP, INITIAL_CLUSTER),
                msgspec.msgpack.encode(self._initial_cluster),
            ],
        )

    def _command(self, old: _OldCommand) -> Command:
        puts = dict(_in_pairs(old.puts))  # the last put of a key wins, as it does in the state
        _write(self._scratch, DATA, (pair for pair in puts.items() if pair[0][2:3] in _VERSIONED))
        converted = (self._pair(key, value) for key, value in puts.items())
        return Command(
            old.timestamp,
            puts=[part for pair in converted if pair is not None for part in pair],
            deletes=[_deleted_key(key) for key in old.deletes],
            prepared=old.prepared,
            resolved=old.resolved,
            horizon=old.horizon,
        )

    # Pairs.

    def _converted_state(self) -> Iterator[Pair]:
        pairs = _scan_prefix(self._state, DATA, keys.group_prefix(self._group))
        for (previous, _), (key, value) in pairwise(chain([(b"", b"")], pairs)):
            if key[2:3] == keys.ENTITY:
                _require_distinct_ids(previous, key)
            if (pair := self._pair(key, value)) is not None:
                yield pair

    def _pair(self, key: bytes, value: bytes) -> Pair | None:
        """Convert one pair. Return None for a tombstone that hides nothing."""
        table = key[2:3]
        if table in _VERSIONED:
            user_key, timestamp = keys.split_version(key)
            pair = self._version(user_key, value, timestamp)
            return None if pair is None else (pair[0] + key[-_TIME:], pair[1])
        if table == keys.CHANGE:
            change = self._change(key[-_DIGEST:], value, int.from_bytes(key[3 : 3 + _TIME]))
            return _shortened(key), change
        if table == keys.VERSION:
            return key, id_of(value)
        if table == keys.INTENT:
            return key, encode_intent(self._intent(msgspec.msgpack.decode(value, type=_OldIntent)))
        if table == keys.RECORD:
            *fields, detach = _decode_transaction(value)
            return key, msgspec.msgpack.encode((*fields, id_of(detach)))
        if table in _UNCHANGED:
            return key, value
        raise ValueError(f"table {table!r}")

    def _version(self, user_key: bytes, value: bytes, timestamp: Timestamp) -> Pair | None:
        table = user_key[2:3]
        if table == keys.ENTITY:
            if len(user_key) != 3 + _DIGEST:
                raise ValueError(f"key {user_key.hex()}")
            return _shortened(user_key), value and _record(user_key[3:], value)
        if table not in _ADJACENCY:
            return _shortened(user_key), value
        far = value or self._preceding(user_key, timestamp)
        if not far:
            return None
        near, label, edge = _split_adjacency(user_key)
        key_of = keys.out_edge if table == keys.OUT else keys.in_edge
        return key_of(self._group, near, label, far, edge), value and PRESENT

    def _change(self, entity: bytes, value: bytes, timestamp: Timestamp) -> bytes:
        op, version, labels = _decode_change(value)
        before = () if op.startswith("create") else labels
        if op == "update_node":
            key = keys.table_prefix(self._group, keys.ENTITY) + entity
            if record := self._preceding(key, timestamp):
                before = tuple(content_labels(decode_block(record[_RECORD_HEAD.size :])))
        return encode_change(Change(op, entity, version, labels, before))

    def _intent(self, old: _OldIntent) -> Intent:
        """An intent holds its locks, so the newest version of a key precedes what it writes."""
        newest = keys.TIMESTAMP_MAX
        locks = [(LARGE_DETACH if on == _LARGE_DETACH else id_of(on), how) for on, how in old.locks]
        for key, target in old.writes:
            if key[2:3] == keys.OUT and target:  # a new edge takes one more lock than in format 1
                source, label, edge = _split_adjacency(key)
                locks.append(locks_of(PutEdge(edge, label, source, target, b""))[-1])
        writes = (self._version(key, value, newest) for key, value in dict(old.writes).items())
        return Intent(
            old.transaction,
            old.begin,
            old.prepared,
            old.record_group,
            locks=list(dict.fromkeys(locks)),
            writes=[pair for pair in writes if pair is not None],
            pointers=[(key, id_of(entity)) for key, entity in old.pointers],
            changes=[(id_of(one), self._change(one, value, newest)) for one, value in old.changes],
            detach=id_of(old.detach),
        )

    def _preceding(self, user_key: bytes, timestamp: Timestamp) -> bytes:
        """The value of the newest version below ``timestamp``; empty for a tombstone or none."""
        begin, end = keys.versioned(user_key, timestamp - 1), user_key + keys.ALL_VERSIONS
        found = (next(one.scan(DATA, begin, end), None) for one in (self._scratch, self._state))
        return min((pair for pair in found if pair is not None), default=(b"", b""))[1]


def _shortened(key: bytes) -> bytes:
    """Cut the digest at the end of ``key`` to an id."""
    return key[: ID_BYTES - _DIGEST]


def _split_adjacency(user_key: bytes) -> tuple[bytes, str, bytes]:
    """The vertex, the label and the edge of an OUT or IN key."""
    label = user_key[3 + _DIGEST : -_DIGEST - 1].decode()
    return user_key[3 : 3 + _DIGEST], label, user_key[-_DIGEST:]


def _deleted_key(key: bytes) -> bytes:
    """Commands delete unversioned keys, which stay the same, and the entries of a dropped index."""
    return _shortened(key[:-_TIME]) + key[-_TIME:] if key[2:3] == keys.PROPERTY else key


def _record(entity: bytes, record: bytes) -> bytes:
    kind, version, created_at = _RECORD_HEAD.unpack_from(record)
    block = record[_RECORD_HEAD.size :]
    if version == entity and not created_at:
        return first_record(kind, entity, block)
    return next_record(kind, entity, version, created_at, block)


def _require_distinct_ids(previous: bytes, key: bytes) -> None:
    """Two digests with one id do not occur by chance, but a client could have searched for them."""
    if previous[: 3 + ID_BYTES] == key[: 3 + ID_BYTES] and previous[:-_TIME] != key[:-_TIME]:
        digests = " and ".join(one[3:-_TIME].hex() for one in (previous, key))
        raise StorageFailed(
            f"the entities {digests} share their first {ID_BYTES} bytes; delete one with the old "
            "version, and wait until its history has expired"
        )
