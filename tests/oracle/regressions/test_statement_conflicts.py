"""Tests that each listed conflict of statements excuses nothing else, without a server."""

from itertools import cycle

import pytest

from tests.oracle.answers import Answer
from tests.oracle.cases import Case, Statement, single
from tests.oracle.database import Outcome
from tests.oracle.regressions.confirmation import CONFLICT
from tests.oracle.regressions.overwrites import with_ties_broken
from tests.oracle.regressions.statement_conflicts import Reruns
from tests.oracle.regressions.statement_rules import judge


def stored(node, **answer):
    return Outcome([Answer(**answer)], [[node]], [])


def is_excused(case, neo4j, subject, *, last=None, ordered=()):
    """0.5.0 agrees with Neo4j. ``ordered`` has the subject's outcomes without ties."""
    outcomes = cycle(ordered)
    reruns = Reruns(lambda: last, lambda _: next(outcomes), lambda: last)
    found = judge(case, "0.5.0", neo4j, reruns, [neo4j], subject)
    (verdict,) = {deviation.kind.startswith(CONFLICT) for deviation in found}
    return verdict


@pytest.mark.parametrize(
    ("source", "subject", "expected"),
    [
        ("range(0, size(xs))", "ab", True),
        ("range(0, size(xs))", "ax", False),
        ("range(0, size(xs))", "aa", False),
        ("xs", "ab", False),
    ],
)
def test_a_list_that_is_read_by_index_may_vary_as_its_orders_do(source, subject, expected):
    case = single(f"UNWIND {source} AS i SET x:A REMOVE y:A", topic="an unsorted list")
    runs = [*map(stored, subject)]
    assert is_excused(case, stored("n"), runs, ordered=map(stored, "nab")) == expected


def test_breaking_ties_keeps_the_sort_keys():
    text = "MATCH (x) WITH x ORDER BY x.id % 3 DESC WITH collect(x) AS xs"
    assert "WITH * ORDER BY x.id % 3 DESC, x.id = 0" in next(with_ties_broken(text))


@pytest.mark.parametrize(("last", "expected"), [("+-", True), ("-+", False), ("--", False)])
def test_the_last_release_must_accept_the_same_statement(last, expected):
    def answered(signs):
        return Outcome([Answer(error="SyntaxError" * (sign == "-")) for sign in signs], [], [])

    case = Case((Statement("RETURN 1"), Statement("RETURN 2")))
    assert is_excused(case, answered("--"), [answered("+-")], last=answered(last)) == expected


@pytest.mark.parametrize(("last", "expected"), [("a", True), ("b", False)])
def test_a_walk_must_store_what_the_last_release_does(last, expected):
    case = single("FOREACH (n IN [(x)--(m) | m] | SET n.v = 2)", topic="a walk")
    assert is_excused(case, stored("n"), [stored("a")], last=stored(last)) == expected


@pytest.mark.parametrize(
    ("others", "expected"),
    [({}, True), ({"labels-removed": 1}, False), ({"properties-set": 1}, False)],
)
def test_dynamic_cypher_may_begin_to_count_only_undone_labels(others, expected):
    case = single("CALL apoc.cypher.doIt('SET x:A REMOVE y:A', {})")
    counters = {"contains-updates": True, "labels-added": 2, "labels-removed": 2} | others
    assert is_excused(case, stored("n"), [stored("n", counters=counters)]) == expected


@pytest.mark.parametrize(
    ("by_event", "subject", "expected"), [(3, 3, True), (4, 3, False), (3, 2, False), (5, 5, False)]
)
def test_a_lower_count_must_be_that_of_one_event_after_the_other(by_event, subject, expected):
    def counted(count):
        return stored("n", counters={"properties-set": count})

    case = single("UNWIND $events AS e REMOVE y.seen SET x += e.fields")
    assert is_excused(case, counted(4), [counted(subject)], last=counted(by_event)) == expected
