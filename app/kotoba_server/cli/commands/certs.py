"""Certificate generation, ``kotoba-cluster certs``: a small CA and server certificates.

It suits a lab or a small company. To use your own certificate authority, see
:mod:`kotoba_server.tls` for the name that a server certificate must contain.
"""

import contextlib
import os
import re
from collections import Counter
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from ipaddress import ip_address
from pathlib import Path
from typing import Final

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from kotoba_server.command_errors import CommandFailed
from kotoba_server.settings.values import check_node_id
from kotoba_server.tls import NodeName

__all__ = ["CLUSTER", "Authority", "NodeSpec", "certs", "make_certificates"]

CLUSTER: Final = "kotoba"
_AUTHORITY_DAYS: Final = 3650
_SKEW: Final = timedelta(hours=1)
"""Certificates are backdated by this, for servers whose clocks are behind."""
_CLIENT_PORT: Final = 8080
_BOLT_PORT: Final = 7687
_PEER_PORT: Final = 7080
_CLUSTER_NAME: Final = re.compile(r"[A-Za-z0-9._-]{1,32}")
_AUTHORITY_OF: Final = "kotoba authority of "
_ADMIN_KEY: Final = (
    "all servers get the same admin.key; to make one: openssl rand -hex 32 > admin.key"
)


@dataclass(frozen=True, slots=True)
class NodeSpec:
    """A server with its host names and IP addresses. Peers use the first."""

    node_id: str
    hosts: tuple[str, ...]

    @classmethod
    def parse(cls, text: str) -> NodeSpec:
        """Parse ``node1=10.0.0.1,node1.example``. Raises CommandFailed."""
        node_id, _, listed = text.partition("=")
        hosts = tuple(host.strip() for host in listed.split(",") if host.strip())
        if not hosts:
            raise CommandFailed(
                f"--node: must be like node1=10.0.0.1,node1.example, not {text!r}", exit_code=2
            )
        try:
            check_node_id(node_id)
        except ValueError as error:
            raise CommandFailed(f"--node: {text!r}: the name {error}", exit_code=2) from None
        try:
            for host in hosts:
                _alternative_name(host)
        except ValueError as error:
            raise CommandFailed(f"--node: {text!r}: {error}", exit_code=2) from None
        return cls(node_id, hosts)

    def names(self, cluster: str = CLUSTER) -> list[x509.GeneralName]:
        """Return the subject alternative names: the server's identity, then its hosts."""
        name = x509.UniformResourceIdentifier(NodeName(cluster, self.node_id).uri)
        return [name, *map(_alternative_name, self.hosts)]


class Authority:
    """A certificate authority that signs server certificates."""

    def __init__(self, certificate: x509.Certificate, key: ec.EllipticCurvePrivateKey) -> None:
        self.certificate = certificate
        self._key = key

    @classmethod
    def new(cls, cluster: str, *, days: int = _AUTHORITY_DAYS) -> Authority:
        key = ec.generate_private_key(ec.SECP256R1())
        name = _common_name(_AUTHORITY_OF + cluster)
        usage = _key_usage(key_cert_sign=True, crl_sign=True)
        certificate = (
            _builder(name, name, key.public_key(), days)
            .add_extension(x509.BasicConstraints(ca=True, path_length=0), critical=True)
            .add_extension(usage, critical=True)
            .sign(key, hashes.SHA256())
        )
        return cls(certificate, key)

    @classmethod
    def read(cls, folder: Path) -> Authority:
        """Load the authority that :meth:`write` stored. Raises CommandFailed."""
        try:
            certificate = x509.load_pem_x509_certificate((folder / "ca.crt").read_bytes())
            key = serialization.load_pem_private_key((folder / "ca.key").read_bytes(), None)
        except (OSError, ValueError, TypeError) as error:
            raise CommandFailed(f"cannot use the authority in {folder}: {error}") from None
        if not isinstance(key, ec.EllipticCurvePrivateKey) or (
            key.public_key() != certificate.public_key()
        ):
            raise CommandFailed(f"{folder}/ca.key is not the key of {folder}/ca.crt")
        return cls(certificate, key)

    @property
    def cluster(self) -> str:
        """The cluster for which the authority was created. It may sign for others too."""
        return self.certificate.subject.rfc4514_string().partition(_AUTHORITY_OF)[2] or CLUSTER

    def write(self, folder: Path) -> None:
        _write_pair(folder, "ca", self.certificate, self._key)

    def issue(
        self, folder: Path, stem: str, names: Sequence[x509.GeneralName], *, days: int = 365
    ) -> None:
        """Write ``<stem>.crt`` and ``<stem>.key``, valid for server and client authentication."""
        key = ec.generate_private_key(ec.SECP256R1())
        purposes = [ExtendedKeyUsageOID.SERVER_AUTH, ExtendedKeyUsageOID.CLIENT_AUTH]
        issuer = x509.AuthorityKeyIdentifier.from_issuer_public_key(self._key.public_key())
        certificate = (
            _builder(self.certificate.subject, _common_name(stem), key.public_key(), days)
            .add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
            .add_extension(_key_usage(digital_signature=True), critical=True)
            .add_extension(x509.ExtendedKeyUsage(purposes), critical=False)
            .add_extension(issuer, critical=False)
            .add_extension(x509.SubjectAlternativeName(names), critical=False)
            .sign(self._key, hashes.SHA256())
        )
        _write_pair(folder, stem, certificate, key)


def certs(out: Path, nodes: Sequence[str], *, cluster: str | None, days: int, renew: bool) -> None:
    """Create the files and print the next steps."""
    specs = [NodeSpec.parse(text) for text in nodes]
    if cluster is not None and not _CLUSTER_NAME.fullmatch(cluster):
        raise CommandFailed(
            "--cluster: must be letters, digits, dots, underscores or hyphens", exit_code=2
        )
    make_certificates(out, specs, cluster=cluster, days=days, renew=renew)
    print(_next_steps(out, specs, renew=renew))


def make_certificates(
    out: Path,
    nodes: Sequence[NodeSpec],
    *,
    cluster: str | None = None,
    days: int = 365,
    renew: bool = False,
) -> None:
    """Issue certificates for ``nodes`` in ``out``, creating an authority if the folder has none.

    ``cluster`` defaults to the authority's. If a file exists, nothing is written unless ``renew``
    is set. Raises CommandFailed.
    """
    if len({node.node_id for node in nodes}) < len(nodes):
        raise CommandFailed("--node: a server is named twice", exit_code=2)
    there = [name for node in nodes for name in _names(node.node_id) if (out / name).exists()]
    if there and not renew:
        raise CommandFailed(f"{out / there[0]} is there already; --renew replaces it")
    is_new = not any((out / name).exists() for name in _names("ca"))
    if is_new and renew:
        raise CommandFailed(f"there is no authority in {out} that could renew")
    authority = Authority.new(cluster or CLUSTER) if is_new else Authority.read(out)
    try:
        out.mkdir(mode=0o700, parents=True, exist_ok=True)
        out.chmod(0o700)
        if is_new:
            authority.write(out)
        for node in nodes:
            names = node.names(cluster or authority.cluster)
            authority.issue(out, node.node_id, names, days=days)
    except OSError as error:
        raise CommandFailed(
            f"cannot write in {out}: {(error.strerror or str(error)).lower()}"
        ) from None


def _names(stem: str) -> tuple[str, str]:
    return f"{stem}.key", f"{stem}.crt"


def _write_pair(
    folder: Path, stem: str, certificate: x509.Certificate, key: ec.EllipticCurvePrivateKey
) -> None:
    secret = key.private_bytes(
        serialization.Encoding.PEM,
        serialization.PrivateFormat.PKCS8,
        serialization.NoEncryption(),
    )
    public = certificate.public_bytes(serialization.Encoding.PEM)
    for name, content in zip(_names(stem), (secret, public), strict=True):
        _replace(folder / name, content)


def _replace(path: Path, content: bytes) -> None:
    """Replace a file atomically with one that is private to its owner from its creation."""
    draft = path.with_name(f".{path.name}.new")
    with contextlib.suppress(FileNotFoundError):
        draft.unlink()
    with open(os.open(draft, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600), "wb") as file:
        file.write(content)
    draft.replace(path)


def _builder(
    issuer: x509.Name, subject: x509.Name, key: ec.EllipticCurvePublicKey, days: int
) -> x509.CertificateBuilder:
    now = datetime.now(UTC)
    return (
        x509.CertificateBuilder()
        .issuer_name(issuer)
        .subject_name(subject)
        .public_key(key)
        .serial_number(x509.random_serial_number())
        .not_valid_before(now - _SKEW)
        .not_valid_after(now + timedelta(days=days))
        .add_extension(x509.SubjectKeyIdentifier.from_public_key(key), critical=False)
    )


def _common_name(text: str) -> x509.Name:
    return x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, text)])


def _key_usage(**used: bool) -> x509.KeyUsage:
    names = (
        "digital_signature",
        "content_commitment",
        "key_encipherment",
        "data_encipherment",
        "key_agreement",
        "key_cert_sign",
        "crl_sign",
        "encipher_only",
        "decipher_only",
    )
    return x509.KeyUsage(**{name: used.get(name, False) for name in names})


def _alternative_name(host: str) -> x509.GeneralName:
    try:
        return x509.IPAddress(ip_address(host))
    except ValueError:
        return x509.DNSName(host)


# Next steps


def _next_steps(out: Path, nodes: Sequence[NodeSpec], *, renew: bool) -> str:
    named = ", ".join(node.node_id for node in nodes)
    if renew:
        return (
            f"new certificates for {named} are in {out}: copy each pair over the old one, and the "
            "running server loads it within seconds"
        )
    where = _addresses(nodes)
    needs_key = not all(_is_loopback(node.hosts[0]) for node in nodes)
    lines = [
        f"certificates for {named} are in {out}",
        f"{out}/ca.key can add servers to this cluster: keep it where no server runs",
        *([_ADMIN_KEY] if needs_key else []),
        "",
        "copy ca.crt and a server's own two files to it, and start it there:",
    ]
    for node, (address, bolt_address, peer_address) in zip(nodes, where, strict=True):
        others = ",".join(peers for *_, peers in where if peers != peer_address)
        options = [
            f"--node-id={node.node_id}",
            f"--address={address}",
            f"--bolt-address={bolt_address}",
            f"--peer-address={peer_address}",
            *([f"--peers={others}"] if others else []),
            f"--tls-cert={out}/{node.node_id}.crt",
            f"--tls-key={out}/{node.node_id}.key",
            f"--tls-ca={out}/ca.crt",
            *(["--admin-key-file=admin.key"] if needs_key else []),
        ]
        lines += ["", "kotoba-cluster " + " \\\n  ".join(options)]
    key = " --key-file=admin.key" if needs_key else ""
    lines += ["", f"kotoba --url=https://{where[0][0]} --tls-ca={out}/ca.crt{key} status"]
    return "\n".join(lines)


def _addresses(nodes: Iterable[NodeSpec]) -> list[list[str]]:
    """Return each server's HTTP, Bolt and peer address. No two share a host and port."""
    before: Counter[str] = Counter()
    found = []
    for node in nodes:
        host = node.hosts[0]
        shown = f"[{host}]" if ":" in host else host
        found.append(
            [f"{shown}:{port + before[host]}" for port in (_CLIENT_PORT, _BOLT_PORT, _PEER_PORT)]
        )
        before[host] += 1
    return found


def _is_loopback(host: str) -> bool:
    try:
        return ip_address(host).is_loopback
    except ValueError:
        return host == "localhost"
