"""Disk usage benchmark, by table: ``python -m benchmarks disk-space``.

RocksDB reports the size of its files, but not of the logical tables in them. Each table is
therefore also written to its own SST file with the same compression, and the real size is
apportioned by the sizes of those files.
"""

import os
import tempfile
import time
from collections.abc import Callable
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Annotated, Final

import typer
from rich.console import Console
from rich.table import Table

from benchmarks.harness.command import say
from benchmarks.queries.json_queries.model import Graph
from benchmarks.queries.json_queries.run import load
from cluster_core.common.ports import DATA, RAFT
from cluster_core.graph.model.records import VERTEX, record_kind
from cluster_core.storage import RocksEngine, keys
from kotoba_server.daemon.dev_cluster import LocalCluster

__all__ = ["Part", "Space", "weigh"]

_TABLES: Final = {
    keys.OUT: "out",
    keys.IN: "in",
    keys.VERSION: "version",
    keys.PROPERTY: "property",
    keys.INDEX: "index",
    keys.CHANGE: "change",
    keys.DEDUPE: "dedupe",
    keys.ANSWER: "answer",
    keys.INTENT: "intent",
    keys.RECORD: "record",
    keys.REFUSAL: "refusal",
    keys.PLACEMENT: "placement",
    keys.STATE: "state",
}
_KINDS: Final = {True: "vertices", False: "edges"}

_READY_S: Final = 60.0
_LOAD_S_MAX: Final = 1_800.0
_RETENTION_MS: Final = 60_000
"""Replaces the default of a day. Every sixteenth of it costs each partition one log entry."""
_REST_S: Final = 300.0
"""A folder whose size is stable for this long has settled. The engine compacts every two minutes,
or less often if that takes seconds (``storage/compaction.py``).
"""
_REST_S_MAX: Final = 900.0
_LOOK_S: Final = 5.0
_MIB: Final = 1 << 20
_SAME_BYTES: Final = 2 * _MIB
"""Smaller size changes are ignored, because an idle server still writes a little."""


@dataclass(frozen=True, slots=True)
class Part:
    """Disk usage of one table, or of other files in the folder, for which ``entries`` is 0."""

    name: str
    disk_bytes: float
    entries: int = 0
    raw_bytes: int = 0


@dataclass(frozen=True, slots=True)
class Space:
    """Disk usage of a data folder, excluding the reserve file."""

    parts: list[Part]

    @property
    def disk_bytes(self) -> float:
        return sum(part.disk_bytes for part in self.parts)


def weigh(folder: Path) -> Space:
    """Measure the data folder of a stopped server.

    Opening the store flushes its write-ahead log to SST files, so file sizes are taken first. The
    server recreates the reserve file when it starts.
    """
    files = _files(folder)
    log_bytes = sum(size for name, size in files.items() if name.endswith(".log"))
    table_bytes = sum(size for name, size in files.items() if name.endswith(".sst"))
    parts: list[Part] = []
    engine = RocksEngine(folder)
    try:
        now = {family: engine.table_bytes(family) for family in (DATA, RAFT)}
        for family, size in now.items():
            parts += _share(_tables(engine, family), table_bytes * size / max(1, sum(now.values())))
    finally:
        engine.close()
    parts.append(Part("write-ahead log", log_bytes))
    parts.append(Part("other files", sum(files.values()) - sum(part.disk_bytes for part in parts)))
    return Space(parts)


def _files(folder: Path) -> dict[str, int]:
    """Return the allocated bytes by file name, excluding the reserve file."""
    found = {}
    for path in folder.iterdir():
        try:
            found[path.name] = path.stat().st_blocks * 512
        except FileNotFoundError:  # compacted meanwhile
            continue
    found.pop("RESERVE", None)
    return found


def _share(tables: list[Part], disk_bytes: float) -> list[Part]:
    alone = sum(table.disk_bytes for table in tables)
    return [replace(one, disk_bytes=one.disk_bytes * disk_bytes / alone) for one in tables]


def _tables(engine: RocksEngine, family: int) -> list[Part]:
    """Measure each table of ``family`` by writing it to its own SST file."""
    counted: dict[str, list[int]] = {}
    with tempfile.TemporaryDirectory(prefix="kotoba-space-") as folder:
        files = {}
        for key, value in engine.scan(family, b"", b"\xff" * 64):
            name = _table_of(family, key, value)
            if name not in files:
                files[name] = engine.table_writer(family, f"{folder}/{name}")
                counted[name] = [0, 0]
            files[name][key] = value
            counted[name][0] += 1
            counted[name][1] += len(key) + len(value)
        for file in files.values():
            file.finish()
        return [
            Part(name, os.stat(f"{folder}/{name}").st_size, entries, raw)
            for name, (entries, raw) in counted.items()
        ]


def _table_of(family: int, key: bytes, value: bytes) -> str:
    table = key[2:3]
    if family == RAFT:
        return "log" if table == keys.LOG and key[:2] != keys.NODE_SCOPE else "other Raft state"
    if table == keys.ENTITY:
        return f"entity, {_KINDS[record_kind(value) == VERTEX]}" if value else "entity, deleted"
    if table == keys.LABEL:
        return f"label, {_KINDS[key[3] == VERTEX]}"
    return _TABLES[table]


def _measure(
    vertices: int, edges: int, folder: Path, say: Callable[[str], None]
) -> list[tuple[str, Space]]:
    """Measure the first server before and after MVCC garbage collection."""
    graph = Graph.grow(vertices, edges)
    with LocalCluster(3, folder=folder / "cluster") as cluster:
        cluster.wait_ready(_READY_S)
        load(cluster.urls[0], graph, folder, _LOAD_S_MAX, say)
        loaded = _at_rest(cluster, say)
        for node in cluster.nodes.values():
            node.command = [*node.command, f"--history-retention-ms={_RETENTION_MS}"]
        cluster.start()
        cluster.wait_ready(_READY_S)
        say("collecting the history")
        return [("loaded", loaded), ("a day later", _at_rest(cluster, say))]


def _at_rest(cluster: LocalCluster, say: Callable[[str], None]) -> Space:
    """Measure the first server's folder once the sizes are stable.

    All servers are killed first, so that no shutdown work changes the files.
    """
    say("waiting for compactions to end")
    folders = [node.data_dir for node in cluster.nodes.values()]
    now = time.monotonic()
    until, sizes, since = now + _REST_S_MAX, [0] * len(folders), now
    while now < until and now - since < _REST_S:
        seen = [sum(_files(folder).values()) for folder in folders]
        if any(abs(a - b) > _SAME_BYTES for a, b in zip(seen, sizes, strict=True)):
            sizes, since = seen, now
        time.sleep(_LOOK_S)
        now = time.monotonic()
    say("MiB on the disks: " + ", ".join(f"{size / _MIB:,.0f}" for size in sizes))
    for node in cluster.nodes:
        cluster.kill(node)
    return weigh(folders[0])


def print_space(console: Console, title: str, space: Space, edges: int) -> None:
    """Print one row per part, largest first, with bytes per entry and per edge of the graph."""
    table = Table(box=None, header_style="bold", padding=(0, 2, 0, 0))
    table.add_column(title)
    for column in ("entries", "raw MiB", "disk MiB", "disk B an entry", "disk B an edge"):
        table.add_column(column, justify="right")
    for part in sorted(space.parts, key=lambda part: -part.disk_bytes):
        each = f"{part.disk_bytes / part.entries:,.1f}" if part.entries else ""
        table.add_row(
            part.name,
            f"{part.entries:,}" if part.entries else "",
            f"{part.raw_bytes / _MIB:,.1f}" if part.entries else "",
            f"{part.disk_bytes / _MIB:,.1f}",
            each,
            f"{part.disk_bytes / edges:,.1f}",
        )
    total = space.disk_bytes
    table.add_row("all", "", "", f"{total / _MIB:,.1f}", "", f"{total / edges:,.1f}", style="bold")
    console.print(table)


def main(
    vertices: Annotated[int, typer.Option(min=10, help="How many.")] = 100_000,
    edges: Annotated[int, typer.Option(min=1, help="How many.")] = 500_000,
) -> None:
    """Load a graph into three local servers, and measure the disk usage of one."""
    console = Console(highlight=False, width=100)
    with tempfile.TemporaryDirectory(prefix="kotoba-space-") as folder:
        for title, space in _measure(vertices, edges, Path(folder), say):
            console.print()
            print_space(console, title, space, edges)
