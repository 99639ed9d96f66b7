"""Tests a server with a low file descriptor limit under many idle connections."""

import contextlib
import socket
from collections.abc import Iterator
from pathlib import Path

import httpx
import pytest

from kotoba_server.daemon.dev_cluster import LocalCluster, LocalNode
from kotoba_server.settings import parse_address

pytestmark = pytest.mark.process

DESCRIPTORS = 100
IDLE = 90
START_S = 30.0
MEBIBYTE_IN_PIECES = {"op": "create_node", "properties": {"text": "x" * 1_000_000}}


@pytest.fixture
def node(tmp_path: Path) -> Iterator[LocalNode]:
    cluster = LocalCluster(1, folder=tmp_path, options={"partition_count": 1})
    node = cluster.nodes["node1"]
    node.command = ["sh", "-c", f'ulimit -n {DESCRIPTORS} && exec "$@"', "sh", *node.command]
    with cluster:
        cluster.wait_ready(START_S)
        yield node


@pytest.mark.slow
def test_idle_connections_leave_the_store_its_descriptors(node: LocalNode) -> None:
    """The store can still open files to flush its memtable, and new clients can connect."""
    with contextlib.ExitStack() as held:
        for _ in range(IDLE):
            held.enter_context(socket.create_connection(parse_address(node.address)))
        before = tables_of(node)
        while tables_of(node) == before:
            answer = httpx.post(f"{node.url}/v1/operations", json=MEBIBYTE_IN_PIECES, timeout=10.0)
            assert answer.status_code == 201, answer.text
        assert httpx.get(f"{node.url}/readyz").status_code == 200


def tables_of(node: LocalNode) -> set[Path]:
    return set(node.data_dir.rglob("*.sst"))
