"""Tests the Helm chart in real pods, under writing drivers. ``make test-kubernetes`` runs this.

All tests share one release, which begins with the previous release's chart and image.
"""

import socket
from unittest.mock import patch

import neo4j
import pytest
from cryptography import x509

from kotoba_server.cli.commands.certs import Authority
from tests.documents import ROOT, blocks_of, typed_in
from tests.kubernetes.named_cluster import required_variable, temporary_namespace
from tests.kubernetes.pod_release import PodRelease, poll

pytestmark = pytest.mark.timeout(1800)

MANUAL = ROOT / "docs/operate/kubernetes.md"
CLIENTS = ROOT / "docs/operate/kubernetes-clients.md"
DATA = ROOT / "docs/operate/kubernetes-data.md"
SMALL = "--set partitionCount=6,resources.requests.cpu=100m,resources.limits.memory=1Gi"
PLUGIN = """
import os
from kotoba_plugin import function

@function
def environment() -> str:
    return repr(os.environ)
"""


def image_of(variable):
    repository, _, tag = required_variable(variable).rpartition(":")
    return f"--set-string image.repository={repository},image.tag={tag}"


@pytest.fixture(scope="module")
def upgraded(tmp_path_factory):
    """Upgrade first the chart, with the earlier routing, and then the image and the routing.

    Drivers begin routed to pods, so each step is paced as the manual says.
    """
    previous, current = image_of("KOTOBA_TEST_PREVIOUS_IMAGE"), image_of("KOTOBA_TEST_IMAGE")
    with temporary_namespace(tmp_path_factory.mktemp("pods")) as shell:
        release = PodRelease(shell)
        (change,) = typed_in(MANUAL, under="Change values and upgrade")
        paced, set_routing = typed_in(CLIENTS, under="Pace a restart")
        shell.functions = f"{change}\n{paced}"
        shell.do(f"helm install graph {shell.previous_chart()} {previous} {SMALL} --wait")
        for command in typed_in(MANUAL, under="Install")[1:]:
            shell.do(command)
        release.start_writers(required_variable("KOTOBA_TEST_IMAGE"))
        for command in (
            "paced helm upgrade graph ./helm --reuse-values --wait --timeout 1h",
            f"paced change {current}",
            # No wait may run out, however slow the machine is.
            f"{set_routing} --set stopWaitSeconds=3600",
        ):
            shell.do(command)
            release.check_writes()
        yield release


@pytest.fixture
def release(upgraded):
    yield upgraded
    print(upgraded.do("kubectl get pods,events"), upgraded.logs())  # shown after a failure


def query_through_a_tunnel(release, host, authority):
    look_up = socket.getaddrinfo

    def resolve(name, *rest, **options):
        """The driver's own option for a resolver would also change the name that TLS verifies."""
        assert name in (host, "127.0.0.1")
        return look_up("127.0.0.1", *rest, **options)

    with (
        patch("socket.getaddrinfo", resolve),
        release.port_forward(7687) as port,
        neo4j.GraphDatabase.driver(
            f"neo4j://{host}:{port}",
            auth=("neo4j", (release.folder / "password").read_text()),
            encrypted=True,
            trusted_certificates=neo4j.TrustCustomCAs(str(release.folder / authority)),
        ) as driver,
    ):
        return driver.execute_query("RETURN 1").records[0][0]


def test_no_write_fails_during_the_upgrade(release):
    assert [write for write in release.writes() if "error" in write] == []


def test_a_rolling_restart_routes_no_driver_to_the_address_of_a_pod(release):
    service = release.get("service/graph")["spec"]["clusterIP"]

    def latest_addresses():
        return set({write["client"]: write.get("address") for write in release.writes()}.values())

    poll(lambda: latest_addresses() == {service}, "the expiry of earlier routing tables")
    start = len(release.writes())
    with release.without_failed_writes():
        release.do("kubectl rollout restart statefulset/graph")
        release.do("kubectl rollout status statefulset/graph")
    assert {write["address"] for write in release.writes()[start:]} == {service}


def test_a_routing_driver_works_through_a_port_forward(release):
    assert query_through_a_tunnel(release, "localhost", "ca.crt") == 1


def test_a_stopping_pod_serves_until_another_has_returned(release):
    def uid():
        return release.do("kubectl get pod graph-2 --ignore-not-found -o jsonpath={.metadata.uid}")

    stopping = uid()
    with release.without_failed_writes():
        with release.quota("pods=0"):  # keeps graph-1 away
            release.do("kubectl delete pod graph-1 && kubectl delete pod graph-2 --wait=false")
            poll(lambda: "waiting to stop" in release.do("kubectl logs graph-2"), "the wait")
            release.check_writes()
            assert uid() == stopping
        poll(lambda: uid() not in ("", stopping), "the pod's successor")
        release.do("kubectl rollout status statefulset/graph")


def test_a_quota_blocks_neither_an_upgrade_nor_the_job_of_a_rollback(release):
    with release.without_failed_writes(), release.quota("limits.cpu=100"):
        release.do("change")
        release.do("change --set scaleDown.resources.limits.cpu=1")
        release.do("change && helm rollback graph --wait")


def test_clients_of_a_public_certificate_connect_beside_the_others(release):
    authority = Authority.new("public")
    (release.folder / "public").mkdir()
    authority.write(release.folder / "public")
    authority.issue(release.folder, "public", [x509.DNSName("graph.example.com")])
    with release.without_failed_writes():
        release.follow(CLIENTS, "Use a public certificate")
    assert query_through_a_tunnel(release, "graph.example.com", "public/ca.crt") == 1


def test_a_plugin_gets_no_password_and_its_call_is_in_the_log_of_the_pod(release):
    _, values = blocks_of(ROOT / "docs/use/plugins.md", "text")
    (release.folder / "plugins.yaml").write_text(values)
    (release.folder / "probe.py").write_text(PLUGIN)
    release.do("kubectl create configmap plugins --from-file probe.py")
    (log_queries,) = typed_in(MANUAL, under="Log queries")
    with release.without_failed_writes():
        release.do(f"{log_queries} --values plugins.yaml")
    (environment,) = release.column("RETURN probe.environment() AS value")
    assert "PATH" in environment
    assert (release.folder / "password").read_text() not in environment
    poll(lambda: "RETURN probe.environment()" in release.logs(), "the logged statement")
    release.do("change --set env.KOTOBA_PLUGINS_DIR=")  # another test replaces the volumes


def test_imported_files_are_backed_up_and_restored(release):
    folder = release.folder / "import"
    folder.mkdir()
    (folder / "people.csv").write_text("id,name\np1,Alice\np2,Bob\n")
    (folder / "knows.csv").write_text("source,target,since\np1,p2,2020\n")
    release.follow(DATA, "Import files")

    (release.folder / "backups.yaml").write_text(*blocks_of(DATA, "text"))
    release.create(
        "PersistentVolumeClaim",
        "backups",
        accessModes=["ReadWriteOnce"],  # the pods of one host can share it
        resources={"requests": {"storage": "1Gi"}},
    )
    install, restore = typed_in(DATA, under="Restore a cluster")
    with release.without_failed_writes():
        release.follow(DATA, "Back up to a shared volume")
        release.follow(DATA, "Restore one database")
        release.do(f"{install} {image_of('KOTOBA_TEST_IMAGE')} {SMALL}")
        release.do(restore)
    friends = "MATCH (a)-[k:KNOWS]->(b) RETURN [a.name, k.since, b.name] AS value"
    assert release.column(friends, database="earlier") == [["Alice", 2020, "Bob"]]
    assert release.column(friends, pod="restored-0") == [["Alice", 2020, "Bob"]]
    release.do("helm uninstall restored")


def test_a_full_stop_waits_for_nobody(release):
    release.do("kubectl scale statefulset/graph --replicas 0")
    servers = "pods --selector app.kubernetes.io/instance=graph"
    poll(lambda: not release.get(servers)["items"], "the end of all servers")
    release.do("kubectl scale statefulset/graph --replicas 3")
    release.do("kubectl rollout status statefulset/graph")
    release.check_writes()
