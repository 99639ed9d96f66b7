"""Tests a gateway that loads FastAPI only when a request needs it."""

import asyncio
import subprocess
import sys
import threading

import httpx
import pytest
from fastapi import FastAPI

from kotoba_server.gateway import main
from kotoba_server.gateway.main import Gateway, create_api, create_app
from kotoba_server.settings import child_environment
from tests.app.fake_database import FakeDatabase


@pytest.fixture
def loaders(gateway: Gateway, monkeypatch: pytest.MonkeyPatch) -> list[threading.Thread]:
    """The threads that have created an application, other than that of ``gateway``."""
    threads: list[threading.Thread] = []

    def create() -> FastAPI:
        threads.append(threading.current_thread())
        return create_api()

    monkeypatch.setattr(main, "create_api", create)
    return threads


def _lazy_client(database: FakeDatabase) -> httpx.AsyncClient:
    transport = httpx.ASGITransport(create_app(database, hosts=("node1",), defer_api=True))
    return httpx.AsyncClient(transport=transport, base_url="http://node1:8080")


@pytest.mark.parametrize(
    ("method", "path", "loads"),
    [
        ("GET", "/v1/status", 0),
        ("GET", "/v1/databases/neo4j/status", 0),
        ("GET", "/livez", 0),
        ("GET", "/readyz", 0),
        ("GET", "/v1/nodes/malformed", 0),
        ("POST", "/v1/cypher", 0),
        ("GET", "/v1/status?unknown=1", 1),
        ("HEAD", "/v1/status", 1),
        ("PUT", "/v1/status", 1),
        ("GET", "/v1/keys", 1),
        ("GET", "/v1/nothing", 1),
    ],
)
async def test_first_requests_get_the_usual_response_and_never_load_on_the_event_loop(
    client: httpx.AsyncClient,
    database: FakeDatabase,
    loaders: list[threading.Thread],
    *,
    method: str,
    path: str,
    loads: int,
) -> None:
    headers = {"x-request-id": "first"}
    usual = await client.request(method, path, headers=headers)
    async with _lazy_client(database) as lazy:
        requests = (lazy.request(method, path, headers=headers) for _ in range(3))
        for response in await asyncio.gather(*requests):
            assert response.status_code == usual.status_code
            assert (response.headers.raw, response.content) == (usual.headers.raw, usual.content)
    assert len(loaders) == loads
    assert threading.current_thread() not in loaders


async def test_a_failed_load_is_repeated_by_the_next_request(
    database: FakeDatabase, monkeypatch: pytest.MonkeyPatch
) -> None:
    failures = [OSError("Too many open files")]

    def create() -> FastAPI:
        if failures:
            raise failures.pop()
        return create_api()

    monkeypatch.setattr(main, "create_api", create)
    async with _lazy_client(database) as lazy:
        assert [(await lazy.get("/v1/keys")).status_code for _ in range(2)] == [500, 200]


@pytest.mark.slow
def test_the_modules_of_a_first_statement_import_no_library_that_it_does_not_need() -> None:
    needed = (
        "cluster_core.cluster",
        "cluster_core.coordinator.statements.execution.statements",
        "kotoba_server.bolt.connection",
        "kotoba_server.daemon.opened_server",
        "kotoba_server.daemon.serve",
        "kotoba_server.gateway.main",
        "kotoba_server.peers.transport",
    )
    program = f"import sys, {', '.join(needed)}; print(*sys.modules)"
    output = subprocess.check_output(
        [sys.executable, "-c", program], env=child_environment(), text=True
    )
    unneeded = {
        "cryptography",
        "fastapi",
        "httpx",
        "jwt",
        "obstore",
        "pyarrow",
        "scipy",
        "tantivy",
        "usearch",
    }
    assert not unneeded.intersection(output.split())
