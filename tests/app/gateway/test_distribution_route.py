"""Tests ``GET /v1/distribution``."""

from typing import Any

import httpx
import pytest

from kotoba_server.gateway.schemas.distribution import Distribution
from tests.app.fake_database import FakeDatabase


async def test_it_returns_the_replicas_and_leaders_of_each_server(
    client: httpx.AsyncClient,
) -> None:
    answer = await client.get("/v1/distribution")
    assert answer.status_code == 200
    document = answer.json()
    assert Distribution.model_validate(document).model_dump(mode="json") == document
    assert [node["replicas"] for node in document["nodes"]] == [64, 64]
    assert document["variance"] == 0.25


async def test_a_member_can_be_reweighted_or_declared_lost(
    client: httpx.AsyncClient, database: FakeDatabase
) -> None:
    answer = await client.patch("/v1/members/node1", json={"virtual_nodes": 200})
    assert (answer.json()["virtual_nodes"], answer.json()["given_up"]) == (200, False)
    for zone in ("eu/1", ""):
        assert (await client.patch("/v1/members/node1", json={"zone": zone})).status_code == 200
    answer = await client.patch("/v1/members/node2", json={"given_up": True})
    assert (answer.json()["state"], answer.json()["given_up"]) == ("active", True)
    assert database.calls[-1][0] == ("change_member", "node2")


@pytest.mark.parametrize(
    "change",
    [
        {"virtual_nodes": 0},
        {"virtual_nodes": 1_001},
        {"state": "active", "given_up": True},
        {"zone": "[/red]"},
        {"zone": "eu\n"},
        {"zone": "\x1b[2J"},
        {"zone": "a/b/c"},
        {"zone": "x" * 65},
    ],
)
async def test_invalid_member_changes_are_refused(
    client: httpx.AsyncClient, database: FakeDatabase, change: dict[str, Any]
) -> None:
    answer = await client.patch("/v1/members/node1", json=change)
    assert answer.status_code == 422
    assert database.calls == []
