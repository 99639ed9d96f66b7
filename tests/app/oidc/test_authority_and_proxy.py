"""Tests ``--oidc-ca`` and ``--oidc-proxy``, with a mock provider and a proxy on loopback."""

import asyncio
import ssl
from urllib.parse import urlsplit

import pytest

from kotoba_server.cli.commands.certs import NodeSpec, make_certificates
from kotoba_server.client_settings import SettingError
from kotoba_server.daemon.composition import _single_sign_on
from kotoba_server.daemon.dev_cluster import HOST
from kotoba_server.gateway.access import identity_provider
from kotoba_server.peers.http_get import trust_also
from kotoba_server.settings.loading import load_settings
from kotoba_server.settings.model import NodeSettings
from tests.app.oidc.mock_provider import on_loopback
from tests.app.oidc.mock_proxy import proxy_to


@pytest.fixture
def authority(tmp_path):
    make_certificates(tmp_path / "certs", [NodeSpec("login", (HOST,))])
    return tmp_path / "certs/ca.crt"


@pytest.fixture
def tls(authority):
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(authority.with_name("login.crt"), authority.with_name("login.key"))
    return context


@pytest.fixture
def problem_of(tmp_path, monkeypatch):
    """Fetches the keys as a server with these settings does, and returns the failure or None."""
    monkeypatch.setattr(identity_provider, "FETCH_S", 60)

    async def fetch(provider, **settings):
        lines = (f"well_known_discovery_uri={provider.url}/metadata", "audience=graph")
        path = tmp_path / "oidc.conf"
        path.write_text("".join(f"dbms.security.oidc.corp.{line}\n" for line in lines))
        [trusted] = _single_sign_on(NodeSettings(oidc_file=path, **settings)).providers
        async with asyncio.TaskGroup() as tasks:
            fetching = tasks.create_task(trusted.run())
            await trusted.discovered()
            fetching.cancel()
        return trusted.problem

    return fetch


async def test_a_private_authority_is_trusted_only_where_it_is_named(authority, tls, problem_of):
    async with on_loopback(tls) as provider:
        assert await problem_of(provider, oidc_ca=authority) is None
        assert "certificate verify failed" in await problem_of(provider)


def test_the_systems_authorities_stay_trusted(authority, tmp_path, monkeypatch):
    make_certificates(tmp_path / "system", [NodeSpec("other", (HOST,))])
    monkeypatch.setenv("SSL_CERT_FILE", str(tmp_path / "system/ca.crt"))
    assert len(trust_also(authority).get_ca_certs()) == 2


def test_an_authority_needs_no_key_usage_on_any_python(authority, monkeypatch):
    strict = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    strict.verify_flags |= ssl.VERIFY_X509_STRICT
    monkeypatch.setattr(ssl, "create_default_context", lambda: strict)
    assert ssl.VERIFY_X509_STRICT not in trust_also(authority).verify_flags


@pytest.mark.parametrize("scheme", ["http", "https"])
async def test_keys_are_fetched_through_the_proxy(authority, tls, problem_of, scheme):
    async with on_loopback(tls) as provider:
        address = urlsplit(provider.url)
        with proxy_to(address.port, tls if scheme == "https" else None) as proxy:
            assert await problem_of(provider, oidc_ca=authority, oidc_proxy=proxy.url) is None
            assert (proxy.targets, provider.fetches) == ({address.netloc}, 1)
            assert "certificate verify failed" in await problem_of(provider, oidc_proxy=proxy.url)
            wrong = proxy.url.replace("top", "old")
            problem = await problem_of(provider, oidc_ca=authority, oidc_proxy=wrong)
            assert problem.endswith("through the proxy failed: 407 Proxy Authentication Required")


async def test_plain_http_on_loopback_bypasses_the_proxy(problem_of):
    async with on_loopback() as provider:
        with proxy_to(urlsplit(provider.url).port) as proxy:
            assert await problem_of(provider, oidc_proxy=proxy.url) is None
            assert not proxy.targets


@pytest.mark.parametrize(
    "url", ["proxy:3128", "socks5://proxy", "http://proxy:99999", "http://db:top/secret@proxy"]
)
def test_a_faulty_proxy_is_refused_without_its_password(url):
    with pytest.raises(SettingError, match="--oidc-proxy: must be http") as refusal:
        load_settings(NodeSettings, {"oidc_proxy": url})
    assert "secret" not in str(refusal.value)


@pytest.mark.parametrize(("name", "cause"), [("absent", "no such file"), ("login.key", "PEM")])
def test_a_file_without_authorities_is_refused(authority, name, cause):
    with pytest.raises(SettingError, match=f"--oidc-ca: cannot read .*{cause}"):
        load_settings(NodeSettings, {"oidc_ca": authority.with_name(name)})
