"""Tests that the HTTP fast path parses and responds exactly as uvicorn does."""

import asyncio
import re
from typing import Any

import httptools
import pytest
from hypothesis import given
from hypothesis import strategies as st

from kotoba_server.http import exchange
from kotoba_server.http.exchange import Exchange, read_whole
from kotoba_server.http.server import Receive, Scope, Send
from tests.app.http.test_protocol import connected
from tests.waiting import idle

FIRST = b"GET /first HTTP/1.1\r\nHost: x\r\n\r\n"
"""Only who has had an answer gets the next one in the short way."""


class Parsed:
    """The result of parsing some bytes with uvicorn's parser."""

    def __init__(self, data: bytes) -> None:
        self.url = b""
        self.headers: list[tuple[bytes, bytes]] = []
        self.body = b""
        self.ended = 0
        self._parser = parser = httptools.HttpRequestParser(self)
        parser.feed_data(data)
        self.method = parser.get_method().decode()
        self.version = parser.get_http_version()

    def on_headers_complete(self) -> None:
        self.is_kept = self._parser.should_keep_alive()

    def on_url(self, url: bytes) -> None:
        self.url += url

    def on_header(self, name: bytes, value: bytes) -> None:
        self.headers.append((name.lower(), value))

    def on_body(self, body: bytes) -> None:
        self.body += body

    def on_message_complete(self) -> None:
        self.ended += 1


PIECES = st.sampled_from(
    [
        *(b"GET", b"POST", b"PUT", b" ", b"/", b"//", b"/v1/nodes", b"?a=b", b"?", b"#", b"%41"),
        *(b"HTTP/1.1", b"HTTP/1.0", b"\r\n", b"\n", b"\r", b"\r\n\r\n", b": ", b":", b"\t", b"\0"),
        *(b"Host", b"Content-Length", b"content-length", b"Transfer-Encoding", b"Connection"),
        *(b"Upgrade", b"Expect", b"close", b"keep-alive", b"chunked", b"100-continue", b"x", b"0"),
        *(b"5", b"05", b"+5", b"-1", b"hello", b"5\r\nhello\r\n0\r\n\r\n", b"\xe9", b"\x7f"),
    ]
)
LINES = st.sampled_from(
    [
        *(b"Host: x", b"Content-Length: 5", b"Content-Length: 0", b"Content-Length:5", b"A: b\tc"),
        *(
            b"Connection: Keep-Alive",
            b"Connection: close",
            b"Proxy-Connection: close",
            b"Transfer-Encoding: chunked",
            b" a: b",
        ),
        *(
            b"Upgrade: h2c",
            b"Expect: 100-continue",
            b"a : b",
            b"a:  b",
            b"a: b ",
            b"a:",
            b"\xe9: b",
        ),
    ]
)
REQUESTS = st.one_of(
    st.lists(PIECES, max_size=20).map(b"".join),
    st.builds(
        lambda start, lines, body: b"\r\n".join((start, *lines, b"", body)),
        st.sampled_from([b"GET / HTTP/1.1", b"POST /v1/query?a=b HTTP/1.1", b"POST //a HTTP/1.1"]),
        st.lists(st.one_of(LINES, st.lists(PIECES, max_size=4).map(b"".join)), max_size=5),
        st.sampled_from([b"", b"hello", b"helloGET", b"5\r\nhello\r\n0\r\n\r\n"]),
    ),
)


@given(REQUESTS)
def test_the_fast_parser_agrees_with_the_full_parser(data: bytes) -> None:
    request = read_whole(data)
    if request is None:
        return
    parsed = Parsed(data)
    url = httptools.parse_url(parsed.url)
    assert (parsed.ended, parsed.version, parsed.is_kept) == (1, "1.1", True)
    assert request.method == parsed.method
    assert (request.path, request.query_string) == (url.path, url.query or b"")
    assert (list(request.headers), request.body) == (parsed.headers, parsed.body)


@pytest.mark.parametrize(
    "data",
    [
        b"GET /v1/status HTTP/1.1\r\nHost: x\r\nUser-Agent: curl/8\r\nAccept: */*\r\n\r\n",
        b"POST /v1/query HTTP/1.1\r\nhost: x\r\nContent-Length: 2\r\n\r\n{}",
    ],
    ids=["get", "post"],
)
def test_typical_requests_take_the_fast_path_only_once_complete(data: bytes) -> None:
    assert read_whole(data) is not None
    assert not [size for size in range(len(data)) if read_whole(data[:size])]


def test_long_headers_are_not_cached() -> None:
    """Anybody may send them, and they take much more memory than they have bytes."""
    before = exchange._read_again.cache_info().currsize
    headers = b"".join(b"a%d: b\r\n" % number for number in range(200))
    assert read_whole(b"GET / HTTP/1.1\r\n" + headers + b"\r\n") is not None
    assert exchange._read_again.cache_info().currsize == before


async def test_a_header_may_come_in_two_pieces() -> None:
    app = Answering(*PLAIN)
    async with connected(app) as (reader, writer):
        for piece in (FIRST, b"GET / HTTP/1.1\r\nHost: x\r\nKotoba-Session: 17", b"35\r\n\r\n"):
            writer.write(piece)
            await idle(0.02)
        for _ in range(2):
            await reader.readuntil(b"ok")
    assert [scope["headers"][1:] for scope in app.scopes] == [[], [(b"kotoba-session", b"1735")]]


class Answering:
    """An application that notes what it is asked, and gives the same answer to everybody."""

    def __init__(self, *answer: dict[str, Any]) -> None:
        self.answer = answer
        self.scopes: list[dict[str, Any]] = []
        self.bodies: list[bytes] = []
        self.ways: list[bool] = []

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        self.ways.append(isinstance(getattr(receive, "__self__", None), Exchange))
        body, more = b"", True
        while more:
            message = await receive()
            body, more = body + message["body"], message["more_body"]
        self.scopes.append({k: callable(v) or v for k, v in scope.items() if k != "body_complete"})
        self.bodies.append(body)
        for part in self.answer if scope["path"] != "/first" else PLAIN:
            await send(part)


def start(*headers: tuple[bytes, bytes], status: int = 200) -> dict[str, Any]:
    return {"type": "http.response.start", "status": status, "headers": list(headers)}


def part(body: bytes, *, more_body: bool = False) -> dict[str, Any]:
    return {"type": "http.response.body", "body": body, "more_body": more_body}


PLAIN = (start((b"content-length", b"2")), part(b"ok"))


@pytest.mark.slow
@pytest.mark.parametrize(
    "answer",
    [
        PLAIN,
        (start((b"content-length", b"0"), status=404), {"type": "http.response.body"}),
        (start(), part(b"not counted")),
        (start(), part(b"in", more_body=True), part(b" pieces")),
        (start((b"content-length", b"2"), (b"connection", b"close")), part(b"ok")),
        (start((b"content-length", b"9")), part(b"ok")),
        (start((b"content-length", b"2"), (b"a", b"b\r\nc: d")), part(b"ok")),
        (part(b"no start"),),
    ],
    ids=["plain", "empty", "chunked", "pieces", "close", "short", "injected", "headless"],
)
async def test_both_parsers_lead_to_the_same_response(answer: tuple[dict[str, Any], ...]) -> None:
    asked = b"POST /v1/a/b?c=d&e HTTP/1.1\r\nHost: x\r\nContent-Length: 5\r\nX-Y: z z\r\n\r\nhello"
    seen, answers = [], []
    for pieces in ((asked,), (asked[:30], asked[30:])):
        app = Answering(*answer)
        async with connected(app) as (reader, writer):
            writer.write(FIRST)
            await reader.readuntil(b"ok")
            for piece in pieces:
                writer.write(piece)
                await idle(0.02)
            writer.write(b"GET /first HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n")
            answers.append(re.sub(rb"(?<=\ndate: ).+", b"", await reader.read()))
        assert app.ways[:2] == [False, len(pieces) == 1]
        seen.append(
            (app.bodies, [{**scope, "client": None, "server": None} for scope in app.scopes])
        )
    assert seen[0] == seen[1]
    assert answers[0] == answers[1]


async def test_pipelined_requests_wait_for_the_previous_response() -> None:
    async def echo(scope: Scope, receive: Receive, send: Send) -> None:
        await idle(0.02)
        path = scope["path"].encode()
        await send(start((b"content-length", b"%d" % len(path))))
        await send(part(path))

    async with connected(echo) as (reader, writer):
        for name in (b"a", b"b", b"c", b"d"):  # the last comes while the one before is answered
            writer.write(b"GET /%b HTTP/1.1\r\nHost: x\r\n\r\n" % name)
            await asyncio.sleep(0.005 if name == b"c" else 0.03)
        answers = [await reader.readuntil(b"/" + name) for name in (b"a", b"b", b"c", b"d")]
    assert all(answer.startswith(b"HTTP/1.1 200 ") for answer in answers)


async def test_a_handler_that_waits_for_a_disconnect_is_notified() -> None:
    ended = asyncio.Event()

    async def wait(scope: Scope, receive: Receive, send: Send) -> None:
        await receive()
        if scope["path"] == "/first":
            for message in PLAIN:
                await send(message)
        else:
            assert (await receive())["type"] == "http.disconnect"
            ended.set()

    async with connected(wait) as (reader, writer):
        writer.write(FIRST)
        await reader.readuntil(b"ok")
        writer.write(b"GET / HTTP/1.1\r\nHost: x\r\n\r\n")
        await idle(0.02)
        writer.close()
        await ended.wait()
