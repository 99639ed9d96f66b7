"""Budgets for the cost of small transactions, as ``harness/costs.py`` counts it.

After a failure, its command line breaks the frames and calls down.
"""

from typing import Final

import pytest

from tests.simulation.harness.costs import Setup, measure

pytestmark = [pytest.mark.simulation, pytest.mark.slow]

SYNCS_NOISE: Final = 0.1
"""Servers also sync their clock ceilings, and the subtraction of that idle work is not exact."""

REFUSED_MAX: Final = 0.15
"""Of the snapshot rounds of all workloads, since some run too few for a share of their own."""

ONE_ROUND_TRIP: Final = 1.49
"""The highest mean that rounds to one. On six servers, remote data takes further round trips."""

ON_ANY_SERVERS: Final = {
    "read by key": {"entries": 0, "syncs": 0},
    "update by key": {"entries": 1, "syncs": 3},
    "node with relationship": {"entries": 3.1, "syncs": 9.3},
    "merge a relationship": {"entries": 3.1, "syncs": 9.3},
    "merge by a plain index": {"entries": 2.1, "syncs": 6.3},
    "three statements": {"entries": 3.1, "syncs": 9.3},
    "one counter": {"conflicts": 0},
}
ON_THREE_SERVERS: Final = {
    "read by key": {"frames": 3.5, "calls": 700, "round_trips": ONE_ROUND_TRIP},
    "update by key": {"frames": 9, "calls": 1_870},
    "node with relationship": {"frames": 20, "calls": 3_600},
    "merge a relationship": {"frames": 21, "calls": 4_300},
    "merge by a plain index": {"frames": 20, "calls": 7_500},
    "three statements": {"frames": 30, "calls": 5_500},
    "one counter": {},
}
ON_SIX_SERVERS: Final = {
    "read by key": {"frames": 10},
    "update by key": {"frames": 15},
    "node with relationship": {"frames": 26},
    "one counter": {},
}

MIX: Final = {"rounds": 0.17, "frames": 5.3, "entries": 0.47, "syncs": 1.4, "calls": 1_575}
"""The calls of release 0.6.0, and its other counts plus about 5 % for the order of events."""


@pytest.mark.parametrize(
    ("servers", "budgets"),
    [(3, ON_THREE_SERVERS), (6, ON_SIX_SERVERS)],
    ids=["three servers", "six servers"],
)
def test_small_transactions_stay_within_their_budgets(servers, budgets) -> None:
    measured, overruns = measure([*budgets], Setup(servers=servers)), []
    rounds = sum(costs.rounds for costs in measured.values())
    refused = sum(costs.rounds * costs.refused for costs in measured.values())
    assert refused < REFUSED_MAX * rounds
    for name, costs in measured.items():
        limits = ON_ANY_SERVERS[name] | budgets[name]
        overruns += [
            f"{name}: {field} {getattr(costs, field):.2f} > {limit}"
            for field, limit in limits.items()
            if getattr(costs, field) > limit + (SYNCS_NOISE if field == "syncs" else 0)
        ]
    assert not overruns, "\n".join(overruns)


@pytest.mark.full
def test_a_mix_of_reads_and_writes_stays_within_its_budget() -> None:
    """Only reads among writes pay for rounds with holds, and for advancing the column cache."""
    costs = measure(["mix"], Setup(transactions=400))["mix"]._asdict()
    assert not {field: costs[field] for field, limit in MIX.items() if costs[field] > limit}
