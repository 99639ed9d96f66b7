"""Rebalancing progress and estimated time remaining.

The partition table says which partitions are moving, each one's leader knows how far its new
replica is, and the meta leader (``rebalancer.py``) knows how much is left. Any server asks the meta
leader, which asks the others.

A table settles as soon as its learners are in the configuration, since no promotion waits for them.
Such a learner, on a witness or the second of two servers, counts as moving until it has its data.

The estimate is the average time of recent copies multiplied by the number left. That suffices
because hashing makes partitions similar in size, and a few are always copied concurrently.
"""

import asyncio
from collections import deque
from collections.abc import Iterable, Mapping
from typing import Final, Literal

import msgspec

from cluster_core.catalog.database_table import DatabaseInfo
from cluster_core.catalog.meta_group import MetaGroup
from cluster_core.catalog.servers.members import Members
from cluster_core.catalog.servers.placements import Placements
from cluster_core.common.reports.status import MoveStatus, RebalancingStatus
from cluster_core.common.scheduling.deadlines import within
from cluster_core.common.types import META_GROUP, GroupId, NodeId, ReplicaId, name_of
from cluster_core.jobs.rebalance.rebalancer import Rebalancer
from cluster_core.replication.messaging.methods import EMPTY, Method
from cluster_core.replication.replica import Replica
from cluster_core.replication.router import Router, confirm
from cluster_core.replication.snapshots import Sender
from cluster_core.topology.placement.layout import Holder
from cluster_core.topology.placement.table import GroupTable

__all__ = ["MoveRate", "Progress"]

LOOK_TIMEOUT_S: Final = 1.0
"""The timeout for partition leaders. Late responses are left out."""

COPIES_MIN: Final = 4
"""Fewer copies give no estimate, because the first ones start and end together."""
COPIES_MAX: Final = 32
"""Older copies are forgotten, because the write load varies."""
REST_S: Final = 10.0
"""After this much idle time, the next copy starts a new measurement."""

Step = Literal["waiting", "copying", "catching_up", "finishing"]

_STEPS: Final[tuple[Step, ...]] = ("waiting", "copying", "catching_up", "finishing")
"""The steps of a move, in order."""


class _Copies(msgspec.Struct, array_like=True, frozen=True):
    """A leader's report on the new replicas of its group."""

    group: GroupId
    targets: list[NodeId]
    step: Step
    bytes: int


_STATUS: Final = Method("rebalancing.status", EMPTY, RebalancingStatus)
_COPIES: Final = Method("rebalancing.copies", list[GroupId], list[_Copies])


class MoveRate:
    """Measures the rate of replica copies. Pure; times are seconds on one monotonic clock."""

    def __init__(self) -> None:
        self._ends: deque[float] = deque([0.0], COPIES_MAX + 1)
        """The start of the measurement, followed by the end times of recent copies."""
        self._latest = 0.0

    def begin(self, now: float) -> None:
        """Record that a partition started to move."""
        if now - self._latest > REST_S:
            self._ends.clear()
            self._ends.append(now)
        self._latest = now

    def end(self, now: float) -> None:
        """Record that a partition finished moving."""
        self._ends.append(now)
        self._latest = now

    def seconds_for(self, copies: int, now: float) -> int | None:
        """Estimate the time for ``copies`` more, or return None without enough data."""
        if copies == 0:
            return 0
        done = len(self._ends) - 1
        return None if done < COPIES_MIN else round((now - self._ends[0]) / done * copies)


class Progress:
    """Collects and serves the rebalancing status."""

    def __init__(
        self,
        meta: MetaGroup,
        router: Router,
        members: Members,
        placements: Placements,
        rebalancer: Rebalancer,
        snapshots: Sender,
    ) -> None:
        self._meta = meta
        self._router = router
        self._members = members
        self._placements = placements
        self._rebalancer = rebalancer
        self._snapshots = snapshots
        self._pace = MoveRate()
        meta.serve(_STATUS, self._serve_status)
        router.rpc.serve(_COPIES, self._serve_copies)

    def note(self, before: GroupTable, after: GroupTable) -> None:
        """Record a table change. Every server measures, since any may become the meta leader."""
        now = asyncio.get_running_loop().time()
        if before.settled and not after.settled:
            self._pace.begin(now)
        elif after.settled and not before.settled:
            self._pace.end(now)

    async def status(self, deadline: float) -> RebalancingStatus:
        """Fetch the status from the meta leader. Raises NoLeader and OutcomeUnknown."""
        return await self._meta.ask(_STATUS, None, deadline)

    def filling_here(self) -> set[GroupId]:
        """Return the groups whose learner lacks its data, if this server is that or its leader."""
        host, receivers = self._router.host, self._receivers()
        led = (replica for replica in host.replicas.values() if replica.is_leader)
        filling = {replica.group for replica in led if self._empty_learners(replica, receivers)}
        return filling.union(host.joining if host.node_id in receivers else ())

    def _receivers(self) -> set[NodeId]:
        """The servers to which a copy can make progress."""
        holders = self._rebalancer.holders(self._members.applied)
        return {holder.node for holder in holders if holder.standing == "place"}

    # At the meta leader.

    async def filling(self) -> list[MoveStatus]:
        """Return the copies to learners that go on although their tables have settled."""
        settled = {
            group: (self._placements.databases.owners[group], table)
            for group, table in sorted(self._placements.tables.items())
            if group != META_GROUP and table.settled and table.learners
        }
        copies = await self._ask_leaders(list(settled))
        return [
            _move(owner, group, table, copies[group])
            for group, (owner, table) in settled.items()
            if group in copies and copies[group].targets
        ]

    async def _serve_status(self, peer: NodeId, request: None) -> RebalancingStatus:
        replica, _ = self._meta.leading()
        await confirm(replica)
        self._placements.refresh()
        tables = self._placements.tables
        members = self._members.applied
        holders = self._rebalancer.holders(members)
        left = sum(self._rebalancer.unfinished(members).values())
        stranded = 0 if left else _stranded(holders, tables)
        if not (left or stranded or self._rebalancer.has_meta_voters(members, replica)):
            left = 1  # the last move is the meta group's
        wanted = self._rebalancer.wanted
        moves, filling = await asyncio.gather(self._moves(), self.filling())
        now = asyncio.get_running_loop().time()
        return RebalancingStatus(
            paused=wanted.paused,
            leader_zones=list(wanted.leader_zones),
            moving=moves + filling,
            replicas_left=left + sum(len(move.targets) for move in filling),
            seconds_left=None if wanted.paused or filling else self._pace.seconds_for(left, now),
            stranded=stranded,
        )

    async def _moves(self) -> list[MoveStatus]:
        moving = {
            group: table
            for group, table in sorted(self._placements.tables.items())
            if group != META_GROUP and not table.settled
        }
        owners = {group: self._placements.databases.owners[group] for group in moving}
        copies = await self._ask_leaders(list(moving))
        return [
            _move(owners[group], group, table, copies.get(group)) for group, table in moving.items()
        ]

    async def _ask_leaders(self, groups: list[GroupId]) -> dict[GroupId, _Copies]:
        led: dict[NodeId, list[GroupId]] = {}
        for group in groups:
            leader = self._router.leader(group)
            if leader is not None:
                led.setdefault(leader, []).append(group)
        call, deadline = self._router.rpc.call, within(LOOK_TIMEOUT_S)
        answers = await asyncio.gather(
            *(call(node, _COPIES, of, deadline) for node, of in sorted(led.items())),
            return_exceptions=True,
        )
        return {
            copies.group: copies
            for answer in answers
            if not isinstance(answer, BaseException)
            for copies in answer
        }

    # At the leaders of partitions.

    async def _serve_copies(self, peer: NodeId, groups: list[GroupId]) -> list[_Copies]:
        self._placements.refresh()
        replicas = self._router.host.replicas
        asked = [replicas[group] for group in groups if group in replicas]
        receivers = self._receivers()
        return [self._copies(replica, receivers) for replica in asked if replica.is_leader]

    def _empty_learners(self, replica: Replica, receivers: set[NodeId]) -> list[ReplicaId]:
        return [
            learner
            for learner in replica.raft.learners
            if replica.members.get(learner) in receivers and not replica.raft.match_index(learner)
        ]

    def _copies(self, replica: Replica, receivers: set[NodeId]) -> _Copies:
        table = self._placements.tables[replica.group]
        configuration = replica.raft.configuration
        filled = set(configuration.members).difference(self._empty_learners(replica, receivers))
        lacking = [
            one
            for one in table.wanted
            if one not in (configuration.voters if one in table.voters else filled)
        ]
        return _Copies(
            replica.group,
            [table.members[one] for one in lacking],
            min(
                (self._step(replica, one) for one in lacking), key=_STEPS.index, default="finishing"
            ),
            sum(self._snapshots.arrived_bytes(replica.group, one) for one in lacking),
        )

    def _step(self, replica: Replica, target: ReplicaId) -> Step:
        if self._snapshots.arrived_bytes(replica.group, target):
            return "copying"
        return "catching_up" if replica.raft.match_index(target) else "waiting"


def _stranded(holders: Iterable[Holder], tables: Mapping[GroupId, GroupTable]) -> int:
    """Count the partitions with a replica on a server that should have none."""
    staying = {one.node for one in holders if one.standing in ("place", "keeps", "full")}
    return sum(
        not staying.issuperset(table.nodes)
        for group, table in tables.items()
        if group != META_GROUP
    )


def _move(
    owner: DatabaseInfo, group: GroupId, table: GroupTable, copies: _Copies | None
) -> MoveStatus:
    """Build a move's status. ``copies`` is None if its leader did not respond."""
    leaving = [node for one, node in table.members.items() if one not in table.wanted]
    return MoveStatus(
        database=owner.name,
        partition=owner.partitions.relative(group - 1),
        sources=[name_of(node) for node in leaving],
        targets=[] if copies is None else [name_of(node) for node in copies.targets],
        step="waiting" if copies is None else copies.step,
        copied_bytes=0 if copies is None else copies.bytes,
    )
