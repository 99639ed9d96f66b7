"""Tests the Compose files and the Dockerfile without Docker: valid settings, working services."""

import json
import re
import ssl
import subprocess
import sys
import time
import tomllib
from collections.abc import Iterator
from dataclasses import fields
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from threading import Thread

import pytest

from kotoba_server.cli.commands.certs import NodeSpec, make_certificates
from kotoba_server.client_settings import ClientSettings
from kotoba_server.daemon.exposure import missing_defences
from kotoba_server.settings import NodeSettings, load_settings, memory, parse_address
from tests.composed import DOCKERFILE, FILES, PREFIX, Composed, Running, running
from tests.documents import ROOT

START_S = 120.0


@pytest.fixture(params=FILES)
def composed(request: pytest.FixtureRequest) -> Composed:
    return Composed(FILES[request.param])


@pytest.fixture
def nodes(composed: Composed, monkeypatch: pytest.MonkeyPatch) -> dict[str, NodeSettings]:
    """The settings of each server, loaded from its container's environment."""
    found = {}
    for service in composed.nodes:
        with monkeypatch.context() as container:
            for name, value in composed.variables_of(service).items():
                if name != f"{PREFIX}ADMIN_KEY_FILE":  # loading would read this file
                    container.setenv(name, value)
            found[service] = load_settings(NodeSettings, {})
    return found


def test_every_variable_is_a_setting(composed: Composed) -> None:
    settings = {*NodeSettings.model_fields, *(one.name for one in fields(ClientSettings))}
    for service in composed.services:
        ours = {name for name in composed.variables_of(service) if name.startswith(PREFIX)}
        assert ours <= {PREFIX + name.upper() for name in settings}


def test_the_servers_form_one_cluster_that_needs_no_redirects(
    nodes: dict[str, NodeSettings],
) -> None:
    founders = {
        nodes[name].peer_advertised or nodes[name].advertised
        for name in ("node1", "node2", "node3")
    }
    assert len(nodes) == 5
    for service, node in nodes.items():
        assert node.node_id == service
        assert parse_address(node.advertised) == (service, parse_address(node.address)[1])
        assert set(node.peers) == founders
        assert node.forward
        assert node.bolt_routing == "internal"
        assert node.cluster_secret is None, "a default would be public"


def test_the_servers_share_the_memory_of_the_machine(nodes: dict[str, NodeSettings]) -> None:
    assert {node.memory_bytes for node in nodes.values()} == {
        memory.default_memory_bytes(len(nodes))
    }


def test_one_service_builds_the_image_for_all(composed: Composed) -> None:
    (builder,) = (service for service in composed.services.values() if "build" in service)
    assert "profiles" not in builder
    for name in composed.services.keys() - {"prometheus", "grafana"}:
        service = composed.services[name]
        assert (service["image"], service["pull_policy"]) == (builder["image"], "never")


def test_ports_are_published_on_loopback_only(
    composed: Composed, nodes: dict[str, NodeSettings]
) -> None:
    published = [port for one in composed.services.values() for port in one.get("ports", ())]
    for place, (service, node) in enumerate(nodes.items()):
        http, bolt = (parse_address(str(one))[1] for one in (node.address, node.bolt_address))
        wanted = [f"127.0.0.1:{8080 + place}:{http}", f"{node.bolt_advertised}:{bolt}"]
        assert composed.services[service]["ports"] == wanted
    assert all(port.startswith("127.0.0.1:") for port in published)


def test_an_insecure_service_says_so(nodes: dict[str, NodeSettings]) -> None:
    for node in nodes.values():
        lacks_only_the_key = all("--admin-key-file" in one for one in missing_defences(node))
        assert node.insecure != lacks_only_the_key


def test_each_server_keeps_its_data_in_its_own_volume(
    composed: Composed, nodes: dict[str, NodeSettings]
) -> None:
    for service, node in nodes.items():
        assert composed.volumes_of(service)[str(node.data_path)] == service
    named = {
        volume
        for service in composed.services
        for volume in composed.volumes_of(service).values()
        if not volume.startswith("./")
    }
    assert named == composed.volumes


def test_mounted_local_paths_exist(composed: Composed) -> None:
    for service in composed.services:
        for volume in composed.volumes_of(service).values():
            assert not volume.startswith("./") or (ROOT / volume).is_dir()


def test_the_image_has_every_extra() -> None:
    (program,) = re.findall(r"^RUN python3 -c '(.+?)'", DOCKERFILE, re.MULTILINE)
    listed = subprocess.check_output([sys.executable, "-c", program], cwd=ROOT, text=True)
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
    extras = project["optional-dependencies"].values()
    assert set(listed.splitlines()) == set(project["dependencies"]).union(*extras)


def test_the_image_runs_as_the_numeric_user_that_owns_existing_volumes() -> None:
    assert re.findall(r"^USER (.+)", DOCKERFILE, re.MULTILINE) == ["1000:1000"]
    assert re.search(r"useradd --uid 1000 --gid 1000 .* kotoba\b", DOCKERFILE)


@pytest.mark.process
@pytest.mark.slow
def test_the_services_work_as_they_are_written(composed: Composed, tmp_path: Path) -> None:
    is_secure = "certs" in composed.services
    with running(composed, tmp_path) as services:
        if is_secure:
            services.do("certs")
            services.do("certs")  # as at each start
        for node in ("node1", "node2", "node3"):
            services.start(node)
        wait_for(services, "node1", "3 servers, all well")
        if is_secure:
            services.do("metrics-key")
            key = services.path("tls") / "metrics.key"
            seen = services.run("node1", "kotoba", "--key-file", str(key), "status")
            assert "healthy" in seen
        for node in ("node4", "node5"):
            services.start(node)
        wait_for(services, "node5", "5 servers, all well")
        assert set(services.stop().values()) == {0}


def wait_for(services: Running, node: str, expected: str) -> None:
    """Wait until ``kotoba members`` in the container of ``node`` prints ``expected``."""
    deadline = time.monotonic() + START_S
    seen = ""
    while expected not in seen:
        assert time.monotonic() < deadline, seen
        try:
            seen = services.run(node, "kotoba", "members")
        except subprocess.CalledProcessError as error:
            seen = error.stderr
        time.sleep(1)


@pytest.fixture
def server() -> Iterator[HTTPServer]:
    """A stub of the probe that responds with ``_Readiness.status``, 200 by default."""
    with HTTPServer(("127.0.0.1", 0), _Readiness) as running:
        thread = Thread(target=running.serve_forever, kwargs={"poll_interval": 0.01})
        thread.start()
        yield running
        running.shutdown()
        thread.join()


class _Readiness(BaseHTTPRequestHandler):
    status = 200

    def do_GET(self) -> None:
        self.send_response(self.status if self.path == "/readyz/caught-up" else 404)
        self.end_headers()

    def log_message(self, format: str, *args: object) -> None:
        pass


@pytest.mark.parametrize(("status", "exit_code"), [(200, 0), (503, 1)])
def test_container_health_follows_server_readiness(
    status: int, exit_code: int, server: HTTPServer, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(_Readiness, "status", status)
    assert check_health(server) == exit_code


def test_container_health_follows_server_readiness_with_tls(
    server: HTTPServer, tmp_path: Path
) -> None:
    make_certificates(tmp_path, [NodeSpec("node1", ("node1",))])
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(tmp_path / "node1.crt", tmp_path / "node1.key")
    server.socket = context.wrap_socket(server.socket, server_side=True)
    assert check_health(server, KOTOBA_TLS_CERT="node1.crt") == 0


def check_health(server: HTTPServer, **environment: str) -> int:
    """The exit code of the image's health check."""
    check = re.search(r"^HEALTHCHECK .* CMD (\[.*\])$", DOCKERFILE, re.MULTILINE)
    assert check is not None
    python, *arguments = json.loads(check[1])
    assert python == "python"
    address = f"127.0.0.1:{server.server_port}"
    environment[f"{PREFIX}ADDRESS"] = address
    return subprocess.run(
        [sys.executable, *arguments], env=environment, timeout=30, check=False
    ).returncode
