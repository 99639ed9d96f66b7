"""Runs cases on real servers until their results can be judged.

A result may depend on CIDs, so each server runs a case several times, and more often if that may
change the verdict.
"""

from collections.abc import Iterator, Sequence
from concurrent.futures import ProcessPoolExecutor
from contextlib import ExitStack, closing, contextmanager
from multiprocessing import get_context
from pathlib import Path
from typing import Final

from benchmarks.neo4j_server import LTS
from tests.oracle.cases import Case
from tests.oracle.database import connected
from tests.oracle.pinned.record import LAST, NEO4J, PINNED, Entry
from tests.oracle.pinned.results import Runner
from tests.oracle.pinned.rules import BROKEN, UNCHANGED, by_statement, verdict_of
from tests.oracle.recording import Recording
from tests.oracle.runs import by_graph, kotoba_server, record
from tests.previous_release import PREVIOUS

__all__ = ["with_pinned", "with_references"]

_RUNS_MIN: Final = 2
_RUNS_IF_CHANGED: Final = 4
_RUNS_IF_VARYING: Final = 8
_RUNS_IF_BROKEN: Final = 12


def with_references(cases: Sequence[Case], recordings: Path) -> list[Entry]:
    """Ask Neo4j. The folder ``recordings`` keeps its answers."""
    with closing(Recording(recordings, LTS, with_apoc=True)) as recording:
        record(cases, recording, with_new_ids=True)
        with _runner(PREVIOUS) as runner:
            return [
                Entry(case, {NEO4J: [runner.result_of(case, recording.get(case))]})
                for case in cases
            ]


def with_pinned(entries: Sequence[Entry], commit: str | None = None) -> list[Entry]:
    """Add the previous release's results, and pin those of a commit or of the working tree."""
    statements = by_statement(entries)
    with ProcessPoolExecutor(2, get_context("spawn")) as pool:
        halves = pool.map(_pin, (statements[::2], statements[1::2]), (commit, commit))
        pinned = {repr(entry.case): entry for half in halves for entry in half}
    return [pinned[repr(entry.case)] for entry in entries]


def _pin(statements: list[list[Entry]], commit: str | None) -> list[Entry]:
    by_case = {id(inputs[0].case): inputs for inputs in statements}
    with ExitStack() as stack:
        commits = {LAST: PREVIOUS, PINNED: commit}
        runners = {name: stack.enter_context(_runner(commits[name])) for name in commits}
        for case in by_graph([inputs[0].case for inputs in statements], "Kotoba", "statements"):
            for entry in (inputs := by_case[id(case)]):
                entry.runs[LAST] = [runners[LAST].run(entry.case) for _ in range(_RUNS_MIN)]
                entry.runs[PINNED] = [runners[PINNED].run(entry.case)]
            for entry in inputs:
                while lacking := _lacking(entry, inputs):
                    for name in lacking:
                        is_extra = len(entry.runs[name]) >= _RUNS_IF_CHANGED
                        entry.runs[name].append(runners[name].run(entry.case, with_schema=is_extra))
    return [entry for inputs in statements for entry in inputs]


def _lacking(entry: Entry, inputs: Sequence[Entry]) -> list[str]:
    """Return the servers that should run the case again: those whose results may yet vary."""
    verdict, servers = verdict_of(entry, inputs), (LAST, PINNED)
    steady = [name for name in servers if len({run.stored for run in entry.runs[name]}) == 1]
    if verdict.startswith(BROKEN):
        wanted = dict.fromkeys(steady, _RUNS_IF_BROKEN)
    elif any(len({*entry.runs[name]}) > 1 for name in servers):
        wanted = dict.fromkeys(steady, _RUNS_IF_VARYING)
    else:
        wanted = {PINNED: 1 if verdict == UNCHANGED else _RUNS_IF_CHANGED}
    return [name for name, count in wanted.items() if len(entry.runs[name]) < count]


@contextmanager
def _runner(commit: str | None) -> Iterator[Runner]:
    with kotoba_server(commit) as (url, _), connected(url) as database:
        yield Runner(database)
