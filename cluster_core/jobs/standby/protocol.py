"""Standby replication protocol: requests, responses, and the link to the primary.

Every request names the cluster it is meant for, and only that cluster serves it, because an address
may now lead to another cluster or back to the sender. Requests may be repeated or arrive late.
"""

import asyncio
import math
from collections.abc import Callable
from contextlib import nullcontext
from copy import copy
from typing import Annotated, Final, Literal

import msgspec
from msgspec import Meta

from cluster_core.catalog.access.stored_credentials import ACCOUNTS_BYTES_MAX, REMOVALS_MAX, size_of
from cluster_core.catalog.credentials import (
    KEYS_MAX,
    NO_ACCOUNTS,
    Accounts,
    ApiKey,
    Credentials,
    id_of,
)
from cluster_core.catalog.database_table import DatabaseId
from cluster_core.catalog.databases import DATABASES_MAX, PARTITIONS_MAX
from cluster_core.catalog.manifest_file import CLUSTER_PATTERN
from cluster_core.common.config import INDEXES_CEILING
from cluster_core.common.partitions import Partitions
from cluster_core.common.ports import OtherCluster
from cluster_core.common.scheduling.deadlines import now, within
from cluster_core.common.types import Timestamp
from cluster_core.common.wire import UNREADABLE
from cluster_core.errors import InvalidRequest, KotobaError, NotFound, Unavailable
from cluster_core.graph.indexes.definitions import IndexDefinition, target_of
from cluster_core.jobs.archive.rows import is_label
from cluster_core.jobs.standby.state import StandbyState
from cluster_core.replication.mode import ModeName

__all__ = [
    "ASK_TIMEOUT_S",
    "ListedDatabase",
    "Place",
    "PrimaryLink",
    "PrimaryResponse",
    "StandbyRequest",
    "change_in",
    "decode_asked",
    "encode",
]

ASK_TIMEOUT_S: Final = 10.0
RENEW_EVERY_S: Final = 30.0

REQUESTS_MAX: Final = 16
"""The most concurrent requests for the databases other than ``neo4j``."""

_TEXT_MAX: Final = 1 << 10
"""The length limit of a message or name."""

_Time = Annotated[int, Meta(ge=0, lt=1 << 62)]
_Label = Annotated[str, Meta(max_length=_TEXT_MAX)]
_What = Literal[
    "begin", "copy", "window", "databases", "credentials", "fence", "hand_over", "give_way", "end"
]

Place = tuple[Annotated[int, Meta(ge=0, lt=1 << 16)], bytes]
"""A partition, and a cursor in it."""


class StandbyRequest(msgspec.Struct, array_like=True, frozen=True):
    """A request from a standby to its primary.

    - ``begin``: pin history for the standby.
    - ``copy``: return a segment of the snapshot at ``upto``.
    - ``window``: return the changes from ``after`` to ``upto``, or for at most ``span``.
    - ``databases``: list the databases other than ``neo4j``, and the roles with read rules.
    - ``credentials``: return them to a former primary, which the receiver has fenced.
    - ``fence``: refuse writes until the switchover ``switch`` ends.
    - ``hand_over``: become a standby of the sender.
    - ``give_way``: the sender was promoted without the primary, with its writes up to ``after``.
    - ``end``: remove the pin.
    """

    what: _What
    follower: Annotated[str, Meta(pattern=CLUSTER_PATTERN)]
    partition_count: int
    source: Annotated[str, Meta(max_length=64)]
    """The primary's cluster id; empty in the first request."""
    after: _Time = 0
    upto: _Time = 0
    span: _Time = 0
    place: Place = (0, b"")
    renews: bool = False
    """If true, the pin moves to ``needed`` and its lease is renewed."""
    switch: _Time = 0
    indexes_digest: bytes = b""
    """The digest of the indexes that the standby already has, from an earlier response."""
    cluster_version: int = 0
    """The standby's. A primary refuses one below the floor."""
    database: DatabaseId = 0
    """The primary's id of the database that has ``place``. ``partition_count`` is its copy's."""
    needed: _Time = 0
    """With ``renews``, the time from which any database needs history."""
    mirrors: Annotated[dict[DatabaseId, DatabaseId], Meta(max_length=DATABASES_MAX)] = {}
    """For ``hand_over``, the standby's id of each of the primary's other databases."""


class ListedDatabase(msgspec.Struct, array_like=True, frozen=True, kw_only=True):
    """A database of the primary (``listing.py``)."""

    id: Annotated[int, Meta(ge=1, lt=1 << 32)]
    name: Annotated[str, Meta(max_length=63)]
    partition_count: Annotated[int, Meta(ge=1, le=PARTITIONS_MAX)]
    is_restoring: bool
    begins: _Time
    """The time at which it opened after a restore."""
    closed: _Time
    quiet_since: _Time
    """Nothing was written between this time and ``closed``."""
    indexes_digest: Annotated[bytes, Meta(max_length=32)]


class PrimaryResponse(msgspec.Struct, array_like=True, frozen=True):
    """The primary's response. Each kind of request uses only some of the fields."""

    cluster: Annotated[str, Meta(pattern=CLUSTER_PATTERN)]
    now: _Time
    mode: ModeName
    standby_state: StandbyState = StandbyState()
    upto: _Time = 0
    pages: list[bytes] = []
    place: Place | None = None
    """The place to continue from, if more remains."""
    indexes: Annotated[list[IndexDefinition], Meta(max_length=INDEXES_CEILING)] = []
    api_keys: Annotated[list[ApiKey], Meta(max_length=KEYS_MAX)] = []
    indexes_digest: Annotated[bytes, Meta(max_length=32)] = b""
    """If it equals the request's, ``indexes`` is left out."""
    accounts: Accounts = NO_ACCOUNTS
    has_databases: bool = False
    databases: Annotated[list[ListedDatabase], Meta(max_length=DATABASES_MAX)] = []
    retired_level: int = 5
    """Constant: a standby of 0.9.0 adopts it as its compatibility level."""
    partition_count: Annotated[int, Meta(ge=0, lt=1 << 16)] = 0
    """The count to which places and idempotency records refer; 0 if it is the request's."""
    removed: Annotated[list[_Label], Meta(max_length=2 * REMOVALS_MAX)] = []
    """For ``begin``, the labels of the credentials that the primary remembers having removed."""
    cluster_version: int = 0
    """The primary's, which becomes the standby in a switchover."""

    @property
    def credentials(self) -> Credentials:
        return Credentials(tuple(self.api_keys), self.accounts)

    def is_sound(self) -> bool:
        """Validate the fields that end up in the meta group's log and in every status."""
        standby_state, indexes = self.standby_state, self.indexes
        names = [one.name for one in indexes if one.name]
        return (
            all(map(_is_time, (standby_state.applied, standby_state.fenced_at)))
            and len(standby_state.refusal) <= _TEXT_MAX
            and all(map(_is_key, self.api_keys))
            and all(_is_key(limited.key) for limited in self.accounts.limited_keys)
            and size_of(self.accounts) <= 2 * ACCOUNTS_BYTES_MAX
            and all(map(_is_index, indexes))
            and len(set(map(target_of, indexes))) == len(indexes)
            and len(set(names)) == len(names)
        )


def _is_time(timestamp: Timestamp) -> bool:
    return 0 <= timestamp < 1 << 62


def _is_key(key: ApiKey) -> bool:
    is_named = len(key.digest) == 32 and key.id == id_of(key.digest) and len(key.name) <= 64
    return is_named and _is_time(key.created_at) and (key.expires_at or 0) >= 0


def _is_index(index: IndexDefinition) -> bool:
    names = (index.label, index.property, index.kind, *index.unique, *index.composite)
    if names == ("", "", "lookup"):
        names = names[2:]
    elif index.search is not None and names[:2] == ("", ""):
        names = (*names[2:], *index.search.labels)
    is_short = max(len(names), *map(len, (*names, index.name, index.property_type))) <= _TEXT_MAX
    return is_short and all(map(is_label, names)) and index.unique[:1] in ((), (index.property,))


encode: Final = msgspec.msgpack.Encoder().encode
_decode_asked: Final = msgspec.msgpack.Decoder(StandbyRequest).decode
_decode_any_answer: Final = msgspec.msgpack.Decoder(PrimaryResponse).decode


def _decode_answer(body: bytes) -> PrimaryResponse:
    answer = _decode_any_answer(body)
    if not answer.is_sound():
        raise msgspec.ValidationError("invalid response")
    return answer


def change_in(body: bytes) -> str:
    """Return the kind of a request that changes the primary, or "" if it is a poll or malformed."""
    try:
        what = decode_asked(body).what
    except InvalidRequest:
        return ""
    return "" if what in ("copy", "window", "databases", "credentials") else what


def decode_asked(body: bytes) -> StandbyRequest:
    """Raises InvalidRequest."""
    try:
        return _decode_asked(body)
    except UNREADABLE:
        raise InvalidRequest("this is not a valid request from a standby") from None


class PrimaryLink:
    """The standby's client for the primary, on behalf of one database.

    ``needed()`` returns the time from which any database needs history.
    """

    def __init__(
        self,
        other: OtherCluster,
        cluster_id: str,
        partitions: Partitions,
        *,
        cluster_version: Callable[[], int],
        needed: Callable[[], Timestamp],
    ) -> None:
        self._other = other
        self._cluster_id = cluster_id
        self._partitions = partitions
        self._cluster_version = cluster_version
        self._needed = needed
        self._slots = asyncio.Semaphore(REQUESTS_MAX)
        self._answered = ""
        """The address that responded last."""
        self._renew_at = 0.0
        self.primary_version = 0
        """The cluster version in the last response."""

    def for_database(self, partitions: Partitions, *, renews: bool) -> PrimaryLink:
        """Return the link of another database. Only a long copy needs to renew the pin."""
        link = copy(self)
        link._partitions = partitions
        link._renew_at = within(RENEW_EVERY_S) if renews else math.inf
        return link

    def is_renewal_due(self) -> bool:
        """Return True only periodically: moving a pin costs the primary an entry in every log."""
        is_due = now() >= self._renew_at
        if is_due:
            self._renew_at = within(RENEW_EVERY_S)
        return is_due

    async def greet(self, address: str) -> PrimaryResponse:
        """Send ``begin`` to the cluster at ``address``. Raises InvalidRequest on any failure."""
        if address not in self._other.addresses:
            raise InvalidRequest(
                f"{address} is not among the --primary-addresses of this server: start all servers "
                "with the addresses of the other cluster there"
            )
        try:
            return await self._ask_at(address, self._asked("begin", ""))
        except KotobaError as error:
            raise InvalidRequest(error.detail) from None

    async def ask(
        self,
        standby_state: StandbyState,
        what: _What,
        **more: Timestamp | Place | bool | bytes | dict[DatabaseId, DatabaseId],
    ) -> PrimaryResponse:
        """Try each address in turn. If all fail, prefer an error other than NotFound."""
        asked = msgspec.structs.replace(
            self._asked(what, standby_state.other),
            database=standby_state.source,
            needed=self._needed() if more.get("renews") else 0,
            **more,
        )
        async with self._slots if asked.database else nullcontext():
            return await self._ask_any(asked, standby_state.address)

    async def _ask_any(self, asked: StandbyRequest, preferred: str) -> PrimaryResponse:
        first = (self._answered, preferred)
        errors: list[KotobaError] = []
        for address in sorted(self._other.addresses, key=lambda one: [one != it for it in first]):
            try:
                answer = await self._ask_at(address, asked)
            except KotobaError as error:
                errors.append(error)
            else:
                self._answered, self.primary_version = address, answer.cluster_version
                return answer
        none = Unavailable(
            "servers need --primary-addresses, with the addresses of the other cluster"
        )
        raise min(errors, key=lambda error: isinstance(error, NotFound), default=none)

    def _asked(self, what: _What, source: str) -> StandbyRequest:
        return StandbyRequest(
            what,
            self._cluster_id,
            self._partitions.count,
            source,
            cluster_version=self._cluster_version(),
        )

    async def _ask_at(self, address: str, asked: StandbyRequest) -> PrimaryResponse:
        """Raises NotFound if another cluster is at the address, and Unavailable for other
        errors.
        """
        try:
            async with asyncio.timeout(ASK_TIMEOUT_S):
                return _decode_answer(await self._other.ask(address, encode(asked)))
        except NotFound as error:
            raise NotFound(f"{address}: {error.detail[:500]}") from None
        except KotobaError as error:
            why = error.detail[:500]
        except TimeoutError:
            why = f"no response within {ASK_TIMEOUT_S:g} s"
        except UNREADABLE:
            why = "its response is not valid for this version"
        raise Unavailable(f"{address}: {why}")
