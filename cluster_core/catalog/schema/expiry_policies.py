"""Expiry policies: durations on range indexes, after which the indexed elements are deleted.

A policy is a field of the index's definition in the meta group, so it ends with its index or its
database. A newly declared index never has one. The leader of the database's first partition does
the deleting (``coordinator/statements/execution/expiry.py``), and knows the status of each policy.
"""

import asyncio
import logging
from collections.abc import Iterable
from typing import Final

import msgspec
from msgspec.structs import replace

from cluster_core.catalog.meta_group import MetaGroup
from cluster_core.catalog.schema.indexes import APPLIED_POLL_S, IndexTable
from cluster_core.common.reports.metrics import ExpiryStatus
from cluster_core.common.scheduling.deadlines import now, within
from cluster_core.common.types import NodeId
from cluster_core.common.versioning.versions import V0_10_ZONELESS_EXPIRY
from cluster_core.errors import NotFound
from cluster_core.graph.indexes.definitions import (
    ExpiryMs,
    IndexDefinition,
    IndexState,
    has_expiry,
    name_of,
    target_of,
)
from cluster_core.replication.evaluation import Draft, Evaluation
from cluster_core.replication.messaging.methods import EMPTY, Method
from cluster_core.replication.router import Router, confirm

__all__ = ["APPLIED_WAIT_S", "ExpiryPolicies", "policies_of", "set_policies_in"]

log = logging.getLogger("kotoba.expiry")

APPLIED_WAIT_S: Final = 0.5
"""A change waits so long for the local catalog, which the client's next statement reads."""


class _Change(msgspec.Struct, array_like=True, frozen=True):
    index: int
    after_ms: ExpiryMs | None
    zoneless: bool = False


_CHANGE: Final = Method("expiry.change", _Change, IndexDefinition)
_STATUSES: Final = Method("expiry.statuses", EMPTY, dict[int, ExpiryStatus])


class ExpiryPolicies:
    """Changes the policies of one database, and reports on them."""

    def __init__(self, meta: MetaGroup, router: Router, indexes: IndexTable, name: str) -> None:
        self._meta = meta
        self._router = router
        self._indexes = indexes
        self._name = name
        self.local: dict[int, ExpiryStatus] = {}
        """The statuses by index id, while this server sweeps."""
        meta.serve(_CHANGE, self._serve_change)
        router.rpc.serve(_STATUSES, self._serve_statuses)

    async def change(self, index: int, after_ms: int | None, deadline: float) -> None:
        """Set the policy of a ready index, or remove it with None. Raises NotFound."""
        change = _Change(index, after_ms, self._is_zoneless(after_ms))
        changed = await self._meta.ask(_CHANGE, change, deadline)
        until = within(APPLIED_WAIT_S)
        while self._indexes.cache().by_id.get(index) != changed and now() < until:  # noqa: ASYNC110
            await asyncio.sleep(APPLIED_POLL_S)

    def _is_zoneless(self, after_ms: int | None) -> bool:
        return after_ms is not None and self._router.cluster_version() >= V0_10_ZONELESS_EXPIRY

    def with_policy(self, index: IndexDefinition, after_ms: int | None) -> IndexDefinition:
        """Return ``index`` as :meth:`change` would leave it."""
        zoneless = self._is_zoneless(after_ms)
        return replace(index, expires_after_ms=after_ms, expires_zoneless=zoneless)

    def log_policy(self, index: IndexDefinition) -> None:
        policy = "removed" if index.expires_after_ms is None else f"{index.expires_after_ms} ms"
        log.info("the expiry policy of %r in %s is %s", name_of(index), self._name, policy)

    async def statuses(self, deadline: float) -> dict[int, ExpiryStatus]:
        group = self._router.partitions.groups[0]
        return await self._router.call_leader(group, _STATUSES, None, deadline)

    async def _serve_statuses(self, peer: NodeId, request: None) -> dict[int, ExpiryStatus]:
        return self.local

    async def _serve_change(self, peer: NodeId, change: _Change) -> IndexDefinition:
        replica, evaluation = self._meta.leading()
        if evaluation.mode.name != "open":
            raise evaluation.mode.refusal()
        index = evaluation.definitions.get(change.index)
        if index is None or index.state >= IndexState.DROPPING:
            await confirm(replica)
            raise NotFound("the index was dropped")
        draft = self._meta.draft(replica)
        index = replace(index, expires_after_ms=change.after_ms, expires_zoneless=change.zoneless)
        draft.amend(index)
        await self._meta.propose(replica, draft)
        self.log_policy(index)
        return index


def policies_of(indexes: Iterable[IndexDefinition]) -> dict[object, tuple[int | None, bool]]:
    """Return the policies by a key that is the same in every cluster."""
    return {target_of(index): _policy_of(index) for index in indexes if has_expiry(index)}


def _policy_of(index: IndexDefinition) -> tuple[int | None, bool]:
    return index.expires_after_ms, index.expires_zoneless


def set_policies_in(
    draft: Draft, evaluation: Evaluation, models: Iterable[IndexDefinition]
) -> None:
    """Give the ready indexes the policies of their equivalents in ``models``, and no others."""
    policies = policies_of(models)
    for index in list(evaluation.definitions.values()):
        after_ms, zoneless = policies.get(target_of(index), (None, False))
        if index.state is IndexState.READY and _policy_of(index) != (after_ms, zoneless):
            draft.amend(replace(index, expires_after_ms=after_ms, expires_zoneless=zoneless))
