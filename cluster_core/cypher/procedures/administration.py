"""Listings of users, roles, privileges and databases: Neo4j's columns, and who may see them.

The rows come from the deployment (``coordinator/administration/``), by the same subjects.
"""

from collections.abc import Collection, Mapping
from typing import Final

from cluster_core.cypher.procedures.signatures import Procedure, Records
from cluster_core.cypher.store import Services
from cluster_core.cypher.values import Datum, Kind

__all__ = ["SHOWN", "TABLE"]

_S, _B, _L = Kind.STRING, Kind.BOOLEAN, Kind.LIST

_USER: Final = {"user": _S, "roles": _L, "passwordChangeRequired": _B, "suspended": _B, "home": _S}
_PRIVILEGE: Final = {
    **dict.fromkeys(("access", "action", "resource", "graph", "segment", "role"), _S),
    "immutable": _B,
}
_IMMUTABLE: Final = {"immutable": _B}
_DATABASE: Final = {
    **dict.fromkeys(("name", "type"), _S),
    "aliases": _L,
    **dict.fromkeys(("access", "databaseID", "serverID", "address", "role"), _S),
    "writer": _B,
    **dict.fromkeys(("requestedStatus", "currentStatus", "statusMessage"), _S),
    **dict.fromkeys(("default", "home"), _B),
    **dict.fromkeys(("currentPrimariesCount", "currentSecondariesCount"), Kind.INTEGER),
    **dict.fromkeys(("requestedPrimariesCount", "requestedSecondariesCount"), Kind.INTEGER),
    **dict.fromkeys(("creationTime", "lastStartTime", "lastStopTime"), Kind.DATETIME),
    "store": _S,
    **dict.fromkeys(("lastCommittedTxn", "replicationLag"), Kind.INTEGER),
    "constituents": _L,
    "options": Kind.MAP,
}
_ALIAS_DETAILS: Final = dict.fromkeys(("driver", "properties"), Kind.MAP)
_ALIAS: Final = dict.fromkeys(("name", "composite", "database", "location", "url", "user"), _S)
_ONE_DATABASE: Final = {
    name: _DATABASE[name] for name in _DATABASE if name not in ("default", "home")
}
_DATABASE_DETAILS: Final = (
    *("databaseID", "serverID", "currentPrimariesCount", "currentSecondariesCount"),
    *("requestedPrimariesCount", "requestedSecondariesCount", "creationTime", "lastStartTime"),
    *("lastStopTime", "store", "lastCommittedTxn", "replicationLag", "options"),
)


def _listing(
    subject: str,
    takes: Mapping[str, Kind],
    columns: Mapping[str, Kind],
    details: Collection[str] = (),
    *,
    needs: Collection[str] = (),
) -> tuple[str, Procedure]:
    """``details`` are the columns that only ``YIELD`` returns. Those that a row lacks are null."""

    async def body(store: Services, *arguments: Datum) -> Records:
        rows = await store.listing(subject, arguments)
        return [[row.get(column) for column in columns] for row in rows]

    return subject, Procedure(
        f"SHOW {subject.upper()}",
        takes,
        columns,
        body,
        optional=len(takes),
        privilege=None,
        also_needs=needs,
        brief=[name for name in columns if name not in details],
    )


async def _users_with_auth(store: Services) -> Records:
    """A password is the only way for a user to authenticate."""
    return [
        [*map(row.get, _USER), "native", {"password": "***", "changeRequired": is_expired}]
        for row in await store.listing("users", ())
        for is_expired in [row["passwordChangeRequired"]]
    ]


_COMMAND: Final = {"command": _S} | _IMMUTABLE
_NAMES: Final = {"names": _L}
_COMMANDS: Final = {"verb": _S, **_NAMES}

SHOWN: Final = dict(
    (
        _listing("users", {}, _USER, needs=["show_user"]),
        _listing("current user", {}, _USER),
        _listing(
            "roles", {"populated": _B}, {"role": _S} | _IMMUTABLE, _IMMUTABLE, needs=["show_role"]
        ),
        _listing(
            "roles with users",
            {"populated": _B},
            {"role": _S, "member": _S} | _IMMUTABLE,
            _IMMUTABLE,
            needs=["show_role", "show_user"],
        ),
        _listing("role privileges", _NAMES, _PRIVILEGE, needs=["show_privilege"]),
        _listing(
            "role privileges as commands", _COMMANDS, _COMMAND, _IMMUTABLE, needs=["show_privilege"]
        ),
        _listing("user privileges", _NAMES, _PRIVILEGE | {"user": _S}),
        _listing("user privileges as commands", _COMMANDS, _COMMAND, _IMMUTABLE),
        _listing(
            "aliases", {"name": _S}, _ALIAS | _ALIAS_DETAILS, _ALIAS_DETAILS, needs=["show_alias"]
        ),
        _listing("databases", {"name": _S}, _DATABASE, _DATABASE_DETAILS),
        _listing("default database", {}, _ONE_DATABASE, _DATABASE_DETAILS),
        _listing("home database", {}, _ONE_DATABASE, _DATABASE_DETAILS),
    )
)
SHOWN["users with auth"] = Procedure(
    "SHOW USERS WITH AUTH",
    {},
    _USER | {"provider": _S, "auth": Kind.MAP},
    _users_with_auth,
    privilege=None,
    also_needs=["show_user"],
)


async def _current_user(store: Services) -> Records:
    return [
        [row["user"], row["roles"], ["password_change_required"] * row["passwordChangeRequired"]]
        for row in await store.listing("current user", ())
    ]


TABLE: Final = (
    Procedure(
        "dbms.showCurrentUser",
        {},
        {"username": _S, "roles": _L, "flags": _L},
        _current_user,
        "Returns the name and the roles of the client's user or API key.",
        privilege=None,
    ),
)
