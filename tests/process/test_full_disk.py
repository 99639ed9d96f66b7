"""Tests a real server on a full disk, using a small tmpfs."""

import contextlib
import os
import re
import subprocess
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any, Final

import httpx
import pytest

from kotoba_server.daemon.dev_cluster import LocalCluster, LocalNode
from tests.prerequisites import missing, require

pytestmark = [pytest.mark.process, pytest.mark.slow]

DISK_BYTES: Final = 160 << 20
WITHIN_S: Final = 90.0
"""Limit for each step. Only a failing test waits that long."""


@pytest.fixture
def disk(tmp_path: Path) -> Iterator[Path]:
    folder = tmp_path / "disk"
    folder.mkdir()
    require("root", "mount")
    mount = ["mount", "-t", "tmpfs", "-o", f"size={DISK_BYTES}", "tmpfs", str(folder)]
    if subprocess.run(mount, check=False, capture_output=True).returncode:
        missing("root", "a small file system cannot be mounted")
    try:
        yield folder
    finally:
        subprocess.run(["umount", str(folder)], check=True)


@pytest.fixture
def cluster(disk: Path) -> Iterator[LocalCluster]:
    with LocalCluster(1, folder=disk / "cluster") as alone:
        alone.wait_ready(WITHIN_S)
        yield alone


@pytest.fixture
def server(cluster: LocalCluster) -> Iterator[Server]:
    with httpx.Client(base_url=cluster.urls[0], timeout=WITHIN_S, trust_env=False) as http:
        yield Server(cluster.nodes["node1"], http)


class Server:
    """The cluster's only server, and an HTTP client for it."""

    def __init__(self, local: LocalNode, http: httpx.Client) -> None:
        self.local = local
        self.http = http

    def create(self, size: int) -> httpx.Response:
        properties = {"data": os.urandom(size // 2).hex()}
        body = {"op": "create_node", "labels": ["Thing"], "properties": properties}
        return self.http.post("/v1/operations", json=body)

    def storage(self) -> str:
        status: dict[str, Any] = self.http.get("/v1/status").json()
        return str(status["storage"]["state"])

    def read(self, cid: str) -> int:
        return self.http.get(f"/v1/nodes/{cid}").status_code

    def fill(self) -> list[str]:
        """Write until the disk stays full, and return the CIDs of all acknowledged writes.

        A compaction holds its input and its output until it ends, and one that runs out of space
        deletes its output a second later. A disk that is full meanwhile may have room again. So the
        refusals must last two seconds in which RocksDB is idle and no SST file changes.
        """
        cids, refused, files = [], 0, {}
        deadline = time.monotonic() + WITHIN_S
        while refused < 20:
            answer = self.create(100_000)
            assert time.monotonic() < deadline, f"the disk did not get full: {answer.text}"
            if answer.is_success:
                cids.append(answer.json()["cid"])
                refused, deadline = 0, time.monotonic() + WITHIN_S
                continue
            is_refused = answer.status_code == httpx.codes.INSUFFICIENT_STORAGE
            assert not is_refused or answer.json()["code"] == "storage_full"
            is_lasting = is_refused and self.is_ready() and not self.is_compacting()
            before, files = files, self.sst_sizes()
            refused = refused + 1 if is_lasting and files == before else 0
            time.sleep(0.1)
        return cids

    def sst_sizes(self) -> dict[str, int]:
        sizes = {}
        for file in self.local.data_dir.glob("*.sst"):
            with contextlib.suppress(FileNotFoundError):
                sizes[file.name] = file.stat().st_size
        return sizes

    def is_compacting(self) -> bool:
        """Return True if a flush or compaction thread of RocksDB runs or waits for a processor."""
        states = []
        for stat in Path(f"/proc/{self.local.process.pid}/task").glob("*/stat"):
            with contextlib.suppress(OSError):  # the thread has ended
                states += re.findall(r"\(rocksdb:\w+\) (\w)", stat.read_text())
        assert states, "RocksDB's background threads have other names"
        return any(state != "S" for state in states)

    def reasons(self) -> object:
        """Return the reasons why the cluster is unhealthy."""
        return self.http.get("/v1/health").json()["reasons"]

    def is_ready(self) -> bool:
        return self.http.get("/readyz").is_success

    def is_live(self) -> bool:
        try:
            return self.http.get("/livez").is_success
        except httpx.HTTPError:
            return False


def until(condition: Callable[[], bool], what: str) -> None:
    deadline = time.monotonic() + WITHIN_S
    while not condition():
        assert time.monotonic() < deadline, f"not within {WITHIN_S} s: {what}"
        time.sleep(0.1)


def fill_to_the_last_byte(disk: Path) -> None:
    with (disk / "filler").open("ab", 0) as filler, contextlib.suppress(OSError):
        while True:
            filler.write(bytes(1 << 16))


def test_a_full_disk_refuses_writes_serves_reads_and_recovers(
    disk: Path, cluster: LocalCluster, server: Server
) -> None:
    room = disk / "room"
    room.write_bytes(bytes(DISK_BYTES * 5 // 8))
    cids = server.fill()
    assert server.storage() == "full"
    assert server.http.get("/v1/health").is_success
    only = ["the disk of node1 is full"]  # once the leaderships have settled
    until(lambda: server.reasons() == only, f"health says {only}")
    assert server.read(cids[-1]) == httpx.codes.OK

    fill_to_the_last_byte(disk)
    time.sleep(5)  # background writes, above all of the clock, happen meanwhile
    # One of them may come before the reserve is released. The server then reopens its store.
    until(lambda: server.read(cids[-1]) == httpx.codes.OK, "the server serves reads")
    until(lambda: refuses(disk, server), "the server refuses writes")

    # Opening a store compresses its log and may start a compaction. Either can make real room,
    # but only once.
    assert any(is_full_after_a_restart(disk, cluster, server) for _ in range(3))

    (disk / "filler").unlink()
    room.unlink()
    until(lambda: server.storage() == "ok", "the server notices the room")
    until(lambda: server.create(10).is_success, "it takes writes again")
    for cid in cids:
        assert server.read(cid) == httpx.codes.OK, "an acknowledged write is lost"
    assert not cluster.dead()


def refuses(disk: Path, server: Server) -> bool:
    """Return True if ``server`` refuses a write. Otherwise fill the space that it has freed."""
    if server.create(10).status_code == httpx.codes.INSUFFICIENT_STORAGE:
        return True
    fill_to_the_last_byte(disk)
    return False


def is_full_after_a_restart(disk: Path, cluster: LocalCluster, server: Server) -> bool:
    until(lambda: not server.is_compacting(), "RocksDB is idle")
    fill_to_the_last_byte(disk)
    cluster.restart("node1")
    until(server.is_live, "the server answers after a restart on a full disk")
    return server.storage() == "full"
