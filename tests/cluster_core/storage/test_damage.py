"""Damage to any file of a store is either detected or harmless; a torn, unsynced tail opens."""

import os
import random
import resource
import shutil
import subprocess
import sys
import threading
import time
from contextlib import closing
from functools import cache
from pathlib import Path

import pytest
import pytest_asyncio

from cluster_core.common.ports import DATA, RAFT
from cluster_core.errors import StorageDamaged, StorageFailed
from cluster_core.storage import MemoryEngine, RocksEngine, sidecar
from cluster_core.storage.salvage import copy_readable
from cluster_core.storage.scrub import Scrub
from cluster_core.storage.volume import QUARANTINE, SALVAGE, FolderVolume, store_files

ROOT = Path(__file__).parents[3]
SIDECARS = (sidecar.WATERMARK, sidecar.INVENTORY, sidecar.MANIFEST_COPY)


@cache
def value_of(number):
    return random.Random(number).randbytes(300)


def pairs(count):
    return [(b"%08d" % number, value_of(number)) for number in range(count)]


async def write(engine, numbers, *, sync=True):
    for number in numbers:
        batch = engine.batch()
        for family in (RAFT, DATA):
            batch.put(family, b"%08d" % number, value_of(number))
        engine.write(batch)
    if sync:
        await engine.sync()


def contents(engine):
    found = list(engine.scan(DATA, b"", b"z"))
    assert found == list(engine.scan(RAFT, b"", b"z"))
    return found


def crash_copy(engine, source, target):
    """The files as a killed process leaves them."""
    shutil.copytree(source, target)
    engine.close()
    return target


def flip(path, position, bit=0):
    with path.open("r+b") as file:
        file.seek(position)
        byte = file.read(1)[0]
        file.seek(position)
        file.write(bytes([byte ^ 1 << bit]))


def largest(folder, pattern):
    return max(folder.glob(pattern), key=lambda path: path.stat().st_size)


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def original(tmp_path_factory):
    """400 synced batches: 200 in SST files, 100 in the recorded part of the log, 100 after it."""
    folder = tmp_path_factory.mktemp("original")
    engine = RocksEngine(folder / "live")
    await write(engine, range(200))
    engine.flush()
    await write(engine, range(200, 300))
    engine._scrubber._record()
    await write(engine, range(300, 400))
    return crash_copy(engine, folder / "live", folder / "crashed")


@pytest.fixture
def crashed(original, tmp_path):
    """A copy of the original store, which the test may damage."""
    return shutil.copytree(original, tmp_path / "crashed")


def is_detected(folder):
    """Open the store. Unless it reports damage, it must have all 400 batches."""
    try:
        engine = RocksEngine(folder)
    except StorageDamaged:
        return True
    try:
        assert contents(engine) == pairs(400)
    finally:
        engine.close()
    return False


def damaged_copies(crashed, pattern, damage, count):
    for seed in range(count):
        copy = shutil.copytree(crashed, crashed.with_name(f"copy-{seed}"))
        print("seed", seed)
        damage(largest(copy, pattern), random.Random(seed))
        yield copy
        shutil.rmtree(copy)


def flip_a_bit(path, source):
    flip(path, source.randrange(path.stat().st_size), source.randrange(8))


def truncate(path, source):
    os.truncate(path, source.randrange(path.stat().st_size))


def zero_a_sector(path, source):
    size = path.stat().st_size
    with path.open("r+b") as file:
        at = file.seek(source.randrange(size) // 512 * 512)
        file.write(bytes(min(512, size - at)))


def delete(path, _):
    path.unlink()


@pytest.mark.parametrize("pattern", ["*.log", "*.sst", "MANIFEST-*", "CURRENT"])
@pytest.mark.parametrize(
    ("damage", "count"), [(flip_a_bit, 8), (truncate, 4), (zero_a_sector, 3), (delete, 1)]
)
def test_damage_to_a_data_file_is_detected(crashed, pattern, damage, count):
    for copy in damaged_copies(crashed, pattern, damage, count):
        assert is_detected(copy)
        assert is_detected(copy), "the first attempt has destroyed the evidence"


@pytest.mark.slow
@pytest.mark.parametrize("pattern", [*SIDECARS, "OPTIONS-*", "IDENTITY", "rocksdict-config.json"])
@pytest.mark.parametrize(("damage", "count"), [(flip_a_bit, 3), (truncate, 1), (delete, 1)])
def test_damage_to_any_other_file_is_harmless(crashed, pattern, damage, count):
    for copy in damaged_copies(crashed, pattern, damage, count):
        assert not is_detected(copy)


def test_a_damaged_length_in_the_last_record_is_not_taken_for_a_torn_write(crashed):
    """RocksDB's strictest usable mode accepts a record that seems to run past the end."""
    log = largest(crashed, "*.log")
    content = log.read_bytes()
    at = len(content) // 32768 * 32768
    while (following := at + 7 + int.from_bytes(content[at + 4 : at + 6], "little")) < len(content):
        at = following
    flip(log, at + 5, 6)
    with pytest.raises(StorageDamaged, match="lacks the last 1 synced"):
        RocksEngine(crashed)


@pytest.mark.parametrize("bit", range(8))
def test_a_damaged_record_type_is_detected(crashed, bit):
    """With bit 2 the record looks like one of a recycled log, on which RocksDB loops forever."""
    log = largest(crashed, "*.log")
    content = log.read_bytes()
    at = len(content) // 32768 * 32768
    flip(log, at + 7 + int.from_bytes(content[at + 4 : at + 6], "little") + 6, bit)
    assert is_detected(crashed)
    assert 350 < len(contents(salvaged(crashed)[0])) < 400


@pytest.mark.parametrize("field", range(6))
def test_a_damaged_checksum_or_length_leaves_the_log_unchanged(crashed, field):
    log = largest(crashed, "*.log")
    flip(log, log.stat().st_size // 32768 * 32768 + field)
    content = log.read_bytes()
    assert is_detected(crashed)
    assert log.read_bytes() == content


@pytest.mark.parametrize("tail", ["cut", "zeros", "garbage", "hole"])
async def test_a_torn_unsynced_tail_opens(tmp_path, tail):
    engine = RocksEngine(tmp_path / "live")
    await write(engine, range(50))
    synced_bytes = largest(tmp_path / "live", "*.log").stat().st_size
    await write(engine, range(50, 120), sync=False)
    log = largest(crash_copy(engine, tmp_path / "live", tmp_path / "torn"), "*.log")
    content, at = log.read_bytes(), synced_bytes + 100
    rest = {
        "cut": b"",
        "zeros": bytes(len(content) - at),
        "garbage": random.Random(1).randbytes(5000),
        "hole": bytes(4096) + content[at + 4096 :],  # later pages reached the disk first
    }[tail]
    log.write_bytes(content[:at] + rest)
    for _ in range(2):
        engine = RocksEngine(tmp_path / "torn")
        assert contents(engine) == pairs(50)
        engine.close()


@pytest.mark.parametrize("is_synced", [False, True])
async def test_replay_never_continues_past_the_torn_end_of_an_older_log(tmp_path, is_synced):
    engine = RocksEngine(tmp_path / "live")
    await write(engine, range(50))
    older = largest(tmp_path / "live", "*.log")
    length = older.stat().st_size + 100
    await write(engine, range(50, 60), sync=False)
    folder = shutil.copytree(tmp_path / "live", tmp_path / "torn")
    os.truncate(folder / older.name, length)
    engine._families[DATA].flush()  # starts a new log; in the copy, the flush has not finished
    await write(engine, range(60, 70), sync=is_synced)
    for path in (max(older.parent.glob("*.log")), older.with_name(sidecar.WATERMARK)):
        shutil.copy(path, folder)
    engine.close()
    for _ in range(2):
        if is_synced:
            with pytest.raises(StorageDamaged, match="lacks the last 20 synced"):
                RocksEngine(folder)
        else:
            with closing(RocksEngine(folder)) as engine:
                assert contents(engine) == pairs(50)


async def test_the_remains_of_a_failed_write_are_not_recorded_as_synced(tmp_path):
    """A full disk takes part of a record while a refresh is under way. Closing cuts it off."""
    engine = RocksEngine(tmp_path)
    await write(engine, range(400))
    has_failed = threading.Event()
    engine._scrubber._thread.submit(has_failed.wait)
    engine.tidy()
    limits = resource.getrlimit(resource.RLIMIT_FSIZE)
    size = largest(tmp_path, "*.log").stat().st_size
    resource.setrlimit(resource.RLIMIT_FSIZE, (size + 100, limits[1]))
    try:
        with pytest.raises(StorageFailed):
            await write(engine, [400])
    finally:
        resource.setrlimit(resource.RLIMIT_FSIZE, limits)
        has_failed.set()
    engine.close()
    assert not is_detected(tmp_path)


@pytest.mark.parametrize("pattern", ["*.log", "*.sst"])
def test_damage_is_detected_in_a_folder_of_a_release_without_sidecars(crashed, pattern):
    for name in SIDECARS:
        (crashed / name).unlink()
    path = largest(crashed, pattern)
    flip(path, path.stat().st_size // 2)
    assert is_detected(crashed)


def test_stale_sidecars_raise_no_alarm(crashed):
    """As after a power failure, or after an older release has run on the folder."""
    stale = {name: (crashed / name).read_bytes() for name in SIDECARS}
    for _ in range(2):
        engine = RocksEngine(crashed)
        engine._families[DATA].compact_range(None, None)
        engine.close()
    for name, content in stale.items():
        (crashed / name).write_bytes(content)
    assert not is_detected(crashed)


def test_a_refused_store_is_left_as_it_is(crashed):
    log = largest(crashed, "*.log")
    position = log.stat().st_size * 9 // 10
    flip(log, position)
    assert is_detected(crashed)
    flip(log, position)
    assert not is_detected(crashed)


def step_until(engine, condition):
    deadline = time.monotonic() + 60
    while not condition():
        assert time.monotonic() < deadline
        engine.tidy()
        time.sleep(0.01)


@pytest.mark.parametrize("pattern", ["*.log", "*.sst", "MANIFEST-*"])
@pytest.mark.parametrize("damage", [flip_a_bit, truncate, delete])
async def test_the_scrub_finds_damage_in_a_running_store_without_a_read(crashed, pattern, damage):
    engine = RocksEngine(crashed, scrub=Scrub(bytes_per_s=1 << 30))
    await write(engine, range(400, 410))
    engine._scrubber._record()
    assert len(contents(engine)) == 410  # all blocks are cached now
    path = largest(crashed, pattern)
    damage(path, random.Random(0))
    step_until(engine, lambda: engine.state == "failed")
    with pytest.raises(StorageDamaged, match=path.name):
        await write(engine, [0])
    engine.close()
    with pytest.raises(StorageDamaged, match=path.name):
        RocksEngine(crashed)


def test_a_zeroed_current_file_is_found_in_a_running_store(tmp_path):
    engine = RocksEngine(tmp_path)
    zero_a_sector(tmp_path / "CURRENT", random.Random(0))
    step_until(engine, lambda: engine.state == "failed")
    engine.close()


@pytest.mark.parametrize("has_unverified", [False, True])
async def test_the_scrub_keeps_to_its_rate_and_pauses_between_passes(
    tmp_path, monkeypatch, has_unverified
):
    monkeypatch.setattr("cluster_core.storage.scrub._KEYS_PER_STEP", 1)
    scrub = Scrub(bytes_per_s=1 << 20, pause_s=100)
    engine = RocksEngine(tmp_path, scrub=scrub)
    batch = engine.batch()
    for number in range(100):
        batch.put(DATA, b"%d" % number, os.urandom(100_000))
    engine.write(batch)
    engine.flush()
    engine._scrubber._inventory.has_unverified = has_unverified
    verified = []
    for second in range(130):
        engine._scrubber.step(second)
        if engine._scrubber._work is not None:
            engine._scrubber._work.result()
        verified.append(scrub.verified_bytes)
    assert not engine._scrubber._inventory.has_unverified  # the pause does not delay that check
    engine.close()
    assert all(size <= (second + 2) << 20 for second, size in enumerate(verified))
    assert 10_000_000 < verified[15] == verified[100] < 11_000_000 < verified[129]


CHURN = """
import asyncio, os, sys
from cluster_core.common.ports import DATA, RAFT
from cluster_core.storage import RocksEngine, scrub

async def main():
    scrub.RECORD_EVERY_S = 0.02
    engine = RocksEngine(sys.argv[1], write_buffer_bytes=1 << 16, scrub=scrub.Scrub(1 << 30))
    while True:
        batch = engine.batch()
        batch.put(RAFT, os.urandom(1), os.urandom(3000))
        batch.put(DATA, os.urandom(1), os.urandom(9000))
        engine.write(batch)
        await engine.sync()
        engine.tidy()
        print(flush=True)

asyncio.run(main())
"""


@pytest.mark.slow
@pytest.mark.process
def test_a_kill_amid_flushes_and_compactions_is_not_taken_for_damage(tmp_path):
    source = random.Random(0)
    for _ in range(int(os.environ.get("KOTOBA_KILLS", "4"))):
        command = [sys.executable, "-c", CHURN, str(tmp_path)]
        with subprocess.Popen(command, stdout=subprocess.PIPE, cwd=ROOT) as writer:
            try:
                for _ in range(source.randrange(50, 300)):
                    assert writer.stdout.readline(), "the writer has failed"
            finally:
                writer.kill()
    RocksEngine(tmp_path).close()


# Quarantine.


def test_a_damaged_store_is_locked_quarantined_and_then_deleted(crashed):
    delete(largest(crashed, "*.log"), None)
    (crashed / "notes.txt").write_text("not ours")
    volume = FolderVolume(crashed)
    volume.save_identity({b"key": b"value"})
    with pytest.raises(StorageDamaged):
        volume.open()
    with pytest.raises(StorageFailed, match="another process"):
        RocksEngine(crashed)
    files = [path.name for path in store_files(crashed)]
    volume.quarantine()
    assert [path.name for path in store_files(crashed / QUARANTINE)] == files
    engine = volume.open()
    assert contents(engine) == []
    engine.close()
    assert FolderVolume(crashed).has_quarantine
    assert volume.load_identity() == {b"key": b"value"}
    volume.drop_quarantine()
    assert not volume.has_quarantine
    assert (crashed / "notes.txt").exists()


@pytest.mark.slow
@pytest.mark.parametrize("with_successor", [False, True])
async def test_moving_a_store_aside_can_be_interrupted_at_any_rename(
    crashed, monkeypatch, with_successor
):
    delete(largest(crashed, "*.log"), None)
    engine = RocksEngine(crashed / SALVAGE)
    await write(engine, range(7))
    engine.close()
    rename, renames = Path.rename, 0
    while True:
        renames += 1
        copy = shutil.copytree(crashed, crashed.with_name(f"copy-{renames}"))
        left = iter(range(renames))

        def limited(self, target, left=left):
            if next(left, None) is None:
                raise KeyboardInterrupt
            return rename(self, target)

        volume, is_done = FolderVolume(copy), True
        with monkeypatch.context() as patch:
            patch.setattr(Path, "rename", limited)
            try:
                volume.install_salvage() if with_successor else volume.quarantine()
            except KeyboardInterrupt:
                is_done = False
        volume.close()
        engine = FolderVolume(copy).open()
        assert contents(engine) == pairs(7 if with_successor else 0)
        engine.close()
        assert len(store_files(copy / QUARANTINE)) == len(store_files(crashed))
        if is_done:
            break
    assert renames > 8


# Salvage.


def salvaged(folder):
    before = {path.name: path.read_bytes() for path in store_files(folder)}
    target = MemoryEngine()
    gaps = copy_readable(folder, folder / "scratch", target, lambda size: None)
    assert {path.name: path.read_bytes() for path in store_files(folder)} == before
    return target, gaps


def test_salvage_replays_the_log_up_to_the_damage(crashed):
    log = largest(crashed, "*.log")
    flip(log, log.stat().st_size // 2)
    target, gaps = salvaged(crashed)
    assert gaps == []
    assert contents(target) in (pairs(299), pairs(300))


@pytest.mark.parametrize("pattern", ["MANIFEST-*", "CURRENT"])
@pytest.mark.parametrize("damage", [flip_a_bit, truncate, delete])
def test_salvage_loses_nothing_to_a_damaged_manifest(crashed, pattern, damage):
    for copy in damaged_copies(crashed, pattern, damage, 2):
        target, gaps = salvaged(copy)
        assert (contents(target), gaps) == (pairs(400), [])


def test_salvage_skips_only_the_damaged_block_of_an_sst_file(crashed):
    for path in crashed.glob("*.sst"):
        flip(path, path.stat().st_size // 2)
    target, gaps = salvaged(crashed)
    assert sorted(gap.family for gap in gaps) == [RAFT, DATA]
    for gap in gaps:
        found = list(target.scan(gap.family, b"", b"z"))
        assert found == [pair for pair in pairs(400) if not gap.begin <= pair[0] < gap.end]
        assert 330 < len(found) < 400


async def test_salvage_does_without_an_sst_file_that_is_gone(crashed):
    engine = RocksEngine(crashed)
    engine.close()
    min(crashed.glob("*.sst")).unlink()
    target, gaps = salvaged(crashed)
    kept = [list(target.scan(family, b"", b"z")) for family in (RAFT, DATA)]
    assert sorted(kept, key=len) == [pairs(400)[200:], pairs(400)]
    assert {RAFT, DATA} <= {gap.family for gap in gaps}
