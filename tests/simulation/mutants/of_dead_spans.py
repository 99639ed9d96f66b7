"""Mutants of the map of dead spans (``storage/dead_spans.py``)."""

import pytest

from cluster_core.common.ports import Batch
from cluster_core.common.types import Timestamp
from cluster_core.replication.evaluation import Evaluation
from cluster_core.replication.replica import Replica
from cluster_core.storage import keys
from cluster_core.storage.dead_spans import DeadSpans, SkippingScan, _Span
from tests.simulation.mutants.hunt import Everywhere, Mutant
from tests.simulation.schedules.dead_spans import (
    commit_after_a_list_died,
    interleave_scans,
    refill_a_queue,
    refill_behind_a_snapshot,
)

__all__ = ["MUTANTS"]

AREA = "Dead spans"


def never_splits_spans(patch: pytest.MonkeyPatch) -> None:
    """A written key stays in its span."""
    split = DeadSpans.split
    patch.setattr(DeadSpans, "split", lambda self, group, _: split(self, group, ()))


def skips_split_on_resolve(patch: pytest.MonkeyPatch) -> None:
    """The keys of a resolved intent stay in their spans."""
    carry_out = Replica._carry_out

    def unsplit(self: Replica, batch: Batch, transaction: bytes, commit: Timestamp) -> None:
        with pytest.MonkeyPatch.context() as meanwhile:
            never_splits_spans(meanwhile)
            carry_out(self, batch, transaction, commit)

    patch.setattr(Replica, "_carry_out", unsplit)


def skips_spans_at_any_timestamp(patch: pytest.MonkeyPatch) -> None:
    """A read below ``since`` skips the span too."""
    patch.setattr(_Span, "serves", lambda *_: True)


def learns_from_visible_versions(patch: pytest.MonkeyPatch) -> None:
    """A scan takes a key for dead that was written again after its timestamp."""
    examine = SkippingScan._examine

    def visible(self: SkippingScan, pairs: list[tuple[bytes, bytes]]) -> None:
        examine(self, [pair for pair in pairs if keys.split_version(pair[0])[1] <= self._timestamp])

    patch.setattr(SkippingScan, "_examine", visible)


def merges_spans_with_lower_since(patch: pytest.MonkeyPatch) -> None:
    """A run keeps its own ``since`` when it absorbs a newer span."""
    absorb = _Span.absorb

    def keeping(self: _Span, other: _Span) -> None:
        since = self.since or other.since
        absorb(self, other)
        self.since = since

    patch.setattr(_Span, "absorb", keeping)


def keeps_spans_after_raft_snapshot(patch: pytest.MonkeyPatch) -> None:
    """Spans survive a snapshot or an ingested file."""
    patch.setattr(DeadSpans, "clear", lambda *_: None)


def learns_across_a_yield(patch: pytest.MonkeyPatch) -> None:
    """A scan keeps learning from an iterator that is older than a write."""
    patch.setattr(SkippingScan, "_interrupt", lambda _: None)


def validates_past_newer_spans(patch: pytest.MonkeyPatch) -> None:
    """Validation skips edges that were deleted after the snapshot."""
    stored = Evaluation.stored_versions
    patch.setattr(
        Evaluation,
        "stored_versions",
        lambda self, begin, end, _: stored(self, begin, end, keys.TIMESTAMP_MAX),
    )


MUTANTS = [
    Mutant(
        broken=never_splits_spans,
        area=AREA,
        rule="a write cuts its key out of its span",
        scenario=interleave_scans,
        checker="span coherence",
        message="a span hides",
        within=10,
    ),
    Mutant(
        broken=skips_split_on_resolve,
        area=AREA,
        rule="a resolved intent splits spans too",
        scenario=Everywhere(refill_a_queue),
        checker="span coherence",
        message="live key",
        within=3,
    ),
    Mutant(
        broken=skips_spans_at_any_timestamp,
        area=AREA,
        rule="a read skips no span whose keys died later",
        scenario=interleave_scans,
        checker="schedule",
        message="differs from a plain",
        within=10,
    ),
    Mutant(
        broken=learns_from_visible_versions,
        area=AREA,
        rule="spans are learned from newest versions",
        scenario=interleave_scans,
        checker="span coherence",
        message="a span hides",
        within=10,
    ),
    Mutant(
        broken=merges_spans_with_lower_since,
        area=AREA,
        rule="a merged span is as new as its newest part",
        scenario=interleave_scans,
        checker="span coherence",
        message="later deletion",
        within=10,
    ),
    Mutant(
        broken=keeps_spans_after_raft_snapshot,
        area=AREA,
        rule="a new replica inherits no spans",
        scenario=Everywhere(refill_behind_a_snapshot),
        quick=False,
        checker="span coherence",
        message="live key",
        within=3,
    ),
    Mutant(
        broken=learns_across_a_yield,
        area=AREA,
        rule="spans are learned only from a current iterator",
        scenario=interleave_scans,
        checker="span coherence",
        message="a span hides",
        within=10,
    ),
    Mutant(
        broken=validates_past_newer_spans,
        area=AREA,
        rule="validation skips no span that is newer than the snapshot",
        scenario=Everywhere(commit_after_a_list_died),
        checker="schedule",
        message="stale count",
        within=3,
    ),
]
