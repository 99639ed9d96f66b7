"""Internal Starlette application: the ``hello`` and ``call`` endpoints that peers use.

Every request must carry a proof of the cluster secret, which is checked before the body is read.
Every response to such a request, an error included, carries a proof in return (see
``authentication.py``). Bodies are opaque bytes, so FastAPI would only add its import time.

Statuses, headers and error bodies are wire format: servers of other versions depend on them.
"""

import logging
import secrets
from collections.abc import Awaitable, Callable
from functools import partial
from typing import Final, Protocol

import orjson
from starlette.applications import Starlette
from starlette.exceptions import HTTPException
from starlette.requests import ClientDisconnect, Request
from starlette.responses import JSONResponse, Response
from starlette.routing import Route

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
from kotoba_server.peers.keyring import PeerKeyring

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

    async def __call__(
        self, method: str, body: bytes, secret: ClusterSecret, *, certified: NodeName | None
    ) -> bytes: ...


def create_peer_app(
    keyring: PeerKeyring, on_hello: HelloHandler, on_call: CallHandler
) -> Starlette:
    """Build the application. The handlers get the name in the peer's TLS certificate, if any."""

    async def hello(request: Request) -> Response:
        """Announce a stream. The response holds the session that authenticates it."""
        body = await _verified_body(request)
        proof: VerifiedProof = request.state.proof
        return ok_response(on_hello(body, proof.secret, certified=request.get("certified")))

    async def call(request: Request) -> Response:
        """Execute an RPC that needs no stream, as during bootstrap and join."""
        method, body = request.path_params["method"], await _verified_body(request)
        proof: VerifiedProof = request.state.proof
        return ok_response(
            await on_call(method, body, proof.secret, certified=request.get("certified"))
        )

    routes = [
        Route(path, partial(_authenticated, handler=handler), methods=["POST"])
        for path, handler in ((HELLO, hello), (CALL + "{method:path}", call))
    ]
    app = Starlette(routes=routes, exception_handlers={404: _unknown_path, 405: _wrong_method})
    app.router.redirect_slashes = False
    app.state.keyring = keyring
    app.state.authenticator = PeerAuthenticator(keyring.verifying)
    return app


async def _authenticated(
    request: Request, handler: Callable[[Request], Awaitable[Response]]
) -> Response:
    """Require a proof of the cluster secret, and sign the response."""
    authenticator: PeerAuthenticator = request.app.state.authenticator
    path = request["path"]
    proof = authenticator.admit(request.headers.get(PROOF_HEADER, "").encode("latin-1"), path)
    if proof is None:
        detail = "a proof of the cluster secret is missing, old or wrong"
        response = refusal_response(401, "Unauthorized", detail)
    else:
        request.state.proof = proof
        try:
            request.app.state.keyring.require_accepted(proof.secret)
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


async def _wrong_method(request: Request, error: Exception) -> Response:
    assert isinstance(error, HTTPException)
    return JSONResponse({"detail": error.detail}, error.status_code, error.headers)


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
