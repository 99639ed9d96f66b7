"""Tests the X-Request-Id header."""

import httpx
import pytest

from cluster_core.graph.model.cid import cid_text
from tests.app.fake_database import FakeDatabase
from tests.app.sample_graph import digest_of

ALICE = cid_text(digest_of("alice"))


async def test_the_request_id_is_echoed(client: httpx.AsyncClient) -> None:
    for path in ("/v1/status", f"/v1/nodes/{ALICE}", "/nowhere", "/v1/nodes/x"):
        answer = await client.get(path, headers={"X-Request-Id": "from-the-shop/17"})
        assert answer.headers.get_list("x-request-id") == ["from-the-shop/17"]


@pytest.mark.parametrize("given", [{}, {"X-Request-Id": "a b"}, {"X-Request-Id": "x" * 129}])
async def test_a_request_that_fails_without_an_id_gets_one(
    client: httpx.AsyncClient, given: dict[str, str]
) -> None:
    assert "x-request-id" not in (await client.get("/v1/status", headers=given)).headers
    ids = {(await client.get("/nowhere", headers=given)).headers["x-request-id"] for _ in "ab"}
    assert len(ids) == 2


async def test_a_log_line_includes_the_request_id(
    client: httpx.AsyncClient, database: FakeDatabase, caplog: pytest.LogCaptureFixture
) -> None:
    database.failure = KeyError("a bug")
    await client.get("/v1/status", headers={"X-Request-Id": "shop-17"})
    assert "request shop-17" in caplog.text
