"""Checks that an upgrade alone changes nobody's access.

Random role scripts run on the previous release and on the working tree. Each user must then have
the same listings, see the same data, and be refused the same requests.
"""

import random
from collections.abc import Iterator
from typing import Any, Final

import httpx

from tests.oracle.regressions.confirmation import Deviation, Findings
from tests.oracle.regressions.operations import differences
from tests.oracle.runs import kotoba_cluster
from tests.previous_release import PREVIOUS

__all__ = ["examine", "scripts"]

_PASSWORD: Final = "correct horse"
_DATABASES: Final = ("neo4j", "shop")
_BUILT_IN: Final = ("reader", "editor", "publisher", "architect", "admin")
_ON_DATABASES: Final = ("ACCESS", "INDEX", "CONSTRAINT MANAGEMENT", "ALL")
_ON_GRAPHS: Final = ("MATCH {*}", "WRITE", "ALL GRAPH PRIVILEGES")
_ON_ELEMENTS: Final = ("TRAVERSE", "READ {salary}", "READ {*}", "MATCH {name}", "MATCH {*}")
_ELEMENTS: Final = ("", "NODES *", "NODES Employee", "ELEMENTS Review", "RELATIONSHIPS *")
_ACTIONS: Final = (
    "CREATE ON GRAPH * NODES New",
    "DELETE ON GRAPH *",
    "SET PROPERTY {seen} ON HOME GRAPH",
    "SET LABEL * ON GRAPH shop",
    "CREATE INDEX ON DATABASE *",
    "SHOW CONSTRAINT ON DATABASE shop",
    "SHOW TRANSACTION (*) ON DATABASE *",
    "EXECUTE PROCEDURE apoc.* ON DBMS",
    "EXECUTE FUNCTION apoc.text.* ON DBMS",
    "LOAD ON ALL DATA",
    "USER MANAGEMENT ON DBMS",
    "SHOW ROLE ON DBMS",
    "SHOW PRIVILEGE ON DBMS",
    "DROP DATABASE ON DBMS",
)
_GRAPH: Final = (
    "CREATE (:Employee {name: 'a', salary: 1})-[:HAS {name: 'b'}]->(:Review {name: 'c'})"
)

_IN_EACH_DATABASE: Final = (
    "RETURN toUpper('a'), apoc.text.capitalize('a')",
    "MATCH (n) OPTIONAL MATCH (n)-[r]->() RETURN labels(n), n.name, n.salary, r.name",
    "CALL db.labels()",
    "CREATE (n:New {new: 1}) DELETE n",
    "MATCH (n:Employee) SET n.seen = 1 REMOVE n.seen",
    "CALL apoc.cypher.doIt('CREATE (n) DELETE n', {})",
    "CALL apoc.cypher.run('MATCH (n) RETURN count(n) AS n', {})",
    "LOAD CSV FROM 'file:///absent.csv' AS row RETURN row",
    "SHOW INDEXES YIELD name",
    "SHOW CONSTRAINTS YIELD name",
    "SHOW TRANSACTIONS YIELD username",
    "SHOW PROCEDURES EXECUTABLE YIELD name WHERE name IN"
    " ['db.labels', 'apoc.merge.node', 'apoc.refactor.mergeNodes', 'gds.graph.list']",
    "CREATE INDEX names IF NOT EXISTS FOR (n:Employee) ON (n.name)",
    "DROP INDEX absent IF EXISTS",
    "DROP CONSTRAINT absent IF EXISTS",
)
_IN_SYSTEM: Final = (
    "SHOW USER PRIVILEGES",
    "SHOW USER PRIVILEGES AS COMMANDS",
    "SHOW PRIVILEGES",
    "SHOW DATABASES YIELD name, home, aliases",
    "SHOW USERS",
    "SHOW ROLES",
    "DROP ROLE absent IF EXISTS",
    "DROP USER absent IF EXISTS",
    "DROP DATABASE absent IF EXISTS",
)
_ROUTES: Final = (
    "/metrics",
    "/v1/keys",
    *(f"/v1/databases/{name}/{route}" for name in _DATABASES for route in ("indexes", "status")),
)


def scripts(chance: random.Random) -> Iterator[list[str]]:
    """Yield scripts that each replace all the privileges of the user ``ada``."""
    while True:
        script = [
            f"REVOKE ROLE {', '.join(_BUILT_IN)} FROM ada",
            f"ALTER USER ada SET HOME DATABASE {chance.choice(_DATABASES)}",
            f"CREATE OR REPLACE ROLE copied AS COPY OF {chance.choice(_BUILT_IN)}",
            "CREATE OR REPLACE ROLE custom",
            *(_command(chance) for _ in range(chance.randrange(7))),
        ]
        if chance.random() < 0.5:
            script += [_action_command(chance) for _ in range(chance.randint(1, 4))]
        other = chance.choice(("custom", "copied", "copied", chance.choice(_BUILT_IN)))
        yield [*script, "GRANT ROLE custom TO ada", f"GRANT ROLE {other} TO ada"]


def _command(chance: random.Random) -> str:
    scope = chance.choice(("{} *", "{} *", "HOME {}", "{} neo4j", "{} shop", "{} absent"))
    verbs = ["GRANT", "GRANT", "REVOKE"]
    words = chance.choice((*_ON_DATABASES, *_ON_GRAPHS, *_ON_ELEMENTS))
    privilege = f"{words} ON {scope.format('DATABASE' if words in _ON_DATABASES else 'GRAPH')}"
    if words in _ON_ELEMENTS:
        privilege += f" {chance.choice(_ELEMENTS)}"
        verbs += ["DENY", "DENY", "REVOKE GRANT"]
    verb, role = chance.choice(verbs), chance.choice(("copied", "custom"))
    return f"{verb} {privilege} {'FROM' if 'REVOKE' in verb else 'TO'} {role}"


def _action_command(chance: random.Random) -> str:
    verb, role = chance.choice(("GRANT", "DENY")), chance.choice(("copied", "custom"))
    return f"{verb} {chance.choice(_ACTIONS)} TO {role}"


def examine(drawn: list[list[str]]) -> Findings:
    findings = Findings(1)
    for script, *outcomes in zip(
        drawn, _observe(PREVIOUS, drawn), _observe(None, drawn), strict=True
    ):
        if lines := [*differences(*outcomes)]:
            report = [*script, *lines]
            findings.confirmed.setdefault("access", [Deviation("access", len(script), report)])
    return findings


def _observe(commit: str | None, drawn: list[list[str]]) -> list[dict[str, Any]]:
    with (
        kotoba_cluster(commit) as cluster,
        httpx.Client(base_url=cluster.urls[0], trust_env=False, timeout=60) as http,
    ):
        for name in ("root", "ada"):
            _administer(http, f"CREATE USER {name} SET PASSWORD '{_PASSWORD}' CHANGE NOT REQUIRED")
        _administer(http, "CREATE DATABASE shop")
        for database in _DATABASES:
            _administer(http, _GRAPH, database)
        return [_access_after(http, script) for script in drawn]


def _access_after(http: httpx.Client, script: list[str]) -> dict[str, Any]:
    for command in script:
        _administer(http, command)
    probes = [(database, text) for database in _DATABASES for text in _IN_EACH_DATABASE]
    probes += [("system", text) for text in _IN_SYSTEM]
    return {
        "listing": _result(http, "root", "system", "SHOW PRIVILEGES AS COMMANDS"),
        **{
            f"{database}: {text}": _result(http, "ada", database, text) for database, text in probes
        },
        **{route: http.get(route, auth=("ada", _PASSWORD)).status_code for route in _ROUTES},
    }


def _administer(http: httpx.Client, text: str, database: str = "system") -> None:
    result = _result(http, "root", database, text)
    assert result == [], f"{text}: {result}"


def _result(http: httpx.Client, user: str, database: str, text: str) -> list[str] | str:
    """Return the sorted rows, or the error's code."""
    path = f"/db/{database}/query/v2"
    body = http.post(path, json={"statement": text}, auth=(user, _PASSWORD)).json()
    if "errors" in body:
        return body["errors"][0]["code"]
    return sorted(map(repr, body["data"]["values"]))
