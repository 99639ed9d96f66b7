"""Tests failures of backup, restore and standby on real servers.

Each failure must produce a one-sentence error and do no harm.
"""

import os
import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Final

import pytest

from kotoba_client import Client
from kotoba_server.cli import run
from kotoba_server.cli.client import client_app
from kotoba_server.daemon.dev_cluster import HOST, LocalCluster, free_ports
from tests.prerequisites import missing
from tests.waiting import eventually

pytestmark = [pytest.mark.process, pytest.mark.slow]

WITHIN_S: Final = 120.0


class Site:
    """A cluster, with a client and the ``kotoba`` command to administer it."""

    def __init__(self, cluster: LocalCluster, client: Client, said: pytest.CaptureFixture[str]):
        self.cluster = cluster
        self.client = client
        self._said = said

    def _run(self, arguments: tuple[object, ...]) -> tuple[int, str, str]:
        code = run(client_app, "kotoba", [f"--url={self.cluster.urls[0]}", *map(str, arguments)])
        return code, *self._said.readouterr()

    def does(self, *arguments: object) -> str:
        code, printed, complaint = self._run(arguments)
        assert code == 0, complaint
        return printed

    def refuses(self, *arguments: object) -> str:
        """Assert that the command fails with one line, after any progress output. Return it."""
        code, _, complaint = self._run(arguments)
        sentence = complaint.partition("kotoba: ")[2]
        assert (code, sentence.count("\n")) == (1, 1), complaint
        return sentence

    def add(self, size: int = 8) -> None:
        self.client.create_node("Thing", {"data": os.urandom(size)})

    def await_backup(self, target: Path, told: str) -> None:
        """Wait until the backup's state or detail contains ``told``."""

        def is_told() -> bool:
            (job,) = (one for one in self.client.backup_jobs() if one.target == str(target))
            return told in f"{job.backups[0].state}: {job.backups[0].detail}"

        eventually(is_told, WITHIN_S, told)


@pytest.fixture
def sites(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> Iterator[tuple[Site, Site]]:
    """Two clusters, each allowed to be the other's standby. The first holds one node."""
    ports = free_ports(2)
    first, second = (
        LocalCluster(
            1,
            port=port,
            folder=tmp_path / str(port),
            options={
                "partition_count": 4,
                "backup_targets": tmp_path,
                "primary_addresses": f"http://{HOST}:{other}",
            },
        )
        for port, other in (ports, ports[::-1])
    )
    (tmp_path / "backups").mkdir()
    with first, second, Client(*first.urls) as east, Client(*second.urls) as west:
        first.wait_ready(WITHIN_S)
        second.wait_ready(WITHIN_S)
        east.create_node("Thing")
        yield Site(first, east, capsys), Site(second, west, capsys)


@pytest.fixture
def small(tmp_path: Path) -> Iterator[Path]:
    """A file system of 256 KiB."""
    folder = tmp_path / "small"
    folder.mkdir()
    mount = ["mount", "-t", "tmpfs", "-o", "size=256k", "tmpfs", str(folder)]
    if (
        not shutil.which("mount")
        or subprocess.run(mount, check=False, capture_output=True).returncode
    ):
        missing("root", "a small file system cannot be mounted")
    try:
        yield folder
    finally:
        subprocess.run(["umount", str(folder)], check=True)


def test_a_full_target_is_waited_for(small: Path, sites: tuple[Site, Site]) -> None:
    site = sites[0]
    site.does("backup", small)
    site.add(500_000)
    site.client.back_up(str(small))
    site.await_backup(small, f"{small} cannot be written: No space left on device")
    site.add()
    assert "1 node and" in site.does("verify", small)
    subprocess.run(["mount", "-o", "remount,size=8m", str(small)], check=True)
    site.await_backup(small, "done")
    assert "2 nodes and" in site.does("verify", small)
    assert not list(small.rglob("*.part"))


def test_an_unrestorable_backup_is_reported(sites: tuple[Site, Site], tmp_path: Path) -> None:
    (old, new), target = sites, tmp_path / "backups"
    assert "there is no such folder" in old.refuses("backup", tmp_path / "bakcups", "--every=1m")
    assert not old.client.backup_jobs()
    old.does("backup", target)
    old.add()
    old.does("backup", target)
    assert "this cluster has nodes" in old.refuses("restore", target)
    old.add()

    (full,) = target.glob("*/*-full")
    full.rename(tmp_path / "away")
    for command in ("verify", "restore"):
        assert "lacks a backup that it builds on" in new.refuses(command, target)
    assert new.client.status().mode == "open"
    (tmp_path / "away").rename(full)

    (page,) = full.glob("*.car.zst")
    whole = page.read_bytes()
    page.write_bytes(bytes([whole[0] ^ 1]) + whole[1:])
    for command in ("verify", "restore"):
        assert f"{page.name.partition('.')[0]} is damaged" in new.refuses(command, target)
    page.write_bytes(whole)
    eventually(lambda: new.client.restoring().state == "done", WITHIN_S, "it goes on by itself")
    assert new.client.restoring().nodes == 2


def test_a_standby_cannot_be_a_source_and_its_backup_survives_a_target_outage(
    sites: tuple[Site, Site], tmp_path: Path
) -> None:
    """A standby's backup waits for the primary, so pausing the primary keeps it in progress."""
    (source, follower), target = sites, tmp_path / "backups"
    follower.does("standby", source.cluster.urls[0])
    eventually(lambda: follower.does("standby", "status").startswith("following"), WITHIN_S, "it")
    assert "this cluster has a standby" in source.refuses("standby", follower.cluster.urls[0])
    source.add()

    source.cluster.pause("node1")
    follower.client.back_up(str(target))
    follower.await_backup(target, "this standby has not reached")
    assert "is under way since" in follower.refuses("backup", target)
    target.rename(tmp_path / "away")
    source.cluster.resume("node1")
    follower.await_backup(target, "there is no such folder")
    assert not target.exists(), "it may be a disk that is not mounted"
    (tmp_path / "away").rename(target)
    follower.await_backup(target, "done")
    assert "2 nodes and" in follower.does("verify", target)
