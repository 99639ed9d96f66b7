"""Tests of unique constraints under random faults and targeted schedules."""

from dataclasses import replace

import pytest

from tests.simulation.clients.detach import HUB_LIMITS
from tests.simulation.harness.world import SIM_CONFIG, play
from tests.simulation.runs import FORGETFUL, run
from tests.simulation.schedules import keyed_writes
from tests.simulation.schedules.unique_keys import (
    ask_by_a_dropped_index,
    delete_a_hub_with_a_key,
    delete_while_an_index_is_built,
    drop_what_some_have_collected,
    hear_late_of_an_index,
    resolve_duplicates,
)

pytestmark = pytest.mark.simulation


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(2))
def test_duplicates_must_be_resolved_before_an_index_is_ready(seed: int) -> None:
    play(seed, resolve_duplicates)


def test_a_node_deleted_during_an_index_build_leaves_no_unique_key() -> None:
    play(1, delete_while_an_index_is_built)


@pytest.mark.slow
def test_a_partition_unaware_of_an_index_blocks_nothing() -> None:
    play(1, hear_late_of_an_index)


@pytest.mark.slow
def test_a_dropped_index_does_not_report_a_key_as_absent() -> None:
    play(1, ask_by_a_dropped_index, nodes=5)


@pytest.mark.slow
def test_a_dropped_index_leaves_replicas_equal() -> None:
    play(1, drop_what_some_have_collected, config=FORGETFUL)


@pytest.mark.slow
@pytest.mark.parametrize("name", keyed_writes.__all__)
def test_concurrent_writes_agree_on_key_ownership(name: str) -> None:
    play(1, getattr(keyed_writes, name))


@pytest.mark.slow
def test_the_key_of_a_hub_is_free_before_its_edges_are_gone() -> None:
    play(0, delete_a_hub_with_a_key, config=replace(SIM_CONFIG, limits=HUB_LIMITS))


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(2))
def test_each_unique_key_has_one_owner_under_faults(seed: int) -> None:
    run(seed, seconds=5, clients=0, bank_clients=0, unique_key_clients=4)
