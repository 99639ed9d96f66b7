"""Requester: routes the claims of one transaction to their leaders, and knows where they are.

It makes no decisions. Servers are listed in a fixed order, so claims that are requested together do
not deadlock.
"""

from collections.abc import Container
from typing import Any, Final

from msgspec.structs import replace

from cluster_core.common.scheduling.deadlines import within
from cluster_core.common.types import GroupId, NodeId, Timestamp
from cluster_core.errors import NoLeader
from cluster_core.graph.evaluation.read_set import PredicateRead
from cluster_core.replication.locking.claim_table import ClaimOwner
from cluster_core.replication.locking.claims import Claim, group_of_key
from cluster_core.replication.router import Router
from cluster_core.replication.waiters import concurrently
from cluster_core.txn.claims.leader import ACQUIRE, ClaimLeader, ClaimRequest, Demotion, Grant
from cluster_core.txn.claims.probes import SILENCE_S

__all__ = ["POLL_S_MAX", "POLL_S_MIN", "Requester"]

POLL_S_MIN: Final = 0.025
POLL_S_MAX: Final = 0.25
"""A waiter looks at its blockers at these intervals. Only one that holds claims can be part of a
deadlock, and starts with the shorter one."""


class Requester:
    """The requests of one owner to the claim tables of all servers."""

    floor: Timestamp = 0
    """A snapshot at this timestamp has every write that preceded a grant."""

    def __init__(self, router: Router, leader: ClaimLeader, owner: ClaimOwner) -> None:
        self.leaders: dict[GroupId, NodeId] = {}
        """The server to which the claims in each group were sent."""
        self.asked: dict[NodeId, bool] = {}
        """The servers that may have claims, each with True if it has confirmed that."""
        self._router = router
        self._leader = leader
        self._owner = owner

    # Routing.

    def moved_groups(self) -> list[GroupId]:
        """Return the groups that have another leader than the one that got their claims."""
        leader_of, known = self._router.ready_leader, self.leaders.items()
        return [group for group, node in known if leader_of(group) not in (node, None)]

    async def find_leaders(self, claim: Claim, timeout_s: float, deadline: float) -> None:
        """Wait ``timeout_s`` for each: a late ``deadline`` must not hide an outage."""
        for group in self._groups_of(claim):
            if self._router.ready_leader(group) is None:
                await self._router.leader_for_client(group, min(deadline, within(timeout_s)))

    def route(self, claim: Claim) -> dict[NodeId, Claim]:
        """Return the share of each leader, in the order of asking. Raises NoLeader."""
        leaders: dict[GroupId, NodeId] = {}
        for group in self._groups_of(claim):
            if (node := self._router.ready_leader(group)) is None:
                raise NoLeader(f"no leader is known for {self._router.partitions.title_of(group)}")
            leaders[group] = node
        self.leaders |= leaders
        return claim.shares(leaders)

    def forget_leaders(self) -> None:
        """Note that a request has failed, so that any server may have lost its claims."""
        self.asked = dict.fromkeys(self.asked, False)
        for group in self.leaders:
            self._router.forget(group)

    def _groups_of(self, claim: Claim) -> list[GroupId]:
        if claim.is_everywhere:
            return list(self._router.partitions.groups)
        return sorted(map(group_of_key, {key[:2] for key in claim.listed()}))

    # Acquiring.

    def request(self, node: NodeId, statement: int, share: Claim, **options: Any) -> ClaimRequest:
        """Return a request for ``node``, which from now on may have claims."""
        groups = [group for group, leader in self.leaders.items() if leader == node]
        is_continued = self.asked.setdefault(node, False)
        return ClaimRequest(self._owner, statement, groups, share, is_continued, **options)

    async def send(self, node: NodeId, request: ClaimRequest, deadline: float) -> Grant:
        poll_s = max(POLL_S_MAX, request.wait_ms / 1000)
        response_due = min(deadline, within(poll_s + SILENCE_S + self._router.host.slack_s))
        grant = await self._router.rpc.call(node, ACQUIRE, request, response_due)
        if node in self.asked:
            self.asked[node] = True
        self.floor = max(self.floor, grant.floor)
        return grant

    async def confirm(self, statement: int, groups: Container[GroupId], deadline: float) -> None:
        """Have the leaders of ``groups`` confirm with a quorum that they still have the claims."""
        sent = []
        for node in self.asked:
            request = self.request(node, statement, Claim(), confirms=True)
            if led := [group for group in request.groups if group in groups]:
                sent.append(self.send(node, replace(request, groups=led), deadline))
        await concurrently(sent)

    # One-way requests to every server that may have claims.

    def demote(self, demotion: Demotion) -> None:
        for node in self.asked:
            self._leader.demote(node, demotion)

    def narrow(self, searches: list[PredicateRead], reads: list[bytes]) -> None:
        for node in self.asked:
            self._leader.narrow(node, self._owner.number, searches, reads)

    def release(self, commit: Timestamp) -> None:
        for node in self.asked:
            self._leader.release(node, self._owner.number, commit)
        self.asked, self.leaders = {}, {}
