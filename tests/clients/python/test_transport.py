"""Tests the synchronous client's transport against sockets on loopback."""

import pickle
import socket
import ssl
import threading
from base64 import b64encode
from contextlib import ExitStack, closing, suppress

import pytest

from kotoba_client import Client, Request, Unreachable
from kotoba_client._sync import channel
from kotoba_client._sync.transport import ConnectError, ReadError, ReadTimeout, Transport
from kotoba_client.messages import Message
from kotoba_server.cli.commands.certs import NodeSpec, make_certificates

OK = b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n{}"
CHUNKED = b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n"
GET = Request(method="GET", path="/", timed=False)


class ScriptedServer:
    """Accepts a connection for each script, and gives each request's head the next response.

    A response of None is silence until the client leaves. After the last one, it closes.
    """

    def __init__(self, scripts, tls=None):
        self.heads = []
        self.ended = threading.Semaphore(0)
        self._listener, self._tls = socket.create_server(("127.0.0.1", 0)), tls
        self.address = f"127.0.0.1:{self._listener.getsockname()[1]}"
        self._thread = threading.Thread(target=self._serve, args=(scripts,), daemon=True)
        self._thread.start()

    def message(self, **fields):
        return Message("GET", f"http://{self.address}", "/", {}, 30)._replace(**fields)

    def close(self):
        self._thread.join()
        self._listener.close()

    def _serve(self, scripts):
        for script in scripts:
            with suppress(OSError), self._accept() as peer, peer.makefile("rb") as lines:
                for response in script:
                    if response is None:
                        lines.read()
                    else:
                        head = iter(lambda: lines.readline().strip().decode(), "")
                        self.heads.append(list(head))
                        peer.sendall(response)
            self.ended.release()

    def _accept(self):
        peer = self._listener.accept()[0]
        return self._tls.wrap_socket(peer, server_side=True) if self._tls else peer


@pytest.fixture
def serve():
    with ExitStack() as stack:
        yield lambda *scripts, tls=None: stack.enter_context(closing(ScriptedServer(scripts, tls)))


@pytest.fixture
def transport(serve):
    with closing(Transport(None)) as transport:
        yield transport


@pytest.mark.parametrize("streamed", [False, True])
def test_a_connection_is_reused_after_each_kind_of_body(serve, transport, streamed):
    chunks, empty = CHUNKED + b"1\r\n{\r\n1\r\n}\r\n0\r\n\r\n", b"HTTP/1.1 204 X\r\n\r\n"
    server = serve([OK, chunks, empty, b"HTTP/1.1 200 OK\r\n\r\n{}"], [OK])
    responses = (transport.send(server.message(streamed=streamed)) for _ in range(5))
    assert [b"".join(it.iter_bytes()) for it in responses] == [b"{}", b"{}", b"", b"{}", b"{}"]


@pytest.mark.parametrize("status", [100, 102, 103])
def test_interim_responses_are_skipped(serve, transport, status):
    server = serve([b"HTTP/1.1 %d X\r\nLink: </a>\r\n\r\n" % status * 2 + OK, OK])
    responses = [transport.send(server.message()) for _ in range(2)]
    assert [(response.status_code, response.text) for response in responses] == [(200, "{}")] * 2


def test_a_connection_that_the_server_has_closed_costs_no_attempt(serve, transport):
    server = serve([OK], [OK])
    transport.send(server.message())
    server.ended.acquire()
    assert transport.send(server.message(method="POST")).json() == {}


def test_an_expired_connection_is_replaced(serve, transport, monkeypatch):
    monkeypatch.setattr(channel, "IDLE_S", -1)
    server = serve([OK, None], [OK])
    assert [transport.send(server.message()).text for _ in range(2)] == ["{}", "{}"]


def test_a_request_that_may_have_arrived_on_a_reused_connection_is_not_sent_again(serve):
    server = serve([OK, b""])
    with Client(server.address, timeout_s=0) as client:
        client.ask(GET)
        with pytest.raises(Unreachable) as raised:
            client.ask(Request(method="POST", path="/", idempotency_key="key"))
    assert (type(raised.value.why), raised.value.retry_with) == (ReadError, "key")


@pytest.mark.parametrize("streamed", [False, True])
@pytest.mark.parametrize("response", [OK[:-1], CHUNKED + b"2\r\n{}\r\n", b"SSH-2.0\r\n"])
def test_an_incomplete_response_is_an_error(serve, transport, response, streamed):
    message = serve([response]).message(streamed=streamed)
    with pytest.raises(ReadError):
        list(transport.send(message).iter_bytes())


def test_a_stream_yields_what_has_arrived_and_closing_it_disconnects(serve, transport):
    server = serve([CHUNKED + b"2\r\n{}\r\n", None])
    response = transport.send(server.message(streamed=True))
    assert next(response.iter_bytes()) == b"{}"
    response.close()
    assert server.ended.acquire(timeout=30)


def test_a_silent_server_times_out_with_an_error_that_can_be_copied(serve, transport):
    with pytest.raises(ReadTimeout) as raised:
        transport.send(serve([None]).message(wait_s=0.01))
    copied = pickle.loads(pickle.dumps(Unreachable("http://db", raised.value)))
    assert (type(copied.why), str(copied.why)) == (ReadTimeout, "timed out")


def test_a_refusal_is_read_although_the_body_was_not_taken(serve, transport):
    server = serve([OK.replace(b"200", b"413")])
    assert transport.send(server.message(method="POST", content=bytes(32 << 20))).status_code == 413


def test_a_url_may_have_credentials_and_a_prefix(serve, transport):
    server = serve([OK])
    url, headers = f"http://ada:p%40ss@{server.address}/graph", {"Authorization": "Bearer key"}
    parameters = {"label": "a&é"}
    transport.send(server.message(url=url, path="/é %2F", headers=headers, parameters=parameters))
    ((line, *sent),) = server.heads
    assert line == "GET /graph/%C3%A9%20%2F?label=a%26%C3%A9 HTTP/1.1"
    basic = f"Authorization: Basic {b64encode(b'ada:p@ss').decode()}"
    assert [it for it in sent if it.startswith(("Auth", "Host"))] == [
        basic,
        f"Host: {server.address}",
    ]


def test_the_cookie_of_a_load_balancer_returns_to_its_path_until_it_expires(serve, transport):
    def setting(cookie):
        return OK.replace(b"OK\r\n", b"OK\r\nSet-Cookie: %s\r\n" % cookie)

    server = serve([setting(b"route=a; Path=/v1"), OK, setting(b"route=; Path=/v1; Max-Age=0"), OK])
    for path in ("/v1/status", "/livez", "/v1/cypher", "/v1/cypher"):
        transport.send(server.message(path=path))
    cookies = [[line for line in head if line.startswith("Cookie")] for head in server.heads]
    assert cookies == [[], [], ["Cookie: route=a"], []]


@pytest.mark.parametrize(
    "url", ["ftp://127.0.0.1", "http://127.0.0.1:port", "http://", "http://[::1"]
)
def test_nothing_is_sent_to_a_malformed_address(transport, url):
    with pytest.raises(ConnectError):
        transport.send(Message("GET", url, "/", {}, 30))


def test_a_proxy_in_the_environment_is_ignored(serve, transport, monkeypatch):
    monkeypatch.setenv("http_proxy", f"http://{serve().address}")
    assert transport.send(serve([OK]).message()).is_success


def test_a_closed_client_sends_nothing(serve):
    with Client(serve([OK, None]).address, timeout_s=0) as client:
        client.ask(GET)
    with pytest.raises(RuntimeError, match="has been closed"):
        client.ask(GET)


@pytest.fixture
def certified(tmp_path):
    make_certificates(tmp_path, [NodeSpec("node1", ("127.0.0.1",))])
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(tmp_path / "node1.crt", tmp_path / "node1.key")
    return context


@pytest.mark.parametrize(
    "form", [str, lambda it: it, lambda it: ssl.create_default_context(cafile=it)]
)
def test_an_authority_is_trusted_in_each_form(serve, certified, tmp_path, form):
    server = serve([OK, OK], tls=certified)
    with Client(server.address, tls=form(tmp_path / "ca.crt"), timeout_s=0) as client:
        assert [client.ask(GET).json() for _ in range(2)] == [{}, {}]


def test_an_unknown_authority_is_refused_without_a_retry(serve, certified):
    server = serve([OK], tls=certified)
    with Client(f"https://{server.address}") as client, pytest.raises(Unreachable, match="verify"):
        client.ask(GET)
    assert server.heads == []


def test_a_certificate_of_another_name_is_refused(serve, tmp_path):
    make_certificates(tmp_path, [NodeSpec("node1", ("db.example",))])
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(tmp_path / "node1.crt", tmp_path / "node1.key")
    server = serve([OK], tls=context)
    client = Client(server.address, tls=tmp_path / "ca.crt")
    with client, pytest.raises(Unreachable, match="mismatch"):
        client.ask(GET)
