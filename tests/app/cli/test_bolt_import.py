"""Tests of ``kotoba import --from`` between two running clusters."""

import errno
import json
import shlex
import shutil
from contextlib import closing, nullcontext
from pathlib import Path
from urllib.request import ProxyHandler, Request, build_opener

import pytest
from neo4j import Session
from neo4j.exceptions import ServiceUnavailable, TransientError

from kotoba_server.cli import run
from kotoba_server.cli.client import client_app
from kotoba_server.cli.server import server_app
from kotoba_server.connection import tls_trust
from kotoba_server.connection.database import use_database
from kotoba_server.daemon.dev_cluster import LocalCluster, free_ports
from kotoba_server.importer.bolt_source import counts, snapshot
from kotoba_server.importer.bolt_source.connection import Connection
from pytest_kotoba import Servers
from tests.app.cli.import_sessions import interrupted
from tests.documents import COMMAND_S, ROOT, Shell, typed_in

pytestmark = [pytest.mark.process, pytest.mark.slow]

VALUES = r"""
CREATE (a:Person:`odd ``label`` \u0060 é` {
    `a.b ``c```: 'line\nbreak 🙂', `/`: 1, empty: '', yes: true, whole: 1.0, tiny: 5e-324,
    most: 9223372036854775807, least: -9223372036854775808, bytes: $bytes, none: [],
    date: date('1984-10-11'), far: date('+999999999-12-31'), early: date('-0044-03-15'),
    time: time('01:02:03.000000004-01:30:15'), clock: localtime('23:59:59.999999999'),
    local: localdatetime('1969-02-03T04:05:06.000000007'),
    offset: datetime('2026-01-01T00:00:00.123456789+05:45'),
    repeated: datetime('2026-10-25T02:30:00+01:00[Europe/Berlin]'),
    summer: datetime('2100-07-01T12:00:00[Europe/Berlin]'),
    mean: datetime('1880-01-01T00:00:00[Europe/Berlin]'),
    duration: duration('P1M-2DT-3.000000004S'), flat: point({x: 1, y: 2}),
    places: [point({longitude: 1, latitude: 2, height: 3})], dates: [date('2020-02-29')],
    floats: [0.1, 2.0], texts: ['a', ''], gap: NaN, limits: [-Infinity, NaN, Infinity],
    embedding: vector([0.1, -2], 2, FLOAT32), codes: vector([-128, 1], 2, INTEGER8),
    uuid: uuid('550e8400-e29b-41d4-a716-446655440000'), uuids: [uuid()]
}), (b), (c:Person {id: 1}),
(a)-[:`odd type` {at: datetime('2020-01-01T00:00Z')}]->(a),
(a)-[:KNOWS]->(b), (a)-[:KNOWS]->(b), (b)-[:KNOWS {since: 1}]->(c)
"""
DEFINITIONS = (
    "RANGE INDEX `by ``two``` FOR (n:`odd ``label`` \\u0060 é`) ON (n.`a.b ``c```, n.yes)",
    "INDEX since FOR ()-[r:KNOWS]-() ON (r.since)",
    "TEXT INDEX text FOR (n:Person) ON (n.empty)",
    "POINT INDEX place FOR (n:Person) ON (n.flat)",
    "LOOKUP INDEX labels FOR (n) ON EACH labels(n)",
    "LOOKUP INDEX types FOR ()-[r]-() ON EACH type(r)",
    "FULLTEXT INDEX words FOR (n:Person|City) ON EACH [n.texts, n.name] "
    "OPTIONS {indexConfig: {`fulltext.analyzer`: 'english'}}",
    "VECTOR INDEX near FOR (n:Person) ON n.floats "
    "OPTIONS {indexConfig: {`vector.dimensions`: 2, `vector.similarity_function`: 'euclidean'}}",
    "CONSTRAINT person FOR (n:Person) REQUIRE n.id IS UNIQUE",
    "CONSTRAINT city FOR (n:City) REQUIRE (n.name, n.country) IS KEY",
    "CONSTRAINT named FOR (n:Town) REQUIRE n.name IS NOT NULL",
    "CONSTRAINT typed FOR (n:Person) REQUIRE n.texts IS :: STRING | LIST<STRING NOT NULL>",
    "CONSTRAINT once FOR ()-[r:KNOWS]-() REQUIRE r.since IS UNIQUE",
    "CONSTRAINT paid FOR ()-[r:PAYS]-() REQUIRE r.id IS KEY",
)
RING = """
UNWIND range(1, 20) AS id CREATE (n:Person {id: id}) WITH collect(n) AS ring
UNWIND range(0, 19) AS at WITH ring[at] AS a, ring[(at + 1) % 20] AS b CREATE (a)-[:NEXT]->(b)
"""


@pytest.fixture(scope="module")
def servers():
    with closing(Servers()) as started:
        yield started


@pytest.fixture
def source(servers):
    with servers.database() as database:
        yield database


@pytest.fixture
def target(servers):
    with servers.database() as database:
        yield database


@pytest.fixture
def copy(source, target, tmp_path, monkeypatch, capsys):
    """Run the command, and return its exit code and output."""
    monkeypatch.chdir(tmp_path)

    def copied(options="", *, url=source.bolt_url, into=target.http_url):
        arguments = ["--url", into, "import", "--from", url, *shlex.split(options)]
        code = run(client_app, "kotoba", arguments)
        return code, " ".join("".join(capsys.readouterr()).split())

    yield copied
    use_database(None)


def graph(database):
    """The nodes and relationships, with the exact JSON of their values."""
    statement = (
        "MATCH (a) OPTIONAL MATCH (a)-[r]->(b) "
        "RETURN labels(a), properties(a), type(r), properties(r), labels(b), properties(b)"
    )
    body = json.dumps({"statement": statement}).encode()
    request = Request(f"{database.http_url}/v1/cypher", body, {"Content-Type": "application/json"})
    with build_opener(ProxyHandler({})).open(request) as response:
        return sorted(json.dumps(row, sort_keys=True) for row in json.load(response)["rows"])


def definitions(database):
    shown = (f"SHOW {what} YIELD createStatement" for what in ("INDEXES", "CONSTRAINTS"))
    return [database.cypher(statement) for statement in shown]


def interrupt(copy, monkeypatch, options, *, after):
    code, said = interrupted(copy, options, monkeypatch, after)
    assert (code, "run the same command to resume" in said) == (1, True), said


@pytest.mark.parametrize("options", ["", "--bulk"])
def test_every_value_index_and_constraint_is_copied(source, target, copy, options):
    source.cypher(VALUES, {"bytes": b"\0\xff"})
    for definition in DEFINITIONS:
        source.cypher(f"CREATE {definition}")
    code, said = copy(options)
    assert code == 0, said
    assert "() 1 1 (:Person) 2 2" in said
    assert said.endswith("8 indexes, 6 constraints")
    assert graph(target) == graph(source)
    assert definitions(target) == definitions(source)
    assert not list(Path().glob("*/*.ndjson"))


def test_the_source_is_only_read_in_read_sessions(source, copy, monkeypatch):
    source.cypher(RING)
    modes, connect = set(), Session._connect

    def recording(session, access_mode, **options):
        modes.add(access_mode)
        connect(session, access_mode, **options)

    monkeypatch.setattr(Session, "_connect", recording)
    assert copy(url=source.bolt_url.replace("bolt", "neo4j"))[0] == 0
    assert modes == {"READ"}


@pytest.mark.parametrize(("options", "after"), [("", 0), ("", 2), ("", 6), ("--bulk", 6)])
def test_an_interrupted_import_resumes_with_the_source_as_it_was(
    source, target, copy, monkeypatch, options, after
):
    source.cypher(RING)
    before = graph(source)
    interrupt(copy, monkeypatch, f"--chunk 4 {options}", after=after)
    source.cypher("MATCH (n) DETACH DELETE n")
    source.cypher(RING)  # the same graph with other ids, in another order
    source.cypher("CREATE (:Late)")
    code, said = copy(f"--chunk 4 {options}")
    assert graph(target) == before
    assert code == 3
    assert "(:Late) 1 0 differs (:Person) 20 20 [:NEXT] 20 20" in said


def test_a_bulk_load_that_was_given_up_starts_over(source, target, copy, monkeypatch):
    source.cypher(RING)
    interrupt(copy, monkeypatch, "--chunk 4 --bulk", after=2)
    assert run(client_app, "kotoba", ["--url", target.http_url, "restore", "--give-up"]) == 0
    source.cypher("CREATE (:Late)")
    assert copy()[0] == 0
    assert graph(target) == graph(source)


@pytest.mark.parametrize(
    ("error", "code"), [(KeyboardInterrupt(), 130), (OSError(errno.ENOSPC, "No space left"), 1)]
)
def test_an_interrupted_read_frees_its_disk_space_and_starts_over(
    source, target, copy, monkeypatch, error, code
):
    source.cypher(RING)

    def interrupted(*_):
        raise error

    with monkeypatch.context() as patch:
        patch.setattr(snapshot._Rows, "relationship", interrupted)
        assert copy()[0] == code
    assert not list(Path().glob("*/*.ndjson"))
    assert graph(target) == []
    source.cypher("CREATE (:Late)")
    assert copy()[0] == 0
    assert graph(target) == graph(source)


def test_a_finished_import_is_only_checked_until_the_target_is_emptied(source, target, copy):
    source.cypher(RING)
    assert [copy()[0], copy()[0]] == [0, 0]
    assert graph(target) == graph(source)
    source.cypher("CREATE (:Late)")
    code, said = copy()
    assert (code, "the counts differ" in said) == (3, True)
    target.cypher("MATCH (n) DETACH DELETE n")
    assert copy()[0] == 0
    assert graph(target) == graph(source)


def test_a_target_with_other_data_needs_consent(source, target, copy):
    source.cypher(RING)
    target.cypher("CREATE (:Person {id: 0}), (:Other)")
    code, said = copy()
    assert (code, "--allow-duplicates" in said, len(graph(target))) == (2, True, 2)
    code, said = copy("--allow-duplicates")
    assert (code, len(graph(target))) == (0, 22)
    assert "imported (:Person) 20 20 [:NEXT] 20 20" in said


def test_a_database_is_not_imported_into_itself_but_into_its_neighbour(source, copy):
    source.cypher(RING)
    source.cypher("CREATE DATABASE second")
    code, said = copy("--allow-duplicates", into=source.http_url)
    assert (code, "is the database to import into" in said) == (2, True)
    assert copy("-d second", into=source.http_url)[0] == 0
    code, said = copy("--from-database second -d second --state other", into=source.http_url)
    assert (code, "is the database to import into" in said) == (2, True)
    assert len(graph(source)) == 20


def test_the_state_of_another_source_is_refused(source, copy):
    source.cypher(RING)
    source.cypher("CREATE DATABASE second")
    assert copy("--state state")[0] == 0
    code, said = copy("--state state --from-database second")
    assert (code, "use another --state" in said) == (2, True)


def test_another_source_at_the_same_address_is_refused(source, target, copy, monkeypatch):
    source.cypher("CREATE DATABASE shop")
    source.cypher(f"USE shop {RING}")
    interrupt(copy, monkeypatch, "--from-database shop --chunk 4", after=2)
    source.cypher("CREATE OR REPLACE DATABASE shop")
    code, said = copy("--from-database shop --chunk 4")
    assert (code, "from another database at" in said) == (2, True), said


def test_an_unfinished_import_survives_a_run_with_another_target(source, target, copy, monkeypatch):
    source.cypher(RING)
    interrupt(copy, monkeypatch, "--chunk 4", after=2)
    source.cypher("CREATE DATABASE second")
    (state,) = Path().glob("*.kotoba-state")
    code, said = copy(f"--state {state} -d second", into=source.http_url)
    assert (code, "unfinished import into another" in said) == (2, True), said
    use_database(None)
    assert copy("--chunk 4")[0] == 0
    assert graph(target) == graph(source)


def test_a_lost_snapshot_does_not_lead_to_a_second_copy(source, target, copy):
    source.cypher(RING)
    target.cypher("CREATE (:Other)")
    assert copy("--allow-duplicates")[0] == 0
    shutil.rmtree(*Path().glob("*.snapshot"))
    code, said = copy("--allow-duplicates")
    assert (code, len(graph(target))) == (2, 21), said
    target.cypher("MATCH (n) DETACH DELETE n")
    assert copy()[0] == 0


def test_a_name_that_the_target_uses_for_another_definition_is_listed(source, target, copy):
    source.cypher("CREATE CONSTRAINT key FOR (n:Person) REQUIRE n.id IS UNIQUE")
    source.cypher("CREATE INDEX name FOR (n:Person) ON (n.name)")
    target.cypher("CREATE CONSTRAINT key FOR (n:Person) REQUIRE n.id IS NOT NULL")
    target.cypher("CREATE INDEX name FOR (n:City) ON (n.name)")
    code, said = copy()
    assert (code, "0 indexes, 0 constraints" in said) == (3, True), said
    assert "the constraint key: the target has a different one of that name" in said


def test_a_driver_with_other_internals_is_refused_before_any_write(
    source, target, copy, monkeypatch
):
    source.cypher(RING)
    monkeypatch.setattr(Session, "begin_transaction", lambda *_, **__: nullcontext(object()))
    code, said = copy()
    assert (code, "pip install" in said, graph(target)) == (2, True, []), said


def test_failed_rows_and_constraints_are_listed(source, target, copy):
    source.cypher(RING)
    source.cypher("CREATE CONSTRAINT named FOR (n:Town) REQUIRE n.name IS NOT NULL")
    target.cypher("CREATE CONSTRAINT person FOR (n:Person) REQUIRE n.id IS UNIQUE")
    target.cypher("CREATE (:Person {id: 1}), (:Town)")
    for _ in range(2):
        code, said = copy("--allow-duplicates")
        assert code == 3
        assert "(:Person) 20 19 differs [:NEXT] 20 18 differs" in said
        assert "not carried over: the constraint named:" in said
    (errors,) = Path().glob("*.errors.ndjson")
    assert len(errors.read_text().splitlines()) == 3


def test_values_that_cannot_be_stored_are_listed(source, target, copy, monkeypatch):
    source.cypher("CREATE (:A), (:A)")
    sent = {"kept": 1, "score": [[1]], "none": None}
    node = snapshot._Rows.node
    monkeypatch.setattr(snapshot._Rows, "node", lambda rows, n, *_: node(rows, n, ["A"], sent))
    code, said = copy()
    assert (code, "2 values of the property score, first on the node" in said) == (3, True)
    assert target.cypher("MATCH (n) RETURN properties(n) AS p") == [{"p": {"kept": 1}}] * 2


@pytest.mark.full
@pytest.mark.parametrize("options", ["", "--bulk"])
def test_only_the_values_that_make_an_entity_too_large_are_left_out(
    source, target, copy, monkeypatch, options
):
    source.cypher("CREATE (a:A)-[:R]->(a)")
    sent = {"huge": "x" * 9_000_000, "floats": [1.0] * 120_000, "fits": "é" * 520_000}
    line = snapshot._Rows._line
    monkeypatch.setattr(
        snapshot._Rows,
        "_line",
        lambda rows, row, owner: line(rows, row | {"properties": dict(sent)}, owner),
    )
    code, said = copy(options)
    assert (code, "leaving out 2 values of the property huge" in said) == (3, True), said
    kept = target.cypher("MATCH (n)-[r]->() RETURN keys(n) + keys(r) AS names")
    assert kept == [{"names": ["fits", "fits"]}]


@pytest.mark.full
def test_a_transient_error_and_a_connection_lost_during_the_load_are_retried(
    source, copy, monkeypatch
):
    source.cypher(RING)
    failures, connect, finish = [], Session._connect, snapshot.Snapshot.finish
    listing = Connection.listing

    def failing(session, *arguments, **options):
        if failures:
            raise failures.pop()
        connect(session, *arguments, **options)

    def after(error, function):
        return lambda *arguments, **options: (
            failures.append(error) or function(*arguments, **options)
        )

    monkeypatch.setattr(Session, "_connect", failing)
    monkeypatch.setattr(Connection, "listing", after(TransientError(), listing))
    monkeypatch.setattr(snapshot.Snapshot, "finish", after(ServiceUnavailable("No data"), finish))
    code, said = copy()
    assert (code, failures, "not carried over" in said) == (0, [], False), said


@pytest.mark.full
def test_the_schema_of_memgraph_is_copied(target, copy, monkeypatch):
    indexes = [
        ("label", "P", None),
        ("label+property", "P", ["id"]),
        ("label+property", "P", ["a", "b"]),
        ("edge-type+property", "R", "since"),
        ("point", "P", "home"),
    ]
    constraints = [
        ("unique", "P", ["id"], ""),
        ("exists", "P", "a", ""),
        ("data_type", "P", "b", "LOCAL DATE TIME"),
    ]
    listings = {
        "SHOW INDEX INFO": (("index type", "label", "property"), indexes),
        "SHOW CONSTRAINT INFO": (
            ("constraint type", "label", "properties", "data_type"),
            constraints,
        ),
    }

    def listing(_, *statements, database=None):
        if statements[0] not in listings:
            return None
        columns, rows = listings[statements[0]]
        return [dict(zip(columns, row, strict=True)) for row in rows]

    monkeypatch.setattr(Connection, "listing", listing)
    code, said = copy()
    assert (code, "3 constraints" in said) == (0, True), said
    shown = target.cypher("SHOW INDEXES YIELD type, entityType, properties")
    assert {(row["type"], row["entityType"], *row["properties"]) for row in shown} == {
        ("RANGE", "NODE", "id"),
        ("RANGE", "NODE", "a", "b"),
        ("RANGE", "RELATIONSHIP", "since"),
        ("POINT", "NODE", "home"),
    }


def test_a_source_without_element_ids_or_show_commands_is_copied(source, target, copy, monkeypatch):
    source.cypher(RING)
    monkeypatch.setattr(Connection, "listing", lambda *_, **__: None)
    code, said = copy()
    assert (code, "indexes, if any: the source does not list them" in said) == (0, True)
    assert graph(target) == graph(source)


def test_a_target_that_is_too_large_for_one_count_is_counted_by_pages(source, copy, monkeypatch):
    source.cypher(RING)
    source.cypher("CREATE ()")
    monkeypatch.setattr(counts, "_count", counts._count_by_pages)
    monkeypatch.setattr(counts, "_PAGE_ROWS", 7)
    code, said = copy()
    assert (code, "() 1 1 (:Person) 20 20 [:NEXT] 20 20" in said) == (0, True)


def test_the_password_is_taken_from_each_place_and_is_kept_nowhere(source, copy, monkeypatch):
    secret = "s3cr/t#p@ss"
    source.cypher(RING)
    source.cypher(f"CREATE USER neo4j SET PASSWORD '{secret}' CHANGE NOT REQUIRED")
    wrong = copy(url=source.bolt_url.replace("//", f"//neo4j:{secret}x@"))
    assert (wrong[0], "refused the login" in wrong[1]) == (2, True)
    runs = [copy("--json", url=source.bolt_url.replace("//", f"//neo4j:{secret}@"))]
    assert '"users: neo4j"' in runs[0][1]
    with monkeypatch.context() as patch:
        patch.setenv("KOTOBA_FROM_PASSWORD", secret)
        runs.append(copy("--from-user neo4j"))
    with monkeypatch.context() as patch:
        patch.setattr("getpass.getpass", lambda _: secret)
        runs.append(copy())
    assert not any(b"s3cr" in path.read_bytes() for path in Path().rglob("*") if path.is_file())
    Path("password").write_text(f"{secret}\n")
    runs.append(copy("--from-password-file password"))
    assert [code for code, _ in runs] == [0] * 4
    assert not any("s3cr" in said for _, said in [wrong, *runs])


def test_a_source_that_is_down_or_lacks_the_database_is_one_line(source, copy):
    code, said = copy("--from-database absent")
    assert (code, said.startswith("kotoba: cannot read"), "absent" in said) == (1, True, True)
    code, said = copy(url=f"neo4j://127.0.0.1:{free_ports(1)[0]}")
    assert (code, said.startswith("kotoba: cannot read"), "refused" in said) == (1, True, True)


def test_a_source_with_tls_is_verified_unless_the_scheme_says_otherwise(copy, tmp_path, request):
    request.addfinalizer(tls_trust._context.cache_clear)
    certs, (port,) = tmp_path / "certs", free_ports(1)
    assert (
        run(server_app, "kotoba-cluster", ["certs", f"--out={certs}", "--node=node1=127.0.0.1"])
        == 0
    )
    options = {"partition_count": 1}
    with LocalCluster(
        1, folder=tmp_path / "tls", certs=certs, bolt_port=port, options=options
    ) as c:
        c.wait_ready(COMMAND_S)
        code, said = copy(url=f"neo4j+s://127.0.0.1:{port}")
        assert (code, "certificate verify failed" in said) == (1, True), said
        assert copy(url=f"bolt+ssc://127.0.0.1:{port}")[0] == 0
        assert copy(f"--tls-ca {certs}/ca.crt", url=f"neo4j+s://127.0.0.1:{port}")[0] == 0


@pytest.mark.parametrize("page", ["docs/start/neo4j.md", "docs/use/import-export.md"])
def test_the_documented_command_copies_a_database(source, target, tmp_path, page):
    source.cypher(RING)
    (command,) = (text for text in typed_in(ROOT / page) if "--from " in text)
    ports = {8080: int(target.http_url.rpartition(":")[2])}
    with Shell(tmp_path, ports) as shell:
        shell.do(command.replace("old-server:7687", source.bolt_url.removeprefix("bolt://")))
    assert graph(target) == graph(source)
