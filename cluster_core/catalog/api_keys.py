"""API key catalog: the key table that the meta group replicates, and authentication against it.

A key is 256 random bits, shown once to its creator; the cluster stores its SHA-256. Salts and slow
hashes protect guessable passwords; one round is enough for random bits. A key's id is a prefix of
its hash, so the holder of a key can derive the id.

Creation and revocation are commands in the meta group's log, which stores the table as one value.
The leader validates each change against the newest table, including changes in flight. Every server
reads its own replica, which receives a change within a heartbeat, and checks that replica's
staleness bound twice a second (``coordinator/read/staleness.py``). If the bound is high or unknown,
it asks the leader for a newer table, or all peers if the leader is unreachable. A server that has
not confirmed its table within ``trusted_ms`` cannot know what was revoked, and refuses requests.

Two invariants hold from the first key on:

- An ``admin`` key that does not expire exists, so administrators cannot be locked out.
- Every request needs a key. The cluster cannot become open again.
"""

from __future__ import annotations

import asyncio
import logging
import re
from collections.abc import Callable, Sequence
from hmac import compare_digest
from typing import Final, Literal

import msgspec

from cluster_core.catalog.meta_group import MetaGroup
from cluster_core.common.config import KeyConfig
from cluster_core.common.deadlines import within
from cluster_core.common.types import META_GROUP, Digest, NodeId, Timestamp
from cluster_core.errors import (
    AlreadyExists,
    InvalidRequest,
    KotobaError,
    NotFound,
    TooLarge,
    Unavailable,
)
from cluster_core.replication.evaluation import Draft, Evaluation
from cluster_core.replication.methods import TEXT, Codec, Method, RequestT
from cluster_core.replication.router import confirm
from cluster_core.storage import keys

__all__ = [
    "ANONYMOUS",
    "KEYS_MAX",
    "KEY_NAME_PATTERN",
    "ApiKey",
    "ApiKeys",
    "Role",
    "id_of",
    "initial_keys",
]

log = logging.getLogger("kotoba.keys")

KEYS_MAX: Final = 1_000
"""The table is one value of 0.1 kB a key, written whole with each change."""

KEY_NAME_PATTERN: Final = r"^[A-Za-z0-9._@-]{1,64}$"

ASK_EVERY_S: Final = 0.5
ASK_TIMEOUT_S: Final = 2.0

NEW_MS: Final = 2_000
"""A replica of the meta group that is at most this stale need not ask the leader."""

OPEN_AFTER_S: Final = 5.0
"""The longest that a starting server without keys waits to learn whether any exist."""

_TABLE: Final = b"api-keys"
_BORROWED_KEY: Final = keys.state(META_GROUP, b"borrowed-keys")

Role = Literal["reader", "writer", "admin"]


class ApiKey(msgspec.Struct, array_like=True, frozen=True):
    """A stored API key. ``name`` is the principal of its requests; keys may share a name."""

    id: str
    name: str
    role: Role
    digest: Digest
    """SHA-256 of the key."""
    created_at: Timestamp
    expires_at: Timestamp | None = None

    @property
    def is_permanent_admin(self) -> bool:
        """True for an admin key that does not expire, and so can always create other keys."""
        return self.role == "admin" and self.expires_at is None


ANONYMOUS: Final = ApiKey("", "", "admin", b"", 0)
"""The anonymous principal of a cluster without keys."""


class _Table(msgspec.Struct, array_like=True, frozen=True):
    version: int
    keys: tuple[ApiKey, ...]


class _New(msgspec.Struct, array_like=True, frozen=True):
    name: str
    role: Role
    digest: Digest
    expires_at: Timestamp | None


class _Changed(msgspec.Struct, array_like=True, frozen=True):
    key: ApiKey
    table: _Table


_encode: Final = msgspec.msgpack.Encoder().encode
_decode_table: Final = msgspec.msgpack.Decoder(_Table).decode

_CREATE: Final = Method("keys.create", _New, _Changed)
_REVOKE: Final = Method("keys.revoke", TEXT, _Changed)
_NEWEST: Final = Method("keys.table", Codec.unsigned(8), Codec.optional(_Table))
_KNOWN: Final = Method("keys.known", Codec.unsigned(8), Codec.optional(_Table))


def id_of(digest: Digest) -> str:
    """The id of the key with this SHA-256."""
    return digest[:8].hex()


def initial_keys(digest: Digest) -> tuple[ApiKey, ...]:
    """Return the keys of a new cluster: the admin key given at bootstrap, if any."""
    return (ApiKey(id_of(digest), "admin", "admin", digest, 0),) if digest else ()


class ApiKeys:
    """Authenticates requests against the key table, and changes it through the meta group.

    ``founded`` is the digest of the initial admin key, or empty. ``now`` must be monotonic, so that
    an expired key never becomes valid again. ``age_ms`` returns the staleness bound of the local
    meta replica, or None if it is unknown.
    """

    def __init__(
        self,
        meta: MetaGroup,
        config: KeyConfig,
        founded: Digest,
        now: Callable[[], Timestamp],
        age_ms: Callable[[], int | None],
    ) -> None:
        self._meta = meta
        self._trusted_s = config.trusted_ms / 1000
        self._now = now
        self._age_ms = age_ms
        self._founded = _Table(0, initial_keys(founded))
        self._applied = -1
        """The meta group's applied index that ``_table`` reflects."""
        self._table = self._founded
        self._by_id = _by_id(self._founded)
        self._started = asyncio.get_running_loop().time()
        self._current_at: float | None = None
        """An event-loop time before which every committed change is in ``_table``."""
        meta.serve(_CREATE, self._serve_create)
        meta.serve(_REVOKE, self._serve_revoke)
        meta.serve(_NEWEST, self._serve_table)
        meta.serve(_KNOWN, self._serve_known)

    # Authentication.

    def identify(self, digest: Digest | None, *, may_be_old: bool = False) -> ApiKey | None:
        """Return the key with this SHA-256 digest, or ANONYMOUS while the cluster has no keys.

        Returns None for a missing, unknown, expired or revoked key. Raises Unavailable if the table
        may be out of date, unless ``may_be_old``. Takes about 1 us.
        """
        self._refresh()
        if not may_be_old:
            self._require_current()
        if not self._table.keys:
            return ANONYMOUS
        key = None if digest is None else self._by_id.get(digest[:8])
        if key is None or digest is None or not compare_digest(key.digest, digest):
            return None
        return None if key.expires_at is not None and key.expires_at <= self._now() else key

    @property
    def is_current(self) -> bool:
        """True if the key table is recent enough to authenticate requests."""
        self._refresh()
        return self._is_current()

    def _is_current(self) -> bool:
        now = asyncio.get_running_loop().time()
        if self._current_at is not None and now - self._current_at <= self._trusted_s:
            return True
        if self._applied < 0:
            return False  # only the initial table is known
        # Without keys there is nothing to revoke; only the first one may have been missed.
        return not self._table.keys and now - self._started > OPEN_AFTER_S

    def _require_current(self) -> None:
        if not self._is_current():
            raise Unavailable(
                "this server is cut off from the others and cannot know which API keys were revoked"
            )

    def _refresh(self) -> None:
        """Load the table from the local meta replica, if that has advanced."""
        replica = self._meta.replica
        if replica is not None and replica.applied != self._applied:
            self._applied = replica.applied
            value = replica.state(_TABLE)
            if value is not None:
                self._learn(_decode_table(value))

    def _learn(self, table: _Table) -> None:
        if table.version > self._table.version:
            self._table, self._by_id = table, _by_id(table)

    async def run(self) -> None:
        """Keep the table current, until cancelled."""
        loop = asyncio.get_running_loop()
        while True:
            asked = loop.time()
            await self._ask_for_news(asked)
            await asyncio.sleep(max(0.0, asked + ASK_EVERY_S - loop.time()))

    async def _ask_for_news(self, now: float) -> None:
        age_ms = self._age_ms()
        if age_ms is not None and age_ms <= NEW_MS:
            self._refresh()
            self._current_at = now - age_ms / 1000
            return
        try:
            await self._ask_for_table(within(ASK_TIMEOUT_S))
            self._current_at = now
        except KotobaError as error:
            log.debug("asking peers for the API keys, because the leader failed: %s", error.detail)
            soon = within(ASK_TIMEOUT_S)
            for answer in await self._meta.ask_peers(_KNOWN, self._table.version, soon):
                self._take(answer)

    async def _ask_for_table(self, deadline: float) -> None:
        self._take(await self._meta.ask(_NEWEST, self._table.version, deadline))

    def _take(self, table: _Table | None) -> None:
        """Adopt the table in a response, which is None if the table is unchanged."""
        if table is not None:
            self._learn(table)

    async def _serve_known(self, peer: NodeId, version: int) -> _Table | None:
        self._refresh()
        return _unless_known(self._table, version)

    # Administration.

    async def create(
        self,
        name: str,
        role: Role,
        digest: Digest,
        expires_at: Timestamp | None,
        deadline: float,
    ) -> ApiKey:
        """Register the key with this SHA-256. Raises InvalidRequest, or TooLarge at KEYS_MAX."""
        if not re.fullmatch(KEY_NAME_PATTERN, name):
            raise _invalid("name", "must be 1 to 64 letters, digits, dots, hyphens, _ or @")
        new = _New(name, role, digest, expires_at)
        return await self._ask_for_change(_CREATE, new, deadline)

    async def revoke(self, id: str, deadline: float) -> ApiKey:
        """Revoke a key. Raises NotFound, or InvalidRequest for the last permanent admin key."""
        return await self._ask_for_change(_REVOKE, id, deadline)

    async def list(self, deadline: float) -> tuple[ApiKey, ...]:
        """Return all keys that have not been revoked, including expired ones."""
        await self._ask_for_table(deadline)
        return self._table.keys

    async def _ask_for_change(
        self, method: Method[RequestT, _Changed], request: RequestT, deadline: float
    ) -> ApiKey:
        """Commit a change and adopt it at once, so that a new key works on this server."""
        changed = await self._meta.ask(method, request, deadline)
        self._learn(changed.table)
        return changed.key

    # At the meta leader.

    async def _serve_create(self, peer: NodeId, new: _New) -> _Changed:
        return await self._change(lambda table, now: _with(table, new, now))

    async def _serve_revoke(self, peer: NodeId, id: str) -> _Changed:
        return await self._change(lambda table, _: _without(table, id))

    async def _change(
        self, change: Callable[[_Table, Timestamp], tuple[ApiKey, tuple[ApiKey, ...]]]
    ) -> _Changed:
        """Propose ``change``, which returns the affected key and the new list of keys."""
        replica, evaluation = self._meta.leading()
        before = self._newest(evaluation)
        try:
            key, after = change(before, self._now())
        except KotobaError:
            await confirm(replica)
            raise
        draft = self._meta.draft(replica)
        table = _Table(before.version + 1, after)
        draft.put(keys.state(META_GROUP, _TABLE), _encode(table))
        await self._meta.propose(replica, draft)
        return _Changed(key, table)

    def adopt(self, draft: Draft, evaluation: Evaluation, others: Sequence[ApiKey]) -> None:
        """Add the keys of another cluster to the table, as part of ``draft``."""
        before = self._newest(evaluation)
        after = {key.id: key for key in (*others, *before.keys)}
        if len(after) > len(before.keys) and any(key.is_permanent_admin for key in after.values()):
            table = _Table(before.version + 1, tuple(after.values()))
            draft.put(keys.state(META_GROUP, _TABLE), _encode(table))

    def borrow(self, draft: Draft, evaluation: Evaluation, others: Sequence[ApiKey]) -> None:
        """Mirror the primary's keys on a standby, dropping those that the primary has revoked. Keys
        created locally stay.
        """
        before, lent = self._newest(evaluation), evaluation.plain(_BORROWED_KEY) or b""
        ids = _ids_of(others)
        if ids == lent and set(others) <= set(before.keys):
            return
        gone = set(lent.decode().split())
        after = {
            key.id: key for key in (*(one for one in before.keys if one.id not in gone), *others)
        }
        if any(key.is_permanent_admin for key in after.values()):
            table = _Table(before.version + 1, tuple(after.values()))
            draft.put(keys.state(META_GROUP, _TABLE), _encode(table))
            draft.put(_BORROWED_KEY, ids)

    def mark_all_borrowed(self, draft: Draft, evaluation: Evaluation) -> None:
        """Mark all keys as borrowed, so that the new primary controls their revocation."""
        draft.put(_BORROWED_KEY, _ids_of(self._newest(evaluation).keys))

    async def _serve_table(self, peer: NodeId, version: int) -> _Table | None:
        """Return the newest table, or None if the caller has it."""
        replica, evaluation = self._meta.leading()
        table = self._newest(evaluation)
        await confirm(replica)
        return _unless_known(table, version)

    def _newest(self, evaluation: Evaluation) -> _Table:
        value = evaluation.plain(keys.state(META_GROUP, _TABLE))
        return self._founded if value is None else _decode_table(value)


def _unless_known(table: _Table, version: int) -> _Table | None:
    return None if table.version == version else table


def _ids_of(some: Sequence[ApiKey]) -> bytes:
    return " ".join(key.id for key in some).encode()


def _by_id(table: _Table) -> dict[bytes, ApiKey]:
    return {key.digest[:8]: key for key in table.keys}


def _with(table: _Table, new: _New, now: Timestamp) -> tuple[ApiKey, tuple[ApiKey, ...]]:
    key = ApiKey(id_of(new.digest), new.name, new.role, new.digest, now, new.expires_at)
    if key.expires_at is not None and key.expires_at <= now:
        raise _invalid("expires_at", "is in the past")
    if not table.keys and not key.is_permanent_admin:
        why = "must be admin, and the key must not expire: it turns authentication on"
        raise _invalid("role", f"of the first key {why}")
    if len(table.keys) >= KEYS_MAX:
        raise TooLarge(f"at most {KEYS_MAX} API keys are allowed; revoke some", limit=KEYS_MAX)
    if any(other.id == key.id for other in table.keys):
        raise AlreadyExists(f"the API key {key.id} already exists")
    return key, (*table.keys, key)


def _without(table: _Table, id: str) -> tuple[ApiKey, tuple[ApiKey, ...]]:
    key = next((one for one in table.keys if one.id == id), None)
    if key is None:
        raise NotFound(f"there is no API key {id[:64]}")
    rest = tuple(one for one in table.keys if one is not key)
    if not any(one.is_permanent_admin for one in rest):
        raise _invalid("id", "is the last admin key that does not expire; make another one first")
    return key, rest


def _invalid(where: str, why: str) -> InvalidRequest:
    return InvalidRequest(f"{where} {why}", errors=[{"where": where, "why": why}])
