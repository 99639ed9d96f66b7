"""Tests exactly-once behaviour of the Python client when its server is killed.

Loads, merges, changefeeds and pagination must neither miss nor duplicate anything.
"""

import asyncio
import threading
from collections.abc import Iterator, Sequence
from contextlib import aclosing
from pathlib import Path

import pytest

from kotoba_client import (
    AsyncClient,
    ByKey,
    Change,
    Client,
    CreateNode,
    MergeNode,
    OperationAnswer,
    Resolved,
)
from kotoba_server.daemon.dev_cluster import LocalCluster

NODES = 6_000
MERGED_EVERY = 10
START_S = 60.0

pytestmark = pytest.mark.process


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[LocalCluster]:
    with LocalCluster(3, folder=tmp_path) as three:
        three.wait_settled(START_S)
        with Client(*three.urls, timeout_s=START_S) as db:
            db.create_index("Load", "name", unique=True)
            db.get_many([ByKey("Load", {"name": ""})])  # returns once the index is ready
        yield three


@pytest.mark.slow
def test_the_threaded_client_survives_a_killed_server(cluster: LocalCluster) -> None:
    first, second, _ = cluster.nodes.values()
    followed: list[Change] = []

    with Client(first.address, timeout_s=60) as db:
        begun = db.status().membership.active_nodes
        assert begun == 3
        events = db.events("Change", labels=["Load"])
        assert isinstance(next(events), Resolved)
        following = threading.Thread(target=lambda: followed.extend(_changes(events)))
        following.start()

        written = []
        for number, outcome in enumerate(db.write_many(_creations(), batch_size=200)):
            written.append(outcome)
            if number == NODES // 3:
                cluster.kill(first.node_id)
        created = [outcome.cid for outcome in written if isinstance(outcome, OperationAnswer)]
        assert len(created) == len(set(created)) == NODES
        _check_merges(written, list(db.write_many(_merges())))
        following.join(60)
        _check(followed, created)
        events.close()

    cluster.start(first.node_id)
    cluster.wait_settled(START_S)
    with Client(second.address, timeout_s=60) as db:
        numbers = []
        for node in db.find_nodes("Load", order_by="number"):
            numbers.append(node.properties["number"])
            if len(numbers) == NODES // 3:
                cluster.kill(second.node_id)
        assert numbers == list(range(NODES))


@pytest.mark.slow
async def test_the_asyncio_client_survives_a_killed_server(cluster: LocalCluster) -> None:
    first, second, _ = cluster.nodes.values()
    async with (
        AsyncClient(first.address, second.address, timeout_s=60) as db,
        aclosing(db.events("Change", labels=["Load"])) as events,
    ):
        assert isinstance(await anext(events), Resolved)

        async def follow() -> list[Change]:
            followed: list[Change] = []
            async for event in events:
                if isinstance(event, Change):
                    followed.append(event)
                elif len(followed) >= NODES:
                    break
            return followed

        following = asyncio.create_task(follow())
        written, created = [], []
        async for outcome in db.write_many(_creations(), batch_size=200):
            assert isinstance(outcome, OperationAnswer)
            written.append(outcome)
            created.append(outcome.cid)
            if len(created) == NODES // 3:
                await asyncio.to_thread(cluster.kill, first.node_id)
        _check_merges(written, [outcome async for outcome in db.write_many(_merges())])
        _check(await asyncio.wait_for(following, 60), created)

        found = [node.cid async for node in db.find_nodes("Load")]
        assert sorted(found) == sorted(created)


def _creations() -> Iterator[CreateNode | MergeNode]:
    for number in range(NODES):
        if number % MERGED_EVERY:
            yield CreateNode("Load", {"number": number})
        else:
            yield MergeNode("Load", {"name": f"n{number}"}, {"number": number})


def _merges() -> Iterator[MergeNode]:
    return (one for one in _creations() if isinstance(one, MergeNode))


def _check_merges(written: Sequence[object], again: Sequence[object]) -> None:
    """Each first merge reports a creation, even if retried; the second finds the same node."""
    for made, found in zip(written[::MERGED_EVERY], again, strict=True):
        assert isinstance(made, OperationAnswer)
        assert isinstance(found, OperationAnswer)
        assert (made.created, found.created, found.cid) == (True, False, made.cid)


def _changes(events: Iterator[object]) -> list[Change]:
    """Collect changes up to the first other event after all expected ones have arrived."""
    changes: list[Change] = []
    for event in events:
        if isinstance(event, Change):
            changes.append(event)
        elif len(changes) >= NODES:
            break
    return changes


def _check(followed: list[Change], created: list[str]) -> None:
    assert sorted(change.cid for change in followed) == sorted(created)
    times = [change.timestamp for change in followed]
    assert times == sorted(times)
