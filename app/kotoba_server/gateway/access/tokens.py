"""Single sign-on: verifies the JSON Web Tokens of OpenID providers, and caches their claims.

A token's signature is checked once. Its expiry, its signing key and the privileges of its roles are
checked for every request. Only a server with ``--oidc-file`` imports this module, and so PyJWT.
"""

import asyncio
import logging
import sys
import time
from collections import OrderedDict
from collections.abc import Callable, Sequence
from typing import Any, Final, NamedTuple

import jwt

from cluster_core.common.ports import HttpGet
from cluster_core.common.security.principals import OIDC_PREFIX, Principal, TokenRoles
from cluster_core.common.types import Digest
from kotoba_server.gateway.access.identity_provider import ALGORITHMS, IdentityProvider, SigningKey
from kotoba_server.gateway.problems import TokenRefused
from kotoba_server.settings.oidc import ProviderSettings, fingerprint

__all__ = ["SingleSignOn", "VerifiedToken"]

log = logging.getLogger("kotoba.oidc")

LEEWAY_S: Final = 30
"""Allows for the difference between the provider's clock and ours."""
TOKENS_MAX: Final = 4_096
NAME_CHARACTERS_MAX: Final = 255
"""The limit on ``sub`` in OpenID Connect Core 1.0, section 2."""

_DECODER: Final = jwt.PyJWT({"enforce_minimum_key_length": True})
"""PyJWT 2.11 ignores this option in a call of ``decode``."""


class VerifiedToken(NamedTuple):
    """A token with a valid signature, which may have expired."""

    login: Principal
    """Its user without privileges. ``Database.renew_login`` resolves those."""
    expires_at: float
    """In Unix time, with the leeway."""
    provider: IdentityProvider
    key: SigningKey


class SingleSignOn:
    """The identity providers of one server. It verifies tokens while :meth:`run` runs."""

    def __init__(
        self,
        providers: Sequence[ProviderSettings],
        http_get: HttpGet,
        now: Callable[[], float] = time.time,
    ) -> None:
        self.providers: Final = [IdentityProvider(entry, http_get, now) for entry in providers]
        self.fingerprint: Final = fingerprint(providers)
        self.now: Final = now
        self._verified: OrderedDict[Digest, VerifiedToken] = OrderedDict()
        self._groups_checked: set[str] = set()
        """The ids of the providers whose first token has been seen."""

    async def run(self) -> None:
        """Keep the providers' keys current, until cancelled."""
        async with asyncio.TaskGroup() as tasks:
            for provider in self.providers:
                tasks.create_task(provider.run())

    def problems(self) -> dict[str, str]:
        """Return the reason for each provider whose latest fetch failed, by its id."""
        return {entry.settings.id: entry.problem for entry in self.providers if entry.problem}

    def cached(self, digest: Digest) -> VerifiedToken | None:
        token = self._verified.get(digest)
        return None if token is None or token.key.is_withdrawn else token

    async def verify(self, text: str, digest: Digest) -> VerifiedToken:
        """Verify and cache a token. Raises TokenRefused, Unavailable or Overloaded."""
        try:
            token = self._verified[digest] = await self._verify(text)
        except jwt.PyJWTError as error:
            reason = str(error).encode(errors="replace").decode()  # it may quote a header
            raise TokenRefused(f"The token is invalid: {reason}") from None
        if len(self._verified) > TOKENS_MAX:
            self._verified.popitem(last=False)
        return token

    async def _verify(self, text: str) -> VerifiedToken:
        unverified = jwt.decode_complete(text, options={"verify_signature": False})
        algorithm = unverified["header"].get("alg")
        if algorithm not in ALGORITHMS:
            raise TokenRefused(f"The token's algorithm must be one of {', '.join(ALGORITHMS)}")
        provider = await self._provider_of(unverified["payload"])
        audience_claim = _audience_claim(provider.settings)
        for key in await provider.keys_for(unverified["header"].get("kid")):
            if algorithm not in key.algorithms:
                continue
            try:
                claims = _DECODER.decode(
                    text,
                    key.by_algorithm[algorithm],
                    [algorithm],
                    audience=provider.settings.audience,
                    issuer=provider.issuer,
                    leeway=LEEWAY_S,
                    options={
                        "require": ["iss", audience_claim, "exp", "sub"],
                        "verify_aud": audience_claim == "aud",  # _provider_of checks any other
                        "verify_exp": False,  # each request checks it
                    },
                )
            except jwt.InvalidSignatureError:
                continue
            login = _login(claims, provider.settings)
            self._check_groups_claim(claims, provider.settings)
            return VerifiedToken(login, _expiry(claims), provider, key)
        raise TokenRefused(f"The token's signature matches no key of {provider.settings.id}")

    def _check_groups_claim(self, claims: dict[str, Any], settings: ProviderSettings) -> None:
        """Warn once of a claim that no token has had. It is no error: a user may be in no group."""
        if settings.id in self._groups_checked or (claim := settings.groups_claim) is None:
            return
        self._groups_checked.add(settings.id)
        if claim not in claims and not _is_omitted(claim, claims):
            log.warning(
                "no token of the identity provider %s has had the claim %s yet, so its users have "
                "only PUBLIC; claims.groups must name a top-level claim; the token of %s has %s",
                settings.id,
                claim,
                claims["sub"],
                sorted(claims),
            )

    async def _provider_of(self, claims: dict[str, Any]) -> IdentityProvider:
        """Choose by audience and issuer, since several providers may share either."""
        issuer = claims.get("iss")
        candidates = [entry for entry in self.providers if _has_audience(claims, entry.settings)]
        if not candidates:
            issuing = (entry.settings for entry in self.providers if entry.issuer == issuer)
            claim = next(map(_audience_claim, issuing), "aud")
            raise TokenRefused(
                f"The token's audience ({claim}) is not accepted: {claims.get(claim)!a:.120}"
            )
        for provider in candidates:
            await provider.discovered()
            if issuer is not None and provider.issuer == issuer:
                return provider
        for provider in candidates:
            if provider.issuer is None:
                raise provider.unavailable()
        raise TokenRefused(f"The token's issuer (iss) is not accepted: {issuer!a:.120}")


def _audience_claim(settings: ProviderSettings) -> str:
    return settings.audience_claim or "aud"


def _has_audience(claims: dict[str, Any], settings: ProviderSettings) -> bool:
    value = claims.get(_audience_claim(settings))
    audiences = value if isinstance(value, list) else [value]
    return any(name in audiences for name in settings.audience)


def _expiry(claims: dict[str, Any]) -> float:
    expiry = claims["exp"]
    if type(expiry) not in (int, float) or not abs(expiry) < sys.maxsize:
        raise TokenRefused("The token's claim exp must be a number of seconds")
    return float(expiry) + LEEWAY_S


def _login(claims: dict[str, Any], settings: ProviderSettings) -> Principal:
    identity = f"{OIDC_PREFIX}{settings.id}:{_name(claims, 'sub')}"
    return Principal(
        _name(claims, settings.username_claim), identity, token=_roles(claims, settings)
    )


def _name(claims: dict[str, Any], claim: str) -> str:
    name = claims.get(claim)
    if not (isinstance(name, str) and 0 < len(name) <= NAME_CHARACTERS_MAX and name.isprintable()):
        raise TokenRefused(
            f"The token needs the claim {claim}, of 1 to {NAME_CHARACTERS_MAX} printable characters"
        )
    return name


def _roles(claims: dict[str, Any], settings: ProviderSettings) -> TokenRoles:
    claim, mapping = settings.groups_claim, settings.roles_by_group
    value = None if claim is None else claims.get(claim)
    groups = [] if value is None else value if isinstance(value, list) else [value]
    if not all(isinstance(group, str) for group in groups):
        raise TokenRefused(f"The token's claim {claim} must be a string or a list of strings")
    if not groups and _is_omitted(claim, claims):
        log.warning(
            "the identity provider %s left the claim %s out of a token of %s (group overage), "
            "so the user has only PUBLIC, and the denials of every role that groups can give",
            settings.id,
            claim,
            claims["sub"],
        )
        possible = None if mapping is None else frozenset[str]().union(*mapping.values())
        return TokenRoles((), must_exist=False, omits_groups=True, possible=possible)
    if mapping is None:
        names = set(map(sys.intern, groups))  # the cached tokens repeat them
    else:
        names = {role for group in groups for role in mapping.get(group, ())}
    return TokenRoles(tuple(sorted(names)), must_exist=mapping is not None)


def _is_omitted(claim: str | None, claims: dict[str, Any]) -> bool:
    """Detect a distributed claim (OpenID Connect Core 1.0, 5.6.2), or Entra ID's short form."""
    distributed = claims.get("_claim_names")
    if isinstance(distributed, dict) and claim in distributed:
        return True
    return claim == "groups" and claims.get("hasgroups") in (True, "true")
