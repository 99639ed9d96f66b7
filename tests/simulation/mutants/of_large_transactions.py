"""Mutants of segmented transactions: prepare, validation, resolution and recovery."""

from contextlib import suppress
from typing import Any

import pytest

from cluster_core.common.types import ID_BYTES
from cluster_core.errors import OutcomeUnknown
from cluster_core.replication.locking.segments import is_segment
from cluster_core.txn import read_validation, segmented_prepare
from cluster_core.txn.detach import EdgeDeletion
from cluster_core.txn.participant import Participant
from cluster_core.txn.recovery import Recovery
from cluster_core.txn.segmented_prepare import SegmentedPrepare
from tests.simulation.mutants.hunt import Break, Everywhere, Mutant
from tests.simulation.schedules.large_transactions import (
    SEGMENTED,
    commit_after_a_new_edge,
    finish_without_the_coordinator,
    lose_a_segment,
    prepare_slowly,
)

__all__ = ["MUTANTS"]


def counts_unanswered_segments(patch: pytest.MonkeyPatch) -> None:
    """A segment counts as applied although its response was lost."""
    send = SegmentedPrepare._send

    async def hopeful(*arguments: Any, **how: bool) -> None:
        with suppress(OutcomeUnknown):
            await send(*arguments, **how)

    patch.setattr(SegmentedPrepare, "_send", hopeful)


def leaves_segments_unresolved(patch: pytest.MonkeyPatch) -> None:
    """One participant reports a transaction as resolved without committing its segments."""
    resolve = Participant._resolve_segments

    async def lazy(self: Participant, group: int, name: bytes, commit: int, **how: bool) -> None:
        if group != 1 or not commit:
            await resolve(self, group, name, commit, **how)

    patch.setattr(Participant, "_resolve_segments", lazy)


def skips_validation_of_locked_lists(patch: pytest.MonkeyPatch) -> None:
    """Adjacency lists are locked, but never checked for past writes."""

    async def nothing(*_: object) -> None:
        pass

    patch.setattr(segmented_prepare, "validate_locked_lists", nothing)


def ignores_read_sets_of_segments(patch: pytest.MonkeyPatch) -> None:
    """Every writer is exempt from a segment's read set, not only its own transaction."""
    oldest = read_validation._oldest
    patch.setattr(
        read_validation,
        "_oldest",
        lambda intents: oldest(one for one in intents if not is_segment(one.transaction)),
    )


def recovers_segments_of_live_coordinators(patch: pytest.MonkeyPatch) -> None:
    """A coordinator does not recognize the segments of its own transaction."""
    active = Recovery._is_active
    patch.setattr(Recovery, "_is_active", lambda self, it: not is_segment(it) and active(self, it))


def releases_hubs_before_their_edges(patch: pytest.MonkeyPatch) -> None:
    """The segments that lock a hub's edges are resolved together with the write sets."""
    resolve = Participant._resolve_segments

    async def all_at_once(*args: Any, holding: bool) -> None:
        await resolve(*args, holding=False)

    patch.setattr(Participant, "_resolve_segments", all_at_once)


def detaches_only_one_hub(patch: pytest.MonkeyPatch) -> None:
    """Only the edges of a transaction's first hub are deleted."""
    delete = EdgeDeletion.delete_edges

    async def first(
        self: EdgeDeletion, home: int, transaction: bytes, hubs: bytes, commit: int
    ) -> Any:
        return await delete(self, home, transaction, hubs[:ID_BYTES], commit)

    patch.setattr(EdgeDeletion, "delete_edges", first)


def _seen_by(broken: Break, rule: str, schedule: Any, **fields: Any) -> Mutant:
    fields = {"checker": "schedule", "within": 3} | fields
    return Mutant(
        broken=broken,
        area="Large transactions",
        rule=rule,
        scenario=Everywhere(schedule, SEGMENTED),
        **fields,
    )


MUTANTS = [
    _seen_by(
        counts_unanswered_segments,
        "a commit needs every segment applied",
        lose_a_segment,
        quick=False,
    ),
    _seen_by(
        leaves_segments_unresolved,
        "a record outlives all its segments",
        prepare_slowly,
        checker="segment atomicity",
    ),
    _seen_by(
        skips_validation_of_locked_lists,
        "locked lists are validated",
        commit_after_a_new_edge,
        checker="read set stability",
    ),
    _seen_by(
        ignores_read_sets_of_segments,
        "a segment's read set blocks writers",
        prepare_slowly,
        quick=False,
    ),
    _seen_by(
        recovers_segments_of_live_coordinators, "a slow coordinator may finish", prepare_slowly
    ),
    _seen_by(
        releases_hubs_before_their_edges,
        "a hub stays locked until its edges are deleted",
        finish_without_the_coordinator,
        checker="column coherence",
    ),
    _seen_by(
        detaches_only_one_hub,
        "all hubs lose their edges",
        finish_without_the_coordinator,
        checker="column coherence",
    ),
]
