"""The state that all parts of a :class:`SnapshotStore` share."""

import asyncio
import math
from collections.abc import Callable

from cluster_core.coordinator.statements.activity.registry import Activity
from cluster_core.coordinator.statements.execution.context import StatementContext
from cluster_core.coordinator.statements.execution.services.deletion import Deletion
from cluster_core.coordinator.statements.execution.services.graph_catalog import AttemptCatalog
from cluster_core.coordinator.statements.execution.services.schema import Schema
from cluster_core.coordinator.statements.execution.staged_commands import StagedCommands
from cluster_core.coordinator.statements.reads.restricted_reader import RestrictedReader
from cluster_core.coordinator.statements.reads.snapshot_reader import SnapshotReader
from cluster_core.coordinator.statements.writes.checked_buffer import CheckedBuffer
from cluster_core.coordinator.statements.writes.cid_assignment import CidAssigner, Origin
from cluster_core.coordinator.statements.writes.counters import Counters
from cluster_core.coordinator.statements.writes.edge_uniqueness import EdgeUniqueness
from cluster_core.coordinator.statements.writes.elements import Elements
from cluster_core.coordinator.statements.writes.masked_buffer import MaskedBuffer
from cluster_core.coordinator.statements.writes.ordered_overlay import OrderedOverlay
from cluster_core.coordinator.statements.writes.uniqueness import UniquenessCheck
from cluster_core.coordinator.statements.writes.write_buffer import WriteBuffer
from cluster_core.coordinator.statements.writes.write_memory import MemoryAccount
from cluster_core.coordinator.statements.writes.write_overlay import WriteOverlay
from cluster_core.cypher.notifications import Notification
from cluster_core.cypher.store import BatchOutcome, BatchWork
from cluster_core.graph.evaluation.node_usage import NodeUsage, union, usage_of

__all__ = ["InnerTransaction", "StoreBase"]

InnerTransaction = Callable[[BatchWork, int, float], asyncio.Future[BatchOutcome]]
"""Starts work in a separate transaction."""


class StoreBase:
    warning: Notification | None = None
    """A notification for the next result."""
    commands: StagedCommands | None = None
    """Those of its transaction. Without it, each command commits by itself."""

    def __init__(
        self,
        context: StatementContext,
        snapshot_reader: SnapshotReader,
        origin: Callable[[], Origin],
        run_inner: InnerTransaction | None = None,
        *,
        eager_constraints: bool = False,
    ) -> None:
        self.activity: Activity | None = None
        self.is_repeatable = True
        """False once the current statement has read a file or created an index."""
        self.has_side_effects = False
        """True once it has changed something other than the graph, and so must not run again."""
        self.may_cache_prefix = True
        self.cache_wait_s_max = math.inf
        """Limits how long a high cost makes :meth:`columns` wait."""
        self._context = context
        self._origin = origin
        self._run_inner = run_inner
        self._schema = Schema(context)
        self._counters = Counters()
        """Changes of the current statement other than those in the write buffer."""
        self._scanned_before = 0
        self._graph_catalog: AttemptCatalog | None = None
        self._has_eager_constraints = eager_constraints
        self._attach(snapshot_reader)

    def _attach(self, snapshot_reader: SnapshotReader) -> None:
        limits, writes = self._context.limits, snapshot_reader.read_tracker is not None
        self.snapshot_reader = snapshot_reader
        memory = self._context.governor.memory
        self.account = MemoryAccount(memory, limits.transaction_memory_bytes_max)
        self._elements = Elements(snapshot_reader, limits, self.account, kept=writes)
        basics = self._elements, limits
        if (policy := self._context.write_policy) is None or not writes:
            self.changes = WriteBuffer(*basics, allowed=writes and snapshot_reader.policy is None)
        elif isinstance(snapshot_reader, RestrictedReader):
            self.changes = MaskedBuffer(*basics, policy, snapshot_reader)
        else:
            self.changes = CheckedBuffer(*basics, policy)
        parts = snapshot_reader, self._elements, self.changes, self._context.sampler, limits
        self._overlay = (
            OrderedOverlay(*parts, self._context.replaced_nonces)
            if limits.row_order == "created"
            else WriteOverlay(*parts)
        )
        self._cids: CidAssigner | None = None
        self._deletion: Deletion | None = None
        self._checks: tuple[UniquenessCheck, EdgeUniqueness] | None = None

    @property
    def cids(self) -> CidAssigner:
        """Created on first use, like the other state that only writes need."""
        if self._cids is None:
            limits, partitions = self._context.limits, self._context.router.partitions
            self._cids = CidAssigner(
                self.changes, self._origin, limits, partitions, self._context.replaced_nonces
            )
        return self._cids

    def use(self, usage: NodeUsage | None) -> None:
        """Record what a statement on this store reads of nodes."""
        if (tracker := self.snapshot_reader.read_tracker) is not None:
            tracker.use(usage)

    @property
    def node_usage(self) -> NodeUsage | None:
        """The labels and properties that matter in the nodes that were only read."""
        tracker = self.snapshot_reader.read_tracker
        if tracker is None:
            return None
        usage = union(tracker.usage, self.changes.assigned)
        if (policy := self._context.policy) is not None:
            return union(usage, usage_of(policy.labels, ()))
        return usage

    def _begin_side_effect(self) -> None:
        self._begin_unrepeatable()
        self.has_side_effects = True

    def _begin_unrepeatable(self) -> None:
        """Precede a step that would have another outcome the second time. Raises ReadAgain."""
        self.snapshot_reader.abandon_speculation()
        self.is_repeatable = False
