"""The routes that carry the load: bare ASGI, found in a dictionary ahead of the router.

Measured on this interpreter, uvicorn's protocol and the application without the socket: a POST of
an operation takes 155 µs through a FastAPI endpoint and 20 µs here. What a framework would do is
done by hand: media type, body limit, validation, problems. FastAPI keeps the documentation: the
endpoints in ``routes/`` are :class:`HotRoute`, whose handler is the one of this table, so that a
request that reaches the router after all (behind a path prefix) is answered by the same code.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine
from functools import lru_cache
from time import perf_counter
from typing import Any, Final, NamedTuple, TypeVar

import msgspec
from fastapi import Request, Response
from fastapi.routing import APIRoute
from msgspec.structs import replace
from pydantic import TypeAdapter, ValidationError
from starlette.types import Receive, Scope, Send

from app.following import FOLLOWERS_PATH, QUESTION_TYPE
from app.gateway.access import Access, digest_of, identity_of, new_key
from app.gateway.batch import (
    Batch,
    keys_of,
    read_json_batch,
    read_ndjson_batch,
    refuse_repeated_keys,
    refuse_very_many_values,
)
from app.gateway.cypher_answers import cypher_answer
from app.gateway.metrics import Metrics
from app.gateway.pace import Pace
from app.gateway.ports import Database
from app.gateway.problems import (
    Answer,
    ClientGone,
    error_answer,
    invalid,
    invalid_body,
    stopped_answer,
)
from app.gateway.reading import (
    names_strong,
    of_the_present,
    read_blocks,
    read_entity,
    require_present,
    timeout_of,
)
from app.gateway.rendering import (
    archive_answer,
    batch_answer,
    index_json,
    json_answer,
    key_json,
    operation_answer,
    plan_answer,
    query_answer,
    transaction_answer,
)
from app.gateway.requests import (
    JSON,
    NDJSON,
    Headers,
    declared_length,
    headers_of,
    idempotency_key_of,
    if_match_of,
    media_type_of,
    parameters_of,
    read_body,
    session_of,
    time_of,
    while_connected,
)
from app.gateway.schemas.backups import BACKUP_REQUEST, PIN_REQUEST
from app.gateway.schemas.cypher import CYPHER_REQUEST, CypherRequest
from app.gateway.schemas.follow import FOLLOW_REQUEST
from app.gateway.schemas.indexes import INDEX_REQUEST
from app.gateway.schemas.keys import KEY_REQUEST
from app.gateway.schemas.members import MEMBER_CHANGE, REBALANCING_CHANGE, MemberChange
from app.gateway.schemas.operations import (
    OPERATION,
    BatchParameters,
    TransactionParameters,
    WriteParameters,
    read_operation,
)
from app.gateway.schemas.queries import QUERY_REQUEST, QueryRequest
from app.gateway.schemas.reads import BLOCKS_REQUEST, NodeParameters, NoParameters
from app.gateway.schemas.restore import INSISTENCE, LOAD_END, PAGE_TYPE, RESTORE_REQUEST
from app.gateway.schemas.status import LEADER_REQUEST, PARTITION_NUMBER
from app.gateway.schemas.values import RequestModel
from app.gateway.spans import Handler, with_span
from app.gateway.transactions import read_transaction
from cluster_core.config import LimitConfig
from cluster_core.errors import KotobaError, NotFound
from cluster_core.graph.cid import parse_cid
from cluster_core.graph.entities import Vertex
from cluster_core.graph.merging import FindingOperation, MergeEdge, MergeNode
from cluster_core.graph.operations import CreateEdge, CreateNode, Operation
from cluster_core.hlc import parse_timestamp
from cluster_core.tracing import is_traced
from cluster_core.types import Timestamp

__all__ = [
    "BACKUPS_PATH",
    "BATCH_PATH",
    "BLOCKS_PATH",
    "CYPHER_PATH",
    "EXPLAIN_PATH",
    "FOLLOW_PATH",
    "INDEXES_PATH",
    "INSIST_PATH",
    "KEYS_PATH",
    "LEADER_PATH",
    "LOAD_FINISH_PATH",
    "LOAD_PAGES_PATH",
    "MEMBER_PATH",
    "NODE_PATH",
    "NODE_PREFIX",
    "OPERATIONS_PATH",
    "PIN_PATH",
    "PROMOTE_PATH",
    "QUERY_PATH",
    "REBALANCE_PATH",
    "RESTORE_PATH",
    "STOP_PATH",
    "SWITCH_PATH",
    "TRANSACTIONS_PATH",
    "HotPath",
    "HotRoute",
]

M = TypeVar("M", bound=RequestModel)
Answering = Callable[[Scope, Receive], Coroutine[Any, Any, Answer]]

OPERATIONS_PATH: Final = "/v1/operations"
BATCH_PATH: Final = "/v1/operations/batch"
TRANSACTIONS_PATH: Final = "/v1/transactions"
QUERY_PATH: Final = "/v1/query"
CYPHER_PATH: Final = "/v1/cypher"
BLOCKS_PATH: Final = "/v1/blocks"
EXPLAIN_PATH: Final = "/v1/query/explain"
INDEXES_PATH: Final = "/v1/indexes"
LEADER_PATH: Final = "/v1/partitions/{partition}/leader"
MEMBER_PATH: Final = "/v1/members/{node_id}"
REBALANCE_PATH: Final = "/v1/rebalance"
KEYS_PATH: Final = "/v1/keys"
FOLLOW_PATH: Final = "/v1/follow"
SWITCH_PATH: Final = "/v1/follow/switch"
PROMOTE_PATH: Final = "/v1/follow/promote"
STOP_PATH: Final = "/v1/follow/stop"
RESTORE_PATH: Final = "/v1/restore"
INSIST_PATH: Final = "/v1/restore/insist"
LOAD_PAGES_PATH: Final = "/v1/loads/{initial}/pages"
LOAD_FINISH_PATH: Final = "/v1/loads/{initial}/finish"
BACKUPS_PATH: Final = "/v1/backups"
PIN_PATH: Final = "/v1/pins/{name}"
NODE_PREFIX: Final = "/v1/nodes/"
NODE_PATH: Final = NODE_PREFIX + "{cid}"

_JSON_ONLY: Final = frozenset({JSON})
_JSON_OR_LINES: Final = frozenset({JSON, NDJSON})
_QUESTION_ONLY: Final = frozenset({QUESTION_TYPE.encode()})
_PAGE_ONLY: Final = frozenset({PAGE_TYPE})
_WRITE_DEFAULTS: Final = WriteParameters()
_BATCH_DEFAULTS: Final = BatchParameters()
_TRANSACTION_DEFAULTS: Final = TransactionParameters()
_READ_DEFAULTS: Final = NodeParameters()

QUERY_BYTES_MAX: Final = 2 << 20
"""10,000 CIDs take 0.6 MB. (An entity takes at most six times its size: JSON may escape a byte.)"""
CYPHER_BYTES_MAX: Final = 8 << 20
"""Parameters may be the properties of an entity of the largest size, with every byte escaped."""
PARSED_AT_ONCE_BYTES_MAX: Final = 64 << 10
"""Takes 20 ms at most."""
PAUSE_S: Final = 0.01
"""Some turns of the loop: an answer takes several."""
INDEX_BYTES_MAX: Final = 16 << 10
LEADER_BYTES_MAX: Final = 1 << 10
MEMBER_BYTES_MAX: Final = 1 << 10
REBALANCE_BYTES_MAX: Final = 1 << 10
BACKUP_BYTES_MAX: Final = 4 << 10
KEY_REQUEST_BYTES_MAX: Final = 1 << 10
FOLLOW_BYTES_MAX: Final = 1 << 10
RESTORE_BYTES_MAX: Final = 4 << 10
REMEMBERED_BYTES_MAX: Final = 100


class HotPath:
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
        self.turns: Final = asyncio.Lock()
        """See :class:`Pace`."""
        hot: dict[str, Answering] = {
            OPERATIONS_PATH: self._operation,
            BATCH_PATH: self._batch,
            TRANSACTIONS_PATH: self._transaction,
            QUERY_PATH: self._query,
            CYPHER_PATH: self._cypher,
            EXPLAIN_PATH: self._explain,
            BLOCKS_PATH: self._blocks,
            INDEXES_PATH: self._index,
        }
        self.node = self._bare(self._node, counted_as=(NODE_PATH, "GET"))
        self.by_method_and_path: Final[dict[tuple[str, str], Handler]] = {
            ("POST", path): self._bare(answering, counted_as=(path, "POST"))
            for path, answering in hot.items()
        }
        # The gateway counts what comes through the framework.
        self.by_route: Final[dict[str, Handler]] = {
            path: self._bare(answering)
            for path, answering in {
                **hot,
                KEYS_PATH: self._key,
                BACKUPS_PATH: self._backup,
                PIN_PATH: self._pin,
                LEADER_PATH: self._leader,
                MEMBER_PATH: self._member,
                REBALANCE_PATH: self._rebalance,
                RESTORE_PATH: self._restore,
                FOLLOW_PATH: self._follow,
                SWITCH_PATH: self._change_following,
                PROMOTE_PATH: self._change_following,
                STOP_PATH: self._change_following,
                FOLLOWERS_PATH: self._answer_follower,
                INSIST_PATH: self._insist,
                LOAD_PAGES_PATH: self._load_page,
                LOAD_FINISH_PATH: self._finish_load,
                NODE_PATH: self._node,
            }.items()
        }

    def _bare(self, answering: Answering, *, counted_as: tuple[str, str] | None = None) -> Handler:
        """The ASGI application of one route: answer, whatever happens, and count."""
        observe = self._metrics.observe

        async def handle(scope: Scope, receive: Receive, send: Send) -> None:
            started = perf_counter()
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

    async def _read(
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
            self._access.note_refusal(scope, error)
            raise
        return body

    async def _operation(self, scope: Scope, receive: Receive) -> Answer:
        headers = headers_of(scope)
        media_type_of(headers, _JSON_ONLY)
        parameters = _write_parameters(scope["query_string"])
        body = await self._read(scope, receive, headers, self._operation_bytes_max)
        await self._turn(body)
        operation = _read_operation(body, self._limits.entity_items_max)
        await _pause_after(body)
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

    async def _batch(self, scope: Scope, receive: Receive) -> Answer:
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
        body = await self._read(scope, receive, headers)
        pace = Pace(self.turns)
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

    async def _transaction(self, scope: Scope, receive: Receive) -> Answer:
        headers = headers_of(scope)
        media_type_of(headers, _JSON_ONLY)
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
        body = await self._read(scope, receive, headers)
        pace = Pace(self.turns)
        result = await self._database.execute_transaction(
            await read_transaction(body, self._limits, self._operation_bytes_max, pace),
            idempotency_key=idempotency_key,
            principal=self._access.principal(scope, idempotency_key),
            timeout_ms=timeout_ms,
        )
        return await transaction_answer(result, session, pace)

    async def _query(self, scope: Scope, receive: Receive) -> Answer:
        headers = headers_of(scope)
        request = await self._request(scope, receive, headers, QUERY_REQUEST, QUERY_BYTES_MAX)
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
        return await query_answer(await while_connected(receive, asking), Pace(self.turns))

    async def _cypher(self, scope: Scope, receive: Receive) -> Answer:
        headers = headers_of(scope)
        request = await self._request(scope, receive, headers, CYPHER_REQUEST, CYPHER_BYTES_MAX)
        times = _times_of(request, headers, self._limits)
        idempotency_key, pace = idempotency_key_of(headers), Pace(self.turns)
        parameters = await request.given(pace)
        kind = await self._database.cypher_access(request.statement)
        if kind == "read":  # clients send one with every statement, for they cannot tell
            idempotency_key = None
        elif request.session is not None:
            raise invalid("session", "is for statements that only read")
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

    async def _explain(self, scope: Scope, receive: Receive) -> Answer:
        headers = headers_of(scope)
        request = await self._request(scope, receive, headers, QUERY_REQUEST, QUERY_BYTES_MAX)
        times = _times_of(request, headers, self._limits)
        asking = self._database.explain_query(await request.to_plan(), as_of=times.as_of)
        return plan_answer(await asking)

    async def _request(
        self,
        scope: Scope,
        receive: Receive,
        headers: Headers,
        adapter: TypeAdapter[M],
        bytes_max: int,
    ) -> M:
        """The JSON of a request that has no parameters beside it."""
        media_type_of(headers, _JSON_ONLY)
        if scope["query_string"]:
            parameters_of(scope["query_string"], NoParameters)
        body = await self._read(scope, receive, headers, bytes_max)
        await self._turn(body)
        request = _read_request(adapter, body)
        await _pause_after(body)
        return request

    async def _turn(self, body: bytes) -> None:
        """Return when ``body`` may be parsed in one piece: large ones one by one, with pauses.
        Many that came together would keep heartbeats back until others campaign."""
        if len(body) > PARSED_AT_ONCE_BYTES_MAX:
            async with self.turns:
                await asyncio.sleep(PAUSE_S)

    async def _blocks(self, scope: Scope, receive: Receive) -> Answer:
        headers = headers_of(scope)
        request = await self._request(scope, receive, headers, BLOCKS_REQUEST, QUERY_BYTES_MAX)
        asking = read_blocks(
            self._database, await request.to_plan(), session_of(headers), request.timeout_ms
        )
        found = await while_connected(receive, asking)
        if not found.blocks:
            raise NotFound("There is none of these blocks")
        return archive_answer(found.blocks, truncated=found.truncated)

    async def _index(self, scope: Scope, receive: Receive) -> Answer:
        headers = headers_of(scope)
        request = await self._request(scope, receive, headers, INDEX_REQUEST, INDEX_BYTES_MAX)
        index, is_new = await self._database.declare_index(
            request.label, *request.names(), unique=request.unique
        )
        return json_answer(index_json(index), status=201 if is_new else 200)

    async def _key(self, scope: Scope, receive: Receive) -> Answer:
        headers = headers_of(scope)
        request = await self._request(scope, receive, headers, KEY_REQUEST, KEY_REQUEST_BYTES_MAX)
        expires = request.expires_at
        text = new_key()
        made = await self._database.create_key(
            request.name,
            request.role,
            digest_of(text),
            expires_at=None if expires is None else parse_timestamp(expires, where="expires_at"),
        )
        return json_answer({**key_json(made), "key": text}, status=201)

    async def _backup(self, scope: Scope, receive: Receive) -> Answer:
        headers = headers_of(scope)
        request = await self._request(scope, receive, headers, BACKUP_REQUEST, BACKUP_BYTES_MAX)
        job = await self._database.back_up(
            request.target,
            full=request.full,
            after=time_of(request.after, "after"),
            every_s=request.every_s,
            full_every_s=request.full_every_s,
            share=request.share,
        )
        return json_answer(msgspec.to_builtins(job), status=202)

    async def _pin(self, scope: Scope, receive: Receive) -> Answer:
        headers = headers_of(scope)
        request = await self._request(scope, receive, headers, PIN_REQUEST, BACKUP_BYTES_MAX)
        timestamp = time_of(request.timestamp, "timestamp")
        name: str = scope["path_params"]["name"]
        pin = await self._database.put_pin(name, timestamp, lease_s=request.lease_s)
        return json_answer(msgspec.to_builtins(pin))

    async def _leader(self, scope: Scope, receive: Receive) -> Answer:
        headers = headers_of(scope)
        partition: str = scope["path_params"]["partition"]
        if not PARTITION_NUMBER.fullmatch(partition):
            raise invalid("path.partition", "is not the number of a partition")
        request = await self._request(scope, receive, headers, LEADER_REQUEST, LEADER_BYTES_MAX)
        status = await self._database.transfer_leadership(int(partition), request.node_id)
        return json_answer(msgspec.to_builtins(status))

    async def _member(self, scope: Scope, receive: Receive) -> Answer:
        headers = headers_of(scope)
        name: str = scope["path_params"]["node_id"]
        change = await self._request(scope, receive, headers, MEMBER_CHANGE, MEMBER_BYTES_MAX)
        if change.state is None:
            member = await self._database.change_member(
                name,
                zone=change.zone,
                role=change.role,
                virtual_nodes=change.virtual_nodes,
                given_up=change.given_up,
            )
        elif change == MemberChange(state=change.state):
            member = await self._database.keep_member(name)
        else:
            raise invalid("state", "goes without the others: what it takes back is one decision")
        return json_answer(msgspec.to_builtins(member))

    async def _rebalance(self, scope: Scope, receive: Receive) -> Answer:
        headers = headers_of(scope)
        change = await self._request(
            scope, receive, headers, REBALANCING_CHANGE, REBALANCE_BYTES_MAX
        )
        status = await self._database.change_rebalancing(
            paused=change.paused, leader_zones=change.leader_zones
        )
        return json_answer(msgspec.to_builtins(status))

    async def _restore(self, scope: Scope, receive: Receive) -> Answer:
        headers = headers_of(scope)
        request = await self._request(scope, receive, headers, RESTORE_REQUEST, RESTORE_BYTES_MAX)
        status = await self._database.restore(
            request.target,
            cluster=request.cluster,
            as_of=None if request.as_of is None else parse_timestamp(request.as_of, where="as_of"),
            with_keys=request.with_keys,
            forget_keys=request.forget_keys,
        )
        return json_answer(msgspec.to_builtins(status), status=202)

    async def _insist(self, scope: Scope, receive: Receive) -> Answer:
        seen = await self._request(scope, receive, headers_of(scope), INSISTENCE, RESTORE_BYTES_MAX)
        status = await self._database.insist_on_restore(seen.state)
        return json_answer(msgspec.to_builtins(status), status=202)

    async def _follow(self, scope: Scope, receive: Receive) -> Answer:
        headers = headers_of(scope)
        request = await self._request(scope, receive, headers, FOLLOW_REQUEST, FOLLOW_BYTES_MAX)
        status = await self._database.follow(request.source)
        return json_answer(msgspec.to_builtins(status), status=202)

    async def _change_following(self, scope: Scope, receive: Receive) -> Answer:
        """A body says nothing; the request has come when that has."""
        parameters_of(scope["query_string"], NoParameters)
        await self._read(scope, receive, headers_of(scope), FOLLOW_BYTES_MAX)
        database = self._database
        changes = {
            SWITCH_PATH: database.switch,
            PROMOTE_PATH: database.promote,
            STOP_PATH: database.stop_following,
        }
        return json_answer(msgspec.to_builtins(await changes[scope["path"]]()), status=202)

    async def _answer_follower(self, scope: Scope, receive: Receive) -> Answer:
        headers = headers_of(scope)
        parameters_of(scope["query_string"], NoParameters)
        question = await self._read(scope, receive, headers, FOLLOW_BYTES_MAX)
        media_type_of(headers, _QUESTION_ONLY)
        answer = await self._database.answer_follower(question)
        return Answer(200, [(b"content-type", QUESTION_TYPE.encode())], answer)

    async def _load_page(self, scope: Scope, receive: Receive) -> Answer:
        headers = headers_of(scope)
        media_type_of(headers, _PAGE_ONLY)
        parameters_of(scope["query_string"], NoParameters)
        page = await self._read(scope, receive, headers)
        await self._turn(page)
        rows = await self._database.load_page(scope["path_params"]["initial"], page)
        return json_answer({"rows": rows})

    async def _finish_load(self, scope: Scope, receive: Receive) -> Answer:
        end = await self._request(scope, receive, headers_of(scope), LOAD_END, RESTORE_BYTES_MAX)
        status = await self._database.finish_load(scope["path_params"]["initial"], int(end.sum, 16))
        return json_answer(msgspec.to_builtins(status), status=202)

    def _node(self, scope: Scope, receive: Receive) -> Coroutine[Any, Any, Answer]:
        query_string = scope["query_string"]
        return read_entity(
            self._database,
            Vertex,
            scope["path"].rpartition("/")[2],
            parameters_of(query_string, NodeParameters) if query_string else _READ_DEFAULTS,
            session_of(headers_of(scope)),
        )


async def _pause_after(body: bytes) -> None:
    """What a long body asks for is not begun in the turn in which it was parsed."""
    if len(body) > PARSED_AT_ONCE_BYTES_MAX:
        await asyncio.sleep(0)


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
    refuse_very_many_values(body)
    try:
        model = OPERATION.validate_json(body)
    except ValidationError as error:
        raise invalid_body(error, body) from None
    model.refuse_unknown()
    if keys_of(model) != body.count(b":"):
        refuse_repeated_keys(body)
    read = read_operation(model, entity_items_max)
    return read if isinstance(read, FindingOperation) else read.operation


def _read_request(adapter: TypeAdapter[M], body: bytes) -> M:
    """The request that ``body`` spells, each of its fields known and given once."""
    refuse_very_many_values(body)
    try:
        request = adapter.validate_json(body)
    except ValidationError as error:
        raise invalid_body(error, body) from None
    request.refuse_unknown()
    refuse_repeated_keys(body)
    return request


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


class HotRoute(APIRoute):
    """A route whose endpoint is documentation only: the handler of the same path answers."""

    def get_route_handler(self) -> Callable[[Request], Coroutine[Any, Any, Response]]:
        path = self.path

        async def handle(request: Request) -> Response:
            hot_path: HotPath = request.app.state.hot_path
            return _Handed(hot_path.by_route[path])

        return handle


class _Handed(Response):
    """A response that leaves everything, the reading of the body too, to a bare handler."""

    def __init__(self, handler: Handler) -> None:
        super().__init__()
        self._handler = handler

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        await self._handler(scope, receive, send)
