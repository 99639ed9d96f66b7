"""Dropping a database: three entries in the meta group's log, which any leader can continue.

1. **Begin.** The row becomes ``dropping``, and the groups leave the partition table. Each server
   that applies this closes the database and deletes its replicas, leaders included.
2. **Fence.** The row becomes ``dropped`` once the servers that have not confirmed their deletion
   are no quorum of any group. Only then is the name free. Otherwise servers with a stale catalog
   could acknowledge a write, meant for a new database of that name, in the old one. If the row has
   a successor (``database_batches.py``), the same entry creates it.
3. **Release.** The row is deleted once every member has confirmed. Only then are the group numbers
   free.

A server that is down delays step 3, which no client waits for. It delays step 2 only if a group has
lost its quorum, and then until an operator declares it dead.
"""

import asyncio
import logging
from collections.abc import Awaitable, Callable, Collection, Sequence
from contextlib import suppress
from typing import Final

from msgspec.structs import replace

from cluster_core.catalog.access.credential_table import CredentialTable
from cluster_core.catalog.database_table import (
    DatabaseId,
    DatabaseInfo,
    DatabaseRow,
    DatabaseTable,
    Quorum,
)
from cluster_core.catalog.meta_group import MetaGroup
from cluster_core.catalog.servers.members import Members
from cluster_core.catalog.servers.placements import Placements
from cluster_core.common.scheduling.deadlines import Ticker, within
from cluster_core.common.types import GroupId, NodeId, name_of
from cluster_core.errors import KotobaError, Unavailable
from cluster_core.replication.evaluation import Draft, Evaluation
from cluster_core.replication.messaging.methods import EMPTY, Codec, Method
from cluster_core.replication.replica import Replica
from cluster_core.replication.router import Router, confirm
from cluster_core.topology.placement.table import GroupTable

__all__ = ["DatabaseDrops"]

log = logging.getLogger("kotoba.databases")

LOOK_EVERY_S: Final = 1.0

CONFIRM_TIMEOUT_S: Final = 0.5
"""The time that one round waits for a server. A deletion that takes longer goes on."""

_DELETE: Final = Method("databases.delete", Codec.unsigned(8), EMPTY, cancellable=True)
"""Returns once the server durably has nothing of the databases dropped up to this log index."""


class DatabaseDrops:
    """Completes drops at the meta leader, and confirms them on every server.

    ``follow()`` removes the local replicas of dropped groups, and ``holds(group)`` is true while
    one is left.
    """

    add_row: Callable[[DatabaseTable, NodeId, str, int], DatabaseRow]
    """Set to ``Databases.add_row``."""

    def __init__(
        self,
        meta: MetaGroup,
        router: Router,
        placements: Placements,
        members: Members,
        credentials: CredentialTable,
        *,
        follow: Callable[[], None],
        holds: Callable[[GroupId], bool],
    ) -> None:
        self._meta = meta
        self._router = router
        self._placements = placements
        self._table = placements.databases
        self._members = members
        self._credentials = credentials
        self._follow = follow
        self._holds = holds
        self.cleanups: Final[list[Callable[[DatabaseInfo], Awaitable[None]]]] = []
        """Each frees what this server keeps for a dropped database, outside its replicas. It runs
        before the server confirms, at least once, and also if the server was down at the drop.
        """
        self._cleaned: set[DatabaseId] = set()
        self._confirmed: dict[DatabaseId, set[NodeId]] = {}
        """The servers that have confirmed each drop to this one. The next leader asks again."""
        router.rpc.serve(_DELETE, self._serve_delete)

    # On every server.

    async def _serve_delete(self, peer: NodeId, index: int) -> None:
        await self._placements.reach(index)
        self._follow()
        self._cleaned.intersection_update(self._table.retired)
        for database in sorted(self._table.retired.keys() - self._cleaned):
            row = self._table.retired.get(database)
            if row is None:
                continue
            for cleanup in self.cleanups:
                await cleanup(row.info)
            if any(map(self._holds, row.info.partitions.groups)):
                raise Unavailable("replicas of a dropped database are left; ask again")
            self._cleaned.add(database)
        await self._router.host.synced()

    @staticmethod
    def explain(info: DatabaseInfo, awaited: Sequence[NodeId]) -> str:
        """Tell a client why a drop has not ended."""
        return (
            f"the database `{info.name}` is being dropped, and its name stays taken until "
            f"{', '.join(map(name_of, awaited))} respond or are removed from the cluster"
        )

    # At the meta leader.

    async def begin(
        self, replica: Replica, evaluation: Evaluation, row: DatabaseRow, *, revokes: bool
    ) -> None:
        """Take step 1. Call it in the turn in which :meth:`Placements.leading` returned.

        With ``revokes``, the same entry revokes the grants on the name. A standby's mirror and an
        abandoned restore keep them, since they are meant for the next copy.
        """
        table = self._table.copy()
        rows = {row.info.id: self.dropping_row(evaluation, row, table)}
        draft = self._placements.draft_rows(replica, rows, table.counters)
        if revokes:
            self._credentials.revoke_database(draft, evaluation, row.info.name)
        await self._meta.propose(replica, draft)

    def dropping_row(
        self, evaluation: Evaluation, row: DatabaseRow, copy: DatabaseTable
    ) -> DatabaseRow:
        """Return the row of step 1, and advance the counters in a ``copy`` of the table."""
        first = dict(row.first_tables())
        tables = {group: self._placements.newest(evaluation, group) for group in first}
        quorums = {_quorum(table, first[group]) for group, table in tables.items()}
        next_replica = max(copy.counters.next_replica, *(it.next_id for it in tables.values()))
        copy.counters = replace(copy.counters, next_replica=next_replica)
        return DatabaseRow(replace(row.info, state="dropping"), quorums=tuple(sorted(quorums)))

    async def advance(self, database: DatabaseId) -> list[NodeId]:
        """Take the steps that are possible, and return the servers that step 2 waits for."""
        await self._collect_confirmations()
        await self._step(database)
        replica, _ = await self._placements.leading()
        row = self._table.retired.get(database)
        awaited = [] if row is None else self._awaited(row)
        if not awaited and row is not None and row.info.state == "dropping":
            await self._step(database)
        await confirm(replica)
        return awaited

    async def run(self) -> None:
        """Continue the drops whenever this server is the meta leader, until cancelled."""
        looks = Ticker(LOOK_EVERY_S)
        while True:
            await looks.next()
            replica = self._meta.replica
            if not self._table.retired or replica is None or replica.evaluation is None:
                self._confirmed.clear()
                continue
            try:
                await self._collect_confirmations()
                for database in sorted(self._table.retired):
                    await self._step(database)
            except KotobaError as error:
                log.debug("dropping databases will be retried: %s", error.detail)

    async def _collect_confirmations(self) -> None:
        replica, _ = await self._placements.leading()
        rpc, index = self._router.rpc, replica.applied
        self._confirmed = {key: self._confirmed.get(key, set()) for key in self._table.retired}
        confirmations = list(self._confirmed.values())

        async def ask(node: NodeId) -> None:
            if all(node in nodes for nodes in confirmations):
                return
            with suppress(KotobaError):
                await rpc.call(node, _DELETE, index, within(CONFIRM_TIMEOUT_S))
                for nodes in confirmations:
                    nodes.add(node)

        await asyncio.gather(*map(ask, sorted({*rpc.peers, self._router.node_id})))

    async def _step(self, database: DatabaseId) -> None:
        replica, _ = await self._placements.leading()
        row = self._table.retired.get(database)
        if row is None:
            return
        rows: dict[DatabaseId, DatabaseRow | None]
        if self._is_deleted_everywhere(database):
            rows = {database: None}
        elif row.info.state == "dropping" and not self._awaited(row):
            rows = {database: DatabaseRow(replace(row.info, state="dropped"))}
        else:
            return
        table = self._table.copy() if row.successor else self._table
        if row.successor:
            successor = self.add_row(table, self._router.node_id, row.info.name, row.successor)
            rows[successor.info.id] = successor
        draft = self._placements.draft_rows(replica, rows, table.counters)
        self._clear_catalog_keys(draft, database)
        await self._meta.propose(replica, draft)

    def _clear_catalog_keys(self, draft: Draft, database: DatabaseId) -> None:
        """Both steps do this, since a server that has not confirmed may still write such a key."""
        draft.clear_catalog(database)

    def _is_deleted_everywhere(self, database: DatabaseId) -> bool:
        confirmed = self._confirmed.get(database, ())
        return all(member.node_id in confirmed for member in self._members.applied)

    def _awaited(self, row: DatabaseRow) -> list[NodeId]:
        """Return the servers that could still form a quorum of one of the groups."""
        confirmed = self._confirmed.get(row.info.id, ())
        reached: Collection[NodeId] = {*self._router.rpc.peers, self._router.node_id}
        possible = {
            member.node_id
            for member in self._members.applied
            if member.node_id not in confirmed
            and (member.node_id in reached or not (member.given_up or member.state == "lost"))
        }
        awaited: set[NodeId] = set()
        for quorum in row.quorums:
            if len(left := possible.intersection(quorum.nodes)) >= quorum.size:
                awaited |= left
        return sorted(awaited)


def _quorum(table: GroupTable, first: GroupTable) -> Quorum:
    """The table of a moving group does not say who votes, but bounds the number of voters."""
    voters = len(table.voters) if table.settled else min(len(table.voters), len(first.voters))
    return Quorum(tuple(sorted(set(table.electorate))), voters // 2 + 1)
