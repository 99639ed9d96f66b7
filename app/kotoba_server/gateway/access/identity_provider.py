"""OpenID provider: keeps this server's copy of its metadata and signing keys (JWKS) current.

One task does all fetching, so no flood of tokens can load the provider. A token with an unknown key
wakes that task and waits for it: refusing the token at once would fail logins at each key rotation.
"""

import asyncio
import json
import logging
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Final
from urllib.parse import urlsplit

import jwt
import msgspec

from cluster_core.common.ports import HttpGet, HttpRequest
from cluster_core.errors import Overloaded, Refusing, Unavailable, Unreachable
from kotoba_server.settings.oidc import ProviderSettings, check_url

__all__ = ["ALGORITHMS", "IdentityProvider", "SigningKey"]

log = logging.getLogger("kotoba.oidc")

REFRESH_S: Final = 600.0
PAUSE_S: Final = 5.0
"""The least time between two fetches."""
OUTAGE_S: Final = 3_600.0
"""Keys stay trusted for this long after their refresh was due."""
FETCH_S: Final = 5.0
DOCUMENT_BYTES_MAX: Final = 1 << 20
WAITERS_MAX: Final = 128
"""Requests that may wait for a fetch. They are not authenticated, and each holds a connection."""

_RSA: Final = ("RS256", "RS384", "RS512", "PS256", "PS384", "PS512")
ALGORITHMS: Final = (*_RSA, "ES256", "ES384", "ES512", "EdDSA")
"""Only asymmetric ones: with HMAC, anyone could sign with a published key."""


class Metadata(msgspec.Struct, frozen=True):
    """The fields that we use of OpenID Connect Discovery 1.0, section 3."""

    issuer: str | None = None
    jwks_uri: str | None = None
    authorization_endpoint: str | None = None
    token_endpoint: str | None = None


class _KeySet(msgspec.Struct):
    keys: list[dict[str, Any]]


@dataclass(slots=True)
class SigningKey:
    """A public key. Verified tokens refer to it, and so end when the provider withdraws it."""

    id: str | None
    public_key: Any
    algorithms: tuple[str, ...]
    by_algorithm: dict[str, jwt.PyJWK] = field(compare=False)
    """PyJWT binds a key to one algorithm, and its keys compare only by identity."""
    is_withdrawn: bool = False


class IdentityProvider:
    """Knows one provider's keys while :meth:`run` runs. ``now`` returns Unix time in seconds."""

    def __init__(
        self, settings: ProviderSettings, http_get: HttpGet, now: Callable[[], float]
    ) -> None:
        self.settings: Final = settings
        self.metadata = _overridden(Metadata(), settings)
        self.problem: str | None = None
        """The reason why the latest fetch failed."""
        self.trusted_until = 0.0
        self._http_get = http_get
        self._now = now
        self._keys: list[SigningKey] = []
        self._wanted = asyncio.Event()
        self._this_fetch, self._next_fetch = asyncio.Event(), asyncio.Event()
        """Each is set when its fetch has ended."""
        self._waiters = 0

    @property
    def issuer(self) -> str | None:
        return self.metadata.issuer

    def browser_origins(self) -> set[str]:
        """Return the origins from which a page fetches the metadata and its tokens."""
        urls = (self.settings.well_known_discovery_uri, self.metadata.token_endpoint)
        split = (urlsplit(url) for url in urls if url)
        return {f"{parts.scheme}://{parts.netloc}" for parts in split}

    async def run(self) -> None:
        """Fetch the keys periodically and on demand, until cancelled."""
        while True:
            try:
                await self._refresh()
            finally:
                self._this_fetch.set()
            await asyncio.sleep(PAUSE_S)
            if self.problem is None:
                with suppress(TimeoutError):
                    async with asyncio.timeout(REFRESH_S - PAUSE_S):
                        await self._wanted.wait()
            self._wanted.clear()
            self._this_fetch, self._next_fetch = self._next_fetch, asyncio.Event()

    async def discovered(self) -> None:
        """Wait for the first fetch if the issuer is still unknown."""
        if self.issuer is None and self.problem is None:
            await self._wait(self._this_fetch)

    async def keys_for(self, id: str | None) -> list[SigningKey]:
        """Return the keys with this ``kid``, or all for None. Raises Unavailable or Overloaded."""
        for fetch in (self._this_fetch, self._next_fetch):  # the first may predate the key
            if self._trusted_keys(id) or self.problem is not None:
                break
            if fetch is self._next_fetch:
                self._wanted.set()
            await self._wait(fetch)
        keys = self._trusted_keys(id)
        if not keys and self.problem is not None:
            raise self.unavailable()
        return keys

    @property
    def refuses_all_tokens(self) -> bool:
        return self.problem is not None and not self._trusted_keys(None)

    def unavailable(self) -> Unavailable:
        """The error omits :attr:`problem`, because its recipient is not authenticated."""
        return Refusing(
            f"This server cannot fetch the keys of the identity provider {self.settings.id}; "
            "`kotoba issues` has the reason"
        )

    def _trusted_keys(self, id: str | None) -> list[SigningKey]:
        keys = self._keys if self._now() < self.trusted_until else ()
        return [key for key in keys if id in (None, key.id)]

    async def _wait(self, fetch: asyncio.Event) -> None:
        if self._waiters >= WAITERS_MAX:
            raise Overloaded("Too many tokens are waiting for the identity provider's keys")
        self._waiters += 1
        try:
            await fetch.wait()
        finally:
            self._waiters -= 1

    async def _refresh(self) -> None:
        """Keys are fetched even if discovery fails, provided that their URL is known."""
        problem = None
        for fetch in (self._fetch_metadata, self._fetch_keys):
            try:
                await fetch()
            except Unreachable as error:
                problem = problem or error.detail
        if problem is None and self.problem is not None:
            log.info("the identity provider %s responds again", self.settings.id)
        elif problem != self.problem:
            log.warning("the identity provider %s fails: %s", self.settings.id, problem)
        self.problem = problem

    async def _fetch_metadata(self) -> None:
        if (url := self.settings.well_known_discovery_uri) is None:
            return
        metadata = _overridden(await self._get(url, Metadata), self.settings)
        if not metadata.issuer:
            raise Unreachable(f"{url} names no issuer")
        if not (metadata.jwks_uri or self.settings.jwks_file):
            raise Unreachable(f"{url} names no jwks_uri")
        for name in ("jwks_uri", "authorization_endpoint", "token_endpoint"):
            try:
                if endpoint := getattr(metadata, name):
                    check_url(endpoint)
            except ValueError as error:
                raise Unreachable(f"{url}: {name} {error}") from None
        self.metadata = metadata

    async def _fetch_keys(self) -> None:
        if source := self.settings.jwks_file:
            key_set = await asyncio.to_thread(_read_key_set, Path(source))
        elif source := self.metadata.jwks_uri:
            key_set = await self._get(source, _KeySet)
        else:
            return
        published = list(filter(None, map(_signing_key, key_set.keys)))
        for key in self._keys:
            key.is_withdrawn = key not in published
        kept = [key for key in self._keys if not key.is_withdrawn]
        self._keys = kept + [key for key in published if key not in kept]
        self.trusted_until = self._now() + REFRESH_S + OUTAGE_S
        if not published:
            raise Unreachable(f"{source} has no public key for signatures")

    async def _get[T](self, url: str, kind: type[T]) -> T:
        """Download a JSON document. Raises Unreachable."""
        parts, body = urlsplit(url), bytearray()
        port = parts.port or (443 if parts.scheme == "https" else 80)
        target = (parts.path or "/") + (f"?{parts.query}" if parts.query else "")
        request = HttpRequest(parts.scheme, parts.hostname or "", port, target, {})
        try:
            async with asyncio.timeout(FETCH_S), self._http_get(request) as response:
                if response.status != 200:
                    raise ValueError(f"the response has the status {response.status}")
                async for chunk in response.body:
                    body += chunk
                    if len(body) > DOCUMENT_BYTES_MAX:
                        raise ValueError(f"the response exceeds {DOCUMENT_BYTES_MAX} bytes")
            return msgspec.json.decode(body, type=kind)
        except TimeoutError:
            raise Unreachable(f"{url}: no response within {FETCH_S:g} s") from None
        except (Unreachable, ValueError, RecursionError, msgspec.DecodeError) as error:
            raise Unreachable(f"{url}: {error}") from None


def _overridden(discovered: Metadata, settings: ProviderSettings) -> Metadata:
    return Metadata(
        issuer=settings.issuer or discovered.issuer,
        jwks_uri=None if settings.jwks_file else settings.jwks_uri or discovered.jwks_uri,
        authorization_endpoint=settings.auth_endpoint or discovered.authorization_endpoint,
        token_endpoint=settings.token_endpoint or discovered.token_endpoint,
    )


def _read_key_set(path: Path) -> _KeySet:
    """Raises Unreachable."""
    try:
        if path.stat().st_size > DOCUMENT_BYTES_MAX or not path.is_file():
            raise ValueError(f"not a regular file of at most {DOCUMENT_BYTES_MAX} bytes")
        # Unlike msgspec, json reads a byte order mark and UTF-16, which PowerShell writes.
        return msgspec.convert(json.loads(path.read_bytes()), _KeySet)
    except OSError as error:
        raise Unreachable(f"cannot read {path}: {str(error.strerror).lower()}") from None
    except (ValueError, RecursionError, msgspec.ValidationError) as error:
        raise Unreachable(f"{path} is no JSON Web Key Set: {error}") from None


def _signing_key(jwk: dict[str, Any]) -> SigningKey | None:
    """Return None unless ``jwk`` is a public key for signatures. RFC 7517, 5 ignores the others."""
    try:
        key = jwt.PyJWK(jwk)
    except jwt.PyJWTError, TypeError, KeyError, NotImplementedError:
        return None
    if key.algorithm_name not in ALGORITHMS or jwk.get("use", "sig") != "sig" or "d" in jwk:
        return None
    is_any_rsa = key.key_type == "RSA" and "alg" not in jwk
    algorithms = _RSA if is_any_rsa else (key.algorithm_name,)
    by_algorithm = {algorithm: jwt.PyJWK(jwk, algorithm) for algorithm in algorithms}
    return SigningKey(key.key_id, key.key, algorithms, by_algorithm)
