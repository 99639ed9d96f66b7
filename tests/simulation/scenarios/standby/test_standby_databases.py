"""Tests of a standby whose primary has several databases."""

from dataclasses import replace

import pytest

from cluster_core.common.hlc import first_of_ms
from cluster_core.jobs.backup.pins import Pins
from cluster_core.jobs.standby import listing, protocol
from tests.simulation.harness.pair import in_pair
from tests.simulation.harness.world import play
from tests.simulation.schedules import standby_databases as schedules
from tests.simulation.schedules.steps import TWO_PARTITIONS

pytestmark = [pytest.mark.simulation, pytest.mark.slow]

SCHEDULES = [
    pytest.param(schedules.follow_changing_databases, marks=pytest.mark.full),
    pytest.param(schedules.follow_a_restore, marks=pytest.mark.full),
    schedules.follow_quiet_and_stalled_databases,
    schedules.switch_while_a_database_is_behind,
    schedules.cancel_a_switch,
    schedules.promote_during_a_copy,
]


@pytest.mark.parametrize("schedule", SCHEDULES)
def test_a_standby_of_one_server_covers_all_databases(schedule) -> None:
    play(1, in_pair(schedule), config=TWO_PARTITIONS, nodes=1)


@pytest.mark.full
@pytest.mark.parametrize("seed", range(2))
@pytest.mark.parametrize("schedule", SCHEDULES)
def test_a_standby_cluster_covers_all_databases(schedule, seed: int) -> None:
    play(seed, in_pair(schedule), config=TWO_PARTITIONS)


@pytest.mark.full
@pytest.mark.parametrize(
    "schedule", [schedules.follow_changing_databases, schedules.switch_while_a_database_is_behind]
)
def test_servers_without_a_replica_of_a_database_serve_and_follow_it(schedule) -> None:
    play(1, in_pair(schedule), config=TWO_PARTITIONS, nodes=6)


def test_a_database_is_followed_although_its_leader_is_late_to_adopt_the_pin(monkeypatch) -> None:
    monkeypatch.setattr(Pins, "look", lambda self: None)
    play(1, in_pair(schedules.follow_a_new_database), config=TWO_PARTITIONS, nodes=1)


def test_an_unfinished_bulk_load_does_not_stall_the_standby(monkeypatch) -> None:
    monkeypatch.setattr(protocol, "RENEW_EVERY_S", 1.0)
    play(1, in_pair(schedules.follow_past_an_unfinished_load), config=TWO_PARTITIONS, nodes=1)


@pytest.mark.full
@pytest.mark.parametrize(
    ("schedule", "nodes"),
    [(schedules.follow_through_an_outage_of_one_database, 3), (schedules.stall_one_mirror, 1)],
)
def test_the_pin_expires_only_if_the_standby_is_what_stalls(monkeypatch, schedule, nodes) -> None:
    monkeypatch.setattr(protocol, "RENEW_EVERY_S", 1.0)
    monkeypatch.setattr(listing, "STALL_MARGIN", first_of_ms(2_000))
    config = replace(
        TWO_PARTITIONS,
        backup=replace(TWO_PARTITIONS.backup, lease_ms=8_000),
        replication=replace(TWO_PARTITIONS.replication, history_retention_ms=5_000),
    )
    play(1, in_pair(schedule), config=config, nodes=nodes)
