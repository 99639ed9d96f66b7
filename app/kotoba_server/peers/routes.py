"""Internal FastAPI application: the ``hello`` and ``call`` endpoints that peers use.

Every request must carry a proof of the cluster secret, which is checked before the body is read.
Every response to such a request, an error included, carries a proof in return (see
``authentication.py``). Bodies are opaque bytes, and the application publishes no documentation.

Statuses, headers and error bodies are wire format: servers of other versions depend on them.
"""

# No postponed annotations: FastAPI must resolve those of the endpoints, which are closures.

import logging
import secrets
from collections.abc import Awaitable, Callable, Coroutine
from typing import Annotated, Any, Final, Protocol

import orjson
from fastapi import Depends, FastAPI, Request, Response
from fastapi.routing import APIRoute
from starlette.requests import ClientDisconnect

from cluster_core.common.types import NodeName
from cluster_core.errors import (
    InternalError,
    InvalidRequest,
    KotobaError,
    NotFound,
    TooLarge,
    Unavailable,
)
from kotoba_server.peers.authentication import (
    CHALLENGE_HEADER,
    PROOF_HEADER,
    ClusterSecret,
    PeerAuthenticator,
    VerifiedProof,
)
from kotoba_server.peers.framing import FRAME_BYTES_MAX
from kotoba_server.peers.handshake import CALL, HELLO, problem_of

__all__ = ["create_peer_app", "error_response", "ok_response", "refusal_response"]

log = logging.getLogger("kotoba.transport")

_PROBLEM: Final = "application/problem+json"
_BYTES: Final = "application/octet-stream"


class HelloHandler(Protocol):
    """Accepts a hello and returns the encoded welcome, or raises the reason for refusing it."""

    def __call__(
        self, body: bytes, secret: ClusterSecret, *, certified: NodeName | None
    ) -> bytes: ...


class CallHandler(Protocol):
    """Executes one RPC and returns its encoded result."""

    async def __call__(self, method: str, body: bytes, *, certified: NodeName | None) -> bytes: ...


def create_peer_app(
    authenticator: PeerAuthenticator, on_hello: HelloHandler, on_call: CallHandler
) -> FastAPI:
    """Build the application. The handlers get the name in the peer's TLS certificate, if any."""
    app = FastAPI(
        openapi_url=None,
        docs_url=None,
        redoc_url=None,
        redirect_slashes=False,
        exception_handlers={404: _unknown_path},
        telemetry={"tracing": False, "metrics": False, "logs": False, "operation_spans": False},
    )
    app.state.authenticator = authenticator
    app.router.route_class = _AuthenticatedRoute

    @app.post(HELLO)
    async def hello(request: Request, body: Annotated[bytes, Depends(_verified_body)]) -> Response:
        """Announce a stream. The response holds the session that authenticates it."""
        proof: VerifiedProof = request.state.proof
        return ok_response(on_hello(body, proof.secret, certified=request.get("certified")))

    @app.post(CALL + "{method:path}")
    async def call(
        method: str, request: Request, body: Annotated[bytes, Depends(_verified_body)]
    ) -> Response:
        """Execute an RPC that needs no stream, as during bootstrap and join."""
        return ok_response(await on_call(method, body, certified=request.get("certified")))

    return app


class _AuthenticatedRoute(APIRoute):
    """A route that requires a proof of the cluster secret and signs its responses."""

    def get_route_handler(self) -> Callable[[Request], Coroutine[Any, Any, Response]]:
        handler = super().get_route_handler()

        async def authenticated_handler(request: Request) -> Response:
            return await _authenticated(request, handler)

        return authenticated_handler


async def _authenticated(
    request: Request, handler: Callable[[Request], Awaitable[Response]]
) -> Response:
    authenticator: PeerAuthenticator = request.app.state.authenticator
    path = request["path"]
    proof = authenticator.admit(request.headers.get(PROOF_HEADER, "").encode("latin-1"), path)
    if proof is None:
        detail = "a proof of the cluster secret is missing, old or wrong"
        response = refusal_response(401, "Unauthorized", detail)
    else:
        request.state.proof = proof
        try:
            response = await handler(request)
        except Exception as error:
            response = error_response(path, error)
        signature = proof.secret.answer(proof.proof, response.status_code, bytes(response.body))
        _add_header(response, PROOF_HEADER, signature)
    _add_header(response, CHALLENGE_HEADER, authenticator.challenge)
    return response


async def _verified_body(request: Request) -> bytes:
    """Read at most ``FRAME_BYTES_MAX`` bytes, and check them against the digest in the proof."""
    parts: list[bytes] = []
    size = 0
    try:
        async for part in request.stream():
            parts.append(part)
            size += len(part)
            if size > FRAME_BYTES_MAX:
                raise TooLarge(f"more than {FRAME_BYTES_MAX} bytes", limit=FRAME_BYTES_MAX)
    except ClientDisconnect:
        raise Unavailable("the request was not sent to its end") from None
    body = b"".join(parts)
    if not request.state.proof.is_for(body):
        raise InvalidRequest("the proof is for another body", errors=[])
    return body


async def _unknown_path(request: Request, _: Exception) -> Response:
    """An unknown path is authenticated like a route, so that a peer can trust the 404."""

    async def not_found(request: Request) -> Response:
        await _verified_body(request)
        raise NotFound(f"there is no {request['path']}")

    return await _authenticated(request, not_found)


def ok_response(body: bytes, *, close: bool = False) -> Response:
    return _response(200, _BYTES, body, close=close)


def error_response(path: str, error: Exception) -> Response:
    """Return ``error`` as a problem document. An unexpected one is logged and only its id sent.

    The connection is closed, because the sender of a refused stream would keep sending.
    """
    if not isinstance(error, KotobaError):
        error_id = secrets.token_hex(8)
        log.error("internal request to %s failed (%s)", path, error_id, exc_info=error)
        error = InternalError("the request failed", id=error_id)
    return _response(error.status, _PROBLEM, orjson.dumps(problem_of(error)), close=True)


def refusal_response(status: int, title: str, detail: str) -> Response:
    """Return the problem document for a request that is not from a peer."""
    problem = {
        "type": "about:blank",
        "title": title,
        "status": status,
        "code": title.lower(),
        "detail": detail,
    }
    return _response(status, _PROBLEM, orjson.dumps(problem), close=True)


def _response(status: int, content_type: str, body: bytes, *, close: bool) -> Response:
    headers = {"content-type": content_type, "content-length": str(len(body))}
    if close:
        headers["connection"] = "close"
    return Response(body, status, headers)


def _add_header(response: Response, name: str, value: bytes) -> None:
    """Add a header, keeping ``Connection`` last."""
    headers = response.raw_headers
    headers.insert(len(headers) - ("connection" in response.headers), (name.encode(), value))
