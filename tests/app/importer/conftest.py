"""Fixtures for the import and export tests."""

from collections.abc import Iterator
from types import SimpleNamespace

import pytest

from tests.app.importer.fake_node import FakeNode


@pytest.fixture
def node() -> Iterator[FakeNode]:
    with FakeNode() as one:
        yield one


@pytest.fixture
def request_clock(node: FakeNode, monkeypatch: pytest.MonkeyPatch) -> None:
    """Each request takes a second and nothing else takes time, whatever the machine's speed."""

    def now() -> float:
        return float(node.requests)

    monkeypatch.setattr("kotoba_client._async.connection.monotonic", now)
    for module in ("connection.api", "importer.loading.unique_keys"):
        monkeypatch.setattr(f"kotoba_server.{module}.time", SimpleNamespace(monotonic=now))
