"""Runs Spring Data Neo4j and Neo4j's Java and Go drivers against three servers with TLS.

With the argument ``check``, a program asserts its own results. With ``write``, two writers each
save orders with their invoices until standard input closes, and print ``acknowledged
PROGRAM/WRITER/NUMBER`` for each. An error that a failover does not explain ends the program.
With ``lock``, the Spring application checks concurrent ``@Transactional`` methods that rely on
write locks. With ``read-committed`` it also checks methods that do not lock first. That runs
against a real Neo4j too, which confirms the expected results.
"""

import os
import re
import shutil
import subprocess
import textwrap
from collections import Counter
from contextlib import ExitStack, contextmanager
from pathlib import Path

import pytest
from neo4j import GraphDatabase

from kotoba_server.cli.commands.certs import NodeSpec, make_certificates
from kotoba_server.daemon.dev_cluster import HOST, LocalCluster, free_run
from tests.documents import ROOT, blocks_of
from tests.neo4j_server import real_neo4j
from tests.prerequisites import require
from tests.routing import wait_routed
from tests.waiting import eventually

pytestmark = [pytest.mark.full, pytest.mark.process, pytest.mark.timeout(900)]

HERE = Path(__file__).parent
KEY = "k" * 64
PASSWORD = "correct horse"
WITHIN_S = 180.0
WRITES = 5
"""Writes that each writer must finish in each phase of a failover."""
JVM_OPTIONS = ("-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC")
JAVA_PROGRAMS = {
    "java5": ("boot3", "driver.Main"),
    "java6": ("boot4", "driver.Main"),
    "java6types": ("boot4", "driver.NewTypes"),
    "spring3": ("boot3", "shop.Main"),
    "spring4": ("boot4", "shop.Main"),
}
"""The Maven module and the main class of each."""
SPRING_PROGRAMS = ("spring3", "spring4")
GO_PROGRAMS = {"golang5": ("v5", "driver5.mod"), "golang6": ("v6", "go.mod")}
"""The driver's major version and the module file of each."""


def run(command, **options):
    done = subprocess.run(command, capture_output=True, text=True, check=False, **options)
    assert done.returncode == 0, done.stdout + done.stderr
    print(done.stdout, end="")


@pytest.fixture(scope="module")
def java(tmp_path_factory):
    """The command of each Java program."""
    require("maven", "mvn", "java")
    folder = shutil.copytree(HERE / "java", tmp_path_factory.mktemp("java"), dirs_exist_ok=True)
    maven = ["mvn", "--quiet", "--batch-mode", "compiler:compile", "dependency:build-classpath"]
    run(maven, cwd=folder, env=os.environ | {"JDK_JAVA_OPTIONS": " ".join(JVM_OPTIONS)})
    commands = {}
    for name, (module, main) in JAVA_PROGRAMS.items():
        target = folder / module / "target"
        class_path = f"{target / 'classes'}{os.pathsep}{(target / 'classpath').read_text()}"
        commands[name] = [shutil.which("java"), *JVM_OPTIONS, "-cp", class_path, main]
    return commands


@pytest.fixture(scope="module")
def go(tmp_path_factory):
    """The command of each Go program. They differ only in the import path of the driver."""
    require("go")
    commands = {}
    for name, (version, module_file) in GO_PROGRAMS.items():
        folder = shutil.copytree(HERE / "go", tmp_path_factory.mktemp(name), dirs_exist_ok=True)
        for source in folder.glob("*.go"):
            source.write_text(source.read_text().replace("-driver/v6/", f"-driver/{version}/"))
        run(["go", "build", "-buildvcs=false", "-modfile", module_file, "-o", name], cwd=folder)
        commands[name] = [folder / name]
    return commands


@contextmanager
def three_servers(folder, **settings):
    key, certs = folder / "admin.key", folder / "certs"
    key.write_text(KEY)
    make_certificates(certs, [NodeSpec(f"node{number}", (HOST,)) for number in (1, 2, 3)])
    options = {"partition_count": 6, "admin_key_file": key, **settings}
    with LocalCluster(folder=folder, certs=certs, options=options, bolt_port=free_run(3)) as three:
        wait_routed(three, WITHIN_S, KEY)
        yield three


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with three_servers(tmp_path_factory.mktemp("cluster")) as three:
        yield three


def administer(cluster, *statements):
    """Return the rows of the last statement."""
    url = f"bolt://{cluster.nodes['node3'].bolt_address}"
    with GraphDatabase.driver(url, auth=("admin", KEY), ssl_context=cluster.tls) as driver:
        return [driver.execute_query(statement).records for statement in statements][-1]


def new_login(cluster, user, database):
    """Create a user who may use only its home database, and return a program's environment."""
    administer(
        cluster,
        f"CREATE DATABASE {database} IF NOT EXISTS OPTIONS {{partitions: 2}}",
        f"CREATE USER {user} SET PASSWORD '{PASSWORD}' CHANGE NOT REQUIRED",
        f"ALTER USER {user} SET HOME DATABASE {database}",
        f"CREATE ROLE {user}",
        f"GRANT ALL ON DATABASE {database} TO {user}",
        f"GRANT ALL ON GRAPH {database} TO {user}",
        f"GRANT ROLE {user} TO {user}",
    )
    cluster.wait_settled(WITHIN_S)
    return {
        "ADDRESS": cluster.nodes["node1"].bolt_address,
        "CA_FILE": str(cluster.folder / "certs/ca.crt"),
        "USERNAME": user,
        "PASSWORD": PASSWORD,
    }


@pytest.mark.parametrize("name", JAVA_PROGRAMS)
def test_a_java_program_works(java, cluster, name):
    run([*java[name], "check"], env=new_login(cluster, name, name), timeout=WITHIN_S)


@pytest.mark.parametrize("name", GO_PROGRAMS)
def test_a_go_program_works(go, cluster, name):
    run([*go[name], "check"], env=new_login(cluster, name, name), timeout=WITHIN_S)


@pytest.mark.parametrize("name", SPRING_PROGRAMS)
def test_concurrent_transactional_methods_need_no_retry(java, cluster, name):
    login = new_login(cluster, f"{name}locks", f"{name}locks")
    run([*java[name], "lock"], env=login, timeout=WITHIN_S)


def test_methods_that_do_not_lock_first_need_no_retry_under_read_committed(java, tmp_path):
    with three_servers(tmp_path, isolation="read-committed") as three:
        for name in SPRING_PROGRAMS:
            run([*java[name], "read-committed"], env=new_login(three, name, name), timeout=WITHIN_S)


def test_concurrent_transactional_methods_need_no_retry_on_neo4j(java, tmp_path):
    with real_neo4j(tmp_path) as server:
        login = {"ADDRESS": server.address, "USERNAME": "neo4j", "PASSWORD": PASSWORD}
        login["SALES_MAY_DEADLOCK"] = "yes"
        for name in SPRING_PROGRAMS:
            run([*java[name], "read-committed"], env=login, timeout=WITHIN_S)


class Writers(ExitStack):
    """Programs that are running with ``write``."""

    def __init__(self, folder):
        super().__init__()
        self._folder = folder
        self._processes = {}

    def start(self, name, command, login):
        log = self._folder / f"{name}.log"
        with log.open("wb") as output:
            streams = {"stdin": subprocess.PIPE, "stdout": output, "stderr": output}
            process = subprocess.Popen(
                [*command, "write"], env=login | {"PROGRAM": name}, **streams
            )
        self._processes[log] = self.enter_context(process)
        self.callback(process.kill)

    def acknowledged(self):
        output = "\n".join(log.read_text().rpartition("\n")[0] for log in self._processes)
        return set(re.findall(r"(?m)^acknowledged (\S+)$", output))

    def wait_for_writes(self):
        earlier = self.acknowledged()

        def have_written():
            for log, process in self._processes.items():
                assert process.poll() is None, log.read_text()
            counts = Counter(order.rpartition("/")[0] for order in self.acknowledged() - earlier)
            return len(counts) == 2 * len(self._processes) and min(counts.values()) >= WRITES

        eventually(have_written, WITHIN_S, f"writes of every writer in {self._folder}")


def test_no_acknowledged_write_is_lost_when_servers_are_killed(java, go, cluster, tmp_path):
    """The first server to die is the one in the URL. The second makes it part of every quorum."""
    login = new_login(cluster, "clerk", "neo4j")
    administer(
        cluster, *(f"CREATE INDEX FOR (n:{label}) ON n.id" for label in ("Order", "Invoice"))
    )
    with Writers(tmp_path) as writers:
        for name, command in (java | go).items():
            writers.start(name, command, login)
        writers.wait_for_writes()
        for server in ("node1", "node2"):
            try:
                cluster.kill(server)
                writers.wait_for_writes()
            finally:
                cluster.start(server)
                cluster.wait_settled(WITHIN_S)
    rows = administer(cluster, "MATCH (o:Order) RETURN o.id, [(o)-[:BILLED]->(i) | i.id]")
    invoices = dict(map(tuple, rows))
    assert writers.acknowledged() <= invoices.keys()
    assert len(invoices) == len(rows)
    assert invoices == {order: [order] for order in invoices}


def test_the_spring_application_has_the_method_of_the_manual():
    """Its whole class is transactional, so the method needs no annotation there."""
    (example,) = blocks_of(ROOT / "docs/use/transactions.md", "java")
    method = textwrap.indent(example.removeprefix("@Transactional\n"), "    ")
    assert method in (HERE / "java/src/shop/Ledger.java").read_text()


def test_the_manual_names_the_tested_versions():
    files = (*HERE.glob("java/**/pom.xml"), *HERE.glob("go/*.mod"))
    pins = "".join(path.read_text() for path in files)
    versions = re.findall(r"(?:<boot.version>|<driver.version>|/v\d v)(\d+\.\d+)", pins)
    page = (ROOT / "docs/use/drivers.md").read_text()
    rows = re.findall(r"(?m)^\| (?:Java|Go|Spring)[^|]*\|([^|]*)", page)
    assert sorted(re.findall(r"\d+\.\d+", "".join(rows))) == sorted(versions)
