"""Starts the servers, and runs cases on them."""

import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import closing, contextmanager, nullcontext
from functools import partial
from pathlib import Path
from typing import Final

from neo4j import GraphDatabase

from benchmarks.harness.command import say
from benchmarks.neo4j_server import QUICK_START, neo4j_server
from kotoba_server.daemon.dev_cluster import LocalCluster, free_run
from tests.oracle.cases import Case
from tests.oracle.comparison import Difference, differences
from tests.oracle.database import Outcome, connected
from tests.oracle.isolation_tester import isolation_tester
from tests.oracle.recording import Recording
from tests.oracle.schedules import Schedule, Trace
from tests.previous_release import extract, start_from

__all__ = [
    "bolt_url_of",
    "by_graph",
    "compare",
    "fair_trace",
    "kotoba_cluster",
    "kotoba_server",
    "kotoba_url",
    "record",
]

_RACES_MAX: Final = 8
_SETTINGS: Final = {"server.memory.pagecache.size": "128m", "dbms.cypher.min_replan_interval": "1h"}
_PROGRESS_S: Final = 15


def record(
    cases: Sequence[Case],
    recording: Recording,
    schedules: Sequence[Schedule] = (),
    *,
    with_new_ids: bool = False,
) -> None:
    """Ask Neo4j for the outcomes that the recording lacks. If there are none, it is not started.

    ``with_new_ids``, it scans each graph in the order of creation, as a new store would.
    """
    new_cases = [case for case in cases if not _is_answered(recording.get(case))]
    new_schedules = [s for s in schedules if not (s.needs_kotoba or recording.get_trace(s))]
    if not (new_cases or new_schedules):
        return
    version = recording.version
    say(f"starting Neo4j {version}")
    with (
        tempfile.TemporaryDirectory(prefix="kotoba-oracle-") as home,
        neo4j_server(
            Path(home),
            version,
            settings=_SETTINGS,
            jvm_options=QUICK_START,
            with_apoc=recording.with_apoc,
        ) as server,
    ):
        ids = _without_id_reuse(server.url) if with_new_ids else nullcontext()
        with ids, connected(server.url) as database:
            for case in by_graph(new_cases, "Neo4j"):
                if not _is_answered(recording.get(case)):  # another run may have asked meanwhile
                    recording.put(case, _as_recorded(database.run(case), recording.version))
        with isolation_tester(server.url) as tester:
            for schedule in by_graph(new_schedules, "Neo4j", "schedules"):
                recording.put_trace(schedule, fair_trace(partial(tester.run, schedule)))


def _as_recorded(outcome: Outcome, version: str) -> Outcome:
    """Neo4j 5 gives most errors no status of their own, so those of later releases count."""
    if not version.startswith("5."):
        return outcome
    answers = [it._replace(statuses=()) if it.error else it for it in outcome.answers]
    return outcome._replace(answers=answers)


@contextmanager
def _without_id_reuse(url: str) -> Iterator[None]:
    """Neo4j reuses an id only after all transactions that are older than its deletion."""
    with (
        GraphDatabase.driver(url, auth=None, telemetry_disabled=True) as driver,
        driver.session() as session,
        session.begin_transaction() as transaction,
    ):
        transaction.run("RETURN 1").consume()
        yield


def fair_trace(run: Callable[[], Trace]) -> Trace:
    """Return a run in which no waiter overtakes another, if one of several is such.

    Neo4j gives a free lock to any of its waiters, so a single run would record a race's outcome.
    """
    traces = (run() for _ in range(_RACES_MAX))
    return next((trace for trace in traces if trace.is_fair), None) or run()


def _is_answered(outcome: Outcome | None) -> bool:
    """A timeout on a busy machine is no answer, so the next run asks again."""
    return outcome is not None and not any("TimedOut" in it.error for it in outcome.answers)


@contextmanager
def kotoba_cluster(
    commit: str | None = None, *, compiles: bool = False, **options: object
) -> Iterator[LocalCluster]:
    """Run one server of a commit, or of the working tree."""
    cluster = LocalCluster(1, options={"partition_count": 2, **options}, bolt_port=free_run(1))
    with closing(cluster):
        if commit is not None:
            start_from(extract(commit, cluster.folder / "source"), cluster)
        if compiles:
            _force_compilation(cluster.nodes["node1"].command)
        cluster.start()
        cluster.wait_settled(120)
        yield cluster


@contextmanager
def kotoba_server(commit: str | None = None, **options: object) -> Iterator[tuple[str, str]]:
    """Yield the Bolt and HTTP URLs of a :func:`kotoba_cluster`."""
    with kotoba_cluster(commit, **options) as cluster:
        yield bolt_url_of(cluster), cluster.urls[0]


def bolt_url_of(cluster: LocalCluster) -> str:
    return f"bolt://{cluster.nodes['node1'].bolt_address}"


def _force_compilation(command: list[str]) -> None:
    command[command.index("kotoba_server")] = "tests.oracle.compiling_server"
    command[:0] = ["env", f"PYTHONPATH={Path(__file__).parents[2]}"]


@contextmanager
def kotoba_url(*, compiles: bool = False) -> Iterator[str]:
    with kotoba_server(compiles=compiles) as (bolt_url, _):
        if compiles:
            with connected(bolt_url) as database:
                database.rows("MATCH (n {id: 0}) RETURN n")
                assert "Compiled" in repr(database.rows("CALL kotoba.statements() YIELD plan"))
        yield bolt_url


def compare(cases: Sequence[Case], recording: Recording, url: str) -> Iterator[Difference]:
    """Run recorded cases on the server at ``url``, whose data they replace."""
    with connected(url) as database:
        for case in by_graph(cases, "Kotoba"):
            yield from differences(case, recording.get(case), database.run(case))


def by_graph[Sent](cases: Sequence[Sent], server: str, noun: str = "cases") -> Iterator[Sent]:
    """Yield the cases in the order that needs the fewest loads, and print the progress."""
    due = 0.0
    for done, case in enumerate(sorted(cases, key=lambda c: (c.graph.schema, c.graph.data))):
        if time.monotonic() >= due:
            say(f"{server}: {done:,} of {len(cases):,} {noun}")
            due = time.monotonic() + _PROGRESS_S
        yield case
    if cases:
        say(f"{server}: all {len(cases):,} {noun}")
