"""Tests that acknowledged writes survive a power cut on all servers at once.

Each data folder is an ext4 image. A copy of an image lacks what is only in the page cache of its
file system, as a disk does after a power cut. A disk's own cache and torn sectors are not modelled.
"""

import subprocess
from contextlib import ExitStack
from pathlib import Path

import pytest

from kotoba_server.daemon.dev_cluster import LocalCluster, free_run
from tests.prerequisites import missing, require
from tests.process.batch_writes import BatchWrites
from tests.waiting import eventually

pytestmark = [pytest.mark.process, pytest.mark.slow]

IMAGE_SIZE = "1G"
CUTS = 2
WITHIN_S = 120.0


def run(*command):
    subprocess.run(list(map(str, command)), check=True, capture_output=True)


class Disk:
    def __init__(self, image: Path, folder: Path) -> None:
        self._image, self._copy, self._folder = image, image.with_suffix(".copy"), folder
        self.unsynced = folder / "lost+found" / "unsynced"
        folder.mkdir(parents=True, exist_ok=True)
        run("mkfs.ext4", "-q", image, IMAGE_SIZE)
        try:
            self._mount()
        except subprocess.CalledProcessError as error:
            missing("root", error.stderr.decode())

    def _mount(self) -> None:
        """The journal commits only on request, so that an image is unchanged while it is copied."""
        run("mount", "-o", "loop,commit=3600", self._image, self._folder)

    def unmount(self) -> None:
        run("umount", self._folder)

    def copy(self) -> None:
        self.unsynced.write_text("a write that nothing has synced")
        run("cp", "--sparse=always", self._image, self._copy)

    def switch_to_copy(self) -> None:
        self.unmount()
        self._copy.replace(self._image)
        self._mount()


def is_stopped(server):
    threads = Path(f"/proc/{server.process.pid}/task").glob("*/stat")
    return all(stat.read_text().rpartition(") ")[2].startswith("T") for stat in threads)


def cut_power(cluster, disks):
    for name in cluster.nodes:
        cluster.pause(name)
    eventually(lambda: all(map(is_stopped, cluster.nodes.values())), WITHIN_S)
    for disk in disks:
        disk.copy()
    for name, disk in zip(cluster.nodes, disks, strict=True):
        cluster.kill(name)
        disk.switch_to_copy()
        assert not (disk.unsynced.exists() and disk.unsynced.read_text()), "the cut lost nothing"


def test_a_power_cut_on_all_servers_loses_no_acknowledged_write(tmp_path):
    require("root", "mount", "mkfs.ext4")
    options = {"partition_count": 4}
    cluster = LocalCluster(3, folder=tmp_path / "cluster", options=options, bolt_port=free_run(3))
    with ExitStack() as stack:
        disks = []
        for name, server in cluster.nodes.items():
            disks.append(Disk(tmp_path / f"{name}.img", server.data_dir))
            stack.callback(disks[-1].unmount)
        stack.enter_context(cluster).wait_settled(WITHIN_S)
        writes = BatchWrites({name: it.bolt_address for name, it in cluster.nodes.items()})
        with writes.running():
            for _ in range(CUTS):
                enough = writes.commits().total() + 3
                eventually(lambda enough=enough: writes.commits().total() >= enough, WITHIN_S)
                cut_power(cluster, disks)
                cluster.start()
                cluster.wait_settled(WITHIN_S)
        writes.verify_and_delete()
