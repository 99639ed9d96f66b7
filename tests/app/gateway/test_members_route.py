"""Tests the membership and rebalancing endpoints."""

from typing import Any

import httpx
import pytest

from cluster_core.errors import AlreadyExists, InvalidRequest, NoLeader
from kotoba_server.gateway.schemas.members import ListedMember, MembersAnswer, Rebalancing
from tests.app.fake_database import FakeDatabase


async def test_removed_members_are_listed_only_on_request(
    client: httpx.AsyncClient,
) -> None:
    answer = await client.get("/v1/members")
    assert answer.status_code == 200
    assert answer.headers["cache-control"] == "no-store"
    document = answer.json()
    assert document["version"] == 7
    assert [member["node_id"] for member in document["members"]] == ["node1", "node2"]
    assert MembersAnswer.model_validate(document).model_dump(mode="json") == document
    everybody = (await client.get("/v1/members?removed=true")).json()["members"]
    assert [member["state"] for member in everybody] == ["active", "active", "removed"]
    assert ListedMember.model_validate(everybody[2]).heard is None


async def test_a_member_removal_can_be_started_and_cancelled(
    client: httpx.AsyncClient, database: FakeDatabase
) -> None:
    answer = await client.delete("/v1/members/node2")
    assert (answer.status_code, answer.json()["state"]) == (202, "draining")
    answer = await client.delete("/v1/members/node2?force=true")
    assert (answer.status_code, answer.json()["state"]) == (202, "lost")
    answer = await client.patch("/v1/members/node2", json={"state": "active"})
    assert (answer.status_code, answer.json()["state"]) == (200, "active")
    assert database.calls == [
        (("remove_member", "node2"), {"force": False}),
        (("remove_member", "node2"), {"force": True}),
        (("keep_member", "node2"), {}),
    ]


async def test_a_member_with_a_duplicate_name_is_addressed_by_its_id(
    client: httpx.AsyncClient, database: FakeDatabase
) -> None:
    assert (await client.delete("/v1/members/node2%237")).status_code == 404
    assert database.call[0] == ("remove_member", "node2#7")


async def test_fields_omitted_from_a_change_are_kept(
    client: httpx.AsyncClient, database: FakeDatabase
) -> None:
    answer = await client.patch("/v1/members/node1", json={"zone": "eu/1"})
    assert answer.json()["zone"] == "eu/1"
    answer = await client.patch("/v1/members/node1", json={"role": "witness", "zone": None})
    assert (answer.json()["zone"], answer.json()["role"]) == ("eu/1", "witness")
    unchanged = {"zone": None, "virtual_nodes": None, "given_up": None}
    assert database.calls[-1][1] == {**unchanged, "role": "witness"}


@pytest.mark.parametrize(
    ("method", "path", "body", "where"),
    [
        ("GET", "/v1/members?state=lost", None, "query.state"),
        ("GET", "/v1/members?removed=perhaps", None, "query.removed"),
        ("DELETE", "/v1/members/node2?force=true&force=false", None, "query.force"),
        ("PATCH", "/v1/members/node2", {"state": "draining"}, "state"),
        ("PATCH", "/v1/members/node2", {"state": "active", "zone": "eu"}, "state"),
        ("PATCH", "/v1/members/node2", {"role": "leader"}, "role"),
        ("PATCH", "/v1/members/node2", {"address": "node2:8080"}, "address"),
        ("PATCH", "/v1/members/node2?force=true", {}, "query.force"),
        ("GET", "/v1/rebalance?wait=1", None, "query.wait"),
        ("POST", "/v1/rebalance", {"paused": "no"}, "paused"),
        ("POST", "/v1/rebalance", {"leader_zones": "eu"}, "leader_zones"),
    ],
)
async def test_an_invalid_request_reports_the_error_location(
    client: httpx.AsyncClient,
    database: FakeDatabase,
    method: str,
    path: str,
    body: dict[str, Any] | None,
    where: str,
) -> None:
    answer = await client.request(method, path, json=body)
    assert answer.status_code == 422
    assert [error["where"] for error in answer.json()["errors"]] == [where]
    assert not database.calls


@pytest.mark.parametrize(
    ("failure", "status"),
    [
        (InvalidRequest("add 1 first", errors=[{"where": "node_id", "why": "too few"}]), 422),
        (AlreadyExists("another server has joined as node2 meanwhile"), 409),
        (NoLeader("no leader is known"), 503),
    ],
)
async def test_a_refusal_has_a_readable_message(
    client: httpx.AsyncClient, database: FakeDatabase, failure: Exception, status: int
) -> None:
    database.failure = failure
    for answer in (
        await client.delete("/v1/members/node2"),
        await client.patch("/v1/members/node2", json={"state": "active"}),
        await client.post("/v1/rebalance", json={"paused": True}),
    ):
        assert (answer.status_code, answer.json()["detail"]) == (status, str(failure))


async def test_rebalancing_is_reported_and_can_be_paused(
    client: httpx.AsyncClient, database: FakeDatabase
) -> None:
    document = (await client.get("/v1/rebalance")).json()
    assert document["moving"][0]["targets"] == ["node2"]
    assert Rebalancing.model_validate(document).model_dump(mode="json") == document
    answer = await client.post("/v1/rebalance", json={"paused": True})
    assert (answer.status_code, answer.json()["paused"]) == (200, True)
    assert database.calls[-1][1] == {"paused": True, "leader_zones": None}
    answer = await client.post("/v1/rebalance", json={"leader_zones": ["eu", "us/1"]})
    assert answer.json()["leader_zones"] == ["eu", "us/1"]
    assert answer.json()["paused"] is True
