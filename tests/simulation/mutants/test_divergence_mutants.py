"""Mutation tests of the replica consistency check, using ``schedules/divergence.py``."""

from __future__ import annotations

from functools import partial

import pytest

from cluster_core.common.ports import Batch
from cluster_core.common.types import ReplicaId, Timestamp
from cluster_core.raft import Raft
from cluster_core.replication.consistency_check import ConsistencyChecker, _Verdict
from cluster_core.replication.mvcc_gc import RetainedVersionFilter
from cluster_core.replication.replica import Replica
from tests.simulation.harness.broken import BROKEN_RUNS, assert_found
from tests.simulation.schedules.divergence import (
    COLLECTING,
    SEVERAL,
    collect_at_different_times,
    differ_without_a_quorum,
    lack_an_intent,
    play_compared,
    restart_who_differs,
)

pytestmark = [*BROKEN_RUNS]


@pytest.mark.slow
def test_a_digest_that_includes_collectable_versions_is_detected(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(RetainedVersionFilter, "__call__", lambda self, key, value: True)
    scenario = partial(play_compared, accused=False, config=COLLECTING)
    assert_found(6, lambda seed: scenario(seed, collect_at_different_times))


@pytest.mark.slow
def test_a_verdict_without_a_quorum_is_detected(monkeypatch: pytest.MonkeyPatch) -> None:
    def arrogant(
        self: ConsistencyChecker, replica: Replica, index: int, digests: dict[ReplicaId, bytes]
    ) -> None:
        for other in sorted(digests):
            if digests[other] != digests.get(replica.id, digests[other]):
                self._declare_diverged(replica, _Verdict(replica.group, other, index))

    monkeypatch.setattr(ConsistencyChecker, "_judge", arrogant)
    assert_found(5, lambda seed: play_compared(seed, differ_without_a_quorum))


def test_a_divergent_replica_that_leads_again_is_detected(monkeypatch: pytest.MonkeyPatch) -> None:
    """The diverged replica forgets its state on restart, and the others trust it."""
    monkeypatch.setattr(ConsistencyChecker, "load", lambda self, groups: None)
    monkeypatch.setattr(Raft, "distrust", lambda self: None)
    assert_found(4, lambda seed: play_compared(seed, restart_who_differs))


@pytest.mark.slow
def test_skipping_a_missing_intent_is_detected(monkeypatch: pytest.MonkeyPatch) -> None:
    carry_out = Replica._carry_out

    def careless(self: Replica, batch: Batch, transaction: bytes, commit: Timestamp) -> None:
        if self.intents.get(transaction) is not None:
            carry_out(self, batch, transaction, commit)

    monkeypatch.setattr(Replica, "_carry_out", careless)
    assert_found(7, lambda seed: play_compared(seed, lack_an_intent, config=SEVERAL))
