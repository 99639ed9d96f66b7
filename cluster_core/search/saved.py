"""Saved copies of search indexes, in the data folder, for a quick restart.

Each index has a folder named after its id::

    <id>/manifest     a checksum, then the owner, the rows and the checksum of every other file
    <id>/structure/   the files of the library

A copy is written under another name and then renamed, and is verified before it is loaded. It is
never synced: a copy that a crash has torn fails its checksums, and the index is rebuilt. All
methods block.
"""

import hashlib
import logging
import shutil
from collections.abc import Collection
from contextlib import suppress
from pathlib import Path
from typing import Any, Final

import msgspec

from cluster_core.common.types import Timestamp
from cluster_core.graph.indexes.definitions import IndexDefinition
from cluster_core.search.rows import RowImage, VersionedRows
from cluster_core.search.structure import Structure

__all__ = ["SavedCopies"]

log = logging.getLogger("kotoba.search")

FORMAT: Final = 1
"""Raise it when the layout, or the entries that a structure derives from properties, change."""

_CHECKSUM_BYTES: Final = 32
_FREE_SHARE_MAX: Final = 0.5
"""A copy is written only if the index's memory is at most this share of the free disk space."""


class _Manifest(msgspec.Struct, frozen=True):
    owner: bytes
    """Identifies the format, the cluster, the index and the cluster's divergence count."""
    turns: dict[int, int]
    """The turn of each partition's mode."""
    rows: RowImage
    checksums: dict[str, bytes]


class SavedCopies:
    """The saved copies of one server. ``cluster`` identifies the cluster and its recoveries."""

    def __init__(self, folder: Path, cluster: object) -> None:
        self._folder = folder
        self._cluster = cluster

    def _owner(self, index: IndexDefinition, divergences: int) -> bytes:
        """A count of 0 is left out, as in the copies that are already stored."""
        schema = index.id, index.kind, index.for_relationships, index.composite, index.search
        owner = FORMAT, self._cluster, schema
        return msgspec.msgpack.encode((*owner, divergences) if divergences else owner)

    def save(
        self,
        index: IndexDefinition,
        divergences: int,
        turns: dict[int, int],
        rows: RowImage,
        structure: Structure[Any, Any],
    ) -> None:
        """Replace the copy of an index. Raises OSError."""
        draft = self._folder / f"{index.id}.new"
        shutil.rmtree(draft, ignore_errors=True)
        try:
            (draft / "structure").mkdir(parents=True)
            if structure.size_bytes > _FREE_SHARE_MAX * shutil.disk_usage(draft).free:
                raise OSError("the disk has too little free space")
            structure.save(draft / "structure")
            checksums = _checksums(draft / "structure")
            manifest = _Manifest(self._owner(index, divergences), turns, rows, checksums)
            _write_manifest(draft / "manifest", manifest)
            self.remove(index.id)
            draft.rename(self._folder / str(index.id))
        finally:
            shutil.rmtree(draft, ignore_errors=True)

    def extend(self, index: IndexDefinition, divergences: int, watermark: Timestamp) -> bool:
        """Note that no row of a copy has changed up to ``watermark``. False if there is no copy."""
        folder = self._folder / str(index.id)
        try:
            manifest = _read_manifest(folder / "manifest", self._owner(index, divergences))
            rows = manifest.rows._replace(watermark=watermark)
            _write_manifest(folder / "manifest.new", msgspec.structs.replace(manifest, rows=rows))
            (folder / "manifest.new").replace(folder / "manifest")
        except OSError, ValueError, msgspec.DecodeError:
            return False
        return True

    def load(
        self,
        index: IndexDefinition,
        divergences: int,
        mark: Timestamp,
        structure: Structure[Any, Any],
    ) -> tuple[VersionedRows, dict[int, int]] | None:
        """Fill ``structure``, and return the rows and the turns. An unusable copy is removed."""
        folder = self._folder / str(index.id)
        if not folder.exists():
            return None
        try:
            manifest = _read_manifest(folder / "manifest", self._owner(index, divergences))
            if manifest.rows.watermark > mark:
                raise ValueError("it is newer than the store, or an earlier release has saved it")
            if manifest.checksums != _checksums(folder / "structure"):
                raise ValueError("its files are damaged")
            rows = VersionedRows.restored(manifest.rows, of_relationships=index.for_relationships)
            structure.load(folder / "structure", rows.count)
        except (OSError, ValueError, msgspec.DecodeError) as error:
            log.warning("the saved copy of search index %d is not used: %s", index.id, error)
            self.remove(index.id)
            return None
        return rows, manifest.turns

    def remove(self, index: int) -> None:
        shutil.rmtree(self._folder / str(index), ignore_errors=True)

    def keep_only(self, indexes: Collection[int]) -> None:
        """Remove the copies of all other indexes, and what an interrupted save has left."""
        with suppress(OSError):
            for entry in list(self._folder.iterdir()):
                is_own = entry.name.removesuffix(".new").isdecimal()
                if is_own and entry.name not in map(str, indexes):
                    shutil.rmtree(entry, ignore_errors=True)
            self._folder.rmdir()  # only if it is empty


def _write_manifest(path: Path, manifest: _Manifest) -> None:
    body = msgspec.msgpack.encode(manifest)
    path.write_bytes(hashlib.sha256(body).digest() + body)


def _read_manifest(path: Path, owner: bytes) -> _Manifest:
    content = memoryview(path.read_bytes())
    if hashlib.sha256(content[_CHECKSUM_BYTES:]).digest() != content[:_CHECKSUM_BYTES]:
        raise ValueError("its manifest is damaged")
    manifest = msgspec.msgpack.decode(content[_CHECKSUM_BYTES:], type=_Manifest)
    if manifest.owner != owner:
        raise ValueError("it belongs to another cluster, index, release or history")
    return manifest


def _checksums(folder: Path) -> dict[str, bytes]:
    found = {}
    for path in folder.rglob("*"):
        if path.is_file():
            with path.open("rb") as file:
                found[str(path.relative_to(folder))] = hashlib.file_digest(file, "sha256").digest()
    return found
