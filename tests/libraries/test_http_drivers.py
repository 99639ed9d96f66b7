"""Runs Neo4j's HTTP drivers with a password, through nginx with TLS, in front of three servers.

nginx takes the servers in turn, so most requests of a transaction miss the one that began it.
"""

import os
import re
import ssl
import subprocess
from collections import Counter
from pathlib import Path

import httpx
import pytest

from kotoba_server.cli.commands.certs import NodeSpec, make_certificates
from kotoba_server.daemon.dev_cluster import HOST, LocalCluster, free_run
from tests.documents import ROOT
from tests.libraries.neo4j_tools import JVM_OPTIONS, download_jars, run
from tests.libraries.test_libraries import interpreter_with
from tests.prerequisites import require
from tests.waiting import eventually

pytestmark = [pytest.mark.full, pytest.mark.process, pytest.mark.timeout(900)]

HERE = Path(__file__).parent
PASSWORD = "correct horse"
NGINX = """
daemon off;
master_process off;
pid nginx.pid;
events {{}}
http {{
    {temporary_paths}
    log_format routes '$uri $upstream_addr';
    access_log access.log routes;
    upstream kotoba {{ {servers} }}
    server {{
        listen {address} ssl;
        ssl_certificate certs/proxy.crt;
        ssl_certificate_key certs/proxy.key;
        {locations}
    }}
}}
"""


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with LocalCluster(
        folder=tmp_path_factory.mktemp("cluster"),
        options={"partition_count": 2, "trusted_proxies": HOST},
        variables={"KOTOBA_AUTH": f"neo4j/{PASSWORD}"},
        bolt_port=free_run(3),
    ) as three:
        three.wait_ready(120)
        yield three


@pytest.fixture
def proxy(cluster, tmp_path):
    """The URL of an nginx that is configured as in the manual."""
    require("nginx")
    make_certificates(tmp_path / "certs", [NodeSpec("proxy", (HOST,))])
    address, manual = f"{HOST}:{free_run(1)}", (ROOT / "docs/operate/deployment.md").read_text()
    modules = "client_body", "proxy", "fastcgi", "uwsgi", "scgi"
    configuration = NGINX.format(
        temporary_paths=" ".join(f"{module}_temp_path {module};" for module in modules),
        servers=" ".join(f"server {node.address};" for node in cluster.nodes.values()),
        address=address,
        locations=re.search(r"(?s)```nginx\n(.*?)```", manual)[1],
    )
    (tmp_path / "nginx.conf").write_text(configuration)
    with subprocess.Popen(["nginx", "-p", tmp_path, "-c", "nginx.conf", "-e", "stderr"]) as nginx:
        try:
            eventually((tmp_path / "nginx.pid").exists, 60, "nginx listens")
            yield f"https://{address}"
        finally:
            nginx.kill()


@pytest.fixture
def http(proxy, tmp_path):
    tls = ssl.create_default_context(cafile=tmp_path / "certs/ca.crt")
    with httpx.Client(
        base_url=proxy, verify=tls, auth=("neo4j", PASSWORD), trust_env=False, timeout=60
    ) as client:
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
    run(*program, proxy, PASSWORD, env={"SSL_CERT_FILE": str(tmp_path / "certs/ca.crt")})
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
    for url in f"jdbc:neo4j:{proxy}", f"jdbc:neo4j://{cluster.nodes['node1'].bolt_address}":
        run(*java, HERE / "jdbc/Parcels.java", f"{url}/neo4j?timeout=60000", PASSWORD)
    assert most_servers_of_a_transaction(tmp_path) == 3


def test_a_client_can_follow_the_urls_in_responses(proxy, http):
    begun = http.post(http.get("/", auth=None).json()["transaction"].format(databaseName="neo4j"))
    body = {"statements": [{"statement": "CREATE (:Postcard)"}]}
    commit = http.post(begun.headers["location"], json=body).json()["commit"]
    assert commit.startswith(f"{proxy}/db/neo4j/tx/")
    assert http.post(commit).json()["errors"] == []
