"""Tests with generated histories that no ordinary operation gives anybody more access."""

from typing import Final

import pytest

from tests.simulation.schedules import access_steps
from tests.simulation.schedules.access_histories import History, run, run_seed
from tests.simulation.schedules.access_steps import (
    BackUp,
    Clone,
    CreateUser,
    Follow,
    Grant,
    RestoreCluster,
    RestoreCopy,
    Restrict,
    SwitchAlias,
    Upgrade,
)

pytestmark = [pytest.mark.simulation, pytest.mark.slow]

GATE_SEEDS: Final = (8, 10, 39)


def test_nobody_gains_access_by_any_kind_of_step():
    accepted = {type(step) for seed in GATE_SEEDS for step in run_seed(seed)}
    assert accepted == {*access_steps.Step.__subclasses__()}, "choose seeds that take every step"


@pytest.mark.full
@pytest.mark.parametrize("seed", sorted({*range(100)} - {*GATE_SEEDS}))
def test_nobody_gains_access_in_a_generated_history(seed):
    run_seed(seed)


EDITOR = CreateUser("ada", "live", "editor")
CLERK = CreateUser("ada", "neo4j", "clerk")
HIDING = Restrict("DENY MATCH {salary} ON GRAPH shop TO editor")
RARE_STEPS: Final = {
    "a denial follows an alias": (
        EDITOR,
        Restrict("DENY DELETE ON GRAPH shop TO editor"),
        Restrict("DENY DELETE ON HOME GRAPH TO editor"),
        Restrict("DENY MATCH {salary} ON GRAPH neo4j TO editor"),
        SwitchAlias("neo4j"),
    ),
    "the last grant of reading is revoked": (
        CLERK,
        Grant("GRANT MATCH {*} ON GRAPH * NODES Public TO clerk"),
        Grant("GRANT INDEX MANAGEMENT ON DATABASE * TO clerk"),
        Restrict("REVOKE GRANT MATCH {*} ON GRAPH * NODES Public FROM clerk"),
    ),
    "a grant on all graphs is revoked": (
        CLERK,
        Grant("GRANT MATCH {*} ON GRAPH shop TO clerk"),
        Grant("GRANT WRITE ON GRAPH shop TO clerk"),
        Grant("GRANT WRITE ON GRAPH * TO clerk"),
        Restrict("REVOKE GRANT WRITE ON GRAPH * FROM clerk"),
    ),
    "a clone inherits the denial on another user's home": (
        CreateUser("ada", "shop", "intern"),
        CreateUser("bob", "neo4j", "editor, intern"),
        Restrict("DENY DELETE ON HOME GRAPH TO intern"),
        HIDING,
        Clone("shop", "copy1", 0),
    ),
    "a copy gets a denial back": (
        EDITOR,
        Restrict("DENY DELETE ON GRAPH shop TO editor"),
        BackUp(),
        Grant("REVOKE DENY DELETE ON GRAPH shop FROM editor"),
        HIDING,
        RestoreCopy("shop", "copy1", 0),
    ),
}
"""Steps before the upgrade that can end a grant's dormancy, and that few histories have."""


@pytest.mark.full
@pytest.mark.parametrize("name", RARE_STEPS)
def test_no_grant_wakes_before_the_upgrade(name):
    steps = (*RARE_STEPS[name], Upgrade())
    assert run(History(0, True, steps)) == [*steps]


@pytest.mark.full
def test_a_restore_that_switches_an_alias_back_lifts_no_denial():
    steps = (
        *(CreateUser("ada", "neo4j", "reader"), BackUp(), Follow(), SwitchAlias("neo4j")),
        *(Restrict("DENY MATCH {salary} ON GRAPH live TO reader"), BackUp()),
        RestoreCluster(14, False, False),
    )
    assert run(History(0, False, steps)) == [*steps]
