"""Mutants of the replica consistency check."""

from functools import partial

import pytest

from cluster_core.common.ports import Batch
from cluster_core.common.types import ReplicaId, Timestamp
from cluster_core.raft import Raft
from cluster_core.replication import consistency_check
from cluster_core.replication.consistency_check import ConsistencyChecker, _Verdict
from cluster_core.replication.mvcc_gc import RetainedVersionFilter
from cluster_core.replication.range_digest import encode_range
from cluster_core.replication.replica import Replica
from tests.simulation.mutants.hunt import Mutant
from tests.simulation.schedules.divergence import (
    COLLECTING,
    SEVERAL,
    collect_at_different_times,
    differ_in_a_late_range,
    differ_without_a_quorum,
    lack_an_intent,
    play_compared,
    restart_who_differs,
)

__all__ = ["MUTANTS"]

AREA = "Divergence"


def digests_collectable_versions(patch: pytest.MonkeyPatch) -> None:
    """A replica's digest includes versions that others may have collected."""
    patch.setattr(RetainedVersionFilter, "__call__", lambda self, key, value: True)


def judges_without_a_quorum(patch: pytest.MonkeyPatch) -> None:
    """The leader declares every replica diverged that differs from its own.

    The replica is rebuilt before the third server returns, so the expected verdict never comes.
    """

    def arrogant(
        self: ConsistencyChecker, replica: Replica, index: int, digests: dict[ReplicaId, bytes]
    ) -> None:
        for other in sorted(digests):
            if digests[other] != digests.get(replica.id, digests[other]):
                self._declare_diverged(replica, _Verdict(replica.group, other, index))

    patch.setattr(ConsistencyChecker, "_judge", arrogant)


def forgets_its_divergence(patch: pytest.MonkeyPatch) -> None:
    """The diverged replica forgets its state on restart, and the others trust it."""
    patch.setattr(ConsistencyChecker, "load", lambda self, groups: None)
    patch.setattr(Raft, "distrust", lambda self: None)


def skips_a_missing_intent(patch: pytest.MonkeyPatch) -> None:
    """A replica that lacks an intent ignores the entry that commits it."""
    carry_out = Replica._carry_out

    def careless(self: Replica, batch: Batch, transaction: bytes, commit: Timestamp) -> None:
        if self.intents.get(transaction) is not None:
            carry_out(self, batch, transaction, commit)

    patch.setattr(Replica, "_carry_out", careless)


def repeats_the_first_range(patch: pytest.MonkeyPatch) -> None:
    """Every check starts at the partition's first key."""
    patch.setattr(consistency_check, "encode_range", lambda _, size: encode_range(b"", size))


MUTANTS = [
    Mutant(
        broken=repeats_the_first_range,
        area=AREA,
        rule="the ranges of a check cover the partition",
        scenario=partial(play_compared, scenario=differ_in_a_late_range, config=COLLECTING),
        checker="liveness",
        message="the last range is checked",
        first=1,
        within=3,
        quick=False,
    ),
    Mutant(
        broken=digests_collectable_versions,
        area=AREA,
        rule="a digest omits versions that may be collected",
        scenario=partial(
            play_compared, scenario=collect_at_different_times, accused=False, config=COLLECTING
        ),
        checker="replica equality",
        first=6,
        within=5,
        quick=False,
    ),
    Mutant(
        broken=judges_without_a_quorum,
        area=AREA,
        rule="only a quorum of equal digests convicts a replica",
        scenario=partial(play_compared, scenario=differ_without_a_quorum),
        checker="liveness",
        message="now it is known who differs",
        first=5,
        within=5,
        quick=False,
    ),
    Mutant(
        broken=forgets_its_divergence,
        area=AREA,
        rule="a diverged replica never leads, even after a restart",
        scenario=partial(play_compared, scenario=restart_who_differs),
        checker="schedule",
        first=4,
        within=5,
        quick=False,
    ),
    Mutant(
        broken=skips_a_missing_intent,
        area=AREA,
        rule="a replica that lacks a committed intent has diverged",
        scenario=partial(play_compared, scenario=lack_an_intent, config=SEVERAL),
        checker="liveness",
        message="it is withdrawn",
        first=7,
        within=5,
        quick=False,
    ),
]
