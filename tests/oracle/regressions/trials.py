"""Pairs the previous release with the subject on cases, schedules and workloads.

The subject is a commit, or None for the working tree. The previous release runs a case or a
schedule only if the subject differs from Neo4j.
"""

import logging
from collections.abc import Callable, Iterator, Sequence
from contextlib import closing, contextmanager
from functools import cache, partial
from itertools import chain, count
from pathlib import Path
from typing import Final

import httpx

from benchmarks.harness.usage import cpu_s
from benchmarks.neo4j_server import LTS
from tests.oracle.cases import Case
from tests.oracle.database import Database, Outcome, connected
from tests.oracle.isolation_tester import IsolationTester, isolation_tester
from tests.oracle.recording import Recording
from tests.oracle.regressions import cost_rules, schedule_rules, statement_rules
from tests.oracle.regressions.confirmation import Findings, Trial
from tests.oracle.regressions.contexts import PLUGINS, without_plugin
from tests.oracle.regressions.intended_breaks import subjects_of
from tests.oracle.regressions.interleavings import SERVER_OPTIONS
from tests.oracle.regressions.workloads import Workload
from tests.oracle.runs import bolt_url_of, by_graph, kotoba_cluster, kotoba_server, record
from tests.oracle.schedules import Schedule
from tests.previous_release import PREVIOUS

__all__ = ["ask_neo4j", "examine"]

_GRAPHS: Final = 3
"""The equal graphs on which each case that may write runs at least."""
_COST_PARTITIONS: Final = 8
"""So many that most operations with two keys span partitions."""


def examine(
    subject: str | None,
    recordings: Path,
    samples: int,
    *,
    cases: Sequence[Case] = (),
    schedules: Sequence[Schedule] = (),
    workloads: Sequence[Workload] = (),
) -> Findings:
    ask_neo4j(recordings, cases, schedules)
    findings = Findings(samples)
    with closing(Recording(recordings, LTS, with_apoc=True)) as recording:
        for trial in chain(
            cases and _case_trials(cases, recording, subject),
            schedules and _schedule_trials(schedules, recording, subject),
            workloads and _workload_trials(workloads, subject),
        ):
            findings.examine(trial)
    return findings


def ask_neo4j(recordings: Path, cases: Sequence[Case], schedules: Sequence[Schedule] = ()) -> None:
    """Record the answers that the folder ``recordings`` lacks."""
    logging.getLogger("neo4j").setLevel(logging.CRITICAL)
    with closing(Recording(recordings, LTS, with_apoc=True)) as recording:
        record([*map(without_plugin, cases)], recording, schedules)


def _case_trials(
    cases: Sequence[Case], recording: Recording, subject: str | None
) -> Iterator[Trial]:
    with _case_runner(PREVIOUS) as before, _case_runner(subject) as after:
        for case in by_graph(cases, "Kotoba"):
            judge = partial(statement_rules.judge, case, recording.get(without_plugin(case)))
            first_runs = _GRAPHS if any(s.may_write for s in case.statements) else 1
            yield Trial(subjects_of(case), before(case), after(case), judge, first_runs)


def _schedule_trials(
    schedules: Sequence[Schedule], recording: Recording, subject: str | None
) -> Iterator[Trial]:
    with _tester(PREVIOUS) as before, _tester(subject) as after:
        for schedule in by_graph(schedules, "Kotoba", "schedules"):
            if schedule.needs_kotoba:
                serial = cache(partial(list, schedule_rules.serial_traces(schedule, before.run)))
                judge = partial(schedule_rules.judge_without_neo4j, schedule, serial)
            else:
                judge = partial(schedule_rules.judge, schedule, recording.get_trace(schedule))
            runs = _repeated(before.run, schedule), _repeated(after.run, schedule)
            yield Trial([schedule.topic], *runs, judge)


def _workload_trials(workloads: Sequence[Workload], subject: str | None) -> Iterator[Trial]:
    with _meter(PREVIOUS) as before, _meter(subject) as after:
        for workload in by_graph(workloads, "Kotoba", "workloads"):
            runs = _repeated(before, workload), _repeated(after, workload)
            yield Trial([workload.topic], *runs, partial(cost_rules.judge, workload), first_runs=2)


@contextmanager
def _case_runner(commit: str | None) -> Iterator[Callable[[Case], Iterator[Outcome]]]:
    with kotoba_server(commit, plugins_dir=PLUGINS) as (url, _), connected(url) as database:
        yield partial(_outcomes, database)


@contextmanager
def _tester(commit: str | None) -> Iterator[IsolationTester]:
    with (
        kotoba_server(commit, **SERVER_OPTIONS) as urls,
        isolation_tester(*urls) as tester,
    ):
        yield tester


@contextmanager
def _meter(commit: str | None) -> Iterator[Callable[[Workload], cost_rules.Cost]]:
    with (
        kotoba_cluster(commit, partition_count=_COST_PARTITIONS) as cluster,
        connected(bolt_url_of(cluster)) as database,
        httpx.Client(base_url=cluster.urls[0], trust_env=False) as http,
    ):
        yield partial(cost_rules.measure, database, http, lambda: sum(cpu_s(cluster)))


def _outcomes(database: Database, case: Case) -> Iterator[Outcome]:
    """Yield a case's outcomes on ever new copies of its graph.

    Those after the first few, which only a suspect needs, have a new schema too.
    """
    yield database.run(case)
    for number in count(1):
        yield database.run_anew(case, with_schema=number >= _GRAPHS)


def _repeated(run: Callable, argument: object) -> Iterator:
    while True:
        yield run(argument)
