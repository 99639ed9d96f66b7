"""Test tiers: which cases run for every commit (the gate), and which only in ``make test-all``.

These slow tests belong to the full tier:

- those marked ``full``, and those in ``FULL_TESTS``;
- those that start server processes, unless ``GATE_PROCESS_TESTS`` lists them;
- every case of a test with a ``seed`` parameter but those of its first seed.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Final

import pytest

__all__ = ["GATE_PROCESS_TESTS", "full_tier"]

GATE_PROCESS_TESTS: Final = (
    # Access control.
    "tests/app/cli/test_exposure.py",
    "tests/app/cli/test_key_processes.py",
    "tests/clients/python/test_secure_cluster.py",
    # The main jobs: import, query, and look at the result in a browser.
    "tests/app/bolt/test_programs.py",
    "tests/clients/python/test_client.py",
    "tests/dashboard/test_first_steps.py",
    "tests/documentation/test_http_api_document.py",
    # Faults, backups and upgrades.
    "tests/process/test_backups.py",
    "tests/process/test_mixed_releases.py",
    "tests/process/test_partitions.py",
    "tests/process/test_restore.py",
    "tests/process/test_soak.py",
)

FULL_TESTS: Final = (
    "tests/app/cli/test_completion.py",
    "tests/app/cli/test_export_formats.py",
    "tests/app/importer/test_bulk_load.py",
    "tests/app/shell/test_commands.py",
    "tests/benchmarks/",
    "tests/cluster_core/columns/test_files.py::test_a_build_sorts_many_times",
    "tests/cluster_core/query/test_pages.py",
    "tests/cluster_core/topology/membership/test_forming_schedules.py",
    "tests/fuzz/test_members.py",
    "tests/simulation/scenarios/test_backups.py::test_a_backup_survives_server_crashes",
    "tests/simulation/scenarios/test_broken_links.py::test_a_connected_majority",
    "tests/simulation/scenarios/test_cluster_simulation.py::test_a_cluster_without_faults",
    "tests/simulation/scenarios/test_cluster_simulation.py::test_the_same_seed_gives",
    "tests/simulation/scenarios/test_edge_batches.py::test_stored_edges_match",
    "tests/simulation/scenarios/test_failover.py::test_each_group_holds_one_election_despite",
    "tests/simulation/scenarios/test_failover.py::test_slow_servers_cause_no_election",
    "tests/simulation/scenarios/test_feed.py::test_a_reader_misses_nothing_when_no_server",
    "tests/simulation/scenarios/test_feed.py::test_every_change_is_seen_once",
    "tests/simulation/scenarios/test_members.py::test_a_cluster_grows_from_one_server",
    "tests/simulation/scenarios/test_members.py::test_a_write_at_a_server_that_is_removed",
    "tests/documentation/test_documents_claims.py",
    "tests/test_tiers.py::test_every_case",
    "tests/test_tiers.py::test_only_a_waived_prerequisite",
)


def full_tier(items: Iterable[pytest.Item]) -> Iterator[pytest.Item]:
    """Yield the cases that are not in the gate."""
    first_seeds: dict[str, object] = {}
    for item in items:
        markers = {marker.name for marker in item.iter_markers()}
        seed = item.callspec.params.get("seed") if hasattr(item, "callspec") else None
        is_costly = (
            seed != first_seeds.setdefault(item.nodeid.partition("[")[0], seed)
            or item.nodeid.startswith(FULL_TESTS)
            or ("process" in markers and not item.nodeid.startswith(GATE_PROCESS_TESTS))
        )
        is_installed = item.nodeid.startswith("tests/installed/")
        if "full" in markers or is_installed or ("slow" in markers and is_costly):
            yield item
