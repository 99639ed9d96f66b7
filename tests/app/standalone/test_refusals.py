"""Tests that ``kotobadb.open`` refuses before it starts a server or changes a file."""

import subprocess
import sys

import pytest

import kotobadb
from cluster_core.common import liveness_file
from cluster_core.common.versioning.data_format import FORMAT_VERSION
from cluster_core.storage.folder_lock import FolderLock
from kotoba_server.cli import run
from kotoba_server.cli.client import client_app
from kotoba_server.standalone.folder import SharedFolder
from tests.app.standalone.observed import contents
from tests.formats.folder import unpack


def refusal(root, path, error=kotobadb.OpenFailed, **settings):
    before = contents(root)
    with pytest.raises(error) as raised:
        kotobadb.open(path, **settings)
    assert contents(root) == before
    return str(raised.value)


@pytest.mark.parametrize(
    ("settings", "message"),
    [
        ({"import_folder": "x"}, "no setting import_folder; did you mean import_dir?"),
        ({"partition_count": 0}, "partition_count: input should be greater"),
        ({"peers": ["127.0.0.1:1"]}, "peers cannot be set"),
        ({"auth": "none"}, "auth cannot be set"),
        ({"bolt": False}, "bolt cannot be set"),
        ({"bolt_address": "0.0.0.0:7687"}, "bolt_address must be on loopback"),
    ],
)
def test_a_wrong_setting_creates_no_folder(tmp_path, settings, message):
    assert message in refusal(tmp_path, tmp_path / "graph", **settings)
    assert message in refusal(tmp_path, None, **settings)


@pytest.mark.parametrize("name", ["notes.txt", "CURRENT", "FORMAT"])
def test_other_content_is_refused(tmp_path, name):
    (tmp_path / name).write_text("mine")
    assert f"it has {name}" in refusal(tmp_path, tmp_path)
    assert "not a directory" in refusal(tmp_path, tmp_path / name)


def test_a_newer_format_is_refused(tmp_path):
    (unpack("format-11", tmp_path) / "FORMAT").write_text('{"format":99,"program":"9.0.0"}')
    assert "start 9.0.0 or a later version" in refusal(tmp_path, tmp_path)


def test_an_upgrade_is_announced_before_any_change(tmp_path):
    folder = unpack("format-10", tmp_path)
    assert "from format 10" in refusal(folder, folder, kotobadb.FormatUpgradeWarning)


def test_the_partition_count_cannot_change(tmp_path):
    folder = unpack("format-11", tmp_path)
    assert "was created with partition_count=" in refusal(folder, folder, partition_count=77)


def test_the_folder_of_a_running_server_is_refused(tmp_path):
    lock = FolderLock(unpack("format-11", tmp_path))
    assert "a server is running" in refusal(tmp_path, tmp_path)
    lock.release()


def test_a_refusal_leaves_the_server_of_a_once_opened_folder_its_liveness_file(tmp_path):
    lock = FolderLock(unpack(f"format-{FORMAT_VERSION}", tmp_path))
    SharedFolder(tmp_path).state.mkdir()
    with pytest.raises(kotobadb.OpenFailed, match="a server is running"):
        kotobadb.open(tmp_path)
    assert (tmp_path / liveness_file.NAME).exists()
    lock.release()


@pytest.mark.parametrize(
    ("command", "code", "message"),
    [
        ("export --nodes -", 2, "there is no graph in"),
        ("cypher --url 127.0.0.1:1", 2, "--folder does not go with --url"),
        ("cypher --help", 0, "Read and write in Cypher"),
    ],
)
def test_a_command_creates_no_folder_needlessly(tmp_path, capsys, command, code, message):
    assert run(client_app, "kotoba", [*command.split(), f"--folder={tmp_path}/graph"]) == code
    assert message in "".join(capsys.readouterr())
    assert not any(tmp_path.iterdir())


def test_the_package_imports_nothing_of_the_database():
    program = "import kotobadb, sys; print(*sys.modules)"
    imported = subprocess.check_output([sys.executable, "-c", program], text=True).split()
    assert {"cluster_core.errors", "fastapi", "pydantic", "rocksdict"}.isdisjoint(imported)


def test_a_refusal_keeps_the_manifest_of_a_crashed_server(tmp_path):
    (state := unpack("format-10", tmp_path) / "kotoba-open").mkdir()
    for name in ("mutex", "openers", "server"):
        (state / name).write_text('{"folder": null, "given": {}, "settings": {}}')
    assert "from format 10" in refusal(tmp_path, tmp_path, kotobadb.FormatUpgradeWarning)


@pytest.mark.parametrize("content", [b"", b"short", b"\xff" * 64])
def test_a_damaged_key_file_is_named(tmp_path, content):
    (tmp_path / "kotoba-open").mkdir()
    (tmp_path / "admin-key").write_bytes(content)
    with pytest.raises(kotobadb.OpenFailed, match="/admin-key holds no API key"):
        kotobadb.open(tmp_path)


@pytest.mark.parametrize("url", ["bolt://localhost:7687", "neo4j+s://ann:secret@localhost"])
def test_a_url_is_refused_with_advice(tmp_path, monkeypatch, url):
    monkeypatch.chdir(tmp_path)
    message = refusal(tmp_path, url)
    assert "kotoba_client.Client" in message
    assert "secret" not in message


@pytest.mark.parametrize("name", [":memory:", "bolt://localhost:7687"])
def test_an_existing_folder_is_opened_whatever_its_name(tmp_path, monkeypatch, name):
    monkeypatch.chdir(tmp_path)
    (tmp_path / name).mkdir(parents=True)
    (tmp_path / name / "notes.txt").write_text("mine")
    with pytest.warns(UserWarning, match="existing folder"):
        assert "it has notes.txt" in refusal(tmp_path, name)


@pytest.mark.process
def test_a_refused_setting_says_that_this_process_holds_the_folder(tmp_path):
    with kotobadb.open(tmp_path / "graph"), pytest.raises(kotobadb.OpenFailed) as raised:
        kotobadb.open(tmp_path / "." / "graph", import_dir=tmp_path)
    assert "is already open with import_dir=" in str(raised.value)
    assert "This process still holds it: 1 call of open" in str(raised.value)
