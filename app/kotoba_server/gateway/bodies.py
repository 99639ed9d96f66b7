"""The bodies of requests, for routes that have no framework around them: read within their bounds
and those of the API key, and parsed in turns where they are large."""

from __future__ import annotations

import asyncio
from typing import Final, TypeVar

from pydantic import TypeAdapter, ValidationError
from starlette.types import Receive, Scope

from cluster_core.common.config import LimitConfig
from cluster_core.common.time_slice import TimeSlice
from cluster_core.errors import KotobaError
from kotoba_server.gateway.access import Access
from kotoba_server.gateway.batch import refuse_repeated_keys, refuse_very_many_values
from kotoba_server.gateway.problems import invalid_body
from kotoba_server.gateway.requests import (
    JSON,
    Headers,
    declared_length,
    headers_of,
    media_type_of,
    parameters_of,
    read_body,
)
from kotoba_server.gateway.schemas.reads import NoParameters
from kotoba_server.gateway.schemas.values import RequestModel

__all__ = ["JSON_ONLY", "OPERATIONS_PER_SLICE", "Bodies", "pause_after"]

M = TypeVar("M", bound=RequestModel)

JSON_ONLY: Final = frozenset({JSON})

PARSED_AT_ONCE_BYTES_MAX: Final = 64 << 10
"""Takes 20 ms at most."""
OPERATIONS_PER_SLICE: Final = 500
"""Parsing this many short operations takes 5 ms."""
PAUSE_S: Final = 0.01
"""Some turns of the loop: an answer takes several."""


class Bodies:
    """See the module."""

    def __init__(self, access: Access, limits: LimitConfig) -> None:
        self._access = access
        self._limits = limits
        self._lock = asyncio.Lock()

    def time_slice(self) -> TimeSlice:
        """Return a time slice for one request. All of them share a lock: if many requests ran a
        slice in the same iteration of the event loop, they would block it for seconds."""
        return TimeSlice(OPERATIONS_PER_SLICE, self._lock)

    async def read(
        self, scope: Scope, receive: Receive, headers: Headers, bytes_max: int | None = None
    ) -> bytes:
        """The body: ``bytes_max`` at most, and no more than is set for all of them.

        Whoever sends it may take his time, until his key is revoked or the cluster has its first
        one. So he is asked again, unless the body came along with the head.
        """
        setting, name = self._limits.body_bytes_max, None
        if bytes_max is None or bytes_max >= setting:
            bytes_max, name = setting, "body_bytes_max"
        declared = declared_length(headers, bytes_max, name)
        try:
            receive = self._access.receiving(scope, receive, declared)
            body = await read_body(receive, bytes_max, name)
            if not scope.get("whole"):
                self._access.check(scope)
        except KotobaError as error:
            self._access.audit.note_refusal(scope, error)
            raise
        return body

    async def request(
        self, scope: Scope, receive: Receive, adapter: TypeAdapter[M], bytes_max: int
    ) -> M:
        """The JSON of a request that has no parameters beside it."""
        headers = headers_of(scope)
        media_type_of(headers, JSON_ONLY)
        if scope["query_string"]:
            parameters_of(scope["query_string"], NoParameters)
        body = await self.read(scope, receive, headers, bytes_max)
        await self.turn(body)
        request = _read_request(adapter, body)
        await pause_after(body)
        return request

    async def turn(self, body: bytes) -> None:
        """Return when ``body`` may be parsed in one piece: large ones one by one, with pauses.
        Many that came together would keep heartbeats back until others campaign."""
        if len(body) > PARSED_AT_ONCE_BYTES_MAX:
            async with self._lock:
                await asyncio.sleep(PAUSE_S)


async def pause_after(body: bytes) -> None:
    """What a long body asks for is not begun in the turn in which it was parsed."""
    if len(body) > PARSED_AT_ONCE_BYTES_MAX:
        await asyncio.sleep(0)


def model_of(adapter: TypeAdapter[M], body: bytes) -> M:
    """The request that ``body`` spells, each of its fields known. One may still be given twice."""
    refuse_very_many_values(body)
    try:
        request = adapter.validate_json(body)
    except ValidationError as error:
        raise invalid_body(error, body) from None
    request.refuse_unknown()
    return request


def _read_request(adapter: TypeAdapter[M], body: bytes) -> M:
    request = model_of(adapter, body)
    refuse_repeated_keys(body)
    return request
