"""How a node has the meta group decide something.

A command of the meta group has two halves, side by side in one file of this folder. Any node *asks*
its leader (:meth:`MetaGroup.ask`), with the name under which the other half is *served*
(:meth:`MetaGroup.serve`). That half runs at the leader alone: it looks at what was decided before,
writes what changes into a draft, and proposes it, all in one turn of the loop. Every node has a
replica of this group, so each finds the outcome in its own (:attr:`MetaGroup.replica`).

The smallest one, to be copied, is ``Motto`` in ``tests/simulation/scenarios/test_meta_group.py``.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable

from cluster_core.common.config import ClusterConfig
from cluster_core.common.deadlines import within
from cluster_core.common.hlc import HybridClock
from cluster_core.common.types import META_GROUP, NodeId
from cluster_core.errors import ClockCeiling, NoLeader, OutcomeUnknown
from cluster_core.replication.evaluation import Draft, Evaluation
from cluster_core.replication.mode import Mode
from cluster_core.replication.replica import Replica
from cluster_core.replication.router import Router

__all__ = ["MetaGroup"]

Serve = Callable[[NodeId, bytes], Awaitable[bytes]]


class MetaGroup:
    """See the module."""

    def __init__(self, router: Router, clock: HybridClock, config: ClusterConfig) -> None:
        self._router = router
        self._clock = clock
        self._timeout_s = config.limits.timeout_ms / 1000
        self._served: dict[str, Serve] = {}

    @property
    def replica(self) -> Replica | None:
        """This node's own, with what it has applied; None while it has none that can be read."""
        replica = self._router.host.replicas.get(META_GROUP)
        return None if replica is None or replica.failed is not None else replica

    def mode(self) -> Mode:
        """Of the cluster, as far as this node knows; each partition has its own."""
        replica = self.replica
        return Mode() if replica is None else replica.mode

    async def ask(self, method: str, body: bytes, deadline: float) -> bytes:
        """What the group's leader answers. Raises NoLeader (certainly nothing was decided),
        OutcomeUnknown at ``deadline``, or what the leader refuses it with."""

        may_decide = False
        """Whether somebody is at work on it."""

        async def ask(node: NodeId) -> bytes:
            nonlocal may_decide
            may_decide = True
            try:
                if node == self._router.node_id:
                    return await self._served[method](node, body)
                return await self._router.rpc.request(node, method, body, deadline=deadline)
            except NoLeader:
                may_decide = False
                raise

        try:
            async with asyncio.timeout_at(deadline):
                return await self._router.at_leader(META_GROUP, deadline, ask)
        except TimeoutError:
            if may_decide:
                raise OutcomeUnknown(
                    "the leader of the cluster did not answer in time, and may have decided it"
                ) from None
            raise NoLeader(
                "the cluster has no leader, which takes a majority of the nodes"
            ) from None

    async def ask_peers(self, method: str, body: bytes, deadline: float) -> list[bytes]:
        """What the nodes in reach answer, each by what it knows itself, which may be old."""
        rpc = self._router.rpc
        asked = [rpc.request(peer, method, body, deadline=deadline) for peer in sorted(rpc.peers)]
        answers = await asyncio.gather(*asked, return_exceptions=True)
        return [answer for answer in answers if isinstance(answer, bytes)]

    # At its leader.

    def serve(self, method: str, serve: Serve) -> None:
        """Let ``serve`` answer what is asked under the name ``method``, here or by a peer."""

        async def serve_or_defer(peer: NodeId, body: bytes) -> bytes:
            try:
                return await serve(peer, body)
            except ClockCeiling as error:  # over after one sync; NoLeader makes `ask` try again
                raise NoLeader(error.detail) from None

        self._served[method] = serve_or_defer
        self._router.rpc.handle(method, serve_or_defer)

    def leading(self) -> tuple[Replica, Evaluation]:
        """See :meth:`Router.leading`."""
        return self._router.leading(META_GROUP)

    def draft(self, replica: Replica) -> Draft:
        """A command in the making, at a time of its own."""
        draft = replica.draft()
        draft.advance(self._clock.now())
        return draft

    async def propose(self, replica: Replica, draft: Draft) -> None:
        """In the turn that filled ``draft``; returns when it is applied here. It is decided whether
        or not the one who asked still waits, so its time is not his."""
        await replica.propose(draft, within(self._timeout_s))
