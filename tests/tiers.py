"""Test tiers: which cases run for every commit (the gate), and which only in ``make test-all``.

A slow test that starts server processes costs the most, so it belongs to the full tier unless it is
listed here. Any other test belongs to the gate unless it is marked ``full``.
"""

from __future__ import annotations

from typing import Final

import pytest

__all__ = ["GATE_PROCESS_TESTS", "is_full"]

GATE_PROCESS_TESTS: Final = (
    # Access control.
    "tests/app/cli/test_exposure.py",
    "tests/app/cli/test_key_processes.py",
    "tests/clients/python/test_secure_cluster.py",
    # The main jobs: import, query, and look at the result in a browser.
    "tests/app/bolt/test_programs.py",
    "tests/clients/python/test_client.py",
    "tests/clients/test_clients.py",
    "tests/dashboard/test_first_steps.py",
    "tests/test_cluster_documents.py",
    "tests/test_http_api_document.py",
    # Faults, backups and upgrades.
    "tests/process/test_backups.py",
    "tests/process/test_mixed_releases.py",
    "tests/process/test_partitions.py",
    "tests/process/test_processes.py",
    "tests/process/test_restore.py",
    "tests/process/test_soak.py",
)


def is_full(item: pytest.Item) -> bool:
    markers = {marker.name for marker in item.iter_markers()}
    is_costly = {"slow", "process"} <= markers and not item.nodeid.startswith(GATE_PROCESS_TESTS)
    return is_costly or "full" in markers or item.nodeid.startswith("tests/installed/")
