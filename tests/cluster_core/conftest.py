"""Fixtures for all tests of the core."""

import pytest

from cluster_core.coordinator.statements.execution.store import cache_access


@pytest.fixture(autouse=True)
def _patient_statements(monkeypatch):
    """Statements wait for the column cache, so that what they read does not depend on the load."""
    monkeypatch.setattr(cache_access, "PATIENCE_S_MIN", 30.0)
