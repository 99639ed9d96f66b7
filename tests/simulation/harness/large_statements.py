"""Scales down the sizes at which statements commit in segments.

The simulator's statements change one to three entities, so none of them would be segmented.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from typing import Any

import pytest

from cluster_core.common.config import LimitConfig
from cluster_core.common.hlc import wall_of
from cluster_core.coordinator.statements.execution import retry
from cluster_core.coordinator.statements.execution.context import StatementContext
from cluster_core.coordinator.statements.execution.services.deletion import Deletion
from cluster_core.coordinator.write import paged_items
from cluster_core.replication import flush_loop
from cluster_core.txn import read_validation
from cluster_core.txn.items import TransactionItem
from cluster_core.txn.segmentation import needs_segments

__all__ = ["low_thresholds", "with_small_segments"]


def with_small_segments(limits: LimitConfig) -> LimitConfig:
    """Return limits with two entities in a segment."""
    return replace(limits, segment_parts_max=2)


@contextmanager
def low_thresholds() -> Iterator[None]:
    """Send two or more changes as write sets, and segment half of those commits.

    A node with five relationships is a hub. Pages and validation steps are short, and most flushes
    postpone some partitions.
    """
    begin = Deletion.__init__

    def with_small_hubs(self: Deletion, context: StatementContext, *others: Any) -> None:
        # For statements only: beyond this limit, the JSON transactions of other clients would fail.
        limits = replace(context.limits, transaction_detach_edges_max=4)
        begin(self, replace(context, limits=limits), *others)

    def every_other(item: TransactionItem, limits: LimitConfig) -> bool:
        _, first = item.write_sets[0]
        return needs_segments(item, limits) or wall_of(first.since) % 2 == 0

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(retry, "needs_segments", every_other)
        patch.setattr(Deletion, "__init__", with_small_hubs)
        patch.setattr(paged_items, "PAGE_BYTES", 300)
        patch.setattr(read_validation, "WALKED_PER_TURN", 2)
        patch.setattr(flush_loop, "APPLY_BYTES_PER_FLUSH", 300)
        yield
