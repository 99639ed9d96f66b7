"""Request body reading and JSON validation, within the size limits and the key's byte limit."""

from __future__ import annotations

import asyncio
from typing import Final, TypeVar

from pydantic import TypeAdapter, ValidationError
from starlette.types import Receive, Scope

from cluster_core.common.config import LimitConfig
from cluster_core.common.time_slice import TimeSlice
from cluster_core.errors import KotobaError
from kotoba_server.gateway.access import Access
from kotoba_server.gateway.parsing.json_checks import refuse_repeated_keys, refuse_very_many_values
from kotoba_server.gateway.parsing.parameter_memory import ParameterMemory
from kotoba_server.gateway.parsing.requests import (
    JSON,
    Headers,
    declared_length,
    headers_of,
    media_type_of,
    parameters_of,
    read_body,
)
from kotoba_server.gateway.problems import invalid_body
from kotoba_server.gateway.schemas.reads import NoParameters
from kotoba_server.gateway.schemas.values import RequestModel

__all__ = ["JSON_ONLY", "OPERATIONS_PER_SLICE", "Bodies", "model_of", "pause_after", "request_of"]

M = TypeVar("M", bound=RequestModel)

JSON_ONLY: Final = frozenset({JSON})

PARSED_AT_ONCE_BYTES_MAX: Final = 64 << 10
"""Parsing a body of this size takes at most 20 ms."""
OPERATIONS_PER_SLICE: Final = 500
"""Parsing this many short operations takes 5 ms."""
PAUSE_S: Final = 0.01
"""Long enough for several iterations of the event loop, which one response needs."""


class Bodies:
    """Reads the request bodies of one server, and lets large ones be parsed one at a time."""

    def __init__(self, access: Access, limits: LimitConfig) -> None:
        self._access = access
        self._limits = limits
        self._lock = asyncio.Lock()
        self.parameter_memory: Final = ParameterMemory(limits.cypher_parameter_bytes_max)

    def time_slice(self) -> TimeSlice:
        """Return a time slice for one request. All of them share a lock: if many requests ran a
        slice in the same iteration of the event loop, they would block it for seconds."""
        return TimeSlice(OPERATIONS_PER_SLICE, self._lock)

    async def read(
        self,
        scope: Scope,
        receive: Receive,
        headers: Headers,
        bytes_max: int | None = None,
        setting: str = "body_bytes_max",
    ) -> bytes:
        """Read a body of at most ``bytes_max``, and never more than the limit ``setting``.

        While a slow client sends, its key may be revoked or the cluster may get its first key. So
        access is checked again, unless the body arrived together with the headers.
        """
        limit, name = getattr(self._limits, setting), None
        if bytes_max is None or bytes_max >= limit:
            bytes_max, name = limit, setting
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

    async def json(
        self,
        scope: Scope,
        receive: Receive,
        bytes_max: int | None = None,
        setting: str = "body_bytes_max",
    ) -> bytes:
        """Like :meth:`read`, for a route that takes JSON and no query parameters."""
        headers = headers_of(scope)
        media_type_of(headers, JSON_ONLY)
        if scope["query_string"]:
            parameters_of(scope["query_string"], NoParameters)
        return await self.read(scope, receive, headers, bytes_max, setting)

    async def request(
        self, scope: Scope, receive: Receive, adapter: TypeAdapter[M], bytes_max: int
    ) -> M:
        """Read and validate the JSON body of a route that takes no query parameters."""
        body = await self.json(scope, receive, bytes_max)
        await self.turn(body)
        request = request_of(adapter, body)
        await pause_after(body)
        return request

    async def turn(self, body: bytes) -> None:
        """Wait until ``body`` may be parsed. Large bodies take turns, with a pause before each;
        parsed back to back, they would delay heartbeats enough to cause elections.
        """
        if len(body) > PARSED_AT_ONCE_BYTES_MAX:
            async with self._lock:
                await asyncio.sleep(PAUSE_S)


async def pause_after(body: bytes) -> None:
    """Yield after parsing a large body, so that execution starts in a new time slice."""
    if len(body) > PARSED_AT_ONCE_BYTES_MAX:
        await asyncio.sleep(0)


def model_of(adapter: TypeAdapter[M], body: bytes) -> M:
    """Validate ``body`` and reject unknown fields. Duplicate keys are not detected here."""
    refuse_very_many_values(body)
    try:
        request = adapter.validate_json(body)
    except ValidationError as error:
        raise invalid_body(error, body) from None
    request.refuse_unknown()
    return request


def request_of(adapter: TypeAdapter[M], body: bytes) -> M:
    """Like :func:`model_of`, but reject duplicate keys too."""
    request = model_of(adapter, body)
    refuse_repeated_keys(body)
    return request
