"""Tests that other users of the machine can read neither data nor secrets."""

import os
import stat
import sys
from pathlib import Path

import httpx
import pytest

from kotoba_server.cli import run
from kotoba_server.cli.client import client_app
from kotoba_server.daemon.dev_cluster import LocalCluster
from kotoba_server.private_files import close_to_others, give_to_owner
from tests.app.importer.fake_node import FakeNode
from tests.app.importer.test_exporter import page
from tests.prerequisites import missing

START_S = 30.0


def mode(path: Path) -> int:
    return stat.S_IMODE(path.stat().st_mode)


def open_ones(folder: Path) -> list[Path]:
    """Return the paths with group or world permissions, including the folder."""
    return [path for path in (folder, *folder.rglob("*")) if mode(path) & 0o077]


@pytest.mark.process
@pytest.mark.slow
def test_a_server_makes_its_existing_data_private(tmp_path: Path) -> None:
    with LocalCluster(1, folder=tmp_path, options={"partition_count": 2}) as cluster:
        (node,) = cluster.nodes.values()
        cluster.wait_ready(START_S)
        assert not open_ones(node.data_dir)
        assert mode(node.data_dir) == 0o700
        assert "was open to other users" not in node.log.read_text()
        cluster.stop()
        for path in (node.data_dir, *node.data_dir.iterdir()):
            path.chmod(0o755)
        cluster.start()
        cluster.wait_ready(START_S)
        assert httpx.get(f"{node.url}/readyz").is_success
        assert not open_ones(node.data_dir)
        assert f"{node.data_dir} was open to other users" in node.log.read_text()


def test_a_local_cluster_keeps_its_logs_and_secret_private(tmp_path: Path) -> None:
    folder = tmp_path / "cluster"
    cluster = LocalCluster(1, folder=folder)
    (node,) = cluster.nodes.values()
    secret = (folder / "cluster-secret").read_text()
    assert not any(secret in argument for argument in node.command)
    node.command = [sys.executable, "-c", ""]
    with cluster:
        assert not open_ones(folder)


@pytest.mark.slow
def test_import_and_export_create_private_files(tmp_path: Path, node: FakeNode) -> None:
    people, state = tmp_path / "people.csv", tmp_path / "state"
    people.write_text(":ID,age:int\np1,1\np2,x\n")
    people.chmod(0o644)
    errors = tmp_path / "errors"
    options = [f"--nodes={people}", f"--state={state}", f"--errors-file={errors}"]
    run(client_app, "kotoba", [f"--url={node.url}", "import", *options])
    node.answers = [page([])]
    (tmp_path / "out.part").symlink_to(people)
    run(client_app, "kotoba", [f"--url={node.url}", "export", f"--nodes={tmp_path / 'out'}"])
    assert people.read_text().startswith(":ID"), "an export went where somebody's link leads"
    for path in (state, errors, tmp_path / "out"):
        assert mode(path) == 0o600, path
    state.chmod(0o644)
    run(client_app, "kotoba", [f"--url={node.url}", "import", *options])
    assert mode(state) == 0o600
    assert mode(people) == 0o644


def test_making_a_file_private_keeps_the_owner_permissions(tmp_path: Path) -> None:
    program, link = tmp_path / "program", tmp_path / "link"
    program.touch()
    program.chmod(0o755)
    link.symlink_to(program)
    assert close_to_others(link, tmp_path / "missing", Path("/dev/null")) == []
    assert close_to_others(program) == [program]
    assert mode(program) == 0o700
    assert close_to_others(program) == []


def test_an_export_to_a_device_does_not_replace_it(tmp_path: Path, node: FakeNode) -> None:
    pipe = tmp_path / "pipe"
    os.mkfifo(pipe)
    reading = os.open(pipe, os.O_RDONLY | os.O_NONBLOCK)
    node.answers = [page([])]
    assert run(client_app, "kotoba", [f"--url={node.url}", "export", f"--nodes={pipe}"]) == 0
    os.close(reading)
    assert pipe.is_fifo()


@pytest.mark.slow
def test_files_created_by_root_are_chowned_without_following_links(tmp_path: Path) -> None:
    if os.geteuid() != 0:
        missing("root")
    folder, secret = tmp_path / "data", tmp_path / "secret"
    folder.mkdir()
    os.chown(folder, 4711, 4712)
    for path in (secret, folder / "made"):
        path.touch()
    (folder / "soft").symlink_to(secret)
    (folder / "hard").hardlink_to(secret)
    give_to_owner(folder)
    made = (folder / "made").stat()
    assert (made.st_uid, made.st_gid, secret.stat().st_uid) == (4711, 4712, 0)
