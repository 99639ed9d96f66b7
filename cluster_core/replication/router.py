"""Leader routing: finds the leader of a group and retries requests against it."""

import asyncio
from collections.abc import Awaitable, Callable, Generator, Iterable, Mapping, Sequence
from itertools import chain
from operator import attrgetter
from typing import Any, Final

from cluster_core.common.partitions import Partitions
from cluster_core.common.scheduling.deadlines import now, within
from cluster_core.common.types import META_GROUP, GroupId, NodeId, Timestamp, name_of, title_of
from cluster_core.errors import CutOff, NoLeader, NotFound, OutcomeUnknown, RetryError, Unavailable
from cluster_core.graph.model.value_gate import ValueGate
from cluster_core.replication.evaluation import Evaluation
from cluster_core.replication.host import ReplicationHost
from cluster_core.replication.messaging.database_rpc import DatabaseRpc
from cluster_core.replication.messaging.methods import TEXT, Codec, Method
from cluster_core.replication.messaging.rpc import PeerRpc, Rpc
from cluster_core.replication.replica import Replica
from cluster_core.topology.placement.table import GroupTable

__all__ = ["Router", "confirm"]

RETRY_DELAY_S = 0.02
"""The delay between attempts to reach a leader. An election takes tens of milliseconds."""

RECONNECT_S = 0.5
"""The time for which a lost peer may be reconnecting, so that requests still wait for it."""

CONNECT_S = 5.0
"""The same for peers that have not connected since this server started."""

WARM_DATABASES_MAX: Final = 100

_KEPT_SINCE: Final = attrgetter("horizon", "mode.begins")
"""The terms of ``Replica.kept_since``, which would take a call for each replica."""

_LEADER_OF: Final = Method("leader_of", Codec.unsigned(2), TEXT)


class Router:
    """Tracks each group's leader: from the local replica if there is one, otherwise from hints.

    The owner keeps ``tables`` up to date. The server's router reaches every group, and its
    ``partitions`` are those of the default database. Each database has a view of it
    (:meth:`for_database`).
    """

    is_dropped = False
    """True once this view's database has been dropped."""

    def __init__(
        self,
        host: ReplicationHost,
        rpc: PeerRpc,
        tables: dict[GroupId, GroupTable],
        cluster_version: Callable[[], int],
        partitions: Partitions,
        *,
        view_of: Router | None = None,
        database: int = 0,
    ) -> None:
        self.host = host
        self.node_id: Final = host.node_id
        self.database: Final = database
        self.rpc: Final[Rpc] = DatabaseRpc(rpc, database) if database else rpc
        self._endpoint = rpc
        self._server: Router = view_of or self
        self._groups = range(1 << 16) if view_of is None else partitions.groups
        """The groups that may be reached. A closed view has none, since they may be reused."""
        self.tables = tables
        self.partitions: Final = partitions
        scope = self.scope = host.scope(partitions)
        self.replicas: Final = scope.replicas
        """The local replicas of :attr:`partitions` that may serve requests, in no order."""
        self._reachable: Final = host.replicas if view_of is None else scope.replicas
        self.holds: Final = scope.holds
        self.cluster_version = cluster_version
        """Returns the newest protocol of all members (``common/versioning/versions.py``)."""
        self.value_gate: ValueGate = view_of.value_gate if view_of else ValueGate(cluster_version)
        self._hints: dict[GroupId, NodeId] = {} if view_of is None else view_of._hints
        self.claims: dict[GroupId, NodeId] = {} if view_of is None else view_of.claims
        """The server that last claimed to lead each group. Unlike a hint, a claim survives a failed
        request, since it is announced only once.
        """
        self._electorates: dict[GroupId, tuple[GroupTable, frozenset[NodeId]]] = {}
        """The cached electorate of each group, with the table that it was derived from."""
        self._connecting_until = within(CONNECT_S)
        if view_of is None:
            rpc.serve(_LEADER_OF, self._serve_leader_of)

    def for_database(self, database: int, partitions: Partitions) -> Router:
        """A view that shares tables and hints, reaches only ``partitions``, and scopes its RPC."""
        return Router(
            self.host,
            self._endpoint,
            self.tables,
            self.cluster_version,
            partitions,
            view_of=self._server,
            database=database,
        )

    def for_catalog(self) -> Router:
        """The server's router, which also reaches the meta group."""
        return self._server

    @property
    def stays_warm(self) -> bool:
        """True if the database has enough of all partitions to keep its caches warm while idle."""
        return self.partitions.count * WARM_DATABASES_MAX >= len(self.tables)

    @property
    def is_closed(self) -> bool:
        """True if the server is stopping, or this view's database is gone."""
        return self.host.is_closed or not self._groups

    def closed_error(self) -> Unavailable:
        """The error for a request that ends because of a drop, or else a stop of this server."""
        why = "the database was dropped" if self.is_dropped else f"{self.node_id} is stopping"
        return Unavailable(why)

    def disconnect(self) -> None:
        """Make the view of a dropped database refuse every group from now on."""
        self.is_dropped = True
        self._refuse_groups()

    def _refuse_groups(self) -> None:
        if self._groups:
            self._groups = range(0)
            self.host.end_scope(self.partitions)

    async def close(self) -> None:
        """Refuse every group, and end the requests that peers have sent to this view."""
        self._refuse_groups()
        if isinstance(self.rpc, DatabaseRpc):
            await self.rpc.close()

    def leading(self, group: GroupId) -> tuple[Replica, Evaluation]:
        """The local leader of ``group`` and its evaluation, for this turn. Raises NoLeader."""
        replica = self._reachable.get(group)
        if replica is None or replica.evaluation is None:
            raise NoLeader(f"{self.node_id} does not lead {self._title(group)}")
        return replica, replica.evaluation

    def _title(self, group: GroupId) -> str:
        """Clients know the partitions of a database by their relative numbers."""
        is_own = group in self.partitions.groups
        return self.partitions.title_of(group) if is_own else title_of(group)

    def local_replicas(self) -> list[Replica]:
        """This server's replicas of :attr:`partitions`, in the order of their groups."""
        found = map(self.replicas.get, self.partitions.groups)
        return [replica for replica in found if replica is not None]

    def led_here(self) -> list[GroupId]:
        """The partition groups that this server leads and may evaluate writes for."""
        return [
            replica.group for replica in self.local_replicas() if replica.evaluation is not None
        ]

    def leader(self, group: GroupId) -> NodeId | None:
        replica = self._reachable.get(group)
        return self.ready_leader(group) if replica is None else replica.leader

    def ready_leader(self, group: GroupId) -> NodeId | None:
        """The leader of ``group``, unless it is unknown or is this server and not yet ready."""
        replica = self._reachable.get(group)
        if replica is None:
            return self._hints.get(group) if group in self._groups else None
        if replica.is_leader:
            return self.node_id if replica.evaluation is not None else None
        return replica.leader

    def nodes_of(self, group: GroupId) -> Sequence[NodeId]:
        """The servers that should have a replica of ``group``. Raises Unavailable after a drop."""
        if self.is_dropped:
            raise self.closed_error()
        return self.tables[group].nodes

    def electorate(self, groups: Iterable[GroupId]) -> frozenset[NodeId]:
        """The servers that may have voters of ``groups``, by a possibly stale partition table."""
        nodes: frozenset[NodeId] = frozenset()
        for group in groups:
            table, known = self.tables.get(group), self._electorates.get(group)
            if table is None:
                continue  # a round may begin just after its database was dropped
            if known is None or known[0] is not table:
                known = self._electorates[group] = table, frozenset(table.electorate)
            nodes |= known[1]
        return nodes

    async def find_leader(self, group: GroupId, deadline: float) -> NodeId:
        """The ready leader of ``group``, waiting for an election if necessary.

        Raises NoLeader, or Unavailable when this server stops or the database is dropped.
        """
        loop = asyncio.get_running_loop()
        while True:
            if self.host.is_closed or not self._groups:
                raise self.closed_error()
            if group not in self._groups:
                raise Unavailable("the database has no such partition")
            node = self.ready_leader(group)
            if node is not None:
                return node
            remaining = deadline - loop.time()
            if remaining <= 0:
                raise NoLeader(f"no leader is known for {self._title(group)}")
            replica = self.host.replicas.get(group)
            if replica is None:
                await self._ask_for_leader(group, deadline)
            else:
                await asyncio.wait([replica.changed_role()], timeout=remaining)

    async def leader_for_client(self, group: GroupId, deadline: float) -> NodeId:
        """As :meth:`find_leader`, but raises CutOff as soon as this server is cut off."""
        while True:
            if self.ready_leader(group) is None:
                self.require_quorum(group)
            try:
                return await self.find_leader(group, min(deadline, within(RECONNECT_S)))
            except NoLeader:
                if now() >= deadline:
                    raise

    async def leaders(
        self, groups: Sequence[GroupId], deadline: float
    ) -> dict[GroupId, NodeId | None]:
        """Find the leaders of ``groups`` concurrently; None for any not found by ``deadline``."""
        if self.is_closed:
            return dict.fromkeys(groups)
        leaders = {group: self.ready_leader(group) for group in groups}
        if unknown := [group for group, node in leaders.items() if node is None]:
            found = await asyncio.gather(*(self._leader_or_none(one, deadline) for one in unknown))
            leaders.update(zip(unknown, found, strict=True))
        return leaders

    async def _leader_or_none(self, group: GroupId, deadline: float) -> NodeId | None:
        try:
            return await self.find_leader(group, deadline)
        except NoLeader, Unavailable:
            return None

    def learn(self, group: GroupId, node: NodeId) -> None:
        """Record that ``node`` leads ``group``, which has no local replica."""
        self._hints[group] = node

    def learn_leaders(self, leaders: Mapping[NodeId, list[GroupId]]) -> None:
        """Record that each server leads its groups."""
        for node, groups in leaders.items():
            self._hints.update(dict.fromkeys(groups, node))

    def learn_led(self, node: NodeId, groups: list[GroupId]) -> None:
        """Record that ``node`` leads exactly ``groups``."""
        _remove(self._hints, node)
        self._hints.update(dict.fromkeys(groups, node))
        _remove(self.claims, node)
        self.claims.update(dict.fromkeys(groups, node))

    def learn_led_partitions(self, node: NodeId, groups: list[GroupId]) -> None:
        """Record that, of :attr:`partitions`, ``node`` leads exactly those in ``groups``."""
        led = set(groups)
        for group in self.partitions.groups:
            if group in led:
                self._hints[group] = node
            elif self._hints.get(group) == node:
                del self._hints[group]

    def kept_since(self) -> Timestamp:
        """The oldest timestamp that all local replicas can read.

        The meta group counts too, as an estimate for partitions that have no replica here.
        """
        meta = self.host.replicas.get(META_GROUP)
        bounds: Iterable[Timestamp] = chain.from_iterable(map(_KEPT_SINCE, self.replicas.values()))
        return max([0 if meta is None else meta.catalogs.mode(self.database).begins, *bounds])

    def may_try_again(self, deadline: float) -> bool:
        """True if there is time for another attempt and this server is not stopping."""
        soon = asyncio.get_running_loop().time() + RETRY_DELAY_S
        return soon < deadline and not self.is_closed

    def may_be_cut_off(self) -> bool:
        """True if this server reaches no majority of the members, and expects no connection."""
        members = self.tables[META_GROUP].nodes
        count = len((self.rpc.peers | {self.node_id}).intersection(members))
        return 2 * count <= len(members) and now() >= self._server._connecting_until

    def require_quorum(self, group: GroupId | None = None) -> None:
        """Raise CutOff if this server is cut off, so that a request need not wait.

        It then reaches neither a majority of the members nor a quorum of ``group``, or of every
        group of the database. The partition table alone could be stale.
        """
        if not self.may_be_cut_off():
            return
        reached = self.rpc.peers | {self.node_id}
        members = self.tables[META_GROUP].nodes
        count = len(reached.intersection(members))
        groups = [META_GROUP, *self.partitions.groups] if group is None else [group]
        for table in filter(None, map(self.tables.get, groups)):
            if table.settled and 2 * len(reached.intersection(table.voter_nodes)) <= len(
                table.voters
            ):
                raise CutOff(
                    f"{name_of(self.node_id)} reaches only {count} of {len(members)} servers, "
                    "and has not executed the request; try another server"
                )

    def forget(self, group: GroupId) -> None:
        """Drop a hint that proved wrong."""
        self._hints.pop(group, None)

    def on_peer_down(self, peer: NodeId) -> None:
        """Drop the hints that name ``peer``."""
        self._connecting_until = within(RECONNECT_S)
        _remove(self._hints, peer)

    async def _ask_for_leader(self, group: GroupId, deadline: float) -> None:
        table = self.tables.get(group)
        if table is None:
            raise NotFound(f"there is no partition {group - 1}")
        for node in table.members.values():
            if node == self.node_id:
                continue
            try:
                leader = await self._endpoint.call(
                    node, _LEADER_OF, group, min(within(1.0), deadline)
                )
            except RetryError, OutcomeUnknown:
                continue
            if leader:
                self._hints[group] = leader
                return
        await asyncio.sleep(RETRY_DELAY_S)

    async def _serve_leader_of(self, peer: NodeId, group: GroupId) -> NodeId:
        replica = self.host.replicas.get(group)
        return "" if replica is None or replica.leader is None else replica.leader

    async def call_leader[RequestT, ResponseT](
        self,
        group: GroupId,
        method: Method[RequestT, ResponseT],
        request: RequestT,
        deadline: float,
    ) -> ResponseT:
        """Call ``method`` on the leader of ``group``, with the retries of :meth:`at_leader`."""
        return await self.at_leader(
            group, deadline, lambda node: self.rpc.call(node, method, request, deadline)
        )

    async def at_leader[ResponseT](
        self,
        group: GroupId,
        deadline: float,
        ask: Callable[[NodeId], Awaitable[ResponseT]],
        *,
        for_client: bool = False,
    ) -> ResponseT:
        """Await ``ask(leader)``, and retry after NoLeader, which means "not executed".

        With ``for_client``, a server that is cut off raises CutOff instead of waiting.
        """
        find = self.leader_for_client if for_client else self.find_leader
        while True:
            node = await find(group, deadline)
            try:
                return await ask(node)
            except NoLeader:
                self.forget(group)
                if not self.may_try_again(deadline):
                    raise
                await asyncio.sleep(RETRY_DELAY_S)
            except OutcomeUnknown:
                self.forget(group)
                raise


def _remove(leaders: dict[GroupId, NodeId], node: NodeId) -> None:
    """Remove the entries that name ``node``, in place, because the views share the mapping."""
    for group in [group for group, leader in leaders.items() if leader == node]:
        del leaders[group]


class confirm:  # noqa: N801
    """An awaitable that validates an evaluation: leadership is confirmed and the log applied.

    An evaluation that writes nothing (not found, a failed precondition, a repeated request) may
    have seen uncommitted writes or the state of a deposed leader. Its response must wait for this,
    like a strong read. The log position is captured at the call, and may be awaited later. Raises
    NoLeader if leadership was lost. It costs nothing unless awaited.
    """

    __slots__ = ("_evaluation", "_index", "_replica")

    def __init__(self, replica: Replica) -> None:
        self._replica = replica
        self._evaluation = replica.evaluation
        self._index = replica.raft.last_index

    def __await__(self) -> Generator[Any]:
        return _confirmed(self._replica, self._evaluation, self._index).__await__()


async def _confirmed(replica: Replica, evaluation: Evaluation | None, index: int) -> None:
    await replica.read_barrier()
    await replica.reached_while_leading(index)
    await replica.scope.holds.passed(replica.applied_timestamp)
    if evaluation is None or replica.evaluation is not evaluation:
        raise NoLeader("leadership was lost; ask again")
    replica.require_untorn(evaluation)
