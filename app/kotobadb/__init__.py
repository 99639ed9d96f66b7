"""A graph database in a folder or in memory, opened in one line.

::

    import kotobadb

    with kotobadb.open("graph") as db:
        db.cypher("CREATE (:Person {name: 'Ada'})")
        driver = neo4j.GraphDatabase.driver(db.bolt_url, auth=db.auth)

It is the real server, in a child process on loopback. See ``docs/use/folders.md``.
"""

import os
import re
import warnings
from collections.abc import Mapping
from functools import partial
from typing import Any

try:
    from kotoba_client import Client
except ImportError:
    from kotoba_server.installation import missing_client

    if _repair := missing_client():
        raise ImportError(_repair, name="kotoba_client") from None
    raise

from kotoba_client.progress import Progress
from kotobadb._connection import OpenedConnection, OpenFailed
from kotobadb._graph_load import GraphLoadResult, load_tables
from kotobadb._tables import Key, is_networkx, of_networkx, tables_of

__all__ = ["Database", "FormatUpgradeWarning", "GraphLoadResult", "OpenFailed", "open"]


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

    def load_graph(
        self,
        nodes: Any = None,
        edges: Mapping[tuple[str, str, str], Any] | None = None,
        *,
        key: Key = "id",
        source: str = "source",
        target: str = "target",
        progress: Progress = True,
    ) -> GraphLoadResult:
        """Load a NetworkX graph, or tables of nodes by label and of edges by their ends and label::

            db.load_graph({"Person": people}, {("Person", "KNOWS", "Person"): knows}, key="id")

        Nodes are upserted by the column ``key``, which may also map labels to columns. The columns
        ``source`` and ``target`` of an edge hold such keys. Each table is stored as by
        :meth:`load_nodes` or :meth:`load_edges`, but a database that never had data is filled by
        the faster bulk import. If rows fail, the others are written and LoadIncomplete is raised.

        The call can be repeated. A row is skipped, and counts as updated, if the graph already has
        a relationship with its ends, type and properties. Each one stands for a single row.
        """
        if is_networkx(nodes) and edges is None:
            tables = of_networkx(nodes, key)
        else:
            nodes, edges = {} if nodes is None else nodes, {} if edges is None else edges
            tables = tables_of(nodes, edges, key, (source, target))
        with self._connection.loading():
            return load_tables(self, self._connection, tables, progress)

    def __repr__(self) -> str:
        return f"<kotobadb.Database {self._connection}>"


def _folder_of(path: str | os.PathLike[str] | None) -> str | os.PathLike[str] | None:
    """Return None for a graph in memory. An existing folder opens whatever its name."""
    name = "" if path is None else os.fspath(path)
    url = re.match(r"[A-Za-z][A-Za-z0-9+.-]+://", name)
    if url is None and name != ":memory:":
        return path
    if os.path.isdir(name):
        meaning = "a URL" if url else "a graph in memory"
        warnings.warn(
            f"opening the existing folder {name!r}, although its name suggests {meaning}; "
            'rename it, or begin the path with "./"',
            stacklevel=3,
        )
        return path
    if url:  # the rest may hold a password
        raise OpenFailed(
            f"open takes the path of a folder, not a {url[0]} URL. To connect to a running server, "
            'use kotoba_client.Client("HOST:8080") with its HTTP address, or a Neo4j driver'
        )
    return None


def open(path: str | os.PathLike[str] | None = None, **settings: Any) -> Database:  # noqa: A001
    """Open the graph in the folder ``path``, which is created if it is missing, or one in memory.

    The graph is in memory without a path, or with ``":memory:"``. A URL is refused.

    Any number of processes may open one folder, and share its server. ``settings`` are those of
    ``kotoba-cluster``, such as ``import_dir="files"``. Raises :class:`OpenFailed`.
    """
    warn = partial(warnings.warn, category=FormatUpgradeWarning)
    connection = OpenedConnection(_folder_of(path), settings, warn)
    database = Database(*connection.cluster.given)
    database._connection = connection
    return database
