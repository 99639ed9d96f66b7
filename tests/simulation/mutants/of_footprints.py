"""Mutants of the rules by which reads and validations skip intents."""

from functools import partial
from typing import Any

import pytest

from cluster_core.coordinator.derived.version_source import VersionSource
from cluster_core.graph.evaluation import footprint
from cluster_core.graph.evaluation.footprint import ANY_LABEL, Footprint, ReadScope
from cluster_core.graph.evaluation.parts import changed_labels
from cluster_core.graph.model.records import VERTEX
from cluster_core.replication.locking.intents import IntentIndex
from tests.simulation.mutants.hunt import Break, Everywhere, Mutant
from tests.simulation.schedules.column_cache import Schedule
from tests.simulation.schedules.footprints import read_beside, search_beside_segments
from tests.simulation.schedules.large_transactions import SEGMENTED

__all__ = ["MUTANTS"]


def omits_old_labels(patch: pytest.MonkeyPatch) -> None:
    """A footprint lacks the labels that its intent removes."""
    patch.setattr(
        footprint,
        "changed_labels",
        lambda values: {(kind, (), after) for kind, _, after in changed_labels(values)},
    )


def scans_all_nodes_past_intents(patch: pytest.MonkeyPatch) -> None:
    """A scan without a label overlaps no footprint."""
    patch.setattr(footprint, "ANY_LABEL", "unread")


def detaches_without_a_footprint(patch: pytest.MonkeyPatch) -> None:
    """The edges of a chunked deletion are in no footprint."""
    patch.setattr(Footprint, "_covers", lambda self, kind, label: label in self._labels[kind])


def omits_incoming_halves(patch: pytest.MonkeyPatch) -> None:
    """A footprint is derived from the changes alone."""
    patch.setattr(footprint, "_ADJACENCY", b"")


def expands_past_shared_locks(patch: pytest.MonkeyPatch) -> None:
    """An expansion skips SHARED locks, as the read of a record does."""
    holders = IntentIndex._holders
    patch.setattr(
        IntentIndex, "_holders", lambda self, names, **_: holders(self, names, with_shared=False)
    )


def caches_past_disjoint_intents(patch: pytest.MonkeyPatch) -> None:
    """The column cache waits only for the intents that a scan of nodes would wait for."""

    async def settle(self: VersionSource, partition: int, point: Any, *_: Any, **__: Any) -> None:
        await self._reads.wait_applied(partition, point.applied[partition])
        scope = ReadScope(VERTEX, [ANY_LABEL])
        await self._reads.settle(partition, point.timestamp, None, scope=scope)

    patch.setattr(VersionSource, "_settle", settle)


def validates_past_matching_segments(patch: pytest.MonkeyPatch) -> None:
    """No footprint conflicts with a search."""
    patch.setattr(Footprint, "may_match", lambda self, search: False)


def _seen_by(broken: Break, rule: str, schedule: Schedule) -> Mutant:
    return Mutant(
        broken=broken,
        area="Footprints",
        rule=rule,
        scenario=Everywhere(schedule, SEGMENTED),
        checker="schedule",
        message="a skipped intent changed an answer",
        within=3,
    )


MUTANTS = [
    _seen_by(
        omits_old_labels,
        "a footprint has the labels before a change",
        partial(read_beside, "relabel"),
    ),
    _seen_by(
        scans_all_nodes_past_intents,
        "a scan without a label waits for every change of its kind",
        partial(read_beside, "unlabelled"),
    ),
    _seen_by(
        detaches_without_a_footprint,
        "the footprint of a chunked deletion covers every type",
        partial(read_beside, "detach"),
    ),
    _seen_by(
        omits_incoming_halves,
        "a footprint has the type of an edge at its target too",
        partial(read_beside, "link"),
    ),
    _seen_by(
        expands_past_shared_locks,
        "an expansion waits for SHARED locks",
        partial(read_beside, "link"),
    ),
    _seen_by(
        caches_past_disjoint_intents,
        "the column cache waits for intents whatever their footprint",
        partial(read_beside, "link", from_cache=True),
    ),
    _seen_by(
        validates_past_matching_segments,
        "a search conflicts with the segments that write its labels",
        search_beside_segments,
    ),
]
