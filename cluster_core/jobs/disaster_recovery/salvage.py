"""Makes the readable part of a damaged store (``storage/salvage.py``) fit for a recovery.

A group without gaps has at most lost the end of its log, like a replica that was left behind. A
group with gaps is patched from its Raft log as far as that reaches back. Then everything that is
derived from its records is rebuilt, so that no label, edge or index refers to a lost record. Edges
between partitions are repaired after the recovery, by ``txn/edge_repair.py``.

The result is marked as salvaged: it may have forgotten votes, so it only ever serves as part of the
new cluster that a recovery founds.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import groupby
from typing import Final

import msgspec

from cluster_core.catalog.servers.identity import Identity
from cluster_core.catalog.servers.initial_placement import partition_table
from cluster_core.catalog.servers.replica_records import (
    NOBODY,
    LocalReplicaRecord,
    encode_replica_record,
    read_replica_record,
)
from cluster_core.common.partitions import Partitions
from cluster_core.common.ports import DATA, FAMILIES, RAFT, Engine
from cluster_core.common.types import (
    META_GROUP,
    Digest,
    EntityId,
    GroupId,
    ReplicaId,
)
from cluster_core.errors import InvalidRequest
from cluster_core.graph.indexes.definitions import (
    NO_INDEXES,
    decode_definition,
    entry_changes,
    entry_keys,
    is_constraint,
)
from cluster_core.graph.indexes.derived import edge_keys
from cluster_core.graph.model.records import edge_ends, record_kind, record_labels
from cluster_core.jobs.disaster_recovery.databases import (
    catalog_in,
    first_tables,
    stored_groups,
)
from cluster_core.raft.messages import Entry, HardState
from cluster_core.replication.command import Command, decode_command
from cluster_core.replication.locking.intents import StoredIntent, decode_stored_intent
from cluster_core.replication.log_store import INITIAL_TERM, LogStore
from cluster_core.replication.replica import applied_state, read_applied
from cluster_core.storage import keys
from cluster_core.storage.salvage import Gap
from cluster_core.topology.placement.table import GroupTable

__all__ = ["SALVAGED_KEY", "read_salvaged", "reconcile"]

SALVAGED_KEY: Final = keys.NODE_SCOPE + b"salvaged"
"""Key in the Raft family of a salvaged store: the groups that have gaps. A recovery deletes it."""

_READ_BYTES: Final = 1 << 20
_BATCH_KEYS: Final = 10_000

_Write = tuple[bytes, bytes | None]
"""A key of the data family and its value; None deletes it."""


def read_salvaged(engine: Engine) -> list[GroupId] | None:
    """The groups with gaps; None if the store was not salvaged."""
    value = engine.get(RAFT, SALVAGED_KEY)
    return None if value is None else msgspec.msgpack.decode(value, type=list[GroupId])


async def reconcile(engine: Engine, gaps: Sequence[Gap], identity: Mapping[bytes, bytes]) -> None:
    """Make a salvaged store consistent. ``identity`` is the copy of its identity records.

    Raises InvalidRequest if nothing tells which cluster the store belonged to.
    """
    batch = engine.batch()
    batch.put_all(RAFT, list(identity), list(identity.values()))
    engine.write(batch)
    name, found = Identity.find(engine) or ("", None)
    if found is None or found.initial_cluster is None:
        raise InvalidRequest(
            "nothing readable says which cluster this store belonged to: restore a backup",
            errors=[],
        )
    cluster = found.initial_cluster
    meta = partition_table(cluster)[META_GROUP]
    has_gaps = {META_GROUP: _reconcile_group(engine, META_GROUP, gaps, _id_in(meta, name), None)}
    catalog = catalog_in(cluster, _table(engine, META_GROUP, keys.STATE))
    tables = first_tables(cluster, catalog)
    for group in sorted({*tables, *stored_groups(engine)} - {META_GROUP}):
        owner, replica = catalog.owners.get(group), _id_in(tables.get(group), name)
        partitions = None if owner is None else owner.partitions
        has_gaps[group] = _reconcile_group(engine, group, gaps, replica, partitions)
    with_gaps = [group for group in has_gaps if has_gaps[group]]
    batch = engine.batch()
    for group in has_gaps:  # even without gaps, the Raft family may be behind the data
        batch.delete(RAFT, keys.journal_marker(group))
    batch.put(RAFT, SALVAGED_KEY, msgspec.msgpack.encode(with_gaps))
    engine.write(batch)
    await engine.sync()


def _id_in(founded: GroupTable | None, name: str) -> ReplicaId:
    return NOBODY if founded is None else founded.replica_at(name) or founded.next_id


def _reconcile_group(
    engine: Engine,
    group: GroupId,
    gaps: Sequence[Gap],
    replica: ReplicaId,
    partitions: Partitions | None,
) -> bool:
    """Return True if the group has gaps. ``partitions`` are those of its database, if any."""
    prefix = keys.group_prefix(group)
    own = [gap for gap in gaps if gap.begin < keys.after(prefix) and prefix < gap.end]
    _restore_local_replicas(engine, group, own, replica)
    if not own and _log_covers_state(engine, group):
        return False
    _rebuild(engine, group, own)
    if partitions is not None:
        _write(engine, _obsolete_entries(engine, group, partitions))
        _write(engine, _derived_entries(engine, group, partitions))
    return True


def _restore_local_replicas(
    engine: Engine, group: GroupId, gaps: Sequence[Gap], replica: int
) -> None:
    """Recreate a lost replica record. Any id will do, since a recovery assigns new ones."""
    if not gaps or read_replica_record(engine, group).here != NOBODY:
        return
    prefix, batch = keys.group_prefix(group), engine.batch()
    if engine.get(RAFT, keys.replica_record(group)) is None:
        batch.put(RAFT, *encode_replica_record(group, LocalReplicaRecord(replica)))
    else:  # the replica was removed, and only its deletion is lost
        for family in FAMILIES:
            batch.delete_range(family, prefix, keys.after(prefix))
    engine.write(batch)


def _log_covers_state(engine: Engine, group: GroupId) -> bool:
    """Column families are flushed independently, so the loss of a log can set them apart."""
    log, (applied, _) = LogStore(engine, group), read_applied(engine, group)
    return log.first_index() - 1 <= applied <= log.last_index()


def _rebuild(engine: Engine, group: GroupId, gaps: Sequence[Gap]) -> None:
    """Fill the gaps from the log, and start the log afresh."""
    log, (applied, written_at) = LogStore(engine, group), read_applied(engine, group)
    entries = _last_run(log, applied or log.last_index())
    commands = [decode_command(entry.data) for entry in entries if entry.data and not entry.kind]
    in_data = [gap for gap in gaps if gap.family == DATA]
    _write(
        engine,
        (
            (key, value)
            for key, value in _mutations(group, commands)
            if any(gap.begin <= key < gap.end for gap in in_data)
        ),
    )
    applied = applied or log.last_index()
    written_at = max([written_at, *(command.timestamp for command in commands)])
    term = max(INITIAL_TERM, log.hard_state().term, *(entry.term for entry in entries))
    batch = engine.batch()
    batch.delete_range(RAFT, keys.staged(group), keys.after(keys.staged(group)))
    if applied:
        log.replace(batch, applied, term)
        log.save_hard_state(batch, HardState(term))
        batch.put(DATA, *applied_state(group, applied, written_at))
    engine.write(batch)


def _last_run(log: LogStore, up_to: int) -> list[Entry]:
    """The last run of consecutive readable entries that are at or below ``up_to``."""
    run: list[Entry] = []
    while entries := log.entries(run[-1].index + 1 if run else 0, up_to + 1, _READ_BYTES):
        for entry in entries:
            if run and entry.index != run[-1].index + 1:
                run = []
            run.append(entry)
    return run if run and run[-1].index == up_to else []


def _mutations(group: GroupId, commands: Iterable[Command]) -> Iterator[_Write]:
    """The writes of ``commands``, in order, as far as the log has all that they refer to."""
    intents: dict[bytes, StoredIntent] = {}
    written: set[bytes] = set()
    for command in commands:
        puts = dict(zip(command.puts[::2], command.puts[1::2], strict=True))
        for transaction, commit in command.carried_out:
            if (intent := intents.get(transaction)) is not None:
                pairs = dict(zip(*intent.committed(group, commit), strict=True))
                written.update(pairs)
                yield from pairs.items()
        for transaction in command.prepared:
            intents[transaction] = decode_stored_intent(puts[keys.intent(group, transaction)])
        written.update(puts)
        yield from puts.items()
        yield from ((key, None) for key in command.deletes)
        for begin, end in command.cleared:
            yield from ((key, None) for key in written if begin <= key < end)


def _table(engine: Engine, group: GroupId, table: bytes) -> Iterator[tuple[bytes, bytes]]:
    prefix = keys.table_prefix(group, table)
    return engine.scan(DATA, prefix, keys.after(prefix))


def _obsolete_entries(engine: Engine, group: GroupId, partitions: Partitions) -> Iterator[_Write]:
    """Delete what is derived from this partition's records. The index builder builds a property
    index again where its definition is missing; a recovery rebuilds unique indexes anyway."""
    for table in (keys.LABEL, keys.OUT, keys.PROPERTY):
        yield from ((key, None) for key, _ in _table(engine, group, table))
    for key, _ in _table(engine, group, keys.IN):
        _, source, _ = keys.split_adjacency(keys.split_version(key)[0])
        if partitions.group_of(source) == group:
            yield key, None
    for key, value in _table(engine, group, keys.INDEX):
        if not is_constraint(decode_definition(value)):
            yield key, None


def _derived_entries(engine: Engine, group: GroupId, partitions: Partitions) -> Iterator[_Write]:
    """Label and adjacency entries of every version. An edge with a lost end here is deleted."""

    def is_lost(vertex: Digest) -> bool:
        key = keys.entity(group, vertex)
        is_here = partitions.group_of(vertex) == group
        return is_here and engine.first(DATA, key, key + keys.ALL_VERSIONS) is None

    by_entity = groupby(_table(engine, group, keys.ENTITY), lambda pair: keys.entity_id(pair[0]))
    for entity, newest_first in by_entity:
        versions = list(newest_first)[::-1]
        if any(is_lost(end) for _, record in versions for end in edge_ends(record)):
            yield from ((key, None) for key, _ in versions)
            continue
        before: list[bytes] = []
        for key, record in versions:
            after = _entries_of(group, entity, record, partitions)
            written_at = keys.split_version(key)[1]
            for user_key, value in entry_changes(before, after):
                yield keys.versioned(user_key, written_at), value
            before = after


def _entries_of(
    group: GroupId, entity: EntityId, record: bytes, partitions: Partitions
) -> list[bytes]:
    if not record:
        return []
    labels = record_labels(record)
    entries = entry_keys(group, record_kind(record), entity, labels, {}, NO_INDEXES)
    if ends := edge_ends(record):
        halves = edge_keys(entity, labels[0], ends[0], ends[1], partitions)
        entries += [key for key in halves if key.startswith(keys.group_prefix(group))]
    return entries


def _write(engine: Engine, writes: Iterable[_Write]) -> None:
    batch = engine.batch()
    for key, value in writes:
        if value is None:
            batch.delete(DATA, key)
        else:
            batch.put(DATA, key, value)
        if len(batch) >= _BATCH_KEYS:
            engine.write(batch)
            batch = engine.batch()
    engine.write(batch)
