"""The retry loop: retries each request across servers until it succeeds or times out."""

import os
import ssl
from base64 import b64encode
from collections.abc import Callable, Sequence
from contextlib import suppress
from threading import Lock
from time import monotonic
from typing import TYPE_CHECKING, Final, TypeAlias

import msgspec

from kotoba_client._async.admission import Admission
from kotoba_client._async.cypher_lines import collected
from kotoba_client._async.liveness import FROZEN_S
from kotoba_client._async.transport import (
    NOT_SENT,
    AsyncTransport,
    ConnectError,
    Response,
    TransportError,
)
from kotoba_client._async.world import Event, sleep, wait_for
from kotoba_client.database_paths import database_path, path_in
from kotoba_client.errors import (
    Forbidden,
    HistoryLost,
    KotobaError,
    NotFound,
    PasswordChangeRequired,
    ProblemError,
    ResultLost,
    Unreachable,
    error_of_answer,
)
from kotoba_client.messages import CONNECT_S, Message
from kotoba_client.routing import Attempts, Cluster, Place, Request

if TYPE_CHECKING:
    from kotoba_client._async.sockets import ClientConnection

__all__ = ["AsyncConnection", "Tls"]

Tls: TypeAlias = ssl.SSLContext | str | os.PathLike[str] | None

ON_THE_WAY_S: Final = 1.0
"""Added to the server-side timeout so that the server's own timeout response can arrive."""
PARSED_BYTES_PER_S: Final = 2 << 20
"""A busy server parses a body at this rate, before the server-side timeout starts."""
SESSION: Final = "Kotoba-Session"
STATUS: Final = Request(method="GET", path="/v1/status", repeatable=True, timed=False)


class AsyncConnection:
    """Connection pool and retry loop for one cluster.

    ``session`` is the newest timestamp seen so far. It is sent with every request.
    """

    def __init__(
        self,
        addresses: Sequence[str],
        api_key: str | None,
        tls: Tls,
        session: str | None,
        on_retry: Callable[[KotobaError], None] | None,
        *,
        user: str | None = None,
        password: str | None = None,
        database: str | None = None,
    ) -> None:
        self.database = database
        self._database_path = None if database is None else database_path(database)
        if (user is None) != (password is None):
            raise ValueError("give both user and password")
        if user is not None and api_key is not None:
            raise ValueError("give api_key, or user and password, but not both")
        self.cluster = Cluster(addresses, scheme="http" if tls is None else "https")
        self.tls = _context(tls) if self.cluster.scheme == "https" else None
        self.auth_header: dict[str, str] = {}
        self.login: tuple[str, str] | None = None
        """The user's name and password."""
        if user is not None and password is not None:
            self.use_password(user, password)
        if api_key is not None:
            self.auth_header["Authorization"] = f"Bearer {_sendable(api_key, 'api_key')}"
        self.session = session or ""
        self._seeing = Lock()
        """Keeps the session monotonic when threads share a client."""
        self._on_retry = on_retry
        self._admission = Admission()
        self._meeting: Event | None = None
        self._transport = AsyncTransport(self.tls)
        self.sockets: set[ClientConnection] = set()
        """The open WebSockets of subscriptions."""

    def use_password(self, user: str, password: str) -> None:
        """Authenticate later requests with HTTP Basic, in UTF-8 (RFC 7617)."""
        if ":" in user:
            raise ValueError("a user's name cannot contain a colon")
        pair = f"{user}:{password}"
        if any("\ud800" <= character <= "\udfff" for character in pair):
            # Not left to encode(), whose error would contain the password.
            raise ValueError("user and password must be valid Unicode")
        self.auth_header = {"Authorization": f"Basic {b64encode(pair.encode()).decode()}"}
        self.login = user, password

    async def aclose(self) -> None:
        for socket in self.sockets.copy():
            await socket.close()
        await self._transport.aclose()

    async def ask(self, request: Request, timeout_s: float) -> Response:
        """Send a request with retries and return the successful response. Raises KotobaError."""
        async with self._admission.admitted():
            if timeout_s:  # a single attempt needs no server discovery
                with suppress(PasswordChangeRequired):  # this request may be the change
                    await self.meet(timeout_s)
            return await self._ask(request, timeout_s, path_in(self.database, request.path))

    async def meet(self, timeout_s: float) -> None:
        """Discover the cluster's servers, once, before the first request.

        Concurrent calls wait for the first. If that is slow or fails, each tries for itself.
        """
        if self._meeting is not None:
            await wait_for(self._meeting, min(timeout_s, CONNECT_S))
        if self.cluster.partition_count or self.cluster.id:  # a tenant is told no count
            return
        self._meeting = meeting = Event()
        try:
            await self._discover(timeout_s)
        finally:
            self._meeting = None
            meeting.set()

    async def _discover(self, timeout_s: float) -> None:
        status = msgspec.json.decode((await self._ask(STATUS, timeout_s, STATUS.path)).content)
        if self._database_path is not None:
            # This client may be about to create the database. A wrong count costs only redirects.
            with suppress(NotFound, Forbidden):
                own = await self._ask(STATUS, timeout_s, self._database_path)
                status["partitions"] = msgspec.json.decode(own.content)
        self.cluster.learn(status)

    async def recognise(self, url: str) -> None:
        """Verify an advertised address before its first use.

        Raises ConnectError if no server of this cluster responds there.
        """
        if self.cluster.knows(url):
            return
        await self.meet(CONNECT_S)
        try:
            message = Message("GET", url, STATUS.path, self.auth_header, STATUS.answer_s)
            answer = await self._transport.send(message)
            ours = msgspec.json.decode(answer.content)["cluster_id"] == self.cluster.id
        except TransportError, msgspec.DecodeError, KeyError, TypeError:
            ours = False
        if not ours:
            raise ConnectError(f"there is no server of this cluster at {url}")
        self.cluster.answered(url)

    async def _ask(self, request: Request, timeout_s: float, path: str) -> Response:
        attempts = Attempts(self.cluster, request, timeout_s, monotonic())
        while True:
            place = attempts.place(monotonic())
            try:
                if not self.cluster.knows(place.url):
                    await self.recognise(place.url)
                response = await self._send(request, place, path)
            except TransportError as error:
                why: KotobaError = Unreachable(place.url, error)
                if _is_untrusted(error):
                    raise why from error
                sent = not isinstance(error, NOT_SENT)
                pause_s = attempts.unanswered(why, monotonic(), sent=sent)
            else:
                if response.is_success or response.status_code in request.accept:
                    attempts.answered(monotonic())
                    self._see(response.headers.get(SESSION, ""))
                    return response
                why = problem = _problem(response)
                if isinstance(problem, HistoryLost):
                    self.session = ""
                if isinstance(problem, ResultLost):
                    self._see(problem.problem.timestamp or "")
                pause_s = attempts.refused(problem, monotonic())
            if self._on_retry is not None and self.cluster.knows(place.url):
                self._on_retry(why)
            await sleep(pause_s)

    async def _send(self, request: Request, place: Place, path: str) -> Response:
        headers = dict(self.auth_header)
        if self.session:
            headers[SESSION] = self.session
        if request.idempotency_key is not None:
            headers["Idempotency-Key"] = _sendable(request.idempotency_key, "idempotency_key")
        if request.body is not None:
            headers["Content-Type"] = request.content_type
        if request.streamed:
            headers["Accept"] = "application/x-ndjson"
        content = request.content_at(place)
        wait_s = FROZEN_S if request.open_ended else place.answer_s + ON_THE_WAY_S
        wait_s += len(content or b"") // PARSED_BYTES_PER_S
        message = Message(
            request.method,
            place.url,
            path,
            headers,
            wait_s,
            request.parameters_at(place),
            content,
            request.open_ended,
            request.streamed,
        )
        response = await self._transport.send(message)
        if request.streamed and not response.is_success:
            await response.aread()
        elif request.collected_bytes_max:
            return await collected(response, request.collected_bytes_max)
        return response

    def _see(self, timestamp: str) -> None:
        with self._seeing:
            self.session = max(self.session, timestamp)


def _sendable(text: str, name: str) -> str:
    """Validate a header value.

    A transport's error for an invalid value may look like a server failure, and reveals the secret.
    """
    if not (text and text.isascii() and text.isprintable() and text == text.strip()):
        raise ValueError(f"{name} must be printable ASCII, without white space at its ends")
    return text


def _context(tls: Tls) -> ssl.SSLContext:
    if isinstance(tls, ssl.SSLContext):
        return tls
    context = ssl.create_default_context(cafile=tls)
    if tls is not None:  # The flag refuses a private root without key usage.
        context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    return context


def _is_untrusted(error: BaseException | None) -> bool:
    """Return True if a certificate verification failure is in the exception chain."""
    while error is not None and not isinstance(error, ssl.SSLCertVerificationError):
        error = error.__cause__ or error.__context__
    return error is not None


def _problem(response: Response) -> ProblemError:
    retry_after = response.headers.get("Retry-After", "")
    return error_of_answer(response.status_code, response.content, retry_after)
