"""Tests that the floor follows the previous release, and that no feature gate outlives it."""

import re

import pytest

from cluster_core.common.release import VERSION
from cluster_core.common.versioning import versions
from cluster_core.topology.membership.handshake import SPOKEN
from tests.previous_release import PREVIOUS_CLUSTER_VERSION, PREVIOUS_REPORTS


def faults(constants, release, floor):
    """Return what is wrong with each gate among ``constants``."""
    prefix = "V{}_{}_".format(*release.split("."))
    gates = {name: value for name, value in constants.items() if re.fullmatch("[A-Z0-9_]+", name)}
    return [
        f"{name} is dead: delete it, and its fallback"
        if value <= floor
        else f"{name}: not {prefix}"
        for name, value in gates.items()
        if name not in ("FLOOR", "PREVIOUS_RELEASE")
        and (value <= floor or not name.startswith(prefix))
    ]


def test_the_floor_is_that_of_the_previous_release():
    assert versions.PREVIOUS_RELEASE == PREVIOUS_REPORTS
    assert versions.FLOOR == SPOKEN.oldest == PREVIOUS_CLUSTER_VERSION


def test_every_gate_is_above_the_floor_and_named_by_this_release():
    assert faults(vars(versions), VERSION, versions.FLOOR) == []


@pytest.mark.parametrize(
    ("gates", "expected"),
    [
        ({"V1_2_MAPS": 21, "FLOOR": 20}, []),
        ({"V1_1_MAPS": 20}, ["V1_1_MAPS is dead: delete it, and its fallback"]),
        ({"MAPS": 21}, ["MAPS: not V1_2_"]),
    ],
)
def test_a_dead_or_misnamed_gate_is_found(gates, expected):
    assert faults(gates, "1.2.0", floor=20) == expected
