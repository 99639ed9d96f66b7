"""Unique key lookup: a linearizable read of a key's owner at the leader of the key's partition.

While an undecided transaction moves a key, its owner is unknown, because the write may already have
been acknowledged. The lookup therefore waits for the key's lock.
"""

import asyncio
from collections.abc import Iterable, Sequence
from typing import Final

import msgspec

from cluster_core.common.scheduling.deadlines import Milliseconds, in_ms, left_ms
from cluster_core.common.scheduling.scheduler import lose_priority
from cluster_core.common.types import Digest, GroupId, NodeId, group_of
from cluster_core.errors import Conflict, KotobaError, Unavailable
from cluster_core.graph.evaluation.key_ownership import is_dropped, owner_of
from cluster_core.graph.evaluation.parts import LockKind
from cluster_core.graph.indexes.unique import DROPPED, UniqueKey, lock_of, partition_of_key
from cluster_core.replication.evaluation import Evaluation
from cluster_core.replication.messaging.methods import Method
from cluster_core.replication.router import Router, confirm

__all__ = ["KeyOwners"]


class _Request(msgspec.Struct, array_like=True, frozen=True):
    group: GroupId
    keys: list[UniqueKey]
    timeout_ms: Milliseconds


_OWNERS: Final = Method("txn.owners", _Request, list[Digest | None], read_only=True)
"""An owner is None if the key's index was dropped."""


class KeyOwners:
    """Sends and serves lookups of the vertices that own unique keys."""

    def __init__(self, router: Router) -> None:
        self._router = router
        self._partitions = router.partitions
        router.rpc.serve(_OWNERS, self._serve)

    async def find(self, keys: Iterable[UniqueKey], deadline: float) -> dict[UniqueKey, Digest]:
        """Return the owner of each key, or ``b""`` if it is free.

        Raises NoLeader, Unavailable (also if a key's index was dropped), or Conflict if a key stays
        locked until the deadline.
        """
        owners: dict[UniqueKey, Digest] = {}
        for key, found in (await self.each(keys, deadline)).items():
            if isinstance(found, KotobaError):
                raise found
            owners[key] = found
        return owners

    async def each(
        self, keys: Iterable[UniqueKey], deadline: float
    ) -> dict[UniqueKey, Digest | KotobaError]:
        """Like :meth:`find`, but return each key's error in place of its owner."""
        by_group: dict[GroupId, list[UniqueKey]] = {}
        for key in sorted(set(keys)):
            group = group_of(partition_of_key(key, self._partitions))
            by_group.setdefault(group, []).append(key)
        found = await asyncio.gather(
            *(self._find_at(group, ones, deadline) for group, ones in by_group.items()),
            return_exceptions=True,
        )
        each: dict[UniqueKey, Digest | KotobaError] = {}
        for ones, owners in zip(by_group.values(), found, strict=True):
            if isinstance(owners, KotobaError):
                each.update(dict.fromkeys(ones, owners))
            elif isinstance(owners, BaseException):
                raise owners
            else:
                for key, owner in zip(ones, owners, strict=True):
                    each[key] = Unavailable(DROPPED) if owner is None else owner
        return each

    async def _find_at(
        self, group: GroupId, keys: list[UniqueKey], deadline: float
    ) -> Sequence[Digest | None]:
        async def ask(node: NodeId) -> list[Digest | None]:
            if node == self._router.node_id:
                return await self._owners(group, keys, deadline)
            request = _Request(group, keys, left_ms(deadline))
            return await self._router.rpc.call(node, _OWNERS, request, deadline)

        return await self._router.at_leader(group, deadline, ask, for_client=True)

    async def _serve(self, peer: NodeId, request: _Request) -> list[Digest | None]:
        return await self._owners(request.group, request.keys, in_ms(request.timeout_ms))

    async def _owners(
        self, group: GroupId, keys: Sequence[UniqueKey], deadline: float
    ) -> list[Digest | None]:
        owners: dict[UniqueKey, Digest | None] = {}
        while left := [key for key in keys if key not in owners]:
            replica, evaluation = self._router.leading(group)
            free = [key for key in left if _holder(evaluation, key) is None]
            if free:  # the keys need not all be unlocked at the same time
                found = {key: _owner(evaluation, key) for key in free}
                await confirm(replica)
                owners |= found
                continue
            lose_priority()
            try:
                async with asyncio.timeout_at(deadline):
                    await evaluation.locks.released(lock_of(left[0]))
            except TimeoutError:
                raise Conflict("another transaction holds a conflicting lock") from None
        return [owners[key] for key in keys]


def _owner(evaluation: Evaluation, key: UniqueKey) -> Digest | None:
    return None if is_dropped(evaluation, key) else owner_of(evaluation, key)


def _holder(evaluation: Evaluation, key: UniqueKey) -> object | None:
    """Return the lock conflict with the transaction that is moving ``key``, if any."""
    return evaluation.locks.conflict([(lock_of(key), LockKind.SHARED)], b"")
