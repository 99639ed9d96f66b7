"""Tests that a server reachable from other machines starts only with all its protections."""

import subprocess
import sys
from pathlib import Path

import httpx
import pytest

from kotoba_server.cli.commands.certs import NodeSpec, make_certificates
from kotoba_server.daemon.dev_cluster import LocalCluster, free_ports
from kotoba_server.daemon.exposure import is_exposed, missing_defences
from kotoba_server.settings import NodeSettings, load_settings

SECRET = "sixteen letters!"
TLS = {"tls_cert": "a.crt", "tls_key": "a.key"}


KEY = "0123456789abcdef" * 2


def missing(**given: object) -> list[str]:
    """The first word of each thing that is missing."""
    return [text.split()[0] for text in missing_defences(load_settings(NodeSettings, given))]


def test_keys_tls_and_peer_authentication_are_needed(tmp_path: Path) -> None:
    file = tmp_path / "admin.key"
    file.write_text(KEY)
    assert missing() == ["--admin-key-file", "--tls-cert", "KOTOBA_CLUSTER_SECRET"]
    assert missing(admin_key_file=str(file), cluster_secret=SECRET) == ["--tls-cert"]
    assert missing(**TLS) == ["--admin-key-file"]
    assert missing(admin_key_file=str(file), **TLS) == []


def test_external_encryption_still_needs_keys_and_a_secret() -> None:
    assert missing(no_tls=True) == ["--admin-key-file", "KOTOBA_CLUSTER_SECRET"]
    assert missing(no_tls=True, admin_key=KEY, cluster_secret=SECRET) == []


def test_the_formerly_public_secret_counts_as_missing() -> None:
    given = {"no_tls": True, "admin_key": KEY, "cluster_secret": "known-to-everybody"}
    assert missing(**given) == ["KOTOBA_CLUSTER_SECRET"]


def test_empty_credentials_count_as_missing(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("KOTOBA_CLUSTER_SECRET", "")
    monkeypatch.setenv("KOTOBA_ADMIN_KEY", "")
    assert missing(no_tls=True) == ["--admin-key-file", "KOTOBA_CLUSTER_SECRET"]


@pytest.mark.parametrize(
    ("bound", "exposed"),
    [
        (["127.0.0.1"], False),
        (["127.0.0.1", "::1", "127.8.0.1"], False),
        (["0.0.0.0"], True),
        (["::"], True),
        (["127.0.0.1", "10.0.0.1"], True),
        (["fe80::1%eth0"], True),
    ],
)
def test_the_bind_address_determines_exposure(bound: list[str], exposed: bool) -> None:
    assert is_exposed(bound) is exposed


@pytest.mark.slow
@pytest.mark.process
@pytest.mark.parametrize("option", ["--address", "--peer-address", "--bolt-address"])
def test_a_wildcard_bind_is_exposed_whatever_is_advertised(tmp_path: Path, option: str) -> None:
    port, other = free_ports(2)
    options = {"--address": f"127.0.0.1:{other}", option: f"0.0.0.0:{port}"}
    ended = subprocess.run(
        [
            *(sys.executable, "-m", "kotoba_server", f"--data-dir={tmp_path}"),
            f"--advertise=127.0.0.1:{port}",
            *(f"{name}={value}" for name, value in options.items()),
        ],
        capture_output=True,
        text=True,
        timeout=30.0,
        check=False,
    )
    assert ended.returncode == 2
    assert ended.stderr.startswith("kotoba-cluster: other machines would reach this server: add --")
    assert ended.stderr.count("\n") == 1
    assert not list(tmp_path.iterdir()), "no store was made"


@pytest.mark.slow
@pytest.mark.process
def test_an_insecure_server_warns_for_as_long_as_it_runs(tmp_path: Path) -> None:
    port = free_ports(1)[0]
    options = {
        "address": f"0.0.0.0:{port}",
        "insecure": True,
        "partition_count": 4,
        "replication_factor": 1,
    }
    with LocalCluster(1, port=port, folder=tmp_path, options=options) as cluster:
        cluster.wait_ready()
        (said,) = httpx.get(f"{cluster.urls[0]}/v1/status").json()["cautions"]
        assert said.startswith("insecure: reachable from other machines without --admin-key-file")
        assert said in cluster.nodes["node1"].log.read_text()


@pytest.mark.slow
@pytest.mark.process
def test_a_cluster_uses_tls_for_clients_and_peers(tmp_path: Path) -> None:
    certs = tmp_path / "certs"
    make_certificates(certs, [NodeSpec(f"node{number}", ("127.0.0.1",)) for number in (1, 2)])
    options = {"partition_count": 4}
    with LocalCluster(2, folder=tmp_path / "data", options=options, certs=certs) as cluster:
        cluster.wait_ready()
        url, trusting = f"--url={cluster.urls[0]}", f"--tls-ca={certs}/ca.crt"
        written = kotoba(url, trusting, "op", '{"op": "create_node", "labels": ["Person"]}')
        assert written.returncode == 0, written.stderr
        exported = kotoba(url, trusting, "export", "--nodes=-")
        assert '"labels":["Person"]' in exported.stdout, exported.stderr
        for command in (["status"], ["export", "--nodes=-"]):
            refused = kotoba(url, *command)
            assert refused.returncode == 1
            assert "is not trusted: unable to get local issuer certificate" in refused.stderr


def kotoba(*arguments: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        [sys.executable, "-c", "from kotoba_server.cli import client; client()", *arguments],
        capture_output=True,
        text=True,
        timeout=60.0,
        check=False,
    )
