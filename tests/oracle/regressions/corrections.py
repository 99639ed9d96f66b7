"""Compares corrected behaviour with Neo4j alone.

The other rules hold only where the previous release agrees with Neo4j, so they would miss the loss
of a correction. Here a statement may have only documented differences, and a schedule none.
"""

import random
from contextlib import closing
from pathlib import Path
from typing import Final

from benchmarks.neo4j_server import LTS
from tests.oracle import commands
from tests.oracle.cases import Graph, single
from tests.oracle.isolation_tester import isolation_tester
from tests.oracle.recording import Recording
from tests.oracle.regressions import schedule_rules
from tests.oracle.regressions.confirmation import Deviation, Findings
from tests.oracle.regressions.trials import ask_neo4j
from tests.oracle.report import Report
from tests.oracle.runs import compare, kotoba_server
from tests.oracle.schedules import COMMIT, ROLLBACK, Begin, Idle, Schedule, Step
from tests.oracle.templates import expansions, lines

__all__ = ["examine"]

_LIST: Final = "«[1, 2.5]¦[0.5, 0]¦[1, 2]¦[1.0, 2]»"
_CELLS: Final = "['+47 555', '=1+1', '-3', '@a', 'a\"b', 'é']"
_STATEMENTS: Final = lines(f"""
    «CREATE¦MERGE» (n:«Item¦New» {{list: {_LIST}}}) RETURN n.list
    MATCH (n:Item) «SET n.list = {_LIST}¦SET n += {{other: {_LIST}}}» RETURN n
    MATCH (n:Item) «CREATE¦MERGE» (n)-[r:R {{list: {_LIST}}}]->(n) RETURN r.list
    MATCH (n:Item) SET n.list = n.list + «1¦[1]» RETURN n.list
    MATCH (n:Item {{list: {_LIST}}}) RETURN n.list
    CALL apoc.export.csv.query('UNWIND $cells AS cell RETURN cell', null,
    … {{stream: true, params: {{cells: {_CELLS}}}«¦, quotes: 'ifNeeded'»}}) YIELD data RETURN data
""")
_ITEM: Final = Graph(("CREATE (:Item {list: [1.0, 2.5]})",))
_RARE_KEYS: Final = single(
    "CALL db.propertyKeys() YIELD propertyKey AS key WHERE key STARTS WITH 'rare' RETURN key",
    graph=Graph(
        (
            "UNWIND range(1, 1000) AS id CREATE (:Item {id: id})",
            "MATCH (n:Item) WHERE n.id % 50 = 0 SET n['rare' + n.id] = true",
        )
    ),
)
_CASES: Final = (
    *commands.cases(random.Random(0)),
    *(single(text, graph=_ITEM) for template in _STATEMENTS for text in expansions(template)),
    _RARE_KEYS,
)

_JOBS: Final = Graph(("UNWIND range(1, 6) AS id CREATE (:Job {id: id, free: true, n: 0})",))
_LOCK: Final = "MATCH (j:Job {{id: {}}}) SET j._lock = true REMOVE j._lock".format
_ADD: Final = "MATCH (j:Job {{id: {}}}) SET j.n = j.n + 1 RETURN j.n".format
_TAKE: Final = (
    "MATCH (j:Job {free: true}) WITH j ORDER BY j.id LIMIT 2 SET j.free = false RETURN count(j)"
)
_DRAIN: Final = "MATCH (j:Job {free: true}) SET j.free = false"
_READ_COMMITTED: Final = Begin({"kotoba.isolation": "read-committed"})
_IDLE: Final = Idle(6)
"""Longer than an idle holder keeps its reservation."""


def _schedule(topic: str, *steps: tuple[str, str | Begin | Idle]) -> Schedule:
    return Schedule(tuple(map(Step._make, steps)), _JOBS, topic)


_SCHEDULES: Final = (
    *(
        _schedule(
            "an idle holder keeps its lock",
            *[("a", begin), ("a", _LOCK(1)), ("b", _ADD(1)), ("a", _IDLE), ("a", COMMIT)],
        )
        for begin in (Begin(), _READ_COMMITTED)
    ),
    *(
        _schedule(
            "two holders of one lock",
            *[("a", begin), ("b", begin), ("a", _LOCK(1)), ("b", _LOCK(1))],
            *[("a", _ADD(2)), ("b", _ADD(2)), ("a", end), ("b", COMMIT)],
        )
        for begin in (Begin(), _READ_COMMITTED)
        for end in (COMMIT, ROLLBACK)
    ),
    *(
        _schedule(
            "a deadlock",
            *[("a", begin), ("b", begin), ("a", _ADD(1)), ("b", _ADD(2))],
            *[("a", _ADD(2)), ("b", _ADD(1)), ("a", COMMIT), ("b", COMMIT)],
        )
        for begin in (Begin(), _READ_COMMITTED)
    ),
    # Neo4j gives the same jobs to several clients, so the last step takes those that are left.
    *(
        _schedule(
            "a queue under read committed",
            *[(client, _READ_COMMITTED) for client in "abc"],
            *[("a", _TAKE), ("b", _TAKE), ("c", _TAKE), ("a", end), ("b", COMMIT)],
            *[("c", COMMIT), ("a", _DRAIN)],
        )
        for end in (COMMIT, ROLLBACK)
    ),
)


def examine(recordings: Path, samples: int) -> Findings:
    ask_neo4j(recordings, _CASES, _SCHEDULES)
    with (
        closing(Recording(recordings, LTS, with_apoc=True)) as recording,
        kotoba_server() as (url, _),
    ):
        report = Report(compare(_CASES, recording, url))
        found = [Deviation("statements", 1, [*report.lines(samples)])] if report.unlisted else []
        with isolation_tester(url) as tester:
            for schedule in _SCHEDULES:
                neo4j = recording.get_trace(schedule)
                found += schedule_rules.judge(schedule, neo4j, [neo4j], [tester.run(schedule)])
    findings = Findings(samples)
    for deviation in found:
        findings.confirmed.setdefault(f"correction, {deviation.kind}", []).append(deviation)
    return findings
