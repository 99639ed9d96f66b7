"""Tests the backup, pin and archive endpoints against a fake database."""

from typing import Any

import httpx
import pytest

from kotoba_server.gateway.schemas.backups import BackupJob, BackupJobsAnswer, PinsAnswer
from tests.app.fake_database import FakeDatabase


async def test_a_backup_is_started_listed_and_cancelled(client: httpx.AsyncClient) -> None:
    asked = await client.post("/v1/backups", json={"target": "/b", "every_s": 60, "share": 1})
    assert asked.status_code == 202
    job = BackupJob.model_validate(asked.json())
    assert asked.json()["backups"][0]["progress"] == 0  # the Python client of 0.8.0 requires it
    assert BackupJobsAnswer.model_validate((await client.get("/v1/backups")).json()).jobs == [job]
    assert (await client.delete(f"/v1/backups/{job.id}")).json() == asked.json()


async def test_a_pin_is_created_listed_and_removed(client: httpx.AsyncClient) -> None:
    pin = (await client.put("/v1/pins/audit", json={})).json()
    assert PinsAnswer.model_validate((await client.get("/v1/pins")).json()).model_dump() == {
        "pins": [pin]
    }
    assert (await client.get("/v1/pins/audit")).json() == pin
    assert (await client.get("/v1/pins/other")).status_code == 404
    assert (await client.delete("/v1/pins/audit")).json() == pin


async def test_a_page_includes_a_continuation_cursor(client: httpx.AsyncClient) -> None:
    page = await client.get("/v1/archive", params={"partition": 3})
    assert (page.content, page.headers["content-type"]) == (b"a page", "application/zstd")
    further = {"upto": page.headers["kotoba-upto"], "cursor": page.headers["kotoba-cursor"]}
    assert (await client.get("/v1/archive", params={"partition": 3, **further})).is_success


@pytest.mark.parametrize(
    ("method", "path", "body"),
    [
        ("POST", "/v1/backups", {}),
        ("POST", "/v1/backups", {"target": "/b", "share": 0}),
        ("POST", "/v1/backups", {"target": "/b", "after": "noon"}),
        ("POST", "/v1/backups", {"target": "/b", "every": 1}),
        ("PUT", "/v1/pins/a", {"lease_s": 1 << 70}),
        ("GET", "/v1/archive", None),
        ("GET", "/v1/archive?partition=0&cursor=abc", None),
        ("GET", "/v1/archive?partition=0&upto=1", None),
    ],
)
async def test_invalid_requests_do_not_reach_the_database(
    client: httpx.AsyncClient, database: FakeDatabase, method: str, path: str, body: Any
) -> None:
    assert (await client.request(method, path, json=body)).status_code == 422
    assert not database.calls
