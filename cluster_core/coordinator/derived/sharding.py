"""Sharding of derived data: which properties and search indexes a server keeps, and who has others.

A server keeps derived data for the whole database while that fits its budgets, and otherwise only
for the partitions of its own replicas. The decision is local and needs no agreement: a request
names its partitions, and a server that cannot answer for all of them refuses it.
"""

import asyncio
from collections import Counter
from collections.abc import Awaitable, Callable, Collection, Hashable, Iterable
from dataclasses import dataclass, field
from typing import Final

from cluster_core.common.types import NodeId, Partition, group_of
from cluster_core.coordinator.derived.hedging import Hedges, Progress
from cluster_core.errors import OutcomeUnknown, RetryError, Unavailable
from cluster_core.replication.router import Router
from cluster_core.scan.scatter_gather import together

__all__ = ["CATCH_UP_S", "Sharding"]

CATCH_UP_S: Final = 2.0
"""A holder refuses a piece or a search if its derived data takes longer to reach the snapshot."""
ROUND_PAUSE_S: Final = 0.1
"""The pause before replicas that have all failed are asked again."""
_CHECK_EVERY_S: Final = 0.25


class Sharding:
    """The sharding of one database, as one server sees it."""

    def __init__(self, router: Router) -> None:
        self._router = router
        self._hedges = Hedges()
        self._oversized: set[Hashable] = set()

    def weigh(self, structure: Hashable, whole_bytes: float, bytes_max: int) -> None:
        """Note the size that a structure has, or would have, for the whole database.

        It demands sharding once it exceeds its budget, and until it falls below half of that.
        """
        if whole_bytes > bytes_max:
            self._oversized.add(structure)
        elif 2 * whole_bytes <= bytes_max:
            self._oversized.discard(structure)

    def held(self) -> frozenset[Partition] | None:
        """Return the partitions to keep derived data for, or None for the whole database."""
        if not self._is_needed():
            return None
        return frozenset(filter(self._has_replica, self._router.partitions))

    def _is_needed(self) -> bool:
        return bool(self._oversized) and not all(map(self._has_replica, self._router.partitions))

    def _has_replica(self, partition: Partition) -> bool:
        return self._router.node_id in self._router.nodes_of(group_of(partition))

    def holders(
        self, partitions: Iterable[Partition], failed: Collection[NodeId] = ()
    ) -> dict[NodeId, list[Partition]]:
        """Assign partitions to connected servers with a replica. One that has none is left out.

        The load is even, and all servers choose alike whichever partitions they ask for. Each
        partition is thus hot on one of its replicas only.
        """
        router, wanted = self._router, set(partitions)
        live = (router.rpc.peers | {router.node_id}).difference(failed)
        loads, holders = Counter[NodeId](), dict[NodeId, list[Partition]]()
        for partition in router.partitions:
            desired, table = router.nodes_of(group := group_of(partition)), router.tables[group]
            servers = [it for it in desired if it in live]
            if servers := servers or [it for it in table.members.values() if it in live]:
                loads[server := min(servers, key=loads.__getitem__)] += 1
                if partition in wanted:
                    holders.setdefault(server, []).append(partition)
        return holders

    async def scatter[T](
        self,
        partitions: Iterable[Partition],
        ask: Callable[[NodeId, list[Partition]], Awaitable[T]],
        *,
        deadline: float = 0.0,
        fallback: Callable[[list[Partition]], Awaitable[T]] | None = None,
        suspects: set[NodeId] | None = None,
    ) -> list[T]:
        """Ask holders concurrently, and return answers that cover each partition exactly once.

        ``ask`` must only read, and bound its own time. If it raises a RetryError or OutcomeUnknown,
        its partitions go to their other replicas. Those that all replicas have failed are asked for
        again until ``deadline``, and then go to ``fallback``. Without one this raises Unavailable.
        A late request is hedged, so calls of ``ask`` may overlap in their partitions.

        ``suspects`` collects the servers that fail. A later call with that set asks them last.
        Otherwise a server that hangs would delay every request of a statement.
        """
        avoided = self._hedges.avoided().union(suspects or ())
        scatter = _Scatter(self, self._hedges, ask, set(partitions), avoided)
        answers, missing, failures = scatter.answers, scatter.missing, scatter.failures
        await scatter.spread(missing, frozenset())
        if missing and avoided:
            avoided.clear()
            await scatter.spread(missing, frozenset(failures))
        while missing and self._router.may_try_again(deadline - ROUND_PAUSE_S):
            await asyncio.sleep(ROUND_PAUSE_S)
            avoided.clear()  # a holder that was left as late may be the only one that can answer
            await scatter.spread(missing, frozenset())
        if suspects is not None:
            suspects.clear()
            suspects.update(avoided, failures)
        if not missing:
            return answers
        if fallback is None:
            title = self._router.partitions.title_of(group_of(min(missing)))
            raise Unavailable(f"no server with a replica of {title} has answered: {scatter.reason}")
        return [*answers, await fallback(sorted(missing))]


@dataclass
class _Scatter[T]:
    """The state of one call of :meth:`Sharding.scatter`."""

    sharding: Sharding
    hedges: Hedges
    ask: Callable[[NodeId, list[Partition]], Awaitable[T]]
    missing: set[Partition]
    avoided: set[NodeId]
    answers: list[T] = field(default_factory=list)
    failures: set[NodeId] = field(default_factory=set)
    progress: Progress = field(default_factory=Progress)
    reason: str = "none is connected"

    async def spread(self, part: Iterable[Partition], failed: frozenset[NodeId]) -> None:
        holders = self.sharding.holders(part, failed).items()
        await together([self._attempt(server, some, failed | {server}) for server, some in holders])

    async def _attempt(
        self, server: NodeId, part: list[Partition], asked: frozenset[NodeId]
    ) -> None:
        if server not in self.avoided:
            tasks = [asyncio.create_task(self._request(server, part))]
            try:
                if await self._needs_hedge(tasks[0], server, part, asked):
                    if self.hedges.allows(self.progress):
                        with self.hedges.running(self.progress, server):
                            tasks.append(asyncio.create_task(self.spread(part, asked)))
                            await self._race(tasks, server, part)
                    else:  # another statement has overtaken it: move the request
                        self.avoided.add(server)
            finally:
                for task in tasks:
                    task.cancel()
                await asyncio.gather(*tasks, return_exceptions=True)
        if rest := self.missing.intersection(part):
            await self.spread(rest, asked)

    async def _request(self, server: NodeId, part: list[Partition]) -> None:
        try:
            with self.progress.request():
                answer = await self.ask(server, part)
        except (RetryError, OutcomeUnknown) as error:
            self.reason = error.detail
            self.failures.add(server)
        else:
            self._accept(answer, part)

    def _accept(self, answer: T, part: list[Partition]) -> None:
        if self.missing.issuperset(part):  # or a hedge has answered for some of them
            self.answers.append(answer)
            self.missing.difference_update(part)

    async def _needs_hedge(
        self,
        request: asyncio.Task[None],
        server: NodeId,
        part: list[Partition],
        asked: frozenset[NodeId],
    ) -> bool:
        """Wait until ``request`` has ended, or other replicas may be asked too."""
        waited_s = 0.0
        while not request.done():
            is_due = self.progress.is_straggler(waited_s)
            if is_due and (self.hedges.allows(self.progress) or server in self.hedges.avoided()):
                others = self.sharding.holders(part, asked | self.avoided)
                if sum(map(len, others.values())) == len(part):
                    return True
            await asyncio.wait([request], timeout=_CHECK_EVERY_S)
            waited_s += _CHECK_EVERY_S
        request.result()
        return False

    async def _race(
        self, tasks: list[asyncio.Task[None]], server: NodeId, part: list[Partition]
    ) -> None:
        """Wait until the request to ``server``, which is the first task, or its hedge answers."""
        pending = set(tasks)
        while pending and not self.missing.isdisjoint(part):
            done, pending = await asyncio.wait(pending, return_when=asyncio.FIRST_COMPLETED)
            for task in filter(done.__contains__, tasks):
                task.result()
        if not tasks[0].done():
            self.failures.add(server)
            self.hedges.avoid(server)
