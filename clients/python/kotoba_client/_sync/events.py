# Written by `make clients` from _async/events.py; do not edit.

"""Event subscription over WebSocket, with failover to another server when the stream breaks."""

import logging
from collections.abc import Generator, Mapping
from contextlib import AbstractContextManager
from time import monotonic
from typing import Final
from urllib.parse import urlencode

from websockets.exceptions import ConnectionClosed, InvalidStatus, WebSocketException

from kotoba_client._sync.connection import Connection
from kotoba_client._sync.sockets import ClientConnection, connect, receive
from kotoba_client._sync.transport import ConnectError
from kotoba_client._sync.world import sleep
from kotoba_client.database_paths import path_in
from kotoba_client.errors import ProblemError, Unreachable, error_of_answer
from kotoba_client.feed import Event, Feed, error_of_close
from kotoba_client.messages import CONNECT_S
from kotoba_client.routing import Attempts, Request

__all__ = ["follow"]

SILENCE_S: Final = 10.0
"""Receive timeout. A server that tracks all partitions sends a message every second."""
PING_S: Final = 5.0

_LOG: Final = logging.getLogger("kotoba_client.events")
_LOG.addHandler(logging.NullHandler())  # a slow reader's socket times out, and is opened again
_LOG.addFilter(lambda record: "Authorization" not in (record.args or ()))  # logged at DEBUG


def follow(
    connection: Connection,
    parameters: Mapping[str, str],
    since: str | None,
    timeout_s: float,
) -> Generator[Event]:
    """Yield events indefinitely. Raises KotobaError if reconnecting exceeds ``timeout_s``.

    It delegates to no other generator, because an event loop that ends closes them all at once.
    """
    connection.meet(timeout_s)
    request = Request(method="GET", path="/v1/events", repeatable=True)
    feed = Feed(since)
    attempts = Attempts(connection.cluster, request, timeout_s, monotonic())
    has_changes = "Change" in parameters.get("types", "Change").split(",")
    while True:
        place = attempts.place(monotonic())
        try:
            connection.recognise(place.url)
            feed.begin()
            with _connect(connection, place.url, parameters, feed.since) as socket:
                connection.sockets.add(socket)
                opened = monotonic()
                try:
                    while True:
                        text = receive(socket, SILENCE_S if has_changes else None)
                        for event in feed.receive(text):
                            yield event
                            attempts.answered(monotonic())  # the consumer's time does not count
                finally:
                    connection.sockets.discard(socket)
                    # A healthy stream without changes can be silent for days. A server that rejects
                    # the subscription closes it immediately.
                    if not has_changes and monotonic() - opened > CONNECT_S:
                        attempts.answered(monotonic())
        except (OSError, EOFError, WebSocketException, ConnectError) as error:
            problem = _problem(error)
            if problem is None:
                silence = Unreachable(place.url, error)
                pause_s = attempts.unanswered(silence, monotonic(), sent=False)
            else:
                pause_s = attempts.refused(problem, monotonic())
        sleep(pause_s)


def _connect(
    connection: Connection, url: str, parameters: Mapping[str, str], since: str | None
) -> AbstractContextManager[ClientConnection]:
    where = urlencode({**parameters, **({} if since is None else {"since": since})})
    return connect(
        f"ws{url.removeprefix('http')}{path_in(connection.database, '/v1/events')}?{where}",
        additional_headers=connection.auth_header,
        ssl=connection.tls,
        proxy=None,
        open_timeout=CONNECT_S,
        ping_interval=PING_S,
        ping_timeout=PING_S,
        close_timeout=0,  # the server's close frame may be behind events that nobody will read
        max_size=None,
        logger=_LOG,
    )


def _problem(error: Exception) -> ProblemError | None:
    """Return the error that the server reported on closing, or None if it just disconnected."""
    if isinstance(error, InvalidStatus):
        return error_of_answer(error.response.status_code, bytes(error.response.body or b""))
    if isinstance(error, ConnectionClosed) and error.rcvd is not None:
        return error_of_close(error.rcvd.code, error.rcvd.reason)
    return None
