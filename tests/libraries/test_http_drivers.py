"""Runs Neo4j's HTTP drivers with a password, through nginx with TLS, in front of three servers.

nginx takes the servers in turn, so most requests of a transaction miss the one that began it.
"""

import os
import re
from collections import Counter
from pathlib import Path

import pytest

from tests.libraries.neo4j_tools import JVM_OPTIONS, download_jars, run
from tests.libraries.nginx import PASSWORD, nginx, upstream_cluster
from tests.libraries.test_libraries import interpreter_with

pytestmark = [pytest.mark.full, pytest.mark.process, pytest.mark.timeout(900)]

HERE = Path(__file__).parent


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with upstream_cluster(tmp_path_factory.mktemp("cluster")) as three:
        yield three


@pytest.fixture
def proxy(cluster, tmp_path):
    with nginx(cluster, tmp_path) as running:
        yield running


@pytest.fixture
def http(proxy):
    with proxy.client() as client:
        yield client


def most_servers_of_a_transaction(folder):
    routes = set(re.findall(r"/tx/(\d+)\S* (\S+)", (folder / "access.log").read_text()))
    return max(Counter(number for number, _ in routes).values())


def test_the_python_driver_works(proxy, http, tmp_path):
    for statement in (
        f"CREATE USER clerk SET PASSWORD '{PASSWORD}' CHANGE NOT REQUIRED",
        "GRANT ROLE reader TO clerk",
        "CREATE ROLE proxy",
        "GRANT IMPERSONATE (clerk) ON DBMS TO proxy",
        "GRANT ROLE proxy TO neo4j",
    ):
        http.post("/db/system/query/v2", json={"statement": statement}).raise_for_status()
    program = interpreter_with("http"), HERE / "programs/http_driver.py"
    run(*program, proxy.url, PASSWORD, env={"SSL_CERT_FILE": str(tmp_path / "certs/ca.crt")})
    assert most_servers_of_a_transaction(tmp_path) == 3


def test_the_jdbc_driver_works_as_it_does_over_bolt(cluster, proxy, tmp_path):
    jars, store = download_jars(tmp_path, HERE / "jdbc/pom.xml"), tmp_path / "trusted.p12"
    keytool = "keytool", "-importcert", "-noprompt", "-keystore", store, "-storepass", PASSWORD
    run(*keytool, "-file", tmp_path / "certs/ca.crt")
    trust = f"-Djavax.net.ssl.trustStore={store}", f"-Djavax.net.ssl.trustStorePassword={PASSWORD}"
    java = (
        "java",
        *JVM_OPTIONS,
        *trust,
        "-ea",
        "-Dfile.encoding=UTF-8",
        "-cp",
        os.pathsep.join(jars),
    )
    for url in f"jdbc:neo4j:{proxy.url}", f"jdbc:neo4j://{cluster.nodes['node1'].bolt_address}":
        run(*java, HERE / "jdbc/Parcels.java", f"{url}/neo4j?timeout=60000", PASSWORD)
    assert most_servers_of_a_transaction(tmp_path) == 3


def test_a_client_can_follow_the_urls_in_responses(proxy, http):
    begun = http.post(http.get("/", auth=None).json()["transaction"].format(databaseName="neo4j"))
    body = {"statements": [{"statement": "CREATE (:Postcard)"}]}
    commit = http.post(begun.headers["location"], json=body).json()["commit"]
    assert commit.startswith(f"{proxy.url}/db/neo4j/tx/")
    assert http.post(commit).json()["errors"] == []
