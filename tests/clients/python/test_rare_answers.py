"""Tests the Python client with mocks of responses that real servers rarely produce."""

import json
from collections.abc import Iterator
from contextlib import nullcontext
from typing import Any

import httpx
import msgspec
import pytest
import respx

from cluster_core.jobs.ingest.job import IngestJob
from kotoba_client import (
    AsyncClient,
    Client,
    CreateNode,
    KotobaError,
    OperationAnswer,
    Timeout,
    Truncated,
    Unreachable,
)
from kotoba_client._sync import bulk, events
from tests.clients.python.statuses import STATUS

DONE = {"cid": "a", "version": "a", "partition": 0, "timestamp": "1.00000"}


@pytest.fixture
def db(respx_mock: respx.MockRouter) -> Iterator[Client]:
    respx_mock.get(path="/v1/status").respond(json=STATUS)
    with Client("a:1", "b:1") as client:
        yield client


def failed(code: str) -> dict[str, Any]:
    return {"error": {"type": "", "title": "", "status": 500, "detail": "", "code": code}}


def test_a_truncated_count_is_not_returned_as_exact(
    db: Client, respx_mock: respx.MockRouter
) -> None:
    statistics = dict.fromkeys(("partitions", "cluster_nodes", "scanned", "elapsed_ms"), 1)
    answer = {
        "rows": [{"group": None, "count": 5}],
        "cursor": None,
        "truncated": True,
        "bound": "scanned",
        "timestamp": "1.00000",
        "statistics": {**statistics, "consistency": "strong", "staleness_ms": 0, "index": None},
    }
    route = respx_mock.post(path="/v1/query").respond(json=answer)
    with pytest.raises(Truncated):
        db.find_nodes().count()
    with pytest.raises(Truncated):
        db.find_nodes().count_by("city")
    route.respond(json=answer | {"rows": []})
    with pytest.raises(Truncated):
        db.find_nodes().first()


def test_a_batch_retry_keeps_successful_and_unknown_outcomes(
    db: Client, respx_mock: respx.MockRouter, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(bulk, "pause_s", lambda tries: 3_600 * tries)  # time for one repetition
    respx_mock.post(path="/v1/operations/batch").side_effect = [
        httpx.Response(200, json={"results": [DONE, failed("timeout"), failed("timeout")]}),
        httpx.Response(200, json={"results": [failed("no_leader"), failed("no_leader"), DONE]}),
    ]
    outcomes = db.write_many([CreateNode()] * 3)
    assert [type(one) for one in outcomes] == [OperationAnswer, Timeout, OperationAnswer]


async def test_a_batch_concurrency_of_zero_is_refused() -> None:
    async with AsyncClient("a:1") as db:
        with pytest.raises(ValueError, match="at_once"):
            db.write_many([CreateNode()], at_once=0)


def test_a_stream_that_breaks_after_an_idle_hour_resumes(
    db: Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    now = 0.0

    def receive(*_: object) -> str:
        nonlocal now
        if not now:
            now += 3_600
            raise ConnectionResetError
        return json.dumps({"type": "NodeFailed", "node_id": "node1", "at": "", "id": "1"})

    monkeypatch.setattr(events, "monotonic", lambda: now)
    monkeypatch.setattr(events, "connect", lambda *_, **__: nullcontext())
    monkeypatch.setattr(events, "receive", receive)
    assert next(db.events("NodeFailed")).type == "NodeFailed"


@pytest.mark.parametrize("end", [b"", b"[2", b'{"truncated":false,"statistics"'])
def test_a_stream_without_its_summary_is_an_error(db, respx_mock, end):
    route = respx_mock.post(path="/v1/cypher").respond(content=b'{"columns":["n"]}\n[1]\n' + end)
    rows = db.cypher_rows("RETURN")
    assert next(rows) == {"n": 1}
    with pytest.raises(Unreachable, match="before the last row"):
        next(rows)
    assert route.call_count == 1


@pytest.mark.parametrize(
    ("is_unprotected", "without_keys", "is_given_up"),
    [(True, False, True), (True, True, False), (False, False, False)],
)
def test_a_restore_that_would_open_secured_data_unasked_is_given_up(
    db, respx_mock, is_unprotected, without_keys, is_given_up
):
    status = IngestJob(1, is_unprotected=is_unprotected).status()
    route = respx_mock.route(path="/v1/restore").respond(json=msgspec.to_builtins(status))
    with pytest.raises(KotobaError, match="given up") if is_given_up else nullcontext():
        db.restore("/backups", without_keys=without_keys)
    first, *rest = (call.request for call in route.calls)
    assert (b"without_keys" in first.content) == without_keys
    assert [request.method for request in rest] == (["DELETE"] if is_given_up else [])


def test_a_restore_that_has_opened_secured_data_says_so(db, respx_mock):
    status = IngestJob(1, is_unprotected=True).status()
    respx_mock.post(path="/v1/restore").respond(json=msgspec.to_builtins(status))
    respx_mock.delete(path="/v1/restore").respond(422, json={"code": "invalid_request"})
    with pytest.raises(KotobaError, match="to every client: create a user or key now"):
        db.restore("/backups")
