"""The API keys of the cluster: replicated state of the meta group, on top of the founding's.

A key is 256 random bits, shown once to who asked for it; the cluster keeps its SHA-256. Salts and
slow hashes protect passwords, which can be guessed; for random bits one round is enough. The id of
a key is how its hash begins, so whoever holds one can tell which it is.

Making and revoking are commands through the meta group's log, which has the table as one value:
the leader judges each change by the newest one, those in flight included. Every node reads its own
replica, which has a change within a heartbeat. Twice a second it looks how old that may be at most
(``coordinator/read/staleness.py``). Where it is old, or nobody knows, it asks the leader whether there is a
newer table, or all others, where the leader is out of reach. A node that knows of no table that was
the newest within a while (``trusted_ms``) cannot know what was revoked, and refuses. Two rules,
from the first key on:

- There is an ``admin`` key that does not expire, so nobody locks all others out, himself included.
- Without a key nobody is let in. There is no way back to a cluster that is open.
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
from cluster_core.replication.router import confirm
from cluster_core.storage import keys

__all__ = [
    "ANYBODY",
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
"""A replica of the meta group that is no older needs not ask."""

OPEN_AFTER_S: Final = 5.0
"""A node that starts and knows of no key waits so long at most to hear of the first one."""

_TABLE: Final = b"api-keys"
_BORROWED_KEY: Final = keys.state(META_GROUP, b"borrowed-keys")

Role = Literal["reader", "writer", "admin"]


class ApiKey(msgspec.Struct, array_like=True, frozen=True):
    """What is known of a key; several may have one ``name``, the principal of its requests."""

    id: str
    name: str
    role: Role
    digest: Digest
    """SHA-256 of the key."""
    created_at: Timestamp
    expires_at: Timestamp | None = None

    @property
    def keeps_the_door(self) -> bool:
        """Whether it can make other keys, for ever."""
        return self.role == "admin" and self.expires_at is None


ANYBODY: Final = ApiKey("", "", "admin", b"", 0)
"""Who asks a cluster that has no keys."""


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
_decode_changed: Final = msgspec.msgpack.Decoder(_Changed).decode
_decode_new: Final = msgspec.msgpack.Decoder(_New).decode


def id_of(digest: Digest) -> str:
    """The id of the key with this SHA-256."""
    return digest[:8].hex()


def initial_keys(digest: Digest) -> tuple[ApiKey, ...]:
    """Those with which a cluster begins: the one that its founding nodes were given, if any."""
    return (ApiKey(id_of(digest), "admin", "admin", digest, 0),) if digest else ()


class ApiKeys:
    """See the module. ``founded`` is the digest of the founding's key, or empty; ``now`` reads a
    clock that never goes back, so that a key does not come to life again; ``age_ms`` says how old
    the replica of the meta group here is at most, None where nobody knows."""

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
        """Up to where the meta group's log is in ``_table``."""
        self._table = self._founded
        self._by_id = _by_id(self._founded)
        self._started = asyncio.get_running_loop().time()
        self._current_at: float | None = None
        """In the loop's time: whatever was decided before it is in ``_table``."""
        meta.serve("keys.create", self._serve_create)
        meta.serve("keys.revoke", self._serve_revoke)
        meta.serve("keys.table", self._serve_table)
        meta.serve("keys.known", self._serve_known)

    # Who asks.

    def identify(self, digest: Digest | None, *, may_be_old: bool = False) -> ApiKey | None:
        """Whose key has this SHA-256 (None: there was none); ANYBODY while the cluster has no keys.

        None for a key that is unknown, expired or revoked. Raises Unavailable where this node
        cannot know, unless what it knows ``may_be_old``. It takes about 1 us.
        """
        self._refresh()
        if not may_be_old:
            self._require_current()
        if not self._table.keys:
            return ANYBODY
        key = None if digest is None else self._by_id.get(digest[:8])
        if key is None or digest is None or not compare_digest(key.digest, digest):
            return None
        return None if key.expires_at is not None and key.expires_at <= self._now() else key

    @property
    def is_current(self) -> bool:
        """Whether this node may let anybody in."""
        self._refresh()
        return self._is_current()

    def _is_current(self) -> bool:
        now = asyncio.get_running_loop().time()
        if self._current_at is not None and now - self._current_at <= self._trusted_s:
            return True
        if self._applied < 0:
            return False  # all that is known is how the cluster was founded
        # Without keys there is nothing to revoke; only the first one may have been missed.
        return not self._table.keys and now - self._started > OPEN_AFTER_S

    def _require_current(self) -> None:
        if not self._is_current():
            raise Unavailable(
                "this node is cut off from the others, and cannot know which API keys were revoked"
            )

    def _refresh(self) -> None:
        """Take over what the meta group has applied here."""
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
        """Ask for news of the table, until cancelled."""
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
            log.debug("the API keys, from others than the leader: %s", error.detail)
            soon = within(ASK_TIMEOUT_S)
            for answer in await self._meta.ask_peers("keys.known", self._known(), soon):
                self._take(answer)

    async def _ask_for_table(self, deadline: float) -> None:
        self._take(await self._meta.ask("keys.table", self._known(), deadline))

    def _known(self) -> bytes:
        return self._table.version.to_bytes(8, "big")

    def _take(self, answer: bytes) -> None:
        """Empty where there is nothing new."""
        if answer:
            self._learn(_decode_table(answer))

    async def _serve_known(self, peer: NodeId, body: bytes) -> bytes:
        self._refresh()
        return _unless_known(self._table, body)

    # What administrators ask.

    async def create(
        self,
        name: str,
        role: Role,
        digest: Digest,
        expires_at: Timestamp | None,
        deadline: float,
    ) -> ApiKey:
        """Let in who has the key with this SHA-256. Raises InvalidRequest, and TooLarge past
        KEYS_MAX."""
        if not re.fullmatch(KEY_NAME_PATTERN, name):
            raise _invalid("name", "must be 1 to 64 letters, digits, dots, hyphens, _ or @")
        new = _New(name, role, digest, expires_at)
        return await self._ask_for_change("keys.create", _encode(new), deadline)

    async def revoke(self, id: str, deadline: float) -> ApiKey:
        """Let the key in no more. Raises NotFound, InvalidRequest for the last that is needed."""
        return await self._ask_for_change("keys.revoke", id.encode(), deadline)

    async def list(self, deadline: float) -> tuple[ApiKey, ...]:
        """All keys that were not revoked, also those that have expired."""
        await self._ask_for_table(deadline)
        return self._table.keys

    async def _ask_for_change(self, method: str, body: bytes, deadline: float) -> ApiKey:
        """It holds here at once: whoever got a key at this node may use it there."""
        changed = _decode_changed(await self._meta.ask(method, body, deadline))
        self._learn(changed.table)
        return changed.key

    # At the meta leader.

    async def _serve_create(self, peer: NodeId, body: bytes) -> bytes:
        return await self._change(lambda table, now: _with(table, _decode_new(body), now))

    async def _serve_revoke(self, peer: NodeId, body: bytes) -> bytes:
        return await self._change(lambda table, _: _without(table, body.decode()))

    async def _change(
        self, change: Callable[[_Table, Timestamp], tuple[ApiKey, tuple[ApiKey, ...]]]
    ) -> bytes:
        """``change`` gives the key that it is about, and all keys that there are then."""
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
        return _encode(_Changed(key, table))

    def adopt(self, draft: Draft, evaluation: Evaluation, others: Sequence[ApiKey]) -> None:
        """Let in the keys of another cluster too, beside what else ``draft`` decides."""
        before = self._newest(evaluation)
        after = {key.id: key for key in (*others, *before.keys)}
        if len(after) > len(before.keys) and any(key.keeps_the_door for key in after.values()):
            table = _Table(before.version + 1, tuple(after.values()))
            draft.put(keys.state(META_GROUP, _TABLE), _encode(table))

    def borrow(self, draft: Draft, evaluation: Evaluation, others: Sequence[ApiKey]) -> None:
        """Let in the keys of the cluster that is followed, and no longer those that it had and has
        revoked. Keys that were made here stay."""
        before, lent = self._newest(evaluation), evaluation.plain(_BORROWED_KEY) or b""
        ids = _ids_of(others)
        if ids == lent and set(others) <= set(before.keys):
            return
        gone = set(lent.decode().split())
        after = {
            key.id: key for key in (*(one for one in before.keys if one.id not in gone), *others)
        }
        if any(key.keeps_the_door for key in after.values()):
            table = _Table(before.version + 1, tuple(after.values()))
            draft.put(keys.state(META_GROUP, _TABLE), _encode(table))
            draft.put(_BORROWED_KEY, ids)

    def lend_all(self, draft: Draft, evaluation: Evaluation) -> None:
        """The cluster that has borrowed these keys says from now on which of them count."""
        draft.put(_BORROWED_KEY, _ids_of(self._newest(evaluation).keys))

    async def _serve_table(self, peer: NodeId, body: bytes) -> bytes:
        """The newest table, or nothing where the one who asks has it."""
        replica, evaluation = self._meta.leading()
        table = self._newest(evaluation)
        await confirm(replica)
        return _unless_known(table, body)

    def _newest(self, evaluation: Evaluation) -> _Table:
        value = evaluation.plain(keys.state(META_GROUP, _TABLE))
        return self._founded if value is None else _decode_table(value)


def _unless_known(table: _Table, version: bytes) -> bytes:
    return b"" if table.version == int.from_bytes(version, "big") else _encode(table)


def _ids_of(some: Sequence[ApiKey]) -> bytes:
    return " ".join(key.id for key in some).encode()


def _by_id(table: _Table) -> dict[bytes, ApiKey]:
    return {key.digest[:8]: key for key in table.keys}


def _with(table: _Table, new: _New, now: Timestamp) -> tuple[ApiKey, tuple[ApiKey, ...]]:
    key = ApiKey(id_of(new.digest), new.name, new.role, new.digest, now, new.expires_at)
    if key.expires_at is not None and key.expires_at <= now:
        raise _invalid("expires_at", "is over already")
    if not table.keys and not key.keeps_the_door:
        why = "must be admin, and not expire: from this key on everybody needs one"
        raise _invalid("role", f"of the first key {why}")
    if len(table.keys) >= KEYS_MAX:
        raise TooLarge(f"there may be {KEYS_MAX} API keys; revoke some", limit=KEYS_MAX)
    if any(other.id == key.id for other in table.keys):
        raise AlreadyExists(f"there is an API key {key.id}")
    return key, (*table.keys, key)


def _without(table: _Table, id: str) -> tuple[ApiKey, tuple[ApiKey, ...]]:
    key = next((one for one in table.keys if one.id == id), None)
    if key is None:
        raise NotFound(f"there is no API key {id[:64]}")
    rest = tuple(one for one in table.keys if one is not key)
    if not any(one.keeps_the_door for one in rest):
        raise _invalid("id", "is the last admin key that does not expire; make another one first")
    return key, rest


def _invalid(where: str, why: str) -> InvalidRequest:
    return InvalidRequest(f"{where} {why}", errors=[{"where": where, "why": why}])
