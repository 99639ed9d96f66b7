"""Password authentication, with a cache of outcomes and throttling of failures.

Outcomes are remembered under a keyed hash of the name, the password and the stored salt, whose key
never leaves this process. So HTTP Basic costs one scrypt for each user and server, and a new
password voids the entries. An unknown or suspended user takes the same steps as a wrong password.

Failures are limited by token buckets, none of them for a name alone, so nobody can lock a user out
from another address:

- One for each source and name. While it is empty even the right password is refused, because the
  cache would otherwise answer guesses at full speed.
- One for each source, which bounds the hashing that it can cause. Cached logins still succeed.

Repeating a refused password reveals nothing and is not counted. So a program with an outdated
password does not lock out its neighbours. Nor is repeating one that is still unchecked, so
retries under overload never throttle the right password.
"""

import asyncio
import os
from collections import OrderedDict
from copy import copy
from hashlib import blake2b
from hmac import compare_digest
from ipaddress import IPv6Address
from math import ceil
from typing import Final

from cluster_core.catalog.access.credential_table import CredentialTable
from cluster_core.catalog.access.password_hasher import PasswordHasher
from cluster_core.common.security.passwords import SALT_BYTES, PasswordHash
from cluster_core.common.security.principals import Principal
from cluster_core.errors import LoginThrottled, Overloaded

__all__ = ["Logins", "source_of"]

FAILURES_PER_NAME: Final = 5
FAILURES_PER_SOURCE: Final = 30
FORGIVE_S: Final = 2.0
"""Each bucket regains one token in this time."""
REMEMBERED_MAX: Final = 20_000
"""Bounds each cache and each set of buckets. The least recently added entry goes first."""


def source_of(host: str) -> str:
    """Return the unit of throttling for a client: its IPv4 address, or its IPv6 /64 network."""
    if ":" not in host:
        return host
    try:
        address = IPv6Address(host)
    except ValueError:
        return host
    return str(address.ipv4_mapped or address.packed[:8].hex())


class _Buckets:
    """Token buckets by key, each stored as the time at which it is full again."""

    def __init__(self, size: int) -> None:
        self._size = size
        self._full_at: OrderedDict[object, float] = OrderedDict()

    def require_token(self, key: object) -> None:
        if (full_at := self._full_at.get(key)) is not None:
            wait_s = full_at - asyncio.get_running_loop().time() - (self._size - 1) * FORGIVE_S
            if wait_s > 0:
                error = LoginThrottled("Too many failed logins from this address. Try again later")
                error.retry_after_s = ceil(wait_s)
                raise error

    def take(self, key: object) -> None:
        now = asyncio.get_running_loop().time()
        self._full_at[key] = max(now, self._full_at.pop(key, now)) + FORGIVE_S
        if len(self._full_at) > REMEMBERED_MAX:
            self._full_at.popitem(last=False)

    def give_back(self, key: object) -> None:
        if key in self._full_at:
            self._full_at[key] -= FORGIVE_S


class Logins:
    """Checks passwords against this server's copy of the credential table.

    Its methods raise Unavailable if that may be stale, unless ``may_be_old``.
    """

    def __init__(self, table: CredentialTable, hasher: PasswordHasher, cost: int) -> None:
        self._table = table
        self._hasher = hasher
        self._decoy = PasswordHash(cost, bytes(SALT_BYTES), bytes(32))
        self._secret = os.urandom(32)
        self._accepted: OrderedDict[bytes, None] = OrderedDict()
        self._refused: OrderedDict[bytes, None] = OrderedDict()
        self._unchecked: OrderedDict[bytes, None] = OrderedDict()
        """Attempts that have taken a token of their name, and have no outcome yet."""
        self._checking: dict[bytes, asyncio.Event] = {}
        """Attempts that are being hashed. A pool that opens many connections causes one hash."""
        self._by_name = _Buckets(FAILURES_PER_NAME)
        self._by_source = _Buckets(FAILURES_PER_SOURCE)

    def of(self, table: CredentialTable) -> Logins:
        """Return a view that checks against ``table``, and shares the throttling."""
        view = copy(self)
        view._table = table
        return view

    async def log_in(
        self, name: str, password: str, host: str, *, may_be_old: bool = False
    ) -> Principal | None:
        """Return the user's principal, or None. Raises LoginThrottled or Overloaded."""
        source = source_of(host)
        while True:
            principals = self._table.principals(may_be_old=may_be_old)
            if not principals.users:
                return None
            principal = principals.of_user(name)
            stored = self._decoy if principal is None else principals.users[name].password
            attempt = self._fingerprint(name, password, stored)
            if (checking := self._checking.get(attempt)) is not None:
                await checking.wait()
                continue
            if attempt in self._refused:
                return None
            self._by_name.require_token((source, name[:64]))
            if attempt in self._accepted:
                return principal
            if await self._check(attempt, name, password, stored, source) and principal:
                return self.renew(principal, may_be_old=may_be_old)
            return None

    def renew(self, principal: Principal, *, may_be_old: bool = False) -> Principal | None:
        """Return the present state of a user who logged in as ``principal``.

        Returns None once the user is dropped or suspended, or has another password.
        """
        return self._table.principals(may_be_old=may_be_old).current(principal)

    def impersonated(self, caller: Principal, name: str) -> Principal | None:
        """Return the user ``name`` if ``caller`` may impersonate it."""
        return self._table.principals(may_be_old=False).impersonated(caller, name)

    @property
    def is_closed_by_user(self) -> bool:
        return self._table.is_closed_by_user

    def _fingerprint(self, name: str, password: str, stored: PasswordHash) -> bytes:
        text = f"{len(name)}:{name}{password}".encode(errors="surrogatepass")
        return blake2b(text, key=self._secret, salt=stored.salt, digest_size=32).digest()

    async def _check(
        self, attempt: bytes, name: str, password: str, stored: PasswordHash, source: str
    ) -> bool:
        # Taken first: whatever refuses this attempt below also reveals that it missed the cache.
        if attempt not in self._unchecked:
            self._by_name.take((source, name[:64]))
            _remember(self._unchecked, attempt)
        self._by_source.require_token(source)
        self._by_source.take(source)
        self._checking[attempt] = asyncio.Event()
        try:
            hashed = await self._hasher.hash(password, stored.salt, stored.cost, source)
        except Overloaded:
            self._by_source.give_back(source)
            raise
        finally:
            self._checking.pop(attempt).set()
        is_right = compare_digest(hashed.digest, stored.digest)
        if is_right:
            self._by_name.give_back((source, name[:64]))
            self._by_source.give_back(source)
        self._unchecked.pop(attempt, None)
        _remember(self._accepted if is_right else self._refused, attempt)
        return is_right


def _remember(attempts: OrderedDict[bytes, None], attempt: bytes) -> None:
    attempts[attempt] = None
    if len(attempts) > REMEMBERED_MAX:
        attempts.popitem(last=False)
