"""The short simulation, and the mutant, with which the gate checks each guarantee.

``tests/tiers.py`` keeps these cases in the gate, even if ``costly.txt`` lists their tests. If a
case becomes too slow, shorten or replace it.
"""

from typing import Final, NamedTuple

__all__ = ["GATE_CASES", "GUARANTEES"]


class Evidence(NamedTuple):
    file: str
    """A file in ``scenarios/``."""
    case: str
    mutant: str | None = None
    """Breaks a rule behind the guarantee, and runs its own scenario. None if none is cheap."""


GUARANTEES: Final = {
    # The guarantees and levels of docs/reference/consistency.md, under their names there.
    "Durability": Evidence(
        "replication/test_cluster_simulation.py",
        "test_invariants_hold_under_faults[100]",
        "counts_unsynced_entries",
    ),
    "Strict serializability": Evidence(
        "reads/test_strict.py",
        "test_snapshots_respect_real_time[2]",
        "reads_behind_a_snapshot",
    ),
    "Atomicity": Evidence(
        "transactions/test_transactions.py",
        "test_bank_invariants_hold_under_faults[200]",
        "aborts_staged_transactions",
    ),
    "Definite outcomes": Evidence(
        "transactions/test_transactions.py",
        "test_a_retry_under_an_idempotency_key_returns_the_stored_result",
        "ignores_idempotency_records",
    ),
    "Availability": Evidence(
        "replication/test_broken_links.py",
        "test_a_connected_majority_keeps_serving[keep_a_chain-3-0]",
        "counts_heartbeats_as_quorum",
    ),
    "serializable": Evidence(
        "transactions/test_statements.py",
        "test_statements_are_strictly_serializable_under_faults",
        "skips_predicate_validation",
    ),
    "read-committed": Evidence(
        "transactions/test_isolation_levels.py",
        "test_both_levels_keep_their_guarantees_while_locks_are_dropped",
        "keeps_its_first_snapshot",
    ),
    "strong": Evidence(
        "reads/test_point_reads.py",
        "test_point_reads_are_linearizable_under_all_faults[0]",
        "ignores_intents_on_fast_path",
    ),
    "read_your_writes": Evidence(
        "reads/test_causal_reads.py",
        "test_sessions_read_their_writes_and_never_go_back_under_faults[0]",
        "reads_leave_the_bookmark",
    ),
    "eventual": Evidence(
        "reads/test_follower_reads.py",
        "test_a_closed_timestamp_is_served_without_a_reachable_leader",
        "serves_closed_timestamp_before_apply",
    ),
    "max_staleness_ms": Evidence(
        "reads/test_follower_reads.py",
        "test_lagging_clocks_do_not_understate_staleness[1]",
        "measures_staleness_by_local_clock",
    ),
    "as_of": Evidence(
        "reads/test_follower_reads.py",
        "test_history_is_kept_for_the_retention_period_and_then_gone_everywhere",
        "skips_gc_threshold_recheck",
    ),
    # The same guarantees, where another protocol provides them.
    "Large transactions are atomic": Evidence(
        "transactions/test_large_transactions.py",
        "test_a_crash_at_any_step_leaves_all_or_nothing[0]",
        "leaves_segments_unresolved",
    ),
    "The commands of a transaction are atomic": Evidence(
        "transactions/test_commands.py",
        "test_all_commands_of_a_transaction_take_effect_or_none[commit_and_roll_back]",
        "commits_schema_commands_singly",
    ),
    "A hub is deleted atomically": Evidence(
        "writes/test_detach.py",
        "test_a_hub_and_its_edges_are_deleted_atomically[9]",
        "deletes_edges_before_the_commit",
    ),
    "Edge batches have definite outcomes": Evidence(
        "writes/test_edge_batches.py",
        "test_stored_edges_match_their_responses_under_faults[0-3-0]",
        "forgets_undecided_bundles",
    ),
    "Colliding ids overwrite nothing": Evidence(
        "writes/test_names.py",
        "test_a_creation_whose_cid_is_taken_gets_another_once[0]",
        "matches_cids_by_prefix",
    ),
    "Cached reads are serializable": Evidence(
        "derived_data/test_column_cache.py",
        "test_cached_reads_are_strictly_serializable_whatever_fails[2-3]",
        "caches_past_intents",
    ),
    "Searches agree with scans": Evidence(
        "derived_data/test_search.py",
        "test_searches_agree_with_scans_whatever_fails[2-3]",
        "finds_deleted_entities",
    ),
    "Sharded reads are serializable": Evidence(
        "sharding/test_sharded_reads.py",
        "test_sharded_reads_are_serializable_under_faults[0]",
        "drops_unanswered_pieces",
    ),
    # The fault model.
    "An isolated server refuses at once": Evidence(
        "replication/test_broken_links.py",
        "test_a_server_that_is_cut_off_refuses_every_kind_of_request_at_once[3]",
        "strands_commits_in_flight",
    ),
    "Clocks may be wrong": Evidence(
        "reads/test_clocks.py",
        "test_a_clock_that_is_set_an_hour_ahead_is_not_followed",
        "merges_skewed_peer_clocks",
    ),
    "Full disks lose nothing": Evidence(
        "storage/test_disks.py",
        "test_all_disks_filled_to_the_last_byte_lose_nothing",
    ),
    "A damaged store loses nothing": Evidence(
        "storage/test_damage.py",
        "test_a_seeded_damage_schedule_passes[lose_the_log_of_a_majority_member-3-0]",
        "repairs_without_asking",
    ),
    "A divergent replica is rebuilt": Evidence(
        "storage/test_divergence.py",
        "test_a_divergent_follower_is_quarantined_and_rebuilt[a_changed_byte]",
        "forgets_its_divergence",
    ),
    "A minority recovers its data": Evidence(
        "backups/test_disaster_recovery.py",
        "test_survivors_recover_with_all_their_data[0-3]",
        "reuses_replica_ids",
    ),
    # The guarantees of other pages.
    "The change feed misses nothing": Evidence(
        "change_feed/test_feed.py",
        "test_a_leaderless_partition_stalls_the_feed_and_nothing_is_lost",
        "resolves_unread_changes",
    ),
    "A unique key has one owner": Evidence(
        "schema/test_unique_keys.py",
        "test_each_unique_key_has_one_owner_under_faults[0]",
        "creates_without_unique_keys",
    ),
    "An index matches the graph": Evidence(
        "schema/test_index_builds.py",
        "test_a_built_index_matches_the_graph[crash_between_claims]",
        "claims_locked_keys",
    ),
    "Replica moves lose nothing": Evidence(
        "membership/test_moves.py",
        "test_invariants_hold_while_replicas_move[300]",
        "moves_by_an_old_table",
    ),
    "Membership changes lose nothing": Evidence(
        "membership/test_members.py",
        "test_membership_changes_succeed_under_all_other_faults[0]",
        "publishes_uncommitted_membership",
    ),
    "A backup survives crashes": Evidence(
        "backups/test_backups.py",
        "test_a_backup_survives_server_crashes_at_every_step[17]",
        "backs_up_unclosed_timestamps",
    ),
    "A restore repeats no request": Evidence(
        "backups/test_restoring.py",
        "test_a_retry_is_not_executed_again_by_a_restored_cluster[retry_at_a_successor]",
        "restores_no_idempotency_records",
    ),
    "A standby takes over a whole copy": Evidence(
        "standby/test_standby.py",
        "test_two_clusters_switch_over_under_all_faults",
        "promotes_before_initial_copy",
    ),
    "Upgrades are rolling": Evidence(
        "upgrades/test_versions.py",
        "test_servers_are_upgraded_one_at_a_time",
        "upgrades_without_down_members",
    ),
    "Only due elements expire": Evidence(
        "storage/test_expiry.py",
        "test_only_due_elements_are_deleted[renew_during_a_batch]",
        "expires_without_the_duration",
    ),
    "The switch of an alias is linearizable": Evidence(
        "databases/test_aliases.py",
        "test_a_server_whose_catalog_lags_never_uses_the_old_target",
        "resolves_an_alias_locally",
    ),
    "A read through an alias never precedes its switch": Evidence(
        "databases/test_aliases.py",
        "test_a_stale_read_sees_what_the_target_had_at_the_switch",
        "reads_before_a_switch",
    ),
    "No denial is lost": Evidence(
        "access/test_denials.py",
        "test_no_denial_is_lost[drop_and_create-reading]",
        "drops_denials_with_their_database",
    ),
    "Only a grant gives access": Evidence(
        "access/test_widening.py",
        "test_nobody_gains_access_by_any_kind_of_step",
        "switches_away_from_denials",
    ),
}

_MUTANT_TEST: Final = "mutants/test_mutants.py::test_each_mutant_is_detected_by_its_checker"
GATE_CASES: Final = frozenset(
    [f"tests/simulation/scenarios/{file}::{case}" for file, case, _ in GUARANTEES.values()]
    + [f"tests/simulation/{_MUTANT_TEST}[{mutant}]" for *_, mutant in GUARANTEES.values() if mutant]
)
"""The pytest ids of all of them."""
