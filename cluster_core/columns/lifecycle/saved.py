"""Saved generation: the files of the column cache, and when they may be opened again.

The folder has a manifest, the data file that it names, and that of a running build. Files are
removed as soon as they are replaced. Statements that still read one have it open.

A saved generation is rebuilt if it belongs to another store, recovery, mode or format, is ahead of
the store, or is too far behind. A column whose dictionary exceeds its share of a lowered budget is
decoded again. If someone deletes the files, the open one keeps serving until a compaction replaces
it, within a minute.
"""

import asyncio
import logging
from collections.abc import Callable, Mapping
from contextlib import suppress
from functools import partial
from typing import Final

import msgspec

from cluster_core.columns.files.data_file import Budget, CacheFailed, DataFile, NoRoom
from cluster_core.columns.files.folder import Folder
from cluster_core.columns.files.manifest import FORMAT, Manifest
from cluster_core.columns.generation import Generation
from cluster_core.common.types import Partition, Timestamp
from cluster_core.storage.save_marks import COLUMN_CACHE, SaveMarks

__all__ = ["SavedGenerations"]

log = logging.getLogger("kotoba.columns")

_SCRATCH: Final = "scratch"


class SavedGenerations:
    """``owner`` identifies the store and the history that it has outside the change log."""

    def __init__(self, folder: Folder, owner: Callable[[], object], marks: SaveMarks) -> None:
        self.folder: Final = folder
        self._owner = owner
        self._marks = marks
        self._is_condemned = False
        self._draft = ""
        """The file of the running build."""
        self._built = ""
        """The file of the last build, which may not be published yet."""
        self._saving = asyncio.Lock()

    def owner(self) -> bytes:
        return msgspec.msgpack.encode((FORMAT, self._owner()))

    async def create(self, floor: Timestamp, budget: Budget) -> tuple[DataFile, DataFile]:
        """Return the data file and the scratch file of a build. Raises NoRoom."""
        await self.sweep()
        self._draft = f"{floor}.data"
        scratch = await DataFile.create(self.folder, _SCRATCH, budget)
        await self.folder.writing(partial(self.folder.remove, _SCRATCH))
        return await DataFile.create(self.folder, self._draft, budget), scratch

    def adopt_draft(self) -> None:
        self._built, self._draft = self._draft, ""

    async def abandon_draft(self) -> None:
        if draft := self._draft:
            self._draft = ""
            await self.folder.writing(partial(self.folder.remove, draft))

    async def save(
        self,
        generation: Generation,
        owner: bytes,
        turns: dict[Partition, int],
        applied: Mapping[Partition, int],
        is_current: Callable[[], bool],
    ) -> None:
        """Publish a generation at its present watermark, unless the disk refuses that."""
        watermark, ends, file = generation.watermark, generation.complete_ends, generation.file
        async with self._saving:
            with suppress(NoRoom, OSError):
                await generation.save_tail(ends)
                await self.sweep()
                if not (await self._marks.record(COLUMN_CACHE, watermark) and is_current()):
                    return
                manifest = Manifest(
                    owner, turns, dict(applied), watermark, file.name, file.end, generation.saved
                )
                content, kept = msgspec.msgpack.encode(manifest), {file.name, self._draft}
                await self.folder.writing(partial(self._publish, file, content, kept))

    def _publish(self, file: DataFile, manifest: bytes, kept: set[str]) -> None:
        file.sync()
        self.folder.publish(manifest, kept)

    async def open(self, budget: Budget) -> tuple[Generation, Manifest] | None:
        """Return the saved generation, if there is one that is usable. Raises NoRoom."""
        await self.sweep()
        try:
            if (content := await self.folder.writing(self.folder.manifest)) is None:
                self.condemn()  # a crash may have left the file of a build
                return None
            if not content:
                raise ValueError("their manifest is damaged")
            manifest = msgspec.msgpack.decode(content, type=Manifest)
            if manifest.owner != self.owner():
                raise ValueError("they belong to another store, mode or release")
            if manifest.watermark > self._marks.of(COLUMN_CACHE):
                raise ValueError("they are newer than the store, or an earlier release saved them")
            opened = await self.folder.writing(partial(self.folder.open, manifest.file))
            file = DataFile(self.folder, manifest.file, opened, budget, manifest.file_end)
            generation = await Generation.open(file, manifest.generation)
        except NoRoom:
            raise
        except (OSError, ValueError, msgspec.DecodeError, CacheFailed) as error:
            log.info("the files of the column cache are not used, and it is built again: %s", error)
            self.condemn()
            return None
        generation.complete(manifest.watermark)
        return generation, manifest

    def condemn(self) -> None:
        """Never open the published generation again. The next :meth:`sweep` deletes it."""
        self._is_condemned, self._built = True, ""

    async def sweep(self) -> None:
        if self._is_condemned:
            self._is_condemned = False
            await self.folder.writing(partial(self.folder.clear, but={self._draft, self._built}))

    async def is_disk_short(self, budget: Budget) -> bool:
        """Return True if the store is about to need the space that the files take."""
        try:
            return 2 * await self.folder.reading(self.folder.free_bytes) < budget.disk_reserve_bytes
        except OSError:
            return False
