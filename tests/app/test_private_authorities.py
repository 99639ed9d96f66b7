"""Tests that a named authority needs no key usage, which Python demands by default."""

import ssl

import httpx
import pytest

from kotoba_client._sync.connection import _context
from kotoba_server.cli.commands.certs import NodeSpec, make_certificates
from kotoba_server.connection import tls_trust
from kotoba_server.peers.standby_client import HttpPrimaryClient


@pytest.fixture
def strict(monkeypatch):
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.verify_flags |= ssl.VERIFY_X509_STRICT
    monkeypatch.setattr(ssl, "create_default_context", lambda **_: context)
    monkeypatch.setattr(tls_trust, "_context", lambda: context)
    monkeypatch.setattr(httpx, "AsyncClient", dict)
    return context


@pytest.mark.parametrize(
    "trust",
    [tls_trust.trust, lambda path: HttpPrimaryClient([], None, path)._connected(), _context],
    ids=["--tls-ca", "--primary-ca", "Python client"],
)
def test_a_named_authority_is_verified_alike_on_every_python(trust, strict, tmp_path):
    make_certificates(tmp_path, [NodeSpec("node1", ("127.0.0.1",))])
    trust(tmp_path / "ca.crt")
    assert ssl.VERIFY_X509_STRICT not in strict.verify_flags
    assert (strict.verify_mode, strict.check_hostname) == (ssl.CERT_REQUIRED, True)
