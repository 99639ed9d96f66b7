"""Tests of the warning about ``KOTOBA_`` variables that are not settings."""

import json
import os
import re
import subprocess
import sys

import pytest
import respx

from kotoba_server import cli
from kotoba_server.cli.client import client_app
from kotoba_server.daemon.dev_cluster import free_run, node_environment
from kotoba_server.settings import unknown_variable_warnings
from tests.documents import ROOT
from tests.waiting import eventually

MISTYPED = "KOTOBA_ISOLATON is not a setting, and is ignored; did you mean KOTOBA_ISOLATION?"
SECRET = "never-printed"
SOURCES = (
    *("README.md", "Dockerfile", "compose*.yaml", "docs/**/*.md", "systemd/*", "helm/**/*.*"),
    *("app/**/*.py", "cluster_core/**/*.py", "clients/python/kotoba_client/**/*.py"),
)


@pytest.mark.parametrize(
    ("name", "nearest"),
    [
        ("KOTOBA_ISOLATON", "KOTOBA_ISOLATION"),
        ("kotoba_peer", "KOTOBA_PEERS"),
        ("KOTOBA_DATADIR", "KOTOBA_DATA_DIR"),
        ("KOTOBA_ULR", "KOTOBA_URL"),
        ("KOTOBA_WARM_BYTES_MAX", "KOTOBA_CACHE_BYTES_MAX"),
        ("KOTOBA_FOLLOW_KEY_FILE", "KOTOBA_PRIMARY_KEY_FILE"),
        ("KOTOBA_XYZZY", None),
        ("KOTOBA_", None),
    ],
)
def test_an_unknown_variable_is_named_with_a_setting_that_is_near(name, nearest):
    advice = f"; did you mean {nearest}?" if nearest else ""
    expected = f"{name} is not a setting, and is ignored{advice}"
    assert unknown_variable_warnings({name: SECRET}) == [expected]


def test_settings_and_the_variables_of_other_programs_get_no_warning():
    names = (
        "KOTOBA_ISOLATION",
        "kotoba_zone",
        "KOTOBA_URL",
        "PATH",
        "KOTOBADB",
        "_KOTOBA_COMPLETE",
    )
    assert unknown_variable_warnings(dict.fromkeys(names, "1")) == []


@pytest.mark.parametrize("service", ["KOTOBA", "KOTOBA_HEADLESS", "KOTOBA_DB_0"])
def test_the_variables_of_a_kubernetes_service_get_no_warning(service):
    injected = {
        "SERVICE_HOST": "10.0.0.11",
        "SERVICE_PORT": "8080",
        "SERVICE_PORT_BOLT": "7687",
        "SERVICE_PORT_HTTP_API": "8080",
        "PORT": "tcp://10.0.0.11:8080",
        "PORT_8080_TCP": "tcp://10.0.0.11:8080",
        "PORT_8080_TCP_PROTO": "tcp",
        "PORT_8080_TCP_PORT": "8080",
        "PORT_53_UDP_ADDR": "10.0.0.11",
    }
    environment = {f"{service}_{name}": value for name, value in injected.items()}
    assert unknown_variable_warnings(environment) == []


def test_a_port_number_is_not_taken_for_a_kubernetes_service():
    assert len(unknown_variable_warnings({"KOTOBA_PORT": "80", "KOTOBA_BOLT_PORT": "7687"})) == 2


@pytest.mark.parametrize("pattern", SOURCES)
def test_every_variable_of_the_product_and_its_manual_is_known(pattern):
    files = {*ROOT.glob(pattern)} - {ROOT / "docs/internals/testing.md"}
    assert files
    text = "\n".join(file.read_text(encoding="utf-8") for file in files if file.is_file())
    names = set(re.findall(r"\bKOTOBA_[A-Z0-9_]*[A-Z0-9]\b", text))
    names -= {"KOTOBA_ISOLATON", "KOTOBA_BOLT_PORT"}  # examples of mistakes
    assert unknown_variable_warnings(dict.fromkeys(names, "1")) == []


@pytest.mark.slow
@pytest.mark.process
@pytest.mark.parametrize(
    "arguments",
    [
        "--address=127.0.0.1:{port} --partition-count=1 --log-format=json",
        "--address=127.0.0.1:{port} --partition-count=1 --processes=2",
        "dev --nodes=1 --port={port} --bolt-port={next}",
    ],
)
def test_a_server_warns_once_and_starts(arguments, tmp_path):
    port, log = free_run(2), tmp_path / "log"
    words = arguments.format(port=port, next=port + 1).split()
    with log.open("w") as output:
        server = subprocess.Popen(
            [sys.executable, "-P", "-m", "kotoba_server", *words],
            cwd=tmp_path,
            env=node_environment() | {"KOTOBA_ISOLATON": SECRET},
            stdout=output,
            stderr=output,
        )
    with server:
        try:
            eventually(lambda: "ready in" in log.read_text(), 100, "the server starts")
        finally:
            server.terminate()
    (line,) = [line for line in log.read_text().splitlines() if "is not a setting" in line]
    assert MISTYPED in line
    assert SECRET not in log.read_text()
    if "json" in arguments:
        assert json.loads(line)["level"] == "warning"


@respx.mock
def test_the_client_warns_only_of_what_resembles_its_own_variables(monkeypatch, capsys):
    for name in [name for name in os.environ if name.startswith("KOTOBA_")]:
        monkeypatch.delenv(name)
    for name in ("KOTOBA_PASWORD", "KOTOBA_TLS_CERT", "KOTOBA_ISOLATON"):
        monkeypatch.setenv(name, SECRET)
    respx.get("http://127.0.0.1:8080/v1/databases").respond(json={"databases": []})
    assert cli.run(client_app, "kotoba", ["databases", "list", "--json"]) == 0
    output = capsys.readouterr()
    assert json.loads(output.out) == {"databases": []}
    assert output.err == (
        "kotoba: KOTOBA_PASWORD is not a setting, and is ignored; did you mean KOTOBA_PASSWORD?\n"
    )
