"""Catalogue of the simulator's mutants."""

import gc
import time
from typing import Final

from tests.garbage import collect_rarely
from tests.simulation.mutants import (
    of_aliases,
    of_backups,
    of_cache,
    of_cached_writes,
    of_causal_reads,
    of_claims,
    of_clones,
    of_column_cache,
    of_column_writes,
    of_commands,
    of_compiled_reads,
    of_constraints,
    of_damage,
    of_database_backups,
    of_database_jobs,
    of_databases,
    of_dead_spans,
    of_denials,
    of_detach,
    of_disaster_recovery,
    of_divergence,
    of_drops,
    of_edge_batches,
    of_expiry,
    of_feed,
    of_footprints,
    of_garbage,
    of_index_builds,
    of_indexes,
    of_large_transactions,
    of_members,
    of_membership,
    of_moves,
    of_names,
    of_overlay,
    of_predicates,
    of_raft,
    of_read_committed,
    of_relay,
    of_requests,
    of_restoring,
    of_search,
    of_sharding,
    of_shared_rounds,
    of_snapshots,
    of_speculation,
    of_standby,
    of_statements,
    of_stops,
    of_strict_reads,
    of_tenants,
    of_time,
    of_transactions,
    of_turnstile,
    of_unique_keys,
    of_upgrades,
    of_widening,
    of_write_sets,
    of_writing,
)
from tests.simulation.mutants.hunt import Mutant, hunt

__all__ = ["CATALOGUE", "hunt_by_name"]

CATALOGUE: Final[tuple[Mutant, ...]] = (
    *of_raft.MUTANTS,
    *of_snapshots.MUTANTS,
    *of_writing.MUTANTS,
    *of_requests.MUTANTS,
    *of_names.MUTANTS,
    *of_transactions.MUTANTS,
    *of_large_transactions.MUTANTS,
    *of_footprints.MUTANTS,
    *of_detach.MUTANTS,
    *of_edge_batches.MUTANTS,
    *of_unique_keys.MUTANTS,
    *of_statements.MUTANTS,
    *of_predicates.MUTANTS,
    *of_speculation.MUTANTS,
    *of_claims.MUTANTS,
    *of_read_committed.MUTANTS,
    *of_causal_reads.MUTANTS,
    *of_write_sets.MUTANTS,
    *of_time.MUTANTS,
    *of_feed.MUTANTS,
    *of_strict_reads.MUTANTS,
    *of_shared_rounds.MUTANTS,
    *of_turnstile.MUTANTS,
    *of_indexes.MUTANTS,
    *of_index_builds.MUTANTS,
    *of_garbage.MUTANTS,
    *of_constraints.MUTANTS,
    *of_drops.MUTANTS,
    *of_membership.MUTANTS,
    *of_members.MUTANTS,
    *of_relay.MUTANTS,
    *of_stops.MUTANTS,
    *of_upgrades.MUTANTS,
    *of_cache.MUTANTS,
    *of_dead_spans.MUTANTS,
    *of_column_cache.MUTANTS,
    *of_cached_writes.MUTANTS,
    *of_compiled_reads.MUTANTS,
    *of_column_writes.MUTANTS,
    *of_commands.MUTANTS,
    *of_overlay.MUTANTS,
    *of_sharding.MUTANTS,
    *of_search.MUTANTS,
    *of_moves.MUTANTS,
    *of_databases.MUTANTS,
    *of_aliases.MUTANTS,
    *of_disaster_recovery.MUTANTS,
    *of_divergence.MUTANTS,
    *of_damage.MUTANTS,
    *of_restoring.MUTANTS,
    *of_database_backups.MUTANTS,
    *of_clones.MUTANTS,
    *of_denials.MUTANTS,
    *of_widening.MUTANTS,
    *of_expiry.MUTANTS,
    *of_standby.MUTANTS,
    *of_database_jobs.MUTANTS,
    *of_tenants.MUTANTS,
    *of_backups.MUTANTS,
)


def hunt_by_name(name: str) -> tuple[bool, str]:
    """Test a mutant in a worker process. Return whether it was detected, and a report."""
    (mutant,) = (mutant for mutant in CATALOGUE if mutant.name == name)
    collect_rarely()
    gc.freeze()  # the collection after each run skips the imported modules
    started = time.process_time()
    try:
        failure = hunt(mutant)
    except Exception as error:
        return False, f"{name}: {type(error).__name__}: {error}"
    seconds = time.process_time() - started
    return True, f"{name}: {failure.checker}, seed {failure.seed} ({seconds:.1f} s of CPU)"
