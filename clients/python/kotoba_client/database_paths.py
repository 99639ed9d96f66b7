"""The paths of the HTTP API for a named database."""

import re
from typing import Final

__all__ = ["database_path", "path_in"]

_NAME: Final = re.compile(r"[A-Za-z0-9][A-Za-z0-9._-]{0,62}")
_OF_DATABASE: Final = re.compile(
    r"/v1/(?!(?:backups|databases|follow|followers|keys|members|pins|rebalance|usage)\b)"
)
"""Lists the routes of the whole cluster, so that an unknown one never reaches ``neo4j``."""


def database_path(name: str) -> str:
    """Return the path of a database. Raises ValueError for what cannot be a name.

    Escaping would not be enough, because servers and proxies resolve ``%2F`` and ``..``.
    """
    if not _NAME.fullmatch(name):
        raise ValueError(f"{name!r} is not the name of a database")
    return f"/v1/databases/{name}"


def path_in(database: str | None, path: str) -> str:
    """Return the path at which ``database`` serves the route ``path``."""
    if database is None or not _OF_DATABASE.match(path):
        return path
    return database_path(database) + path.removeprefix("/v1")
