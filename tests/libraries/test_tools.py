"""Runs Neo4j Browser and cypher-shell, as docs/use/drivers.md says to connect them.

Each runs against one plain server and against three servers with TLS, as a user with a password.
Browser would contact its maker and its default Bolt address. Chromium therefore resolves only the
addresses of the servers of this test, and the page's policy allows no others.
"""

import base64
import hashlib
import os
import re
import ssl
import subprocess
import threading
import zipfile
from contextlib import contextmanager
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat
from neo4j import GraphDatabase

from kotoba_server.cli.commands.certs import NodeSpec, make_certificates
from kotoba_server.daemon.dev_cluster import HOST, LocalCluster, free_run
from tests.dashboard.visit import BROWSER, OPTIONS, PATIENCE_MS, expect
from tests.documents import ROOT
from tests.prerequisites import require

pytestmark = [pytest.mark.slow, pytest.mark.full, pytest.mark.process, pytest.mark.timeout(900)]

POM = Path(__file__).parent / "tools/pom.xml"
CLASS_PATH_GOAL = "org.apache.maven.plugins:maven-dependency-plugin:3.8.1:build-classpath"
JVM_OPTIONS = ("-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC")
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


def run(*command, **options):
    done = subprocess.run(
        command, capture_output=True, text=True, check=False, timeout=600, **options
    )
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


@pytest.fixture(scope="module")
def jars(tmp_path_factory):
    require("maven", "mvn", "java")
    listing = tmp_path_factory.mktemp("maven") / "classpath"
    maven = ("mvn", "--quiet", "--batch-mode", f"-Dmdep.outputFile={listing}", CLASS_PATH_GOAL)
    run(*maven, cwd=POM.parent, env=os.environ | {"JDK_JAVA_OPTIONS": " ".join(JVM_OPTIONS)})
    return listing.read_text().split(os.pathsep)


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


def url_of(cluster):
    return f"neo4j{'+s' if cluster.tls else ''}://{cluster.nodes['node1'].bolt_address}"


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


class ConfinedFiles(SimpleHTTPRequestHandler):
    """Serves a page that may connect only to its own server and to ``server.bolt_addresses``."""

    def end_headers(self):
        schemes = ("ws", "wss", "http", "https")
        bolt = " ".join(f"{it}://{at}" for at in self.server.bolt_addresses for it in schemes)
        policy = f"default-src 'self' 'unsafe-inline' 'unsafe-eval' data: blob: {bolt}"
        self.send_header("Content-Security-Policy", policy)
        super().end_headers()

    def log_message(self, *_):
        pass


@contextmanager
def served(folder, cluster):
    """Yield the page's URL. Browser offers encrypted Bolt only on a page that came over HTTPS."""
    with ThreadingHTTPServer((HOST, 0), partial(ConfinedFiles, directory=folder)) as server:
        server.bolt_addresses = [node.bolt_address for node in cluster.nodes.values()]
        if cluster.tls:
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            context.load_cert_chain(
                *(cluster.folder / f"certs/node1.{it}" for it in ("crt", "key"))
            )
            server.socket = context.wrap_socket(server.socket, server_side=True)
        thread = threading.Thread(target=server.serve_forever)
        thread.start()
        try:
            yield f"http{'s' if cluster.tls else ''}://{HOST}:{server.server_port}"
        finally:
            server.shutdown()
            thread.join()


def public_key_hash(certificate):
    key = x509.load_pem_x509_certificate(certificate.read_bytes()).public_key()
    digest = hashlib.sha256(key.public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo))
    return base64.b64encode(digest.digest()).decode()


def chromium_options(cluster, page_url):
    own = [page_url.partition("://")[2], *(node.bolt_address for node in cluster.nodes.values())]
    rules = ", ".join([*(f"MAP {address} {address}" for address in own), "MAP * ~NOTFOUND"])
    trusted = ",".join(map(public_key_hash, cluster.folder.glob("certs/node*.crt")))
    return [
        *(*OPTIONS, "--no-proxy-server", f"--host-resolver-rules={rules}"),
        f"--ignore-certificate-errors-spki-list={trusted}",
    ]


@pytest.fixture
def page(jars, cluster, tmp_path):
    """A signed-in page. It must raise no error. Its last state is saved as ``last.png``."""
    require("chromium")
    from playwright import sync_api

    sync_api.expect.set_options(timeout=PATIENCE_MS)
    with zipfile.ZipFile(next(jar for jar in jars if "neo4j-browser" in jar)) as archive:
        archive.extractall(tmp_path / "site")
    errors = []
    with served(tmp_path / "site", cluster) as url, sync_api.sync_playwright() as playwright:
        options = chromium_options(cluster, url)
        with playwright.chromium.launch(executable_path=BROWSER, args=options) as chromium:
            page = chromium.new_page(viewport={"width": 1440, "height": 1200})
            page.set_default_timeout(PATIENCE_MS)
            page.on("pageerror", lambda error: errors.append(error.stack))
            page.goto(f"{url}/browser/?dbms={url_of(cluster).replace('+', '%2B')}")
            try:
                sign_in(page, cluster)
                yield page
            finally:
                page.screenshot(path=tmp_path / "last.png")
    assert errors == []


def sign_in(page, cluster):
    expect(page.get_by_test_id("boltaddress")).to_have_value(cluster.nodes["node1"].bolt_address)
    page.get_by_test_id("username").fill(USER)
    page.get_by_test_id("password").fill(PASSWORD)
    page.get_by_test_id("connect").click()
    expect(page.get_by_test_id("stream")).to_contain_text(f"You are connected as user {USER}")


def submit(page, command):
    """Run a command, and return its frame."""
    page.get_by_test_id("activeEditor").get_by_role("code").click()
    page.keyboard.insert_text(command)
    page.get_by_test_id("editor-Run").click()
    frame = page.get_by_test_id("frame").first
    expect(frame.get_by_test_id("frameCommand")).to_contain_text(command)
    return frame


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
