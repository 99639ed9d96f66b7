"""Tests of the validation and reloading of TLS files."""

import asyncio
import ssl
from collections.abc import Callable
from ipaddress import ip_address
from pathlib import Path

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import serialization

from kotoba_server.cli.commands.certs import Authority, NodeSpec, make_certificates
from kotoba_server.tls import BadCertificate, NodeName, NodeTls, TlsFiles, name_in

NODES = [NodeSpec("node1", ("127.0.0.1",)), NodeSpec("node2", ("127.0.0.1",))]


@pytest.fixture
def folder(tmp_path: Path) -> Path:
    make_certificates(tmp_path, NODES)
    return tmp_path


def files(folder: Path, cert: str = "node1.crt", key: str = "node1.key") -> TlsFiles:
    return TlsFiles(folder / cert, folder / key, folder / "ca.crt")


def issue(folder: Path, cluster: str = "kotoba", *, days: int = 365) -> None:
    """A new certificate for node1."""
    Authority.read(folder).issue(folder, "node1", NODES[0].names(cluster), days=days)


def expired(folder: Path) -> TlsFiles:
    issue(folder, days=0)
    return files(folder)


def of_another_authority(folder: Path) -> TlsFiles:
    Authority.new("kotoba").issue(folder, "node1", NODES[0].names())
    return files(folder)


def of_a_client(folder: Path) -> TlsFiles:
    Authority.read(folder).issue(folder, "shop", [x509.DNSName("shop.example")])
    return files(folder, "shop.crt", "shop.key")


def with_a_password(folder: Path) -> TlsFiles:
    key = serialization.load_pem_private_key((folder / "node1.key").read_bytes(), None)
    secret = key.private_bytes(
        serialization.Encoding.PEM,
        serialization.PrivateFormat.PKCS8,
        serialization.BestAvailableEncryption(b"hush"),
    )
    (folder / "node1.key").write_bytes(secret)
    return files(folder)


def no_pem(folder: Path) -> TlsFiles:
    (folder / "ca.crt").write_text("nothing")
    return files(folder)


BAD: list[tuple[Callable[[Path], TlsFiles], str]] = [
    (expired, "node1.crt has expired"),
    (of_another_authority, "node1.crt comes from no authority in .*ca.crt"),
    (lambda folder: files(folder, key="node2.key"), "node2.key is not the key of .*node1.crt"),
    (lambda folder: files(folder, "node2.crt", "node2.key"), "names node2, not node1"),
    (lambda folder: files(folder, cert="gone.crt"), "--tls-cert: cannot read .*: no such file"),
    (lambda folder: files(folder, cert="node1.key"), "not a PEM certificate and key"),
    (of_a_client, "names no server"),
    (with_a_password, "has a password"),
    (no_pem, "--tls-ca: .* has no certificate"),
]


@pytest.mark.parametrize(("spoil", "said"), BAD)
def test_invalid_files_are_reported_in_one_sentence(
    folder: Path, spoil: Callable[[Path], TlsFiles], said: str
) -> None:
    with pytest.raises(BadCertificate, match=said) as raised:
        NodeTls(spoil(folder), "node1")
    assert "\n" not in str(raised.value)


def test_client_only_tls_needs_no_ca_but_checks_validity_dates(folder: Path) -> None:
    alone = TlsFiles(folder / "node1.crt", folder / "node1.key")
    NodeTls(alone, "node1")
    expired(folder)
    with pytest.raises(BadCertificate, match="has expired"):
        NodeTls(alone, "node1")


def test_an_invalid_key_pair_is_reported_and_the_old_one_stays_in_use(folder: Path) -> None:
    one = NodeTls(files(folder), "node1")
    refused: list[str | None] = []
    one.on_refused = lambda: refused.append(one.problem)
    assert one.cautions() == []
    before = one.for_clients.real
    good = (folder / "node1.crt").read_bytes()
    (folder / "node1.crt").write_bytes((folder / "node2.crt").read_bytes())
    one.reload()
    assert one.for_clients.real is before
    assert "still the old one" in one.cautions()[0]
    assert refused == [one.problem]
    (folder / "node1.crt").write_bytes(good)
    one.reload()
    assert one.for_clients.real is not before
    assert one.cautions() == []
    assert len(refused) == 1


def test_a_certificate_of_another_cluster_is_not_loaded(folder: Path) -> None:
    one = NodeTls(files(folder), "node1")
    issue(folder, "other")
    one.reload()
    assert "is for another cluster" in one.cautions()[0]


def test_certificate_expiry_is_reported_in_advance(folder: Path) -> None:
    issue(folder, days=3)
    (said,) = NodeTls(files(folder), "node1").cautions()
    assert said.endswith("expires in 3 days")


def test_changed_files_are_reloaded_once_stable(folder: Path) -> None:
    one = NodeTls(files(folder), "node1")
    before = one.for_clients.real
    one.look()
    issue(folder)
    one.look()
    assert one.for_clients.real is before, "its key may still be on the way"
    one.look()
    taken = one.for_clients.real
    assert taken is not before
    one.look()
    assert one.for_clients.real is taken


def test_names_are_read_from_the_alternative_names() -> None:
    name = NodeName("kotoba", "node1")
    assert name_in({"subjectAltName": (("DNS", "x"), ("URI", name.uri))}) == name
    for uri in ("kotoba://kotoba/clients/node1", "https://kotoba/nodes/node1", f"{name.uri}/x"):
        assert name_in({"subjectAltName": (("URI", uri),)}) is None
    assert name_in(None) is None


def test_a_certificate_without_the_shared_name_is_refused(folder: Path) -> None:
    own = TlsFiles(folder / "node1.crt", folder / "node1.key", folder / "ca.crt", "pods.example")
    with pytest.raises(BadCertificate, match=r"node1\.crt lacks the name pods\.example"):
        NodeTls(own, "node1")


PUBLIC_NAMES = [x509.DNSName(name) for name in ("graph.example", "*.db.example", "*.pods.example")]


def client_facing(folder: Path, names=PUBLIC_NAMES, *, days: int = 90) -> TlsFiles:
    Authority.new("public").issue(folder, "public", names, days=days)
    return TlsFiles(folder / "public.crt", folder / "public.key", option="--client-tls")


async def presented(tls: NodeTls, host: str) -> str:
    """Return the certificate, in PEM, that a client gets for ``host``."""
    client = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    client.check_hostname, client.verify_mode = False, ssl.CERT_NONE
    loop = asyncio.get_running_loop()
    async with await loop.create_server(
        asyncio.Protocol, "127.0.0.1", 0, ssl=tls.for_clients
    ) as server:
        address = server.sockets[0].getsockname()
        _, writer = await asyncio.open_connection(*address, ssl=client, server_hostname=host)
        certificate = writer.get_extra_info("ssl_object").getpeercert(binary_form=True)
        writer.close()
        await writer.wait_closed()
    return ssl.DER_cert_to_PEM_cert(certificate)


@pytest.mark.parametrize(
    ("host", "expected"),
    [
        ("graph.example", "public"),
        ("GRAPH.example.", "public"),
        ("eu.db.example", "public"),
        ("db.example", "pods"),
        ("a.eu.db.example", "pods"),
        ("graph-0.pods.example", "pods"),
        ("localhost", "pods"),
        ("127.0.0.1", "pods"),
    ],
)
async def test_the_dialled_name_selects_the_certificate(folder, host, expected):
    Authority.read(folder).issue(folder, "pods", [x509.DNSName("*.pods.example")])
    own = TlsFiles(folder / "pods.crt", folder / "pods.key", folder / "ca.crt", "*.pods.example")
    tls = NodeTls(own, "node1", client_facing(folder))
    assert await presented(tls, host) == (folder / f"{expected}.crt").read_text()


async def test_a_client_facing_certificate_may_name_an_ip_address(folder):
    public = client_facing(folder, [x509.IPAddress(ip_address("127.0.0.1"))])
    tls = NodeTls(files(folder), "node1", public)
    assert await presented(tls, "127.0.0.1") == public.cert.read_text()


async def test_each_certificate_is_renewed_while_the_other_is_invalid(folder):
    own, public = files(folder), client_facing(folder, days=3)
    tls = NodeTls(own, "node1", public)
    assert tls.cautions() == [f"the certificate {public.cert} expires in 3 days"]
    assert tls.left_s <= 3 * 86_400
    expired(folder)
    tls.look()
    tls.look()
    renewed = client_facing(folder).cert.read_text()
    tls.look()
    tls.look()
    assert await presented(tls, "graph.example") == renewed

    issue(folder)
    client_facing(folder, days=0)
    tls.reload()
    assert tls.problem.endswith(f"one: --client-tls-cert: {public.cert} has expired")
    assert await presented(tls, "graph.example") == renewed
    assert await presented(tls, "localhost") == own.cert.read_text()


def test_a_client_facing_certificate_needs_a_host(folder):
    public = client_facing(folder, [x509.RFC822Name("admin@graph.example")])
    with pytest.raises(BadCertificate, match=r"--client-tls-cert: .* has no host"):
        NodeTls(files(folder), "node1", public)
