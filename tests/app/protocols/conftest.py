"""A server in this process, for the tests that cover all protocols."""

import pytest

from tests.app.protocols.sessions import sessions_of
from tests.app.query_log.logged_server import logged_server


@pytest.fixture
async def server(tmp_path):
    async with logged_server(tmp_path) as server:
        yield server


@pytest.fixture
async def connect(server, protocol):
    async with sessions_of(protocol, [server.client], server.bolt.url) as connect:
        yield connect
