"""API keys: their creation, revocation and authentication (``credential_table.py`` stores them).

A key is 256 random bits, shown once to its creator; the cluster stores its SHA-256. Salts and slow
hashes protect guessable passwords; one round is enough for random bits. A key's id is a prefix of
its hash, so the holder of a key can derive the id.
"""

import re
from collections.abc import Callable, Sequence
from typing import Final

import msgspec
from msgspec.structs import replace

from cluster_core.catalog.access.credential_table import CredentialTable
from cluster_core.catalog.access.stored_credentials import Table
from cluster_core.catalog.credentials import (
    DATABASE_PATTERN,
    KEYS_MAX,
    Accounts,
    ApiKey,
    Credentials,
    LimitedKey,
    Role,
    id_of,
)
from cluster_core.catalog.meta_group import MetaGroup
from cluster_core.common.security.principals import ALL_DATABASES, UNRESTRICTED, Principal
from cluster_core.common.types import Digest, NodeId, Timestamp
from cluster_core.errors import AlreadyExists, InvalidRequest, NotFound, TooLarge
from cluster_core.replication.messaging.methods import TEXT, Method

__all__ = [
    "ANONYMOUS",
    "KEYS_MAX",
    "KEY_DATABASES_MAX",
    "KEY_NAME_PATTERN",
    "ApiKey",
    "ApiKeys",
    "Role",
    "id_of",
    "initial_keys",
]

KEY_NAME_PATTERN: Final = r"^[A-Za-z0-9._@-]{1,64}$"
KEY_DATABASES_MAX: Final = 100

ANONYMOUS: Final = ApiKey("", "", "admin", b"", 0)
"""Stands for the key of every request to an open cluster."""


class _New(msgspec.Struct, array_like=True, frozen=True):
    name: str
    role: Role
    digest: Digest
    expires_at: Timestamp | None


class _Changed(msgspec.Struct, array_like=True, frozen=True):
    key: ApiKey
    table: Table


_CREATE: Final = Method("keys.create", _New, _Changed)
_REVOKE: Final = Method("keys.revoke", TEXT, _Changed)


def initial_keys(digest: Digest) -> tuple[ApiKey, ...]:
    """Return the keys of a new cluster: the admin key given at bootstrap, if any."""
    return (ApiKey(id_of(digest), "admin", "admin", digest, 0),) if digest else ()


class ApiKeys:
    """Authenticates requests by API key, and creates and revokes keys.

    ``now`` must be monotonic, so that an expired key never becomes valid again.
    """

    def __init__(
        self, meta: MetaGroup, table: CredentialTable, now: Callable[[], Timestamp]
    ) -> None:
        self._meta = meta
        self._table = table
        self.now: Final = now
        meta.serve(_CREATE, self._serve_create)
        meta.serve(_REVOKE, self._serve_revoke)

    # Authentication.

    def authenticate(self, digest: Digest | None, *, may_be_old: bool = False) -> Principal | None:
        """Return the principal of the key with this SHA-256, or UNRESTRICTED in an open cluster.

        Returns None for a missing, unknown, expired or revoked key. Raises Unavailable if the table
        may be out of date, unless ``may_be_old``. Takes about 1 us.
        """
        principals = self._table.principals(may_be_old=may_be_old)
        if principals.is_open:
            return UNRESTRICTED
        found = None if digest is None else principals.of_key(digest)
        if found is None:
            return None
        key, principal = found
        return None if key.expires_at is not None and key.expires_at <= self.now() else principal

    def identify(self, digest: Digest | None, *, may_be_old: bool = False) -> ApiKey | None:
        """Like :meth:`authenticate`, but return the key, or ANONYMOUS in an open cluster.

        A limited key counts as unknown, because its role alone would overstate its privileges.
        """
        principal = self.authenticate(digest, may_be_old=may_be_old)
        if principal is UNRESTRICTED:
            return ANONYMOUS
        if digest is None or principal is None or ALL_DATABASES not in principal.privileges:
            return None
        found = self._table.principals(may_be_old=True).of_key(digest)
        return None if found is None else found[0]

    # Administration.

    async def create(
        self,
        name: str,
        role: Role,
        digest: Digest,
        expires_at: Timestamp | None,
        deadline: float,
        databases: Sequence[str] | None = None,
    ) -> ApiKey:
        """Register the key with this SHA-256. Raises InvalidRequest, or TooLarge at KEYS_MAX."""
        if not re.fullmatch(KEY_NAME_PATTERN, name):
            raise _invalid("name", "must be 1 to 64 letters, digits, dots, hyphens, _ or @")
        new = _New(name, role, digest, expires_at)
        if databases is None:
            return await self._ask_for_change(_CREATE, new, deadline)
        limited = LimitedKey(_key_of(new, self.now()), _database_names(databases))
        await self._table.change_accounts(lambda before: _with_limited(before, limited), deadline)
        return limited.key

    async def revoke(self, id: str, deadline: float) -> ApiKey:
        """Revoke a key. Raises NotFound, or InvalidRequest for the last administrator."""
        return await self._ask_for_change(_REVOKE, id, deadline)

    async def list(self, deadline: float) -> tuple[ApiKey, ...]:
        """Return all keys that have not been revoked, including expired and limited ones."""
        return _all_keys(await self._table.read(deadline))

    async def databases(self, deadline: float) -> dict[str, tuple[str, ...]]:
        """Return the databases of each limited key, by its id."""
        accounts = (await self._table.read(deadline)).accounts
        return {limited.key.id: limited.databases for limited in accounts.limited_keys}

    async def _ask_for_change[RequestT](
        self, method: Method[RequestT, _Changed], request: RequestT, deadline: float
    ) -> ApiKey:
        """Commit a change and adopt it at once, so that a new key works on this server."""
        changed = await self._meta.ask(method, request, deadline)
        self._table.learn(changed.table)
        return changed.key

    # At the meta leader.

    async def _serve_create(self, peer: NodeId, new: _New) -> _Changed:
        return _Changed(
            *await self._table.commit(lambda table: _with(table.credentials, new, self.now()))
        )

    async def _serve_revoke(self, peer: NodeId, id: str) -> _Changed:
        return _Changed(*await self._table.commit(lambda table: _without(table.credentials, id)))


def _all_keys(credentials: Credentials) -> tuple[ApiKey, ...]:
    return (*credentials.keys, *(limited.key for limited in credentials.accounts.limited_keys))


def _key_of(new: _New, now: Timestamp) -> ApiKey:
    if new.expires_at is not None and new.expires_at <= now:
        raise _invalid("expires_at", "is in the past")
    return ApiKey(id_of(new.digest), new.name, new.role, new.digest, now, new.expires_at)


def _database_names(databases: Sequence[str]) -> tuple[str, ...]:
    names = tuple(sorted({name.lower() for name in databases}))
    if isinstance(databases, str) or not 1 <= len(names) <= KEY_DATABASES_MAX:
        raise _invalid("databases", f"must list 1 to {KEY_DATABASES_MAX} databases")
    if not all(re.fullmatch(DATABASE_PATTERN, name) for name in names):
        raise _invalid("databases", "must be names of databases")
    return names


def _require_room(before: Credentials, key: ApiKey) -> None:
    existing = _all_keys(before)
    if len(existing) >= KEYS_MAX:
        raise TooLarge(f"at most {KEYS_MAX} API keys are allowed; revoke some", limit=KEYS_MAX)
    if any(other.id == key.id for other in existing):
        raise AlreadyExists(f"the API key {key.id} already exists")


def _with(before: Credentials, new: _New, now: Timestamp) -> tuple[ApiKey, Credentials]:
    key = _key_of(new, now)
    if before.is_open and not key.is_permanent_admin:
        why = "must be admin, and the key must not expire: it turns authentication on"
        raise _invalid("role", f"of the first key {why}")
    _require_room(before, key)
    return key, replace(before, keys=(*before.keys, key))


def _with_limited(before: Credentials, limited: LimitedKey) -> Accounts:
    if before.is_open:
        raise _invalid("databases", "cannot limit the first key: it turns authentication on")
    _require_room(before, limited.key)
    return replace(before.accounts, limited_keys=(*before.accounts.limited_keys, limited))


def _without(before: Credentials, id: str) -> tuple[ApiKey, Credentials]:
    key = next((key for key in _all_keys(before) if key.id == id), None)
    if key is None:
        raise NotFound(f"there is no API key {id[:64]}")
    limited = tuple(other for other in before.accounts.limited_keys if other.key.id != id)
    after = Credentials(
        tuple(other for other in before.keys if other.id != id),
        replace(before.accounts, limited_keys=limited),
    )
    if not after.has_administrator:
        raise _invalid("id", "is the last admin key that does not expire; make another one first")
    return key, after


def _invalid(where: str, why: str) -> InvalidRequest:
    return InvalidRequest(f"{where} {why}", errors=[{"where": where, "why": why}])
