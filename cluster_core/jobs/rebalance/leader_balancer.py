"""Leader balancing: decides when to transfer Raft leadership, and to which server.

There are four kinds of leader transfer:

- *home*: to the partition table's preferred leader, once it is stable and has caught up;
- *away*: from a server with a full disk or a clock that is far ahead;
- *over*: from a server that is stopping, for all its groups;
- *on request*: to a server that an operator named, which becomes the preferred leader.
"""

import asyncio
from collections.abc import Collection
from typing import Final

import msgspec

from cluster_core.common.scheduling.deadlines import within
from cluster_core.common.scheduling.supervision import spawn
from cluster_core.common.types import META_GROUP, GroupId, NodeId
from cluster_core.errors import OutcomeUnknown
from cluster_core.raft.roles import Role
from cluster_core.replication.messaging.methods import EMPTY, Method
from cluster_core.replication.replica import Replica
from cluster_core.replication.router import Router
from cluster_core.replication.watches import Selection

__all__ = ["LeaderBalancer"]

TRANSFERS_MAX: Final = 8
"""Transfers to preferred leaders per round, so that a returning server is not flooded."""

PREFER_AFTER_S: Final = 2.0
"""The time that a peer must be connected before leadership returns to it."""

HAND_OVER_LOOK_S: Final = 0.02

LEAVE_TIMEOUT_S: Final = 0.5
"""The timeout for telling a peer that this server is stopping."""

TRANSFER_LOOK_S: Final = 0.05
"""The interval for repeating a requested transfer and checking its result."""


class _Transfer(msgspec.Struct, array_like=True, frozen=True):
    group: GroupId
    node: NodeId


_TRANSFER: Final = Method("leader.transfer", _Transfer, EMPTY)
_LEAVING: Final = Method("leader.leaving", EMPTY, EMPTY)


class LeaderBalancer:
    """Starts leader transfers. The caller keeps ``peers_up``, each peer's connect time, current."""

    def __init__(self, router: Router, peers_up: dict[NodeId, float]) -> None:
        self._router = router
        self._host = router.host
        self._tables = router.tables
        self._peers_up = peers_up
        self._displaced = Selection(self._host.watch(), self._may_be_displaced)
        self._leaving: set[NodeId] = set()
        """Connected peers that are about to stop. No leadership is transferred to them."""
        router.rpc.serve(_TRANSFER, self._serve_transfer)
        router.rpc.serve(_LEAVING, self._serve_leaving)

    def on_peer_up(self, peer: NodeId) -> None:
        """Clear the peer's leaving mark: it has restarted, or will announce that it is leaving."""
        self._leaving.discard(peer)

    def preferred(self, group: GroupId) -> NodeId:
        table = self._tables[group]
        return table.members[table.voters[0]]

    def _may_be_displaced(self, replica: Replica) -> bool:
        """True for a leader that is not the preferred one. A new table wakes only a partition."""
        if replica.evaluation is None:
            return False
        return replica.group == META_GROUP or self.preferred(replica.group) != self._host.node_id

    def send_home(self, now: float, unfit: Collection[NodeId]) -> None:
        """Transfer groups to their preferred leaders, except to ``unfit`` servers."""
        sent = 0
        for replica in self._displaced.replicas():
            home = self.preferred(replica.group)
            since = self._peers_up.get(home)
            if sent == TRANSFERS_MAX or since is None or now - since < PREFER_AFTER_S:
                continue
            if home in unfit or home in self._leaving or home in replica.shunned:
                continue
            if any(node in self._peers_up for node in self._targets(replica)):
                continue  # the new leader would restart the copy, if it can reach the target
            if _is_level(replica, home):
                sent += self._host.transfer(replica, home)

    def _targets(self, replica: Replica) -> list[NodeId]:
        """Return the servers with learners that are to become voters."""
        table = self._tables[replica.group]
        return [table.members[one] for one in replica.raft.learners if one in table.voters]

    def send_away(self, unfit: Collection[NodeId], *, all_of_them: bool) -> None:
        """Transfer leadership to voters that are not ``unfit``.

        Affects groups that have disk space only elsewhere, or all groups with ``all_of_them``.
        """
        if not unfit:
            return
        for replica in self._host.replicas.values():
            if all_of_them or (replica.room == "elsewhere" and replica.evaluation is not None):
                fit = [node for node in self._heirs(replica) if node not in unfit]
                if replica.is_leader:
                    self._transfer(replica, fit)

    async def lead_at(self, group: GroupId, node: NodeId, deadline: float) -> None:
        """Wait until the voter ``node`` leads ``group``. Raises OutcomeUnknown."""
        request = _Transfer(group, node)
        loop = asyncio.get_running_loop()
        while (leader := self._router.ready_leader(group)) != node:
            if loop.time() + TRANSFER_LOOK_S >= deadline:
                raise OutcomeUnknown(f"{node} does not lead the partition yet")
            if leader == self._router.node_id:
                await self._serve_transfer(node, request)
            elif leader is not None:
                self._router.rpc.notify(leader, _TRANSFER, request)
            else:
                await self._router.leaders([group], min(deadline, loop.time() + TRANSFER_LOOK_S))
            await asyncio.sleep(TRANSFER_LOOK_S)

    async def _serve_transfer(self, peer: NodeId, request: _Transfer) -> None:
        replica, _ = self._router.leading(request.group)
        self._host.transfer(replica, request.node)

    async def hand_over(self, grace_s: float) -> None:
        """Transfer all leaderships and accept no new ones, for a graceful shutdown.

        Returns when that is done and no local proposal is undecided, or after ``grace_s``. Peers
        are told first: otherwise one could transfer a group back to its preferred leader here,
        leaving it leaderless for an election timeout.
        """
        loop = asyncio.get_running_loop()
        deadline = loop.time() + grace_s
        self._host.retire()
        farewell = spawn(self._say_leaving(within(min(grace_s, LEAVE_TIMEOUT_S))))
        while loop.time() < deadline and self._host.storage_error is None:
            replicas = self._host.replicas.values()
            pending = not farewell.done() or any(
                replica.queued or replica.raft.role is Role.CANDIDATE for replica in replicas
            )
            for replica in replicas:
                if replica.is_leader and self._transfer(replica, self._heirs(replica)):
                    pending = True
            if not pending:
                break
            await asyncio.sleep(HAND_OVER_LOOK_S)
        farewell.cancel()
        await asyncio.gather(farewell, return_exceptions=True)

    async def _say_leaving(self, deadline: float) -> None:
        rpc = self._router.rpc
        await rpc.call_each(sorted(rpc.peers), _LEAVING, None, deadline)

    async def _serve_leaving(self, peer: NodeId, request: None) -> None:
        self._leaving.add(peer)
        self._host.abort_transfers(peer)

    def _heirs(self, replica: Replica) -> list[NodeId]:
        """Return the group's other voters that are connected and can take over."""
        nodes = [replica.members.get(voter) for voter in replica.raft.voters]
        unwilling = self._leaving | replica.shunned
        return [node for node in nodes if node in self._peers_up and node not in unwilling]

    def _transfer(self, replica: Replica, heirs: list[NodeId]) -> bool:
        """Transfer to one of ``heirs``, spread by group and preferring one that has caught up.

        Returns False if there is none.
        """
        if heirs:
            fit = [node for node in heirs if _is_level(replica, node)] or heirs
            self._host.transfer(replica, fit[replica.group % len(fit)])
        return bool(heirs)


def _is_level(replica: Replica, node: NodeId) -> bool:
    target = replica.voter_at(node)
    return target is not None and replica.raft.match_index(target) >= replica.raft.commit
