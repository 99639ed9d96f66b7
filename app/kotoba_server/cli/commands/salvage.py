"""Store salvage for ``kotoba-cluster recover``: copies what is readable from a damaged store."""

import shutil
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, closing
from pathlib import Path
from typing import Final

from rich.console import Console
from rich.filesize import decimal

from cluster_core.common.ports import Engine
from cluster_core.errors import StorageDamaged
from cluster_core.jobs.disaster_recovery.salvage import read_salvaged, reconcile
from cluster_core.storage import RocksEngine
from cluster_core.storage.inventory import is_sst, is_wal
from cluster_core.storage.salvage import copy_readable
from cluster_core.storage.sidecar import read_sidecar, write_sidecar
from cluster_core.storage.volume import QUARANTINE, SALVAGE, FolderVolume

__all__ = ["recoverable_store"]

_SOURCES: Final = "sources"
"""A sidecar of the copy: the files that it was made from. An older release may have run on the
damaged store since, or an operator may have put a file back."""


@asynccontextmanager
async def recoverable_store(folder: Path) -> AsyncIterator[Engine]:
    """Open the store in ``folder`` or, if it is damaged, a copy of what is readable.

    The copy replaces the damaged store only once a recovery has been applied to it. Until then it
    stays in a subfolder, where the next step of the same recovery finds it.
    """
    with closing(FolderVolume(folder)) as volume:
        try:
            engine = volume.open()
        except StorageDamaged as error:
            damage = error.detail
        else:
            with closing(engine):
                yield engine
            return
        errors = Console(stderr=True, markup=False, highlight=False, soft_wrap=True)
        errors.print(f"The store is damaged: {damage}.")
        if read_sidecar(folder / SALVAGE / _SOURCES, dict[str, int]) != _data_files(folder):
            await _salvage(volume, folder, errors)
        is_recovered = False
        try:
            with closing(RocksEngine(folder / SALVAGE)) as engine:
                try:
                    yield engine
                finally:
                    is_recovered = engine.state == "ok" and read_salvaged(engine) is None
        finally:
            if is_recovered:
                volume.install_salvage()
                errors.print(f"The damaged files are in {folder / QUARANTINE}; you may delete it.")


def _data_files(folder: Path) -> dict[str, int]:
    """Return file names and sizes. Empty logs are left out, since a failed open may add one."""
    files = [path for path in folder.iterdir() if is_sst(path.name) or is_wal(path.name)]
    return {path.name: size for path in files if (size := path.stat().st_size)}


async def _salvage(volume: FolderVolume, folder: Path, errors: Console) -> None:
    partial, copied = folder / f"{SALVAGE}.partial", 0
    shutil.rmtree(partial, ignore_errors=True)
    if (folder / SALVAGE).exists():
        shutil.rmtree((folder / SALVAGE).rename(partial))
    try:
        with closing(RocksEngine(partial)) as engine, errors.status("copying") as status:

            def progress(size: int) -> None:
                nonlocal copied
                copied += size
                status.update(f"copying what is readable: {decimal(copied)}")

            gaps = copy_readable(folder, partial / "scratch", engine, progress)
            status.update("rebuilding labels and edges")
            await reconcile(engine, gaps, volume.load_identity())
        write_sidecar(partial / _SOURCES, _data_files(folder))
        partial.rename(folder / SALVAGE)
    finally:
        shutil.rmtree(partial, ignore_errors=True)
