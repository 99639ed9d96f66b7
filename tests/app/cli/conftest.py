"""Fixtures for the command-line tests."""

from collections.abc import Iterator

import pytest

from tests.app.importer.fake_node import FakeNode


@pytest.fixture
def node() -> Iterator[FakeNode]:
    with FakeNode() as one:
        yield one
