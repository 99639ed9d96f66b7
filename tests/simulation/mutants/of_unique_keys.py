"""Mutants of unique constraints and merges."""

from collections.abc import Callable, Coroutine, Iterable
from dataclasses import replace
from typing import Any

import pytest

from cluster_core.catalog.schema.partition_indexes import PartitionIndexes
from cluster_core.catalog.schema.unique_backfill import UniqueBackfill
from cluster_core.common.config import ClusterConfig
from cluster_core.common.partitions import Partitions
from cluster_core.common.ports import DATA
from cluster_core.common.types import id_of
from cluster_core.coordinator.write import delivery, merges
from cluster_core.errors import OutcomeUnknown, RetryError
from cluster_core.graph.evaluation import decompose_transaction, evaluate, key_ownership, parts
from cluster_core.graph.evaluation.decompose_transaction import PlacedOperation, StateRequest
from cluster_core.graph.evaluation.parts import (
    ChangeKey,
    ChangeVertex,
    DropVertex,
    KeepKey,
    KeepVertex,
    Outcome,
    PutVertex,
    View,
)
from cluster_core.graph.indexes import unique
from cluster_core.graph.indexes.definitions import value_key
from cluster_core.graph.indexes.unique import NO_UNIQUE_INDEXES, UniqueIndexes, UniqueKey
from cluster_core.replication.evaluation import Draft
from cluster_core.storage import keys
from cluster_core.txn import atomic, executor, key_owners
from cluster_core.txn.resolution import IntentResolver
from tests.simulation.clients.detach import HUB_LIMITS
from tests.simulation.harness.world import SIM_CONFIG, World
from tests.simulation.mutants.hunt import Break, Everywhere, Mutant
from tests.simulation.runs import FORGETFUL
from tests.simulation.schedules.keyed_writes import (
    change_by_a_key_that_is_lifted,
    change_who_had_the_key,
    create_again_when_it_is_gone,
    create_two_of_a_kind,
    find_what_was_just_created,
    link_and_hear_nothing,
    merge_an_edge_at_two_nodes,
    merge_and_hear_nothing,
    merge_by_a_key_that_is_lifted,
    merge_long_values,
    merge_what_was_just_changed,
    refuse_while_a_try_is_late,
    swap_keys,
)
from tests.simulation.schedules.unique_keys import (
    ask_by_a_dropped_index,
    delete_a_hub_with_a_key,
    delete_while_an_index_is_built,
    drop_what_some_have_collected,
    hear_late_of_an_index,
    resolve_duplicates,
)

__all__ = ["MUTANTS"]

AREA = "Unique keys"

Schedule = Callable[[World], Coroutine[Any, Any, None]]


def creates_without_unique_keys(patch: pytest.MonkeyPatch) -> None:
    """A creation with a prebuilt block takes no unique key, and nothing checks for one."""
    patch.setattr(executor, "_is_keyless_creation", lambda *_: True)
    patch.setattr(evaluate, "check_moves", lambda *_: None)


def truncates_unique_keys(patch: pytest.MonkeyPatch) -> None:
    """Unique keys use only the value prefix that a property index stores."""
    patch.setattr(unique, "order_key", value_key)


def releases_keys_of_other_owners(patch: pytest.MonkeyPatch) -> None:
    """Any vertex that had the value releases the key, even if another vertex owns it."""
    change = key_ownership._change_key

    def generous(part: ChangeKey, view: View) -> Outcome:
        if part.givers and not part.taker:
            return Outcome(writes=[(keys.unique(view.group, part.key), b"")])
        return change(part, view)

    patch.setattr(key_ownership, "_change_key", generous)


def backfills_stale_keys(patch: pytest.MonkeyPatch) -> None:
    """The backfill gives a vertex its key even if the vertex has changed since it was read."""
    _only_lock(patch, KeepVertex)


def ignores_duplicates(patch: pytest.MonkeyPatch) -> None:
    """A backfill pass that found duplicates is not repeated before the index becomes ready."""
    run_pass = UniqueBackfill.run_pass

    async def once(self: UniqueBackfill, index: Any, partitions: list[Any]) -> None:
        for one in partitions:
            if one.cursors[index.id].paused_until:
                one.cursors[index.id].after = b"\xff" * 8
        await run_pass(self, index, partitions)

    patch.setattr(UniqueBackfill, "run_pass", once)


def uses_only_local_index_definitions(patch: pytest.MonkeyPatch) -> None:
    """After a conflict, the home partition does not ask the others for their indexes."""
    wanted = decompose_transaction.wanted

    def incurious(
        operations: Iterable[PlacedOperation],
        partitions: Partitions,
        indexes: UniqueIndexes = NO_UNIQUE_INDEXES,
        edge_indexes: UniqueIndexes = NO_UNIQUE_INDEXES,
        *,
        again: bool = False,
    ) -> list[StateRequest]:
        return wanted(operations, partitions, indexes, edge_indexes)

    patch.setattr(atomic, "wanted", incurious)


def looks_up_dropped_indexes(patch: pytest.MonkeyPatch) -> None:
    """A dropped index still reports that a key has no owner."""
    patch.setattr(key_owners, "_owner", key_ownership.owner_of)


def trusts_keys_of_dropped_indexes(patch: pytest.MonkeyPatch) -> None:
    """A write by key accepts the key's entry although its index is no longer maintained."""
    patch.setattr(key_ownership, "is_dropped", lambda *_: False)


def creates_without_checking_the_lookup(patch: pytest.MonkeyPatch) -> None:
    """A merge's creation relies on the constraint alone to detect that its key was taken."""
    patch.setattr(executor, "_lookups_to_check", lambda item, _: () if item.block else item.found)


def skips_key_owner_check(patch: pytest.MonkeyPatch) -> None:
    """A write changes the vertex that a key resolved to, even if the key has since moved."""
    _only_lock(patch, KeepKey)


def ignores_intents_in_key_lookups(patch: pytest.MonkeyPatch) -> None:
    """A key lookup ignores undecided transactions that move the key."""
    patch.setattr(key_owners, "_holder", lambda *_: None)


def takes_keys_for_an_existing_vertex(patch: pytest.MonkeyPatch) -> None:
    """A creation takes its keys even if an earlier attempt already created the vertex."""
    check_moves = key_ownership.check_moves

    def generous(part: PutVertex | ChangeVertex | DropVertex, moves: set[UniqueKey]) -> None:
        if moves or not isinstance(part, PutVertex):
            check_moves(part, moves)

    patch.setattr(evaluate, "check_moves", generous)


def retries_ambiguous_merges(patch: pytest.MonkeyPatch) -> None:
    """A merge with an unknown outcome is retried."""
    is_lookup_stale = merges._is_lookup_stale

    def stubborn(one: Any, executed: Any, outcome: Any) -> bool:
        return isinstance(outcome, OutcomeUnknown) or is_lookup_stale(one, executed, outcome)

    patch.setattr(merges, "_is_lookup_stale", stubborn)


def reports_ambiguous_conflict_as_definite(patch: pytest.MonkeyPatch) -> None:
    """A taken key is reported as a definite failure although an earlier attempt may arrive."""
    patch.setattr(delivery, "OBSTACLES", ())


def checks_uniqueness_per_operation(patch: pytest.MonkeyPatch) -> None:
    """Uniqueness is checked after each operation of a transaction instead of at its end."""
    patch.setattr(decompose_transaction, "_net_key_changes", lambda parts: parts)


def reports_ambiguous_key_move_as_definite(patch: pytest.MonkeyPatch) -> None:
    """A moved key counts as a definite failure although an earlier attempt may have written."""
    patch.setattr(delivery, "KeyMoved", RetryError)


def merges_edges_without_range_lock(patch: pytest.MonkeyPatch) -> None:
    """An edge merge locks only its own edge."""
    patch.setattr(parts, "_between", lambda part: id_of(part.digest))


def compares_unlocked_parallel_edges(patch: pytest.MonkeyPatch) -> None:
    """An edge merge by values does not lock the parallel edges that it compares."""
    patch.setattr(parts, "PARALLEL_EDGES_MAX", 0)


def frees_keys_last(patch: pytest.MonkeyPatch) -> None:
    """A chunked deletion holds the vertex's key until the last edge is deleted."""

    async def nothing(*_: object) -> None:
        return None

    patch.setattr(IntentResolver, "_free_keys", nothing)


def drops_index_by_leader_versions(patch: pytest.MonkeyPatch) -> None:
    """Dropping an index deletes only the versions that the leader has not collected."""
    range_of, clear, stored = PartitionIndexes._range_of, Draft.clear, {}

    def listing(self, definition):
        span = range_of(self, definition)
        stored[span] = [key for key, _ in self._engine.scan(DATA, *span)]
        return span

    def deleting(self, begin, end):
        if (begin, end) not in stored:
            clear(self, begin, end)
        for key in stored.pop((begin, end), ()):
            self.delete(key)

    patch.setattr(PartitionIndexes, "_range_of", listing)
    patch.setattr(Draft, "clear", deleting)


def _only_lock(patch: pytest.MonkeyPatch, kind: type[KeepKey | KeepVertex]) -> None:
    """Make parts of this kind take their locks without validating the current state."""
    evaluate_ownership = key_ownership.evaluate_ownership

    def trusting(part: ChangeKey | KeepKey | KeepVertex, view: View) -> Outcome:
        if isinstance(part, kind):
            return Outcome()
        return evaluate_ownership(part, view)

    patch.setattr(evaluate, "evaluate_ownership", trusting)


def _seen_by(
    broken: Break,
    rule: str,
    schedule: Schedule,
    config: ClusterConfig = SIM_CONFIG,
    nodes: int = 3,
    **fields: Any,
) -> Mutant:
    """Build a mutant that its schedule detects immediately, on any seed."""
    scenario = Everywhere(schedule, config=config, nodes=nodes)
    fields = {"checker": "schedule", "within": 3} | fields
    return Mutant(broken=broken, area=AREA, rule=rule, scenario=scenario, **fields)


MUTANTS = [
    _seen_by(
        creates_without_unique_keys,
        "every write of a vertex maintains its unique keys",
        create_two_of_a_kind,
    ),
    _seen_by(truncates_unique_keys, "a unique key consists of whole values", merge_long_values),
    _seen_by(
        releases_keys_of_other_owners, "only its owner releases a unique key", resolve_duplicates
    ),
    _seen_by(
        backfills_stale_keys,
        "the backfill keys a vertex only if it is unchanged",
        delete_while_an_index_is_built,
        checker="unique ownership",
    ),
    _seen_by(
        ignores_duplicates,
        "only a pass without duplicates makes an index ready",
        resolve_duplicates,
    ),
    _seen_by(
        uses_only_local_index_definitions,
        "after a conflict, each partition is asked for its indexes",
        hear_late_of_an_index,
    ),
    _seen_by(
        looks_up_dropped_indexes,
        "a dropped index serves no lookup",
        ask_by_a_dropped_index,
        nodes=5,
    ),
    _seen_by(
        trusts_keys_of_dropped_indexes,
        "a write by key fails if the index was dropped after its lookup",
        change_by_a_key_that_is_lifted,
    ),
    _seen_by(
        creates_without_checking_the_lookup,
        "a merge creates a vertex only while its lookup is valid",
        merge_by_a_key_that_is_lifted,
    ),
    _seen_by(
        skips_key_owner_check,
        "a write by key locks the key until the decision",
        change_who_had_the_key,
    ),
    _seen_by(
        ignores_intents_in_key_lookups,
        "a key lookup waits for undecided transactions",
        find_what_was_just_created,
    ),
    _seen_by(
        takes_keys_for_an_existing_vertex,
        "a repeated creation takes no key",
        create_again_when_it_is_gone,
        checker="unique ownership",
    ),
    _seen_by(
        retries_ambiguous_merges,
        "a merge of unknown outcome is not repeated",
        merge_and_hear_nothing,
    ),
    _seen_by(
        reports_ambiguous_conflict_as_definite,
        "a taken key is no definite failure while an attempt is pending",
        refuse_while_a_try_is_late,
    ),
    _seen_by(
        reports_ambiguous_key_move_as_definite,
        "a key is not looked up again after an attempt may have written",
        link_and_hear_nothing,
    ),
    _seen_by(
        checks_uniqueness_per_operation,
        "uniqueness is checked at the end of a transaction",
        swap_keys,
    ),
    _seen_by(
        merges_edges_without_range_lock,
        "an edge merge locks all parallel edges",
        merge_an_edge_at_two_nodes,
    ),
    _seen_by(
        compares_unlocked_parallel_edges,
        "an edge merge locks the edges that it compares",
        merge_what_was_just_changed,
    ),
    _seen_by(
        frees_keys_last,
        "a key is free as soon as its owner is gone",
        delete_a_hub_with_a_key,
        replace(SIM_CONFIG, limits=HUB_LIMITS),
    ),
    _seen_by(
        drops_index_by_leader_versions,
        "dropping an index deletes its versions on every replica",
        drop_what_some_have_collected,
        FORGETFUL,
        checker="replica equality",
    ),
]
