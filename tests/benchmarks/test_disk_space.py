"""Tests the per-table accounting of the disk usage benchmark."""

import asyncio
import io
from pathlib import Path

import pytest
from rich.console import Console

from benchmarks.operations.disk_space import print_space, weigh
from cluster_core.cluster import KotobaCluster
from cluster_core.common.config import ClusterConfig
from cluster_core.graph.requests.operations import CreateEdge, CreateNode
from tests.cluster_core.single_node import execute


@pytest.fixture
async def folder(tmp_path: Path) -> Path:
    """The data folder of a stopped server with three people, two of whom follow the first."""
    config = ClusterConfig(partition_count=2, replication_factor=1)
    node = KotobaCluster("node1", config, data_dir=tmp_path / "node1")
    await node.start("node1:1")
    await node.ready()
    people = await execute(node, [CreateNode(("Person",), {"name": name}) for name in "abc"])
    await execute(node, [CreateEdge("FOLLOWS", one, people[0]) for one in people[1:]])
    # An edge between partitions is acknowledged before its intents are resolved.
    while any(replica.intents for replica in node.node.host.replicas.values()):  # noqa: ASYNC110
        await asyncio.sleep(0.01)
    await node.stop()
    return tmp_path / "node1"


def bytes_in(folder: Path) -> int:
    return sum(file.stat().st_blocks * 512 for file in folder.iterdir() if file.name != "RESERVE")


async def test_every_table_is_counted_and_every_file(folder: Path) -> None:
    files = bytes_in(folder)
    space = weigh(folder)
    entries = {part.name: part.entries for part in space.parts}
    assert entries["entity, vertices"] == entries["label, vertices"] == 3
    assert entries["entity, edges"] == entries["label, edges"] == 2
    assert entries["out"] == entries["in"] == 2
    assert entries["change"] == 5
    assert entries["log"] > 0
    assert space.disk_bytes == pytest.approx(files)
    assert all(part.disk_bytes >= 0 for part in space.parts)
    assert all(part.raw_bytes > 0 for part in space.parts if part.entries)


async def test_the_table_shows_the_storage_cost_of_an_edge(folder: Path) -> None:
    console = Console(file=io.StringIO(), width=120)
    space = weigh(folder)
    print_space(console, "loaded", space, edges=2)
    assert isinstance(console.file, io.StringIO)
    lines = console.file.getvalue().splitlines()
    assert lines[0].split()[:2] == ["loaded", "entries"]
    assert lines[-1].split()[0] == "all"
    assert lines[-1].split()[-1] == f"{space.disk_bytes / 2:,.1f}"
    assert len(lines) == len(space.parts) + 2


def test_an_empty_folder_has_no_tables(tmp_path: Path) -> None:
    assert {part.name for part in weigh(tmp_path).parts} == {"write-ahead log", "other files"}
