"""Tests the bulk delete endpoints."""

import httpx
import pytest

from kotoba_server.gateway.schemas.delete_all import Cleared
from tests.app.fake_database import FakeDatabase


async def test_a_step_returns_its_counts_and_a_cursor(
    client: httpx.AsyncClient, database: FakeDatabase
) -> None:
    answer = await client.delete("/v1/nodes?label=Person")
    document = answer.json()
    assert document == {"nodes": 1_000, "edges": 2_413, "left": 19_000, "cursor": "19000.next"}
    assert Cleared.model_validate(document)
    assert database.call == (
        ("delete_nodes", "Person"),
        {"cursor": None, "limit": 1_000, "timeout_ms": None},
    )


async def test_edges_can_be_deleted_without_their_nodes(
    client: httpx.AsyncClient, database: FakeDatabase
) -> None:
    answer = await client.delete("/v1/edges?label=KNOWS")
    assert answer.json() == {"nodes": 0, "edges": 5, "left": 0, "cursor": None}
    assert database.call[0] == ("delete_edges", "KNOWS")


async def test_deleting_everything_takes_an_explicit_all_parameter(
    client: httpx.AsyncClient, database: FakeDatabase
) -> None:
    assert (await client.delete("/v1/nodes?all=true&cursor=a&limit=5")).status_code == 200
    assert database.call[0] == ("delete_nodes", None)
    assert database.call[1]["cursor"] == "a"


@pytest.mark.parametrize("query", ["", "?all=false", "?all=true&label=Person", "?labels=Person"])
async def test_an_ambiguous_request_deletes_nothing(
    client: httpx.AsyncClient, database: FakeDatabase, query: str
) -> None:
    for path in ("/v1/nodes", "/v1/nodes/", "/v1/edges", "/v1/edges/"):
        assert (await client.delete(path + query)).status_code in (403, 404, 405, 422)
    assert not database.calls
