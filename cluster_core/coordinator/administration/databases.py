"""Commands that create and drop databases, and the rows of ``SHOW DATABASES``."""

from contextlib import suppress
from typing import Any, Final

from cluster_core.catalog.database_table import DatabaseInfo, valid_name
from cluster_core.catalog.databases import PARTITIONS_MAX, DatabaseExists, DatabaseNotFound
from cluster_core.common.hlc import wall_of
from cluster_core.common.reports.activity import DATABASE, SYSTEM_DATABASE
from cluster_core.coordinator.administration.context import Request, Row
from cluster_core.cypher.errors import type_error
from cluster_core.errors import AlreadyExists, InvalidRequest, NotFound
from cluster_core.graph.model.temporal import DateTime

__all__ = [
    "alter_database",
    "completion",
    "create_database",
    "drop_database",
    "listed_databases",
    "public_id",
]

_DAY_MS: Final = 86_400_000
_STATUSES: Final = {
    "online": ("online", "online", ""),
    "restoring": ("online", "starting", "It is being restored."),
    "dropping": ("offline", "stopping", "It is being dropped."),
}
"""Neo4j's requested and current status for each state, and its message."""


async def create_database(
    request: Request, name: str, or_replace: bool, if_not_exists: bool, options: Any
) -> bool:
    """A replacement is a drop and then a creation, so its arguments are validated first."""
    name, partition_count = valid_name(name), _partition_count(options)
    if or_replace:
        with suppress(NotFound):
            await request.catalog.databases.drop(name, request.deadline)
    try:
        await request.catalog.databases.create(name, partition_count, request.deadline)
    except AlreadyExists:
        if if_not_exists:
            return False
        failure = f"Failed to create the specified database '{name}'"
        kind = "Database alias" if name in request.catalog.aliases.known else "Database"
        raise DatabaseExists(f"{failure}: {kind} already exists.") from None
    return True


def _partition_count(options: Any) -> int:
    if type(options) is not dict or options.keys() - {"partitions"}:
        raise InvalidRequest("OPTIONS takes a map whose only key is `partitions`")
    count = options.get("partitions", 1)
    if type(count) not in (int, float) or count not in range(1, PARTITIONS_MAX + 1):
        raise InvalidRequest(f"`partitions` must be a whole number from 1 to {PARTITIONS_MAX:,}")
    return int(count)  # JavaScript sends a float


async def alter_database(request: Request, name: str, if_exists: bool, capture_mode: str) -> bool:
    """Accept the value of ``txLogEnrichment`` that always holds, and change nothing."""
    if capture_mode.upper() != "FULL":
        raise InvalidRequest("txLogEnrichment is always 'FULL', because the history is always kept")
    known = await request.catalog.databases.recent(request.deadline)
    if not if_exists and all(
        info.name != request.catalog.aliases.target_of(name) for info in known
    ):
        failure = f"Failed to alter the specified database '{name[:63]}'"
        raise DatabaseNotFound(f"{failure}: Database does not exist.")
    return False


async def drop_database(request: Request, name: str, if_exists: bool, drops_aliases: bool) -> bool:
    (target,) = await request.catalog.aliases.resolve([name], request.deadline)
    with suppress(NotFound):
        await request.catalog.databases.drop(target, request.deadline, drops_aliases=drops_aliases)
        return True
    if if_exists:
        return False
    failure = f"Failed to delete the specified database '{name[:63]}'"
    raise DatabaseNotFound(f"{failure}: Database does not exist.")


async def completion(request: Request) -> list[Row]:
    """The result of ``WAIT``. A command returns only when it is complete, so this is one row."""
    address = request.catalog.bolt_address()
    return [{"address": address, "state": "CaughtUp", "message": "caught up", "success": True}]


def public_id(cluster_id: str, database: int) -> str:
    """Return the id that clients see. It differs from that of a dropped namesake."""
    return f"{cluster_id}-{database}" if database else cluster_id


async def listed_databases(request: Request, *name: str | None) -> list[Row]:
    """List the databases that the client may see, by name. Everyone sees ``system``."""
    if None in name:
        raise type_error("the name of a database must be a string")
    known = await request.catalog.databases.recent(request.deadline)
    rows = [_standard(request, info) for info in known if request.client.principal.lists(info.name)]
    rows.append(_row(request, SYSTEM_DATABASE, "online", 0) | {"type": "system"})
    wanted = [request.catalog.aliases.target_of(str(given)) for given in name]
    chosen = (row for row in rows if not wanted or row["name"] in wanted)
    return sorted(chosen, key=lambda row: row["name"])


def _standard(request: Request, info: DatabaseInfo) -> Row:
    days, milliseconds = divmod(wall_of(info.created_at), _DAY_MS)
    return _row(request, info.name, info.state, info.id) | {
        "databaseID": public_id(request.catalog.cluster_id, info.id),
        "creationTime": DateTime(days, milliseconds * 1_000_000, 0) if info.created_at else None,
        "options": {"partitions": info.partitions.count},
    }


def _row(request: Request, name: str, state: str, database: int) -> Row:
    """Describe a database as this server sees it. ``database`` is the id whose mode applies."""
    is_writable = state == "online" and request.catalog.is_writable(database)
    home = request.catalog.aliases.target_of(request.client.principal.home or DATABASE)
    requested, current, message = _STATUSES[state]
    return {
        "name": name,
        "type": "standard",
        "aliases": request.catalog.aliases.names_of(name),
        "access": "read-write" if is_writable else "read-only",
        "address": request.catalog.bolt_address(),
        "role": "primary",
        "writer": is_writable,
        "requestedStatus": requested,
        "currentStatus": current,
        "statusMessage": message,
        "default": name == DATABASE,
        "home": name == home,
        "constituents": [],
        "options": {},
    }
