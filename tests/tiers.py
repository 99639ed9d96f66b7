"""Test tiers: which cases run for every commit (the gate), and which only in ``make test-all``.

These slow tests belong to the full tier:

- those marked ``full``, and those that ``costly.txt`` lists;
- those that start server processes, unless ``GATE_PROCESS_TESTS`` lists them;
- every case of a test with a ``seed`` parameter but those of its first seed.

Only the marker applies to the cases of ``simulation/guarantees.py``, and a test forbids it there.
"""

from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Final

import pytest

from tests.simulation.guarantees import GATE_CASES

__all__ = ["FULL_TESTS", "GATE_PROCESS_TESTS", "full_tier"]

GATE_PROCESS_TESTS: Final = (
    # Access control.
    "tests/app/cli/test_exposure.py",
    "tests/app/cli/test_key_processes.py",
    "tests/clients/python/test_secure_cluster.py",
    # The main jobs: import, query, and look at the result in a browser.
    "tests/app/bolt/test_programs.py",
    "tests/app/standalone/test_open.py::test_openers_share_a_private_server",
    "tests/clients/python/test_client.py",
    "tests/dashboard/test_first_steps.py",
    # Faults, backups and upgrades.
    "tests/process/test_mixed_releases.py",
    "tests/process/test_soak.py",
)

FULL_TESTS: Final = tuple(Path(__file__).with_name("costly.txt").read_text().splitlines())
"""Prefixes of the ids of slow tests that take several CPU seconds."""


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
        ) and item.nodeid not in GATE_CASES
        is_installed = item.nodeid.startswith("tests/installed/")
        if "full" in markers or is_installed or ("slow" in markers and is_costly):
            yield item
