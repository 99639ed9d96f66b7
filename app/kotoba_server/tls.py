"""TLS contexts of a server, with mutual TLS between peers and certificate reloading.

A server's certificate identifies it by a URI among its subject alternative names::

    kotoba://<cluster>/nodes/<node id>

Two servers talk only if both have such a name in the same cluster, from a certificate authority
that both trust. Any other certificate of that authority, such as a client's, grants no access.

Servers that start from one template, as pods do, can instead share a certificate. They are then
configured with one of its DNS names, and accept exactly the certificates that have that name. Such
a certificate proves membership, but not which server holds it. Other servers never accept one.

No public authority issues such names, so a server may have a second, *client-facing* certificate.
It is chosen by the name that a client has dialled (SNI). Other clients still get the first.
"""

import asyncio
import logging
import re
import ssl
import time
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final, NamedTuple

from cluster_core.common.types import NodeId

__all__ = ["BadCertificate", "NodeName", "NodeTls", "TlsFiles", "name_in"]

log = logging.getLogger("kotoba.tls")

LOOK_S: Final = 1.0
"""Polling interval for the files. They are reloaded when two consecutive polls see the same change,
so that a certificate and its key that are written one after the other are loaded as a pair.
"""

EXPIRES_SOON_S: Final = 14 * 24 * 3600

_NAME: Final = re.compile(r"kotoba://([A-Za-z0-9._-]+)/nodes/([A-Za-z0-9._-]+)")
_EXPIRED: Final = 10
_NOT_YET_VALID: Final = 9
_NO_ISSUER: Final = frozenset({2, 18, 19, 20, 21})
"""Results of OpenSSL's verification, as ``openssl verify`` documents them."""


class BadCertificate(ValueError):
    """The TLS files are unusable; the message says why."""


class NodeName(NamedTuple):
    """The identity of a server, as stated in its certificate."""

    cluster: str
    node_id: NodeId

    @property
    def uri(self) -> str:
        return f"kotoba://{self.cluster}/nodes/{self.node_id}"


def name_in(certificate: Mapping[str, Any] | None) -> NodeName | None:
    """Return the server that a certificate from :meth:`ssl.SSLSocket.getpeercert` names, if any."""
    for kind, text in (certificate or {}).get("subjectAltName", ()):
        if kind == "URI" and (found := _NAME.fullmatch(text)):
            return NodeName(*found.groups())
    return None


@dataclass(frozen=True, slots=True)
class TlsFiles:
    """Paths of the PEM files. ``ca`` may hold several authorities, to overlap during rotation."""

    cert: Path
    key: Path
    ca: Path | None = None
    """Authorities trusted to identify peers. Without it, TLS is for clients only."""
    shared_name: str | None = None
    """The DNS name that identifies peers instead of the URI, if they share a certificate."""
    option: str = "--tls"
    """The prefix of the options that name these files, for messages."""


class NodeTls:
    """The TLS contexts of one server. The objects stay the same while their files are reloaded.

    The constructor raises BadCertificate. A failed reload keeps the old certificate and sets
    ``problem``. The two certificates are reloaded independently.
    """

    def __init__(
        self, files: TlsFiles, node_id: NodeId, client_facing: TlsFiles | None = None
    ) -> None:
        self.problem: str | None = None
        self.on_refused: Callable[[], None] = lambda: None
        """Called when a reload fails."""
        self._files = files
        self._client_files = client_facing
        self._node_id = node_id
        self._read = self._seen = self._fingerprints()
        self._loaded = _load(files, node_id)
        self._client_facing = _load_client_facing(client_facing) if client_facing else None
        self.for_clients = _Current(ssl.PROTOCOL_TLS_SERVER)
        self.from_peers = _Current(ssl.PROTOCOL_TLS_SERVER)
        self.to_peers = _Current(ssl.PROTOCOL_TLS_CLIENT)
        self._use(self._loaded)

    def reload(self) -> None:
        """Read the files again; new connections use their content."""
        errors = []
        for reload in (self._reload_own, self._reload_client_facing):
            try:
                reload()
            except (BadCertificate, OSError) as error:  # a file may vanish between two reads
                errors.append(str(error))
        self.problem = None
        if errors:
            self.problem = f"the certificate in use is still the old one: {'; '.join(errors)}"
            log.error("%s", self.problem)
            self.on_refused()

    def _reload_own(self) -> None:
        loaded = _load(self._files, self._node_id)
        if loaded.cluster != self._loaded.cluster:
            raise BadCertificate(f"{self._files.cert} is for another cluster")
        self._use(loaded)
        log.info("reloaded the certificate %s", self._files.cert)

    def _reload_client_facing(self) -> None:
        if self._client_files is not None:
            self._client_facing = _load_client_facing(self._client_files)
            log.info("reloaded the certificate %s", self._client_files.cert)

    async def follow(self) -> None:
        """Poll the files until cancelled."""
        while True:
            await asyncio.sleep(LOOK_S)
            self.look()

    def look(self) -> None:
        """Reload if the files have changed and have been stable since the previous poll."""
        before, self._seen = self._seen, self._fingerprints()
        if self._seen == before and self._seen != self._read:
            self._read = self._seen
            self.reload()

    @property
    def expires_at(self) -> float:
        """The earliest expiry of the current certificates, as Unix time."""
        return min(self._expiries().values())

    @property
    def left_s(self) -> float:
        """Seconds until :attr:`expires_at`; negative after it."""
        return self.expires_at - time.time()

    def cautions(self) -> list[str]:
        """Return warnings for the operator."""
        said = [] if self.problem is None else [self.problem]
        for file, expires_at in self._expiries().items():
            left_s = expires_at - time.time()
            if left_s < EXPIRES_SOON_S:
                when = "has expired" if left_s < 0 else f"expires in {left_s / 86_400:.0f} days"
                said.append(f"the certificate {file} {when}")
        return said

    def _expiries(self) -> dict[Path, float]:
        expiries = {self._files.cert: self._loaded.expires_at}
        if self._client_files and self._client_facing:
            expiries[self._client_files.cert] = self._client_facing.expires_at
        return expiries

    def _select(
        self, connection: ssl.SSLObject | ssl.SSLSocket, host: str | None, _: object
    ) -> None:
        """Switch a handshake to the client-facing certificate, if that covers the dialled host."""
        shared_name = self._files.shared_name
        is_internal = host and shared_name and _matches(shared_name, host)
        if self._client_facing and self._client_facing.covers(host) and not is_internal:
            connection.context = self._client_facing.context

    def _use(self, loaded: _Loaded) -> None:
        self._loaded = loaded
        if self._client_facing is not None:
            loaded.for_clients.sni_callback = self._select
        self.for_clients.real = loaded.for_clients
        self.from_peers.real = loaded.from_peers
        self.to_peers.real = loaded.to_peers

    def _fingerprints(self) -> list[tuple[int, int, int] | None]:
        files = [self._files.cert, self._files.key, self._files.ca]
        if self._client_files is not None:
            files += [self._client_files.cert, self._client_files.key]
        return [None if file is None else _fingerprint(file) for file in files]


class _Current(ssl.SSLContext):
    """Proxy for a replaceable context: each new connection uses the latest one.

    Loading new files into a single context would replace its own certificate, but it would go on
    trusting an authority that was removed from the files.
    """

    real: ssl.SSLContext | None

    def wrap_bio(self, *args: Any, **options: Any) -> ssl.SSLObject:
        assert self.real is not None, "there is no TLS between servers without an authority"
        return self.real.wrap_bio(*args, **options)


class _PeerContext(ssl.SSLContext):
    """A context that completes handshakes only with servers of the same cluster."""

    cluster: str | None
    shared_name: str | None

    def objection_to(self, certificate: Mapping[str, Any] | None) -> str | None:
        """Return why a verified certificate is not that of a peer, or None if it is."""
        if self.shared_name is not None:
            # Compared literally: a wildcard for a whole domain must not make its holder a peer.
            has_name = ("DNS", self.shared_name) in (certificate or {}).get("subjectAltName", ())
            return None if has_name else f"lacks the name {self.shared_name}"
        name = name_in(certificate)
        if name is None:
            return "does not name a server"
        return None if name.cluster == self.cluster else f"belongs to the cluster {name.cluster}"


class _PeerConnection(ssl.SSLObject):
    def do_handshake(self) -> None:
        super().do_handshake()
        assert isinstance(self.context, _PeerContext)
        if what := self.context.objection_to(self.getpeercert()):
            log.warning("refused a peer: its certificate %s", what)
            raise ssl.SSLCertVerificationError(f"the certificate {what}")


_PeerContext.sslobject_class = _PeerConnection


@dataclass(frozen=True, slots=True)
class _Loaded:
    for_clients: ssl.SSLContext
    from_peers: ssl.SSLContext | None
    to_peers: ssl.SSLContext | None
    cluster: str | None
    expires_at: float


@dataclass(frozen=True, slots=True)
class _ClientFacing:
    context: ssl.SSLContext
    dns_names: list[str]
    has_ip_address: bool
    expires_at: float

    def covers(self, host: str | None) -> bool:
        """A client that has dialled an IP address sends no ``host``."""
        if host is None:
            return self.has_ip_address
        return any(_matches(name, host) for name in self.dns_names)


def _matches(dns_name: str, host: str) -> bool:
    """A wildcard stands for exactly one label."""
    host = host.lower().removesuffix(".")
    return dns_name.lower() in (host, f"*.{host.partition('.')[2]}")


def _load_client_facing(files: TlsFiles) -> _ClientFacing:
    context, certificate = _server_context(files)
    names = certificate.get("subjectAltName", ())
    dns_names = [name for kind, name in names if kind == "DNS"]
    has_ip_address = any(kind == "IP Address" for kind, _ in names)
    if not dns_names and not has_ip_address:
        raise BadCertificate(
            f"{files.option}-cert: {files.cert} has no host among its subject alternative names"
        )
    expires_at = ssl.cert_time_to_seconds(certificate["notAfter"])
    return _ClientFacing(context, dns_names, has_ip_address, expires_at)


def _server_context(files: TlsFiles) -> tuple[ssl.SSLContext, dict[str, Any]]:
    """Return a verified context for serving clients, and its certificate."""
    for suffix, file in (("cert", files.cert), ("key", files.key), ("ca", files.ca)):
        if file is not None:
            _check_readable(f"{files.option}-{suffix}", file)
    context = _with_certificate(ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER), files)
    return context, _handshake(context, _verifying_client(files), files)


def _load(files: TlsFiles, node_id: NodeId) -> _Loaded:
    """Build the contexts, and verify them by handshakes with each other."""
    for_clients, certificate = _server_context(files)
    name = name_in(certificate)
    if name is not None and name.node_id != node_id:
        raise BadCertificate(f"--tls-cert: {files.cert} names {name.node_id}, not {node_id}")
    cluster = None if name is None else name.cluster
    from_peers = to_peers = None
    if files.ca is not None:
        if name is None and files.shared_name is None:
            raise BadCertificate(
                f"--tls-cert: {files.cert} names no server; see kotoba-cluster certs"
            )
        from_peers = _peer_context(ssl.PROTOCOL_TLS_SERVER, files, cluster)
        to_peers = _peer_context(ssl.PROTOCOL_TLS_CLIENT, files, cluster)
        if what := from_peers.objection_to(certificate):
            raise BadCertificate(f"--tls-cert: {files.cert} {what}")
        _handshake(from_peers, to_peers, files)
    return _Loaded(
        for_clients=for_clients,
        from_peers=from_peers,
        to_peers=to_peers,
        cluster=cluster,
        expires_at=ssl.cert_time_to_seconds(certificate["notAfter"]),
    )


def _with_certificate(context: ssl.SSLContext, files: TlsFiles) -> ssl.SSLContext:
    """Load the server's certificate and key into ``context``."""
    context.minimum_version = ssl.TLSVersion.TLSv1_2
    try:
        # An empty password keeps OpenSSL from prompting at the terminal.
        context.load_cert_chain(files.cert, files.key, password="")
    except ssl.SSLError as error:
        if error.reason == "KEY_VALUES_MISMATCH":
            raise BadCertificate(
                f"{files.option}-key: {files.key} is not the key of {files.cert}"
            ) from None
        raise BadCertificate(
            f"{files.option}-cert: {files.cert} and {files.key} are not a PEM certificate and key, "
            "or the key has a password"
        ) from None
    return context


def _verifying_client(files: TlsFiles) -> ssl.SSLContext:
    """Return a client context that trusts the authority or, without one, the certificate itself."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
    return _trusting(context, files.ca or files.cert)


def _peer_context(protocol: int, files: TlsFiles, cluster: str | None) -> _PeerContext:
    context = _PeerContext(protocol)
    context.cluster, context.shared_name = cluster, files.shared_name
    context.check_hostname = False  # peers are identified by objection_to
    context.verify_mode = ssl.CERT_REQUIRED
    assert files.ca is not None
    _trusting(_with_certificate(context, files), files.ca)
    return context


def _trusting(context: ssl.SSLContext, file: Path) -> ssl.SSLContext:
    try:
        context.load_verify_locations(file)
    except ssl.SSLError:
        raise BadCertificate(f"--tls-ca: {file} has no certificate in PEM") from None
    return context


def _handshake(server: ssl.SSLContext, client: ssl.SSLContext, files: TlsFiles) -> dict[str, Any]:
    """Run a handshake in memory, and return the server side's certificate.

    This finds exactly the problems that OpenSSL would report on a real connection.
    """
    there, back = ssl.MemoryBIO(), ssl.MemoryBIO()
    ends = [client.wrap_bio(back, there), server.wrap_bio(there, back, server_side=True)]
    unfinished = list(ends)
    try:
        while unfinished:
            for end in list(unfinished):
                try:
                    end.do_handshake()
                    unfinished.remove(end)
                except ssl.SSLWantReadError:
                    pass
    except ssl.SSLError as error:
        raise BadCertificate(
            f"{files.option}-cert: {files.cert} {_objection(error, files)}"
        ) from None
    certificate = ends[0].getpeercert()
    assert certificate is not None
    return certificate


def _objection(error: ssl.SSLError, files: TlsFiles) -> str:
    code = getattr(error, "verify_code", None)
    if code == _EXPIRED:
        return "has expired"
    if code == _NOT_YET_VALID:
        return "is not valid yet"
    if code in _NO_ISSUER:
        return f"comes from no authority in {files.ca}"
    return f"is not usable: {getattr(error, 'verify_message', None) or error.reason or error}"


def _check_readable(option: str, file: Path) -> None:
    try:
        file.read_bytes()
    except OSError as error:
        why = (error.strerror or str(error)).lower()
        raise BadCertificate(f"{option}: cannot read {file}: {why}") from None


def _fingerprint(file: Path) -> tuple[int, int, int] | None:
    try:
        found = file.stat()
    except OSError:
        return None
    return found.st_mtime_ns, found.st_ino, found.st_size
