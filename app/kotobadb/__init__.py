"""A graph database in a folder or in memory, opened in one line.

::

    import kotobadb

    with kotobadb.open("graph") as db:
        db.cypher("CREATE (:Person {name: 'Ada'})")
        driver = neo4j.GraphDatabase.driver(db.bolt_url, auth=db.auth)

It is the real server, in a child process on loopback. See ``docs/use/folders.md``.
"""

from __future__ import annotations

import os
import warnings
from functools import partial
from typing import Any

from kotoba_client import Client
from kotobadb._connection import OpenedConnection, OpenFailed

__all__ = ["Database", "FormatUpgradeWarning", "OpenFailed", "open"]


class FormatUpgradeWarning(UserWarning):
    """Precedes the upgrade of a folder's format. As an error, it leaves the folder unchanged."""


class Database(Client):
    """The synchronous client of an open graph, which :func:`open` returns.

    The graph stays open until :meth:`close` or the end of the process, even if this object is
    dropped: a driver may still use its URL.
    """

    _connection: OpenedConnection

    @property
    def bolt_url(self) -> str:
        """The URL for Neo4j's drivers."""
        return self._connection.endpoints().bolt_url

    @property
    def http_url(self) -> str:
        """The URL of the HTTP API and of the dashboard."""
        return self._connection.endpoints().http_url

    @property
    def auth(self) -> tuple[str, str]:
        """The user name and password for both URLs. The password is an administrator's API key."""
        return "neo4j", self._connection.key

    def __repr__(self) -> str:
        return f"<kotobadb.Database {self._connection}>"


def open(path: str | os.PathLike[str] | None = None, **settings: Any) -> Database:  # noqa: A001
    """Open the graph in the folder ``path``, which is created if it is missing, or one in memory.

    Any number of processes may open one folder, and share its server. ``settings`` are those of
    ``kotoba-cluster``, such as ``import_dir="files"``. Raises :class:`OpenFailed`.
    """
    warn = partial(warnings.warn, category=FormatUpgradeWarning)
    connection = OpenedConnection(path, settings, warn)
    database = Database(*connection.cluster.given)
    database._connection = connection
    return database
