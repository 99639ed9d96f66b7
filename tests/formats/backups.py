"""Golden backups: chains that each release wrote, which later releases must restore.

``python -m tests.formats.backups RELEASE`` writes ``backups-RELEASE.tar.gz``. It has up to two
chains, each of a full backup and two increments:

- ``neo4j``: that database alone, with keys, users and grants, in manifest format 1;
- ``databases``, from 0.4.0 on: also further databases, rules and aliases, in the newest format.

After each backup the release answers questions about its graph, its definitions and the rights of
each user. The archive has those requests with their answers, so a change to this file applies only
to later recordings.
"""

import asyncio
import base64
import json
import sys
from collections.abc import Iterator
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, Final, NotRequired, TypedDict

import httpx

from tests.formats.releases import (
    PATIENCE_S,
    back_up,
    client_of,
    cypher,
    is_at_least,
    pack,
    send,
    servers_of,
)

__all__ = ["ADMIN_KEY", "PARTITIONS", "POLICIES", "Question", "answer", "graph_questions"]

ADMIN_KEY: Final = "0123456789abcdef" * 4
PARTITIONS: Final = 2
POLICIES: Final = "CALL kotoba.expiry.list() YIELD name, after"

type Statements = dict[str, tuple[str, ...]]
"""Statements under the first release that has them."""

GRAPH: Final[tuple[Statements, ...]] = (
    {
        "format-4": (
            "CREATE CONSTRAINT isbn FOR (b:Book) REQUIRE b.isbn IS UNIQUE",
            "CREATE CONSTRAINT seat FOR (s:Seat) REQUIRE (s.row, s.number) IS UNIQUE",
            "CREATE INDEX year FOR (b:Book) ON (b.year)",
            "CREATE INDEX obsolete FOR (b:Book) ON (b.obsolete)",
            "UNWIND range(1, 8) AS n CREATE (:Book {isbn: n, year: 1900 + n, price: n * 1.5, "
            "title: ['Sailing ships', 'Old maps'][n % 2], shelf: n % 3, topic: [1.0, n * 0.5]})",
            "MATCH (a:Book), (b:Book) WHERE b.isbn = a.isbn + 1 "
            "CREATE (a)-[:QUOTES {page: a.isbn, note: 'on page ' + toString(a.isbn)}]->(b)",
            "CREATE (:Seat {row: 'B', number: 7}), (), (:Draft:草稿 {text: 'naïve 🙂', empty: '', "
            "yes: true, large: 9223372036854775807, small: -1.0e-300, none: [], list: [1, 2]})",
            "CREATE (t:Times {date: date('1815-12-10'), localtime: localtime('12:31:14.645876123'),"
            " time: time('12:31-01:00'), localdatetime: localdatetime('1833-06-05T20:00'), "
            "datetime: datetime('1984-10-11T12:31[Europe/London]'), span: duration('P36Y17DT0.5S')"
            "})-[:REPEATS {on: [date('2000-02-29')]}]->(t)",
            "MATCH (b:Book {isbn: 8}) DETACH DELETE b",
        ),
        "0.3.0": (
            "CREATE (:Place {at: point({longitude: -0.1, latitude: 51.5}), "
            "corners: [point({x: 1, y: 2, z: 3})]})",
            "CREATE POINT INDEX place FOR (p:Place) ON (p.at)",
            "CREATE TEXT INDEX title FOR (b:Book) ON (b.title)",
            "CREATE INDEX shelf FOR (b:Book) ON (b.shelf, b.year)",
            "CREATE INDEX note FOR ()-[q:QUOTES]-() ON (q.note)",
            "CREATE LOOKUP INDEX labels IF NOT EXISTS FOR (n) ON EACH labels(n)",
            "CREATE FULLTEXT INDEX words FOR (b:Book|Draft) ON EACH [b.title, b.text] "
            "OPTIONS {indexConfig: {`fulltext.analyzer`: 'english'}}",
            "CREATE VECTOR INDEX topic FOR (b:Book) ON b.topic OPTIONS {indexConfig: "
            "{`vector.dimensions`: 2, `vector.similarity_function`: 'euclidean'}}",
            "CREATE CONSTRAINT titled FOR (b:Book) REQUIRE b.title IS NOT NULL",
            "CREATE CONSTRAINT whole_year FOR (b:Book) REQUIRE b.year IS :: INTEGER",
            "CREATE CONSTRAINT branch FOR (b:Branch) REQUIRE b.name IS NODE KEY",
            "CREATE CONSTRAINT page FOR ()-[q:QUOTES]-() REQUIRE q.page IS UNIQUE",
        ),
        "0.5.0": (
            "CREATE (:Rating {mean: 0.0 / 0.0, range: [-1.0 / 0.0, 1.0 / 0.0]})",
            "CREATE (:Review {stars: 5, tone: [1.0, 0.0]}), (:Essay {stars: 1, tone: [1.0, 0.1]})",
            "CREATE VECTOR INDEX tone FOR (r:Review|Essay) ON r.tone WITH [r.stars]",
        ),
        "0.7.0": (
            "CREATE INDEX due FOR (l:Loan) ON (l.due)",
            "CREATE (:Loan {due: datetime('2999-01-01T00:00Z')})",
            "CALL db.awaitIndexes()",
            "CALL kotoba.expiry.set('due', duration('P30D'))",
        ),
        "0.10.0": (
            "CREATE CONSTRAINT scan FOR (s:Scan) REQUIRE s.id IS UNIQUE",
            "CREATE CONSTRAINT scan_id FOR (s:Scan) REQUIRE s.id IS :: UUID",
            "CREATE CONSTRAINT scan_shape FOR (s:Scan) REQUIRE s.shape IS :: VECTOR<FLOAT32>(2)",
            "CREATE (s:Scan {id: uuid(1, -2), shape: vector([-0.5, 0.1], 2, FLOAT32)})"
            "-[:COPIES {from: [uuid(3, 4)], levels: vector([-128, 127], 2, INT8)}]->(s)",
        ),
    },
    {
        "format-4": (
            "MATCH (b:Book {isbn: 1}) SET b:Rare, b.price = 900.0 REMOVE b.shelf",
            "MATCH (b:Book {isbn: 1}) SET b.price = 950.0",
            "MATCH ()-[q:QUOTES {page: 2}]->() SET q.note = 'disputed'",
            "MATCH ()-[q:QUOTES {page: 3}]->() DELETE q",
            "MATCH (b:Book {isbn: 7}) DETACH DELETE b",
            "MATCH (a:Book {isbn: 6}) CREATE (a)-[:QUOTES {page: 60}]->"
            "(:Book {isbn: 7, year: 1950, title: 'A ship sails', topic: [0.0, 0.0]})",
            "CREATE (:Mistake)",
            "MATCH (m:Mistake) DELETE m",
            "DROP INDEX obsolete",
            "CREATE INDEX price FOR (b:Book) ON (b.price)",
        ),
    },
    {
        "format-4": (
            "MATCH (b:Book {isbn: 2}) SET b.title = 'Ships in maps', b.year = 2000",
            "MATCH (d:Draft) REMOVE d:草稿",
            "MATCH (b:Book {isbn: 5}) DETACH DELETE b",
            "MATCH (s:Seat), (b:Book {isbn: 4}) CREATE (b)-[:LIES_AT]->(s), (:Desk {number: 1})",
            "DROP CONSTRAINT seat",
            "CREATE CONSTRAINT desk FOR (d:Desk) REQUIRE d.number IS UNIQUE",
        ),
    },
)
"""The writes before each backup, with ``ACCOUNTS`` and, in one chain, ``DATABASES``."""

ACCOUNTS: Final[tuple[Statements, ...]] = (
    {
        "0.4.0": (
            "CREATE USER ada SET PASSWORD 'first password' CHANGE NOT REQUIRED",
            "CREATE ROLE cataloguer",
            "GRANT ACCESS ON DATABASE neo4j TO cataloguer",
            "GRANT ALL ON GRAPH neo4j TO cataloguer",
            "GRANT INDEX MANAGEMENT ON DATABASE neo4j TO cataloguer",
            "GRANT ROLE cataloguer, reader TO ada",
        ),
    },
    {"0.4.0": ("ALTER USER ada SET PASSWORD 'password of ada' CHANGE NOT REQUIRED",)},
    {"0.4.0": ("REVOKE ROLE cataloguer FROM ada",)},
)
"""A restore also applies later denials, changes of passwords, and drops and suspensions of users.
So that the second backup restores to what was answered then, none of those follows it.
"""

DATABASES: Final[tuple[Statements, ...]] = (
    {
        "0.4.0": (
            "CREATE DATABASE annex OPTIONS {partitions: 3}",
            "CREATE DATABASE closed OPTIONS {partitions: 1}",
            "USE closed CREATE (:Book {isbn: 0})",
            "USE annex CREATE CONSTRAINT isbn FOR (b:Book) REQUIRE b.isbn IS UNIQUE",
            "USE annex UNWIND range(1, 3) AS n CREATE (:Book {isbn: n, price: 2.0})-[:IN]->(:Box)",
            "CREATE USER bob SET PASSWORD 'password of bob' CHANGE NOT REQUIRED "
            "SET HOME DATABASE annex",
            "CREATE USER cy SET PASSWORD 'password of cy' CHANGE REQUIRED",
            "CREATE USER gone SET PASSWORD 'password of gone'",
            "CREATE ROLE keeper",
            "GRANT ACCESS ON DATABASE annex, closed TO keeper",
            "GRANT ALL ON HOME GRAPH TO keeper",
            "GRANT CONSTRAINT MANAGEMENT ON DATABASE * TO keeper",
            "GRANT ROLE keeper TO bob, cy, gone",
        ),
        "0.7.0": (
            "CREATE USER eve SET PASSWORD 'password of eve' CHANGE NOT REQUIRED",
            "CREATE ROLE visitor",
            "GRANT ACCESS ON DATABASE * TO visitor",
            "GRANT MATCH {*} ON GRAPH * NODES Book TO visitor",
            "GRANT TRAVERSE ON GRAPH neo4j RELATIONSHIPS QUOTES TO visitor",
            "DENY READ {price} ON GRAPH neo4j NODES Book TO visitor",
            "DENY TRAVERSE ON GRAPH neo4j NODES Rare TO visitor",
            "GRANT ROLE visitor TO eve",
            "GRANT IMPERSONATE (eve) ON DBMS TO cataloguer",
        ),
        "0.8.0": (
            "CREATE ALIAS depot FOR DATABASE annex PROPERTIES {floor: -1}",
            "GRANT SET PROPERTY {seen} ON GRAPH neo4j NODES Book TO visitor",
            "GRANT SHOW USER ON DBMS TO visitor",
            "DENY EXECUTE PROCEDURE db.labels ON DBMS TO visitor",
            "DENY DELETE ON GRAPH annex TO keeper",
        ),
    },
    {
        "0.4.0": (
            "DROP DATABASE closed",
            "USE annex MATCH (b:Book {isbn: 3}) DETACH DELETE b",
            "DROP USER gone",
            "CREATE USER dan SET PASSWORD 'password of dan' CHANGE NOT REQUIRED "
            "SET STATUS SUSPENDED",
            "GRANT ROLE admin TO dan",
        ),
        "0.7.0": ("DENY READ {isbn} ON GRAPH annex NODES * TO visitor",),
        "0.8.0": ("DENY ACCESS ON DATABASE annex TO cataloguer",),
    },
    {
        "0.4.0": (
            "CREATE DATABASE recent OPTIONS {partitions: 1}",
            "USE recent CREATE (:Book {isbn: 1})",
            "USE annex MATCH (b:Book {isbn: 2}) SET b.price = 3.0",
            "RENAME ROLE keeper TO warden",
        ),
        "0.7.0": ("GRANT TRAVERSE ON GRAPH annex ELEMENTS * TO visitor",),
        "0.8.0": ("GRANT CREATE ON GRAPH recent NODES Visit TO visitor",),
    },
)

READS: Final[Statements] = {
    "format-4": (
        "MATCH (b:Book) WHERE b.year > 1903 RETURN b.isbn ORDER BY b.isbn",
        "MATCH (b:Book {isbn: 7}) RETURN b.year",
        "MATCH (b:Book) WITH b MATCH (b)<-[q]-(a) RETURN b.isbn, q.page, a.isbn ORDER BY b.isbn",
    ),
    "0.3.0": (
        "MATCH (b:Book) WHERE b.title CONTAINS 'maps' RETURN b.isbn ORDER BY b.isbn",
        "MATCH (p:Place) WHERE point.distance(p.at, point({longitude: 0, latitude: 51.5})) < 9000 "
        "RETURN p.at",
        "CALL db.index.fulltext.queryNodes('words', 'ship') YIELD node "
        "RETURN node.isbn ORDER BY node.isbn",
        "CALL db.index.vector.queryNodes('topic', 2, [0.0, 0.0]) YIELD node RETURN node.isbn",
    ),
    "0.4.0": (
        "SHOW USERS YIELD user, roles, passwordChangeRequired, suspended, home "
        "RETURN user, apoc.coll.sort(roles), passwordChangeRequired, suspended, home ORDER BY user",
        "SHOW ROLES YIELD role RETURN role ORDER BY role",
        "SHOW PRIVILEGES YIELD access, action, resource, graph, segment, role "
        "WHERE role IN ['cataloguer', 'keeper', 'warden', 'visitor'] "
        "RETURN role, access, action, resource, graph, segment "
        "ORDER BY role, access, action, resource, graph, segment",
    ),
    "0.5.0": (
        "MATCH (r) SEARCH r IN (VECTOR INDEX tone FOR [1.0, 0.0] WHERE r.stars < 3 LIMIT 1) "
        "RETURN labels(r)",
    ),
    "0.8.0": ("SHOW ALIASES FOR DATABASES YIELD name, database, properties",),
}
DEFINITIONS: Final = (
    "SHOW INDEXES YIELD name, type, entityType, labelsOrTypes, properties, state "
    "RETURN name, type, entityType, labelsOrTypes, properties, state ORDER BY name",
    "SHOW CONSTRAINTS YIELD name, entityType, labelsOrTypes, properties "
    "RETURN name, entityType, labelsOrTypes, properties ORDER BY name",
)
VIOLATIONS: Final[Statements] = {
    "format-4": (
        "CREATE (:Book {isbn: 1, title: 'A copy'})",
        "CREATE (:Seat {row: 'B', number: 7})",
    ),
    "0.3.0": (
        "CREATE (:Book {isbn: 100})",
        "CREATE (:Book {isbn: 100, title: 'Undated', year: 'unknown'})",
        "CREATE (:Branch)",
        "CREATE ()-[:QUOTES {page: 1}]->()",
    ),
}
ATTEMPTS: Final = (
    "MATCH (b:Book) OPTIONAL MATCH (b)-[r]->() RETURN b.isbn, b.price, type(r) "
    "ORDER BY b.isbn, b.price, type(r)",
    "CALL db.labels() YIELD label RETURN count(*) > 0",
    "MATCH (b:Book {isbn: 2}) SET b.seen = true",
    "CREATE (:Visit)",
    "MATCH (v:Visit) DELETE v",
    "DROP INDEX missing IF EXISTS",
    "DROP CONSTRAINT missing IF EXISTS",
)
"""The statements that each user tries in each database. Successful writes join the next backup."""


class Question(TypedDict):
    """A request, and the part of its response that is compared."""

    who: str
    path: str
    body: NotRequired[dict[str, Any]]
    """Makes the request a POST."""
    headers: NotRequired[dict[str, str]]
    """By default, the administrator's key."""
    field: NotRequired[str]
    """By default, ``rows``."""
    columns: NotRequired[list[str]]
    """Of a list of objects in any order: the members to compare."""


async def answer(http: httpx.AsyncClient, question: Question) -> Any:
    """Return the compared part of the response, or the status of a refusal."""
    body = question.get("body")
    response = await http.request(
        "POST" if body else "GET", question["path"], json=body, headers=question.get("headers")
    )
    if not response.is_success:
        return response.status_code
    found = response.json()[question.get("field", "rows")]
    if columns := question.get("columns"):
        return sorted(([row[column] for column in columns] for row in found), key=json.dumps)
    return found


def _prefix(database: str) -> str:
    return "/v1" if database == "neo4j" else f"/v1/databases/{database}"


def _statement(text: str, database: str = "neo4j") -> Question:
    return {"who": "admin", "path": f"{_prefix(database)}/cypher", "body": {"statement": text}}


def _password(user: str, password: str) -> dict[str, str]:
    return {"authorization": "Basic " + base64.b64encode(f"{user}:{password}".encode()).decode()}


def graph_questions(database: str = "neo4j") -> Iterator[Question]:
    """Yield the questions for all nodes and for all edges."""
    common = ["cid", "version", "properties", "created_at", "updated_at"]
    for kind, own in ("nodes", ["labels"]), ("edges", ["label", "source_cid", "target_cid"]):
        yield {
            "who": "admin",
            "path": f"{_prefix(database)}/query",
            "body": {"query": {"kind": f"find_{kind}", "limit": 1000}},
            "columns": common + own,
        }


class _Recorder:
    """Fills one server, and collects its answers."""

    def __init__(self, http: httpx.AsyncClient, release: str, has_databases: bool) -> None:
        self._http = http
        self._release = release
        self._has_databases = has_databases
        self._keys: dict[str, dict[str, str]] = {}
        self._answers: list[tuple[Question, Any]] = []

    def _known(self, statements: Statements) -> Iterator[str]:
        for first, texts in statements.items():
            if is_at_least(self._release, first):
                yield from texts

    async def write(self, stage: int) -> None:
        for stages in (GRAPH, ACCOUNTS, DATABASES) if self._has_databases else (GRAPH, ACCOUNTS):
            for statement in self._known(stages[stage]):
                await cypher(self._http, statement)
        await cypher(self._http, "CALL db.awaitIndexes()")
        if stage == 0:
            await self._create_key("reader", role="reader", expires_at="2199-01-01T00:00:00Z")
            await self._create_key("revoked", role="admin")
            if is_at_least(self._release, "0.4.0"):
                database = "annex" if self._has_databases else "neo4j"
                await self._create_key("limited", role="writer", databases=[database])
        elif stage == 1:
            await self._create_key("writer", role="writer")
            await send(self._http, "DELETE", f"/v1/keys/{self._keys['revoked']['id']}")
        await answer(self._http, self._retry(stage))

    async def _create_key(self, name: str, **fields: object) -> None:
        self._keys[name] = await send(self._http, "POST", "/v1/keys", {"name": name, **fields})

    def _retry(self, stage: int) -> Question:
        """Return a creation that executes once. Only JSON has bytes and links."""
        link = "bafyreigdmqpykrgxyaxtlafqpqhzrb7qy2rh75nldvfd4kok6gl47quzvy"
        properties = {"scan": {"/": {"bytes": "AP8"}}, "source": {"/": link}}
        return {
            "who": "admin",
            "path": "/v1/operations",
            "body": {"op": "create_node", "labels": ["Receipt"], "properties": properties},
            "headers": {"idempotency-key": f"receipt-{stage}"},
            "field": "version",
        }

    async def _ask(self, question: Question) -> Any:
        found = await answer(self._http, question)
        self._answers.append((question, found))
        return found

    async def _read(self, question: Question) -> Any:
        found = await self._ask(question)
        assert not isinstance(found, int), (question, found)
        return found

    async def interview(self, stage: int) -> list[tuple[Question, Any]]:
        """Return all questions with their answers. Those that may write come last."""
        self._answers = []
        await self._read(self._retry(stage))
        databases = ["neo4j"]
        if self._has_databases:
            listing: Question = {"who": "admin", "path": "/v1/databases", "field": "databases"}
            found = await self._read(listing | {"columns": ["name", "partition_count"]})
            databases = [name for name, _ in found]
        for database in databases:
            for question in graph_questions(database):
                await self._read(question)
            for statement in DEFINITIONS:
                await self._read(_statement(statement, database))
        columns = ["id", "name", "role", "created_at", "expires_at"]
        await self._read({"who": "admin", "path": "/v1/keys", "field": "keys", "columns": columns})
        for statement in self._known(READS):
            await self._read(_statement(statement))
        if self._has_databases and is_at_least(self._release, "0.8.0"):
            await self._read(_statement(ATTEMPTS[0], "depot"))
        for statement in self._known(VIOLATIONS):
            await self._ask(_statement(statement))
        for who, headers in self._logins().items():
            await self._try_everything(who, headers, databases)
        return self._answers

    def _logins(self) -> dict[str, dict[str, str]]:
        logins = {
            f"key {name}": {"authorization": f"Bearer {key['key']}"}
            for name, key in self._keys.items()
        }
        logins["nobody"] = {"authorization": ""}
        if is_at_least(self._release, "0.4.0"):
            users = ["ada"]
            if self._has_databases:
                users += ["bob", "cy", "dan"]
                users += ["eve"] if is_at_least(self._release, "0.7.0") else []
            logins |= {f"user {name}": _password(name, f"password of {name}") for name in users}
        return logins

    async def _try_everything(
        self, who: str, headers: dict[str, str], databases: list[str]
    ) -> None:
        login = {"who": who, "headers": headers}
        if await self._ask(_statement("RETURN 1") | login) == 401:
            return  # failed logins are throttled
        for database in databases:
            for statement in ATTEMPTS:
                await self._ask(_statement(statement, database) | login)
        if is_at_least(self._release, "0.4.0"):
            await self._ask(_statement("SHOW USERS YIELD user RETURN count(*)") | login)


async def _record_chain(url: str, release: str, target: Path) -> list[dict[str, Any]]:
    """Return the end of each backup, and the answers at that time."""
    backups = []
    async with client_of(url, ADMIN_KEY) as http:
        recorder = _Recorder(http, release, has_databases=target.name == "databases")
        for stage in range(len(GRAPH)):
            await recorder.write(stage)
            await back_up(http, target)
            policies = []
            if is_at_least(release, "0.7.0"):
                policies = await cypher(http, POLICIES)
            manifest = json.loads(max(target.glob("*/*/backup.json")).read_bytes())  # noqa: ASYNC240
            backups.append(
                {
                    "upto": manifest["upto"],
                    "manifest_format": manifest["format"],
                    "expiry": policies,
                    "answers": await recorder.interview(stage),
                }
            )
    return backups


def record(release: str) -> None:
    chains = {}
    with TemporaryDirectory() as temporary:
        work = Path(temporary)
        for chain in ("neo4j", "databases") if is_at_least(release, "0.4.0") else ("neo4j",):
            target = work / "backups" / chain
            target.mkdir(parents=True)
            options = {"partition_count": PARTITIONS, "backup_targets": target}
            variables = {"KOTOBA_ADMIN_KEY": ADMIN_KEY}
            with servers_of(release, 1, work / chain, options, variables) as cluster:
                cluster.wait_ready(PATIENCE_S)
                chains[chain] = asyncio.run(_record_chain(cluster.urls[0], release, target))
        folder_format = json.loads((work / "neo4j/node1/FORMAT").read_text())["format"]
        files = (path for path in (work / "backups").rglob("*") if path.is_file())
        facts = {"folder_format": folder_format, "chains": chains}
        pack(f"backups-{release}", work / "backups", files, facts)


if __name__ == "__main__":
    record(sys.argv[1])
