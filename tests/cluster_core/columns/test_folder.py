"""Tests of the folders of derived data, where an operator has linked them to another disk."""

import pytest

from cluster_core.columns.files import folder as folder_module
from cluster_core.columns.files.folder import DiskFolder
from cluster_core.search.saved import SavedCopies


@pytest.fixture
def disk(tmp_path):
    """A folder with someone else's files, to which ``data/link`` leads."""
    (disk := tmp_path / "disk").mkdir()
    (disk / "notes.data").write_text("keep")
    (disk / "photos").mkdir()
    (tmp_path / "data").mkdir()
    (tmp_path / "data" / "link").symlink_to(disk)
    return disk


def names(folder):
    return sorted(path.name for path in folder.iterdir())


def test_the_column_cache_deletes_only_its_own_files(disk, tmp_path):
    folder = DiskFolder(tmp_path / "data" / "link")
    for name in ["1.data", "2.data", "scratch"]:
        folder.create(name)
    folder.publish(b"manifest", {"2.data"})
    assert names(disk) == ["2.data", "manifest", "notes.data", "photos"]
    (disk / "manifest.new").touch()
    folder.clear()
    assert names(disk) == ["notes.data", "photos"]


def test_search_indexes_delete_only_their_own_folders(disk, tmp_path):
    for name in ["1", "2", "2.new"]:
        (disk / name).mkdir()
    SavedCopies(tmp_path / "data" / "link", ("cluster", ())).keep_only([2])
    assert names(disk) == ["2", "notes.data", "photos"]


def test_free_space_is_that_of_the_disk_that_has_the_files(disk, tmp_path, monkeypatch):
    measure, data = folder_module.free_bytes, tmp_path / "data"
    sizes = {str(data / "link"): 1, str(data): 2}
    monkeypatch.setattr(folder_module, "free_bytes", lambda path: measure(path) and sizes[path])
    assert DiskFolder(data / "link").free_bytes() == 1
    assert DiskFolder(data / "absent").free_bytes() == 2


def test_a_damaged_manifest_differs_from_a_missing_one(disk):
    folder = DiskFolder(disk)
    assert folder.manifest() is None
    (disk / "manifest").write_bytes(b"damaged")
    assert folder.manifest() == b""
