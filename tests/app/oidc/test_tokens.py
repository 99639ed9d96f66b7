"""Tests token verification and the refresh of signing keys, in virtual time."""

import asyncio
import json
from contextlib import asynccontextmanager
from functools import wraps
from urllib.parse import urlsplit

import async_solipsism
import pytest
from cryptography.hazmat.primitives.asymmetric import ed25519, rsa
from jwt import PyJWK
from jwt.algorithms import HMACAlgorithm

from cluster_core.common.config import LimitConfig
from cluster_core.common.security.principals import Principal
from cluster_core.errors import Overloaded, Unavailable
from kotoba_server.gateway.access import digest_of, identity_provider, rate_limits, tokens
from kotoba_server.gateway.access.identity_provider import WAITERS_MAX
from kotoba_server.gateway.problems import TokenRefused
from kotoba_server.settings.oidc import read_oidc_file
from tests.app.oidc.mock_provider import MockProvider, signing_on
from tests.app.oidc.recipes import recipe


def in_virtual_time(test):
    @wraps(test)
    def run(**arguments):
        with asyncio.Runner(loop_factory=async_solipsism.EventLoop) as runner:
            runner.run(test(**arguments))

    return run


@pytest.fixture
def provider():
    return MockProvider()


def trusting(provider, *others, **settings):
    now = asyncio.get_running_loop().time
    return signing_on([*others, provider.settings(**settings)], provider.http_get, now)


def verify(sign_on, token):
    return sign_on.verify(token, digest_of(token))


@pytest.mark.parametrize("algorithm", ["RS256", "PS384", "EdDSA"])
@in_virtual_time
async def test_a_valid_token_gives_its_identity_and_groups(provider, algorithm):
    if algorithm == "EdDSA":
        provider.rotate(ed25519.Ed25519PrivateKey.generate(), algorithm)
    else:
        provider.rotate(rsa.generate_private_key(65537, 2048), algorithm)
    provider.documents["/keys"]["keys"] += [{}, {"kty": "new"}, {"kty": "RSA", "alg": "none"}]
    others = provider.settings(id="a", issuer="other"), provider.settings(id="b", audience=("b",))
    async with trusting(provider, *others, username_claim="email") as sign_on:
        text = provider.token(email="a@b", groups="x y", aud=["mail", "graph"], exp=100, header={})
        login, expires_at, *_ = await verify(sign_on, text)
    assert (login.name, login.id, login.token.names) == ("a@b", "oidc:corp:ann", ("x y",))
    assert expires_at == 130


@pytest.mark.parametrize(
    ("claim", "value"),
    [
        *((claim, None) for claim in ("iss", "aud", "exp", "sub", "name")),
        *(("iss", value) for value in ("https://login.exampl", ["https://login.example"])),
        *(("aud", value) for value in ("graphs", {"graph": 1})),
        *(("exp", value) for value in ("soon", float("nan"), float("inf"))),
        *(("name", value) for value in ("", 1, "a\nb", "\ud800")),
        *(("groups", value) for value in (1, [["admin"]], {"admin": True})),
        ("nbf", 1 << 40),
    ],
    ids=ascii,
)
@in_virtual_time
async def test_a_refusal_names_the_faulty_claim(provider, claim, value):
    async with trusting(provider, username_claim="name") as sign_on:
        with pytest.raises(TokenRefused, match=claim):
            await verify(sign_on, provider.token(**{"name": "Ann", claim: value}))


@in_virtual_time
async def test_only_a_private_key_of_the_provider_can_sign(provider):
    secret = HMACAlgorithm.to_jwk("s" * 32, as_dict=True)
    provider.documents["/keys"]["keys"].append(secret)
    async with trusting(provider) as sign_on:
        with pytest.raises(TokenRefused, match="signature"):
            await verify(sign_on, MockProvider().token())
        with pytest.raises(TokenRefused, match="invalid"):
            await verify(sign_on, provider.token()[1:])
        for provider.key, provider.algorithm in ((None, "none"), (PyJWK(secret), "HS256")):
            with pytest.raises(TokenRefused, match="algorithm"):
                await verify(sign_on, provider.token(header={}))


@in_virtual_time
async def test_a_key_that_names_its_algorithm_verifies_no_other(provider):
    provider.rotate(rsa.generate_private_key(65537, 2048), "PS384")
    async with trusting(provider) as sign_on:
        token = await verify(sign_on, provider.token())
        provider.documents["/keys"]["keys"][0]["alg"] = "RS256"
        await asyncio.sleep(601)
        assert token.key.is_withdrawn
        with pytest.raises(TokenRefused, match="signature"):
            await verify(sign_on, provider.token())


@pytest.mark.filterwarnings("ignore::jwt.warnings.InsecureKeyLengthWarning")  # of the signer
@in_virtual_time
async def test_a_short_key_is_refused(provider):
    provider.rotate(rsa.generate_private_key(65537, 1024), "RS256")
    async with trusting(provider) as sign_on:
        with pytest.raises(TokenRefused, match="2048"):
            await verify(sign_on, provider.token())


@in_virtual_time
async def test_a_new_key_works_at_once_and_a_withdrawn_one_ends_within_ten_minutes(provider):
    async with trusting(provider) as sign_on:
        await verify(sign_on, provider.token())
        provider.rotate()
        token = await verify(sign_on, text := provider.token())
        await asyncio.sleep(601)
        assert (sign_on.cached(digest_of(text)), provider.fetches) == (token, 3)
        provider.rotate()
        await asyncio.sleep(601)
        assert token.key.is_withdrawn
        assert sign_on.cached(digest_of(text)) is None


@in_virtual_time
async def test_unknown_keys_cause_one_fetch_in_five_seconds(provider):
    async with trusting(provider) as sign_on:
        text = provider.token(header={"kid": "unknown"})
        while sign_on.now() < 20:
            attempts = (verify(sign_on, text) for _ in range(WAITERS_MAX + 1))
            errors = await asyncio.gather(*attempts, return_exceptions=True)
            assert list(map(type, errors)) == [TokenRefused] * WAITERS_MAX + [Overloaded]
        assert provider.fetches == 5


@in_virtual_time
async def test_known_keys_outlast_an_outage_by_an_hour(provider):
    async with trusting(provider) as sign_on:
        await asyncio.sleep(590)
        documents, provider.documents = provider.documents, {}
        await asyncio.sleep(3_600)
        await verify(sign_on, provider.token())
        assert "status 503" in sign_on.problems()["corp"]
        assert not sign_on.providers[0].refuses_all_tokens
        await asyncio.sleep(20)
        assert sign_on.providers[0].refuses_all_tokens
        with pytest.raises(Unavailable):
            await verify(sign_on, provider.token())
        provider.documents = documents
        await asyncio.sleep(6)
        await verify(sign_on, provider.token())
        assert not sign_on.problems()


@pytest.mark.parametrize(
    ("path", "document", "problem"),
    [
        ("/metadata", "<html>", "Expected `object`"),
        ("/metadata", {}, "names no issuer"),
        ("/metadata", {"issuer": "a", "jwks_uri": "http://a.example/keys"}, "jwks_uri must be"),
        ("/keys", {"keys": []}, "no public key"),
        ("/keys", ["x" * (1 << 20)], "exceeds"),
    ],
)
@in_virtual_time
async def test_an_unusable_response_counts_as_an_outage(provider, path, document, problem):
    provider.documents[path] = document
    async with trusting(provider) as sign_on:
        with pytest.raises(Unavailable):
            await verify(sign_on, provider.token())
        assert problem in sign_on.problems()["corp"]


@in_virtual_time
async def test_a_silent_provider_counts_as_an_outage(provider):
    provider.http_get = asynccontextmanager(lambda _: (await asyncio.sleep(60) for _ in [0]))
    async with trusting(provider) as sign_on:
        with pytest.raises(Unavailable):
            await verify(sign_on, provider.token())
        assert "no response within 5 s" in sign_on.problems()["corp"]


@in_virtual_time
async def test_a_configured_issuer_and_key_set_need_no_metadata(provider):
    del provider.documents["/metadata"]
    async with trusting(provider, issuer="ours", jwks_uri=f"{provider.url}/keys") as sign_on:
        assert (await verify(sign_on, provider.token(iss="ours"))).login.name == "ann"


@in_virtual_time
async def test_a_configured_endpoint_replaces_the_discovered_one(provider):
    async with trusting(provider, token_endpoint="https://tokens.example/v2") as sign_on:
        await verify(sign_on, provider.token())
    [trusted] = sign_on.providers
    assert trusted.metadata.authorization_endpoint == f"{provider.url}/auth"
    assert trusted.browser_origins() == {provider.url, "https://tokens.example"}


@pytest.mark.parametrize(
    ("name", "claims", "roles"),
    [
        ("Keycloak", {"aud": "kotoba", "preferred_username": "a", "groups": ["/dba"]}, ["admin"]),
        ("Entra ID", {"aud": "CLIENT_ID", "roles": ["analysts"], "hasgroups": True}, ["reader"]),
        ("Okta", {"aud": "kotoba", "groups": ["Everyone", "analysts"]}, ["reader"]),
        ("Google", {"aud": "CLIENT_ID", "email": "a@DOMAIN", "hd": "DOMAIN"}, ["reader"]),
        ("Google", {"aud": "CLIENT_ID", "email": "a@elsewhere.example"}, []),
        ("Cognito", {"aud": None, "client_id": "CLIENT_ID", "cognito:groups": ["dba"]}, ["admin"]),
    ],
)
@in_virtual_time
async def test_each_recipe_gives_roles_to_a_mock_token(provider, tmp_path, name, claims, roles):
    (path := tmp_path / "oidc.conf").write_text(recipe(name))
    [settings] = read_oidc_file(path)
    discovery = urlsplit(settings.well_known_discovery_uri).path
    provider.documents[discovery] = provider.documents["/metadata"]
    async with signing_on([settings], provider.http_get, lambda: 0) as sign_on:
        assert list((await verify(sign_on, provider.token(**claims))).login.token.names) == roles


def trusting_file(provider, path):
    settings = {"well_known_discovery_uri": None, "issuer": provider.url, "jwks_file": str(path)}
    return trusting(provider, **settings)


async def test_keys_in_a_file_rotate_without_any_request(provider, tmp_path, monkeypatch):
    monkeypatch.setattr(identity_provider, "PAUSE_S", 0.01)
    provider.http_get = None
    (path := tmp_path / "keys").write_text(json.dumps(provider.documents["/keys"]))
    async with trusting_file(provider, path) as sign_on:
        old = await verify(sign_on, provider.token())
        provider.rotate()
        path.write_text(json.dumps(provider.documents["/keys"]), "utf-16")
        await verify(sign_on, provider.token())
        assert old.key.is_withdrawn
        assert not sign_on.problems()


@pytest.mark.parametrize(
    ("name", "text", "problem"),
    [
        ("absent", "", "no such file"),
        (".", "", "not a regular file"),
        ("keys", "-----BEGIN PUBLIC KEY-----", "is no JSON Web Key Set"),
        ("keys", '{"kty": "RSA"}', "field `keys`"),
    ],
)
async def test_an_unusable_key_file_counts_as_an_outage(provider, tmp_path, name, text, problem):
    (tmp_path / "keys").write_text(text)
    async with trusting_file(provider, tmp_path / name) as sign_on:
        with pytest.raises(Unavailable):
            await verify(sign_on, provider.token())
        assert problem in sign_on.problems()["corp"]


@in_virtual_time
async def test_another_claim_holds_the_audience_only_for_its_own_provider(provider):
    other = provider.settings(id="other", issuer="other", audience=("mail",))
    async with trusting(provider, other, audience_claim="client_id") as sign_on:
        for audience in (None, "api"):
            await verify(sign_on, provider.token(aud=audience, client_id="graph"))
        for client in (None, "graphs", {"graph": 1}):
            with pytest.raises(TokenRefused, match=r"audience \(client_id\)"):
                await verify(sign_on, provider.token(client_id=client))
        for client in ("graph", "mail"):
            with pytest.raises(TokenRefused, match="is not accepted"):
                await verify(sign_on, provider.token(iss="other", aud=None, client_id=client))


@in_virtual_time
async def test_only_a_groups_claim_that_no_token_has_had_is_reported(provider, caplog):
    async with trusting(provider) as sign_on:
        for groups in ("staff", None):
            await verify(sign_on, provider.token(groups=groups))
    async with trusting(provider, groups_claim="realm_access.roles") as sign_on:
        for name in "ab":
            text = provider.token(sub=name, realm_access={"roles": ["admin"]})
            assert (await verify(sign_on, text)).login.token.names == ()
    [warning] = caplog.messages
    assert "the claim realm_access.roles" in warning
    assert warning.endswith("['aud', 'exp', 'iss', 'realm_access', 'sub']")


@in_virtual_time
async def test_the_cache_drops_its_oldest_token(provider, monkeypatch):
    monkeypatch.setattr(tokens, "TOKENS_MAX", 2)
    texts = [provider.token(sub=name) for name in "abc"]
    async with trusting(provider) as sign_on:
        verified = [await verify(sign_on, text) for text in texts]
    assert [sign_on.cached(digest_of(text)) for text in texts] == [None, *verified[1:]]


def test_rate_limits_forget_only_idle_users(monkeypatch):
    monkeypatch.setattr(rate_limits, "USAGES_MIN", 3)
    limits = rate_limits.RateLimits(LimitConfig())
    *users, newcomer = (Principal(name, name) for name in "abcd")
    idle, reading, indebted = map(limits.usage_of, users)
    reading.reads.enter()
    indebted.bytes.spend(1 << 60)
    limits.usage_of(newcomer)
    assert limits.usage_of(users[0]) is not idle
    assert list(map(limits.usage_of, users[1:])) == [reading, indebted]
