"""Invariant: the idempotency records of a batch are consistent.

Each stored response has a deduplication entry that leads to it, and both have the same fingerprint.
A response without an entry would never be garbage-collected.
"""

from cluster_core.graph.model.blocks import NONCE_BYTES
from cluster_core.storage import keys
from cluster_core.txn.idempotency import decode_idempotency_record
from tests.simulation.checks.invariants.view import ReplicaView

__all__ = ["RememberedRequests"]


class RememberedRequests:
    """Checks the idempotency records of each replica at quiescence."""

    def check(self, replicas: list[ReplicaView]) -> None:
        for view in replicas:
            entries = dict(view.replica.table(keys.DEDUPE))
            for name, answer in view.replica.table(keys.ANSWER):
                where = f"{view.node}, group {view.group}: the answer {name.hex()}"
                entry = entries.get(name[:NONCE_BYTES])
                assert entry is not None, f"{where} has no entry"
                prints = {decode_idempotency_record(value).fingerprint for value in (entry, answer)}
                assert len(prints) == 1, f"{where} is of another batch than its entry"
