"""Atomic output files: each is written under a temporary name, synced, and then renamed.

No file system renames several files at once. So all old files of a group are moved aside before the
first new one takes its name: after a crash some may be missing, but old and new are never mixed.
"""

import os
import secrets
import signal
import sys
import threading
from collections.abc import Iterable, Iterator
from contextlib import contextmanager, nullcontext, suppress
from pathlib import Path
from typing import BinaryIO, Final

from cluster_core.common.durable_files import sync_path
from kotoba_server.command_errors import CommandFailed

__all__ = ["STDOUT", "Renames", "is_special", "renaming", "replacing", "write_errors"]

STDOUT: Final = "-"

Renames = dict[Path, Path]
"""The final path of each temporary file."""


@contextmanager
def renaming() -> Iterator[Renames]:
    """Rename a group of temporary files if the block succeeds, and delete them otherwise."""
    renames: Renames = {}
    with _exiting_on_sigterm():
        try:
            yield renames
            if len(renames) > 1:
                _replace_group(renames)
            else:
                _rename(renames)
        finally:
            for part in renames:
                with suppress(OSError):  # the error of the write says more
                    part.unlink()


def _rename(renames: Renames) -> None:
    for part, path in renames.items():
        with write_errors(str(path)):
            part.replace(path)


def _replace_group(renames: Renames) -> None:
    """Replace all files, or else put the old ones back. Raises CommandFailed."""
    backups = {part.with_suffix(".old"): path for part, path in renames.items() if path.is_file()}
    try:
        for backup, path in backups.items():
            with write_errors(str(path)):
                path.replace(backup)
        _sync_folders(backups)
        _rename(renames)
    except BaseException as error:
        try:
            _roll_back(renames, backups)
        except OSError:
            kept = ", ".join(str(backup) for backup in backups if backup.exists())
            why = str(error) if isinstance(error, CommandFailed) else "interrupted"
            where = f", and the earlier files are kept as {kept}" if kept else ""
            raise CommandFailed(f"{why}; the export is incomplete{where}") from None
        raise
    _sync_folders(renames)
    for backup in backups:
        with suppress(OSError):  # the export is complete
            backup.unlink()


def _roll_back(renames: Renames, backups: Renames) -> None:
    """Remove every new file, and only then restore the old ones."""
    for part, path in renames.items():
        is_replaced = part.with_suffix(".old").exists() or path not in backups.values()
        if is_replaced and not part.exists():
            path.unlink(missing_ok=True)
    _sync_folders(renames)
    for backup, path in backups.items():
        if backup.exists():
            backup.replace(path)


def _sync_folders(paths: Iterable[Path]) -> None:
    """Make the renames so far durable, so that a power cut cannot reorder them with later ones."""
    for folder in {path.parent for path in paths}:
        with suppress(OSError):  # not every file system can sync a folder
            sync_path(folder)


@contextmanager
def replacing(name: str, renames: Renames | None = None) -> Iterator[BinaryIO]:
    """Yield a stream whose content replaces the file only if the block succeeds.

    With ``renames`` from :func:`renaming`, it does so together with the other files of that group.
    """
    path = Path(name)
    with renaming() if renames is None else nullcontext(renames) as group, write_errors(name):
        if name == STDOUT:
            yield sys.stdout.buffer
            sys.stdout.buffer.flush()
        elif is_special(path):
            with path.open("wb") as stream:
                yield stream
        else:
            path = path.resolve()
            part = path.with_name(f"{path.name}.{secrets.token_hex(4)}.part")
            # Create exclusively: in a shared folder, an existing name may be a link.
            with part.open("xb") as stream:
                group[part] = path
                yield stream
                stream.flush()
                os.fsync(stream.fileno())


@contextmanager
def write_errors(name: str) -> Iterator[None]:
    """Raise an OSError as CommandFailed, naming the file. A closed stdout is left to the caller."""
    try:
        yield
    except OSError as error:
        if isinstance(error, BrokenPipeError) and not is_special(Path(name)):
            raise
        why = (error.strerror or str(error)).lower()
        raise CommandFailed(f"cannot write {'stdout' if name == STDOUT else name}: {why}") from None


def is_special(path: Path) -> bool:
    """Return True for a device or a pipe, which must not be replaced by a file."""
    return path.exists() and not path.is_file()


@contextmanager
def _exiting_on_sigterm() -> Iterator[None]:
    """Raise SystemExit on SIGTERM, whose default action would skip the cleanup."""
    is_main = threading.current_thread() is threading.main_thread()
    if not is_main or signal.getsignal(signal.SIGTERM) != signal.SIG_DFL:
        yield
        return
    signal.signal(signal.SIGTERM, lambda number, _: sys.exit(128 + number))
    try:
        yield
    finally:
        signal.signal(signal.SIGTERM, signal.SIG_DFL)
