"""Meta group client and command dispatch: how a server changes the catalog.

A command has two halves, side by side in one module of this package. Any server sends a request to
the group's leader (:meth:`MetaGroup.ask`), naming a method (:meth:`MetaGroup.serve`). The handler
runs only at the leader: it reads the current state, writes its changes into a draft and proposes
it, all in one turn of the event loop. Every server has a replica of the meta group, and finds the
outcome there (:attr:`MetaGroup.replica`).

Each database has its own index definitions, mode and restore job, which it reaches through a view
(:meth:`MetaGroup.for_database`). Their keys have one prefix, so a drop deletes one range.

For an example, see ``Motto`` in ``tests/simulation/scenarios/replication/test_meta_group.py``.
"""

import asyncio
from collections.abc import Awaitable, Callable
from copy import copy

from cluster_core.common.config import ClusterConfig
from cluster_core.common.hlc import HybridClock
from cluster_core.common.scheduling.deadlines import within
from cluster_core.common.types import META_GROUP, NodeId
from cluster_core.errors import ClockCeiling, KotobaError, NoLeader, OutcomeUnknown
from cluster_core.replication.evaluation import Draft, Evaluation
from cluster_core.replication.messaging.methods import Method
from cluster_core.replication.mode import Mode
from cluster_core.replication.replica import Replica
from cluster_core.replication.router import Router
from cluster_core.storage import keys

__all__ = ["MetaGroup"]


class MetaGroup:
    """Routes catalog commands to the meta group's leader, and proposes them there."""

    def __init__(self, router: Router, clock: HybridClock, config: ClusterConfig) -> None:
        self.database = router.database
        self._router = router.for_catalog()
        self._view = router
        self.cluster_version = router.cluster_version
        self.value_gate = router.value_gate
        self._rpc = router.rpc
        self._clock = clock
        self._timeout_s = config.limits.timeout_ms / 1000

    def for_database(self, database: int) -> MetaGroup:
        """Return a view of the keys of ``database``, which need not be open. RPC is unchanged."""
        view = copy(self)
        view.database = database
        return view

    def key(self, name: bytes) -> bytes:
        """Return the key of a state that each database has its own of."""
        return keys.state(META_GROUP, name, self.database)

    def state(self, name: bytes) -> bytes | None:
        """Return the locally applied value under :meth:`key`."""
        replica = self.replica
        return None if replica is None else replica.state(name, self.database)

    @property
    def replica(self) -> Replica | None:
        """The local replica of the meta group; None while there is no readable one."""
        replica = self._router.host.replicas.get(META_GROUP)
        return None if replica is None or replica.failed is not None else replica

    @property
    def storage_error(self) -> KotobaError | None:
        """The error that has stopped the store, and with it the local replica."""
        return self._router.host.storage_error

    def mode(self) -> Mode:
        """Return the database's mode as known locally. Each partition also has its own."""
        replica = self.replica
        if replica is None:
            return Mode()
        return replica.catalogs.mode(self.database) if self.database else replica.mode

    async def ask[RequestT, ResponseT](
        self, method: Method[RequestT, ResponseT], request: RequestT, deadline: float
    ) -> ResponseT:
        """Send a request to the group's leader and return its response.

        Raises NoLeader, CutOff or Unavailable if certainly nothing was committed, OutcomeUnknown at
        ``deadline``, or the leader's error.
        """

        may_decide = False
        """True while a leader may be processing the request."""

        async def ask(node: NodeId) -> ResponseT:
            nonlocal may_decide
            if self._view.is_dropped:  # the leader would refuse it until the deadline
                raise self._view.closed_error()
            may_decide = True
            try:
                return await self._rpc.call(node, method, request, deadline)
            except NoLeader:
                may_decide = False
                raise

        try:
            async with asyncio.timeout_at(deadline):
                return await self._router.at_leader(META_GROUP, deadline, ask, for_client=True)
        except TimeoutError:
            if may_decide:
                raise OutcomeUnknown(
                    "the cluster's leader did not respond in time; the change may be committed"
                ) from None
            raise NoLeader(
                "the cluster has no leader; electing one needs a majority of the servers"
            ) from None

    async def ask_peers[RequestT, ResponseT](
        self, method: Method[RequestT, ResponseT], request: RequestT, deadline: float
    ) -> list[ResponseT]:
        """Return the responses of all reachable peers, each from its possibly stale state."""
        rpc = self._rpc
        return await rpc.call_each(sorted(rpc.peers), method, request, deadline)

    # At the leader.

    def serve[RequestT, ResponseT](
        self,
        method: Method[RequestT, ResponseT],
        serve: Callable[[NodeId, RequestT], Awaitable[ResponseT]],
    ) -> None:
        """Register ``serve`` as the handler of ``method``, for local and remote requests."""

        async def serve_or_defer(peer: NodeId, request: RequestT) -> ResponseT:
            try:
                return await serve(peer, request)
            except ClockCeiling as error:  # over after one sync; NoLeader makes `ask` try again
                raise NoLeader(error.detail) from None

        self._rpc.serve(method, serve_or_defer)

    def leading(self) -> tuple[Replica, Evaluation]:
        """See :meth:`Router.leading`. The evaluation has this database's mode and indexes."""
        replica, evaluation = self._router.leading(META_GROUP)
        return replica, evaluation.for_database(self.database)

    def draft(self, replica: Replica) -> Draft:
        """Begin a command with a fresh timestamp."""
        draft = replica.draft()
        draft.advance(self._clock.now())
        return self.within(draft)

    def within(self, draft: Draft) -> Draft:
        """Return the same command, for changes to the mode and the indexes of this database."""
        return draft.for_database(self.database)

    async def propose(self, replica: Replica, draft: Draft) -> None:
        """Propose ``draft`` and wait until it is applied here. Call it in the turn that filled it.

        The command commits whether or not the requester still waits, so it has its own deadline.
        """
        await replica.propose(draft, within(self._timeout_s))
