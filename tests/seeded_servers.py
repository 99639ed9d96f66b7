"""A pytest plugin that seeds the servers which tests start in their own process.

Entity ids decide the order of rows, sampled statistics and plans, so with random ids a test can
fail by chance. Here they depend on the test or fixture that creates the entities, and not on the
tests that the same xdist worker has run before it.
"""

import re
from collections.abc import Generator, Iterator
from contextlib import contextmanager
from itertools import count
from random import Random

import pytest

from cluster_core.server import lifecycle
from tests.seeds import SEED

_TOPIC_FOLDER = re.compile(r"(?<=^tests/)documentation/|(?<=^tests/cluster_core/cypher/)\w+/")
"""Not part of a seed, so that a test keeps its ids when it is filed under another topic."""

_users: list[str] = []
"""The tests and fixtures that have started, in order."""


class _SeededNonces(Random):
    """Draws ids from a sequence of their own: how often timers draw depends on the machine."""

    def __init__(self, name: str) -> None:
        super().__init__(name)
        self._name, self._nonces = name, Random(name)
        self._created_at = self._seeded_at = len(_users)

    def randbytes(self, n: int) -> bytes:
        """Each test or fixture starts a sequence. None repeats, so ids stay unique."""
        if self._seeded_at != len(_users):
            users, self._seeded_at = _users[self._created_at :], len(_users)
            self._nonces.seed(f"{self._name} {users[-1]} {users.count(users[-1])}")
        return self._nonces.randbytes(n)


@contextmanager
def _seeded(user: str) -> Iterator[None]:
    user = _TOPIC_FOLDER.sub("", user)
    _users.append(user)
    numbers = count()
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(
            lifecycle, "ServerRandom", lambda: _SeededNonces(f"{SEED} {user} {next(numbers)}")
        )
        yield


@pytest.hookimpl(wrapper=True)
def pytest_fixture_setup(request: pytest.FixtureRequest) -> Generator[None, object, object]:
    with _seeded(f"{request.node.nodeid} {request.fixturename}"):
        return (yield)


@pytest.hookimpl(wrapper=True)
def pytest_runtest_call(item: pytest.Item) -> Generator[None]:
    with _seeded(item.nodeid):
        return (yield)
