"""Tests of disaster recovery after the permanent loss of a majority."""

import pytest

from tests.simulation.harness.world import play
from tests.simulation.schedules.disaster_recovery import (
    lose_a_majority,
    lose_a_partition,
    lose_the_last_resolutions,
    lose_the_last_segments,
)
from tests.simulation.schedules.large_transactions import SEGMENTED
from tests.simulation.schedules.recovered_databases import (
    lose_a_majority_of_all_databases,
    repair_a_store_with_several_databases,
)
from tests.simulation.schedules.steps import TWO_PARTITIONS

pytestmark = pytest.mark.simulation


@pytest.mark.slow
@pytest.mark.parametrize(("seed", "nodes"), [(0, 3), (1, 5)])
def test_survivors_recover_with_all_their_data(seed: int, nodes: int) -> None:
    play(seed, lose_a_majority, nodes=nodes)


@pytest.mark.slow
def test_a_partition_recovers_from_a_single_server() -> None:
    play(0, lose_a_partition, nodes=5, config=TWO_PARTITIONS)


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(3))
def test_a_partition_that_lost_segments_applies_none(seed: int) -> None:
    play(seed, lose_the_last_segments, config=SEGMENTED)


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(3))
def test_a_partition_that_committed_a_segment_commits_all(seed: int) -> None:
    play(seed, lose_the_last_resolutions, config=SEGMENTED)


@pytest.mark.slow
@pytest.mark.parametrize(
    "seed", [0, *(pytest.param(it, marks=pytest.mark.full) for it in range(1, 6))]
)
def test_a_recovery_covers_all_databases(seed: int) -> None:
    play(seed, lose_a_majority_of_all_databases, config=TWO_PARTITIONS)


@pytest.mark.slow
def test_a_repair_needs_a_quorum_in_every_database() -> None:
    play(0, repair_a_store_with_several_databases, nodes=5, config=TWO_PARTITIONS)
