"""Runs Neo4j Browser and cypher-shell, as docs/use/drivers.md says to connect them.

Each runs against one plain server and against three servers with TLS, as a user with a password.
"""

import os
import re

import pytest
from neo4j import GraphDatabase

from kotoba_server.cli.commands.certs import NodeSpec, make_certificates
from kotoba_server.daemon.dev_cluster import HOST, LocalCluster, free_run
from tests.dashboard.visit import expect
from tests.documents import ROOT
from tests.libraries.neo4j_tools import (
    JVM_OPTIONS,
    POM,
    download_jars,
    neo4j_browser,
    run,
    submit,
    url_of,
)

pytestmark = [pytest.mark.slow, pytest.mark.full, pytest.mark.process, pytest.mark.timeout(900)]

KEY = "k" * 64
USER, PASSWORD = "ada", "correct horse"
WITHIN_S = 180.0
SETUP = (
    "CREATE CONSTRAINT ship_name FOR (s:Ship) REQUIRE s.name IS UNIQUE",
    "CREATE INDEX port_name FOR (p:Port) ON p.name",
    "CREATE (s:Ship {name: 'Argo'}) "
    "FOREACH (name IN ['Iolcus', 'Colchis'] | CREATE (s)-[:CALLS]->(:Port {name: name}))",
    "CREATE DATABASE library OPTIONS {partitions: 1}",
    "USE library CREATE (:Book {title: 'Argonautica'})",
    f"CREATE USER {USER} SET PASSWORD '{PASSWORD}' CHANGE NOT REQUIRED",
    f"GRANT ROLE editor TO {USER}",
)


@pytest.fixture(scope="module")
def jars(tmp_path_factory):
    return download_jars(tmp_path_factory.mktemp("maven"))


@pytest.fixture(scope="module", params=[1, 3], ids=["one-server", "three-with-tls"])
def cluster(request, tmp_path_factory):
    folder, count, certs = tmp_path_factory.mktemp("cluster"), request.param, None
    (key := folder / "admin.key").write_text(KEY)
    if count > 1:
        certs = folder / "certs"
        make_certificates(certs, [NodeSpec(f"node{number}", (HOST,)) for number in (1, 2, 3)])
    options = {"partition_count": count, "admin_key_file": key}
    with LocalCluster(
        count, folder=folder, certs=certs, options=options, bolt_port=free_run(count)
    ) as servers:
        servers.wait_settled(WITHIN_S)
        url = f"bolt://{servers.nodes['node1'].bolt_address}"
        tls = {"ssl_context": servers.tls} if certs else {}
        with GraphDatabase.driver(url, auth=("admin", KEY), **tls) as driver:
            for statement in SETUP:
                driver.execute_query(statement)
        servers.wait_settled(WITHIN_S)
        yield servers


def test_the_manual_names_the_tested_versions():
    page = (ROOT / "docs/use/drivers.md").read_text()
    browser, shell = re.findall(r"<version>(\d+\.\d+)\.\d+<", POM.read_text())
    assert f"Neo4j Browser {browser}" in page
    assert f"cypher-shell {shell}" in page


# cypher-shell.

SCRIPT = """
MATCH (:Ship)-[:CALLS]->(p) RETURN p ORDER BY p.name;
:param {name: 'Argo'}
PROFILE MATCH (s:Ship {name: $name}) RETURN s.name;
SHOW INDEXES YIELD name, state RETURN *;
:use library
:begin
CREATE (:Book {title: 'Draft'});
:rollback
MATCH (b:Book) RETURN collect(b.title) AS titles;
"""


def test_cypher_shell_runs_a_script(jars, cluster, tmp_path):
    options = [*JVM_OPTIONS, f"-Duser.home={tmp_path}", "-cp", os.pathsep.join(jars)]
    if cluster.tls:
        store, authority = tmp_path / "trust.jks", cluster.folder / "certs/ca.crt"
        keytool = ("keytool", "-importcert", "-noprompt", "-storetype", "JKS")
        run(*keytool, "-file", authority, "-keystore", store, "-storepass", PASSWORD)
        options.append(f"-Djavax.net.ssl.trustStore={store}")
    login = ("-a", url_of(cluster), "-u", USER, "-p", PASSWORD, "--format", "verbose")
    printed = run("java", *options, "org.neo4j.shell.Main", *login, input=SCRIPT)
    assert re.findall(r'\(:Port \{name: "(\w+)"\}\)', printed) == ["Colchis", "Iolcus"]
    assert re.search(r"\| \+ProduceResults .*\| +1 \|", printed)
    assert re.search(r'"port_name" +\| "ONLINE"', printed)
    assert '["Argonautica"]' in printed


# Neo4j Browser.


@pytest.fixture
def page(jars, cluster, tmp_path):
    with neo4j_browser(jars, cluster, tmp_path) as opened:
        sign_in(opened, cluster)
        yield opened


def sign_in(page, cluster):
    expect(page.get_by_test_id("boltaddress")).to_have_value(cluster.nodes["node1"].bolt_address)
    page.get_by_test_id("username").fill(USER)
    page.get_by_test_id("password").fill(PASSWORD)
    page.get_by_test_id("connect").click()
    expect(page.get_by_test_id("stream")).to_contain_text(f"You are connected as user {USER}")


def test_neo4j_browser_explores_a_graph(page):
    frame = submit(page, "MATCH (s:Ship) RETURN s")
    expect(frame.locator("g.node")).to_have_text(["Argo"])
    frame.locator("g.node").dblclick()
    expect(frame.locator("g.node")).to_have_count(3)
    expect(frame.locator("g.relationship")).to_have_count(2)

    for mode in ("EXPLAIN", "PROFILE"):
        frame = submit(page, f"{mode} MATCH (:Ship)-->(p) RETURN p.name")
        expect(frame.get_by_test_id("planSvg")).to_contain_text("ProduceResults")

    frame = submit(page, ":schema")
    expect(frame).to_contain_text(re.compile("port_name.*ONLINE", re.DOTALL))
    expect(frame).to_contain_text(re.compile("ship_name.*UNIQUENESS", re.DOTALL))

    expect(submit(page, "CALL db.schema.visualization").locator("g.node")).to_have_count(2)

    expect(submit(page, ":use library")).to_contain_text("library")
    frame = submit(page, "MATCH (b:Book) RETURN b.title")
    expect(frame).to_contain_text("Argonautica")
    page.get_by_test_id("navigationDBMS").click()
    expect(page.get_by_test_id("sidebarMetaItem")).to_have_text(["*(1)", "Book", "title"])
