"""Mutants of bulk key claims, and of indexes that are ready without a backfill."""

from typing import Any
from unittest.mock import AsyncMock

import pytest

from cluster_core.catalog.schema import key_assignment
from cluster_core.catalog.schema.index_backfill import IndexBackfill
from cluster_core.catalog.schema.key_assignment import AssignmentBatch, KeyAssigner
from cluster_core.catalog.schema.partition_indexes import PartitionIndexes
from cluster_core.graph.evaluation import key_ownership
from cluster_core.graph.evaluation.parts import ChangeKey, Outcome, View
from tests.simulation.mutants.hunt import Break, Everywhere, Mutant, Scenario
from tests.simulation.runs import FORGETFUL
from tests.simulation.schedules import index_builds

__all__ = ["MUTANTS"]


def releases_unowned_keys_silently(patch: pytest.MonkeyPatch) -> None:
    """Giving up a key that is not backfilled yet writes nothing."""
    change = key_ownership._change_key

    def silent(part: ChangeKey, view: View) -> Outcome:
        is_unowned = not part.taker and not key_ownership.owner_of(view, part.key)
        return Outcome() if is_unowned else change(part, view)

    patch.setattr(key_ownership, "_change_key", silent)


def claims_locked_keys(patch: pytest.MonkeyPatch) -> None:
    """A bulk claim ignores the lock of its key."""
    patch.setattr(key_assignment, "_is_locked", lambda *_: False)


def claims_below_the_gc_threshold(patch: pytest.MonkeyPatch) -> None:
    """A bulk claim trusts the absence of a tombstone that may have been collected."""
    patch.setattr(key_assignment, "_may_have_collected", lambda *_: False)


def claims_keys_of_dropped_indexes(patch: pytest.MonkeyPatch) -> None:
    """A bulk claim writes into an index that the partition has cleared."""
    patch.setattr(key_assignment, "_is_dropped", lambda *_: False)


def forgets_contested_claims(patch: pytest.MonkeyPatch) -> None:
    """A contested claim counts as assigned."""
    send = KeyAssigner.send

    async def careless(self: KeyAssigner, batch: AssignmentBatch) -> list[bytes]:
        await send(self, batch)
        return []

    patch.setattr(KeyAssigner, "send", careless)


def overlooks_intents_on_unused_labels(patch: pytest.MonkeyPatch) -> None:
    """An index is ready at once if no applied entity has its label."""
    patch.setattr(PartitionIndexes, "_may_hide_entities", lambda _: False)


def lifts_constraints_between_backfills(patch: pytest.MonkeyPatch) -> None:
    """A dropped constraint is enforced until the running backfills have finished."""
    lift, drop = IndexBackfill._lift_all, IndexBackfill._drop_all

    async def both(self: IndexBackfill) -> None:
        await lift(self)
        await drop(self)

    patch.setattr(IndexBackfill, "_lift_all", AsyncMock())
    patch.setattr(IndexBackfill, "_drop_all", both)


_COLLECTED = Everywhere(index_builds.claim_after_garbage_collection, config=FORGETFUL)


def _seen_by(broken: Break, rule: str, scenario: Scenario, **fields: Any) -> Mutant:
    fields = {"checker": "schedule", "within": 3} | fields
    return Mutant(broken=broken, area="Indexes", rule=rule, scenario=scenario, **fields)


MUTANTS = [
    _seen_by(
        releases_unowned_keys_silently,
        "giving up an unowned key leaves a tombstone",
        Everywhere(index_builds.claim_released_keys),
        checker="unique ownership",
    ),
    _seen_by(
        claims_locked_keys,
        "a locked key is contested",
        Everywhere(index_builds.claim_locked_keys),
        checker="unique ownership",
    ),
    _seen_by(
        claims_below_the_gc_threshold,
        "a claim older than the GC threshold is contested",
        _COLLECTED,
        checker="unique ownership",
    ),
    _seen_by(
        forgets_contested_claims,
        "a transaction decides each contested claim",
        _COLLECTED,
        checker="unique ownership",
    ),
    _seen_by(
        claims_keys_of_dropped_indexes,
        "a dropped index takes no claims",
        Everywhere(index_builds.claim_after_a_drop),
        checker="unique ownership",
    ),
    _seen_by(
        lifts_constraints_between_backfills,
        "lifting a constraint does not wait for a backfill",
        Everywhere(index_builds.drop_beside_a_backfill),
        quick=False,
    ),
    _seen_by(
        overlooks_intents_on_unused_labels,
        "a label is unused only if no write is in progress",
        Everywhere(index_builds.declare_over_an_intent),
        checker="unique ownership",
    ),
]
