"""Fixtures for all tests of the core."""

import pytest

from cluster_core.coordinator.statements.execution import store


@pytest.fixture(autouse=True)
def _patient_statements(monkeypatch):
    """Statements wait for the column cache, so that what they read does not depend on the load."""
    monkeypatch.setattr(store, "PATIENCE_S_MIN", 30.0)
