"""Rebalancer: the meta leader's control loop for membership and replica placement.

Each round compares the desired state with the actual one and takes the next step of each kind. The
loop keeps no state of its own, so a new leader simply continues.

1. The *meta group's voters* follow the members (``placement/meta_voters.py``).
2. A *draining or lost member* is removed once it is in no partition's configuration and in no
   quorum of the meta group.
3. *Replicas* are assigned to servers (``placement/balance.py``), a few partitions at a time.
   ``local_replicas.py`` and ``replica_mover.py`` carry out the moves.

An unreachable server keeps its replicas, since it may only be restarting. They are re-replicated
after ``node_failure_timeout`` if neither this server nor a majority has heard from it, or at once
if an operator has given it up. The same applies if it keeps running without its disk. Only an
operator removes members.
"""

import logging
from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from typing import Final

import msgspec

from cluster_core.catalog.meta_group import MetaGroup
from cluster_core.catalog.servers.members import Members
from cluster_core.catalog.servers.placements import Placements
from cluster_core.common.config import ClusterConfig
from cluster_core.common.scheduling.deadlines import Ticker
from cluster_core.common.types import META_GROUP, GroupId, NodeId, ReplicaId
from cluster_core.errors import InvalidRequest, KotobaError, NoLeader
from cluster_core.replication.evaluation import Evaluation
from cluster_core.replication.messaging.methods import Method
from cluster_core.replication.replica import Replica
from cluster_core.replication.router import confirm
from cluster_core.storage import keys
from cluster_core.topology.membership.members import Member, MemberList
from cluster_core.topology.placement.balance import (
    next_wanted,
    shortfall,
    unfinished_moves,
    yet_to_move,
)
from cluster_core.topology.placement.founding import founding_places
from cluster_core.topology.placement.layout import Holder, Layout, Standing, Wanted
from cluster_core.topology.placement.meta_voters import next_voters

__all__ = ["Rebalancer", "Rebalancing"]

log = logging.getLogger("kotoba.rebalancer")

LOOK_EVERY_S: Final = 0.5

_REBALANCING: Final = b"rebalancing"
"""The name of the meta group's state key for the operator's settings."""


class Rebalancing(msgspec.Struct, array_like=True, frozen=True):
    """The operator's settings for the rebalancer."""

    paused: bool = False
    """If true, no move starts automatically. Moves in progress finish."""
    leader_zones: tuple[str, ...] = ()
    """The preferred zones or regions for leaders, best first. Only those with a voter count."""


class _RebalanceCommand(msgspec.Struct, array_like=True, frozen=True):
    """A change of settings. None leaves a setting unchanged."""

    paused: bool | None
    leader_zones: tuple[str, ...] | None


_encode: Final = msgspec.msgpack.Encoder().encode
_decode: Final = msgspec.msgpack.Decoder(Rebalancing).decode

_CHANGE: Final = Method("rebalancing.change", _RebalanceCommand, Rebalancing)


class Rebalancer:
    """Runs the control loop.

    ``heard`` holds the reachable servers, ``full()`` returns those with full disks, and
    ``silent_s(node)`` the time for which a server's replicas have been silent. ``filling()``
    returns the unfinished copies to learners.
    """

    def __init__(
        self,
        meta: MetaGroup,
        members: Members,
        placements: Placements,
        config: ClusterConfig,
        replication_factor: int,
        *,
        own: NodeId,
        heard: Collection[NodeId],
        full: Callable[[], Collection[NodeId]],
        silent_s: Callable[[NodeId], float],
        filling: Callable[[], Awaitable[Collection[object]]],
    ) -> None:
        self._meta = meta
        self._members = members
        self._placements = placements
        self._replication_factor = replication_factor
        self._moves_max = config.replication.moves_max
        self._replace_after_s = config.replication.node_failure_timeout_ms / 1000
        self._own = own
        self._heard = heard
        self._full = full
        self._silent_s = silent_s
        self._filling = filling
        self._at_rest: object = None
        """The last inputs for which there was nothing to do."""
        self._unfinished: tuple[object, Mapping[GroupId, int]] = (None, {})
        """The last result of :meth:`unfinished`, after the inputs that it was computed from."""
        self._moves = False
        """True if the last log message said that replicas are moving."""
        meta.serve(_CHANGE, self._serve_change)

    # Operator settings.

    @property
    def wanted(self) -> Rebalancing:
        """The locally applied settings."""
        replica = self._meta.replica
        value = None if replica is None else replica.state(_REBALANCING)
        return Rebalancing() if value is None else _decode(value)

    async def change(
        self, *, paused: bool | None, leader_zones: Collection[str] | None, deadline: float
    ) -> Rebalancing:
        """Pause, resume or set the leader zones. None leaves a setting unchanged.

        Returns once every move that may start now has started.
        """
        zones = None if leader_zones is None else tuple(leader_zones)
        return await self._meta.ask(_CHANGE, _RebalanceCommand(paused, zones), deadline)

    async def _serve_change(self, peer: NodeId, request: _RebalanceCommand) -> Rebalancing:
        replica, evaluation = self._meta.leading()
        before = self._newest(evaluation)
        after = Rebalancing(
            before.paused if request.paused is None else request.paused,
            before.leader_zones if request.leader_zones is None else request.leader_zones,
        )
        if after == before:
            await confirm(replica)
        else:
            draft = self._meta.draft(replica)
            draft.put(keys.state(META_GROUP, _REBALANCING), _encode(after))
            await self._meta.propose(replica, draft)
        for _ in range(2):  # a round changes either members or replicas
            await self._look()
        return after

    def _newest(self, evaluation: Evaluation) -> Rebalancing:
        value = evaluation.plain(keys.state(META_GROUP, _REBALANCING))
        return Rebalancing() if value is None else _decode(value)

    # The control loop.

    async def run(self) -> None:
        """Run rounds whenever this server is the meta leader, until cancelled."""
        looks = Ticker(LOOK_EVERY_S)
        while True:
            await looks.next()
            try:
                await self._look()
            except NoLeader:
                self._moves = bool(self._placements.unsettled)
            except (KotobaError, TimeoutError) as error:
                log.debug("rebalancing will be retried: %r", error)

    async def _look(self) -> None:
        replica, evaluation = self._meta.leading()
        self._placements.refresh()
        members = self._members.newest(evaluation)
        if members.version != self._members.applied.version:
            return  # wait until the previous change is applied
        after = (
            members.prefer(self._meta_voters(members))
            .remove(self._gone(members, replica))
            .hear({*self._heard, self._own})
        )
        if after is not members:
            await self._members.change(lambda newest: after if newest == members else newest)
            return
        if self._newest(evaluation).paused:
            return
        await self._place(self.holders(members), self.wanted.leader_zones)

    async def _place(self, holders: list[Holder], leader_zones: Sequence[str]) -> None:
        tables = self._placements.tables
        known = (holders, self._placements.version, leader_zones)
        if known == self._at_rest:
            return  # recomputing takes milliseconds with a thousand partitions
        wanted = next_wanted(
            holders,
            tables,
            replication_factor=self._replication_factor,
            moves_max=self._moves_max,
            leader_zones=leader_zones,
            databases=self._databases(),
        )
        is_settled = not wanted and all(table.settled for table in tables.values())
        if is_settled and self._moves and await self._filling():
            return
        self._tell(holders, is_done=is_settled)
        if wanted:
            await self._placements.want(wanted)
        else:
            self._at_rest = known

    def _databases(self) -> dict[GroupId, int]:
        owners = self._placements.databases.owners
        return {group: info.id for group, info in owners.items() if info.id and info.is_live}

    def _tell(self, holders: list[Holder], *, is_done: bool) -> None:
        """Log the start and the end of a rebalancing."""
        if is_done and self._moves:
            log.info("every replica is where it belongs")
        elif not is_done and not self._moves:
            left = yet_to_move(
                holders, self._placements.tables, replication_factor=self._replication_factor
            )
            if not left:
                return
            log.info("%d replicas begin to move; for progress, run kotoba rebalance", left)
        self._moves = not is_done

    def _meta_voters(self, members: MemberList) -> tuple[ReplicaId, ...]:
        numbers = {member.node_id: member.number for member in members}
        nodes = {number: node for node, number in numbers.items()}
        voters = [nodes[number] for number in members.voters if number in nodes]
        wanted = next_voters(self.holders(members), voters, self.wanted.leader_zones)
        return tuple(numbers[node] for node in wanted)

    def _gone(self, members: MemberList, replica: Replica) -> list[NodeId]:
        """Return the leaving members that are in no partition and no meta quorum.

        A wanted meta voter stays until it has a replacement; otherwise only two would be left.
        """
        leaving = {one.node_id: one.number for one in members if one.state in ("draining", "lost")}
        if not leaving:
            return []
        configuration = replica.raft.configuration
        quorums = {*members.voters, *configuration.voters, *configuration.outgoing}
        holding = {
            node
            for group, table in self._placements.tables.items()
            if group != META_GROUP
            for node in table.members.values()
        }
        return [
            node
            for node, number in leaving.items()
            if node not in holding and number not in quorums
        ]

    def require_places(self, members: MemberList) -> None:
        """Raise InvalidRequest unless all leaving members and witnesses can give up their votes."""
        leaving = [
            member.node_id
            for member in members
            if member.state == "draining" or member.given_up or member.role == "witness"
        ]
        missing = shortfall(self.holders(members), self._placements.tables, leaving)
        if missing is not None:
            why = str(missing)
            raise InvalidRequest(why, errors=[{"where": "node_id", "why": why}])

    def found(self, groups: Sequence[GroupId]) -> list[Wanted]:
        """Choose the first members of new groups. Raises Unavailable if too few servers can."""
        _, evaluation = self._meta.leading()
        holders = self.holders(self._members.newest(evaluation))
        layout = Layout(holders, self._placements.tables, self._replication_factor)
        return list(founding_places(layout, groups, self.wanted.leader_zones))

    def unfinished(self, members: MemberList) -> Mapping[GroupId, int]:
        """The partitions with a move under way or planned, and how many replicas each has to move.
        Cached, since every status request asks."""
        holders, _ = inputs = self.holders(members), self._placements.version
        if inputs != self._unfinished[0]:
            moves = unfinished_moves(
                holders,
                self._placements.tables,
                replication_factor=self._replication_factor,
                databases=self._databases(),
            )
            self._unfinished = inputs, moves
        return self._unfinished[1]

    def has_meta_voters(self, members: MemberList, replica: Replica) -> bool:
        """True if the meta group's applied configuration has the voters that it should have."""
        configuration = replica.raft.applied_configuration
        is_final = set(configuration.voters) == set(self._meta_voters(members))
        return is_final and not configuration.is_joint

    def holders(self, members: MemberList) -> list[Holder]:
        """Convert the members to the balancer's input."""
        return [
            Holder(
                node=member.node_id,
                standing=self._standing(member),
                zone=member.zone,
                witness=member.role == "witness",
                weight=member.virtual_nodes,
            )
            for member in members
            if member.state != "joining"
        ]

    def _standing(self, member: Member) -> Standing:
        node = member.node_id
        is_heard = (node == self._own or node in self._heard) and member.damage is None
        is_silent = self._silent_s(node) >= self._replace_after_s
        if member.state in ("draining", "lost"):  # if back, it votes for its successor
            return "draining" if is_heard and not is_silent else "lost"
        if is_silent or (member.given_up and not is_heard):
            return "silent"
        if is_heard:
            return "full" if node in self._full() else "place"
        return "keeps"
