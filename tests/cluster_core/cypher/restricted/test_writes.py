"""Restricted writers keep their invariant and avoid each trap; the mutants do not.

``KOTOBA_DIFFERENTIAL_SEEDS=100`` runs more seeds.
"""

import sys
from dataclasses import replace
from random import Random

import pytest

from cluster_core.common.security.read_policy import ElementPolicy
from cluster_core.common.security.write_policy import WritePolicy
from cluster_core.common.types import id_of
from cluster_core.coordinator.statements.execution.locking import precision
from cluster_core.coordinator.statements.execution.services import restricted_deletion
from cluster_core.coordinator.statements.execution.services.restricted_deletion import (
    RestrictedDeletion,
)
from cluster_core.coordinator.statements.execution.statements import Statements
from cluster_core.coordinator.statements.execution.store import base
from cluster_core.coordinator.statements.execution.store.snapshot_store import SnapshotStore
from cluster_core.coordinator.statements.reads.restricted_reader import RestrictedReader
from cluster_core.coordinator.statements.writes import masked_buffer
from cluster_core.coordinator.statements.writes.checked_buffer import CheckedBuffer
from cluster_core.coordinator.statements.writes.cid_assignment import CidAssigner
from cluster_core.coordinator.statements.writes.masked_buffer import MaskedBuffer
from cluster_core.coordinator.statements.writes.write_overlay import WriteOverlay
from cluster_core.cypher.prepared import offloading
from cluster_core.cypher.procedures.registry import PROCEDURES
from cluster_core.cypher.runtime.operators import column_writes
from cluster_core.errors import KotobaError
from cluster_core.graph.evaluation.node_usage import NO_USAGE
from tests.cluster_core.cypher.restricted import write_traps as traps
from tests.cluster_core.cypher.restricted.pruned_writes import CONFIG, MODES, compare_writes
from tests.cluster_core.cypher.test_differential import SEEDS
from tests.cluster_core.single_node import single_node
from tests.seeds import reported_seed
from tests.simulation.harness.world import play
from tests.simulation.schedules.steps import settle

pytestmark = pytest.mark.usefixtures("patient_statements")


@pytest.mark.parametrize("mode", MODES)
async def test_a_few_random_writes_act_as_on_a_pruned_copy(mode):
    async with single_node(CONFIG) as node:
        await compare_writes(node, Random(f"{reported_seed()} {mode}"), mode, 4)


@pytest.mark.full
@pytest.mark.parametrize("mode", MODES)
@pytest.mark.parametrize("seed", range(SEEDS))
async def test_random_writes_act_as_on_a_pruned_copy(seed, mode, monkeypatch):
    monkeypatch.setattr(column_writes, "ROWS_MIN", 1 if seed % 2 else 1_000)
    async with single_node(CONFIG) as node:
        assert await compare_writes(node, Random(f"{reported_seed()} {seed} {mode}"), mode, 40) > 2


def run_trap(scenario, mode, monkeypatch):
    """On three servers in virtual time, since some scenarios wait for a lock to lapse."""
    monkeypatch.setattr(offloading, "LONG_CHARACTERS", sys.maxsize)  # no threads in virtual time
    failures = []

    async def in_office(node):
        await node.execute_cypher(traps.SETUP)
        try:
            await scenario(traps.Office(node, mode))
        except (AssertionError, KotobaError, pytest.fail.Exception) as failure:
            failures.append(failure)

    async def in_world(world):
        await settle(world)
        await world.nodes[0].ask(in_office)

    yielding = replace(CONFIG, limits=replace(CONFIG.limits, lock_waits="yield"))
    play(0, in_world, nodes=3, config=yielding)
    return failures


@pytest.mark.full
@pytest.mark.simulation
@pytest.mark.parametrize(
    ("scenario", "mode"),
    [(scenario, mode) for scenario, modes in traps.TRAPS.items() for mode in modes],
)
def test_each_trap_is_avoided(scenario, mode, monkeypatch):
    for failure in run_trap(scenario, mode, monkeypatch):
        raise failure


async def _nothing(*_):
    return None


async def _masked_originals(_reader, records):
    return records


def _unmasked_result(cids, element):
    return cids.final_version(cids._changes.unmask([element])[0])[0]


def _unkeyed_policy(statements, *arguments, keyed=Statements._keyed):
    return keyed(statements.restricted_to(None, None), *arguments)


async def _masked_bases(store, require=SnapshotStore.require_same_bases):
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(store.changes, "unmasked", store.changes.touched)
        patch.setattr(RestrictedReader, "unfiltered_entities", RestrictedReader.entities)
        await require(store)


async def _visible_owners(reader, wanted, peek=RestrictedReader.peek_owners):
    owners = await peek(reader, wanted)
    hidden = await reader._hidden_nodes(map(id_of, filter(None, owners)))
    return [None if owner and id_of(owner) in hidden else owner for owner in owners]


def _merge_without_removals(buffer, identity, before, blind, merge=MaskedBuffer._merge):
    assigned = buffer.touched[identity].properties.keys() & blind
    return merge(buffer, identity, before, assigned)


async def _mask_own_writes(buffer, mask_again=MaskedBuffer.mask_again):
    buffer._own_keys.update(dict.fromkeys(buffer._own_keys, frozenset()))
    await mask_again(buffer)


def _lock_with_statements(builder, store, statements):
    return builder.with_reads(precision._reads_of(store), statements)


def _inherited(subclass, name):
    return subclass, name, getattr(subclass.__base__, name)


MUTANTS = {
    traps.updates_keep_hidden_properties_and_their_indexes: {
        "a commit builds on masked records": (RestrictedReader, "originals", _masked_originals),
        "a result has the committed record": (CidAssigner, "record_of", _unmasked_result),
    },
    traps.a_large_statement_keeps_them_too: {
        "columns assign hidden keys": _inherited(MaskedBuffer, "set_all_properties"),
    },
    traps.a_guess_is_never_confirmed: {
        "a hidden key counts as absent": (MaskedBuffer, "_hidden_keys", lambda *_: []),
        "a right guess writes no version": (CidAssigner, "_rewrite", lambda *_: None),
        "a hidden key is not removed": (MaskedBuffer, "_merge", _merge_without_removals),
    },
    traps.nothing_is_computed_from_a_hidden_key: {
        "a null erases a hidden key": (masked_buffer, "_require_independent", lambda *_: None),
    },
    traps.no_change_of_labels_reveals_a_key: {
        "WRITE covers every label": (WritePolicy, "grants_by_name", lambda *_: True),
    },
    traps.new_labels_mask_from_the_next_statement: {
        "a mask outlives its labels": (MaskedBuffer, "mask_again", _nothing),
        "a new mask hides own writes": (MaskedBuffer, "mask_again", _mask_own_writes),
    },
    traps.hidden_properties_count_toward_the_limit: {
        "only visible properties count": (masked_buffer, "check_operation", lambda *_: None),
    },
    traps.no_leader_runs_its_conditions_on_hidden_values: {
        "a precision lock has statements": (
            precision.PrecisionLockBuilder,
            "build",
            _lock_with_statements,
        ),
    },
    traps.a_changed_relationship_outlives_the_hiding_of_its_end: {
        "a count subtracts hidden relationships": (WriteOverlay, "_must_scan_edges", False),
    },
    traps.a_statement_finds_its_duplicate_of_a_hidden_node: {
        "a hidden node owns no key": (RestrictedReader, "peek_owners", _visible_owners),
    },
    traps.reads_after_a_write_see_it: {
        "the cache is read after a write": (SnapshotStore, "_has_masked_changes", False),
    },
    traps.a_replay_shows_nothing_that_is_hidden_since: {
        "a fingerprint lacks the policy": (Statements, "_keyed", _unkeyed_policy),
    },
    traps.writes_from_columns_are_checked: {
        f"{name} is not checked": _inherited(CheckedBuffer, name)
        for name in (
            "create_node",
            "create_nodes",
            "create_relationship",
            "create_relationships",
            "set_all_properties",
        )
    },
    traps.constraints_see_everything_and_tell_little: {
        "a violation quotes hidden data": (SnapshotStore, "redact", lambda *_: None),
        "a hidden relationship owns no key": (
            *(RestrictedReader, "unfiltered_entities"),
            RestrictedReader.entities,
        ),
        "constraints see masked elements": (
            *(MaskedBuffer, "changed"),
            lambda buffer, **_: list(buffer.touched.values()),
        ),
    },
    traps.a_hidden_key_is_locked_when_it_is_taken: {
        "claims see masked elements": _inherited(MaskedBuffer, "unmask"),
    },
    traps.a_hidden_relationship_keeps_its_node: {
        "a deletion sees no hidden links": (restricted_deletion, "has_stored_links", _nothing),
    },
    traps.a_hidden_relationship_keeps_its_hub: {
        "a hub is detached unchecked": _inherited(RestrictedDeletion, "_detach_hub"),
    },
    traps.a_hidden_change_under_a_lost_lock_is_kept: {
        "bases have masked versions": (SnapshotStore, "require_same_bases", _masked_bases),
    },
    traps.an_undone_statement_leaves_nothing: {
        "a merge is not undone": _inherited(MaskedBuffer, "undo_statement"),
    },
    traps.reads_depend_on_the_labels_of_the_policy: {
        "a read set lacks the policy's labels": (base, "usage_of", lambda *_: NO_USAGE),
    },
    traps.cached_reads_depend_on_what_is_hidden: {
        "cached reads are not widened": _inherited(RestrictedReader, "read_log"),
    },
    traps.a_conflict_confirms_no_searched_value: {
        "a search conflicts by hidden values": (ElementPolicy, "matches_hiding", lambda *_: []),
    },
    traps.a_conflict_confirms_no_unique_key: {
        "a hidden key is looked up": (RestrictedReader, "_hides_keys_of", lambda *_: False),
        "a miss tracks only the owner": (RestrictedReader, "_track_miss", lambda *_: None),
    },
}


@pytest.mark.full
@pytest.mark.simulation
@pytest.mark.parametrize(
    ("scenario", "name"), [(scenario, name) for scenario in MUTANTS for name in MUTANTS[scenario]]
)
def test_each_mutant_falls_into_its_trap(scenario, name, monkeypatch):
    monkeypatch.setattr(*MUTANTS[scenario][name])
    assert run_trap(scenario, traps.TRAPS[scenario][-1], monkeypatch)


@pytest.mark.full
@pytest.mark.simulation
def test_the_mutant_that_opens_a_refactoring_loses_hidden_data(monkeypatch):
    name = "apoc.refactor.setType"
    monkeypatch.setitem(PROCEDURES, name, replace(PROCEDURES[name], privilege="match"))
    [failure] = run_trap(traps.no_procedure_replaces_an_element_by_a_copy, MODES[0], monkeypatch)
    assert isinstance(failure, AssertionError)


@pytest.mark.full
@pytest.mark.parametrize("name", ["set_properties", "set_labels", "delete", None])
async def test_random_writes_detect_a_missing_check_and_lost_data(name, monkeypatch):
    losing = RestrictedReader, "originals", _masked_originals
    monkeypatch.setattr(*(_inherited(CheckedBuffer, name) if name else losing))
    async with single_node(CONFIG) as node:
        with pytest.raises(AssertionError, match="refusals differ" if name else "graphs differ"):
            await compare_writes(node, Random(1), "auto-commit", 1_000)
