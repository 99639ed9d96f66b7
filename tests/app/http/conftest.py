"""Runs each test on both event loops, as the tests of the peer transport do."""

from tests.app.peers.conftest import pytest_asyncio_loop_factories

__all__ = ["pytest_asyncio_loop_factories"]
