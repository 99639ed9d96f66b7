"""Fuzzes the HTTP API: no status 500, no hang, and the next valid request succeeds."""

import asyncio
import json
import random
import re
from collections.abc import Iterator
from contextlib import suppress
from typing import Any, Final

import httpx
import pytest

from kotoba_server.daemon.dev_cluster import free_ports
from kotoba_server.gateway.openapi_export import PATH
from kotoba_server.gateway.schemas.values import CID_EXAMPLE
from kotoba_server.http.exchange import read_whole
from kotoba_server.http.server import EmbeddedServer, Receive, Scope, Send
from tests.fuzz.mutation import mutated_bytes, mutated_value
from tests.fuzz.runs import KEY, fuzz, serving

DOCUMENT: Final[dict[str, Any]] = json.loads(PATH.read_bytes())
CREATE: Final = b'{"op":"create_node","labels":["Person"]}'
HEAD: Final = b" HTTP/1.1\r\nHost: 127.0.0.1\r\nAuthorization: Bearer " + KEY.encode() + b"\r\n"
POST: Final = b"POST /v1/operations" + HEAD + b"Content-Type: application/json\r\n"
HONEST: Final = (
    POST + b"Content-Length: 40\r\n\r\n" + CREATE,
    POST + b"Transfer-Encoding: chunked\r\n\r\n28\r\n" + CREATE + b"\r\n0\r\n\r\n",
    b"GET /v1/status?a=%2F" + HEAD + b"Expect: 100-continue\r\n\r\n",
    b"GET /v1/events?types=Change" + HEAD + b"Connection: Upgrade\r\nUpgrade: websocket\r\n"
    b"Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n\x81\x80abcd",
    b"POST /internal/v1/stream" + HEAD + b"kotoba-node: b\r\nContent-Length: 4\r\n\r\n\0\0\0\0",
)
STATEMENT: Final = {"statement": "RETURN $a", "parameters": {"a": [1]}}
MORE: Final = {
    "/db/{database}/query/v2": STATEMENT | {"accessMode": "READ", "maxExecutionTime": 5},
    "/db/{database}/tx/commit": {"statements": [STATEMENT | {"resultDataContents": ["graph"]}]},
    "/v1/operations/batch": {"operations": [{"op": "create_node", "ref": "a", "labels": ["A"]}]},
    "/v1/blocks": {"cids": [CID_EXAMPLE]},
}
"""Bodies for the routes that have no example in the OpenAPI document."""

both = pytest.mark.parametrize("keys", [True, False], ids=["keys", "open"])


@pytest.mark.slow
@both
async def test_fuzzed_socket_bytes_are_handled(keys: bool) -> None:
    async with serving(keys=keys) as (_, address):

        async def run(chance: random.Random) -> None:
            reader, writer = await asyncio.open_connection(*address.split(":"))
            sent = b"".join(chance.choices(HONEST, k=chance.choice((1, 1, 2, 9))))
            sent = mutated_bytes(chance, sent)
            cut, answer = chance.randrange(len(sent) + 1), b""
            with suppress(OSError):
                writer.write(sent[:cut])
                await asyncio.sleep(0)
                writer.write(sent[cut:])
                with suppress(TimeoutError):  # it may wait for the rest of a request
                    async with asyncio.timeout(0.05):
                        answer = await reader.read(1 << 16)
                writer.write_eof()
                answer += await reader.read()
            writer.close()
            assert b"HTTP/1.1 500" not in answer, (sent, answer)
            await _is_well(address)

        await fuzz(run, cases=250)


async def _is_well(address: str) -> None:
    reader, writer = await asyncio.open_connection(*address.split(":"))
    writer.write(HONEST[0])
    assert (await reader.readline()).startswith(b"HTTP/1.1 201")
    writer.close()


PLAIN: Final = (
    b"GET /a/b?c=d HTTP/1.1\r\nHost: x\r\nAccept: */*\r\nConnection: keep-alive\r\n\r\n",
    b"POST /a HTTP/1.1\r\nHost: x\r\nKotoba-Session: 1735\r\nContent-Length: 5\r\n\r\nhello",
)


async def _echo(scope: Scope, receive: Receive, send: Send) -> None:
    body, more = b"", True
    while more:
        message = await receive()
        body, more = body + message.get("body", b""), message.get("more_body", False)
    asked = (scope["method"], scope["path"], scope["query_string"], scope["headers"], body)
    said = repr(asked).encode()
    headers = [(b"content-length", b"%d" % len(said))]
    await send({"type": "http.response.start", "status": 200, "headers": headers})
    await send({"type": "http.response.body", "body": said})


async def _answer_to(port: int, pieces: list[bytes]) -> bytes | None:
    """Return the response on a connection that was used before, or None if it broke."""
    reader, writer = await asyncio.open_connection("127.0.0.1", port)
    try:
        for piece in (PLAIN[0], *pieces):
            writer.write(piece)
            await asyncio.sleep(0.001)
        writer.write_eof()
        return re.sub(rb"\r\ndate: [^\r]+", b"\r\ndate: <DATE>", await reader.read())
    except OSError:
        return None
    finally:
        writer.close()


@pytest.mark.slow
async def test_whole_and_fragmented_requests_get_the_same_responses() -> None:
    server = EmbeddedServer(_echo)
    (port,) = free_ports(1)
    await server.listen(f"127.0.0.1:{port}")

    async def run(chance: random.Random) -> None:
        sent = mutated_bytes(chance, chance.choice(PLAIN))
        cut = chance.randrange(len(sent) + 1)
        if read_whole(sent) is None:
            return  # the general parser handles it either way
        whole = await _answer_to(port, [sent])
        parted = await _answer_to(port, [sent[:cut], sent[cut:]])
        assert whole == parted or None in (whole, parted), (sent, cut, whole, parted)

    try:
        await fuzz(run, cases=2_000)
    finally:
        await server.close()


def _examples() -> Iterator[tuple[str, str, list[str], Any]]:
    """Yield the method, path, query parameter names and a valid body for each route."""
    for path, operations in DOCUMENT["paths"].items():
        for method, operation in operations.items():
            names = [one["name"] for one in operation.get("parameters", ()) if one["in"] == "query"]
            content = (
                operation.get("requestBody", {}).get("content", {}).get("application/json", {})
            )
            for example in content.get("examples", {"": {"value": MORE.get(path)}}).values():
                yield method, path, names, example["value"]


@pytest.mark.slow
@both
async def test_fuzzed_api_requests_are_handled(keys: bool) -> None:
    examples = [one for one in _examples() if keys or one[1] != "/v1/keys"]  # keep it keyless
    async with serving(keys=keys) as (_, address), httpx.AsyncClient(trust_env=False) as client:

        async def run(chance: random.Random) -> None:
            method, path, names, body = chance.choice(examples)
            text = json.dumps(mutated_value(chance, body), default=str).encode()
            if chance.random() < 0.1:
                text = mutated_bytes(chance, text)
            values = ("", "0", "-1", "9" * 30, "\0", "é", "true", "strong", CID_EXAMPLE, "%")
            parameters = {name: chance.choice(values) for name in names if chance.random() < 0.3}
            if chance.random() < 0.8:
                path = path.replace("/db/{database}", "/db/neo4j")
            for name in re.findall("{.*?}", path):
                path = path.replace(name, chance.choice(("1", "%00", "%ff", CID_EXAMPLE)))
            kind = "application/" + chance.choice(("json", "json", "json", "x-ndjson"))
            headers = {"authorization": f"Bearer {KEY}", "content-type": kind}
            how: dict[str, Any] = {"params": parameters, "content": text, "headers": headers}
            answer = await client.request(method, f"http://{address}{path}", **how, timeout=15)
            said = (method, path, parameters, text[:2_000], answer.text[:2_000])
            assert answer.status_code not in (401, 500), said
            if answer.status_code >= 400 and not path.startswith(("/readyz", "/v1/health")):
                error = answer.json()["errors"][0] if path.startswith("/db/") else answer.json()
                assert error["code"], said

        await _is_well(address)  # with data in it, no bulk load can close the cluster
        await fuzz(run, cases=600)
        await _is_well(address)
