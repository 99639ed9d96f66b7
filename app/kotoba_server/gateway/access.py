"""Who may do what: one table of routes and roles, and what each API key may take of this node.

It is asked ahead of every request, before its body is read. A route that is missing in the table is
refused, also to an admin.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping
from contextlib import AbstractContextManager, contextmanager
from functools import lru_cache
from hashlib import sha256
from math import ceil
from secrets import token_urlsafe
from time import monotonic
from typing import Any, Final, Literal, NamedTuple

from starlette.convertors import StringConvertor, register_url_convertor
from starlette.routing import BaseRoute, Match, Mount, compile_path
from starlette.types import Message, Receive, Scope, Send

from cluster_core.catalog.api_keys import ApiKey, Role
from cluster_core.common.types import Digest
from cluster_core.errors import KotobaError, OutcomeUnknown
from kotoba_server.audit import AuditLog
from kotoba_server.gateway.ports import Database
from kotoba_server.gateway.problems import Forbidden, RateLimited, Unauthorized

__all__ = [
    "OPEN",
    "READ",
    "ROLES",
    "ROUTES",
    "Access",
    "Need",
    "digest_of",
    "identity_of",
    "new_key",
]

_RANK: Final[dict[Role, int]] = {"reader": 0, "writer": 1, "admin": 2}

WEBSOCKET: Final = "WEBSOCKET"
"""In place of a method."""

KEY_BYTES_MAX: Final = 256

IDEMPOTENCY_S: Final = 3_600
"""An Idempotency-Key is remembered for so long at most."""


class _AnyText(StringConvertor):
    """Also with slashes and ends of lines. A ``path`` stops at the latter, so that two of them in a
    route take minutes to find that a long path with both is none of theirs."""

    regex = r"[\s\S]*"


register_url_convertor("text", _AnyText())


class Need(NamedTuple):
    """The smallest role that a route is for; None: it is for everybody, without a key."""

    role: Role | None
    may_be_old: bool = False
    """Also at a node that cannot know which keys were revoked: it must be able to say what is wrong
    with it."""


OPEN: Final = Need(None)
WATCH: Final = Need("reader", may_be_old=True)
READ: Final = Need("reader")
WRITE: Final = Need("writer")
ADMIN: Final = Need("admin")

ROUTES: Final[dict[tuple[str, str], Need]] = {
    ("GET", "/livez"): OPEN,
    ("GET", "/readyz"): OPEN,
    ("GET", "/docs"): OPEN,
    ("GET", "/redoc"): OPEN,
    ("GET", "/docs-static/{file:path}"): OPEN,
    ("GET", "/openapi.json"): OPEN,
    ("GET", "/asyncapi.json"): OPEN,
    ("GET", "/dashboard"): OPEN,
    ("GET", "/dashboard/{file:path}"): OPEN,
    ("GET", "/"): WATCH,
    ("GET", "/metrics"): WATCH,
    ("GET", "/metrics/targets"): WATCH,
    ("GET", "/v1/status"): WATCH,
    ("GET", "/v1/health"): WATCH,
    ("GET", "/v1/issues"): WATCH,
    ("GET", "/v1/members"): WATCH,
    ("GET", "/v1/rebalance"): WATCH,
    ("GET", "/v1/distribution"): WATCH,
    ("GET", "/v1/partitions"): WATCH,
    ("GET", "/v1/partitions/of"): WATCH,
    ("GET", "/v1/partitions/{partition}"): WATCH,
    ("GET", "/v1/nodes/{cid}"): READ,
    ("GET", "/v1/nodes/{cid}/edges"): READ,
    ("GET", "/v1/nodes/{cid}/history"): READ,
    ("GET", "/v1/edges/{cid}"): READ,
    ("GET", "/v1/blocks/{cid}"): READ,
    ("POST", "/v1/blocks"): READ,
    ("POST", "/v1/query"): READ,
    ("POST", "/v1/query/explain"): READ,
    ("POST", "/v1/cypher"): READ,  # and then what its statement needs
    ("GET", "/v1/indexes"): READ,
    (WEBSOCKET, "/v1/events"): READ,
    ("POST", "/v1/operations"): WRITE,
    ("POST", "/v1/operations/batch"): WRITE,
    ("POST", "/v1/transactions"): WRITE,
    ("DELETE", "/v1/nodes"): WRITE,
    ("DELETE", "/v1/edges"): WRITE,
    ("POST", "/v1/indexes"): ADMIN,
    ("DELETE", "/v1/indexes/{label:text}/{property:text}"): ADMIN,
    ("DELETE", "/v1/members/{node_id}"): ADMIN,
    ("PATCH", "/v1/members/{node_id}"): ADMIN,
    ("POST", "/v1/rebalance"): ADMIN,
    ("POST", "/v1/partitions/{partition}/leader"): ADMIN,
    ("GET", "/v1/follow"): ADMIN,
    ("POST", "/v1/follow"): ADMIN,
    ("DELETE", "/v1/follow"): ADMIN,
    ("POST", "/v1/follow/switch"): ADMIN,
    ("POST", "/v1/follow/promote"): ADMIN,
    ("POST", "/v1/follow/stop"): ADMIN,
    ("POST", "/v1/followers"): ADMIN,
    ("GET", "/v1/restore"): ADMIN,
    ("POST", "/v1/restore"): ADMIN,
    ("DELETE", "/v1/restore"): ADMIN,
    ("POST", "/v1/restore/insist"): ADMIN,
    ("PUT", "/v1/loads/{initial}"): ADMIN,
    ("PUT", "/v1/loads/{initial}/pages"): ADMIN,
    ("POST", "/v1/loads/{initial}/finish"): ADMIN,
    ("GET", "/v1/backups"): ADMIN,
    ("POST", "/v1/backups"): ADMIN,
    ("DELETE", "/v1/backups/{id}"): ADMIN,
    ("GET", "/v1/pins"): ADMIN,
    ("GET", "/v1/pins/{name}"): ADMIN,
    ("PUT", "/v1/pins/{name}"): ADMIN,
    ("DELETE", "/v1/pins/{name}"): ADMIN,
    ("GET", "/v1/archive"): ADMIN,
    ("GET", "/v1/keys"): ADMIN,
    ("POST", "/v1/keys"): ADMIN,
    ("DELETE", "/v1/keys/{id}"): ADMIN,
}

_OF_STATEMENTS: Final = {"read": READ, "write": WRITE, "schema": ADMIN}

ROLES: Final = {
    (method, re.sub(":[a-z]+}", "}", path)): need.role for (method, path), need in ROUTES.items()
}
"""By the paths of the OpenAPI document."""

_VISITOR: Final = ApiKey("", "", "reader", b"", 0)
"""Who asks for what is open to everybody."""


def new_key() -> str:
    """256 random bits as text; programs that look for secrets in files know them by the prefix."""
    return f"kotoba_{token_urlsafe(32)}"


def digest_of(key: str | bytes) -> Digest:
    """What the cluster keeps of a key."""
    return sha256(key.encode() if isinstance(key, str) else key).digest()


def identity_of(scope: Mapping[str, Any]) -> ApiKey:
    """Whose request this is."""
    identity: ApiKey = scope["state"]["identity"]
    return identity


class Access:
    """See the module. ``routes`` are those of the framework. With ``wants_keys`` nobody gets in
    without one, though the cluster may have none yet."""

    def __init__(
        self,
        database: Database,
        routes: Iterable[BaseRoute],
        audit: AuditLog,
        *,
        wants_keys: bool = False,
    ) -> None:
        self._wants_keys = wants_keys
        self._database = database
        self._routes = [route for route in routes if not isinstance(route, Mount)]
        self._audit = audit
        self._limits = database.config.limits
        self._usages: dict[str, _Usage] = {}
        """By the ids of keys that were used here."""
        self._fixed = {route: need for route, need in ROUTES.items() if "{" not in route[1]}
        self._patterns: list[tuple[str, re.Pattern[str], Need]] = [
            (method, compile_path(path)[0], need)
            for (method, path), need in sorted(ROUTES.items(), key=lambda row: row[1] is not READ)
            if "{" in path
        ]
        """No two match the same path. Reads come first, for they come most often."""

    def admit(self, scope: Scope, need: Need | None = None) -> ApiKey:
        """Let a request in, and note in it whose it is; :meth:`leave` follows when it is answered.
        ``need``: of one that has no route.

        Raises Unauthorized, Forbidden, RateLimited, or Unavailable where this node cannot know.
        Takes 3 to 4 us.
        """
        need = need or self._need_of(scope)
        identity = self._identify(scope, need)
        state = scope.setdefault("state", {})
        state["identity"] = identity
        state["need"] = need
        _require_role(identity, need)
        if identity.id:
            self._count(identity, scope, need)
        return identity

    def admit_more(self, scope: Scope) -> None:
        """As :meth:`admit`, of one more statement of a transaction that has its place."""
        self.check(scope)
        if (identity := identity_of(scope)).id:
            self._usage_of(identity).requests.take()

    @contextmanager
    def stating(self, scope: Scope, kind: Literal["read", "write", "schema"]) -> Iterator[None]:
        """Around a statement of Cypher, which needs a role by what it does. Raises Forbidden."""
        need, identity = _OF_STATEMENTS[kind], identity_of(scope)
        with self.noting_refusals(scope):
            _require_role(identity, need)
        scope["state"]["need"] = need
        status = OutcomeUnknown.status
        try:
            yield
            status = 200
        except KotobaError as error:
            status = error.status
            raise
        finally:
            if need is ADMIN:
                self._audit.administered(scope, status, identity.id)

    @contextmanager
    def noting_refusals(self, scope: Scope) -> Iterator[None]:
        """:meth:`note_refusal` of what is raised in here."""
        try:
            yield
        except KotobaError as error:
            self.note_refusal(scope, error)
            raise

    def note_refusal(self, scope: Scope, error: Exception) -> None:
        """Write down that ``error`` kept a request out, where it is for what or whose that is."""
        if isinstance(error, Unauthorized | Forbidden | RateLimited):
            identity: ApiKey = scope.get("state", {}).get("identity", _VISITOR)
            self._audit.refused(scope, error.code, identity.id)

    def leave(self, scope: Scope) -> None:
        """The request is over."""
        reads = scope["state"].pop("reads", None)
        if reads is not None:
            reads.leave()

    def audited(self, scope: Scope, send: Send) -> Send:
        """``send``, which writes down the outcome of what only an admin may do."""
        state = scope["state"]
        if state["need"] is not ADMIN:
            return send

        async def send_and_note(message: Message) -> None:
            if message["type"] == "http.response.start":
                self._audit.administered(scope, message["status"], state["identity"].id)
            await send(message)

        return send_and_note

    def receiving(self, scope: Scope, receive: Receive, declared: int | None) -> Receive:
        """``receive`` for a body of ``declared`` bytes, which are counted before any is read; where
        that is not known, as they come. Raises RateLimited, and so may what is returned."""
        identity = identity_of(scope)
        if not identity.id:
            return receive
        received = self._usage_of(identity).bytes
        received.take(declared or 0)
        if declared is not None:
            return receive

        async def receive_and_count() -> Message:
            message = await receive()
            received.take(len(message.get("body", b"")))
            return message

        return receive_and_count

    def require_bytes(self, scope: Scope) -> None:
        """Raise RateLimited where the key has sent, or got, more than it may."""
        if (identity := identity_of(scope)).id:
            self._usage_of(identity).bytes.take(0)

    def answered(self, scope: Scope, size: int) -> None:
        """So many bytes went to the client: they count for his next request."""
        identity = identity_of(scope)
        if identity.id:
            self._usage_of(identity).bytes.spend(size)

    def check(self, scope: Scope) -> None:
        """Raise what :meth:`admit` would by now, for a request that goes on and on.

        Takes 2 us.
        """
        need = scope["state"]["need"]
        _require_role(self._identify(scope, need), need)

    def lacks_key(self, scope: Scope) -> bool:
        """Whether a key is needed, and the request has none in its headers."""
        need = self._need_of(scope)
        return (
            need.role is not None
            and _key_of(scope) is None
            and self._database.identify(None, may_be_old=need.may_be_old) is None
        )

    def subscribing(self, identity: ApiKey) -> AbstractContextManager[None]:
        """One of the subscribers of this key. Raises RateLimited."""
        return _within(self._usage_of(identity).subscribers if identity.id else None)

    def principal(self, scope: Scope, idempotency_key: str | None) -> str:
        """On whose behalf: the name of the API key, so that a retry with its successor is the same
        request. Raises RateLimited where the cluster remembers too many requests for the key."""
        identity = identity_of(scope)
        if idempotency_key is not None and identity.id:
            try:
                self._usage_of(identity).remembered.take()
            except RateLimited as error:
                self.note_refusal(scope, error)
                raise
        return identity.name

    # Roles.

    def _identify(self, scope: Scope, need: Need) -> ApiKey:
        if need.role is None:
            return _VISITOR
        digest = _key_of(scope)
        identity = self._database.identify(digest, may_be_old=need.may_be_old)
        if identity is not None and (identity.id or not self._wants_keys):
            return identity
        if identity is not None:
            raise Unauthorized(
                "This cluster has no API keys yet, and other machines reach this node: make the "
                "first key at a node that listens on 127.0.0.1"
            )
        if digest is None:
            raise Unauthorized("An API key is needed: Authorization: Bearer <key>")
        raise Unauthorized("This API key is unknown, was revoked, or has expired")

    def _need_of(self, scope: Scope) -> Need:
        need = self._fixed.get((scope.get("method", WEBSOCKET), scope["path"]))
        return self._search(scope) if need is None else need

    def _search(self, scope: Scope) -> Need:
        method, path = scope.get("method", WEBSOCKET), _path_of(scope)
        if method == "HEAD":
            method, scope = "GET", {**scope, "method": "GET"}
        if (method, path) in self._fixed:
            return self._fixed[method, path]
        for of, pattern, need in self._patterns:
            if of == method and pattern.match(path):
                return need
        if any(route.matches(scope)[0] is Match.FULL for route in self._routes):
            raise Forbidden("It is not set who may use this route")
        if scope["type"] == "http" and method != "GET":
            reading = self._search({**scope, "method": "GET"})
            if reading is OPEN:  # then it is no secret either which methods it has
                return OPEN
        return WATCH  # there is nothing here, which is nobody's business without a key

    # Limits.

    def _count(self, identity: ApiKey, scope: Scope, need: Need) -> None:
        usage = self._usage_of(identity)
        is_read = need.role == "reader" and scope["type"] != "websocket"
        if is_read:
            usage.reads.require_free()  # who is refused has taken nothing
        usage.requests.take()
        if is_read:
            usage.reads.enter()
            scope["state"]["reads"] = usage.reads

    def _usage_of(self, identity: ApiKey) -> _Usage:
        usage = self._usages.get(identity.id)
        if usage is None:
            limits = self._limits
            usage = self._usages[identity.id] = _Usage(
                requests=_Rate("key_requests_per_s_max", limits.key_requests_per_s_max, 1),
                bytes=_Rate("key_bytes_per_s_max", limits.key_bytes_per_s_max, 1),
                remembered=_Rate("key_idempotency_max", limits.key_idempotency_max, IDEMPOTENCY_S),
                reads=_Places("key_reads_max", limits.key_reads_max),
                subscribers=_Places("key_subscribers_max", limits.key_subscribers_max),
            )
        return usage


class _Rate:
    """A token bucket: ``most`` in ``seconds``, on average and at once. Who takes more than is left
    gets it, and the next one waits until that is made up for."""

    __slots__ = ("_at", "_left", "_most", "_name", "_per_s")

    def __init__(self, name: str, most: int, seconds: float) -> None:
        self._name = name
        self._most = most
        self._per_s = most / seconds
        self._left = float(most)
        self._at = monotonic()

    def take(self, amount: int = 1) -> None:
        """Raises RateLimited, and takes nothing, where there is none."""
        now = monotonic()
        left = min(self._most, self._left + (now - self._at) * self._per_s)
        self._at = now
        self._left = left
        if left < 1:
            raise _limited(self._name, self._most, ceil((1 - left) / self._per_s))
        self._left = left - amount

    def spend(self, amount: int) -> None:
        """As :meth:`take`, of what has happened already."""
        self._left -= amount


class _Places:
    """So many at a time."""

    __slots__ = ("_most", "_name", "_taken")

    def __init__(self, name: str, most: int) -> None:
        self._name = name
        self._most = most
        self._taken = 0

    def require_free(self) -> None:
        if self._taken >= self._most:
            raise _limited(self._name, self._most, 1)

    def enter(self) -> None:
        self.require_free()
        self._taken += 1

    def leave(self) -> None:
        assert self._taken > 0
        self._taken -= 1


class _Usage(NamedTuple):
    """What one key takes of this node."""

    requests: _Rate
    bytes: _Rate
    remembered: _Rate
    reads: _Places
    subscribers: _Places


def _require_role(identity: ApiKey, need: Need) -> None:
    if need.role is not None and _RANK[identity.role] < _RANK[need.role]:
        raise Forbidden(
            f"This needs an API key of the role {need.role}; yours is a {identity.role}"
        )


def _key_of(scope: Scope) -> Digest | None:
    """SHA-256 of the key that the request comes with; None for none, or for two of them."""
    given = None
    for name, value in scope["headers"]:
        if name == b"authorization":
            if given is not None:
                return None
            given = value
    if given is None or len(given) > len(b"Bearer ") + KEY_BYTES_MAX:
        return None
    return _digest_in(given)


@lru_cache(maxsize=256)
def _digest_in(authorization: bytes) -> Digest | None:
    """Clients come with the same key again and again; remembering its hash saves 1 µs."""
    kind, _, key = authorization.partition(b" ")
    return digest_of(key.strip()) if kind.lower() == b"bearer" else None


def _path_of(scope: Scope) -> str:
    """Without the prefix under which another application has mounted this one."""
    path: str = scope["path"]
    prefix: str = scope.get("root_path", "")
    return path[len(prefix) :] if prefix and path.startswith(prefix + "/") else path


def _limited(name: str, most: int, retry_after_s: int) -> RateLimited:
    error = RateLimited(f"This API key is at a limit of this node: {most} ({name})")
    error.extra.update(limit=most, name=name)
    error.retry_after_s = max(1, retry_after_s)
    return error


@contextmanager
def _within(places: _Places | None) -> Iterator[None]:
    if places is None:
        yield
        return
    places.enter()
    try:
        yield
    finally:
        places.leave()
