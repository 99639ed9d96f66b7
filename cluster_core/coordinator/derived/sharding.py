"""Sharding of derived data: which properties and search indexes a server keeps, and who has others.

A server keeps derived data for the whole database while that fits its budgets, and otherwise only
for the partitions of its own replicas. The decision is local and needs no agreement: a request
names its partitions, and a server that cannot answer for all of them refuses it.
"""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Awaitable, Callable, Collection, Hashable, Iterable
from typing import Final, TypeVar

from cluster_core.common.types import NodeId, Partition, group_of
from cluster_core.common.versions import SHARDED_READS
from cluster_core.errors import OutcomeUnknown, RetryError, Unavailable
from cluster_core.replication.router import Router
from cluster_core.scan.scatter_gather import together

__all__ = ["CATCH_UP_S", "Sharding"]

FORCED = False
"""Tests set this to shard a database of any size, even on a server that has every partition."""
CATCH_UP_S: Final = 2.0
"""A holder refuses a piece or a search if its derived data takes longer to reach the snapshot."""
ROUND_PAUSE_S: Final = 0.1
"""The pause before replicas that have all failed are asked again."""

T = TypeVar("T")


class Sharding:
    """The sharding of one database, as one server sees it."""

    def __init__(self, router: Router) -> None:
        self._router = router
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
        router = self._router
        if not (self._oversized or FORCED) or router.cluster_version() < SHARDED_READS:
            return None
        own = [it for it in router.partitions if router.node_id in router.nodes_of(group_of(it))]
        return frozenset(own) if FORCED or len(own) < router.partitions.count else None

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

    async def scatter(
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

        ``suspects`` collects the servers that fail. A later call with that set asks them last.
        Otherwise a server that hangs would delay every request of a statement.
        """
        answers, missing, reason = list[T](), set(partitions), "none is connected"
        avoided, failures = set(suspects or ()), set[NodeId]()

        async def spread(part: Iterable[Partition], failed: frozenset[NodeId]) -> None:
            await together([attempt(*it, failed) for it in self.holders(part, failed).items()])

        async def attempt(server: NodeId, part: list[Partition], failed: frozenset[NodeId]) -> None:
            nonlocal reason
            if server not in avoided:
                try:
                    answers.append(await ask(server, part))
                except (RetryError, OutcomeUnknown) as error:
                    reason = error.detail
                    failures.add(server)
                else:
                    missing.difference_update(part)
                    return
            await spread(part, failed | {server})

        await spread(missing, frozenset())
        if missing and avoided:
            avoided.clear()
            await spread(missing, frozenset(failures))
        while missing and self._router.may_try_again(deadline - ROUND_PAUSE_S):
            await asyncio.sleep(ROUND_PAUSE_S)
            await spread(missing, frozenset())
        if suspects is not None:
            suspects.clear()
            suspects.update(avoided, failures)
        if not missing:
            return answers
        if fallback is None:
            title = self._router.partitions.title_of(group_of(min(missing)))
            raise Unavailable(f"no server with a replica of {title} has answered: {reason}")
        return [*answers, await fallback(sorted(missing))]
