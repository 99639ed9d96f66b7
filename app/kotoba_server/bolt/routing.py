"""Routing tables, for the ROUTE message and for the procedure that drivers call before Bolt 4.3."""

from collections.abc import Mapping
from typing import Any, Final

from cluster_core.common.reports.activity import DATABASE
from cluster_core.common.security.principals import Principal
from kotoba_server.gateway.databases import has_graph
from kotoba_server.gateway.dialled_routing import DialledRouting
from kotoba_server.gateway.ports import Database

__all__ = ["database_name", "route_response", "routing_table"]

ROUTING_TTL_S: Final = 10
"""Drivers refresh the routing table after this time, and so discover new or restarted servers."""

HOME_ROUTING_TTL_S: Final = 300
"""The same for a request that names no database; Neo4j's default. A driver that is told the name of
its home database resolves it again only at the address in its URL, so the table must outlast a
failure of that server.
"""

_KEEP_UNNAMED_TABLES: Final = ("neo4j-python", "neo4j-javascript")
"""These drivers keep a table without a name, and refresh it from any of its routers. So they are
not told the name of the home database, and survive the loss of the server in their URL.
"""

_NAME_CHARACTERS_MAX: Final = 64
"""One more than any database has, so that a longer name stays unknown."""


def database_name(requested: str | None, principal: Principal) -> str:
    """Return the database that a client has named, or else its home database."""
    return (requested or "")[:_NAME_CHARACTERS_MAX].lower() or principal.home or DATABASE


async def routing_table(
    cluster: Database,
    dialled_routing: DialledRouting | None,
    principal: Principal,
    context: Mapping[str, Any],
    requested: str | None,
) -> dict[str, Any]:
    """Return the ``ttl`` and the ``servers`` of a database. Raises DatabaseNotFound.

    Any ready server can take any request. Reads prefer those with a replica, which need no further
    hop, and writes prefer the leaders. The address that the client has dialled, which is in its
    ``context``, stands for wildcard addresses, and with ``dialled_routing`` for any others.
    """
    name = database_name(requested, principal)
    if cluster.may_be_alias(name):
        name = await cluster.resolve_for_session(name)
    is_own = await has_graph(cluster, principal, name, is_required=bool(requested))
    ready = await cluster.ready_bolt_addresses()
    holders, leaders = cluster.bolt_addresses_of(name) if is_own else ((), ())
    is_nameless = all(address.startswith(("0.0.0.0:", "[::]:")) for address in ready)
    if isinstance(dialled := context.get("address"), str):
        only = None
        if dialled_routing is not None:
            only = dialled_routing.only_address(dialled, cluster.known_bolt_addresses())
        if only or is_nameless:
            ready, holders, leaders = [only or dialled], (), ()
    roles = {"ROUTE": ready, "READ": holders or ready, "WRITE": leaders or holders or ready}
    return {
        "ttl": ROUTING_TTL_S if requested else HOME_ROUTING_TTL_S,
        "servers": [{"role": role, "addresses": list(listed)} for role, listed in roles.items()],
    }


def route_response(
    table: dict[str, Any], principal: Principal, requested: str | None, driver: str
) -> dict[str, Any]:
    """Build the response to ROUTE. A driver files the table by its name, which keeps its case."""
    name = requested or (None if driver in _KEEP_UNNAMED_TABLES else database_name(None, principal))
    if name is None and driver == "neo4j-python":
        return {"rt": table}  # it then files the table under its session's name: None, or ""
    return {"rt": {**table, "db": name}}
