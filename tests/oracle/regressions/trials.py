"""Starts the releases, and pairs each with the subject on cases, schedules and workloads.

The subject's runs are shared by its pairings. An earlier release runs a case or a schedule only if
the subject differs from Neo4j, so a further release costs little.
"""

import logging
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, closing, contextmanager
from functools import cache, partial
from itertools import chain, count, tee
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
from tests.oracle.regressions.interleavings import SERVER_OPTIONS
from tests.oracle.regressions.statement_conflicts import Reruns
from tests.oracle.regressions.workloads import Workload
from tests.oracle.runs import bolt_url_of, by_graph, kotoba_cluster, kotoba_server, record
from tests.oracle.schedules import Schedule
from tests.previous_release import PREVIOUS, PREVIOUS_REPORTS

__all__ = ["RELEASES", "ask_neo4j", "examine"]

RELEASES: Final = {
    PREVIOUS_REPORTS: PREVIOUS,
    "0.7.0": "451635f",
    "0.6.0": "87a07ad",
    "0.5.0": "eb5939c",
}
"""The commit of each, newest first. A subject of None is the working tree."""
_WITHOUT_PLUGINS: Final = {"0.6.0", "0.5.0"}
_GRAPHS: Final = 3
"""The equal graphs on which each case that may write runs at least."""
_COST_RELEASES: Final = 2
"""With the last release alone, a cost that it has introduced could return unnoticed."""
_COST_PARTITIONS: Final = 8
"""So many that most operations with two keys span partitions."""


def examine(
    releases: Sequence[str],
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
            cases and _case_trials(cases, recording, releases, subject),
            schedules and _schedule_trials(schedules, recording, releases, subject),
            workloads and _workload_trials(workloads, releases[:_COST_RELEASES], subject),
        ):
            findings.examine(trial)
    return findings


def ask_neo4j(recordings: Path, cases: Sequence[Case], schedules: Sequence[Schedule] = ()) -> None:
    """Record the answers that the folder ``recordings`` lacks."""
    logging.getLogger("neo4j").setLevel(logging.CRITICAL)
    with closing(Recording(recordings, LTS, with_apoc=True)) as recording:
        record([*map(without_plugin, cases)], recording, schedules)


def _case_trials(
    cases: Sequence[Case], recording: Recording, releases: Sequence[str], subject: str | None
) -> Iterator[Trial]:
    with ExitStack() as stack:
        runs_on = {name: stack.enter_context(_case_runner(name)) for name in (*releases, subject)}
        for case in by_graph(cases, "Kotoba"):
            neo4j = recording.get(without_plugin(case))
            first_runs = _GRAPHS if any(s.may_write for s in case.statements) else 1
            shared = tee(runs_on[subject](case), len(releases))
            reruns = Reruns(
                cache(partial(next, runs_on[releases[0]](case))),
                cache(partial(_run_with_text, runs_on[subject], case)),
                cache(partial(_run_by_event, runs_on[releases[0]], case)),
            )
            for release, runs in zip(releases, shared, strict=True):
                judge = partial(statement_rules.judge, case, release, neo4j, reruns)
                yield Trial(release, runs_on[release](case), runs, judge, first_runs)


def _schedule_trials(
    schedules: Sequence[Schedule],
    recording: Recording,
    releases: Sequence[str],
    subject: str | None,
) -> Iterator[Trial]:
    with ExitStack() as stack:
        run_on = {name: stack.enter_context(_tester(name)).run for name in (*releases, subject)}
        for schedule in by_graph(schedules, "Kotoba", "schedules"):
            runs = {name: _repeated(run, schedule) for name, run in run_on.items()}
            if schedule.needs_kotoba:
                last = releases[0]
                serial = cache(partial(list, schedule_rules.serial_traces(schedule, run_on[last])))
                judge = partial(schedule_rules.judge_without_neo4j, schedule, last, serial)
                yield Trial(last, runs[last], runs[subject], judge)
                continue
            neo4j = recording.get_trace(schedule)
            for release, shared in zip(releases, tee(runs[subject], len(releases)), strict=True):
                judge = partial(schedule_rules.judge, schedule, release, neo4j)
                yield Trial(release, runs[release], shared, judge)


def _workload_trials(
    workloads: Sequence[Workload], releases: Sequence[str], subject: str | None
) -> Iterator[Trial]:
    with ExitStack() as stack:
        meters = {name: stack.enter_context(_meter(name)) for name in (*releases, subject)}
        for workload in by_graph(workloads, "Kotoba", "workloads"):
            runs = {name: _repeated(measure, workload) for name, measure in meters.items()}
            judge = partial(cost_rules.judge, workload)
            for release, shared in zip(releases, tee(runs[subject], len(releases)), strict=True):
                yield Trial(release, runs[release], shared, judge, first_runs=2)


@contextmanager
def _case_runner(release: str | None) -> Iterator[Callable[[Case], Iterator[Outcome]]]:
    has_plugins = release not in _WITHOUT_PLUGINS
    options = {"plugins_dir": PLUGINS} if has_plugins else {}
    with kotoba_server(RELEASES.get(release), **options) as (url, _), connected(url) as database:
        yield lambda case: _outcomes(database, case if has_plugins else without_plugin(case))


@contextmanager
def _tester(release: str | None) -> Iterator[IsolationTester]:
    with (
        kotoba_server(RELEASES.get(release), **SERVER_OPTIONS) as urls,
        isolation_tester(*urls) as tester,
    ):
        yield tester


@contextmanager
def _meter(release: str | None) -> Iterator[Callable[[Workload], cost_rules.Cost]]:
    with (
        kotoba_cluster(RELEASES.get(release), partition_count=_COST_PARTITIONS) as cluster,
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


def _run_with_text(runs_of: Callable[[Case], Iterator[Outcome]], case: Case, text: str) -> Outcome:
    (statement,) = case.statements
    return next(runs_of(case._replace(statements=(statement._replace(text=text),))))


def _run_by_event(runs_of: Callable[[Case], Iterator[Outcome]], case: Case) -> Outcome:
    (statement,) = case.statements
    each = [statement.parameters | {"events": [event]} for event in statement.parameters["events"]]
    statements = tuple(statement._replace(parameters=parameters) for parameters in each)
    return next(runs_of(case._replace(statements=statements)))


def _repeated(run: Callable, argument: object) -> Iterator:
    while True:
        yield run(argument)
