"""Authorization: the table of routes and what each requires of a principal.

A route that is missing from the table is refused, even for an admin. A user with a read policy is
refused unless the route opts in.
"""

import re
from collections.abc import Callable, Iterable
from typing import Final, NamedTuple

from starlette.convertors import StringConvertor, register_url_convertor
from starlette.routing import BaseRoute, Match, Mount, compile_path
from starlette.types import Scope

from cluster_core.catalog.access.api_keys import Role
from cluster_core.common.security.actions import ADMINISTRATION
from cluster_core.common.security.principals import (
    ALL_DATABASES,
    DEFAULT_HOME,
    Permission,
    Principal,
)
from cluster_core.errors import Forbidden, InvalidRequest, PasswordChangeRequired
from kotoba_server.gateway.paths import path_of

__all__ = [
    "ACCESS",
    "ADMIN",
    "OPEN",
    "READ",
    "ROLES",
    "ROUTES",
    "SIGNED_IN",
    "Need",
    "RouteTable",
    "authorize",
    "is_data_request",
    "require_default_home",
    "require_seen",
]

WEBSOCKET: Final = "WEBSOCKET"
"""Stands for the method of a WebSocket request."""


class _AnyText(StringConvertor):
    """Path convertor that also matches slashes and line breaks.

    Starlette's ``path`` stops at a line break. With two of them in a route, rejecting a long path
    that contains both characters takes minutes of backtracking.
    """

    regex = r"[\s\S]*"


register_url_convertor("text", _AnyText())


class Need(NamedTuple):
    """The access requirement of a route."""

    role: Role | None
    """The lowest role of an API key that meets it, or None if the route is public."""
    privileges: tuple[Permission, ...] = ()
    """Required on the request's database."""
    may_be_old: bool = False
    """Serve the route even if this server's copy of the keys is too stale to rule out a revocation.
    An isolated server must still be able to report its state.
    """
    admits_restricted: bool = False
    """The route applies read policies, or shows nothing of a graph."""

    @property
    def administers(self) -> bool:
        """True if it concerns the cluster, and not the request's database."""
        return self.role == "admin" and ADMINISTRATION.issuperset(self.privileges)

    @property
    def uses_graph(self) -> bool:
        """True if it reads or changes the request's database, and does not just report a status."""
        return bool(self.privileges) and not (self.may_be_old or self.administers)


OPEN: Final = Need(None, admits_restricted=True)
WATCH: Final = Need("reader", may_be_old=True)
DISCOVER: Final = WATCH._replace(admits_restricted=True)
"""Met by every user and key, because clients find the servers through the status."""
WATCH_DATABASE: Final = Need("reader", ("access",), may_be_old=True)
DISCOVER_DATABASE: Final = WATCH_DATABASE._replace(admits_restricted=True)
WATCH_ALL: Final = Need("reader", may_be_old=True)
"""Met by those who may access every database, since the response adds them up."""
WATCH_OWN: Final = Need("reader", admits_restricted=True)
SIGNED_IN: Final = Need("reader", admits_restricted=True)
"""Met even by a user who must change the password. Each statement is authorized separately."""
ACCESS: Final = Need("reader", ("access",), admits_restricted=True)
READ: Final = Need("reader", ("read",))
WRITE: Final = Need("writer", ("write",))
SHOW_SCHEMA: Final = Need("reader", ("read", "show_index", "show_constraint"))
CREATE_SCHEMA: Final = Need("admin", ("create_index", "create_constraint"))
DROP_SCHEMA: Final = Need("admin", ("drop_index", "drop_constraint"))
CREATE_DATABASE: Final = Need("admin", ("create_database",), admits_restricted=True)
DROP_DATABASE: Final = Need("admin", ("drop_database",), admits_restricted=True)
ADMIN: Final = Need("admin")
"""Administration of the cluster."""

ROUTES: Final[dict[tuple[str, str], Need]] = {
    ("GET", "/livez"): OPEN,
    ("GET", "/readyz"): OPEN,
    ("GET", "/readyz/caught-up"): OPEN,
    ("GET", "/docs"): OPEN,
    ("GET", "/redoc"): OPEN,
    ("GET", "/docs-static/{file:path}"): OPEN,
    ("GET", "/openapi.json"): OPEN,
    ("GET", "/asyncapi.json"): OPEN,
    ("GET", "/dashboard"): OPEN,
    ("GET", "/dashboard/{file:path}"): OPEN,
    ("GET", "/"): DISCOVER,
    ("GET", "/metrics"): WATCH_ALL,
    ("GET", "/metrics/targets"): WATCH,
    ("GET", "/v1/usage"): WATCH_ALL,
    ("GET", "/v1/status"): DISCOVER,
    ("GET", "/v1/health"): DISCOVER,
    ("GET", "/v1/issues"): DISCOVER,
    ("GET", "/v1/members"): DISCOVER,
    ("GET", "/v1/rebalance"): WATCH,
    ("GET", "/v1/distribution"): WATCH_DATABASE,
    ("GET", "/v1/partitions"): DISCOVER_DATABASE,
    ("GET", "/v1/partitions/of"): DISCOVER_DATABASE,
    ("GET", "/v1/partitions/{partition}"): WATCH_DATABASE,
    ("GET", "/v1/nodes/{cid}"): READ,
    ("GET", "/v1/nodes/{cid}/edges"): READ,
    ("GET", "/v1/nodes/{cid}/history"): READ,
    ("GET", "/v1/edges/{cid}"): READ,
    ("GET", "/v1/blocks/{cid}"): READ,
    ("POST", "/v1/blocks"): READ,
    ("POST", "/v1/query"): READ,
    ("POST", "/v1/query/explain"): READ,
    ("POST", "/v1/search"): READ,
    ("POST", "/v1/cypher"): SIGNED_IN,
    ("GET", "/v1/cypher/transactions"): WATCH_OWN,  # only an admin reaches those of others
    ("POST", "/v1/cypher/transactions"): SIGNED_IN,
    ("POST", "/v1/cypher/transactions/{id}/commit"): SIGNED_IN,
    ("DELETE", "/v1/cypher/transactions/{id}"): SIGNED_IN,
    ("GET", "/v1/cypher/statements"): ACCESS,  # only an admin reaches those of others
    ("DELETE", "/v1/cypher/statements"): ACCESS,
    **{
        (method, f"/db/{{database}}{api}{path}"): SIGNED_IN
        for api in ("/query/v2/tx", "/tx")
        for method, path in (
            *(("POST", ""), ("POST", "/{id}"), ("POST", "/{id}/commit"), ("DELETE", "/{id}")),
        )
    },
    ("POST", "/db/{database}/query/v2"): SIGNED_IN,
    ("POST", "/db/{database}/tx/commit"): SIGNED_IN,
    ("GET", "/v1/indexes"): SHOW_SCHEMA,
    (WEBSOCKET, "/v1/events"): READ,
    ("POST", "/v1/operations"): WRITE,
    ("POST", "/v1/operations/batch"): WRITE,
    ("POST", "/v1/transactions"): WRITE,
    ("DELETE", "/v1/nodes"): WRITE,
    ("DELETE", "/v1/edges"): WRITE,
    ("POST", "/v1/indexes"): CREATE_SCHEMA,
    ("DELETE", "/v1/indexes/{label:text}/{property:text}"): DROP_SCHEMA,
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
    ("GET", "/v1/databases"): DISCOVER,
    ("GET", "/v1/databases/{database}"): DISCOVER,
    ("POST", "/v1/databases"): CREATE_DATABASE,
    ("DELETE", "/v1/databases/{database}"): DROP_DATABASE,
    ("POST", "/v1/clone"): ADMIN,  # it copies data, like a restore
    ("GET", "/v1/keys"): ADMIN,
    ("POST", "/v1/keys"): ADMIN,
    ("DELETE", "/v1/keys/{id}"): ADMIN,
}

ROLES: Final = {
    (method, re.sub(":[a-z]+}", "}", path)): need.role for (method, path), need in ROUTES.items()
}
"""The required roles, keyed by the path templates of the OpenAPI document."""


class RouteTable:
    """Looks up what a request requires in :data:`ROUTES`. ``routes`` returns FastAPI's."""

    def __init__(self, routes: Callable[[], Iterable[BaseRoute]]) -> None:
        self._routes = routes
        self._fixed = {route: need for route, need in ROUTES.items() if "{" not in route[1]}
        self._patterns: list[tuple[str, re.Pattern[str], Need]] = [
            (method, compile_path(path)[0], need)
            for (method, path), need in sorted(ROUTES.items(), key=lambda row: row[1] is not READ)
            if "{" in path
        ]
        """Patterns that match the same path have the same need. Reads come first because they are
        the most frequent.
        """

    def need_of(self, scope: Scope) -> Need:
        need = self._fixed.get((scope.get("method", WEBSOCKET), scope["path"]))
        return self._search(scope) if need is None else need

    def _search(self, scope: Scope) -> Need:
        method, path = scope.get("method", WEBSOCKET), path_of(scope)
        if method == "HEAD":
            method, scope = "GET", {**scope, "method": "GET"}
        if (method, path) in self._fixed:
            return self._fixed[method, path]
        for of, pattern, need in self._patterns:
            if of == method and pattern.match(path):
                return need
        endpoints = (route for route in self._routes() if not isinstance(route, Mount))
        if any(route.matches(scope)[0] is Match.FULL for route in endpoints):
            raise Forbidden("No role is configured for this route")
        if scope["type"] == "http" and method != "GET":
            reading = self._search({**scope, "method": "GET"})
            if reading is OPEN:  # the methods of a public path are public too
                return OPEN
        return DISCOVER  # a 404 also requires a key


def is_data_request(scope: Scope, need: Need) -> bool:
    """Return True unless a route is public, reports a status, or administers the cluster."""
    if need.administers:
        return path_of(scope).startswith(("/v1/archive", "/v1/loads/"))
    return not (need is OPEN or need is WATCH_OWN or need.may_be_old)


def authorize(identity: Principal, need: Need, database: str) -> None:
    """Raise Forbidden unless ``identity`` meets ``need`` in ``database``."""
    if identity.must_change_password and need is not SIGNED_IN:
        raise PasswordChangeRequired(may_be_first_user="admin" in identity.roles)
    if need is ADMIN and not identity.is_admin:
        raise _refusal(identity, "admin", "the role admin")
    if need is WATCH_ALL and not identity.sees_all:
        raise _refusal(identity, need.role, "the privilege access on all databases")
    is_closed = identity.policies and not need.admits_restricted
    if is_closed and (not need.privileges or identity.policy_on(database)):
        scope = f"database {database[:63]}" if need.privileges else "a database"
        raise Forbidden(
            f"This request is closed to user '{identity.name}', who may read only a part of "
            f"{scope}, and only with Cypher"
        )
    for privilege in need.privileges:
        if not identity.may(privilege, database):
            missing = privilege if identity.sees(database) else "access"
            lacking = f"the privilege {missing} on database {database[:63]}"
            if need.administers:
                lacking = f"the role admin or the privilege {privilege}"
            raise _refusal(identity, need.role, lacking)


def require_default_home(principal: Principal) -> None:
    """Raise InvalidRequest if a request that names no database is ambiguous.

    Over HTTP it means ``neo4j``, and over Bolt the user's home database.
    """
    if principal.home_target != DEFAULT_HOME:
        raise InvalidRequest(
            f"Name the database, because your home database is `{principal.home}` and the default "
            f"is `{DEFAULT_HOME}`. Use --database, a client's option `database`, or a path that "
            "begins with /v1/databases/{name}"
        )


def require_seen(identity: Principal, database: str) -> None:
    """Raise Forbidden unless ``identity`` may see ``database``, whether or not that exists."""
    if not identity.sees(database):
        raise _refusal(identity, "reader", f"the privilege access on database {database[:63]}")


def _refusal(identity: Principal, role: Role | None, lacking: str) -> Forbidden:
    if identity.is_user:
        return Forbidden(f"This request requires {lacking}, which user '{identity.name}' lacks")
    has = f"your API key has the role {identity.roles[0]}"
    if ALL_DATABASES in identity.privileges:
        return Forbidden(f"This request requires the role {role}; {has}")
    return Forbidden(f"This request requires {lacking}; {has}, and is limited to databases")
