"""Compares what drivers, probes, log shippers, plugins and imports get from both releases.

``embedding_program.py`` adds the pytest fixture, and the parameters of an embedded server.
``frames_program.py`` adds the dtypes and round trips of pandas frames.

The working tree may add fields to a document, but not lose or change one. Values that differ
between two runs, such as times and ports, are compared by their form. A probe that
``intended_breaks.py`` lists must differ.
"""

import json
import re
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, Final

import httpx
import neo4j

from tests.documents import ROOT
from tests.oracle.regressions.confirmation import Deviation, Findings
from tests.oracle.regressions.contexts import PLUGINS
from tests.oracle.regressions.intended_breaks import break_of
from tests.oracle.runs import bolt_url_of, kotoba_cluster
from tests.previous_release import PREVIOUS, extract, python_path
from tests.waiting import eventually

__all__ = ["compare", "differences", "examine"]

_PROBES: Final = ("/", "/livez", "/readyz", "/readyz/caught-up", "/v1/health")
_ROUTING: Final = [
    f"CALL dbms.routing.getRoutingTable({context}, {database})"
    for context in ("{}", "{address: 'balancer.example:7687'}")
    for database in ("null", "'neo4j'", "'system'", "'absent'")
]
_VALUES: Final = (
    "[null, true, 1, 1.0, 'é', [1, 'a'], {a: [2]}, date('2020-01-02'), duration('P1M2DT3S'),"
    " datetime('2020-01-02T03:04:05.000000006[Europe/Oslo]'), point({x: 1, y: 2})]"
)
_CALLS: Final = (
    "CALL oracle.run('CREATE (:A {n: n})-[:R {w: 0.5}]->(:A {n: 2}) RETURN n', {n: 1})",
    "CALL oracle.run('CREATE (a:A {n: 0}) RETURN 1 / a.n', {})",
    "CALL oracle.run('MATCH (a:A) RETURN a ORDER BY a.n', {})",
    f"UNWIND {_VALUES} AS value RETURN oracle.echo(value), oracle.describe(value)",
    "MATCH p = (a)-[r]->() RETURN oracle.echo(p), oracle.describe(a), oracle.describe(r)",
    "UNWIND [4, 1, 2] AS n WITH n, oracle.invert(n) AS i WHERE n > 1 RETURN i ORDER BY n LIMIT 1",
    "UNWIND [4, 1, 2] AS n WITH n, oracle.invert(n) AS i ORDER BY i SKIP 1 RETURN collect(n)",
    "MATCH (a:A) WITH a, oracle.describe(a) AS old SET a.n = -a.n RETURN old ORDER BY a.n LIMIT 1",
    *(f"RETURN oracle.invert({argument})" for argument in ("", "null", "0", "'text'")),
    *(
        f"SHOW {kind} YIELD name, signature, description WHERE name STARTS WITH 'oracle.'"
        for kind in ("FUNCTIONS", "PROCEDURES")
    ),
)
_INTEGERS: Final = (
    *("-9223372036854775808", "-9223372036854775808.5", "-9223372036854775809.0"),
    *("9223372036854775807", "9223372036854775808", "١٢", "٩٢٢٣٣٧٢٠٣٦٨٥٤٧٧٥٨٠٨"),
)
_STATEMENTS: Final = (
    *(f"RETURN toInteger('{text}')" for text in _INTEGERS),
    "ALTER DBMS SET COMPATIBILITY LEVEL '0.5'",
    *(
        f"CREATE (n {{list: {items}}}) WITH n, n.list AS list DELETE n RETURN list"
        for items in ("[0.5, 0]", "[1, 2]", "[0.5, 9007199254740993]")
    ),
)
_LARGE_ROWS: Final = 3_500
_LARGE: Final = {
    "statement": f"UNWIND range(1, {_LARGE_ROWS}) AS i RETURN i, $text",
    "parameters": {"text": "x" * 10_000},
}
"""A result beyond the default of ``query_bytes_max``."""
_LISTINGS: Final = [
    f"SHOW {kind}{columns}" for kind in ("FUNCTIONS", "PROCEDURES") for columns in ("", " YIELD *")
]
_CSV: Final = "name,city\nRenée Müller,Besançon\nJosé Peña,Málaga\nZoë Lefèvre,Orléans\n"
_IMPORTS: Final = (
    *("utf-8.csv", "utf-8-sig.csv", "utf-16.csv", "cp1252.csv"),
    *("cp1252.csv --encoding=cp1252", "utf-16-le.csv --encoding=utf-16-le"),
)
"""Arguments of ``kotoba import``. Each file is named after its encoding."""
_TABLES: Final = {
    "numbers.csv": "name,age,price\nAda,36,1.50\nBen,7,12.25\n",
    "codes.csv": "name,zip,phone,serial\nAda,01234,+4755512,12345678901234567890\nBen,7,+12,1\n",
    "typed.csv": "name,age:int,room\nAda,36,12\nBen,7,13\n",
    "versions.csv": "name,python\nAda,3.9\nBen,3.10\n",
}
_TYPED_IMPORTS: Final = (*_TABLES, "numbers.csv --infer-types", "versions.csv --infer-types")
_LOGGED: Final = (
    "RETURN 'https://ada:secret@files.example/a?b=c', 1.5 // comment",
    "ALTER USER absent SET PASSWORD 'correct horse'",
    "RETRN 'text'",
)
_VOLATILE: Final = ("time", "elapsedTimeMs", "source", "transactionId", "version")


def examine() -> Findings:
    with TemporaryDirectory() as folder:
        before = _observe(PREVIOUS, extract(PREVIOUS, Path(folder)))
    return compare(before, _observe(None, ROOT))


def compare(before: dict[str, dict[str, Any]], after: dict[str, dict[str, Any]]) -> Findings:
    """Judge the outcome of each probe of each kind, on the previous release and on this tree."""
    findings = Findings(1)
    for kind, outcomes in before.items():
        lines = []
        for probe, outcome in outcomes.items():
            changes = [*differences({probe: outcome}, after[kind])]
            if not (intended := break_of([probe])):
                lines += changes
            elif changes:
                findings.intended[intended] += 1
            else:
                lines.append(f"[{probe!r}] is listed as an intended break, but is unchanged")
        if lines:
            findings.confirmed[kind] = [Deviation(kind, 1, lines)]
    return findings


def differences(before: Any, after: Any, path: str = "") -> Iterator[str]:
    """Describe each field of ``before`` that ``after`` has lost or changed."""
    if isinstance(before, list) and isinstance(after, list) and len(before) == len(after):
        before, after = dict(enumerate(before)), dict(enumerate(after))
    if isinstance(before, dict) and isinstance(after, dict):
        for key, value in before.items():
            if key in after:
                yield from differences(value, after[key], f"{path}[{key!r}]")
            else:
                yield f"{path}[{key!r}] is lost"
    elif repr(before) != repr(after):
        yield f"{path} was {before!r}, and is {after!r}"


def _observe(commit: str | None, source: Path) -> dict[str, dict[str, Any]]:
    with (
        TemporaryDirectory() as logs,
        kotoba_cluster(commit, plugins_dir=PLUGINS, query_log_dir=logs) as cluster,
        neo4j.GraphDatabase.driver(bolt_url_of(cluster)) as driver,
        driver.session() as session,
        httpx.Client(base_url=cluster.urls[0], trust_env=False, timeout=60) as http,
    ):
        observed = {
            "routing tables": {text: _result(session, text) for text in _ROUTING},
            "plugins": {text: repr(_result(session, text)) for text in _CALLS},
            "probes": {path: _document(http.get(path)) for path in _PROBES},
            "query log": {"records": _log_records(session, http, Path(logs, "node1.jsonl"))},
            "statements": {text: _result(session, text) for text in _STATEMENTS},
            "columns": {text: _columns(session, text) for text in _LISTINGS},
            "imports": {
                f"import {words}": _imported(session, source, cluster.urls[0], *words.split())
                for words in _IMPORTS + _TYPED_IMPORTS
            },
            "large results": _large_results(session, http),
            "frames": _output(source, "frames_program.py", cluster.urls[0]),
        }
        text = json.dumps(observed).replace(cluster.nodes["node1"].bolt_address, "BOLT")
    embedded = _output(source, "embedding_program.py")
    return json.loads(text.replace(cluster.urls[0], "HTTP")) | embedded


def _output(source: Path, name: str, *arguments: str) -> dict[str, Any]:
    """Return the JSON that a program of this folder prints when it imports from ``source``."""
    program = Path(__file__).with_name(name)
    with TemporaryDirectory() as folder:
        command = ["env", python_path(source), sys.executable, "-P", program, *arguments]
        return json.loads(subprocess.check_output(command, cwd=folder, timeout=300))


def _imported(session: neo4j.Session, source: Path, url: str, file: str, *options: str) -> object:
    """Return the exit code of the command line of ``source``, and what it has stored."""
    command = ["env", python_path(source), Path(sys.executable).with_name("kotoba"), f"--url={url}"]
    command += ["import", "--again", f"--nodes=Imported={file}", *options]
    with TemporaryDirectory() as folder:
        content = _TABLES[file].encode() if file in _TABLES else _CSV.encode(Path(file).stem)
        Path(folder, file).write_bytes(content)
        done = subprocess.run(command, cwd=folder, capture_output=True, timeout=300, check=False)
    stored = session.run("MATCH (n:Imported) RETURN properties(n) ORDER BY n.name").value()
    session.run("MATCH (n:Imported) DELETE n").consume()
    return {"exit code": done.returncode, "stored": stored}


def _large_results(session: neo4j.Session, http: httpx.Client) -> dict[str, object]:
    """Return the number of rows that each protocol delivers, or its status if it refuses."""

    def delivered(path: str, body: dict[str, Any], accept: str = "application/json") -> object:
        response = http.post(path, json=body, headers={"Accept": accept})
        if not response.is_success:
            return f"status {response.status_code}"
        return response.text.count(_LARGE["parameters"]["text"])

    counts = {
        "Bolt": len(session.run(_LARGE["statement"], _LARGE["parameters"]).value()),
        "the Query API": delivered("/db/neo4j/query/v2", _LARGE),
        "the transactional API": delivered("/db/neo4j/tx/commit", {"statements": [_LARGE]}),
        "JSON": delivered("/v1/cypher", _LARGE),
        "NDJSON": delivered("/v1/cypher", _LARGE, "application/x-ndjson"),
    }
    return {f"a large result in {protocol}": count for protocol, count in counts.items()}


def _columns(session: neo4j.Session, text: str) -> dict[str, int]:
    """Return the place of each column."""
    return {name: place for place, name in enumerate(session.run(text).to_eager_result().keys)}


def _result(session: neo4j.Session, text: str) -> object:
    try:
        return session.run(text).data()
    except neo4j.exceptions.Neo4jError as error:
        return error.code


def _document(response: httpx.Response) -> dict[str, Any]:
    return {"status": response.status_code, "body": _stable(response.json())}


def _log_records(session: neo4j.Session, http: httpx.Client, log: Path) -> list[dict[str, Any]]:
    for text in _LOGGED:
        _result(session, text)
        http.post("/db/neo4j/query/v2", json={"statement": text})
    for end in (neo4j.Transaction.commit, neo4j.Transaction.rollback):
        transaction = session.begin_transaction({"app": "shop"})
        transaction.run("CREATE (:B {n: $n})", n=1).consume()
        end(transaction)
    http.post("/v1/operations", json={"op": "create_node", "properties": {}})
    http.post("/db/neo4j/query/v2", json={"statement": "RETURN 1 AS last_record"})
    eventually(lambda: re.search("last_record.*\n", log.read_text()), 60)
    return [_stable(json.loads(line)) for line in log.read_text().splitlines()]


def _stable(document: dict[str, Any]) -> dict[str, Any]:
    volatile = document.keys() & _VOLATILE
    return document | {key: re.sub(r"\w*\d\w*", "0", repr(document[key])) for key in volatile}
