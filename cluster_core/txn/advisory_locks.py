"""Requests for the advisory locks of ``replication/locking/writer_queue.py``.

They take the place of claims (``claims/``) below cluster version 11, and so serve only during an
upgrade. They need no quorum and report no failure: a transaction without its locks is merely
more likely to conflict.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterable
from contextlib import suppress
from typing import Final

import msgspec

from cluster_core.common.scheduling.deadlines import Milliseconds, in_ms, left_ms
from cluster_core.common.types import GroupId, NodeId, Timestamp
from cluster_core.errors import KotobaError
from cluster_core.replication.messaging.methods import EMPTY, Codec, Method
from cluster_core.replication.router import Router

__all__ = ["LOCKS_MAX", "AdvisoryLocks", "EntityKey"]

LOCKS_MAX: Final = 8
"""A statement that changes more stored entities takes no locks: each may cost a round trip."""

EntityKey = tuple[GroupId, bytes]
"""An entity's group and its user key."""


class _LockRequest(msgspec.Struct, array_like=True, frozen=True):
    owner: int
    entity: EntityKey
    timeout_ms: Milliseconds


class _UnlockRequest(msgspec.Struct, array_like=True, frozen=True):
    owner: int
    entity: EntityKey


_LOCK: Final = Method("txn.lock", _LockRequest, Codec.unsigned(8), cancellable=True)
_UNLOCK: Final = Method("txn.unlock", _UnlockRequest, EMPTY)


class AdvisoryLocks:
    """Takes and releases advisory locks at their leaders, and serves those of led partitions."""

    def __init__(self, router: Router) -> None:
        self._router = router
        router.rpc.serve(_LOCK, self._serve_lock)
        router.rpc.serve(_UNLOCK, self._serve_unlock)

    async def lock(
        self, owner: int, entities: Iterable[EntityKey], patience: float, deadline: float
    ) -> Timestamp:
        """Wait for the locks until ``patience``. Return the timestamp of the entities' newest
        version, which may still be in flight, or 0. Leaders must respond by ``deadline``.

        All callers lock in the same order, so they do not deadlock.
        """
        newest = 0
        for entity in sorted(entities):
            if (node := self._router.ready_leader(entity[0])) is not None:
                request = _LockRequest(owner, entity, left_ms(patience))
                with suppress(KotobaError):
                    newest = max(
                        newest, await self._router.rpc.call(node, _LOCK, request, deadline)
                    )
        return newest

    def unlock(self, owner: int, entities: Iterable[EntityKey]) -> None:
        for entity in sorted(entities):
            request = _UnlockRequest(owner, entity)
            if (node := self._router.ready_leader(entity[0])) == self._router.node_id:
                self._unlock_here(request)
            elif node is not None:
                self._router.rpc.notify(node, _UNLOCK, request)

    async def _serve_lock(self, peer: NodeId, request: _LockRequest) -> Timestamp:
        group, key = request.entity
        _, evaluation = self._router.leading(group)
        with suppress(TimeoutError):
            async with asyncio.timeout_at(in_ms(request.timeout_ms)):
                await evaluation.writers.lock(key, request.owner)
        newest = self._router.leading(group)[1].newest(key)
        return 0 if newest is None else newest[0]

    async def _serve_unlock(self, peer: NodeId, request: _UnlockRequest) -> None:
        self._unlock_here(request)

    def _unlock_here(self, request: _UnlockRequest) -> None:
        group, key = request.entity
        replica = self._router.replicas.get(group)
        if replica is not None and replica.evaluation is not None:
            replica.evaluation.writers.release(key, request.owner)
