"""Request body reading and JSON validation, within the limits of size, rate and memory."""

from collections.abc import Callable
from typing import Final

from pydantic import TypeAdapter, ValidationError
from starlette.types import Message, Receive, Scope

from cluster_core.common.config import LimitConfig
from cluster_core.common.resources.memory import Ceiling, MemoryBudget
from cluster_core.common.scheduling.scheduler import give_way, lose_priority
from cluster_core.common.scheduling.time_slice import TimeSlice
from cluster_core.errors import KotobaError
from kotoba_server.gateway.access import Access, caller_of
from kotoba_server.gateway.parsing.json_checks import refuse_repeated_keys, refuse_very_many_values
from kotoba_server.gateway.parsing.parameter_memory import (
    UNCLAIMED_BYTES,
    Allocation,
    ParameterMemory,
)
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

__all__ = [
    "JSON_ONLY",
    "OPERATIONS_PER_SLICE",
    "Bodies",
    "model_of",
    "pause_after",
    "request_of",
]


JSON_ONLY: Final = frozenset({JSON})

PARSED_AT_ONCE_BYTES_MAX: Final = 64 << 10
"""Parsing a body of this size takes at most 20 ms."""
OPERATIONS_PER_SLICE: Final = 500
"""Parsing this many short operations takes 5 ms."""
BODY_COPIES: Final = 8
"""A body other than Cypher takes about so many times its size: as sent, decoded and written."""


class Bodies:
    """Reads the request bodies of one server, and lets large ones be parsed one at a time."""

    def __init__(self, access: Access, limits: LimitConfig, memory: MemoryBudget) -> None:
        self._access = access
        self._limits = limits
        self._memory = memory
        ceiling = Ceiling("cypher_parameter_bytes_max", limits.cypher_parameter_bytes_max)
        self.parameter_memory: Final = ParameterMemory(memory, ceiling)

    def time_slice(self) -> TimeSlice:
        """Return a time slice for one request."""
        return TimeSlice(OPERATIONS_PER_SLICE, is_long=True)

    async def read(
        self,
        scope: Scope,
        receive: Receive,
        headers: Headers,
        bytes_max: int | None = None,
        setting: str = "body_bytes_max",
        allocation: Allocation | None = None,
    ) -> bytes:
        """Read a body of at most ``bytes_max``, and never more than the limit ``setting``.

        Its memory is added to ``allocation``, or else is reserved until the request ends.

        While a slow client sends, its key may be revoked or the cluster may get its first key. So
        access is checked again, unless the body arrived together with the headers.
        """
        limit, name = getattr(self._limits, setting), None
        if bytes_max is None or bytes_max >= limit:
            bytes_max, name = limit, setting
        declared = declared_length(headers, bytes_max, name)
        try:
            receive = self._access.receiving(caller_of(scope), receive, declared)
            if allocation is not None:
                if declared and declared > UNCLAIMED_BYTES:
                    await self._memory.admit("parameters", declared)
                receive = _counted(receive, allocation.add)
            elif not declared or BODY_COPIES * declared > UNCLAIMED_BYTES:
                await self._memory.admit("bodies", BODY_COPIES * (declared or 0))
                receive = _counted(receive, self._reserving(scope))
            body = await read_body(receive, bytes_max, name)
            if not scope.get("body_complete"):
                self._access.check(caller_of(scope))
        except KotobaError as error:
            self._access.audit.note_refusal(caller_of(scope), error)
            raise
        return body

    def _reserving(self, scope: Scope) -> Callable[[int], None]:
        held = caller_of(scope).body_memory = self._memory.reserve("bodies")
        return lambda size: held.resize(held.size_bytes + BODY_COPIES * size)

    async def json(
        self,
        scope: Scope,
        receive: Receive,
        bytes_max: int | None = None,
        setting: str = "body_bytes_max",
        allocation: Allocation | None = None,
    ) -> bytes:
        """Like :meth:`read`, for a route that takes JSON and no query parameters."""
        headers = headers_of(scope)
        media_type_of(headers, JSON_ONLY)
        if scope["query_string"]:
            parameters_of(scope["query_string"], NoParameters)
        return await self.read(scope, receive, headers, bytes_max, setting, allocation)

    async def request[M: RequestModel](
        self, scope: Scope, receive: Receive, adapter: TypeAdapter[M], bytes_max: int
    ) -> M:
        """Read and validate the JSON body of a route that takes no query parameters."""
        body = await self.json(scope, receive, bytes_max)
        await self.turn(body)
        request = request_of(adapter, body)
        caller_of(scope).log_body(request)
        await pause_after(body)
        return request

    async def turn(self, body: bytes) -> None:
        """Wait until ``body`` may be parsed. Large bodies are long work from the start:
        parsed back to back, they would delay heartbeats enough to cause elections.
        """
        if len(body) > PARSED_AT_ONCE_BYTES_MAX:
            lose_priority()
            await give_way()


def _counted(receive: Receive, count: Callable[[int], None]) -> Receive:
    async def receive_and_count() -> Message:
        message = await receive()
        count(len(message.get("body", b"")))
        return message

    return receive_and_count


async def pause_after(body: bytes) -> None:
    """Yield after parsing a large body, so that execution starts in a new time slice."""
    if len(body) > PARSED_AT_ONCE_BYTES_MAX:
        await give_way()


def model_of[M: RequestModel](adapter: TypeAdapter[M], body: bytes) -> M:
    """Validate ``body`` and reject unknown fields. Duplicate keys are not detected here."""
    refuse_very_many_values(body)
    try:
        request = adapter.validate_json(body)
    except ValidationError as error:
        raise invalid_body(error, body) from None
    request.refuse_unknown()
    return request


def request_of[M: RequestModel](adapter: TypeAdapter[M], body: bytes) -> M:
    """Like :func:`model_of`, but reject duplicate keys too."""
    request = model_of(adapter, body)
    refuse_repeated_keys(body)
    return request
