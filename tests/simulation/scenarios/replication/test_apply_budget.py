"""Tests of the bound on what one flush applies (``replication/flush_loop.py``)."""

from collections import Counter

import pytest

from cluster_core.common.types import META_GROUP
from cluster_core.replication import flush_loop
from tests.simulation.runs import run

pytestmark = pytest.mark.simulation


@pytest.mark.slow
def test_postponed_partitions_keep_sending_and_all_invariants_hold(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    take, appliers, sent_meanwhile = flush_loop.FlushLoop._take, Counter(), []

    def counting(self, replica, ready, batch):
        if appliers[batch] and not ready.committed and replica.applied < replica.raft.commit:
            sent_meanwhile.extend(ready.messages + ready.messages_after_persist)
        before = replica.commands_applied
        used = take(self, replica, ready, batch)
        appliers[batch] += replica.group != META_GROUP and replica.commands_applied > before
        return used

    monkeypatch.setattr(flush_loop, "APPLY_BYTES_PER_FLUSH", 1)
    monkeypatch.setattr(flush_loop.FlushLoop, "_take", counting)
    run(0, seconds=3, edge_batch_clients=2, chaos=False)
    assert max(appliers.values()) == 1
    assert sent_meanwhile


@pytest.mark.slow
def test_postponed_applies_survive_faults(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(flush_loop, "APPLY_BYTES_PER_FLUSH", 1)
    assert run(0, seconds=5, edge_batch_clients=2).edge_history.bundled
