# Written by `make clients` from _async/base.py; do not edit.

"""Base of the client: its connection, its settings and raw requests."""

import sys
from collections.abc import Callable, Mapping
from copy import copy
from datetime import datetime
from types import TracebackType
from typing import Any, Final, Literal, Self, TypeAlias

import msgspec

from kotoba_client._sync.connection import Connection, Tls
from kotoba_client._sync.transport import Response
from kotoba_client.errors import KotobaError
from kotoba_client.operations import Labels
from kotoba_client.routing import Request

__all__ = ["Base", "listed", "untimed"]


Consistency: TypeAlias = Literal["strong", "read_your_writes", "eventual"]

TIMEOUT_S: Final = 30.0
RESULT_BYTES_MAX: Final = 1 << 30
"""The JSON of a whole result. Its Python values take several times as much memory."""


class Base:
    """State that all parts of the client share."""

    def __init__(
        self,
        *addresses: str,
        database: str | None = None,
        api_key: str | None = None,
        user: str | None = None,
        password: str | None = None,
        tls: Tls = None,
        timeout_s: float | None = None,
        session: str | None = None,
        on_retry: Callable[[KotobaError], None] | None = None,
    ) -> None:
        self._connection = Connection(
            addresses,
            api_key,
            tls,
            session,
            on_retry,
            user=user,
            password=password,
            database=database,
        )
        self._timeout_s = TIMEOUT_S if timeout_s is None else timeout_s
        self._has_timeout = timeout_s is not None
        self._result_bytes_max = RESULT_BYTES_MAX
        self._reading: dict[str, Any] = {}

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        self.close()

    def close(self) -> None:
        self._connection.close()

    @property
    def session(self) -> str | None:
        """The session token: the newest timestamp this client has written or read.

        A client created with this token, even in another process, never reads older state under
        ``read_your_writes``.
        """
        return self._connection.session or None

    def using(
        self,
        *,
        consistency: Consistency | None = None,
        as_of: str | datetime | None = None,
        max_staleness_ms: int | None = None,
        timeout_s: float | None = None,
        result_bytes_max: int | None = None,
    ) -> Self:
        """Return a client with different settings that shares these connections and this session.

        ``client.using(as_of=yesterday)`` reads a past snapshot.
        ``using(consistency="eventual")`` reads a server's local, possibly stale, state.
        ``result_bytes_max`` limits the JSON that ``cypher`` collects of a large read; 0 means no
        limit.
        """
        given = {
            "consistency": consistency,
            "as_of": as_of.isoformat() if isinstance(as_of, datetime) else as_of,
            "max_staleness_ms": max_staleness_ms,
        }
        other = copy(self)
        other._reading = {**self._reading, **{k: v for k, v in given.items() if v is not None}}
        other._timeout_s = self._timeout_s if timeout_s is None else timeout_s
        other._has_timeout = self._has_timeout or timeout_s is not None
        if result_bytes_max is not None:
            other._result_bytes_max = result_bytes_max or sys.maxsize
        return other

    def request(
        self,
        method: str,
        path: str,
        body: Any = None,
        *,
        parameters: Mapping[str, str] | None = None,
    ) -> Any:
        """Call any other HTTP API endpoint and return the decoded JSON.

        A route of one graph, such as ``/v1/indexes``, is that of this client's database. A POST is
        not retried if it may already have been executed.
        """
        request = untimed(method, path, body, parameters or {}, repeatable=method != "POST")
        return msgspec.json.decode((self.ask(request)).content)

    def ask(self, request: Request) -> Response:
        """Send a request under its own retry policy and return the raw response."""
        return self._connection.ask(request, self._timeout_s)

    def _answer[T](self, request: Request, kind: type[T]) -> T:
        return msgspec.json.decode((self.ask(request)).content, type=kind)


def untimed(
    method: str,
    path: str,
    body: Any = None,
    parameters: Mapping[str, str] | None = None,
    *,
    repeatable: bool | None = None,
) -> Request:
    """Build a request for a route that takes no timeout. By default only a GET is repeated."""
    return Request(
        method=method,
        path=path,
        parameters=parameters or {},
        body=body,
        repeatable=method == "GET" if repeatable is None else repeatable,
        timed=False,
    )


def listed(names: Labels) -> list[str]:
    return [names] if isinstance(names, str) else list(names)
