"""Tests the standby cluster endpoints against a fake database."""

import logging

import httpx
import pytest

from cluster_core.jobs.standby.protocol import StandbyRequest, encode
from kotoba_server.audit import AUDIT_LOG
from kotoba_server.gateway.schemas.standby import Follow
from kotoba_server.peers.standby_client import FOLLOWERS_PATH, QUESTION_TYPE


@pytest.mark.parametrize(
    ("method", "path", "status"),
    [
        ("GET", "", 200),
        ("DELETE", "", 202),
        ("POST", "/switch", 202),
        ("POST", "/promote", 202),
        ("POST", "/stop", 202),
    ],
)
async def test_each_step_returns_the_standby_state(
    client: httpx.AsyncClient, method: str, path: str, status: int
) -> None:
    answer = await client.request(method, f"/v1/follow{path}")
    assert answer.status_code == status
    Follow.model_validate(answer.json())


async def test_a_source_must_be_named(client: httpx.AsyncClient) -> None:
    assert (await client.post("/v1/follow", json={"source": "https://a"})).status_code == 202
    assert (await client.post("/v1/follow", json={})).status_code == 422


async def test_standby_polls_are_size_limited_and_do_not_flood_the_audit_log(
    client: httpx.AsyncClient, caplog: pytest.LogCaptureFixture
) -> None:
    headers = {"content-type": QUESTION_TYPE}
    with caplog.at_level(logging.INFO, AUDIT_LOG):
        for _ in range(3):
            answer = await client.post(FOLLOWERS_PATH, content=b"?", headers=headers)
            assert answer.content == b"an answer"
    assert [record.name for record in caplog.records].count(AUDIT_LOG) == 1
    large = await client.post(FOLLOWERS_PATH, content=bytes(20_000), headers=headers)
    assert large.status_code == 413
    assert (await client.post(FOLLOWERS_PATH, json={})).status_code == 415


async def test_each_step_of_a_switchover_is_audited_among_the_polls(client, caplog):
    for what in "window", "begin", "copy", "fence", "databases", "hand_over", "give_way", "end":
        request = encode(StandbyRequest(what, "0" * 32, 1, ""))
        await client.post(FOLLOWERS_PATH, content=request, headers={"content-type": QUESTION_TYPE})
    steps = [vars(record).get("names") for record in caplog.records if record.name == AUDIT_LOG]
    assert steps == [None, "begin", "fence", "hand_over", "give_way", "end"]
