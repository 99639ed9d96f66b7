"""Runs the commands of docs/operate/kubernetes.md under the load of a Neo4j driver.

Helm, kubectl, the API server and the controllers are real. The pods are processes (``kubelet.py``).
"""

import ipaddress
import itertools
import json
import re
import select
import socket
import socketserver
import ssl
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress

import httpx
import neo4j
import pytest
from cryptography import x509
from neo4j.exceptions import DriverError, Neo4jError

from benchmarks.harness.s3_server import s3_server
from kotoba_server.cli.commands.certs import Authority
from tests.documents import ROOT, typed_in
from tests.kubernetes.control_plane import WITHIN_S
from tests.kubernetes.kubelet import running_pods
from tests.process.namespaces import hosts
from tests.waiting import eventually

pytestmark = [pytest.mark.process, pytest.mark.slow, pytest.mark.timeout(1200)]

DOCUMENT = ROOT / "docs/operate/kubernetes.md"
CLIENTS = ROOT / "docs/operate/kubernetes-clients.md"
EXTERNAL = "graph.example.com"
SMALL = "--set partitionCount=6 --set env.KOTOBA_DISK_RESERVE_BYTES=0 --set stopWaitSeconds=20"
WRITES = 10
"""Acknowledgements to wait for after each step."""


@contextmanager
def forwarding(address, choose):
    """Pass each connection to ``address`` on to ``choose()``, and yield the port."""

    class Handler(socketserver.BaseRequestHandler):
        def handle(self):
            with suppress(OSError), socket.create_connection(choose()) as target:
                others = {self.request: target, target: self.request}
                while True:
                    for source in select.select(list(others), [], [])[0]:
                        if not (data := source.recv(1 << 16)):
                            return
                        others[source].sendall(data)

    class Server(socketserver.ThreadingTCPServer):
        allow_reuse_address = daemon_threads = True

    with Server(address, Handler) as server:
        threading.Thread(target=server.serve_forever).start()
        try:
            yield server.server_address[1]
        finally:
            server.shutdown()


class Release:
    """The release ``graph`` as its operator and its clients see it."""

    def __init__(self, kubelet):
        self.kubelet, self.namespace = kubelet, kubelet.namespace
        self.do = self.namespace.do
        self.service = f"graph.{self.namespace.name}.svc"
        self.gateway = kubelet.network.host(254)
        self.is_outside = False
        self.acknowledged, self.failures = [], []
        self.untyped = set(typed_in(DOCUMENT))
        self._turns, self._numbers = itertools.count(), itertools.count()

    def commands(self, section):
        commands = typed_in(DOCUMENT, under=section)
        assert commands
        self.untyped -= set(commands)
        return commands

    def follow(self, section):
        return [self.do(command) for command in self.commands(section)]

    def resolve(self, host):
        """Return the address of a name. No question goes to this machine's name server."""
        with suppress(ValueError):
            return str(ipaddress.ip_address(host))
        inside = {} if self.is_outside else {self.service: self.gateway, **self.kubelet.names}
        if found := {EXTERNAL: self.gateway, **inside}.get(host):
            return found
        raise socket.gaierror(socket.EAI_NONAME, host)

    def bolt_endpoint(self):
        service = self.namespace.find("services/graph")
        if not (pods := service and self.kubelet.endpoints(service)):
            raise ConnectionRefusedError
        (port,) = (port["targetPort"] for port in service["spec"]["ports"] if port["port"] == 7687)
        return pods[next(self._turns) % len(pods)].address, port

    def driver(self, host):
        folder = self.namespace.folder
        return neo4j.GraphDatabase.driver(
            f"neo4j://{host}",
            auth=("neo4j", (folder / "password").read_text()),
            encrypted=True,
            trusted_certificates=neo4j.TrustCustomCAs(str(folder / "ca.crt")),
        )

    @contextmanager
    def load(self):
        stop = threading.Event()

        def write():
            with self.driver(self.service) as driver:
                for number in self._numbers:
                    if stop.wait(0.1):  # paces the writes
                        return
                    try:
                        driver.execute_query("CREATE (:Write {n: $n})-[:OF]->(:Part)", n=number)
                        self.acknowledged.append(number)
                    except (DriverError, Neo4jError) as error:
                        self.failures.append(error)

        with ThreadPoolExecutor(1) as pool:
            writing = pool.submit(write)
            try:
                yield
            finally:
                stop.set()
                writing.result()
                print(f"{len(self.acknowledged)} writes acknowledged; failed: {self.failures}")

    def check(self, servers):
        """Wait for a settled cluster of that size that takes writes, and look for a lost one."""
        names = [f"graph-{ordinal}" for ordinal in range(servers)]

        def is_settled():
            members = self.get("graph-0", "/v1/members")["members"]
            return (
                sorted(member["node_id"] for member in members if member["replicas"]) == names
                and len(members) == servers
                and self.get("graph-0", "/v1/health")["is_healthy"]
                and not self.get("graph-0", "/v1/status")["partitions"]["moving"]
            )

        eventually(is_settled, WITHIN_S, f"{servers} settled servers")
        assert len({self.get(name, "/v1/status")["cluster_id"] for name in names}) == 1
        goal = len(self.acknowledged) + WRITES
        eventually(lambda: len(self.acknowledged) >= goal, WITHIN_S, "writes")
        self.check_data(self.service)

    def check_data(self, host):
        acknowledged = set(self.acknowledged)
        with self.driver(host) as driver:
            stored = driver.execute_query("MATCH (w:Write)-[:OF]->() RETURN collect(w.n)")
        assert acknowledged - set(stored.records[0][0]) == set()

    def address_of(self, pod):
        return self.resolve(f"{pod}.graph-servers.{self.namespace.name}.svc")

    def trust(self):
        return ssl.create_default_context(cafile=self.namespace.folder / "ca.crt")

    def request(self, pod, path, key, server_name):
        with httpx.Client(verify=self.trust(), trust_env=False, timeout=WITHIN_S) as http:
            return http.get(
                f"https://{self.address_of(pod)}:8080{path}",
                headers={"Authorization": f"Bearer {key}"},
                extensions={"sni_hostname": server_name},
            )

    def get(self, pod, path):
        key = self.namespace.secret("graph-auth")["admin-key"].decode()
        return self.request(pod, path, key, self.service).json()

    def certificate_of(self, pod):
        with (
            socket.create_connection((self.address_of(pod), 8080)) as plain,
            self.trust().wrap_socket(plain, server_hostname=self.service) as secured,
        ):
            return secured.getpeercert(binary_form=True)

    def wait_until_it_says(self, pod, pattern):
        """Wait until the pod gives this reason for not being ready."""

        def says_so():
            with suppress(OSError, httpx.TransportError):
                probe = self.get(pod, "/readyz")
                return not probe["joined"] and re.search(pattern, " ".join(probe["missing"]))
            return False

        eventually(says_so, WITHIN_S, f"{pod}: {pattern}")


@pytest.fixture
def release(namespace, monkeypatch):
    with hosts(8) as network, running_pods(namespace, network) as kubelet:
        made, look_up = Release(kubelet), socket.getaddrinfo
        monkeypatch.setattr(
            socket,
            "getaddrinfo",
            lambda host, *rest, **options: look_up(made.resolve(host), *rest, **options),
        )
        (function,) = made.commands("Change values and upgrade")
        namespace.functions += function
        with forwarding((made.gateway, 7687), made.bolt_endpoint):
            yield made


def install(release, options=""):
    helm, *others = release.commands("Install")
    release.do(f"{helm} {SMALL} {options}")
    for command in others:
        release.do(command)


def renew_the_certificate(release):
    pods = release.namespace.uids("pods")
    release.follow("Renew the certificate")
    renewed = ssl.PEM_cert_to_DER_cert(release.namespace.secret("graph-tls")["tls.crt"].decode())
    for pod in ("graph-0", "graph-1", "graph-2"):
        eventually(lambda pod=pod: release.certificate_of(pod) == renewed, WITHIN_S, "a reload")
        assert release.namespace.uids("pods")[pod] == pods[pod]


def back_up_after_a_rolling_update(release, stack):
    variables = stack.enter_context(s3_server())
    bucket = httpx.URL(variables["AWS_ENDPOINT"])
    port = stack.enter_context(forwarding((release.gateway, 0), lambda: (bucket.host, bucket.port)))
    variables["AWS_ENDPOINT"] = f"http://{release.gateway}:{port}"
    lines = "".join(f"{name}={value}\n" for name, value in variables.items())
    (release.namespace.folder / "bucket.env").write_text(lines)
    before, release.kubelet.most_terminating = release.kubelet.names, 0
    *_, verified = release.follow("Back up to a bucket")
    assert re.search(r"whole as of .*: [1-9][0-9,]* nodes", verified)
    assert (len(before), release.kubelet.most_terminating) == (3, 1)
    assert all(release.kubelet.names[name] != address for name, address in before.items())


def scrape(release):
    for kind in ("PodMonitor", "PrometheusRule"):  # without their schemas
        plural, group = f"{kind.lower()}s", "monitoring.coreos.com"
        schema = {"type": "object", "x-kubernetes-preserve-unknown-fields": True}
        version = {"served": True, "storage": True, "schema": {"openAPIV3Schema": schema}}
        release.namespace.plane.create(
            "/apis/apiextensions.k8s.io/v1/customresourcedefinitions",
            f"{plural}.{group}",
            spec={
                "group": group,
                "scope": "Namespaced",
                "names": {"kind": kind, "plural": plural},
                "versions": [{"name": "v1", **version}],
            },
        )
    release.do("kubectl wait crd --all --for condition=established")
    release.follow("Monitoring")
    monitor = json.loads(release.do("kubectl get podmonitor graph --output json"))
    (endpoint,) = monitor["spec"]["podMetricsEndpoints"]
    source = endpoint["authorization"]["credentials"]
    key = release.namespace.secret(source["name"])[source["key"]].decode()
    metrics = release.request("graph-1", "/metrics", key, endpoint["tlsConfig"]["serverName"])
    assert "kotoba_ready" in metrics.raise_for_status().text


def enlarge_the_volumes(release):
    for claim in release.namespace.uids("persistentvolumeclaims"):
        bound = '{"status": {"phase": "Bound"}}'
        release.do(f"kubectl patch pvc {claim} --subresource status --patch '{bound}'")
    pods = release.namespace.uids("pods")
    release.follow("Enlarge the volumes")
    assert all(release.namespace.uids("pods")[f"graph-{n}"] == pods[f"graph-{n}"] for n in range(3))


def test_no_acknowledged_write_is_lost_in_any_operation(release):
    release.namespace.plane.create(
        "/apis/storage.k8s.io/v1/storageclasses",
        "expandable",
        provisioner="test",
        allowVolumeExpansion=True,
    )
    install(release, "--set storage.className=expandable,service.routing=servers")
    with ExitStack() as stack, release.load():
        release.check(3)
        renew_the_certificate(release)
        back_up_after_a_rolling_update(release, stack)
        release.check(3)
        release.follow("Add servers")
        release.check(5)
        release.follow("Remove servers")
        release.check(3)
        volumes = release.namespace.uids("persistentvolumeclaims")
        release.follow("Replace a lost volume")
        assert release.namespace.uids("persistentvolumeclaims").keys() == volumes.keys()
        assert release.namespace.uids("persistentvolumeclaims") != volumes
        release.check(3)
        scrape(release)
        enlarge_the_volumes(release)
        release.do(*typed_in(CLIENTS, under="Connect from outside"))
        release.check(3)
    release.is_outside = True
    release.check_data(EXTERNAL)
    release.is_outside = False

    uninstall, delete = release.commands("Uninstall")
    release.do(uninstall)
    eventually(lambda: not release.kubelet.pods, WITHIN_S, "the end of all pods")
    release.do(f"{release.commands('Install')[0]} {SMALL}")
    release.check_data(release.service)  # with the first password and authority
    release.do(uninstall)
    release.do(delete)
    for kind in ("persistentvolumeclaims", "configmaps"):
        assert not release.namespace.uids(kind)
    elsewhere = (typed_in(DOCUMENT, under=name) for name in ("Disaster recovery", "Log queries"))
    assert release.untyped == set().union(*elsewhere)


def delete_pods(release, *names):
    """kubectl 1.34 can wait forever if one of several pods is recreated before it watches that."""
    before = release.namespace.uids("pods")
    deleted = {before[name] for name in names}
    release.do(f"kubectl delete pod {' '.join(names)} --wait=false")
    eventually(lambda: deleted.isdisjoint(release.namespace.uids("pods").values()), WITHIN_S)


def test_the_last_volume_is_recovered_in_maintenance_mode(release):
    install(release)
    with release.load():
        release.check(3)
    release.check_data(release.service)
    before = release.get("graph-0", "/v1/status")["cluster_id"]
    release.do("kubectl delete pvc data-graph-{1,2} --wait=false")
    delete_pods(release, "graph-1", "graph-2")
    function, *commands = release.commands("Disaster recovery")
    release.namespace.functions += f"\n{function}"
    for command in commands:
        release.do(command)
    with release.load():
        release.check(3)
    assert release.get("graph-0", "/v1/status")["cluster_id"] != before


def own_secrets(release):
    """Create both Secrets as a user would, and return the options that name them."""
    folder, authority = release.namespace.folder / "own", Authority.new("company")
    folder.mkdir()
    authority.write(folder)
    names = (f"*.graph-servers.{release.namespace.name}.svc", release.service)
    authority.issue(folder, "tls", [x509.DNSName(name) for name in names])
    create = "kubectl create secret generic"
    release.do(f"{create} graph-tls --from-file=own/{{ca.crt,tls.crt,tls.key}}")
    release.do(
        f"{create} graph-auth --from-literal={{password=correct/horse,admin-key={'k' * 64}}}"
    )
    return "--set auth.existingSecret=graph-auth --set tls.existingSecret=graph-tls"


def test_empty_and_outdated_volumes_never_start_a_second_cluster(release):
    install(release, f"--set replicas=1 {own_secrets(release)}")
    with release.load():
        release.check(1)
        release.do("change --set replicas=3")
        release.check(3)
        release.namespace.refusal("helm rollback graph 1")
        (job,) = (name for name in release.namespace.uids("pods") if "scale-down" in name)
        assert "cannot hold 3 replicas" in (release.kubelet.folder / f"{job}.log").read_text()
        release.do("helm rollback graph 2")  # ends the pending rollback
        release.do("change --set replicas=4")
        release.check(4)
        release.do("helm rollback graph 2 --wait")
        release.check(3)
        eventually(lambda: "graph-3" not in release.namespace.uids("pods"), WITHIN_S)

        release.do("change --set replicas=4 --wait=hookOnly")
        release.wait_until_it_says("graph-3", "was removed from its cluster")
        release.do("kubectl delete pvc data-graph-3 --wait=false; kubectl delete pod graph-3")
        release.do("kubectl rollout status statefulset/graph")
        release.check(4)

    cluster = release.get("graph-3", "/v1/status")["cluster_id"]
    release.do("kubectl delete pvc data-graph-{0,1,2} --wait=false")
    delete_pods(release, "graph-0", "graph-1", "graph-2")
    for founder in ("graph-0", "graph-1", "graph-2"):
        release.wait_until_it_says(founder, "graph-3 reaches only 1 of 4")
        assert release.get(founder, "/v1/status")["cluster_id"] is None
    assert release.get("graph-3", "/v1/status")["cluster_id"] == cluster
