"""Tests peer admission: only members may call or open a stream, each under its own name."""

import asyncio
import logging
import re
from collections.abc import AsyncIterator
from itertools import pairwise

import httpx
import msgspec
import pytest

from cluster_core.common.ports import Hello, Protocols
from cluster_core.errors import InvalidRequest, Refused
from cluster_core.topology.membership.handshake import SPOKEN, Welcome
from kotoba_server.http.server import Receive, Scope, Send
from kotoba_server.peers.authentication import CHALLENGE_HEADER, PROOF_HEADER
from kotoba_server.peers.calls import Calls
from kotoba_server.peers.framing import FRAME_BYTES_MAX, frame_header
from kotoba_server.peers.handshake import HELLO, NODE_HEADER, STREAM
from kotoba_server.peers.keyring import PeerKeyring
from tests.app.peers.nodes import CALL_S, SECRET, Node, closing, exchange, known, pair, until
from tests.waiting import idle

pytestmark = pytest.mark.asyncio(loop_factories=["uvloop"])


@pytest.mark.slow
async def test_a_wrong_secret_is_refused_and_logged_once(caplog: pytest.LogCaptureFixture) -> None:
    a, b = Node("a", secret="one"), Node("b", secret="other")
    async with closing(a, b):
        with caplog.at_level(logging.INFO, "kotoba.transport"):
            await a.start(b)
            await b.start(a)
            await until(lambda: caplog.text.count("has a different cluster secret") == 2)
            await idle(0.3)  # they try again meanwhile
        assert not a.events
        assert not b.events
        assert caplog.text.count("has a different cluster secret") == 2, caplog.messages
        with pytest.raises(Refused, match=r"a different cluster secret.*--cluster-secret-file"):
            await a.transport.call(b.address, "forming", b"", timeout=CALL_S)


EXCHANGE = [("old", ""), ("old", "new"), ("new", "old"), ("new", "")]
"""A node's secret, and the one that it accepts beside, from one restart to the next."""


@pytest.mark.parametrize(("behind", "ahead"), list(pairwise(EXCHANGE)))
async def test_the_secret_is_rotated_one_server_at_a_time(
    behind: tuple[str, str], ahead: tuple[str, str]
) -> None:
    a = Node("a", secret=behind[0], accepted=behind[1])
    b = Node("b", secret=ahead[0], accepted=ahead[1])
    async with closing(a, b):
        await a.start(b)
        await b.start(a)
        await until(lambda: a.is_up(b) and b.is_up(a))
        await exchange(a, b)


@pytest.mark.parametrize(("stranger", "accepted"), [("old", ""), ("", ""), ("other", "old")])
async def test_no_other_secret_is_accepted(stranger: str, accepted: str) -> None:
    a, b = Node("a", secret=stranger), Node("b", secret="new", accepted=accepted)
    async with closing(a, b):
        await b.start()
        with pytest.raises(Refused, match="a different cluster secret"):
            await a.transport.call(b.address, "forming", b"", timeout=CALL_S)


async def test_a_secret_may_be_any_text() -> None:
    a, b = Node("a", secret="пароль\n🔑"), Node("b", secret="пароль\n🔑")
    async with closing(a, b):
        await a.start(b)
        await b.start(a)
        await until(lambda: a.is_up(b) and b.is_up(a))


async def test_a_request_without_the_secret_gets_a_problem_document() -> None:
    a = Node("a")
    async with closing(a), httpx.AsyncClient(trust_env=False) as client:
        await a.start()
        response = await client.post(f"http://{a.address}/internal/v1/hello")
        assert response.status_code == 401
        assert response.headers["content-type"] == "application/problem+json"
        assert response.json()["code"] == "unauthorized"
        assert response.headers[CHALLENGE_HEADER]
        assert not {"a", "c1", "store of a"} & set(response.text.split())


async def test_browser_requests_are_refused_even_without_a_secret() -> None:
    a = Node("a", secret="")  # and nobody answers calls: one that arrived would fail otherwise
    async with closing(a), httpx.AsyncClient(trust_env=False) as client:
        await a.start()
        for path in (HELLO, STREAM, "/internal/v1/call/snapshot"):
            url, plain = f"http://{a.address}{path}", {"content-type": "text/plain"}
            response = await client.post(url, content=b"x", headers=plain)
            assert response.status_code in (401, 409), path
            preflight = await client.options(url, headers={"origin": "http://evil.example"})
            assert preflight.status_code == 403
            assert not [name for name in preflight.headers if name.startswith("access-control")]


async def test_browsers_are_not_peers() -> None:
    """They send Origin with every POST, also where DNS made a page's own name point here."""
    a = Node("a")
    async with closing(a), httpx.AsyncClient(trust_env=False) as client:
        await a.start()
        url = f"http://{a.address}/internal/v1/hello"
        for answer in (await client.get(url), await client.post(url, headers={"origin": "null"})):
            assert (answer.status_code, answer.json()["code"]) == (403, "forbidden")


async def test_another_cluster_is_refused(caplog: pytest.LogCaptureFixture) -> None:
    a, b = Node("a"), Node("b")
    async with closing(a, b):
        await a.start(b, cluster="c1")
        await b.start(a, cluster="c2")
        await until(lambda: caplog.text.count("refuses this server: this is another cluster") == 2)
        assert not a.events
        assert not b.events
        assert "c1" not in caplog.text


@pytest.mark.slow
async def test_a_lost_peer_is_reported_once(caplog: pytest.LogCaptureFixture) -> None:
    """However its loss shows: a stream that ends, then connections that are refused."""
    caplog.set_level(logging.INFO, "kotoba.transport")
    a, b = Node("a"), Node("b")
    async with closing(a):
        await a.start(b)
        await b.start(a)
        await until(lambda: a.is_up(b) and b.is_up(a))
        caplog.clear()
        await b.transport.close()
        await until(lambda: not a.is_up(b))
        await idle(0.3)  # it tries again meanwhile
        said = [line for line in caplog.messages if line.startswith("b at ")]
        assert len(said) == 1
        assert "is unreachable" in said[0] or "is silent" in said[0]


async def test_a_peer_whose_address_was_taken_over_is_unreachable(
    caplog: pytest.LogCaptureFixture,
) -> None:
    """As of a node that was lost, and whose successor is where it was."""
    caplog.set_level(logging.INFO, "kotoba.transport")
    a, b = Node("a"), Node("b")
    lost = Node("lost", b.address)
    async with closing(a, b):
        await a.start(b, lost)
        await b.start(a, lost)
        await until(lambda: f"lost at {b.address} is unreachable: b has its address" in caplog.text)
        await until(lambda: a.is_up(b))
        assert "refuses this server" not in caplog.text


async def test_another_store_under_a_known_name_is_refused(
    caplog: pytest.LogCaptureFixture,
) -> None:
    a, b = Node("a"), Node("b")
    wiped = Node("b", b.address)
    async with closing(a, wiped):
        await a.start(b)
        await b.start(a)
        await until(lambda: a.is_up(b) and b.is_up(a))
        await b.transport.close()
        await wiped.start(a, store="another store")
        refusal = "the cluster knows b with another store than this one"
        await until(lambda: refusal in caplog.text)
        assert "store of b" not in caplog.text


async def test_an_unknown_server_is_refused_until_it_is_a_peer(
    caplog: pytest.LogCaptureFixture,
) -> None:
    a, b = Node("a"), Node("b")
    async with closing(a, b):
        await a.start()
        await b.start(a)
        await until(lambda: "refuses this server" in caplog.text)
        assert not b.events
        a.transport.set_peers(known(b))
        await until(lambda: a.is_up(b) and b.is_up(a))


class Impostor:
    """Speaks the protocol by hand, as `b`."""

    def __init__(self, target: Node, *, secret: str = SECRET, store: str = "store of b") -> None:
        self.target = target
        self.keyring = PeerKeyring(secret)
        self.secret = self.keyring.signing()[0]
        self.hello = Hello(SPOKEN, "c1", "b", store)
        self.client = httpx.AsyncClient(trust_env=False)
        self.queues: list[asyncio.Queue[bytes]] = []
        self.tasks: list[asyncio.Task[httpx.Response]] = []

    async def greet(self) -> bytes:
        """The session that it is given."""
        calls = Calls(self.keyring, self.client)
        answer = await calls.post(
            self.target.address, HELLO, msgspec.msgpack.encode(self.hello), timeout=CALL_S
        )
        return msgspec.msgpack.decode(answer, type=Welcome).session

    def stream(self, session: bytes) -> asyncio.Queue[bytes]:
        queue: asyncio.Queue[bytes] = asyncio.Queue()

        async def body() -> AsyncIterator[bytes]:
            while chunk := await queue.get():
                yield chunk

        headers = {NODE_HEADER: "b", PROOF_HEADER: self.secret.stream(session).decode()}
        url = f"http://{self.target.address}{STREAM}"
        sending = self.client.post(url, content=body(), headers=headers)
        self.tasks.append(asyncio.ensure_future(sending))
        self.queues.append(queue)
        return queue

    async def close(self) -> None:
        for queue in self.queues:
            queue.put_nowait(b"")
        await asyncio.gather(*self.tasks, return_exceptions=True)
        await self.client.aclose()


async def test_a_malformed_hello_is_refused() -> None:
    a, b = Node("a"), Node("b")
    async with closing(a), httpx.AsyncClient(trust_env=False) as client:
        await a.start(b)
        calls = Calls(PeerKeyring(SECRET), client)
        for body in (b"", b"\x94\x02\xa1\xff\xa1b\xa1b"):  # the second is no UTF-8
            with pytest.raises(InvalidRequest, match="no hello"):
                await calls.post(a.address, HELLO, body, timeout=CALL_S)


async def test_frames_of_an_older_stream_are_dropped() -> None:
    a, b = Node("a"), Node("b")
    async with closing(a):
        await a.start(b)
        impostor = Impostor(a)
        sessions = [await impostor.greet() for _ in range(3)]
        old = impostor.stream(sessions[0])
        old.put_nowait(frame_header(b"one") + b"one")
        await until(lambda: a.frames == [("b", b"one")])
        new = impostor.stream(sessions[2])
        new.put_nowait(frame_header(b"two") + b"two")
        await until(lambda: len(a.frames) > 1)
        old.put_nowait(frame_header(b"stale") + b"stale")
        older = impostor.stream(sessions[1])
        older.put_nowait(frame_header(b"stale") + b"stale")
        again = impostor.stream(sessions[2])
        again.put_nowait(frame_header(b"stale") + b"stale")
        await impostor.close()
        assert a.frames == [("b", b"one"), ("b", b"two")]


@pytest.mark.slow
async def test_impostor_hellos_do_not_disconnect_peers() -> None:
    async with pair() as (a, b):
        member, wiped, stranger = (
            Impostor(a),
            Impostor(a, store="another"),
            Impostor(a, secret="not what the others know"),
        )
        for _ in range(20):
            await member.greet()
        with pytest.raises(Refused, match="another store"):
            await wiped.greet()
        with pytest.raises(Refused, match="a different cluster secret"):
            await stranger.greet()
        await exchange(a, b)
        assert a.events == ["b up"]
        assert b.events == ["a up"]
        for impostor in (member, wiped, stranger):
            await impostor.close()


async def test_a_hello_is_also_checked_against_the_certificate() -> None:
    a, b = Node("a"), Node("b")
    asgi = a.transport.asgi

    async def with_certificate(scope: Scope, receive: Receive, send: Send) -> None:
        await asgi({**scope, "certified": "c"}, receive, send)

    a.transport.asgi = with_certificate  # type: ignore[method-assign]
    async with closing(a):
        await a.start(b)
        impostor = Impostor(a)
        with pytest.raises(Refused, match="the certificate is that of c, not of b"):
            await impostor.greet()
        await impostor.close()


async def test_captured_traffic_cannot_be_replayed() -> None:
    """Somebody who has heard a call and its proof sends both again, there and elsewhere."""
    b, c = Node("b"), Node("c")
    heard: list[tuple[str, dict[str, str], bytes]] = []

    class Tapped(httpx.AsyncHTTPTransport):
        async def handle_async_request(self, request: httpx.Request) -> httpx.Response:
            heard.append((request.url.path, dict(request.headers), await request.aread()))
            return await super().handle_async_request(request)

    async def answer(method: str, body: bytes) -> bytes:
        return b"done"

    b.answer = c.answer = answer
    async with closing(b, c), httpx.AsyncClient(transport=Tapped(), trust_env=False) as tapped:
        await b.transport.listen(b.address, b)
        await c.transport.listen(c.address, c)
        calls = Calls(PeerKeyring(SECRET), tapped)
        assert (
            await calls.post(b.address, "/internal/v1/call/x", b"please", timeout=CALL_S) == b"done"
        )
        path, headers, body = heard[-1]
        assert (path, body) == ("/internal/v1/call/x", b"please")
        assert not any(SECRET in value for value in headers.values())
        proof = {PROOF_HEADER: headers[PROOF_HEADER]}
        async with httpx.AsyncClient(trust_env=False) as client:
            for node in (b, c):
                again = await client.post(
                    f"http://{node.address}{path}", content=body, headers=proof
                )
                assert again.status_code == 401


async def test_the_responder_must_know_the_secret_too() -> None:
    a, b = Node("a"), Node("b")

    async def pretend(scope: Scope, receive: Receive, send: Send) -> None:
        headers = [(PROOF_HEADER.encode(), b"0" * 64)]
        await send({"type": "http.response.start", "status": 200, "headers": headers})
        await send({"type": "http.response.body", "body": b"trust me"})

    b.transport.asgi = pretend  # type: ignore[method-assign]
    async with closing(a, b):
        await b.transport.listen(b.address, b)
        with pytest.raises(Refused, match="does not prove that it knows"):
            await a.transport.call(b.address, "forming", b"", timeout=CALL_S)


async def test_an_oversized_frame_ends_the_stream() -> None:
    a, b = Node("a"), Node("b")
    async with closing(a):
        await a.start(b)
        impostor = Impostor(a)
        stream = impostor.stream(await impostor.greet())
        stream.put_nowait((FRAME_BYTES_MAX + 1).to_bytes(4, "big"))
        await impostor.close()
        response = impostor.tasks[0]
        assert response.exception() is not None or response.result().status_code == 413
        assert a.frames == []


async def test_a_newer_version_rolls_out_one_server_at_a_time(
    caplog: pytest.LogCaptureFixture,
) -> None:
    caplog.set_level("INFO")
    a, b, c = Node("a"), Node("b"), Node("c")
    async with closing(a, b, c):
        await a.start(b, c)
        ours = SPOKEN.newest
        await b.start(a, c, protocols=Protocols(ours, ours + 1))
        await c.start(a, b, protocols=Protocols(ours + 1, ours + 2))
        await until(lambda: all((a.is_up(b), b.is_up(a), b.is_up(c), c.is_up(b))))
        await exchange(a, b)
        await exchange(b, c)
        await until(
            lambda: caplog.text.count("refuses this server: the program of a is too old") == 2
        )
        assert not a.is_up(c)
        agreed = re.findall(r"connected to (\w) at \S+ protocol (\d+)", caplog.text)
        old, new = str(ours), str(ours + 1)
        assert sorted(agreed) == sorted([("a", old), ("b", old), ("b", new), ("c", new)])


async def test_an_oversized_frame_ends_an_established_stream() -> None:
    """By then the server hands its pieces on by itself."""
    a, b = Node("a"), Node("b")
    async with closing(a):
        await a.start(b)
        impostor = Impostor(a)
        stream = impostor.stream(await impostor.greet())
        stream.put_nowait(frame_header(b"x") + b"x")
        await until(lambda: bool(a.frames))
        stream.put_nowait((FRAME_BYTES_MAX + 1).to_bytes(4, "big"))
        stream.put_nowait(frame_header(b"y") + b"y")
        await until(lambda: a.transport._links["b"].inbound is None)
        await impostor.close()
        assert a.frames == [("b", b"x")]
