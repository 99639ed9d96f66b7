"""Tests mutual TLS between servers on loopback sockets."""

import asyncio
import logging
import random
import shutil
import ssl
from pathlib import Path

import httpx
import pytest
from cryptography import x509

from cluster_core.common.ports import Hello, Peer, Protocols
from cluster_core.common.resources import descriptors
from cluster_core.topology.membership.handshake import SPOKEN
from kotoba_server.cli.commands.certs import Authority, NodeSpec, make_certificates
from kotoba_server.http.server import Receive, Scope, Send
from kotoba_server.peers.transport import HttpTransport
from kotoba_server.tls import NodeTls, TlsFiles
from tests.app.peers.nodes import CALL_S, PATIENT, Node, closing, exchange, free_address, until

pytestmark = pytest.mark.asyncio(loop_factories=["uvloop"])
on_both_loops = pytest.mark.asyncio(loop_factories=["uvloop", "asyncio"])

NODES = [NodeSpec(name, ("127.0.0.1",)) for name in ("a", "b", "c")]


@pytest.fixture
def folder(tmp_path: Path) -> Path:
    make_certificates(tmp_path, NODES)
    return tmp_path


class TlsNode(Node):
    """Shows the certificate of ``certified``, by default its own; the address is the peers'."""

    def __init__(
        self, node_id: str, folder: Path, *, certified: str | None = None, shared: str | None = None
    ) -> None:
        super().__init__(node_id)
        stem = certified or node_id
        self.tls = NodeTls(
            TlsFiles(folder / f"{stem}.crt", folder / f"{stem}.key", folder / "ca.crt", shared),
            stem,
        )
        self.public = free_address()
        self.transport = HttpTransport(
            config=PATIENT,
            random=random.Random(f"seed of {node_id}"),
            peer_address=self.address,
            tls=self.tls,
            app=_hello,
        )

    async def start(
        self,
        *peers: Node,
        cluster: str = "c1",
        store: str | None = None,
        protocols: Protocols = SPOKEN,
    ) -> None:
        self.hello = Hello(protocols, cluster, self.node_id, store or f"store of {self.node_id}")
        await self.transport.listen(self.public, self)
        self.transport.identify(self.hello)
        self.transport.set_peers(
            {
                peer.node_id: Peer(peer.address, f"store of {peer.node_id}")
                for peer in (self, *peers)
            }
        )


async def _hello(scope: Scope, receive: Receive, send: Send) -> None:
    await send({"type": "http.response.start", "status": 200, "headers": []})
    body = f"{scope['path']} for {scope['certified']}"
    await send({"type": "http.response.body", "body": body.encode()})


def trusting(folder: Path, stem: str | None = None) -> ssl.SSLContext:
    """A client of the authority, with a certificate if one is named."""
    context = ssl.create_default_context(cafile=str(folder / "ca.crt"))
    if stem is not None:
        context.load_cert_chain(folder / f"{stem}.crt", folder / f"{stem}.key")
    return context


@pytest.mark.slow
@on_both_loops
async def test_servers_connect_and_call_each_other(folder: Path) -> None:
    a, b = TlsNode("a", folder), TlsNode("b", folder)

    async def answer(method: str, body: bytes) -> bytes:
        return body.upper()

    b.answer = answer
    async with closing(a, b):
        await a.start(b)
        await b.start(a)
        await until(lambda: a.is_up(b) and b.is_up(a))
        await exchange(a, b)
        assert await a.transport.call(b.address, "x", b"abc", timeout=CALL_S) == b"ABC"
        assert b.certified == "a"


async def test_each_address_serves_its_own_paths(folder: Path) -> None:
    a = TlsNode("a", folder)
    async with closing(a), httpx.AsyncClient(verify=trusting(folder, "b")) as http:
        await a.start()
        for path in ("/v1/x", "/internal/v1/hello"):
            answer = await http.post(f"https://{a.public}{path}")
            assert answer.text == f"{path} for None", "a node's certificate says nothing to clients"
        assert (await http.post(f"https://{a.address}/v1/x")).is_client_error


async def test_a_certificate_from_the_ca_alone_does_not_make_a_peer(folder: Path) -> None:
    authority = Authority.read(folder)
    client = x509.UniformResourceIdentifier("kotoba://kotoba/clients/a")
    authority.issue(folder, "client", [client])
    authority.issue(folder, "foreign", NODES[0].names("other"))
    Authority.new("kotoba").issue(folder, "forged", NODES[0].names())
    a = TlsNode("a", folder)
    async with closing(a):
        await a.start()
        assert await knock(a, trusting(folder, "b"))
        for stem in ("client", "foreign", "forged", None):
            assert not await knock(a, trusting(folder, stem))


SHARED = "*.servers.shop.svc"


async def test_servers_that_share_a_certificate_connect(folder: Path) -> None:
    Authority.read(folder).issue(folder, "pods", [x509.DNSName(SHARED)])
    a, b = (TlsNode(name, folder, certified="pods", shared=SHARED) for name in "ab")
    async with closing(a, b):
        await a.start(b)
        await b.start(a)
        await until(lambda: a.is_up(b) and b.is_up(a))
        await exchange(a, b)


async def test_a_shared_certificate_makes_a_peer_only_where_its_name_is_set(folder: Path) -> None:
    authority = Authority.read(folder)
    names = {"pods": SHARED, "other": "*.servers.stock.svc", "below": "a.servers.shop.svc"}
    for stem, name in names.items():
        authority.issue(folder, stem, [x509.DNSName(name)])
    Authority.new("kotoba").issue(folder, "forged", [x509.DNSName(SHARED)])
    sharing, named = TlsNode("a", folder, certified="pods", shared=SHARED), TlsNode("b", folder)

    async def accepted_by(node: Node) -> list[str]:
        contexts = {stem: trusting(folder, stem) for stem in (*names, "forged", "c")}
        for context in contexts.values():
            context.check_hostname = False
        return [stem for stem, context in contexts.items() if await knock(node, context)]

    async with closing(sharing, named):
        await sharing.start()
        await named.start()
        assert await accepted_by(sharing) == ["pods"]
        assert await accepted_by(named) == ["c"]


@pytest.mark.slow
@on_both_loops
async def test_a_stalled_handshake_is_evicted_for_a_peer(
    folder: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(descriptors, "for_peers", lambda: 4)
    a = TlsNode("a", folder)
    async with closing(a):
        await a.start()
        host, port = a.address.split(":")
        silent = [await asyncio.open_connection(host, int(port)) for _ in range(20)]
        assert await knock(a, trusting(folder, "b"))
        for _, writer in silent:
            writer.close()


@pytest.mark.slow
async def test_a_member_cannot_impersonate_another(
    folder: Path, caplog: pytest.LogCaptureFixture
) -> None:
    a, b = TlsNode("a", folder), TlsNode("b", folder)
    impostor = TlsNode("b", folder, certified="c")
    async with closing(a, b, impostor):
        await a.start(b)
        await b.start(a)
        await until(lambda: a.is_up(b) and b.is_up(a))
        await impostor.start(a, store="store of b")
        await until(lambda: "the certificate is that of c, not of b" in caplog.text)
        await exchange(a, b)
        assert a.events == ["b up"]


@pytest.mark.slow
async def test_nothing_is_sent_to_the_wrong_member_at_an_address(
    folder: Path, caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level(logging.INFO)
    a, impostor = TlsNode("a", folder), TlsNode("b", folder, certified="c")
    async with closing(a, impostor):
        await a.start(impostor)
        await impostor.start(a)
        await until(lambda: "the certificate there names c" in caplog.text)
        assert a.events == []


@pytest.mark.slow
async def test_certificate_and_ca_are_rotated_under_load(
    folder: Path, tmp_path_factory: pytest.TempPathFactory
) -> None:
    """Both authorities are trusted, then the new certificates come, then the old authority goes."""
    new = tmp_path_factory.mktemp("new")
    make_certificates(new, NODES)
    both = folder / "both.crt"
    both.write_text((folder / "ca.crt").read_text() + (new / "ca.crt").read_text())
    a, b = TlsNode("a", folder), TlsNode("b", folder)
    served: list[int] = []
    rotated = asyncio.Event()

    async def connect_again_and_again() -> None:
        context = ssl.create_default_context(cafile=str(both))
        while not rotated.is_set():
            async with httpx.AsyncClient(verify=context) as http:
                served.append((await http.get(f"https://{a.public}/")).status_code)

    async def exchange_files(*sources: Path) -> None:
        for source in sources:
            shutil.copy(source, folder / source.name.replace("both", "ca"))
        for node in (a, b):
            node.tls.reload()
            assert node.tls.problem is None
        enough = len(served) + 10
        await until(lambda: len(served) >= enough or load.done())

    async with closing(a, b):
        await a.start(b)
        await b.start(a)
        await until(lambda: a.is_up(b) and b.is_up(a))
        load = asyncio.create_task(connect_again_and_again())
        await exchange_files(both)
        await exchange_files(*(new / name for name in ("a.crt", "a.key", "b.crt", "b.key")))
        await exchange_files(new / "ca.crt")
        rotated.set()
        await load
        assert a.events == ["b up"], "streams that stand are not disturbed"

        assert await knock(b, trusting(new, "a"))
        shutil.copy(new / "ca.crt", folder / "ca.crt")
        assert not await knock(b, trusting(folder, "c")), "c has a certificate of the old authority"


async def knock(node: Node, context: ssl.SSLContext) -> bool:
    """Return True if the server's peer address accepts the connection."""
    async with httpx.AsyncClient(verify=context) as http:
        try:
            return bool((await http.get(f"https://{node.address}/")).status_code)
        except httpx.TransportError:
            return False
