"""``python -m tests.oracle.regressions``: compare with the previous release and with Neo4j."""

from __future__ import annotations

import argparse
import logging
import random
import sys
from collections.abc import Iterator, Sequence
from contextlib import closing
from functools import cache, partial
from itertools import chain, islice
from pathlib import Path

from benchmarks.neo4j_server import LTS, Neo4jMissing
from tests.oracle.cases import Case
from tests.oracle.corpora import corpora_for, sample
from tests.oracle.database import connected
from tests.oracle.isolation_tester import isolation_tester
from tests.oracle.recording import CACHE, Recording
from tests.oracle.regressions import interleavings, overwrites, schedule_rules, statement_rules
from tests.oracle.regressions.confirmation import Findings, Trial
from tests.oracle.runs import by_graph, kotoba_server, record
from tests.oracle.schedules import Schedule
from tests.previous_release import PREVIOUS, CommitMissing

GRAPHS = 3
"""The equal graphs on which each case that may write runs at least."""


def main(arguments: list[str] | None = None) -> int:
    options = _parser().parse_args(arguments)
    seed = options.seed
    cases = [
        *chain(*sample(corpora_for(LTS), seed, options.count).values()),
        *islice(overwrites.cases(random.Random(f"overwrites {seed}")), options.overwrites),
    ]
    generated = interleavings.schedules(random.Random(f"schedules {seed}"))
    schedules = [*islice(generated, options.schedules)]
    findings = Findings(options.samples)
    with (
        closing(Recording(options.cache, LTS)) as recording,
        kotoba_server(options.previous, **interleavings.SERVER_OPTIONS) as previous,
        kotoba_server(options.subject, **interleavings.SERVER_OPTIONS) as subject,
    ):
        record(cases, recording, schedules)
        for trial in chain(
            _case_trials(cases, recording, previous[0], subject[0]),
            _schedule_trials(schedules, recording, previous, subject),
        ):
            findings.examine(trial)
    print(
        f"compared {options.subject or 'the working tree'} with {options.previous} and Neo4j {LTS}:"
        f" seed {seed}, {len(cases):,} cases, {len(schedules):,} schedules",
        *findings.lines(),
        sep="\n",
    )
    return 1 if findings.confirmed else 0


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(
        prog="python -m tests.oracle.regressions",
        description=__doc__,
        formatter_class=argparse.ArgumentDefaultsHelpFormatter,
    )
    option = parser.add_argument
    option("--seed", type=int, default=0, help="decides the statements and schedules")
    option("--previous", default=PREVIOUS, metavar="COMMIT", help="the previous release")
    option("--subject", metavar="COMMIT", help="check this instead of the working tree")
    option("--count", type=int, default=400, help="distinct texts from the oracle's corpora")
    option("--overwrites", type=int, default=400, help="statements with several write clauses")
    option("--schedules", type=int, default=120, help="schedules of two or three clients")
    option("--cache", type=Path, default=CACHE, help="folder of Neo4j's answers")
    option("--samples", type=int, default=1, help="suspects confirmed and shown for each kind")
    return parser


def _case_trials(
    cases: Sequence[Case], recording: Recording, previous_url: str, subject_url: str
) -> Iterator[Trial]:
    with connected(previous_url) as previous, connected(subject_url) as subject:
        for case in by_graph(cases, "Kotoba"):
            judge = partial(statement_rules.judge, case, recording.get(case))
            may_write = any(statement.may_write for statement in case.statements)
            runs = (_runs(previous, case), _runs(subject, case))
            yield Trial(*(partial(next, run) for run in runs), judge, GRAPHS if may_write else 1)


def _runs(database, case):
    """Yield a case's outcomes on ever new copies of its graph. The first may be the loaded one."""
    yield database.run(case)
    while True:
        yield database.run_anew(case)


def _schedule_trials(
    schedules: Sequence[Schedule],
    recording: Recording,
    previous_urls: tuple[str, str],
    subject_urls: tuple[str, str],
) -> Iterator[Trial]:
    with isolation_tester(*previous_urls) as previous, isolation_tester(*subject_urls) as subject:
        for schedule in by_graph(schedules, "Kotoba", "schedules"):
            if schedule.needs_kotoba:
                serial = cache(partial(list, schedule_rules.serial_traces(schedule, previous.run)))
                judge = partial(schedule_rules.judge_without_neo4j, schedule, serial)
            else:
                judge = partial(schedule_rules.judge, schedule, recording.get_trace(schedule))
            yield Trial(partial(previous.run, schedule), partial(subject.run, schedule), judge)


if __name__ == "__main__":
    logging.getLogger("neo4j").setLevel(logging.CRITICAL)
    sys.stdout.reconfigure(errors="backslashreplace")
    try:
        sys.exit(main())
    except (Neo4jMissing, CommitMissing) as error:
        sys.exit(str(error))
