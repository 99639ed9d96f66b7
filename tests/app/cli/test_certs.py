"""Tests of ``kotoba-cluster certs``."""

import shlex
import stat
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest
from cryptography import x509

from kotoba_server.cli import run
from kotoba_server.cli.server import server_app
from kotoba_server.settings import NodeSettings, load_settings
from kotoba_server.tls import NodeTls, TlsFiles

NODES = ("--node=node1=10.0.0.1,node1.example", "--node=node2=10.0.0.2")


def certs(folder: Path, *arguments: str) -> int:
    return run(server_app, "kotoba-cluster", ["certs", f"--out={folder}", *arguments])


def test_only_their_owner_can_read_the_files(tmp_path: Path) -> None:
    folder = tmp_path / "certs"
    assert certs(folder, *NODES) == 0
    assert stat.S_IMODE(folder.stat().st_mode) == 0o700
    assert sorted(path.name for path in folder.iterdir()) == [
        *("ca.crt", "ca.key", "node1.crt", "node1.key", "node2.crt", "node2.key")
    ]
    assert {stat.S_IMODE(path.stat().st_mode) for path in folder.iterdir()} == {0o600}


def test_the_printed_commands_start_the_servers(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    (tmp_path / "admin.key").write_text("0123456789abcdef" * 2)
    certs(tmp_path / "certs", *NODES)
    printed = capsys.readouterr().out.replace("\\\n", " ").splitlines()
    commands = [shlex.split(line) for line in printed if line.startswith("kotoba-cluster")]
    assert len(commands) == 2
    for number, (_, *options) in enumerate(commands, start=1):
        given = dict(option.removeprefix("--").split("=", 1) for option in options)
        node = load_settings(NodeSettings, {k.replace("-", "_"): v for k, v in given.items()})
        assert (node.node_id, node.address) == (f"node{number}", f"10.0.0.{number}:8080")
        assert node.peers == (f"10.0.0.{3 - number}:7080",)
        assert node.tls_cert is not None
        assert node.tls_key is not None
        NodeTls(TlsFiles(node.tls_cert, node.tls_key, node.tls_ca), node.node_id)


def test_files_are_overwritten_only_on_request(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    certs(tmp_path, *NODES)
    before = contents(tmp_path)
    assert certs(tmp_path, "--node=node3=10.0.0.3", NODES[0]) == 1
    assert "node1.key is there already; --renew replaces it" in capsys.readouterr().err
    assert contents(tmp_path) == before


def test_the_existing_ca_renews_and_adds_certificates(tmp_path: Path) -> None:
    certs(tmp_path, *NODES)
    before = contents(tmp_path)
    assert certs(tmp_path, "--renew", "--days=30", NODES[0]) == 0
    assert certs(tmp_path, "--node=node3=10.0.0.3") == 0
    after = contents(tmp_path)
    assert {name for name in before if before[name] != after[name]} == {"node1.crt", "node1.key"}
    for name in ("node1", "node2", "node3"):
        pair = tmp_path / f"{name}.crt", tmp_path / f"{name}.key"
        NodeTls(TlsFiles(*pair, ca=tmp_path / "ca.crt"), name)
    ends = x509.load_pem_x509_certificate(after["node1.crt"]).not_valid_after_utc
    assert abs(ends - datetime.now(UTC) - timedelta(days=30)) < timedelta(hours=1)


def test_the_cluster_name_need_not_be_repeated(tmp_path: Path) -> None:
    certs(tmp_path, "--cluster=prod", *NODES)
    certs(tmp_path, "--renew", NODES[0])
    certs(tmp_path, "--node=node3=10.0.0.3")
    for name in ("node1", "node2", "node3"):
        certificate = x509.load_pem_x509_certificate((tmp_path / f"{name}.crt").read_bytes())
        names = certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
        uris = names.get_values_for_type(x509.UniformResourceIdentifier)
        assert uris == [f"kotoba://prod/nodes/{name}"]


def test_the_settings_of_clients_and_servers_are_ignored(tmp_path, monkeypatch) -> None:
    monkeypatch.setenv("KOTOBA_TLS_CA", str(tmp_path / "ca.crt"))
    monkeypatch.setenv("KOTOBA_ADDRESS", "no address")
    assert certs(tmp_path, *NODES) == 0
    assert certs(tmp_path, "--renew", NODES[0]) == 0


def contents(folder: Path) -> dict[str, bytes]:
    return {path.name: path.read_bytes() for path in folder.iterdir()}


@pytest.mark.parametrize(
    ("arguments", "said"),
    [
        (["--node=node1"], "--node: must be like node1=10.0.0.1"),
        (["--node=a b=10.0.0.1"], "letters, digits"),
        (["--node=node1=ä.example"], "--node: "),
        (["--node=a=10.0.0.1", "--node=a=10.0.0.2"], "a server is named twice"),
        (["--node=a=10.0.0.1", "--cluster=a/b"], "--cluster: must be letters"),
    ],
)
def test_invalid_input_is_a_one_line_error_and_writes_nothing(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], arguments: list[str], said: str
) -> None:
    assert certs(tmp_path, *arguments) == 2
    error = capsys.readouterr().err
    assert said in error
    assert error.count("\n") == 1
    assert not list(tmp_path.iterdir())
