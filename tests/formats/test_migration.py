"""Tests the migration of a format-1 data folder.

The folder either opens with all its data, wherever the migration is interrupted, or is refused and
left unchanged.
"""

import errno
import itertools
import logging
import os
import shutil
import subprocess
import sys
from contextlib import closing, suppress

import pytest

from cluster_core.common.ports import DATA, RAFT
from cluster_core.common.versioning.data_format import FORMAT_VERSION
from cluster_core.errors import StorageFailed
from cluster_core.graph.requests.operations import UpdateNode
from cluster_core.migrations import migrate, needs_migration
from cluster_core.scan.plan import FindNodes
from cluster_core.storage import RocksEngine, keys
from kotoba_server.cli.commands import recover
from kotoba_server.command_errors import CommandFailed
from tests.formats.folder import KEPT, unpack
from tests.formats.format1_graph import opened, read_changes, read_graph

CURRENT_FORMAT = b'{"format":%d}' % FORMAT_VERSION
SHARDS = 4
"""The steps of a migration are divided among this many tests, to keep each one short."""


@pytest.fixture
def folder(tmp_path):
    return unpack("format-1", tmp_path / "node1")


@pytest.fixture(scope="module")
def migrated(tmp_path_factory):
    folder = unpack("format-1", tmp_path_factory.mktemp("migrated"))
    migrate(folder)
    return stored(folder)


def files(folder):
    return {path.name: path.read_bytes() for path in folder.iterdir() if path.is_file()}


def stored(folder):
    with closing(RocksEngine(folder)) as engine:
        scans = (engine.scan(family, b"", b"\xff" * 9) for family in (RAFT, DATA))
        return list(map(list, scans))


def assert_refused_unchanged(folder, reason):
    names, before = sorted(folder.iterdir()), files(folder)
    with pytest.raises(StorageFailed, match=reason):
        migrate(folder)
    assert (sorted(folder.iterdir()), files(folder)) == (names, before)


@pytest.mark.slow
async def test_every_result_matches_the_old_release(folder, caplog):
    caplog.set_level(logging.INFO)
    for later_ms in (60_000, 120_000):
        async with opened(folder, later_ms) as server:
            assert await read_graph(server) == (KEPT / "format-1.txt").read_text()
    assert caplog.text.count("migration: Raft group 1 of 9") == 1
    assert not list(folder.glob("migration*"))


async def test_migrated_entities_and_indexes_take_writes(folder):
    async with opened(folder) as server:
        (ada,) = (await server.execute_query(FindNodes(labels=("Countess",)))).rows
        await server.execute_operation(UpdateNode(ada.digest, {}, ("Person",), ada.version))
        assert not (await server.execute_query(FindNodes(labels=("Countess",)))).rows
        lost = [change.lost_labels for change in await read_changes(server) if change.lost_labels]
        assert lost == [("Person",), ("Countess",)]


@pytest.mark.parametrize("said", [CURRENT_FORMAT, b'{"format":2}', b'{"format":1}', b"\xff"])
def test_the_format_is_detected_from_the_contents_not_the_format_file(folder, migrated, said):
    (folder / "FORMAT").write_bytes(said)
    migrate(folder)
    assert stored(folder) == migrated


def test_a_folder_relabeled_by_another_release_is_migrated(folder, migrated):
    (folder / "FORMAT").write_bytes(CURRENT_FORMAT)
    RocksEngine(folder).close()
    migrate(folder)
    assert stored(folder) == migrated


@pytest.mark.parametrize("name", ["format-2", f"format-{FORMAT_VERSION}"])
async def test_a_later_folder_without_its_format_file_is_refused_unchanged(tmp_path, name):
    folder = unpack(name, tmp_path)
    (folder / "FORMAT").unlink()
    before = files(folder)
    with pytest.raises(StorageFailed, match="FORMAT of the data folder is missing"):
        async with opened(folder):
            pass
    assert files(folder) == before


def before_each_step(patch, action, *more):
    """Call ``action`` before every step that takes space, and before ``more`` functions of os."""
    is_busy = False

    def wrap(owner, name):
        original = getattr(owner, name)

        def step(*args, **kwargs):
            nonlocal is_busy
            if not is_busy:
                is_busy = True
                try:
                    action()
                finally:
                    is_busy = False
            return original(*args, **kwargs)

        patch.setattr(owner, name, step)

    for name in ("mkdir", "fsync", "replace", *more):
        wrap(os, name)
    wrap(RocksEngine, "flush")


def assert_resumes(folder, old_files, migrated):
    """Return True if the old release could still have used the folder."""
    is_old = files(folder)["CURRENT"] == old_files["CURRENT"] and not (folder / "FORMAT").exists()
    if is_old:
        assert files(folder) == old_files
        if not list(folder.glob("migration*")):
            return True  # as if nothing had been tried
    migrate(folder)
    assert stored(folder) == migrated
    return is_old


@pytest.mark.full
@pytest.mark.parametrize("shard", range(SHARDS))
def test_a_kill_at_any_step_is_survived(folder, migrated, tmp_path, monkeypatch, shard):
    old_files, images = files(folder), {}

    def copy(source, target):
        with suppress(FileNotFoundError):  # RocksDB deletes files in the background
            shutil.copy(source, target)

    def take_image():
        """Copy the folder once per distinct state, ignoring files in temporary subfolders."""
        listed = ("*", "migration/*", "migration/built/*", "migration/moving/*")
        state = frozenset(path for pattern in listed for path in folder.glob(pattern))
        state |= {(folder / "CURRENT").read_bytes()}
        if state not in images:
            image = tmp_path / str(len(images))
            images[state] = shutil.copytree(folder, image, symlinks=True, copy_function=copy)

    with monkeypatch.context() as patch:
        before_each_step(patch, take_image, "unlink", "rmdir")
        migrate(folder)
    chosen = list(images.values())[shard::SHARDS]
    usable = [assert_resumes(image, old_files, migrated) for image in chosen]
    assert [is_old for is_old, _ in itertools.groupby(usable)] == [True, False]


@pytest.mark.full
@pytest.mark.parametrize("shard", range(SHARDS))
def test_a_full_disk_at_any_step_is_survived(migrated, tmp_path, monkeypatch, shard):
    messages = []
    for failing in itertools.count(shard, SHARDS):
        folder = unpack("format-1", tmp_path / str(failing))
        old_files, steps = files(folder), itertools.count()

        def fail_once(steps=steps, failing=failing):
            if next(steps) == failing:
                raise OSError(errno.ENOSPC, "No space left on device")

        with monkeypatch.context() as patch:
            before_each_step(patch, fail_once)
            try:
                migrate(folder)
            except StorageFailed as error:
                messages.append(error.detail)
        assert_resumes(folder, old_files, migrated)
        if next(steps) <= failing:
            break
    assert all("the disk is full" in message for message in messages)
    assert any("left the old data unchanged" in message for message in messages)
    assert any("is unfinished" in message for message in messages)


@pytest.mark.parametrize("pattern", ["*.log", "*.sst", "MANIFEST-*"])
def test_a_flipped_bit_is_refused(folder, pattern):
    path = max(folder.glob(pattern), key=lambda path: path.stat().st_size)
    if pattern == "*.sst":  # pick a data SST file; the applied log is not needed
        path = next(path for path in folder.glob(pattern) if b"FixedPrefix" in path.read_bytes())
    content = bytearray(path.read_bytes())
    content[len(content) // 4] ^= 1
    path.write_bytes(content)
    assert_refused_unchanged(folder, "the store is damaged")


@pytest.mark.parametrize("pattern", ["*.log", "MANIFEST-*"])
@pytest.mark.parametrize(("offset", "bit"), [(5, 0x40), (6, 0x04)], ids=["length", "type"])
def test_a_flipped_bit_in_a_record_header_near_the_end_is_refused(folder, pattern, offset, bit):
    path = max(folder.glob(pattern))
    content = bytearray(path.read_bytes())
    headers = [len(content) // 32768 * 32768]
    while (at := headers[-1]) < len(content):
        headers.append(at + 7 + int.from_bytes(content[at + 4 : at + 6], "little"))
    content[headers[-2] + offset] ^= bit
    path.write_bytes(content)
    assert_refused_unchanged(folder, "the store is damaged")


def test_a_missing_table_file_is_refused(folder):
    next(folder.glob("*.sst")).unlink()
    assert_refused_unchanged(folder, "the store is damaged")


@pytest.mark.parametrize("tail", [b"\1\2\3", b"crc!\x40\0\1half a record", bytes(100)])
def test_a_torn_tail_of_the_write_ahead_log_is_no_damage(folder, migrated, tail):
    with max(folder.glob("*.log")).open("ab") as file:
        file.write(tail)
    migrate(folder)
    assert stored(folder) == migrated


def test_two_entities_with_one_id_are_refused(folder):
    (folder / "FORMAT").write_bytes(CURRENT_FORMAT)
    with closing(RocksEngine(folder)) as engine:
        key, record = next(engine.scan(DATA, keys.table_prefix(1, keys.ENTITY), b"\xff"))
        batch = engine.batch()
        batch.put(DATA, key[:11] + bytes(24) + key[-8:], record)
        engine.write(batch)
    assert_refused_unchanged(folder, "share their first 8 bytes")


def test_a_folder_in_use_is_refused(folder):
    program = (
        "import fcntl, sys; file = open(sys.argv[1], 'ab'); fcntl.lockf(file, fcntl.LOCK_EX);"
        "print(flush=True); sys.stdin.read()"
    )
    command = [sys.executable, "-c", program, folder / "LOCK"]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as server:
        server.stdout.readline()
        assert_refused_unchanged(folder, "another process uses the data folder")


@pytest.mark.parametrize("said", [None, CURRENT_FORMAT])
async def test_recover_leaves_the_migration_to_the_server(folder, said):
    if said:
        (folder / "FORMAT").write_bytes(said)
    before = files(folder)
    with pytest.raises(CommandFailed, match="start the server on it once"):
        async with recover._store(folder):
            pass
    assert files(folder) == before
    assert needs_migration(folder)
