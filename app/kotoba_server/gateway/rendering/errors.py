"""Responses to failed requests, which also end their entries in the query log."""

from urllib.parse import quote

from starlette.types import Scope

from cluster_core.errors import KotobaError, NoLeader, NotLeader, OutcomeUnknown, Unavailable
from kotoba_server.gateway.access import caller_of
from kotoba_server.gateway.problems import HttpResponse, ascii_header, presentable, problem_response
from kotoba_server.request_ids import REQUEST_ID

__all__ = ["error_response", "shutdown_response"]


def shutdown_response(scope: Scope) -> HttpResponse:
    """Render the response to a request that outlasted the shutdown grace period.

    It closes the connection. A read gets 503; a write gets 504 because its outcome is unknown.
    """
    error: KotobaError
    caller = caller_of(scope)
    if scope["method"] in ("GET", "HEAD") or (
        caller.need.role == "reader" and not caller.may_write
    ):
        error = Unavailable("This server has stopped. Retry at another server")
    else:
        error = OutcomeUnknown(
            "This server has stopped, and the request may have been executed or may "
            "still be. Retry at another server, with the same Idempotency-Key for a "
            "write"
        )
    caller.log_failure(error)
    return problem_response(error, (b"connection", b"close"))


def error_response(exception: BaseException, scope: Scope) -> HttpResponse:
    """Render the response to a request that failed with ``exception``."""
    request_id = caller_of(scope).request_id
    what = f"{scope['method']} {scope['path']!r}, request {request_id.decode()}"
    error = presentable(exception, doing=f"answering {what}")
    caller_of(scope).log_failure(error)
    named = (REQUEST_ID, request_id)
    if not isinstance(error, NotLeader):
        return problem_response(error, named)
    address = (error.extra.get("leader") or {}).get("address")
    if not address:
        return problem_response(NoLeader(error.detail), named)
    return problem_response(
        error, named, ascii_header("Location", _location(error, address, scope))
    )


def _location(error: NotLeader, address: str, scope: Scope) -> str:
    """Return the request's URL at the leader. A create carries its nonce, to keep its CID."""
    query = scope["query_string"].decode("latin-1")
    nonce = error.extra.get("nonce")
    if nonce and "nonce=" not in query:
        query = f"{query}&nonce={nonce}" if query else f"nonce={nonce}"
    path = scope.get("given_path") or scope["path"]
    url = f"{scope.get('scheme', 'http')}://{address}{quote(path)}"
    return f"{url}?{query}" if query else url
