"""Mutants of existence, type and key constraints, and of unique relationships."""

from collections.abc import Iterable
from typing import Any, Final

import pytest

from cluster_core.catalog.schema import partition_indexes
from cluster_core.catalog.schema.partition_indexes import PartitionIndexes
from cluster_core.coordinator.statements.writes.edge_uniqueness import EdgeUniqueness
from cluster_core.graph.evaluation import (
    evaluate,
    evaluate_bundle,
    evaluate_transaction,
    evaluate_write_set,
    key_ownership,
    parts,
)
from cluster_core.graph.evaluation.parts import LacksKey, Lock, Part
from cluster_core.graph.indexes.constraints import Constraints, constraints_by_label
from cluster_core.graph.indexes.definitions import IndexDefinition, IndexState
from cluster_core.replication import evaluation
from tests.simulation.mutants.hunt import Break, Everywhere, Mutant
from tests.simulation.schedules import constraints

__all__ = ["MUTANTS"]


def _nothing(*_: object) -> None:
    return None


def checks_no_operation(patch: pytest.MonkeyPatch) -> None:
    """A single operation may violate a constraint."""
    patch.setattr(evaluate, "check_record", _nothing)


def checks_no_transaction(patch: pytest.MonkeyPatch) -> None:
    """The final versions of a transaction may violate a constraint."""
    patch.setattr(evaluate_transaction, "_check_final_versions", _nothing)


def checks_no_write_set(patch: pytest.MonkeyPatch) -> None:
    """A write set may violate a constraint."""
    patch.setattr(evaluate_write_set, "_check_constraints", _nothing)


def bundles_constrained_edges(patch: pytest.MonkeyPatch) -> None:
    """A bundle writes its edges directly, whatever the constraints on their type."""
    patch.setattr(evaluate_bundle, "_is_plain", lambda edge, view: True)


def enforces_only_ready_constraints(patch: pytest.MonkeyPatch) -> None:
    """Writes are not checked while a constraint is being validated."""

    def only_ready(definitions: Iterable[IndexDefinition]) -> Constraints:
        return constraints_by_label(one for one in definitions if one.state is IndexState.READY)

    patch.setattr(evaluation, "constraints_by_label", only_ready)


def validates_nothing(patch: pytest.MonkeyPatch) -> None:
    """Existing entities are assumed to satisfy a new constraint."""
    patch.setattr(partition_indexes, "_violation", lambda *_: "")


def validates_before_earlier_intents(patch: pytest.MonkeyPatch) -> None:
    """The validation does not wait for transactions that were prepared without the constraint."""

    async def at_once(*_: object) -> None:
        return None

    patch.setattr(PartitionIndexes, "_wait_for_earlier", at_once)


def writes_edges_without_their_keys(patch: pytest.MonkeyPatch) -> None:
    """An edge is written although its decomposition has not seen the unique index."""
    patch.setattr(evaluate, "check_edge_moves", _nothing)


def displaces_live_edges(patch: pytest.MonkeyPatch) -> None:
    """An operation takes a key from an edge that still has it."""
    patch.setattr(key_ownership, "require_lacks_key", _nothing)


def displaces_locked_edges(patch: pytest.MonkeyPatch) -> None:
    """An edge is found to lack a key while an unresolved transaction gives it that key."""

    def unlocked(part: Part) -> list[Lock]:
        return [] if isinstance(part, LacksKey) else parts.locks_of(part)

    patch.setattr(evaluate_transaction, "locks_of", unlocked)


def statements_displace_live_edges(patch: pytest.MonkeyPatch) -> None:
    """A write set takes a key from an edge that still has it."""
    patch.setattr(EdgeUniqueness, "_current_keys", lambda *_: set())


_EVERY_PATH: Final = constraints.violate_on_every_path


def _seen_by(broken: Break, rule: str, schedule: Any, **fields: Any) -> Mutant:
    fields = {"checker": "schedule", "within": 3} | fields
    return Mutant(
        broken=broken, area="Constraints", rule=rule, scenario=Everywhere(schedule), **fields
    )


MUTANTS = [
    _seen_by(
        checks_no_operation,
        "an operation satisfies the constraints",
        _EVERY_PATH,
        checker="constraint satisfaction",
        quick=False,
    ),
    _seen_by(
        checks_no_transaction,
        "a transaction satisfies the constraints",
        _EVERY_PATH,
        checker="constraint satisfaction",
        quick=False,
    ),
    _seen_by(
        checks_no_write_set,
        "a write set satisfies the constraints",
        _EVERY_PATH,
        checker="constraint satisfaction",
        quick=False,
    ),
    _seen_by(
        bundles_constrained_edges,
        "a bundle satisfies the constraints",
        _EVERY_PATH,
        checker="constraint satisfaction",
        quick=False,
    ),
    _seen_by(
        enforces_only_ready_constraints,
        "a constraint is enforced from the start of its validation",
        constraints.violate_behind_the_validation,
        checker="constraint satisfaction",
    ),
    _seen_by(
        validates_nothing,
        "a constraint is ready only if existing entities satisfy it",
        constraints.create_over_a_violation,
        checker="constraint satisfaction",
    ),
    _seen_by(
        validates_before_earlier_intents,
        "the validation waits for earlier intents",
        constraints.create_over_an_intent,
        checker="constraint satisfaction",
    ),
    _seen_by(
        writes_edges_without_their_keys,
        "an edge changes only with its keys",
        _EVERY_PATH,
        checker="constraint satisfaction",
    ),
    _seen_by(
        displaces_live_edges,
        "an operation displaces only a stale owner",
        _EVERY_PATH,
        checker="constraint satisfaction",
        quick=False,
    ),
    _seen_by(
        displaces_locked_edges,
        "an owner is found stale under its lock",
        constraints.claim_the_keys_of_an_intent,
        checker="constraint satisfaction",
    ),
    _seen_by(
        statements_displace_live_edges,
        "a write set displaces only a stale owner",
        _EVERY_PATH,
        checker="constraint satisfaction",
        quick=False,
    ),
]
