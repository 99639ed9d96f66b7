"""Tests that each listed conflict covers its example, and no neighbouring regression."""

import pytest

from tests.oracle.cases import Graph
from tests.oracle.regressions.schedule_conflicts import Suspect, conflict_of
from tests.oracle.schedules import COMMIT, Begin, Event, Idle, Schedule, Step, Trace

SCAN = "MATCH (u:User) WHERE toLower(u.name) = 'u0' SET u.n = 1"
RANKING = "MATCH (u:User {name: 'u0'}) WITH u ORDER BY u.id LIMIT 1 SET u.n = 1"
SUM = "MATCH (u:User) RETURN sum(u.n)"
BY_KEY = "MATCH (u:User {id: 1}) SET u.n = 1"
LINK = "MATCH (u:User {id: 0}) CREATE (u)-[:WROTE]->(:Post)"
INSERT = "CREATE (:User {n: 0})"


@pytest.mark.parametrize(
    ("held", "written", "topic", "release", "is_listed"),
    [
        (RANKING, INSERT, "a matching insert", "0.5.0", True),
        (RANKING, INSERT, "a matching insert", "0.7.0", False),
        (RANKING, INSERT, "an unrelated insert", "0.5.0", False),
        (SUM, INSERT, "", "0.7.0", True),
        (SUM, "CREATE (:Audit)", "", "0.5.0", False),
        (SCAN, BY_KEY, "", "0.5.0", True),
        (BY_KEY, SCAN, "", "0.5.0", True),
        (SCAN, BY_KEY, "", "0.7.0", False),
        (SCAN, INSERT, "", "0.5.0", False),
        (BY_KEY, BY_KEY, "", "0.5.0", False),
    ],
)
def test_a_needless_wait_is_listed_only_in_its_conflict(held, written, topic, release, is_listed):
    steps = Step("a", Begin()), Step("a", held), Step("b", written), Step("a", COMMIT)
    schedule, prompt = Schedule(steps, Graph(), topic), Trace([*map(Event, range(4))], [])

    def conflict(error):
        events = [Event(0), Event(1), Event(2, waits=True), Event(3), Event(2, error=error)]
        return conflict_of(Suspect("waits", schedule, release, prompt, prompt, Trace(events, [])))

    assert bool(conflict("")) == is_listed
    assert conflict("Outdated") is None


@pytest.mark.parametrize(
    ("held", "written", "release", "is_listed"),
    [
        (LINK, SCAN, "0.6.0", True),
        (LINK, SCAN, "0.7.0", False),
        (LINK, SCAN.replace("u0", "u1"), "0.6.0", False),
        (LINK, BY_KEY.replace("id: 1", "id: 0"), "0.6.0", False),
        (SCAN, SCAN, "0.6.0", False),
    ],
)
def test_a_missing_wait_is_listed_only_for_a_scan_beside_a_link(held, written, release, is_listed):
    steps = Step("a", Begin()), Step("a", held), Step("b", written), Step("a", COMMIT)
    schedule = Schedule(steps, Graph(), "")
    waited = Trace([Event(0), Event(1), Event(2, waits=True), Event(3), Event(2)], [])

    def conflict(graph):
        prompt = Trace([*map(Event, range(4))], graph)
        return conflict_of(Suspect("does not wait", schedule, release, waited, waited, prompt))

    assert bool(conflict([])) == is_listed
    assert conflict(["another graph"]) is None


@pytest.mark.parametrize(
    ("idle_s", "error", "is_listed"),
    [(6, ".Outdated", True), (1, ".Outdated", False), (6, "", False)],
)
def test_a_futile_wait_is_listed_only_if_the_holder_idles_and_failed_before(
    idle_s, error, is_listed
):
    actions = Begin(), SCAN, INSERT, Idle(idle_s), COMMIT
    schedule = Schedule(tuple(map(Step, "aabaa", actions)), Graph(), "")
    *prompt, end = *map(Event, range(4)), Event(4, error=error)
    waited = [*prompt[:2], Event(2, waits=True), Event(3), Event(2), end]
    traces = (Trace(events, []) for events in ([*prompt, Event(4)], [*prompt, end], waited))
    assert bool(conflict_of(Suspect("waits", schedule, "0.7.0", *traces))) == is_listed
