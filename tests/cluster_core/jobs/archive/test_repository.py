"""Tests of the backup repository, in memory and in a folder, and of the target allow-list."""

import shutil
from pathlib import Path

import pytest
from msgspec.structs import replace

from cluster_core.catalog.manifest_file import ArchivedIndex
from cluster_core.errors import BackupDamaged, InvalidRequest, TargetFailed, TooLarge
from cluster_core.jobs.archive.manifests import Span, decode_manifest, encode_manifest
from cluster_core.jobs.archive.repository import BackupRepository, time_of
from cluster_core.jobs.archive.targets import Targets, open_store
from tests.cluster_core.jobs.archive.examples import listed, shelve, vertex
from tests.cluster_core.jobs.archive.memory_target import MemoryTarget


@pytest.fixture(params=["memory", "folder"])
def repository(request: pytest.FixtureRequest, tmp_path: Path) -> BackupRepository:
    return BackupRepository(
        MemoryTarget() if request.param == "memory" else open_store(str(tmp_path))
    )


async def test_a_backup_is_visible_only_once_it_is_finished(repository: BackupRepository) -> None:
    full = await shelve(repository, None, 10, [vertex("Ada", 1)])
    begun = Span("c1", 10, 20)
    await repository.begin(begun)
    await repository.require_shared(begun)
    await repository.finish(full)
    await repository.target.put("c1/notes/readme", b"not ours")
    assert await repository.catalogue() == ([full], [begun.folder], {})
    assert time_of(begun.folder) == 20
    assert (await repository.page(full.span, full.pages[0])).rows == [vertex("Ada", 1)]
    await repository.remove(full.span.folder)
    assert await repository.catalogue() == ([], [begun.folder], {})


async def test_a_backup_is_never_replaced_nor_finished_without_its_pages(
    repository: BackupRepository,
) -> None:
    full = await shelve(repository, None, 10, [])
    with pytest.raises(BackupDamaged, match="has another"):
        await repository.finish(replace(full, rows=1))
    with pytest.raises(BackupDamaged, match="are gone"):
        await repository.finish(replace(full, pages=(bytes(32),)))


async def test_a_backup_that_readers_would_refuse_is_not_finished(
    repository: BackupRepository, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("cluster_core.jobs.archive.repository.MANIFEST_BYTES_MAX", 200)
    with pytest.raises(TooLarge, match="cannot list 1 pages"):
        await shelve(repository, None, 10, [vertex("Ada", 1)])
    assert (await repository.catalogue()).backups == []


async def test_a_chain_is_found_past_an_abandoned_full_backup(
    repository: BackupRepository,
) -> None:
    spans = ((None, 10), (10, 20), (20, 30))
    first, *rest = [await shelve(repository, after, upto, []) for after, upto in spans]
    await repository.begin(Span("c1", None, 20))
    last = await shelve(repository, None, 30, [])
    assert (await repository.chain()).backups == (last,)
    assert (await repository.chain(as_of=25)).backups == (first, *rest)


async def test_a_page_with_timestamps_after_its_backup_is_refused(
    repository: BackupRepository,
) -> None:
    full = await shelve(repository, None, 10, [vertex("Ada", 11)])
    with pytest.raises(BackupDamaged, match="timestamps outside its backup"):
        await repository.page(full.span, full.pages[0])


async def test_a_different_target_with_the_same_name_is_detected(
    repository: BackupRepository,
) -> None:
    with pytest.raises(TargetFailed, match="all servers must see the same"):
        await repository.require_shared(Span("c1", None, 10))


async def test_a_missing_folder_is_not_recreated(tmp_path: Path) -> None:
    target = open_store(str(tmp_path))
    await target.put("a/b", b"")
    shutil.rmtree(tmp_path)
    with pytest.raises(TargetFailed, match="cannot be written: there is no such folder"):
        await target.put("a/c", b"")


def test_no_bit_flip_silently_changes_a_manifest() -> None:
    manifest = replace(listed(10, 20), pages=(bytes(32),), indexes=(ArchivedIndex("A", "b"),))
    content = encode_manifest(manifest)
    assert decode_manifest(content) == manifest
    for at in range(len(content)):
        with pytest.raises(BackupDamaged):
            decode_manifest(content[:at] + bytes([content[at] ^ 1]) + content[at + 1 :])


def test_the_hash_of_a_manifest_covers_the_kind_of_an_index():
    index = ArchivedIndex("A", "b", for_relationships=True)
    manifest = replace(listed(10, 20), pages=(bytes(32),), indexes=(index,))
    content = encode_manifest(manifest)
    assert decode_manifest(content) == manifest
    with pytest.raises(BackupDamaged):
        decode_manifest(content.replace(b"for_relationships", b"unknown"))


TARGETS = Targets(["/var/backups/", "s3://bucket/graph"], MemoryTarget)


@pytest.mark.parametrize(
    ("url", "opened"),
    [("file:///var//backups/a/", "/var/backups/a"), ("s3://bucket/graph", "s3://bucket/graph")],
)
def test_a_path_below_an_allowed_target_is_opened(url: str, opened: str) -> None:
    assert TARGETS.open(url).url == opened


@pytest.mark.parametrize(
    "url",
    [
        *("/var/backups2", "/var/backups/../lib", "/var/backups/%2e%2e", "var/backups", ""),
        *("s3://bucket", "s3://bucket/graph?x=1", "s3://a:b@bucket/graph", "http://bucket/graph"),
        "/var/backups/a\n",
    ],
)
def test_a_path_outside_the_allowed_targets_is_refused(url: str) -> None:
    with pytest.raises(InvalidRequest):
        TARGETS.open(url)
