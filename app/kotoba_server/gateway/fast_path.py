"""The routes that carry the load: bare ASGI, found in a dictionary ahead of the router.

Measured on this interpreter, uvicorn's protocol and the application without the socket: a POST of
an operation takes 155 µs through a FastAPI endpoint and 20 µs here. What a framework would do is
done by hand: media type, body limit, validation, problems. FastAPI keeps the documentation: the
endpoints in ``routes/`` are :class:`FastRoute`, whose handler is the one of this table, so that a
request that reaches the router after all (behind a path prefix) is answered by the same code.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine
from functools import lru_cache
from time import perf_counter
from typing import Any, Final, NamedTuple

from fastapi import Request, Response
from fastapi.routing import APIRoute
from msgspec.structs import replace
from starlette.types import Receive, Scope, Send

from cluster_core.common.config import LimitConfig
from cluster_core.common.hlc import parse_timestamp
from cluster_core.common.tracing import is_traced
from cluster_core.common.types import Timestamp
from cluster_core.errors import NotFound
from cluster_core.graph.cid import parse_cid
from cluster_core.graph.entities import Vertex
from cluster_core.graph.keyed_operations import FindingOperation, MergeEdge, MergeNode
from cluster_core.graph.operations import CreateEdge, CreateNode, Operation
from kotoba_server.gateway.access import Access, identity_of
from kotoba_server.gateway.administering import Administering
from kotoba_server.gateway.batch import (
    Batch,
    keys_of,
    read_json_batch,
    read_ndjson_batch,
    refuse_repeated_keys,
)
from kotoba_server.gateway.bodies import JSON_ONLY, Answering, Bodies, model_of, pause_after
from kotoba_server.gateway.conditional import unless_cached
from kotoba_server.gateway.cypher_results import cypher_answer
from kotoba_server.gateway.entity_reads import (
    names_strong,
    of_the_present,
    read_blocks,
    read_entity,
    require_present,
    timeout_of,
)
from kotoba_server.gateway.metrics import Metrics
from kotoba_server.gateway.paths import (
    BATCH_PATH,
    BLOCKS_PATH,
    CYPHER_PATH,
    EXPLAIN_PATH,
    INDEXES_PATH,
    NODE_PATH,
    OPERATIONS_PATH,
    QUERY_PATH,
    TRANSACTIONS_PATH,
)
from kotoba_server.gateway.ports import Database
from kotoba_server.gateway.problems import (
    ClientGone,
    HttpResponse,
    error_answer,
    invalid,
    stopped_answer,
)
from kotoba_server.gateway.rendering import (
    archive_answer,
    batch_answer,
    operation_answer,
    plan_answer,
    query_answer,
    transaction_answer,
)
from kotoba_server.gateway.requests import (
    JSON,
    NDJSON,
    Headers,
    headers_of,
    idempotency_key_of,
    if_match_of,
    media_type_of,
    parameters_of,
    session_of,
    while_connected,
)
from kotoba_server.gateway.schemas.cypher import CYPHER_REQUEST, CypherRequest
from kotoba_server.gateway.schemas.operations import (
    OPERATION,
    BatchParameters,
    TransactionParameters,
    WriteParameters,
    read_operation,
)
from kotoba_server.gateway.schemas.queries import QUERY_REQUEST, QueryRequest
from kotoba_server.gateway.schemas.reads import BLOCKS_REQUEST, NodeParameters
from kotoba_server.gateway.spans import Handler, with_span
from kotoba_server.gateway.time_slice import TimeSlice
from kotoba_server.gateway.transactions import read_transaction

__all__ = ["FastPath", "FastRoute"]


_JSON_OR_LINES: Final = frozenset({JSON, NDJSON})
_WRITE_DEFAULTS: Final = WriteParameters()
_BATCH_DEFAULTS: Final = BatchParameters()
_TRANSACTION_DEFAULTS: Final = TransactionParameters()
_READ_DEFAULTS: Final = NodeParameters()

QUERY_BYTES_MAX: Final = 2 << 20
"""10,000 CIDs take 0.6 MB. (An entity takes at most six times its size: JSON may escape a byte.)"""
CYPHER_BYTES_MAX: Final = 8 << 20
"""Parameters may be the properties of an entity of the largest size, with every byte escaped."""
REMEMBERED_BYTES_MAX: Final = 100


class FastPath:
    """The hot routes of one node: ``by_method_and_path``, and nodes by their prefix."""

    def __init__(
        self, database: Database, access: Access, metrics: Metrics, *, forward_default: bool
    ) -> None:
        self._database = database
        self._access = access
        self._metrics = metrics
        self._limits = database.config.limits
        self._operation_bytes_max = 6 * self._limits.entity_bytes_max + (64 << 10)
        self._forward_default = forward_default
        self._bodies = Bodies(access, self._limits)
        self.turns: Final = self._bodies.turns
        """See :class:`TimeSlice`."""
        administering = Administering(database, self._bodies).by_route
        hot: dict[str, Answering] = {
            OPERATIONS_PATH: self._operation,
            BATCH_PATH: self._batch,
            TRANSACTIONS_PATH: self._transaction,
            QUERY_PATH: self._query,
            CYPHER_PATH: self._cypher,
            EXPLAIN_PATH: self._explain,
            BLOCKS_PATH: self._blocks,
            INDEXES_PATH: administering[INDEXES_PATH],
        }
        self.node = self._bare(self._node, counted_as=(NODE_PATH, "GET"))
        self.by_method_and_path: Final[dict[tuple[str, str], Handler]] = {
            ("POST", path): self._bare(answering, counted_as=(path, "POST"))
            for path, answering in hot.items()
        }
        # The gateway counts what comes through the framework.
        self.by_route: Final[dict[str, Handler]] = {
            path: self._bare(answering)
            for path, answering in {**hot, **administering, NODE_PATH: self._node}.items()
        }

    def _bare(self, answering: Answering, *, counted_as: tuple[str, str] | None = None) -> Handler:
        """The ASGI application of one route: answer, whatever happens, and count."""
        observe = self._metrics.observe

        async def handle(scope: Scope, receive: Receive, send: Send) -> None:
            started = scope.get("started") or perf_counter()
            try:
                status, headers, body = await answering(scope, receive)
            except ClientGone:
                return
            except asyncio.CancelledError:
                status, headers, body = stopped_answer(scope)
            except Exception as exception:
                status, headers, body = error_answer(exception, scope)
            await send({"type": "http.response.start", "status": status, "headers": headers})
            await send({"type": "http.response.body", "body": body})
            self._access.answered(scope, len(body))
            if counted_as is not None:
                observe(*counted_as, status, perf_counter() - started)

        if counted_as is not None and is_traced():
            return with_span(handle, *counted_as)
        return handle

    async def _operation(self, scope: Scope, receive: Receive) -> HttpResponse:
        headers = headers_of(scope)
        media_type_of(headers, JSON_ONLY)
        parameters = _write_parameters(scope["query_string"])
        body = await self._bodies.read(scope, receive, headers, self._operation_bytes_max)
        await self._bodies.turn(body)
        operation = _read_operation(body, self._limits.entity_items_max)
        await pause_after(body)
        if b"if-match" in headers:
            operation = _with_version(operation, headers)
        idempotency_key = idempotency_key_of(headers)
        session = session_of(headers) or 0
        forward = parameters.forward
        if forward is None:
            # Clients drop Authorization when they follow a redirect elsewhere, and a browser, which
            # says its Origin, may not follow it at all.
            forward = self._forward_default or bool(identity_of(scope).id) or b"origin" in headers
        result = await self._database.execute_operation(
            operation,
            consistency=parameters.consistency,
            idempotency_key=idempotency_key,
            principal=self._access.principal(scope, idempotency_key),
            nonce=_nonce_of(parameters, operation),
            forward=forward,
            timeout_ms=timeout_of(parameters.timeout_ms, self._limits),
        )
        return operation_answer(result, session, eventual=parameters.consistency == "eventual")

    async def _batch(self, scope: Scope, receive: Receive) -> HttpResponse:
        headers = headers_of(scope)
        media_type = media_type_of(headers, _JSON_OR_LINES)
        query_string = scope["query_string"]
        parameters = (
            parameters_of(query_string, BatchParameters) if query_string else _BATCH_DEFAULTS
        )
        if b"if-match" in headers:
            raise invalid("header.if-match", "a batch has if_version in its operations instead")
        idempotency_key = idempotency_key_of(headers)
        session = session_of(headers) or 0
        timeout_ms = timeout_of(parameters.timeout_ms, self._limits)
        body = await self._bodies.read(scope, receive, headers)
        pace = TimeSlice(self.turns)
        read = read_ndjson_batch if media_type == NDJSON else read_json_batch
        lines = await read(body, self._limits.batch_operations_max, self._operation_bytes_max, pace)
        batch = Batch(self._limits.entity_items_max)
        await batch.add_all(lines, pace)
        if not batch.operations:
            return await batch_answer(batch.results([]), session, pace)
        tried = await self._database.execute_batch(
            batch.operations,
            consistency=parameters.consistency,
            idempotency_key=idempotency_key,
            principal=self._access.principal(scope, idempotency_key),
            timeout_ms=timeout_ms,
        )
        await asyncio.sleep(0)
        return await batch_answer(batch.results(tried), session, pace)

    async def _transaction(self, scope: Scope, receive: Receive) -> HttpResponse:
        headers = headers_of(scope)
        media_type_of(headers, JSON_ONLY)
        query_string = scope["query_string"]
        parameters = (
            parameters_of(query_string, TransactionParameters)
            if query_string
            else _TRANSACTION_DEFAULTS
        )
        if b"if-match" in headers:
            raise invalid("header.if-match", "a transaction has if_version in its operations")
        idempotency_key = idempotency_key_of(headers)
        session = session_of(headers) or 0
        timeout_ms = timeout_of(parameters.timeout_ms, self._limits)
        body = await self._bodies.read(scope, receive, headers)
        pace = TimeSlice(self.turns)
        result = await self._database.execute_transaction(
            await read_transaction(body, self._limits, self._operation_bytes_max, pace),
            idempotency_key=idempotency_key,
            principal=self._access.principal(scope, idempotency_key),
            timeout_ms=timeout_ms,
        )
        return await transaction_answer(result, session, pace)

    async def _query(self, scope: Scope, receive: Receive) -> HttpResponse:
        headers = headers_of(scope)
        request = await self._bodies.request(scope, receive, QUERY_REQUEST, QUERY_BYTES_MAX)
        times = _times_of(request, headers, self._limits)
        asking = self._database.execute_query(
            await request.to_plan(),
            consistency=request.consistency,
            as_of=times.as_of,
            session=times.session,
            max_staleness_ms=request.max_staleness_ms,
            timeout_ms=times.timeout_ms,
        )
        if names_strong(request):
            asking = of_the_present(asking)
        return await query_answer(await while_connected(receive, asking), TimeSlice(self.turns))

    async def _cypher(self, scope: Scope, receive: Receive) -> HttpResponse:
        headers = headers_of(scope)
        request = await self._bodies.request(scope, receive, CYPHER_REQUEST, CYPHER_BYTES_MAX)
        times = _times_of(request, headers, self._limits)
        idempotency_key, pace = idempotency_key_of(headers), TimeSlice(self.turns)
        parameters = await request.given(pace)
        kind = await self._database.cypher_access(request.statement)
        if kind == "read":  # clients send one with every statement, for they cannot tell
            idempotency_key = None
        elif request.session is not None:
            raise invalid("session", "applies only to read-only statements")
        with self._access.stating(scope, kind):
            running = self._database.execute_cypher(
                request.statement,
                parameters,
                consistency=request.consistency,
                as_of=times.as_of,
                session=times.session,
                max_staleness_ms=request.max_staleness_ms,
                idempotency_key=idempotency_key,
                principal=self._access.principal(scope, idempotency_key),
                timeout_ms=times.timeout_ms,
            )
            result = await (while_connected(receive, running) if kind == "read" else running)
        if names_strong(request):
            require_present(result.consistency)
        as_lines = NDJSON in headers.get(b"accept", b"")
        return await cypher_answer(result, pace, as_lines=as_lines)

    async def _explain(self, scope: Scope, receive: Receive) -> HttpResponse:
        headers = headers_of(scope)
        request = await self._bodies.request(scope, receive, QUERY_REQUEST, QUERY_BYTES_MAX)
        times = _times_of(request, headers, self._limits)
        asking = self._database.explain_query(await request.to_plan(), as_of=times.as_of)
        return plan_answer(await asking)

    async def _blocks(self, scope: Scope, receive: Receive) -> HttpResponse:
        headers = headers_of(scope)
        request = await self._bodies.request(scope, receive, BLOCKS_REQUEST, QUERY_BYTES_MAX)
        asking = read_blocks(
            self._database, await request.to_plan(), session_of(headers), request.timeout_ms
        )
        found = await while_connected(receive, asking)
        if not found.blocks:
            raise NotFound("There is none of these blocks")
        return archive_answer(found.blocks, truncated=found.truncated)

    async def _node(self, scope: Scope, receive: Receive) -> HttpResponse:
        query_string = scope["query_string"]
        answer = await read_entity(
            self._database,
            Vertex,
            scope["path"].rpartition("/")[2],
            parameters_of(query_string, NodeParameters) if query_string else _READ_DEFAULTS,
            session_of(headers_of(scope)),
        )
        return unless_cached(answer, scope)


class _Times(NamedTuple):
    """What a query says of time, whether it is executed or explained."""

    as_of: Timestamp | None
    session: Timestamp | None
    timeout_ms: int | None


def _times_of(
    request: QueryRequest | CypherRequest, headers: Headers, limits: LimitConfig
) -> _Times:
    as_of, session = request.as_of, session_of(headers)
    if request.session is not None:
        session = max(session or 0, parse_timestamp(request.session, where="session"))
    return _Times(
        None if as_of is None else parse_timestamp(as_of, where="as_of"),
        session,
        timeout_of(request.timeout_ms, limits),
    )


def _write_parameters(query_string: bytes) -> WriteParameters:
    """Clients say the same thing again and again; remembering it saves 7 µs."""
    if not query_string:
        return _WRITE_DEFAULTS
    if len(query_string) <= REMEMBERED_BYTES_MAX:
        return _remembered_parameters(query_string)
    return parameters_of(query_string, WriteParameters)


@lru_cache(maxsize=256)
def _remembered_parameters(query_string: bytes) -> WriteParameters:
    return parameters_of(query_string, WriteParameters)


def _read_operation(body: bytes, entity_items_max: int) -> Operation | FindingOperation:
    model = model_of(OPERATION, body)
    if keys_of(model) != body.count(b":"):
        refuse_repeated_keys(body)
    read = read_operation(model, entity_items_max)
    return read if isinstance(read, FindingOperation) else read.operation


def _with_version(
    operation: Operation | FindingOperation, headers: Headers
) -> Operation | FindingOperation:
    """``operation`` with the version of If-Match, which must not contradict its own."""
    text = if_match_of(headers)
    assert text is not None
    if isinstance(operation, FindingOperation):
        if isinstance(operation.operation, MergeNode | MergeEdge):
            raise invalid("header.if-match", "a merge takes what it finds")
        changed = _with_version(operation.operation, headers)
        return replace(operation, operation=changed)
    if isinstance(operation, CreateNode | CreateEdge):
        raise invalid("header.if-match", "a creation has no earlier version")
    version = parse_cid(text, "header.if-match")
    if operation.if_version not in (None, version):
        raise invalid("header.if-match", "contradicts if_version")
    return replace(operation, if_version=version)


def _nonce_of(parameters: WriteParameters, operation: Operation | FindingOperation) -> bytes | None:
    if parameters.nonce is None:
        return None
    if not isinstance(operation, CreateNode | CreateEdge):
        raise invalid("query.nonce", "only a creation has a nonce")
    return bytes.fromhex(parameters.nonce)


class FastRoute(APIRoute):
    """A route whose endpoint is documentation only: the handler of the same path answers."""

    def get_route_handler(self) -> Callable[[Request], Coroutine[Any, Any, Response]]:
        path = self.path

        async def handle(request: Request) -> Response:
            hot_path: FastPath = request.app.state.hot_path
            return _Handed(hot_path.by_route[path])

        return handle


class _Handed(Response):
    """A response that leaves everything, the reading of the body too, to a bare handler."""

    def __init__(self, handler: Handler) -> None:
        super().__init__()
        self._handler = handler

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        await self._handler(scope, receive, send)
