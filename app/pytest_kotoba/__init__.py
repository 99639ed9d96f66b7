"""The pytest plugin: the fixture ``kotoba_db`` gives each test an empty database.

Each database is a new server in memory, with its own ports. So a client that knows only a URL
reaches it, and no index, user or database outlives a test. All servers of a pytest process run in
one child process, out of reach of the test's event loop, mocks and frozen clocks. The child ends
when its standard input closes, and therefore with pytest, however that ends.

Pytest loads this module in every run, so it imports nothing of the database.
"""

# Public signatures name types that are imported lazily. `inspect.signature` would evaluate them.
from __future__ import annotations

from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass
from itertools import count
from typing import TYPE_CHECKING, Any, Final

import pytest

if TYPE_CHECKING:
    from kotoba_client import Client
    from kotoba_server.standalone.child import Child

__all__ = ["Database", "Servers", "kotoba_db", "kotoba_servers"]

_PACKAGES: Final = frozenset({"cluster_core", "kotoba_client", "kotoba_server", "kotobadb"})


@dataclass(frozen=True, slots=True)
class Database:
    """The addresses of a server that needs no credentials, until a test creates a user."""

    bolt_url: str
    http_url: str

    def client(self) -> Client:
        """Return a new client, which the caller closes."""
        from kotoba_client import Client

        return Client(self.http_url)

    def cypher(
        self, statement: str, parameters: Mapping[str, Any] | None = None
    ) -> list[dict[str, Any]]:
        """Run a statement, and return its rows by column name."""
        with self.client() as client:
            result = client.cypher(statement, parameters)
        return [dict(zip(result.columns, row, strict=True)) for row in result.rows]


class Servers:
    """Starts servers in a child process, which itself starts on first use."""

    def __init__(self) -> None:
        self._child: Child | None = None
        self._numbers = count()

    @contextmanager
    def database(self) -> Iterator[Database]:
        """Yield an empty database, and stop its server afterwards."""
        number = next(self._numbers)
        try:
            started = self._request("start", number)
            yield Database(started["bolt_url"], started["http_url"])
        finally:
            if self._child is not None and self._child.is_running:
                self._request("stop", number)

    def close(self) -> None:
        """End the child process. Its servers have nothing to save."""
        child, self._child = self._child, None
        if child is not None:
            child.kill()

    def _request(self, action: str, number: int) -> dict[str, Any]:
        from kotoba_server.installation import missing_client
        from kotoba_server.platforms import is_posix, needs_posix
        from kotoba_server.standalone.child import Child

        if not is_posix():
            pytest.fail(needs_posix("a Kotoba server"), pytrace=False)
        if self._child is None or not self._child.is_running:
            if repair := missing_client():
                pytest.fail(repair, pytrace=False)
            self.close()
            self._child = Child("scratch_servers")
        try:
            reply = self._child.request({"action": action, "number": number})
        except BaseException:  # After Ctrl-C or a timeout, the next line would be a stale reply.
            self.close()
            raise
        if reply is None:
            self.close()
            pytest.fail("the Kotoba server ended; see the captured stderr", pytrace=False)
        return reply


@pytest.fixture(scope="session")
def kotoba_servers() -> Iterator[Servers]:
    """Start databases for fixtures of any scope: ``with kotoba_servers.database() as db``."""
    servers = Servers()
    yield servers
    servers.close()


@pytest.fixture
def kotoba_db(kotoba_servers: Servers) -> Iterator[Database]:
    """Provide an empty Kotoba database, with ``bolt_url``, ``http_url`` and ``cypher()``."""
    with kotoba_servers.database() as database:
        yield database


def pytest_addoption(pluginmanager: pytest.PytestPluginManager) -> None:
    """Keep pytest from rewriting the assertions of the database's own packages.

    It would do so for all packages that are installed with a plugin, which costs seconds in every
    run that imports them. There is no public way to undo the mark.
    """
    marked: set[str] = getattr(pluginmanager.rewrite_hook, "_must_rewrite", set())
    marked -= _PACKAGES
