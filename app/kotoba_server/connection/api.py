"""Retrying API client for long-running commands; it spreads requests over all servers.

Only requests that are safe to repeat may use it, such as reads and writes with an Idempotency-Key.
"""

import asyncio
import itertools
import time
from collections.abc import AsyncIterator, Callable, Coroutine, Iterable, Mapping
from hashlib import sha256
from types import TracebackType
from typing import Any, Final, NamedTuple, cast

import httpx
import orjson

from kotoba_client import AsyncClient, KotobaError, Request, RetryError, Unreachable
from kotoba_client.database_paths import database_path, path_in
from kotoba_client.routing import pause_s
from kotoba_server.command_errors import CommandFailed
from kotoba_server.connection.credentials import credentials
from kotoba_server.connection.database import database, use_database
from kotoba_server.connection.single_request import command_failure, failure_line
from kotoba_server.connection.tls_trust import tls_for

__all__ = ["TRANSIENT", "Api", "ApiResponse", "GaveUp", "one_ahead", "together"]

TRANSIENT: Final = frozenset(kind.code for kind in RetryError.__subclasses__())
"""Error codes after which the same request may succeed."""

_STATUS: Final = "/v1/status"
"""Never that of a database, which a restore may not have opened yet."""
_ANSWER_S: Final = 60.0
"""The longest time that a server spends on a request; each request sets its own timeout."""
_TOLD_AFTER_S: Final = 5.0
"""Time without any success before the user is told. An election takes less."""


class GaveUp(CommandFailed):
    """The request was retried for the allowed time without success."""


class ApiResponse(NamedTuple):
    status: int
    headers: Mapping[str, str]
    """Header names are case-insensitive."""
    content: bytes

    def json(self) -> Any:
        return orjson.loads(self.content)


Unsettled = Callable[[ApiResponse], str | None]


def _settled(answer: ApiResponse) -> str | None:
    return None


def _ignore(why: str) -> None:
    pass


class Api:
    """A retrying client of the whole cluster; an async context manager.

    A request is retried for ``patience_s`` before GaveUp is raised. While no request succeeds,
    ``waiting`` is called repeatedly with the reason. A ``client`` replaces the one for ``url``,
    which has the command's credentials.
    """

    def __init__(
        self,
        url: str,
        *,
        patience_s: float,
        waiting: Callable[[str], None] = _ignore,
        client: AsyncClient | None = None,
    ) -> None:
        self.cluster_id = ""
        self._database_id = ""
        self.status: Mapping[str, Any] = {}
        """The response of ``GET /v1/status`` at the start."""
        self.retried = 0
        self._patience_s = patience_s
        self._waiting = waiting
        self._last_success = time.monotonic()
        self._cluster = client or AsyncClient(
            url,
            **credentials(),
            tls=tls_for(url),
            timeout_s=patience_s,
            on_retry=lambda error: self._repeat(failure_line(error)),
        )

    async def __aenter__(self) -> Api:
        try:
            self.status = (await self.request("GET", _STATUS)).json()
            self.cluster_id = self.status["cluster_id"] or ""
        except BaseException:
            await self._cluster.aclose()
            raise
        return self

    @property
    def graph_id(self) -> str:
        """Identifies the database in its cluster. A new one of the same name has another id."""
        if not self._database_id:
            return self.cluster_id
        return sha256(f"{self.cluster_id}/{self._database_id}".encode()).hexdigest()

    async def wait_for_cluster(self) -> None:
        """Wait until ``graph_id`` is known. A server has none without its store and cluster."""

        def obstacle(answer: ApiResponse) -> str | None:
            status = answer.json()
            if status["cluster_id"]:
                return None
            if status["storage"]["state"] == "full":
                return f"the disk of {status['node_id']} is full"
            return "the cluster is still forming"

        if not self.cluster_id:
            self.status = (await self.request("GET", _STATUS, unsettled=obstacle)).json()
            self.cluster_id = self.status["cluster_id"]
        await self.follow_alias()

    async def follow_alias(self) -> None:
        """Use the target of an alias from now on, so that a switch cannot split the work."""
        if (name := database()) and name != "neo4j":
            found = (await self.request("GET", database_path(name))).json()
            self._database_id = str(found["id"] or "")
            use_database(found["name"])

    async def require_same_database(self) -> None:
        """Fail if the database that :meth:`follow_alias` has found was replaced since.

        Requests name their database, and a new one is empty at any earlier timestamp.
        """
        if (name := database()) and (followed := self._database_id):
            found = (await self.request("GET", database_path(name))).json()
            if str(found["id"]) != followed:
                raise CommandFailed(f"the database {name} was replaced meanwhile")

    async def __aexit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        await self._cluster.aclose()

    async def request(
        self,
        method: str,
        path: str,
        *,
        body: Any = None,
        content_type: str = "application/json",
        idempotency_key: str | None = None,
        parameters: Mapping[str, str] | None = None,
        accept: tuple[int, ...] = (),
        unsettled: Unsettled = _settled,
        patience_s: float | None = None,
    ) -> ApiResponse:
        """Send a request to any server and return the response. A ``body`` of bytes is sent as is.

        ``accept`` lists error statuses to return instead of raising. ``unsettled`` returns a reason
        if a response calls for another attempt. Raises CommandFailed for a permanent error.
        """
        request = Request(
            method=method,
            path=path if path == _STATUS else path_in(database(), path),
            parameters=parameters or {},
            body=body if body is None or isinstance(body, bytes) else orjson.dumps(body),
            content_type=content_type,
            idempotency_key=idempotency_key,
            repeatable=True,
            accept=frozenset(accept),
            everywhere=True,
            answer_s=_ANSWER_S,
            timed=False,
        )
        patience_s = self._patience_s if patience_s is None else patience_s
        began = time.monotonic()
        for tries in itertools.count():
            answer = await self._ask(request, patience_s, began)
            undone = unsettled(answer)
            if undone is None:
                self._last_success = time.monotonic()
                return answer
            if time.monotonic() - began > patience_s:
                raise _gave_up(began, undone)
            self._repeat(undone)
            await asyncio.sleep(pause_s(tries))
        raise AssertionError("endless")

    async def _ask(self, request: Request, patience_s: float, began: float) -> ApiResponse:
        try:
            answer = await self._cluster.using(timeout_s=patience_s).ask(request)
        except (RetryError, Unreachable) as error:
            raise _gave_up(began, failure_line(error)) from None
        except KotobaError as error:
            raise command_failure(error) from None
        # An httpx response and its stream refer to each other. That cycle would keep both bodies in
        # memory until the next full garbage collection, which is rare.
        answer.stream = httpx.ByteStream(b"")
        return ApiResponse(answer.status_code, answer.headers, answer.content)

    def _repeat(self, why: str) -> None:
        self.retried += 1
        if time.monotonic() - self._last_success >= _TOLD_AFTER_S:
            self._waiting(why)


def _gave_up(began: float, why: str) -> GaveUp:
    return GaveUp(f"gave up after {time.monotonic() - began:.0f} s: {why}")


async def together(works: Iterable[Coroutine[Any, Any, None]]) -> None:
    """Run all concurrently. The first failure cancels the others and is raised."""
    try:
        async with asyncio.TaskGroup() as group:
            for work in works:
                group.create_task(work)
    except BaseExceptionGroup as failures:
        raise failures.exceptions[0] from None


async def one_ahead[T](items: AsyncIterator[T]) -> AsyncIterator[T]:
    """Yield ``items``, prefetching the next one while the current one is processed."""
    ended = object()
    coming = asyncio.ensure_future(anext(items, ended))
    try:
        while (item := await coming) is not ended:
            coming = asyncio.ensure_future(anext(items, ended))
            yield cast("T", item)
    finally:
        coming.cancel()
