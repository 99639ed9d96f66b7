"""The rebalancer: the leader of the meta group looks after members and replicas, so that nobody has
to.

Again and again it compares what is wanted with who is there, and takes the next step of each kind;
it remembers nothing, so the next leader goes on where it was:

1. *The meta group's voters* follow the members (``placement/meta_voters.py``).
2. *Who has left is let go*: a member that drains, or was said to be lost, is removed once no
   partition's configuration has it, nor the meta group's quorums.
3. *Replicas* are wanted where they belong (``placement/balance.py``): a few partitions at a time.
   What comes of it is the business of ``local_replicas.py`` and ``replica_mover.py``.

A node that is not heard keeps what it has, for it may only restart. After ``node_failure_timeout``
others replace it, if neither this node nor a majority of the members has heard it; or at once, when
an operator has given it up. So they do when it goes on without its disk. Only an operator removes
members.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Collection, Mapping, Sequence
from typing import Final

import msgspec

from cluster_core.catalog.members import Members
from cluster_core.catalog.meta_group import MetaGroup
from cluster_core.catalog.placements import Placements
from cluster_core.common.config import ClusterConfig
from cluster_core.common.deadlines import Ticker
from cluster_core.common.types import META_GROUP, GroupId, NodeId, ReplicaId
from cluster_core.errors import InvalidRequest, KotobaError, NoLeader
from cluster_core.replication.evaluation import Evaluation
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
from cluster_core.topology.placement.layout import Holder, Standing
from cluster_core.topology.placement.meta_voters import next_voters

__all__ = ["Rebalancer", "Rebalancing"]

log = logging.getLogger("kotoba.rebalancer")

LOOK_EVERY_S: Final = 0.5

_REBALANCING: Final = b"rebalancing"
"""Name of the meta group's state that holds what operators want of it."""


class Rebalancing(msgspec.Struct, array_like=True, frozen=True):
    """What operators want of the rebalancer."""

    paused: bool = False
    """Nothing begins to move by itself; what moves already arrives."""
    leader_zones: tuple[str, ...] = ()
    """Zones or regions in which leaders stand where there is a voter, the first one first."""


class _RebalanceCommand(msgspec.Struct, array_like=True, frozen=True):
    """None leaves as it is."""

    paused: bool | None
    leader_zones: tuple[str, ...] | None


_encode: Final = msgspec.msgpack.Encoder().encode
_decode: Final = msgspec.msgpack.Decoder(Rebalancing).decode
_decode_asked: Final = msgspec.msgpack.Decoder(_RebalanceCommand).decode


class Rebalancer:
    """See the module. ``heard`` are the nodes in reach, ``full()`` those without room, and
    ``silent_s(node)`` says for how long nobody has heard the replicas of a node."""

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
        self._at_rest: object = None
        """The members and tables with which there was nothing to want."""
        self._unfinished: tuple[object, Mapping[GroupId, int]] = (None, {})
        """The last result of :meth:`unfinished`, after the inputs that it was computed from."""
        self._moves = False
        """Whether the log says so."""
        meta.serve("rebalancing.change", self._serve_change)

    # What operators want.

    @property
    def wanted(self) -> Rebalancing:
        """As this node has applied it."""
        replica = self._meta.replica
        value = None if replica is None else replica.state(_REBALANCING)
        return Rebalancing() if value is None else _decode(value)

    async def change(
        self, *, paused: bool | None, leader_zones: Collection[str] | None, deadline: float
    ) -> Rebalancing:
        """Pause it or let it go on; say where leaders are to stand. None leaves as it is.
        Returns when all that may move now has begun to."""
        zones = None if leader_zones is None else tuple(leader_zones)
        body = _encode(_RebalanceCommand(paused, zones))
        return _decode(await self._meta.ask("rebalancing.change", body, deadline))

    async def _serve_change(self, peer: NodeId, body: bytes) -> bytes:
        asked = _decode_asked(body)
        replica, evaluation = self._meta.leading()
        before = self._newest(evaluation)
        after = Rebalancing(
            before.paused if asked.paused is None else asked.paused,
            before.leader_zones if asked.leader_zones is None else asked.leader_zones,
        )
        if after == before:
            await confirm(replica)
        else:
            draft = self._meta.draft(replica)
            draft.put(keys.state(META_GROUP, _REBALANCING), _encode(after))
            await self._meta.propose(replica, draft)
        for _ in range(2):  # one look changes members or replicas
            await self._look()
        return _encode(after)

    def _newest(self, evaluation: Evaluation) -> Rebalancing:
        value = evaluation.plain(keys.state(META_GROUP, _REBALANCING))
        return Rebalancing() if value is None else _decode(value)

    # The next steps.

    async def run(self) -> None:
        """Take them while this node leads the meta group, until cancelled."""
        looks = Ticker(LOOK_EVERY_S)
        while True:
            await looks.next()
            try:
                await self._look()
            except NoLeader:
                self._moves = not all(one.settled for one in self._placements.tables.values())
            except (KotobaError, TimeoutError) as error:
                log.debug("rebalancing, next time: %r", error)

    async def _look(self) -> None:
        replica, evaluation = self._meta.leading()
        self._placements.refresh()
        members = self._members.newest(evaluation)
        if members.version != self._members.applied.version:
            return  # one step after the other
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
        known = (holders, dict(tables), leader_zones)
        if known == self._at_rest:
            return  # with a thousand partitions it takes some milliseconds to find that out again
        wanted = next_wanted(
            holders,
            tables,
            replication_factor=self._replication_factor,
            moves_max=self._moves_max,
            leader_zones=leader_zones,
        )
        self._tell(holders, is_done=not wanted and all(one.settled for one in tables.values()))
        if wanted:
            await self._placements.want(wanted)
        else:
            self._at_rest = known

    def _tell(self, holders: list[Holder], *, is_done: bool) -> None:
        """Log that replicas begin to move, and that all have arrived."""
        if is_done and self._moves:
            log.info("every replica is where it belongs")
        elif not is_done and not self._moves:
            left = yet_to_move(
                holders, self._placements.tables, replication_factor=self._replication_factor
            )
            if not left:
                return
            log.info("%d replicas begin to move; how far they are: kotoba rebalance", left)
        self._moves = not is_done

    def _meta_voters(self, members: MemberList) -> tuple[ReplicaId, ...]:
        numbers = {member.node_id: member.number for member in members}
        nodes = {number: node for node, number in numbers.items()}
        voters = [nodes[number] for number in members.voters if number in nodes]
        wanted = next_voters(self.holders(members), voters, self.wanted.leader_zones)
        return tuple(numbers[node] for node in wanted)

    def _gone(self, members: MemberList, replica: Replica) -> list[NodeId]:
        """Those who leave, and are in no partition any more, nor in the meta group's quorums. One
        that is yet wanted there stays until there is another for it: else two would be left."""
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
        """Raise InvalidRequest where those of ``members`` who are to leave cannot, all together, or
        witnesses cannot give up their votes."""
        leaving = [
            member.node_id
            for member in members
            if member.state == "draining" or member.given_up or member.role == "witness"
        ]
        missing = shortfall(self.holders(members), self._placements.tables, leaving)
        if missing is not None:
            why = str(missing)
            raise InvalidRequest(why, errors=[{"where": "node_id", "why": why}])

    def unfinished(self, members: MemberList) -> Mapping[GroupId, int]:
        """The partitions with a move under way or planned, and how many replicas each has to move.
        Cached, since every status request asks."""
        holders, tables = inputs = self.holders(members), dict(self._placements.tables)
        if inputs != self._unfinished[0]:
            moves = unfinished_moves(holders, tables, replication_factor=self._replication_factor)
            self._unfinished = inputs, moves
        return self._unfinished[1]

    def has_meta_voters(self, members: MemberList, replica: Replica) -> bool:
        """True if the meta group's applied configuration has the voters that it should have."""
        configuration = replica.raft.applied_configuration
        is_final = set(configuration.voters) == set(self._meta_voters(members))
        return is_final and not configuration.is_joint

    def holders(self, members: MemberList) -> list[Holder]:
        """The members as those who hold replicas."""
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
        if member.state in ("draining", "lost"):  # who is back votes for its successor
            return "draining" if is_heard and not is_silent else "lost"
        if is_silent or (member.given_up and not is_heard):
            return "silent"
        if is_heard:
            return "full" if node in self._full() else "place"
        return "keeps"
