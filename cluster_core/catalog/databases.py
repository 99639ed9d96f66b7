"""Database catalog: looks up, creates and drops databases.

**Creation** is one entry in the meta group's log. It assigns an id, consecutive group numbers, and
the first members of each group by member id. A server founds its replicas when it applies that
entry (``jobs/rebalance/local_replicas.py``). A wiped store returns under another member id, so it
is no founder.

**A drop** begins with one entry that removes the groups from the partition table.
``database_drops.py`` completes it.

Group numbers are assigned in a cycle, so one is reused as late as possible. Replica ids and
database ids only grow. Raft messages and snapshots name the former and requests the latter, so
nothing that was meant for a dropped database reaches its successor.

Both commands are repeated after a lost response. A creation is recognized by its sender and
timestamp. A drop names the id, so it cannot hit a successor of the same name.
"""

import asyncio
import builtins
from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from typing import Annotated, Final

import msgspec
from msgspec.structs import replace

from cluster_core.catalog.access.credential_table import CredentialTable
from cluster_core.catalog.credentials import Alias
from cluster_core.catalog.database_drops import DatabaseDrops
from cluster_core.catalog.database_table import (
    DEFAULT_NAME,
    SYSTEM_NAME,
    Counters,
    DatabaseId,
    DatabaseInfo,
    DatabaseRow,
    DatabaseTable,
    Founders,
    LiveState,
    folded,
    valid_name,
)
from cluster_core.catalog.meta_group import MetaGroup
from cluster_core.catalog.servers.placements import Placements
from cluster_core.common.hlc import HybridClock
from cluster_core.common.partitions import Partitions
from cluster_core.common.scheduling.deadlines import within
from cluster_core.common.types import FIRST_PARTITION_GROUP, GroupId, NodeId, Timestamp
from cluster_core.errors import (
    AlreadyExists,
    InvalidRequest,
    KotobaError,
    NotFound,
    OutcomeUnknown,
    RetryError,
    Unavailable,
)
from cluster_core.raft import Role
from cluster_core.replication.evaluation import Draft, Evaluation
from cluster_core.replication.messaging.methods import EMPTY, Method
from cluster_core.replication.mode import Mode
from cluster_core.replication.replica import Replica
from cluster_core.replication.router import RETRY_DELAY_S, Router, confirm
from cluster_core.topology.placement.layout import Wanted

__all__ = [
    "ALL_PARTITIONS_MAX",
    "DATABASES_MAX",
    "DEFAULT_NAME",
    "PARTITIONS_MAX",
    "SYSTEM_NAME",
    "DatabaseExists",
    "DatabaseInfo",
    "DatabaseNotFound",
    "Databases",
    "PartitionCount",
    "not_found",
    "require_creatable",
    "require_droppable",
    "require_no_alias",
    "require_writable",
]


DATABASES_MAX: Final = 1_000
"""The most databases, counting ``neo4j`` and those that are being dropped."""

PARTITIONS_MAX: Final = 1_024
"""The most partitions of one database."""

ALL_PARTITIONS_MAX: Final = 4_096
"""The most partitions of all databases. Each is a Raft group, which costs memory even when idle."""

GROUP_MAX: Final = 0xFFFE
"""The highest group number. The next is ``keys.NODE_SCOPE``."""

FOUND_TIMEOUT_S: Final = 0.3
"""The time that a creation waits for a slow server. That server catches up when it is asked."""


LISTING_WAIT_S: Final = 1.0

PartitionCount = Annotated[int, msgspec.Meta(ge=1, le=PARTITIONS_MAX)]


class DatabaseNotFound(NotFound):
    """Bolt has a status code for this, as for :class:`DatabaseExists`."""

    database = ""
    """The name, unless the message already has Neo4j's words."""


class DatabaseExists(AlreadyExists):
    pass


class _Create(msgspec.Struct, array_like=True, frozen=True):
    """``requested_at`` and the sender identify the request, so that it may be repeated."""

    name: str
    partition_count: PartitionCount
    state: LiveState
    requested_at: Timestamp


class _Created(msgspec.Struct, array_like=True, frozen=True):
    info: DatabaseInfo
    index: int
    """A meta replica that has applied this index knows the database."""


class _SetState(msgspec.Struct, array_like=True, frozen=True):
    id: DatabaseId
    state: LiveState


class _Drop(msgspec.Struct, array_like=True, frozen=True):
    """Names the id, so that a repeated request cannot drop a successor of the same name."""

    id: DatabaseId
    in_any_mode: bool
    drops_aliases: bool = False


_CREATE: Final = Method("databases.create", _Create, _Created)
_FOUND: Final = Method("databases.found", _Created, list[GroupId], cancellable=True)
_SET_STATE: Final = Method("databases.state", _SetState, EMPTY)
_DROP: Final = Method("databases.drop", _Drop, list[NodeId])


class Databases:
    """The databases of the cluster. Lookups read the local meta replica, which may be stale.

    ``place(groups)`` chooses the first members of new groups. ``follow()`` creates and removes the
    local replicas at once.
    """

    def __init__(
        self,
        meta: MetaGroup,
        router: Router,
        placements: Placements,
        drops: DatabaseDrops,
        credentials: CredentialTable,
        clock: HybridClock,
        *,
        place: Callable[[Sequence[GroupId]], Sequence[Wanted]],
        follow: Callable[[], None],
    ) -> None:
        self._meta = meta
        self._router = router
        self._placements = placements
        self._table = placements.databases
        self._drops = drops
        self._credentials = credentials
        self._clock = clock
        self._place = place
        self._follow = follow
        self.default: Final = self._table.default
        self.creation_guards: Final[builtins.list[Callable[[str, Evaluation], None]]] = []
        """Called at the meta leader, in the turn that proposes a creation. Each may refuse it."""
        drops.add_row = self.add_row
        meta.serve(_CREATE, self._serve_create)
        meta.serve(_SET_STATE, self._serve_set_state)
        meta.serve(_DROP, self._serve_drop)
        router.rpc.serve(_FOUND, self._serve_found)

    # Lookups. They return only live databases.

    def find(self, name: str) -> DatabaseInfo | None:
        """Return the database of this name, in any case. See also :meth:`resolve`."""
        if name == DEFAULT_NAME:
            return self.default
        self._placements.refresh()
        return _if_live(self._table.named.get(folded(name)))

    def _is_alias(self, name: str) -> bool:
        return folded(name) in self._credentials.principals(may_be_old=True).aliases

    def by_id(self, database: DatabaseId) -> DatabaseInfo | None:
        if database == self.default.id:
            return self.default
        self._placements.refresh()
        row = self._table.rows.get(database)
        return None if row is None else _if_live(row.info)

    def of_group(self, group: GroupId) -> DatabaseInfo | None:
        """Return the database of a group in ``router.tables``. It leaves those unchanged."""
        return _if_live(self._table.owners.get(group))

    def list(self, *, with_dropping: bool = False) -> builtins.list[DatabaseInfo]:
        """Return the databases in the order of their creation, so ``neo4j`` first."""
        self._placements.refresh()
        found = (info for info in self._table.named.values() if with_dropping or info.is_live)
        return sorted(found, key=lambda info: info.id)

    @property
    def taken(self) -> Mapping[str, DatabaseInfo]:
        """The databases by name, with those that are being dropped."""
        self._placements.refresh()
        return self._table.named

    @property
    def version(self) -> int:
        """It grows with every change of a row."""
        self._placements.refresh()
        return self._table.counters.version

    @property
    def next_id(self) -> DatabaseId:
        return self._table.counters.next_id

    def was_dropped(self, database: DatabaseId) -> bool:
        """True if the id is known to be dead, as opposed to live or too new for this server."""
        return self.by_id(database) is None and database < self._table.counters.next_id

    async def catch_up(self, deadline: float) -> None:
        """Wait until lookups reflect every command that has returned. Raises a KotobaError."""
        await self._placements.bring_up_to_date(deadline)

    async def catch_up_for_lookup(self, deadline: float) -> None:
        """Like :meth:`catch_up`, for a request that has changed nothing. Raises a RetryError."""
        try:
            await self.catch_up(deadline)
        except OutcomeUnknown as error:
            raise Unavailable(f"cannot look up the database: {error.detail}") from None

    async def recent(self, deadline: float) -> builtins.list[DatabaseInfo]:
        """List all, also those being dropped. During an outage, those that this server knows."""
        with suppress(RetryError, OutcomeUnknown):
            await self.catch_up(min(deadline, within(LISTING_WAIT_S)))
        return self.list(with_dropping=True)

    async def resolve(self, name: str, deadline: float) -> DatabaseInfo:
        """Like :meth:`find`, but catches up before it raises NotFound."""
        info = self.find(name)
        if info is None:
            was_alias = self._is_alias(name)
            await self.catch_up_for_lookup(deadline)
            if self._is_alias(name) and not was_alias:
                raise Unavailable(f"this server has just learned of the alias `{name}`; try again")
            info = self.find(name)
        if info is None:
            raise not_found(name)
        return info

    # Commands, from any server.

    async def create(
        self, name: str, partition_count: int, deadline: float, *, state: LiveState = "online"
    ) -> DatabaseInfo:
        """Create a database, and return once each of its partitions has a leader.

        Raises InvalidRequest for a bad name or at a limit, AlreadyExists, a RetryError if nothing
        was created, or OutcomeUnknown.
        """
        name = valid_name(name)
        if not 1 <= partition_count <= PARTITIONS_MAX:
            raise _invalid("partitions", f"a database has 1 to {PARTITIONS_MAX:,} partitions")
        if name == DEFAULT_NAME:
            raise _exists(self.default)
        request = _Create(name, partition_count, state, self._clock.now())
        created = await self._repeat(lambda: self._meta.ask(_CREATE, request, deadline), deadline)
        await self._await_leaders(created, deadline)
        return created.info

    async def set_state(self, database: DatabaseId, state: LiveState, deadline: float) -> None:
        """Change the state of a live database other than ``neo4j``. Raises NotFound."""
        request = _SetState(database, state)
        await self._repeat(lambda: self._meta.ask(_SET_STATE, request, deadline), deadline)
        await self.catch_up(deadline)

    async def drop(
        self, name: str, deadline: float, *, in_any_mode: bool = False, drops_aliases: bool = False
    ) -> DatabaseInfo:
        """Drop a database. On return it can commit nothing more, and its name is free.

        Raises InvalidRequest for ``neo4j`` and ``system``, NotFound, a RetryError if nothing was
        dropped, or OutcomeUnknown. A drop that has begun is completed even then. A standby drops
        only with ``in_any_mode``. An alias prevents the drop, unless ``drops_aliases``.
        """
        require_droppable(name)
        await self.catch_up_for_lookup(deadline)
        info = self._table.named.get(folded(name))
        if info is None:
            raise not_found(name)
        if self._table.rows[info.id].successor:  # the name now means that one
            await self.complete_drop(info, deadline)
            return await self.drop(
                name, deadline, in_any_mode=in_any_mode, drops_aliases=drops_aliases
            )
        await self._drop(info, _Drop(info.id, in_any_mode, drops_aliases), deadline)
        return replace(info, state="dropped")

    async def complete_drop(self, info: DatabaseInfo, deadline: float) -> None:
        """Wait as :meth:`drop` does, for a drop that has begun."""
        await self._drop(info, _Drop(info.id, False), deadline)

    async def await_start(self, name: str, deadline: float) -> None:
        """Wait as :meth:`create` does, for a creation that is committed."""
        await self.catch_up(deadline)
        info, replica = self.find(name), self._meta.replica
        if info is not None and replica is not None:
            await self._await_leaders(_Created(info, replica.applied), deadline)

    async def _drop(self, info: DatabaseInfo, request: _Drop, deadline: float) -> None:
        awaited: builtins.list[NodeId] = []

        async def attempt() -> None:
            nonlocal awaited
            awaited = await self._meta.ask(_DROP, request, deadline)
            if awaited:
                raise OutcomeUnknown("servers have yet to confirm")

        try:
            await self._repeat(attempt, deadline)
        except OutcomeUnknown:
            if awaited:
                raise OutcomeUnknown(self._drops.explain(info, awaited)) from None
            raise

    async def _repeat[T](self, attempt: Callable[[], Awaitable[T]], deadline: float) -> T:
        """Repeat an idempotent request while its outcome is unknown."""
        unknown: OutcomeUnknown | None = None
        while True:
            try:
                return await attempt()
            except OutcomeUnknown as error:
                unknown = error
            except RetryError:
                if unknown is None:
                    raise
            if not self._router.may_try_again(deadline):
                raise unknown
            await asyncio.sleep(RETRY_DELAY_S)

    async def _await_leaders(self, created: _Created, deadline: float) -> None:
        """Make all connected servers apply a creation, and wait for the elections."""
        rpc, info = self._router.rpc, created.info
        leaderless = set(info.partitions.groups)

        async def ask(node: NodeId) -> None:
            limit = min(deadline, within(FOUND_TIMEOUT_S))
            try:
                async with asyncio.timeout_at(limit):
                    led = await rpc.call(node, _FOUND, created, limit)
            except KotobaError, TimeoutError:
                return
            leaderless.difference_update(led)
            self._router.learn_leaders({node: led})

        while True:
            await asyncio.gather(*map(ask, sorted({*rpc.peers, self._router.node_id})))
            if self.was_dropped(info.id) or (not leaderless and self.by_id(info.id) is not None):
                return
            if not self._router.may_try_again(deadline):
                raise OutcomeUnknown(f"the database `{info.name}` was created, and is starting")
            await asyncio.sleep(RETRY_DELAY_S)

    async def _serve_found(self, peer: NodeId, created: _Created) -> builtins.list[GroupId]:
        """Found the local replicas, and return the groups that this server is ready to lead."""
        await self._placements.reach(created.index)
        self._follow()
        info = self.by_id(created.info.id)
        found = map(self._router.host.replicas.get, info.partitions.groups if info else ())
        replicas = [replica for replica in found if replica is not None]
        for replica in replicas:
            is_preferred = replica.id == self._placements.founded[replica.group].voters[0]
            if is_preferred and replica.raft.role is Role.PRE_CANDIDATE and not replica.raft.term:
                self._router.host.elect(replica)  # it may have asked before the others existed
        return [replica.group for replica in replicas if replica.evaluation]

    # At the meta leader.

    async def leading(self) -> tuple[Replica, Evaluation]:
        """As :meth:`MetaGroup.leading`, in a turn in which lookups reflect every proposal."""
        return await self._placements.leading()

    def aliases(self) -> tuple[Alias, ...]:
        """Return the aliases, with every proposed change."""
        return self._credentials.proposed_aliases(self._meta.leading()[1])

    def draft_restoring(
        self, name: str, partition_count: int, *, is_mirror: bool = False
    ) -> tuple[DatabaseInfo, Draft]:
        """Begin a command that creates a ``restoring`` database, in the turn of :meth:`leading`.

        The caller adds the job that fills it, so that neither exists without the other. Neither
        the mode nor a guard refuses a standby's mirror of its primary's database.
        """
        replica, evaluation = self._meta.leading()
        if not is_mirror:
            require_writable(evaluation.mode)
        request = _Create(name, partition_count, "restoring", self._clock.now())
        row = self._new_row(self._router.node_id, request, evaluation, is_mirror=is_mirror)
        return row.info, self._draft_new(replica, row)

    async def begin_drop(self, database: DatabaseId) -> None:
        """Begin to drop a database, unless that has begun. The drop completes by itself."""
        replica, evaluation = await self._placements.leading()
        row = self._table.rows.get(database)
        if row is not None and row.info.is_live:
            await self._drops.begin(replica, evaluation, row, revokes=False)

    async def _serve_create(self, peer: NodeId, request: _Create) -> _Created:
        replica, evaluation = await self._placements.leading()
        known = self._table.named.get(request.name)
        if known is not None and self._is_created_by(known, peer, request):
            return _Created(known, replica.applied)
        try:
            row = self._new_row(peer, request, evaluation)
        except KotobaError:
            await confirm(replica)
            raise
        draft = self._draft_new(replica, row)
        await self._meta.propose(replica, draft)
        return _Created(row.info, draft.index)

    def _draft_new(self, replica: Replica, row: DatabaseRow) -> Draft:
        counters = _counters_after(row, self._table.counters)
        return self._placements.draft_rows(replica, {row.info.id: row}, counters)

    def _is_created_by(self, info: DatabaseInfo, peer: NodeId, request: _Create) -> bool:
        row = self._table.rows.get(info.id)
        return row is not None and (row.creator, info.created_at) == (peer, request.requested_at)

    def _new_row(
        self, peer: NodeId, request: _Create, evaluation: Evaluation, *, is_mirror: bool = False
    ) -> DatabaseRow:
        name = valid_name(request.name)
        if request.state == "online":
            require_writable(evaluation.mode)
        is_alias = not is_mirror and any(alias.name == name for alias in self.aliases())
        require_creatable(name, request.partition_count, self._table.named, is_alias)
        for guard in () if is_mirror else self.creation_guards:
            guard(name, evaluation)
        return self._allocated(self._table, peer, replace(request, name=name))

    def add_row(
        self, copy: DatabaseTable, creator: NodeId, name: str, partition_count: int
    ) -> DatabaseRow:
        """Add a new database to a ``copy`` of the table, and return its row."""
        request = _Create(name, partition_count, "online", self._clock.now())
        copy.add(row := self._allocated(copy, creator, request))
        copy.counters = _counters_after(row, copy.counters)
        return row

    def _allocated(self, table: DatabaseTable, peer: NodeId, request: _Create) -> DatabaseRow:
        counters, partitions = table.counters, self._allocate(table, request.partition_count)
        info = DatabaseInfo(
            counters.next_id, request.name, request.state, partitions, request.requested_at
        )
        places = self._place(partitions.groups)
        founders = tuple(Founders(wanted.nodes, len(wanted.voters)) for wanted in places)
        return DatabaseRow(info, peer, counters.next_replica, founders)

    def _allocate(self, table: DatabaseTable, count: int) -> Partitions:
        """Find ``count`` consecutive free group numbers, after the last ones if possible."""
        lowest = self.default.partitions.groups.stop
        for start in (max(lowest, table.counters.next_group), lowest):
            first = start
            for group in range(start, GROUP_MAX + 1):
                if group in table.owners:
                    first = group + 1
                elif group - first + 1 == count:
                    return Partitions(first - FIRST_PARTITION_GROUP, count)
        raise Unavailable(
            "no partition numbers are free until every server has deleted the dropped databases; "
            "start or remove the servers that are down"
        )

    async def _serve_set_state(self, peer: NodeId, request: _SetState) -> None:
        replica, _ = await self._placements.leading()
        row = self._table.rows.get(request.id)
        if row is None or not row.info.is_live:
            await confirm(replica)
            raise NotFound("the database was dropped")
        row = replace(row, info=replace(row.info, state=request.state))
        await self._meta.propose(replica, self._placements.draft_rows(replica, {request.id: row}))

    async def _serve_drop(self, peer: NodeId, request: _Drop) -> builtins.list[NodeId]:
        """Begin or continue a drop. Returns the servers that it still waits for."""
        replica, evaluation = await self._placements.leading()
        row = self._table.rows.get(request.id)
        if row is not None and row.info.is_live:
            try:
                if not request.in_any_mode:
                    require_writable(evaluation.mode)
                if not request.drops_aliases:
                    require_no_alias(row.info.name, self.aliases())
            except KotobaError:
                await confirm(replica)
                raise
            await self._drops.begin(replica, evaluation, row, revokes=True)
        return await self._drops.advance(request.id)


def require_writable(mode: Mode) -> None:
    if mode.name in ("following", "fenced"):
        raise mode.refusal()


def require_creatable(
    name: str, partition_count: int, named: Mapping[str, DatabaseInfo], is_alias: bool
) -> None:
    """Raise an error unless the name is free, and there is room beside the databases ``named``."""
    if name in named:
        raise _exists(named[name])
    if is_alias:
        raise AlreadyExists(f"an alias `{name}` exists")
    if len(named) >= DATABASES_MAX:
        raise _invalid("name", f"a cluster has at most {DATABASES_MAX:,} databases")
    used = sum(info.partitions.count for info in named.values())
    if used + partition_count > ALL_PARTITIONS_MAX:
        raise _invalid(
            "partitions",
            f"all databases together have at most {ALL_PARTITIONS_MAX:,} partitions, "
            f"and {used:,} exist",
        )


def require_droppable(name: str) -> None:
    if folded(name) in (DEFAULT_NAME, SYSTEM_NAME):
        raise _invalid("name", f"the database `{folded(name)}` cannot be dropped")


def require_no_alias(database: str, aliases: Iterable[Alias]) -> None:
    if names := [alias.name for alias in aliases if alias.target == database]:
        raise _invalid(
            "name",
            f"the database `{database}` has the alias `{min(names)}`: drop its aliases first, or "
            "use DROP DATABASE with CASCADE ALIASES",
        )


def _counters_after(row: DatabaseRow, counters: Counters) -> Counters:
    return replace(counters, next_id=row.info.id + 1, next_group=row.info.partitions.groups.stop)


def _if_live(info: DatabaseInfo | None) -> DatabaseInfo | None:
    return info if info is not None and info.is_live else None


def not_found(name: str) -> NotFound:
    error = DatabaseNotFound(f"there is no database `{name[:63]}`")
    error.database = name[:63]
    return error


def _exists(info: DatabaseInfo) -> KotobaError:
    if info.is_live:
        return AlreadyExists(f"the database `{info.name}` exists")
    return Unavailable(f"a database `{info.name}` is still being dropped; try again")


def _invalid(where: str, why: str) -> InvalidRequest:
    return InvalidRequest(why, errors=[{"where": where, "why": why}])
