"""Store inspection for disaster recovery: the metadata that a plan needs, without graph data."""

from bisect import bisect_right
from collections.abc import Iterator
from hashlib import sha256
from typing import Final, Literal

import msgspec

from cluster_core.catalog.servers.identity import Identity
from cluster_core.catalog.servers.member_directory import KnownMembers
from cluster_core.catalog.servers.replica_records import NOBODY, read_replica_record
from cluster_core.common.ports import DATA, RAFT, Engine
from cluster_core.common.types import META_GROUP, GroupId, NodeName, ReplicaId, Timestamp
from cluster_core.errors import InvalidRequest
from cluster_core.graph.indexes.definitions import IndexDefinition, decode_definition
from cluster_core.jobs.disaster_recovery.databases import (
    catalog_in,
    first_tables,
    stored_groups,
)
from cluster_core.jobs.disaster_recovery.salvage import read_salvaged
from cluster_core.raft import UNKNOWN, Configuration, decode_configuration
from cluster_core.raft.membership import ConfigurationLog
from cluster_core.raft.messages import CONFIGURATION, Entry
from cluster_core.replication.command import decode_command
from cluster_core.replication.flush_loop import CEILING_KEY
from cluster_core.replication.log_store import LogStore
from cluster_core.replication.replica import CONFIGURATION_STATE, read_applied
from cluster_core.replication.snapshots.staging import Staging
from cluster_core.storage import keys
from cluster_core.topology.membership.bootstrap import InitialCluster
from cluster_core.topology.placement.table import GroupTable

__all__ = ["FORMAT", "GroupInspection", "ReplicaInspection", "StoreInspection", "inspect"]

FORMAT: Final = 9
"""The format version of inspection and plan files. Their digests cover every field, so any new
field needs a new version, even a trailing field of a nested struct.
"""

_READ_BYTES: Final = 1 << 20

_decode_table: Final = msgspec.msgpack.Decoder(GroupTable).decode


class ReplicaInspection(msgspec.Struct, frozen=True, kw_only=True):
    """The on-disk state of one replica."""

    id: ReplicaId
    term: int
    """The highest term that the replica has entered."""
    terms: tuple[tuple[int, int], ...]
    """The (first index, term) pairs of the log, starting with the entry just before it."""
    last: int
    """Index of the last entry."""
    applied: int
    written_at: Timestamp
    """The timestamp of the last command in the log."""
    configuration: Configuration
    """The latest configuration in the log, which is the one in effect."""
    differs: bool
    """True if a consistency check found that the replica had diverged."""
    salvaged: Literal["no", "prefix", "gaps"] = "no"
    """From a damaged store: an earlier state of the replica, or one with parts missing."""

    def term_at(self, index: int) -> int:
        """Return the term at ``index``, or the lowest known term for an index before the log."""
        place = bisect_right(self.terms, index, key=lambda begins: begins[0]) - 1
        return self.terms[max(place, 0)][1]

    def has(self, index: int, term: int) -> bool:
        """Return True if this committed entry is in the log or was compacted from it."""
        return index < self.terms[0][0] or (index <= self.last and self.term_at(index) == term)


class GroupInspection(msgspec.Struct, frozen=True, kw_only=True):
    """A store's view of one group. ``highest`` is the highest replica id that it has seen."""

    highest: ReplicaId
    replica: ReplicaInspection | None
    indexes: tuple[IndexDefinition, ...]
    """The group's property index definitions, including dropped ones."""


class StoreInspection(msgspec.Struct, frozen=True, kw_only=True):
    """The inspection of one store. ``ceiling`` exceeds every timestamp that its server issued."""

    format: int
    name: NodeName
    store_id: str
    initial_cluster: InitialCluster
    known: KnownMembers
    ceiling: Timestamp
    inspected_at: Timestamp
    """Taken from the machine's wall clock."""
    groups: dict[GroupId, GroupInspection]
    """Those in its catalog, and any other of which the store has something."""
    decided: list[tuple[bytes, bytes]]
    """The DATA pairs of the meta group, with its whole local log applied."""

    @property
    def latest(self) -> Timestamp:
        """The latest timestamp that this store has seen."""
        replicas = [one.replica for one in self.groups.values() if one.replica is not None]
        return max(self.ceiling, *(one.written_at for one in replicas), 0)

    @property
    def digest(self) -> bytes:
        """A digest that changes as soon as the server runs again."""
        as_it_is = msgspec.structs.replace(self, inspected_at=0)
        return sha256(msgspec.msgpack.encode(as_it_is)).digest()


async def inspect(engine: Engine, now: Timestamp) -> StoreInspection:
    """Inspect the store of a stopped server. ``now`` is the machine's wall clock.

    The only change is to finish a snapshot installation that a crash interrupted, since such a
    replica is neither old nor new. Raises InvalidRequest if the store belongs to no cluster.
    """
    name, identity = Identity.find(engine) or ("", None)
    if identity is None or identity.initial_cluster is None or identity.known is None:
        raise InvalidRequest("this server has never belonged to a cluster", errors=[])
    stored = list(stored_groups(engine))
    for group in stored:
        await _complete(engine, group)
    decided = _decided(engine)
    catalog = catalog_in(identity.initial_cluster, decided.items())
    tables = first_tables(identity.initial_cluster, catalog)
    next_ids = {META_GROUP: identity.known.members.next_number} | {
        int.from_bytes(key[3:], "big"): _decode_table(value).next_id
        for key, value in decided.items()
        if key[2:3] == keys.PLACEMENT
    }
    ceiling = engine.get(RAFT, CEILING_KEY)
    return StoreInspection(
        format=FORMAT,
        name=name,
        store_id=identity.store_id,
        initial_cluster=identity.initial_cluster,
        known=identity.known,
        ceiling=0 if ceiling is None else int.from_bytes(ceiling, "big"),
        inspected_at=now,
        groups={
            group: _group(engine, group, tables.get(group), next_ids.get(group, 1))
            for group in sorted({*tables, *stored})
        },
        decided=sorted(decided.items()),
    )


async def _complete(engine: Engine, group: GroupId) -> None:
    staging = Staging.load(engine, group, engine.write, engine.sync)
    if staging is not None and staging.manifest.replacing:
        log = LogStore(engine, group)
        await staging.replace(log, keeps_log=staging.manifest.keeps_log)


def _group(
    engine: Engine, group: GroupId, founded: GroupTable | None, next_id: ReplicaId
) -> GroupInspection:
    replica_record = read_replica_record(engine, group)
    began = UNKNOWN
    if founded is not None:
        next_id = max(next_id, founded.next_id)
        if replica_record.here in founded.members:
            began = Configuration.of(founded.voters, founded.learners)
    replica = (
        None
        if replica_record.here == NOBODY
        else _replica(engine, group, replica_record.here, began)
    )
    heard = (replica_record.here, replica_record.removed, next_id - 1)
    members = () if replica is None else replica.configuration.members
    prefix = keys.table_prefix(group, keys.INDEX)
    found = engine.scan(DATA, prefix, keys.after(prefix))
    return GroupInspection(
        highest=max(*heard, *members),
        replica=replica,
        indexes=tuple(decode_definition(value) for _, value in found),
    )


def _replica(
    engine: Engine, group: GroupId, id: ReplicaId, began: Configuration
) -> ReplicaInspection:
    log = LogStore(engine, group)
    applied, written_at = read_applied(engine, group)
    stored = engine.get(DATA, keys.state(group, CONFIGURATION_STATE))
    configurations = ConfigurationLog(began if stored is None else decode_configuration(stored))
    for entry in _unapplied(log, applied):
        if entry.kind == CONFIGURATION:
            configurations.append((entry,))
        elif not entry.kind and entry.data:
            written_at = max(written_at, decode_command(entry.data).timestamp)
    with_gaps = read_salvaged(engine)
    return ReplicaInspection(
        id=id,
        term=log.hard_state().term,
        terms=tuple(_terms(log)),
        last=log.last_index(),
        applied=applied,
        written_at=written_at,
        configuration=configurations.latest,
        differs=engine.get(RAFT, keys.distrusted(group)) is not None,
        salvaged="no" if with_gaps is None else "gaps" if group in with_gaps else "prefix",
    )


def _terms(log: LogStore) -> Iterator[tuple[int, int]]:
    """Yield the first index of each term. Terms never decrease, so bisection finds them."""
    index, last = log.first_index() - 1, log.last_index()
    while index <= last:
        term = log.term(index)
        yield index, term
        index = bisect_right(range(last + 1), term, lo=index, key=log.term)


def _unapplied(log: LogStore, applied: int) -> Iterator[Entry]:
    """Yield the entries after ``applied``. It is no longer known which were committed."""
    index, last = applied + 1, log.last_index()
    while index <= last:
        for entry in log.entries(index, last + 1, _READ_BYTES):
            yield entry
            index = entry.index + 1


def _decided(engine: Engine) -> dict[bytes, bytes]:
    """The state of the meta group, with all of its log applied."""
    prefix = keys.group_prefix(META_GROUP)
    state = dict(engine.scan(DATA, prefix, keys.after(prefix)))
    applied, _ = read_applied(engine, META_GROUP)
    for entry in _unapplied(LogStore(engine, META_GROUP), applied):
        if not entry.kind and entry.data:
            command = decode_command(entry.data)
            state.update(zip(command.puts[::2], command.puts[1::2], strict=True))
            for key in command.deletes:
                state.pop(key, None)
            for begin, end in command.cleared:
                state = {key: value for key, value in state.items() if not begin <= key < end}
    return state
