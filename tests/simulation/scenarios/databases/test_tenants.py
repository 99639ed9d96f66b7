"""Tests that the read path and vertex placement keep databases apart."""

from dataclasses import replace

import pytest

from tests.simulation.harness.world import SIM_CONFIG, play
from tests.simulation.schedules import tenants

pytestmark = pytest.mark.simulation

UNCHECKED = replace(
    SIM_CONFIG, replication=replace(SIM_CONFIG.replication, consistency_check_interval_ms=600_000)
)
"""A consistency check would wake the groups."""


@pytest.mark.parametrize(
    "schedule",
    [
        tenants.place_vertices,
        tenants.page_through_a_tenant,
        tenants.disturb_a_tenant,
        tenants.ask_for_a_foreign_group,
    ],
)
def test_databases_are_kept_apart(schedule) -> None:
    play(1, schedule, config=UNCHECKED)
