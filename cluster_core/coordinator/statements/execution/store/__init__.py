"""The ``cypher.store.Store`` of one transaction: a snapshot reader plus a write buffer.

Each of its six protocols has a module, and so has what read committed adds.
"""

from cluster_core.coordinator.statements.execution.store.base import InnerTransaction
from cluster_core.coordinator.statements.execution.store.snapshot_store import SnapshotStore

__all__ = ["InnerTransaction", "SnapshotStore"]
