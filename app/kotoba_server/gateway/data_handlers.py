"""Request handlers of the data routes: writes, queries, Cypher and node reads.

Each handler takes a raw ASGI request and does its own validation: media type, body limit,
parameters and headers. The fast path and the FastAPI endpoint of a route call the same handler.
"""

from contextlib import ExitStack
from functools import lru_cache
from typing import TYPE_CHECKING, Final, cast

from msgspec.structs import replace
from starlette.responses import Response
from starlette.types import Receive, Scope

from cluster_core.common.config import LimitConfig
from cluster_core.common.hlc import format_timestamp, parse_timestamp
from cluster_core.common.scheduling.scheduler import give_way
from cluster_core.common.scheduling.time_slice import TimeSlice
from cluster_core.errors import KotobaError, ReadOnly, ResultLost
from cluster_core.graph.evaluation.keyed_operations import FindingOperation, MergeEdge, MergeNode
from cluster_core.graph.model.cid import parse_cid
from cluster_core.graph.model.entities import Vertex
from cluster_core.graph.requests.operations import CreateEdge, CreateNode, Operation
from kotoba_server.gateway.access import Access, caller_of
from kotoba_server.gateway.affinity import Forwarder, RelayedResponse
from kotoba_server.gateway.databases import served_by
from kotoba_server.gateway.entity_reads import (
    await_strong,
    is_explicitly_strong,
    read_entity,
    reject_standby,
    timeout_of,
)
from kotoba_server.gateway.executor import NEO4J_HTTP, V1, CypherExecutor
from kotoba_server.gateway.open_transactions import OpenTransactions
from kotoba_server.gateway.parsing.batch import (
    Batch,
    read_json_batch,
    read_ndjson_batch,
    read_transaction,
)
from kotoba_server.gateway.parsing.bodies import JSON_ONLY, Bodies, model_of, pause_after
from kotoba_server.gateway.parsing.cypher_requests import parameters_in, read_cypher_request
from kotoba_server.gateway.parsing.edge_batch import read_edge_batch
from kotoba_server.gateway.parsing.json_checks import keys_of, refuse_repeated_keys
from kotoba_server.gateway.parsing.parameter_memory import Allocation
from kotoba_server.gateway.parsing.requests import (
    ARROW,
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
from kotoba_server.gateway.ports import Database
from kotoba_server.gateway.problems import Draining, HttpResponse, invalid
from kotoba_server.gateway.rendering.arrow_results import ArrowEncoder
from kotoba_server.gateway.rendering.conditional import unless_cached
from kotoba_server.gateway.rendering.cypher_results import (
    Encoder,
    JsonEncoder,
    NdjsonEncoder,
    StreamedResponse,
    complete_response,
)
from kotoba_server.gateway.rendering.responses import (
    batch_response,
    operation_response,
    query_response,
    transaction_response,
)
from kotoba_server.gateway.schemas.cypher import CypherRequest
from kotoba_server.gateway.schemas.operations import (
    OPERATION,
    BatchParameters,
    TransactionParameters,
    WriteParameters,
    read_operation,
)
from kotoba_server.gateway.schemas.queries import QUERY_REQUEST, QueryRequest
from kotoba_server.gateway.schemas.reads import NodeParameters
from kotoba_server.gateway.transaction_options import TransactionOptions

if TYPE_CHECKING:
    from cluster_core.cypher.statements import CypherResult
    from kotoba_server.gateway.schemas.search import SearchRequest

__all__ = ["QUERY_BYTES_MAX", "DataHandlers", "options_of"]


_JSON_OR_LINES: Final = frozenset({JSON, NDJSON})
_READ_DEFAULTS: Final = NodeParameters()

QUERY_BYTES_MAX: Final = 2 << 20
"""10,000 CIDs take 0.6 MB."""
CACHED_BYTES_MAX: Final = 100


class DataHandlers:
    """One method for each data route. A method returns the response or raises a KotobaError."""

    def __init__(
        self, database: Database, access: Access, bodies: Bodies, *, forward_default: bool
    ) -> None:
        self._database = database
        self.access: Final = access
        self._bodies = bodies
        self.memory: Final = database.memory
        self._limits = database.config.limits
        self.transactions: Final = OpenTransactions(database)
        self.forwarder: Final = Forwarder(database, access, self.transactions)
        self.is_draining = False
        self._operation_bytes_max = 6 * self._limits.entity_bytes_max + (64 << 10)
        self._forward_default = forward_default

    async def operation(self, scope: Scope, receive: Receive) -> HttpResponse:
        headers = headers_of(scope)
        media_type_of(headers, JSON_ONLY)
        parameters = _write_parameters(scope["query_string"], WriteParameters)
        body = await self._bodies.read(scope, receive, headers, self._operation_bytes_max)
        await self._bodies.turn(body)
        operation = _read_operation(body, self._limits.entity_items_max)
        caller_of(scope).log_operations([operation])
        await pause_after(body)
        if b"if-match" in headers:
            operation = _with_version(operation, headers)
        idempotency_key = idempotency_key_of(headers)
        session = session_of(headers) or 0
        forward = parameters.forward
        if forward is None:
            # Clients drop Authorization when they follow a redirect to another server, and a
            # browser (which sends Origin) may not follow it at all.
            forward = (
                self._forward_default or bool(caller_of(scope).identity.id) or b"origin" in headers
            )
        result = await served_by(scope, self._database).execute_operation(
            operation,
            consistency=parameters.consistency,
            idempotency_key=idempotency_key,
            principal=self.access.principal(caller_of(scope), idempotency_key),
            nonce=_nonce_of(parameters, operation),
            forward=forward,
            timeout_ms=timeout_of(parameters.timeout_ms, self._limits),
        )
        return operation_response(result, session, eventual=parameters.consistency == "eventual")

    async def batch(self, scope: Scope, receive: Receive) -> HttpResponse:
        headers = headers_of(scope)
        media_type = media_type_of(headers, _JSON_OR_LINES)
        parameters = _write_parameters(scope["query_string"], BatchParameters)
        if b"if-match" in headers:
            raise invalid(
                "header.if-match", "is not allowed for a batch; set if_version in its operations"
            )
        idempotency_key = idempotency_key_of(headers)
        session = session_of(headers) or 0
        timeout_ms = timeout_of(parameters.timeout_ms, self._limits)
        body = await self._bodies.read(scope, receive, headers)
        time_slice = self._bodies.time_slice()
        batch = await self._read_batch(body, time_slice, is_ndjson=media_type == NDJSON)
        caller_of(scope).log_operations(batch.operations)
        if not batch.operations:
            return await batch_response(batch.results([]), session, time_slice)
        tried = await served_by(scope, self._database).execute_batch(
            batch.operations,
            consistency=parameters.consistency,
            idempotency_key=idempotency_key,
            principal=self.access.principal(caller_of(scope), idempotency_key),
            timeout_ms=timeout_ms,
        )
        await give_way()
        return await batch_response(batch.results(tried), session, time_slice)

    async def _read_batch(self, body: bytes, time_slice: TimeSlice, *, is_ndjson: bool) -> Batch:
        limits, bytes_max = self._limits, self._operation_bytes_max
        batch = Batch(limits.entity_items_max)
        if not is_ndjson and (edges := await read_edge_batch(body, limits, bytes_max, time_slice)):
            batch.add_valid(edges)
        else:
            read = read_ndjson_batch if is_ndjson else read_json_batch
            lines = await read(body, limits.batch_operations_max, bytes_max, time_slice)
            await batch.add_all(lines, time_slice)
        return batch

    async def transaction(self, scope: Scope, receive: Receive) -> HttpResponse:
        headers = headers_of(scope)
        media_type_of(headers, JSON_ONLY)
        parameters = _write_parameters(scope["query_string"], TransactionParameters)
        if b"if-match" in headers:
            raise invalid(
                "header.if-match",
                "is not allowed for a transaction; set if_version in its operations",
            )
        idempotency_key = idempotency_key_of(headers)
        session = session_of(headers) or 0
        timeout_ms = timeout_of(parameters.timeout_ms, self._limits)
        body = await self._bodies.read(scope, receive, headers)
        time_slice = self._bodies.time_slice()
        operations = await read_transaction(
            body, self._limits, self._operation_bytes_max, time_slice
        )
        caller_of(scope).log_operations(operations)
        result = await served_by(scope, self._database).execute_transaction(
            operations,
            idempotency_key=idempotency_key,
            principal=self.access.principal(caller_of(scope), idempotency_key),
            timeout_ms=timeout_ms,
        )
        return await transaction_response(result, session, time_slice)

    async def query(self, scope: Scope, receive: Receive) -> HttpResponse:
        headers = headers_of(scope)
        request = await self._bodies.request(scope, receive, QUERY_REQUEST, QUERY_BYTES_MAX)
        options = options_of(request, headers, self._limits)
        pending = served_by(scope, self._database).execute_query(
            await request.to_plan(),
            consistency=request.consistency,
            as_of=options.as_of,
            session=options.session,
            max_staleness_ms=request.max_staleness_ms,
            timeout_ms=options.timeout_ms,
        )
        if is_explicitly_strong(request):
            pending = await_strong(pending)
        return await query_response(
            await while_connected(receive, pending), self._bodies.time_slice()
        )

    async def cypher(self, scope: Scope, receive: Receive) -> HttpResponse | Response:
        allocation, response = Allocation(self._bodies.parameter_memory), None
        try:
            response = await self._cypher(scope, receive, allocation)
            return response
        finally:
            if isinstance(response, StreamedResponse | RelayedResponse):
                response.held.callback(allocation.close)
            else:
                allocation.close()

    async def _cypher(
        self, scope: Scope, receive: Receive, allocation: Allocation
    ) -> HttpResponse | Response:
        headers = headers_of(scope)
        is_new_work_refused = self.is_draining  # an upload that began earlier may finish
        request, body = await read_cypher_request(self._bodies, scope, receive, allocation)
        if request.transaction is not None:
            reply = await self.forwarder.response_of_owner(
                request.transaction, scope, receive, body
            )
            if isinstance(reply, RelayedResponse):
                return reply
            if reply is not None:
                return HttpResponse(reply.status_code, reply.raw_headers, bytes(reply.body))
        allocation.add(-len(body))
        del body
        accepted, time_slice = headers.get(b"accept", b""), self._bodies.time_slice()
        encoding = (
            ArrowEncoder
            if ARROW in accepted
            else NdjsonEncoder
            if NDJSON in accepted
            else JsonEncoder
        )
        encoder = encoding(time_slice, self._limits.cypher_response_bytes_max)
        executor, parameters = self.executor(scope), await parameters_in(request, time_slice)
        if request.transaction is not None:
            with ExitStack() as stack:
                stack.enter_context(self.transactions.using(request.transaction, executor))
                _refuse_auto_commit_options(request, headers)
                statement = await executor.prepare(request.statement, parameters)
                result = await while_connected(receive, executor.run(statement), executor.interrupt)
                if result.rest is not None:
                    response = StreamedResponse(result, time_slice, encoder, executor.check_access)
                    response.held.push(stack.pop_all())
                    return response
        elif is_new_work_refused:
            raise Draining
        else:
            options, key = options_of(request, headers, self._limits), idempotency_key_of(headers)
            if encoding is JsonEncoder:  # as long as possible, an error gets its own status
                options.streams = "overflow"
            await executor.configure(options)
            statement = await executor.prepare(request.statement, parameters)
            if statement.program.access == "read":
                key = None  # clients cannot tell, so they send a key with every statement
            elif request.session is not None:
                raise invalid("session", "applies only to read-only statements")
            result = await while_connected(
                receive, executor.run(statement, key), executor.interrupt
            )
            if is_explicitly_strong(request):
                _require_primary(result)
            if result.rest is not None:
                return StreamedResponse(result, time_slice, encoder, executor.check_access)
        return await _whole_response(result, encoder, has_committed=executor.may_have_committed)

    def executor(self, scope: Scope) -> CypherExecutor:
        """Create the executor of a request."""
        dialect = NEO4J_HTTP if "is_neo4j" in scope else V1
        return CypherExecutor(self._database, self.access, dialect, caller_of(scope))

    def begin(self, executor: CypherExecutor) -> str:
        """Begin an explicit transaction, and return its id."""
        if self.is_draining:
            raise Draining
        with self.access.audit.noting_refusals(executor.caller):
            return self.transactions.begin(executor)

    async def node(self, scope: Scope, receive: Receive) -> HttpResponse:
        query_string = scope["query_string"]
        response = await read_entity(
            served_by(scope, self._database),
            Vertex,
            scope["path"].rpartition("/")[2],
            parameters_of(query_string, NodeParameters) if query_string else _READ_DEFAULTS,
            session_of(headers_of(scope)),
        )
        return unless_cached(response, scope)


def options_of(
    request: QueryRequest | CypherRequest | SearchRequest, headers: Headers, limits: LimitConfig
) -> TransactionOptions:
    """Decode the options of a query, a search or an auto-commit statement."""
    as_of, session = request.as_of, session_of(headers)
    if request.session is not None:
        session = max(session or 0, parse_timestamp(request.session, where="session"))
    setting = "timeout_ms_max" if isinstance(request, QueryRequest) else "cypher_timeout_ms_max"
    return TransactionOptions(
        consistency=request.consistency,
        as_of=None if as_of is None else parse_timestamp(as_of, where="as_of"),
        session=session,
        max_staleness_ms=request.max_staleness_ms,
        timeout_ms=timeout_of(request.timeout_ms, limits, setting),
    )


async def _whole_response(
    result: CypherResult, encoder: Encoder, *, has_committed: bool
) -> HttpResponse:
    try:
        return complete_response(result, encoder.media_type, await encoder.encode(result))
    except KotobaError as error:
        if not has_committed:
            raise
        timestamp = format_timestamp(result.timestamp)
        raise ResultLost(ResultLost.PREAMBLE + error.detail, timestamp=timestamp) from error


def _refuse_auto_commit_options(request: CypherRequest, headers: Headers) -> None:
    for name in ("as_of", "session", "max_staleness_ms", "timeout_ms"):
        if getattr(request, name) is not None:
            raise invalid(name, "does not apply inside a transaction")
    if idempotency_key_of(headers) is not None:
        raise invalid("header.idempotency-key", "does not apply inside a transaction")


def _require_primary(result: CypherResult) -> None:
    try:
        reject_standby(result.consistency)
    except ReadOnly:
        if result.rest is not None:
            result.rest.close()
        raise


_cached_parameters: Final = lru_cache(maxsize=256)(parameters_of)


def _write_parameters[P: (WriteParameters, BatchParameters, TransactionParameters)](
    query_string: bytes, model: type[P]
) -> P:
    """Parse the query string of a write. Clients repeat it, so the cache saves 7 µs."""
    if len(query_string) <= CACHED_BYTES_MAX:
        return cast("P", _cached_parameters(query_string, model))
    return parameters_of(query_string, model)


def _read_operation(body: bytes, entity_items_max: int) -> Operation | FindingOperation:
    model = model_of(OPERATION, body)
    refuse_repeated_keys(body, keys_of(model))
    read = read_operation(model, entity_items_max)
    return read if isinstance(read, FindingOperation) else read.operation


def _with_version(
    operation: Operation | FindingOperation, headers: Headers
) -> Operation | FindingOperation:
    """Return ``operation`` with the version from If-Match, which must agree with its own."""
    text = if_match_of(headers)
    assert text is not None
    if isinstance(operation, FindingOperation):
        if isinstance(operation.operation, MergeNode | MergeEdge):
            raise invalid("header.if-match", "is not allowed for a merge")
        changed = _with_version(operation.operation, headers)
        return replace(operation, operation=changed)
    if isinstance(operation, CreateNode | CreateEdge):
        raise invalid(
            "header.if-match", "is not allowed for a create, which has no earlier version"
        )
    version = parse_cid(text, "header.if-match")
    if operation.if_version not in (None, version):
        raise invalid("header.if-match", "contradicts if_version")
    return replace(operation, if_version=version)


def _nonce_of(parameters: WriteParameters, operation: Operation | FindingOperation) -> bytes | None:
    if parameters.nonce is None:
        return None
    if not isinstance(operation, CreateNode | CreateEdge):
        raise invalid("query.nonce", "is allowed only for a create")
    return bytes.fromhex(parameters.nonce)
