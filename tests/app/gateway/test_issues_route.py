"""Tests ``GET /v1/issues``."""

import httpx

from cluster_core.server.diagnostics import issues_in
from kotoba_server.gateway.schemas.issues import IssuesAnswer
from tests.app.fake_database import FakeDatabase
from tests.cluster_core.server.test_diagnostics import CASES


async def test_a_healthy_cluster_has_no_issues(client: httpx.AsyncClient) -> None:
    answer = await client.get("/v1/issues")
    assert (answer.status_code, answer.json()) == (200, {"issues": []})


async def test_each_issue_matches_the_schema(
    client: httpx.AsyncClient, database: FakeDatabase
) -> None:
    database.wrong = [issue for facts, _ in CASES for issue in issues_in(facts)]
    document = (await client.get("/v1/issues")).json()
    assert len(document["issues"]) == len(database.wrong)
    assert IssuesAnswer.model_validate(document).model_dump(mode="json") == document
