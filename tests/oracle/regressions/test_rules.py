"""Tests what counts as a regression, and its confirmation, without a server."""

import random
from functools import partial
from itertools import cycle, islice

import pytest

from tests.oracle.answers import Answer
from tests.oracle.cases import Graph, single
from tests.oracle.comparison import differences
from tests.oracle.database import Outcome
from tests.oracle.known import subject_of
from tests.oracle.regressions import (
    contexts,
    copied_values,
    cost_rules,
    intended_breaks,
    interleavings,
    overwrites,
    repeated_keys,
    schedule_rules,
    statement_rules,
)
from tests.oracle.regressions.confirmation import DEVIATIONS_MIN, Findings, Trial
from tests.oracle.regressions.cost_rules import Cost
from tests.oracle.regressions.intended_breaks import Break, subjects_of
from tests.oracle.regressions.workloads import Workload, workloads
from tests.oracle.schedules import COMMIT, Batch, Begin, Event, Idle, Schedule, Step, Trace

CASE = single("UNWIND $rows AS row SET x:A REMOVE y:A")
OUTDATED = "Neo.TransientError.Transaction.Outdated"


def stored(value, **answer):
    return Outcome([Answer(**answer)], [[value]], [])


def examined(neo4j, previous, subject, findings=None):
    """Each release is an iterable of its outcomes, which is repeated."""
    findings = findings or Findings(samples=1)
    judge = partial(statement_rules.judge, CASE, neo4j)
    findings.examine(Trial(subjects_of(CASE), cycle(previous), cycle(subject), judge, first_runs=3))
    return findings


@pytest.mark.parametrize(
    ("previous", "subject", "kinds"),
    [
        ("n", "n", []),
        ("n", "x", ["graph"]),
        ("n", "nx", ["graph", "random graph"]),
        ("x", "n", []),
        ("x", "y", []),
        ("x", "xy", ["random graph"]),
        ("nx", "x", []),
        ("xy", "yz", []),
        ("nnnnnnnnx", "xn", []),
    ],
)
def test_a_stored_graph_is_judged_by_three_parties(previous, subject, kinds):
    """Each letter is the graph of one run, and Neo4j stores "n"."""
    findings = examined(stored("n"), map(stored, previous), map(stored, subject))
    assert sorted(findings.confirmed) == kinds


def test_a_listed_difference_excuses_no_regression():
    neo4j = stored(1, counters={"labels-added": 3, "labels-removed": 2})
    listed = stored(1, counters={"labels-added": 1})
    assert [*map(subject_of, differences(CASE, neo4j, listed))] == ["Counters"]
    assert [*examined(neo4j, [neo4j], [listed]).confirmed] == ["counters"]
    assert not examined(neo4j, [listed], [listed]).confirmed


@pytest.mark.parametrize(
    ("subject", "kinds"), [(CASE.statements[0].text, []), ("UNWIND $rows", ["graph"])]
)
def test_an_intended_break_excuses_only_what_it_names(monkeypatch, subject, kinds):
    monkeypatch.setattr(intended_breaks, "BREAKS", (Break(subject, "SET"),))
    findings = examined(stored(1), [stored(1)], [stored(2)])
    assert ([*findings.confirmed], findings.intended.total()) == (kinds, 1 - len(kinds))


def test_an_older_difference_excuses_only_its_own_aspect():
    older = stored(1, rows=[[1]], query_type="r")
    findings = examined(stored(1, rows=[[1]]), [older], [stored(1, rows=[[2]], query_type="r")])
    assert [*findings.confirmed] == ["rows"]


def test_a_corrected_graph_may_change_the_counters():
    corrected = stored("right", counters={"properties-set": 1})
    assert not examined(stored("right"), [stored("wrong")], [corrected]).confirmed


def test_the_previous_release_runs_only_for_a_suspect():
    assert [*examined(stored(1), [], [stored(1)]).lines()] == ["regressions: 0 kinds"]


def test_a_single_deviation_is_shown_but_not_confirmed():
    findings = examined(stored(1), [stored(1)], map(stored, [2] + [1] * 100))
    assert not findings.confirmed
    assert "too rare to confirm, graph" in findings.lines()


def test_only_the_first_suspects_of_a_kind_are_confirmed():
    findings = examined(stored(1), [stored(1)], [stored(2)])
    examined(stored(1), [stored(1)], [stored(3)], findings)
    assert [deviation.runs for deviation in findings.confirmed["graph"]] == [DEVIATIONS_MIN]
    assert findings.similar == {"graph": 1}


@pytest.mark.parametrize("agreement", [0.5, 0.8, 0.95])
def test_releases_that_are_equally_random_raise_no_alarm(agreement):
    chance, findings = random.Random(0), Findings(samples=1)
    outcomes = iter(lambda: stored(chance.random() < agreement), None)
    for _ in range(40):
        examined(stored(True), outcomes, outcomes, findings)
    assert not findings.confirmed


SCHEDULE = Schedule(
    (Step("a", Begin()), Step("a", "lock"), Step("b", "write"), Step("a", COMMIT)), Graph(), "topic"
)


def trace(graph="right", *, waits=False, locked=(), written=(), ended=()):
    """``locked`` and ``written`` are the fields of the results of steps 1 and 2."""
    begin, lock, write = Event(0), Event(1, **dict(locked)), Event(2, **dict(written))
    end = Event(3, **dict(ended))
    rest = [Event(2, waits=True), end, write] if waits else [write, end]
    return Trace([begin, lock, *rest], [[graph]])


def aspects(deviations):
    return [deviation.kind.removesuffix(": topic") for deviation in deviations]


FAILS, STALE = {"error": OUTDATED}, {"rows": [["stale"]]}


@pytest.mark.parametrize(
    ("neo4j", "previous", "subject", "expected"),
    [
        (trace(), trace(), trace(), []),
        (trace(), trace(), trace(waits=True), ["waits"]),
        (trace(waits=True), trace(waits=True), trace(), ["does not wait"]),
        (trace(), trace(), trace("wrong"), ["graph"]),
        (trace(), trace(), trace(locked=STALE), ["rows"]),
        (trace(), trace(), trace(locked=FAILS), ["fails with Outdated"]),
        # The previous release and Neo4j differ only in a wait.
        (trace(), trace(waits=True), trace(), []),
        (trace(), trace(waits=True), trace(waits=True), []),
        (trace(), trace(waits=True), trace(written=FAILS), ["fails with Outdated"]),
        (trace(), trace(waits=True), trace("wrong"), ["graph"]),
        (trace(), trace(waits=True), trace("other", ended=FAILS), ["fails with Outdated"]),
        (trace(), trace(waits=True), trace(waits=True, ended=FAILS), ["fails with Outdated"]),
        (trace(), trace(), trace(ended=FAILS), ["fails with Outdated"]),
        # They differ in a result, which leaves the events before it.
        (trace(), trace(written=STALE), trace("other"), []),
        (trace(), trace(written=STALE), trace(locked=STALE), ["rows"]),
        (trace(), trace("wrong"), trace(locked=FAILS), []),
        (trace(), trace("wrong"), trace(locked={"error": "Other"}), ["fails with Other"]),
        (trace(), trace(written=STALE), trace(locked=FAILS), ["fails with Outdated"]),
    ],
)
def test_a_schedule_is_judged_by_three_parties(neo4j, previous, subject, expected):
    assert aspects(schedule_rules.judge(SCHEDULE, neo4j, [previous], [subject])) == expected


@pytest.mark.parametrize(
    ("previous", "subject", "expected"),
    [
        (trace(), trace(), []),
        (trace(), trace("wrong", waits=True), ["graph", "waits"]),
        (trace(waits=True), trace(waits=True, written={"error": "busy"}), ["fails with busy"]),
        (trace(waits=True), trace(), []),
        (trace("wrong"), trace("wrong"), []),
        (trace("wrong"), trace(), []),
        (trace("wrong"), trace("other"), ["graph"]),
    ],
)
def test_a_batch_ends_as_before_or_as_in_a_serial_order(previous, subject, expected):
    judge = partial(schedule_rules.judge_without_neo4j, SCHEDULE, lambda: [trace()])
    assert judge([], [subject]), "the previous release must run"
    assert aspects(judge([previous], [subject])) == expected


@pytest.mark.parametrize(
    ("previous", "subject", "kinds"),
    [
        ([Cost(1)], [Cost(1.9)], []),
        ([Cost(1)], [Cost(2)], ["CPU time: topic"]),
        ([Cost(5), Cost(1)], [Cost(2)], ["CPU time: topic"]),
        ([Cost(1)], [Cost(3)] * 5 + [Cost(1)], []),
        ([Cost(0.001)], [Cost(0.003)], []),
        ([Cost(1)], [Cost(0.5, failures=1)], ["failures: topic"]),
        ([Cost(1, failures=1)], [Cost(3)], []),
    ],
)
def test_twice_the_cpu_time_is_a_regression_if_it_repeats(previous, subject, kinds):
    findings = Findings(samples=1)
    judge = partial(cost_rules.judge, Workload(Batch([]), Graph(), "topic"))
    findings.examine(Trial(["topic"], cycle(previous), cycle(subject), judge, first_runs=2))
    assert [*findings.confirmed] == kinds


@pytest.mark.parametrize("corpus", [overwrites.cases, repeated_keys.cases])
def test_a_corpus_reaches_each_context_and_is_known_to_write_there(corpus):
    cases = [*islice(corpus(random.Random(0)), 100)]
    assert {case.topic.partition(", in ")[2] for case in cases} == {"", *contexts.CONTEXTS}
    assert all(case.statements[0].may_write for case in cases)


def test_serial_traces_keep_the_numbers_of_the_steps():
    def run(schedule):
        events = [Event(n, rows=[[step.action]]) for n, step in enumerate(schedule.steps)]
        return Trace(events, [step.action for step in schedule.steps])

    steps = (Step("a", "a1"), Step("b", "b1"), Step("a", Idle(6)), Step("a", "a2"))
    traces = [*schedule_rules.serial_traces(Schedule(steps, Graph()), run)]
    assert [serial.graph for serial in traces] == [["a1", "a2", "b1"], ["b1", "a1", "a2"]]
    for serial in traces:
        assert [result.rows for result in serial.results] == [[["a1"]], [["b1"]], None, [["a2"]]]


@pytest.mark.parametrize(
    "corpus",
    [
        overwrites.cases,
        repeated_keys.cases,
        copied_values.cases,
        interleavings.schedules,
        workloads,
    ],
)
def test_a_seed_determines_a_corpus(corpus):
    first, again, other = ([*islice(corpus(random.Random(seed)), 30)] for seed in (1, 1, 2))
    assert first == again != other


def test_generated_schedules_have_each_kind_of_step_and_end_their_transactions():
    schedules = [*islice(interleavings.schedules(random.Random(0)), 50)]
    assert {type(action) for s in schedules for _, action in s.steps} == {str, Begin, Batch, Idle}
    assert {len({client for client, _ in s.steps}) for s in schedules} == {2, 3}
    for schedule in schedules:
        last = dict(schedule.steps)
        for client, action in schedule.steps:
            assert not isinstance(action, Begin) or last[client] in ("COMMIT", "ROLLBACK")
