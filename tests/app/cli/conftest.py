"""Fixtures for the command-line tests."""

from collections.abc import Iterator

import pytest

from kotoba_client import Client
from tests.app.cli.import_sessions import KNOWS, PEOPLE, Session, server, write
from tests.app.importer.fake_node import FakeNode


@pytest.fixture
def node() -> Iterator[FakeNode]:
    with FakeNode() as one:
        yield one


@pytest.fixture(scope="module")
def import_url(tmp_path_factory):
    with server(tmp_path_factory.mktemp("data")) as cluster:
        cluster.wait_ready(60)
        yield cluster.urls[0]


@pytest.fixture
def s(import_url, tmp_path, monkeypatch, capsys):
    """A session of imports into an empty graph."""
    monkeypatch.chdir(tmp_path)
    write(people=PEOPLE, knows=KNOWS)
    with Client(import_url) as db:
        db.cypher("MATCH (n) DETACH DELETE n")
        yield Session(import_url, db, capsys)


@pytest.fixture
def new(s, tmp_path, capsys):
    """A session with a cluster that has no history."""
    with server(tmp_path / "data") as cluster:
        cluster.wait_ready(60)
        with Client(cluster.urls[0]) as db:
            yield Session(cluster.urls[0], db, capsys)
