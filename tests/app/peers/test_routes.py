"""Tests that the internal endpoints keep the wire format that older servers expect."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import httpx
import pytest

from kotoba_server.peers.authentication import CHALLENGE_HEADER, PROOF_HEADER, ClusterSecret
from tests.app.peers.nodes import SECRET, Node, closing

HEAD = ["date", "content-type", "content-length"]


@asynccontextmanager
async def client_of_a_server() -> AsyncIterator[httpx.AsyncClient]:
    server = Node("a")
    async with closing(server):
        await server.start()
        async with httpx.AsyncClient(base_url=f"http://{server.address}", trust_env=False) as made:
            yield made


@pytest.mark.parametrize("path", ["/internal/v1/hello", "/internal/v1/call/x", "/internal/docs"])
async def test_every_path_requires_a_proof(path: str) -> None:
    async with client_of_a_server() as client:
        response = await client.post(path)
    assert list(response.headers) == [*HEAD, CHALLENGE_HEADER, "connection"]
    assert response.content == (
        b'{"type":"about:blank","title":"Unauthorized","status":401,"code":"unauthorized",'
        b'"detail":"a proof of the cluster secret is missing, old or wrong"}'
    )


@pytest.mark.parametrize(
    ("path", "sent", "status", "detail"),
    [
        ("/internal/v1/hello", b"body", 422, "this is no hello"),
        ("/internal/v1/hello", b"other", 422, "the proof is for another body"),
        ("/internal/v1/call/a/b", b"other", 422, "the proof is for another body"),
        ("/internal/v1/hello/", b"body", 404, "there is no /internal/v1/hello/"),
        ("/internal/v1/call", b"body", 404, "there is no /internal/v1/call"),
    ],
)
async def test_errors_are_signed_and_close_the_connection(
    path: str, sent: bytes, status: int, detail: str
) -> None:
    secret = ClusterSecret(SECRET)
    async with client_of_a_server() as client:
        challenge = (await client.post(path)).headers[CHALLENGE_HEADER]
        proof = secret.ask(challenge.encode(), path, b"body")
        response = await client.post(path, content=sent, headers={PROOF_HEADER: proof.decode()})
    assert (response.status_code, response.json()["detail"]) == (status, detail)
    assert list(response.headers) == [*HEAD, PROOF_HEADER, CHALLENGE_HEADER, "connection"]
    assert response.headers[PROOF_HEADER].encode() == secret.answer(proof, status, response.content)
