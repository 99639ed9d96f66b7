"""Replica placement catalog: the partition table that the meta group replicates.

The desired placement of a partition changes through the meta group's log, so its leader assigns
each replica id only once. Every server has a replica of that group, so the table is local but may
be stale: call :meth:`Placements.bring_up_to_date` before acting on it.
``jobs/rebalance/local_replicas.py`` and ``jobs/rebalance/replica_mover.py`` carry out the changes.

The groups of a database enter and leave the table with its row (``database_table.py``), so both are
loaded together. A group without a stored table still has the one that it was founded with.
"""

import asyncio
from collections import defaultdict
from collections.abc import Callable, Collection, Mapping, Sequence
from itertools import chain
from typing import Final, Literal

import msgspec

from cluster_core.catalog.database_table import (
    COUNTERS_KEY,
    Counters,
    DatabaseId,
    DatabaseInfo,
    DatabaseRow,
    DatabaseTable,
    decode_counters,
    decode_row,
)
from cluster_core.catalog.meta_group import MetaGroup
from cluster_core.catalog.servers.members import Members
from cluster_core.common.types import META_GROUP, GroupId, NodeId, ReplicaId, group_of, name_of
from cluster_core.errors import (
    AlreadyExists,
    InvalidRequest,
    KotobaError,
    NoLeader,
    NotFound,
    OutcomeUnknown,
)
from cluster_core.raft import Configuration, decode_configuration, encode_configuration
from cluster_core.replication.evaluation import Draft, Evaluation
from cluster_core.replication.messaging.methods import EMPTY, Codec, Method
from cluster_core.replication.replica import Replica
from cluster_core.replication.router import Router, confirm
from cluster_core.storage import keys
from cluster_core.topology.membership.bootstrap import InitialCluster
from cluster_core.topology.membership.members import Member, MemberList
from cluster_core.topology.placement.layout import Wanted
from cluster_core.topology.placement.table import (
    GroupTable,
    observed,
    smallest_quorum,
    with_learners,
    with_replicas,
    with_voters,
)

__all__ = ["Placements"]


class _Change(msgspec.Struct, array_like=True, frozen=True):
    """A request to ``place`` voters on ``nodes``, to ``move`` a replica from the first to the
    second, or to ``prefer`` the first as leader.
    """

    kind: Literal["place", "move", "prefer"]
    group: GroupId
    nodes: list[NodeId]

    def __post_init__(self) -> None:
        if len(self.nodes) != {"move": 2, "prefer": 1}.get(self.kind, len(self.nodes)):
            raise ValueError(f"{len(self.nodes)} is the wrong number of servers for {self.kind}")


class _Observation(msgspec.Struct, array_like=True, frozen=True):
    """The Raft configuration that a group's leader observed under this version of the table."""

    group: GroupId
    version: int
    configuration: bytes
    highest: ReplicaId


_encode: Final = msgspec.msgpack.Encoder().encode
_decode_table: Final = msgspec.msgpack.Decoder(GroupTable).decode

_CHANGE: Final = Method("placement.change", _Change, GroupTable)
_OBSERVE: Final = Method("placement.sight", _Observation, EMPTY)
_READ_INDEX: Final = Method("placement.index", EMPTY, Codec.unsigned(8))


class Placements:
    """Keeps the local partition table, ``tables``, current, and commits changes to it.

    ``on_change(group, before, after)`` is called for each change of a group that is applied here.
    """

    def __init__(
        self,
        meta: MetaGroup,
        router: Router,
        initial_cluster: InitialCluster,
        members: Members,
        on_change: Callable[[GroupId, GroupTable, GroupTable], None],
    ) -> None:
        self.tables = router.tables
        self.founded = dict(router.tables)
        """The first table of each group."""
        self.databases = DatabaseTable(router.partitions)
        self.on_dropped: Final[list[Callable[[DatabaseInfo], None]]] = []
        """Called when the groups of a database have left ``tables``."""
        self.changed: set[GroupId] = set(router.tables)
        """The groups whose table has come, changed or gone. ``LocalReplicas`` consumes them."""
        self.unsettled: set[GroupId] = set()
        """The partitions with a move under way."""
        self.version = 0
        """Grows whenever the table of a partition comes, changes or goes."""
        self._settled = dict(router.tables)
        """The last table of each group that this server saw settled."""
        self._meta = meta
        self._host = router.host
        self._replication_factor = initial_cluster.replication_factor
        self._members = members
        self._on_change = on_change
        self._smallest_quorum: tuple[object, int] = (None, 1)
        self._foreign: tuple[int, dict[NodeId, frozenset[GroupId]]] = (-1, {})
        """The cached results of :meth:`foreign_groups`, with their version.

        The empty name stands for any server that holds no database.
        """
        self._seen = -1
        """The meta group's applied index that ``tables`` reflects."""
        self._source: Replica | None = None
        """The meta replica that ``tables`` was loaded from. A snapshot replaces that object."""
        meta.serve(_CHANGE, self._serve_change)
        meta.serve(_OBSERVE, self._serve_observation)
        meta.serve(_READ_INDEX, self._serve_index)

    # Local state.

    @property
    def is_known(self) -> bool:
        """True once ``tables`` has been loaded from the meta replica. After a start it holds only
        the initial placement until then, and that replica may be in the middle of a rebuild.
        """
        return self._seen >= 0

    def voters_at_least(self, group: GroupId) -> int:
        """A lower bound on the voters in the partition's Raft configuration. It holds during a move
        because no move takes their number below the smaller of what it was and what is wanted."""
        return min(len(self._settled[group].voters), len(self.tables[group].voters))

    def smallest_quorum(self) -> int:
        """A lower bound on the quorum size of any group. Every tick asks, so it is cached."""
        inputs = self.version, self.tables[META_GROUP]
        if inputs != self._smallest_quorum[0]:
            self._smallest_quorum = inputs, smallest_quorum(self.tables, self.founded)
        return self._smallest_quorum[1]

    def foreign_groups(self, node: NodeId) -> frozenset[GroupId]:
        """The groups of the databases, except ``neo4j``, of which ``node`` has no replica."""
        if self._foreign[0] != self.version:
            self._foreign = self.version, self._all_foreign_groups()
        foreign = self._foreign[1]
        return foreign.get(node, foreign[""])

    def _all_foreign_groups(self) -> dict[NodeId, frozenset[GroupId]]:
        held: defaultdict[NodeId, list[GroupId]] = defaultdict(list, {"": []})
        for row in filter(_is_live, self.databases.rows.values()):
            groups = row.info.partitions.groups
            for node in {node for group in groups for node in self.tables[group].members.values()}:
                held[node] += groups
        every = frozenset(chain.from_iterable(held.values()))
        return {node: every.difference(groups) for node, groups in held.items()}

    def refresh(self) -> None:
        """Load what has changed in the local meta replica. A rebuilt one first has to catch up."""
        meta = self._meta.replica
        if meta is None or meta.applied < self._seen + (meta is self._source):
            return
        self._members.refresh()
        if meta is not self._source:
            rows = {_number(key): value for key, value in meta.scan_prefix(keys.DATABASE_ROWS)}
            tables = {int.from_bytes(key): value for key, value in meta.table(keys.PLACEMENT)}
            self._load(meta, {**dict.fromkeys(self.databases.rows), **rows}, tables)
        elif changed := sorted(meta.changed_placements):
            rows_changed = [key for key in changed if key.startswith(keys.DATABASE_ROWS)]
            tables_changed = [key for key in changed if not key.startswith(keys.DATABASE_ROWS)]
            self._load(
                meta,
                {_number(key): meta.get(key) for key in rows_changed},
                {int.from_bytes(key[-keys.GROUP_BYTES :]): meta.get(key) for key in tables_changed},
            )
        self._seen = meta.applied

    def _load(
        self,
        meta: Replica,
        rows: Mapping[DatabaseId, bytes | None],
        tables: Mapping[GroupId, bytes | None],
    ) -> None:
        """Take in stored values. Listeners are called last, since they may look up a database."""
        self.databases.counters = decode_counters(meta.get(COUNTERS_KEY))
        dropped = self._load_rows(rows)
        moves = []
        for group, value in tables.items():
            before = self.tables.get(group)
            if before and value and (after := _decode_table(value)) != before:
                moves.append((group, before, after))
                self._set(group, after)
        meta.changed_placements.clear()
        self._source, self._seen = meta, meta.applied
        for info in dropped:
            for listener in self.on_dropped:
                listener(info)
        for move in moves:
            self._on_change(*move)

    def _load_rows(self, values: Mapping[DatabaseId, bytes | None]) -> list[DatabaseInfo]:
        """Replace rows, and add and remove their groups. Returns the databases that have gone."""
        known = self.databases.rows
        were_live = {key: known[key].info for key in values if _is_live(known.get(key))}
        rows = [decode_row(value) for value in values.values() if value is not None]
        for database in values:
            self.databases.discard(database)
        for row in rows:
            self.databases.add(row)
        dropped = [info for key, info in were_live.items() if not _is_live(known.get(key))]
        for info in dropped:
            self._remove(info.partitions.groups)
        for row in rows:
            if not row.info.is_live:
                self.changed.update(row.info.partitions.groups)  # the store may have replicas
            elif row.info.id not in were_live:
                for group, table in row.first_tables():
                    self.founded[group] = table
                    self._set(group, table)
        return dropped

    def _set(self, group: GroupId, table: GroupTable) -> None:
        self.tables[group] = table
        self.changed.add(group)
        self.version += 1
        if table.settled:
            self._settled[group] = table
            self.unsettled.discard(group)
        else:
            self.unsettled.add(group)
        replica = self._host.find(group)
        if replica is not None:
            replica.members = table.members
            self._host.wake([group])  # so that watches see its new table

    def _remove(self, groups: Collection[GroupId]) -> None:
        for group in groups:
            del self.tables[group], self.founded[group], self._settled[group]
        self.unsettled.difference_update(groups)
        self.changed.update(groups)
        self.version += 1

    async def bring_up_to_date(self, deadline: float) -> None:
        """Wait until the local table is at least as recent as this call, or raise a KotobaError."""
        index = await self._meta.ask(_READ_INDEX, None, deadline)
        try:
            async with asyncio.timeout_at(deadline):
                await self.reach(index)
        except TimeoutError:
            raise OutcomeUnknown("the partition table did not arrive in time") from None

    async def reach(self, index: int) -> None:
        """Wait until the local table reflects the committed ``index`` of the meta group."""
        meta = self._meta.replica
        if meta is None:
            raise NoLeader("the partition table is not available on this server yet; try again")
        await meta.reached(index)
        self.refresh()

    # Requests from any server. Each returns once committed; the replicas move afterwards.

    async def place(self, partition: int, nodes: Sequence[NodeId], deadline: float) -> GroupTable:
        """Place the voters of ``partition`` on ``nodes``, in this order of leader preference.

        Raises NotFound for an unknown partition or server, and InvalidRequest for too few voters.
        """
        return await self._change(_Change("place", group_of(partition), list(nodes)), deadline)

    async def move(
        self, partition: int, source: NodeId, target: NodeId, deadline: float
    ) -> GroupTable:
        """Move the replica of ``partition`` from ``source`` to ``target``.

        Raises NotFound if ``source`` has no replica, and AlreadyExists if ``target`` has one.
        """
        change = _Change("move", group_of(partition), [source, target])
        return await self._change(change, deadline)

    async def prefer(self, partition: int, node: NodeId, deadline: float) -> GroupTable:
        """Make ``node`` the preferred leader. Raises InvalidRequest unless it is a voter."""
        return await self._change(_Change("prefer", group_of(partition), [node]), deadline)

    async def report(
        self,
        group: GroupId,
        version: int,
        configuration: Configuration,
        highest: ReplicaId,
        deadline: float,
    ) -> None:
        """Report what the confirmed leader of ``group`` observed under table ``version``."""
        observation = _Observation(group, version, encode_configuration(configuration), highest)
        await self._meta.ask(_OBSERVE, observation, deadline)

    async def _change(self, change: _Change, deadline: float) -> GroupTable:
        if change.group not in self.tables or change.group == META_GROUP:
            raise NotFound(f"there is no partition {change.group - 1}")
        return await self._meta.ask(_CHANGE, change, deadline)

    # At the meta leader.

    async def leading(self) -> tuple[Replica, Evaluation]:
        """As :meth:`MetaGroup.leading`, in a turn in which ``databases`` has every proposed row."""
        while True:
            replica, evaluation = self._meta.leading()
            self.refresh()
            if self._has_all_rows(evaluation):
                return replica, evaluation
            if replica.applied == replica.raft.last_index:
                raise NoLeader("the catalog of this server is not loaded yet; try again")
            await replica.reached_while_leading(replica.raft.last_index)

    def _has_all_rows(self, evaluation: Evaluation) -> bool:
        return decode_counters(evaluation.plain(COUNTERS_KEY)) == self.databases.counters

    def draft_rows(
        self,
        replica: Replica,
        rows: Mapping[DatabaseId, DatabaseRow | None],
        counters: Counters | None = None,
    ) -> Draft:
        """Begin a command that writes or deletes rows, in the turn of :meth:`leading`.

        The groups of a database that is being dropped leave the partition table.
        """
        counters = counters or self.databases.counters
        counters = msgspec.structs.replace(counters, version=counters.version + 1)
        draft = self._meta.draft(replica)
        draft.put(COUNTERS_KEY, _encode(counters))
        for database, row in rows.items():
            if row is None:
                draft.delete(keys.database_row(database))
                continue
            draft.put(keys.database_row(database), _encode(row))
            for group in row.info.partitions.groups if row.info.state == "dropping" else ():
                draft.delete(keys.placement(META_GROUP, group))
        return draft

    async def _serve_index(self, peer: NodeId, request: None) -> int:
        replica, _ = self._meta.leading()
        return await replica.read_barrier()

    async def _serve_change(self, peer: NodeId, change: _Change) -> GroupTable:
        replica, evaluation = self._meta.leading()
        before, members = self.newest(evaluation, change.group), self._members.newest(evaluation)
        try:
            after = self._changed(before, change, members)
        except KotobaError:
            await confirm(replica)
            raise
        return await self._put(replica, change.group, before, after)

    async def want(self, layout: Sequence[Wanted]) -> None:
        """Commit a new layout in one log entry, at the meta leader. Raises NoLeader."""
        replica, evaluation = self._meta.leading()
        draft = self._meta.draft(replica)
        for wanted in layout:
            if not self._exists(evaluation, wanted.group):
                continue
            before = self.newest(evaluation, wanted.group)
            if before == self.tables[wanted.group]:  # else it was planned for another table
                after = with_replicas(before, wanted.voters, wanted.learners)
                draft.put(keys.placement(META_GROUP, wanted.group), _encode(after))
        await self._meta.propose(replica, draft)

    async def _serve_observation(self, peer: NodeId, observation: _Observation) -> None:
        replica, evaluation = self._meta.leading()
        before = self.newest(evaluation, observation.group)
        is_of_predecessor = observation.highest < min(self.founded[observation.group].members)
        if before.version == observation.version and not is_of_predecessor:
            configuration = decode_configuration(observation.configuration)
            after = observed(before, configuration, observation.highest)
            await self._put(replica, observation.group, before, after)

    def newest(self, evaluation: Evaluation, group: GroupId) -> GroupTable:
        """Return the table of ``group``, including changes in flight. Raises NotFound."""
        if not self._exists(evaluation, group):
            raise NotFound(f"there is no partition {group - 1}")
        value = evaluation.plain(keys.placement(META_GROUP, group))
        return self.founded[group] if value is None else _decode_table(value)

    def _exists(self, evaluation: Evaluation, group: GroupId) -> bool:
        """False from the proposal of a drop on: a later table would outlive its database."""
        if group not in self.founded:
            return False
        owner = self.databases.owners.get(group)
        if owner is None or owner is self.databases.default:
            return True
        if self._has_all_rows(evaluation):
            return True
        value = evaluation.plain(keys.database_row(owner.id))
        return value is not None and decode_row(value).info.is_live

    async def _put(
        self, replica: Replica, group: GroupId, before: GroupTable, after: GroupTable
    ) -> GroupTable:
        """Propose ``after``. Call it in the event-loop turn that read ``before``."""
        if after == before:
            await confirm(replica)
            return after
        draft = self._meta.draft(replica)
        draft.put(keys.placement(META_GROUP, group), _encode(after))
        await self._meta.propose(replica, draft)
        return after

    def _changed(self, table: GroupTable, change: _Change, members: MemberList) -> GroupTable:
        """Apply ``change``. ``members`` must be the newest list, because a leaving server could
        otherwise be removed before it gets its new replica.
        """
        match change.kind:
            case "place":
                return self._placed(table, change.nodes, members)
            case "move":
                source, target = change.nodes
                return _moved(table, source, target, members)
            case "prefer":
                return _preferring(table, change.nodes[0])

    def _placed(self, table: GroupTable, nodes: list[NodeId], members: MemberList) -> GroupTable:
        fewest = min(self._replication_factor, len(table.voters))
        if len(set(nodes)) != len(nodes):
            raise _invalid("replicas", "must not name a server twice")
        if len(nodes) < fewest:
            raise _invalid("replicas", f"must be at least {fewest}")
        for node in nodes:
            _require_may_vote(members, node)
        return with_voters(table, nodes)


def _number(key: bytes) -> DatabaseId:
    return int.from_bytes(key[len(keys.DATABASE_ROWS) :])


def _is_live(row: DatabaseRow | None) -> bool:
    return row is not None and row.info.is_live


def _moved(table: GroupTable, source: NodeId, target: NodeId, members: MemberList) -> GroupTable:
    replica = table.replica_at(source)
    if replica is None:
        raise NotFound(f"{name_of(source)} has no replica of this partition")
    if table.replica_at(target) is not None:
        raise AlreadyExists(f"{name_of(target)} has a replica of this partition")
    if replica in table.voters:
        _require_may_vote(members, target)
        return with_voters(
            table, [target if node == source else node for node in table.voter_nodes]
        )
    _require_place(members, target)
    learners = [table.members[one] for one in table.learners if one != replica]
    return with_learners(table, [*learners, target])


def _require_may_vote(members: MemberList, node: NodeId) -> None:
    if _require_place(members, node).role == "witness":
        raise _invalid("node_id", f"{name_of(node)} is a witness and cannot vote")


def _require_place(members: MemberList, node: NodeId) -> Member:
    member = members.find(node)
    if member is None or member.state != "active":
        raise NotFound(f"there is no active server {name_of(node)}")
    return member


def _preferring(table: GroupTable, node: NodeId) -> GroupTable:
    nodes = table.voter_nodes
    if node not in nodes:
        raise _invalid("node_id", f"{node} has no vote in this partition")
    return with_voters(table, [node, *(other for other in nodes if other != node)])


def _invalid(where: str, why: str) -> InvalidRequest:
    return InvalidRequest(f"{where} {why}", errors=[{"where": where, "why": why}])
