"""Neo4j's Query API, ``/db/{database}/query/v2``, and its transactional API, ``/db/{database}/tx``.

In both, a transaction is known by its number.
"""

import re
from collections.abc import Awaitable, Callable
from contextlib import ExitStack, closing
from dataclasses import dataclass
from datetime import UTC, datetime
from email.utils import formatdate
from typing import Annotated, Any, Final, Literal
from urllib.parse import quote

import msgspec
from fastapi import Body, Depends, Header, Path, Request, Response
from fastapi.responses import JSONResponse
from orjson import dumps
from pydantic import BaseModel

from cluster_core.catalog.databases import DatabaseNotFound
from cluster_core.common.reports.activity import transaction_id
from cluster_core.common.types import name_of
from cluster_core.errors import InvalidRequest, KotobaError, OutcomeUnknown, Unreachable
from kotoba_server.gateway.access import caller_of
from kotoba_server.gateway.access.proxies import root_url
from kotoba_server.gateway.affinity import AFFINITY
from kotoba_server.gateway.neo4j.errors import TransactionNotFound, error_json, errors_response
from kotoba_server.gateway.neo4j.exchange import Exchange
from kotoba_server.gateway.neo4j.requests import (
    TYPED,
    TYPED_MINORS,
    parameters_from,
    read_request,
    response_type,
)
from kotoba_server.gateway.neo4j.results import QueryFormat, TransactionalFormat
from kotoba_server.gateway.neo4j.values import TypedWriter
from kotoba_server.gateway.parsing.parameter_memory import Allocation
from kotoba_server.gateway.parsing.requests import JSON
from kotoba_server.gateway.problems import ClientGone, invalid, presentable
from kotoba_server.gateway.rendering.large_bodies import SlicedResponse
from kotoba_server.gateway.rendering.responses import to_fastapi
from kotoba_server.gateway.routes.dependencies import handlers_of
from kotoba_server.gateway.routes.route_classes import RawRoute, new_router
from kotoba_server.gateway.schemas.neo4j import (
    Neo4jAnswer,
    Neo4jErrors,
    Neo4jQuery,
    Neo4jResults,
    Neo4jStatement,
    Neo4jStatements,
)
from kotoba_server.gateway.schemas.values import Omissible

__all__ = ["router"]

_Step = Literal["run", "begin", "continue", "commit", "rollback"]
_Handler = Callable[[Request, _Step, Exchange, Allocation], Awaitable[Response]]

_KEPT_STATUSES: Final = (401, 413, 415, 429, 503)
"""Proxies and clients act on these, so they are not replaced by Neo4j's 200 or 400."""
_REFUSALS: Final = (400, 403, 404, 422, 500, 504, *_KEPT_STATUSES)
_BOOKMARKS: Final = msgspec.json.Decoder(list[str])

router: Final = new_router(prefix="/db/{database}", route_class=RawRoute, tags=["neo4j"])


async def _query(
    request: Request, step: _Step, exchange: Exchange, allocation: Allocation
) -> Response:
    media_type = response_type(request.headers.get("accept", ""))
    summary: dict[str, Any] = {}
    number = request.path_params.get("id", "")
    try:
        if step == "rollback":
            exchange.rollback(number)
            return Response()
        with ExitStack() as stack:
            query, has_types = await _read(request, exchange, allocation, Neo4jQuery, stack)
            query = query or Neo4jQuery()
            if query.impersonated_user:
                exchange.impersonate(query.impersonated_user)
            if step == "run" and not query.statement:
                raise invalid("statement", "cannot be null or empty")
            time_slice = exchange.out.time_slice
            parameters = await parameters_from(query.parameters, time_slice, is_typed=has_types)
            await _apply_options(query, exchange, is_first=not number, has_types=has_types)
            if step == "begin":
                number = exchange.begin(is_implicit=query.tx_type == "IMPLICIT")
                stack.enter_context(exchange.transaction(number))
            if query.statement:
                typed = None if media_type == JSON else TypedWriter(TYPED_MINORS[media_type])
                wanted = exchange.executor.options.notifications
                form = QueryFormat(typed, bool(query.include_counters), wanted)
                await exchange.write(query.statement, parameters, form)
            if step == "commit":
                await exchange.executor.commit()
        if number and step != "commit":
            expires = datetime.fromtimestamp(exchange.expires_at(number), UTC)
            summary["transaction"] = {"id": number, "expires": f"{expires:%Y-%m-%dT%H:%M:%SZ}"}
        else:
            summary["bookmarks"] = exchange.bookmarks
    except ClientGone:
        raise
    except Exception as exception:
        error = presentable(exception, doing="answering the Query API")
        exchange.caller.log_failure(error)
        failure = exchange.error_json(error)
        if isinstance(error, TransactionNotFound):
            failure["code"] = "Neo.ClientError.Request.Invalid"
        summary["errors"] = [failure]
        if not exchange.has_failed_reading:
            status = 500 if ".DatabaseError." in failure["code"] else 400
            status = 403 if error.status == 403 else _kept_status(error, exchange) or status
            return to_fastapi(errors_response(error, request.scope, summary, status, media_type))
    body = exchange.out.body
    body += (b"," if body else b"") + dumps(summary)[1:]
    body[:0] = b"{"
    return SlicedResponse(memoryview(body), 202, media_type=media_type.decode())


async def _apply_options(
    query: Neo4jQuery, exchange: Exchange, *, is_first: bool, has_types: bool
) -> None:
    metadata = await parameters_from(
        query.tx_metadata, exchange.out.time_slice, is_typed=has_types, field="txMetadata"
    )
    if is_first:
        timeout_ms = 1_000 * (query.max_execution_time or 0)
        await exchange.open(query.access_mode, query.bookmarks, timeout_ms, metadata)
    else:
        exchange.require_same_moment(metadata)
    if query.notifications_filter:
        exchange.filter_notifications(query.notifications_filter)


async def _read[M: BaseModel](
    request: Request, exchange: Exchange, allocation: Allocation, model: type[M], stack: ExitStack
) -> tuple[M | None, bool]:
    """Read the body, and then enter the path's transaction, which a bad body rolls back too."""
    try:
        body, has_types = await read_request(
            exchange.bodies, request.scope, request.receive, allocation, model
        )
        if exchange.caller.log_entry and (text := _first_statement(body)):
            exchange.caller.log_statement(text)
        return body, has_types
    finally:
        if number := request.path_params.get("id"):
            stack.enter_context(exchange.transaction(number))


def _first_statement(body: BaseModel | None) -> str | None:
    if isinstance(body, Neo4jStatements) and body.statements:
        return body.statements[0].statement
    return body.statement if isinstance(body, Neo4jQuery) else None


def _kept_status(error: KotobaError, exchange: Exchange) -> int | None:
    if exchange.executor.may_have_committed and isinstance(error, Unreachable):
        return None  # a 503 would invite a second commit
    if isinstance(error, DatabaseNotFound | TransactionNotFound):
        return 404
    is_of_body = error.status != 413 or error.extra.get("name") == "cypher_body_bytes_max"
    return error.status if error.status in _KEPT_STATUSES and is_of_body else None


async def _statements(
    request: Request, step: _Step, exchange: Exchange, allocation: Allocation
) -> Response:
    summary: dict[str, Any] = {"errors": []}
    number, refusal, is_read = request.path_params.get("id", ""), None, False
    try:
        if step == "rollback":
            exchange.rollback(number)
            return Response(dumps({"results": [], **summary}), media_type=JSON.decode())
        with ExitStack() as stack:
            given, _ = await _read(request, exchange, allocation, Neo4jStatements, stack)
            statements, is_read = given.statements if given else [], True
            if not number:
                mode = request.headers.get("access-mode")
                await exchange.open(mode, _bookmarks_in(request), _timeout_ms_in(request))
            if given and given.impersonated_user is not None:
                raise invalid("impersonatedUser", "needs the Query API")
            if given and isinstance(given.tx_metadata, dict):
                exchange.require_same_moment(given.tx_metadata)
            commits = step == "commit" or (step == "run" and len(statements) != 1)
            if not number and (commits or step == "begin"):
                stack.enter_context(exchange.transaction(number := exchange.begin()))
            for statement in statements:
                exchange.caller.log_statement(statement.statement)
                await _write(statement, exchange)
            if commits:
                await exchange.executor.commit()
        if number and not commits:
            summary["transaction"] = {
                "expires": formatdate(exchange.expires_at(number), usegmt=True)
            }
        else:
            summary["lastBookmarks"] = exchange.bookmarks
    except ClientGone:
        raise
    except Exception as exception:
        refusal = presentable(exception, doing="answering the transactional API")
        exchange.caller.log_failure(refusal)
        summary["errors"] = [failure := exchange.error_json(refusal)]
        if isinstance(refusal, InvalidRequest) and not is_read:
            failure["code"] = "Neo.ClientError.Request.InvalidFormat"
    if refusal is not None and (status := _kept_status(refusal, exchange)):
        return to_fastapi(
            errors_response(refusal, request.scope, {"results": [], **summary}, status)
        )
    return _results(request, step, number, exchange, summary)


def _bookmarks_in(request: Request) -> list[str]:
    try:
        return _BOOKMARKS.decode(request.headers.get("bookmarks", "[]"))
    except msgspec.DecodeError:
        raise invalid("header.bookmarks", "must be a JSON array of strings") from None


def _timeout_ms_in(request: Request) -> int:
    if not re.fullmatch(r"[0-9]{1,19}", text := request.headers.get("max-execution-time", "0")):
        raise invalid("header.max-execution-time", "must be a number of milliseconds")
    return int(text)


async def _write(statement: Neo4jStatement, exchange: Exchange) -> None:
    contents = frozenset(map(str.lower, statement.result_data_contents or ["row"]))
    if not contents <= {"row", "graph"}:
        raise invalid("resultDataContents", "may have only row and graph")
    parameters = await parameters_from(
        statement.parameters, exchange.out.time_slice, is_typed=False
    )
    form = TransactionalFormat(contents, bool(statement.include_stats), exchange.find_nodes)
    exchange.out.body += b"," if exchange.out.body else b""
    await exchange.write(statement.statement, parameters, form)


def _results(
    request: Request, step: _Step, number: str, exchange: Exchange, summary: dict[str, Any]
) -> Response:
    if exchange.notifications:
        summary["notifications"] = msgspec.to_builtins(exchange.notifications)
    headers = {}
    if number and step != "run":
        root = request.scope.get("entry_url") or root_url(request.scope)
        url = f"{root}/db/{quote(request.path_params['database'])}/tx/{quote(number)}"
        summary["commit"] = f"{url}/commit"
        headers = {"Location": url} if step == "begin" else {}
    body = exchange.out.body
    if body.endswith(b","):
        del body[-1]
    body += b"]," + dumps(summary)[1:]
    body[:0] = b'{"results":['
    return SlicedResponse(memoryview(body), 201 if headers else 200, headers, JSON.decode())


async def _response_of_owner(request: Request) -> Response | None:
    caller, forwarder = caller_of(request.scope), handlers_of(request).forwarder
    transaction = transaction_id(caller.given_database, request.path_params["id"])
    try:
        return await forwarder.response_of_owner(transaction, request.scope, request.receive)
    except OutcomeUnknown as error:
        caller.log_failure(error)
        document = {"errors": [error_json(error, commits=True)]}
        return to_fastapi(errors_response(error, request.scope, document, error.status))


# The inputs, for OpenAPI.


@dataclass
class _InDatabase:
    database: Annotated[str, Path(examples=["neo4j"])]


@dataclass
class _InTransaction(_InDatabase):
    id: Annotated[str, Path(examples=["42"])]


@dataclass
class _QueryBody:
    query: Annotated[Neo4jQuery | None, Body()] = None


@dataclass
class _StatementsBody:
    statements: Annotated[Neo4jStatements | None, Body()] = None
    access_mode: Annotated[Omissible[str], Header(description="`READ` or `WRITE`.")] = None
    bookmarks: Annotated[Omissible[str], Header(description="A JSON array.")] = None
    max_execution_time: Annotated[Omissible[str], Header(description="Milliseconds.")] = None


def _add(handler: _Handler, step: _Step, path: str, summary: str) -> None:
    async def endpoint(request: Request) -> Response:
        if "{id}" in path and (forwarded := await _response_of_owner(request)):
            return forwarded
        exchange = Exchange(request)
        with closing(Allocation(exchange.bodies.parameter_memory)) as allocation:
            response = await handler(request, step, exchange, allocation)
        if step in ("begin", "continue"):
            response.headers[AFFINITY] = name_of(request.app.state.database.node_id)
        return response

    is_query, is_rollback = handler is _query, step == "rollback"
    inputs: list[type] = [_InTransaction if "{id}" in path else _InDatabase]
    inputs += [] if is_rollback else [_QueryBody if is_query else _StatementsBody]
    status = 200 if is_rollback else 202 if is_query else 201 if step == "begin" else 200
    responses: dict[int | str, dict[str, Any]] = {it: {"model": Neo4jErrors} for it in _REFUSALS}
    if is_query and not is_rollback:
        for it in (status, *_REFUSALS):
            responses.setdefault(it, {})["content"] = {TYPED.decode(): {}}
    elif status == 201:
        responses[200] = {"model": Neo4jResults, "description": "No transaction has begun."}
    router.add_api_route(
        path,
        endpoint,
        methods=["DELETE" if is_rollback else "POST"],
        name=f"neo4j_{'query' if is_query else 'tx'}_{step}",
        summary=f"Neo4j's {'Query' if is_query else 'transactional'} API: {summary}",
        status_code=status,
        response_model=Neo4jResults if not is_query else None if is_rollback else Neo4jAnswer,
        response_class=Response if is_query and is_rollback else JSONResponse,
        responses=responses,
        dependencies=list(map(Depends, inputs)),
    )


_add(_query, "run", "/query/v2", "run a statement")
_add(_statements, "run", "/tx/commit", "run statements as one transaction")
for _handler, _path in (_query, "/query/v2/tx"), (_statements, "/tx"):
    _add(_handler, "begin", _path, "begin a transaction")
    _add(_handler, "continue", _path + "/{id}", "continue a transaction")
    _add(_handler, "commit", _path + "/{id}/commit", "commit a transaction")
    _add(_handler, "rollback", _path + "/{id}", "roll a transaction back")
