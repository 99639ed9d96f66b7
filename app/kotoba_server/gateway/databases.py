"""Database prefix: ``/v1/databases/{database}/<rest>`` is ``/v1/<rest>`` for that database.

The prefix is removed before anything else looks at the request, so each route, its access rule and
its fast path exist once, and metrics name no database. The scope then has:

==============  ==========================================================
``database``    the name of a database or an alias, in lower case
``given_path``  the path with its prefix, for redirects and the audit log
==============  ==========================================================

Admission resolves an alias, and leaves the result in ``Caller.database``. A refusal says nothing
about which databases and aliases exist.
"""

import re
from typing import Any, Final

from starlette.types import Scope

from cluster_core.catalog.databases import DatabaseNotFound
from cluster_core.common.reports.activity import DATABASE, SYSTEM_DATABASE
from cluster_core.common.security.principals import Principal
from kotoba_server.gateway.paths import DATABASE_PREFIX, NEO4J_PREFIX, path_of
from kotoba_server.gateway.ports import Database, Graph

__all__ = [
    "document_prefix",
    "has_graph",
    "has_prefix_form",
    "served_by",
    "with_neo4j_database",
    "without_prefix",
]

_RESOURCES: Final = frozenset(
    (
        *("operations", "transactions", "query", "cypher", "search", "indexes", "events"),
        *("nodes", "edges", "blocks", "restore", "clone", "loads", "archive"),
        *("status", "health", "issues", "partitions", "distribution"),
    )
)
"""The first segments after ``/v1/`` that each database has. The others belong to the cluster."""

_RAW_PREFIX: Final = re.compile(rb"/v1/databases/[^/]*")

_NAME_PATTERN: Final = "^[A-Za-z0-9][A-Za-z0-9._ -]*$"
_PARAMETER: Final = {
    "name": "database",
    "in": "path",
    "required": True,
    "description": "The name of the database or of an alias, in any case.",
    "schema": {"type": "string", "maxLength": 63, "pattern": _NAME_PATTERN, "examples": ["neo4j"]},
}


def has_prefix_form(path: str) -> bool:
    """Return True if the route with this path also exists under the prefix."""
    return path.startswith("/v1/") and path[4:].partition("/")[0] in _RESOURCES


def without_prefix(scope: Scope) -> Scope:
    """Return the scope of a request as described above. Without a prefix it is unchanged."""
    path: str = scope["path"]
    mount, _, tail = path.partition(DATABASE_PREFIX)
    name, _, rest = tail.partition("/")
    if mount not in ("", scope.get("root_path")) or not name or not has_prefix_form(f"/v1/{rest}"):
        return scope
    name = name.lower() if name.isascii() else name
    return {
        **scope,
        "path": f"{mount}/v1/{rest}",
        "raw_path": _RAW_PREFIX.sub(b"/v1", scope.get("raw_path") or b"", count=1),
        "given_path": path,
        "database": name,
    }


def with_neo4j_database(scope: Scope) -> Scope:
    """Add the database of a path ``/db/{database}/<rest>``, which stays, and ``is_neo4j``."""
    before, _, tail = path_of(scope).partition(NEO4J_PREFIX)
    if before or not (name := tail.partition("/")[0]):
        return scope
    name = name.lower() if name.isascii() else name
    path = scope["path"].removesuffix("/")  # Neo4j ignores it
    return {**scope, "path": path, "database": name, "is_neo4j": True}


def served_by(scope: Scope, cluster: Database) -> Graph:
    """Return the database that a request addresses."""
    if "database" not in scope:
        return cluster
    caller = scope["caller"]
    return cluster.database(caller.database, through_alias=caller.alias is not None)


async def has_graph(
    cluster: Database, principal: Principal, name: str, *, is_required: bool = False
) -> bool:
    """Return True if a database exists, and the client has access to it.

    Only such a client learns that it is missing. The statements of any other are refused as
    forbidden, whether or not it exists.
    """
    if name == SYSTEM_DATABASE or not principal.may("access", name):
        return False
    try:
        return name == DATABASE or bool(await cluster.find_database(name))
    except DatabaseNotFound:
        if is_required:
            raise
        return False


def document_prefix(document: dict[str, Any], not_found: dict[str, Any]) -> None:
    """Add the prefixed form of each operation to an OpenAPI document."""
    for path, operations in list(document["paths"].items()):
        if has_prefix_form(path):
            document["paths"][f"{DATABASE_PREFIX}{{database}}{path[3:]}"] = {
                method: {
                    **operation,
                    "operationId": f"{operation['operationId']}_in_database",
                    "tags": ["in a database"],
                    "description": f"Like `{method.upper()} {path}`, in the named database.",
                    "parameters": [_PARAMETER, *operation.get("parameters", ())],
                    "responses": {"404": not_found, **operation["responses"]},
                }
                for method, operation in operations.items()
            }
