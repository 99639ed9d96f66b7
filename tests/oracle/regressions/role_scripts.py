"""Checks that an upgrade alone changes nobody's access.

Random role scripts run on the previous release, each for a user of its own. The working tree then
opens that data folder. Each user must have the same listings, see the same data, and be refused the
same requests. Only the conversion of dormant grants may show: its roles are listed, and a denial
on ``*`` also covers a database in which the grant was active (``docs/operate/upgrades.md``).
"""

import random
import re
from collections.abc import Iterator
from contextlib import closing
from itertools import count
from typing import Any, Final

import httpx

from cluster_core.catalog.credentials import generated_role
from cluster_core.common.security.principals import GENERATED_PREFIX
from cluster_core.common.versioning.versions import V0_10_GRANTS_COUNT
from kotoba_server.daemon.dev_cluster import LocalCluster
from tests.oracle.regressions.confirmation import Deviation, Findings
from tests.oracle.regressions.operations import differences
from tests.previous_release import PREVIOUS, extract, start_from
from tests.waiting import eventually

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

_INDEX: Final = "CREATE INDEX names IF NOT EXISTS FOR (n:Employee) ON (n.name)"
_LOAD: Final = "LOAD CSV FROM 'file:///absent.csv' AS row RETURN row"
_PROCEDURES: Final = (
    "SHOW PROCEDURES EXECUTABLE YIELD name WHERE name IN"
    " ['db.labels', 'apoc.merge.node', 'apoc.refactor.mergeNodes', 'gds.graph.list']"
)
_FORBIDDEN: Final = "Neo.ClientError.Security.Forbidden"
_PATIENCE_S: Final = 120

_WRITES: Final = (
    "CREATE (n:New {new: 1}) DELETE n",
    "MATCH (n:Employee) SET n.seen = 1 REMOVE n.seen",
    "CALL apoc.cypher.doIt('CREATE (n) DELETE n', {})",
)
_NEEDING: Final = {
    "WRITE ON GRAPH": _WRITES,
    "CREATE INDEX ON DATABASE": (_INDEX,),
    "DROP INDEX ON DATABASE": ("DROP INDEX absent IF EXISTS",),
    "DROP CONSTRAINT ON DATABASE": ("DROP CONSTRAINT absent IF EXISTS",),
}
"""The probes that need each privilege which could be dormant."""

_IN_EACH_DATABASE: Final = (
    "RETURN toUpper('a'), apoc.text.capitalize('a')",
    "MATCH (n) OPTIONAL MATCH (n)-[r]->() RETURN labels(n), n.name, n.salary, r.name",
    "CALL db.labels()",
    "CALL apoc.cypher.run('MATCH (n) RETURN count(n) AS n', {})",
    _LOAD,
    "SHOW INDEXES YIELD name",
    "SHOW CONSTRAINTS YIELD name",
    "SHOW TRANSACTIONS YIELD username",
    _PROCEDURES,
    *(text for texts in _NEEDING.values() for text in texts),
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
    """Yield scripts that create the users ``ada0``, ``ada1`` and so on, with their roles."""
    for number in count():
        user, roles = f"ada{number}", (f"copied{number}", f"custom{number}")
        copied, custom = roles
        script = [
            f"{_creation(user)} SET HOME DATABASE {chance.choice(_DATABASES)}",
            f"CREATE ROLE {copied} AS COPY OF {chance.choice(_BUILT_IN)}",
            f"CREATE ROLE {custom}",
            *(_command(chance, roles) for _ in range(chance.randrange(7))),
        ]
        if chance.random() < 0.5:
            script += [_action_command(chance, roles) for _ in range(chance.randint(1, 4))]
        other = chance.choice((custom, copied, copied, chance.choice(_BUILT_IN)))
        yield [*script, f"GRANT ROLE {custom} TO {user}", f"GRANT ROLE {other} TO {user}"]


def _creation(user: str) -> str:
    return f"CREATE USER {user} SET PASSWORD '{_PASSWORD}' CHANGE NOT REQUIRED"


def _command(chance: random.Random, roles: tuple[str, str]) -> str:
    scope = chance.choice(("{} *", "{} *", "HOME {}", "{} neo4j", "{} shop", "{} absent"))
    verbs = ["GRANT", "GRANT", "REVOKE"]
    words = chance.choice((*_ON_DATABASES, *_ON_GRAPHS, *_ON_ELEMENTS))
    privilege = f"{words} ON {scope.format('DATABASE' if words in _ON_DATABASES else 'GRAPH')}"
    if words in _ON_ELEMENTS:
        privilege += f" {chance.choice(_ELEMENTS)}"
        verbs += ["DENY", "DENY", "REVOKE GRANT"]
    verb, role = chance.choice(verbs), chance.choice(roles)
    return f"{verb} {privilege} {'FROM' if 'REVOKE' in verb else 'TO'} {role}"


def _action_command(chance: random.Random, roles: tuple[str, str]) -> str:
    verb, role = chance.choice(("GRANT", "DENY")), chance.choice(roles)
    return f"{verb} {chance.choice(_ACTIONS)} TO {role}"


def examine(drawn: list[list[str]]) -> Findings:
    findings, users = Findings(1), [f"ada{number}" for number in range(len(drawn))]
    cluster = LocalCluster(1, options={"partition_count": 2})
    with (
        closing(cluster),
        httpx.Client(base_url=cluster.urls[0], trust_env=False, timeout=60) as http,
    ):
        _, current = start_from(extract(PREVIOUS, cluster.folder / "source"), cluster)
        cluster.start()
        cluster.wait_settled(_PATIENCE_S)
        _fill(http, drawn)
        released = [_access_of(http, user) for user in users]
        cluster.nodes["node1"].command = current["node1"]
        cluster.restart("node1")
        cluster.wait_ready(_PATIENCE_S)
        eventually(lambda: _cluster_version(http) >= V0_10_GRANTS_COUNT, _PATIENCE_S)
        for script, user, before in zip(drawn, users, released, strict=True):
            after, denials = _access_of(http, user), _generated_denials(http, user)
            expected = _converted(before, denials)
            if any("DENY WRITE ON GRAPH * TO" in row for row in denials):
                expected |= _lost_with_writing(before, after)
            if lines := [*differences(expected, after)]:
                report = [*script, *lines]
                findings.confirmed.setdefault("access", [Deviation("access", len(script), report)])
    return findings


def _fill(http: httpx.Client, drawn: list[list[str]]) -> None:
    _administer(http, _creation("root"))
    _administer(http, "CREATE DATABASE shop")
    for database in _DATABASES:
        for text in (_GRAPH, _INDEX, "CALL db.awaitIndexes()"):
            _administer(http, text, database)
    for script in drawn:
        for command in script:
            _administer(http, command)


def _cluster_version(http: httpx.Client) -> int:
    return http.get("/v1/status", auth=("root", _PASSWORD)).json()["upgrade"]["cluster_version"]


def _access_of(http: httpx.Client, user: str) -> dict[str, Any]:
    probes = [(database, text) for database in _DATABASES for text in _IN_EACH_DATABASE]
    probes += [("system", text) for text in _IN_SYSTEM]
    return {
        **{
            f"{database}: {text}": _without_generated(_result(http, user, database, text))
            for database, text in probes
        },
        **{route: http.get(route, auth=(user, _PASSWORD)).status_code for route in _ROUTES},
    }


def _without_generated(result: list[str] | str) -> list[str] | str:
    """Remove the generated roles from each user's list of roles, and the rows about them."""
    if isinstance(result, str):
        return result
    rows = (re.sub(f"'{GENERATED_PREFIX}[^']*', (?=[^]]*'PUBLIC')", "", row) for row in result)
    return sorted(row for row in rows if GENERATED_PREFIX not in row)


def _generated_denials(http: httpx.Client, user: str) -> list[str]:
    """Return the rows that the user's generated role adds to the listing of its commands."""
    role = f"`{generated_role('user', user)}`"
    rows = _result(http, "root", "system", "SHOW PRIVILEGES AS COMMANDS")
    return [row.replace(role, "$role") for row in rows if role in row]


def _converted(before: dict[str, Any], denials: list[str]) -> dict[str, Any]:
    """Return the access that the manual promises to a user with these generated denials."""
    commands = "system: SHOW USER PRIVILEGES AS COMMANDS"
    refused = {
        f"{database}: {text}": _FORBIDDEN
        for privilege, texts in _NEEDING.items()
        if any(f"DENY {privilege} * TO" in row for row in denials)
        for database in _DATABASES
        for text in texts
    }
    return before | refused | {commands: sorted({*before[commands], *denials})}


def _lost_with_writing(before: dict[str, Any], after: dict[str, Any]) -> dict[str, Any]:
    """Writing includes the procedures that write, and loading, which may be granted besides."""
    lost: dict[str, Any] = {}
    for database in _DATABASES:
        if isinstance(listed := before[probe := f"{database}: {_PROCEDURES}"], list):
            lost[probe] = [row for row in listed if "apoc." not in row]
        if after[probe := f"{database}: {_LOAD}"] == _FORBIDDEN:
            lost[probe] = _FORBIDDEN
    return lost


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
