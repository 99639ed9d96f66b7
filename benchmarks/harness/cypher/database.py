"""The interface of a database under test, and the clients for those that are servers."""

from collections.abc import Mapping, Sequence
from http import HTTPStatus
from http.client import HTTPConnection
from typing import Any, Final, Protocol

import neo4j
import orjson
from neo4j.exceptions import Neo4jError

from benchmarks.harness.cypher.shop import Table

__all__ = ["TIMEOUT_MS", "Bolt", "Database", "Http", "Refused", "Rows"]

TIMEOUT_MS: Final = 60_000
_LOAD_S: Final = 1_800
Rows = list[list[Any]]


class Refused(RuntimeError):
    """A server returned an error or an incomplete result."""


class Database(Protocol):
    """A running database. Its constructor takes the folder of its data."""

    def load(self, tables: Sequence[Table]) -> None: ...

    def execute(self, text: str, parameters: Mapping[str, object]) -> Rows: ...

    def close(self) -> None: ...


class Bolt:
    """A session of Neo4j's driver with one server. It connects when it is first used."""

    def __init__(
        self, address: str, database: str = "neo4j", login: tuple[str, str] | None = None
    ) -> None:
        self.address, self.database, self.login = address, database, login
        self.driver = neo4j.GraphDatabase.driver(f"bolt://{address}", auth=login)
        self._session = self.driver.session(database=database)

    def execute(self, text: str, parameters: Mapping[str, object]) -> Rows:
        try:
            return self._session.run(text, dict(parameters)).values()
        except Neo4jError as error:
            raise Refused(str(error)) from error

    def close(self) -> None:
        self._session.close()
        self.driver.close()


class Http:
    """A persistent connection. Unlike ``graph.connection``, it reads large and chunked bodies."""

    def __init__(self, address: str, authorization: str | None = None) -> None:
        self._connection = HTTPConnection(address, timeout=_LOAD_S)
        self._headers = {} if authorization is None else {"Authorization": authorization}

    def post(self, path: str, document: object) -> Any:
        return orjson.loads(self.request("POST", path, orjson.dumps(document)))

    def request(
        self, method: str, path: str, body: bytes | None = None, media: str = "application/json"
    ) -> bytes:
        is_reused = self._connection.sock is not None
        try:
            self._connection.request(method, path, body, {**self._headers, "Content-Type": media})
            response = self._connection.getresponse()
        except ConnectionError:
            self.close()
            if not is_reused:
                raise
            return self.request(method, path, body, media)  # the server closed an idle connection
        content = response.read()
        if response.status != HTTPStatus.OK:
            raise Refused(f"{response.status} {content[:300].decode(errors='replace')}")
        return content

    def close(self) -> None:
        self._connection.close()
