"""Files that hold data are for whoever runs us, and for nobody else on the machine."""

from __future__ import annotations

import os
import stat
from pathlib import Path
from typing import Final

__all__ = ["close_to_others", "give_to_owner", "write_privately"]

_OTHERS: Final = stat.S_IRWXG | stat.S_IRWXO


def write_privately() -> None:
    """From now on, what this process makes is closed to others, whoever makes it: RocksDB and
    sqlite choose their own modes."""
    os.umask(_OTHERS)


def close_to_others(*paths: Path) -> list[Path]:
    """Take all rights of others from the files and folders among ``paths``; returns those that had
    any. Devices and links stay as they are. Raises OSError where it is not allowed."""
    ours = [path for path in paths if not path.is_symlink() and (path.is_file() or path.is_dir())]
    open_ones = [path for path in ours if path.stat().st_mode & _OTHERS]
    for path in open_ones:
        path.chmod(stat.S_IMODE(path.stat().st_mode) & ~_OTHERS)
    return open_ones


def give_to_owner(folder: Path) -> None:
    """What root has made in the folder of another user becomes that user's, who could not read it
    otherwise. Links stay as they are: they may lead to what is root's by right."""
    owner = folder.stat()
    if os.geteuid() != 0 or owner.st_uid == 0:
        return
    for _, subfolders, files, parent in os.fwalk(folder.resolve()):
        for name in (*subfolders, *files):
            found = os.stat(name, dir_fd=parent, follow_symlinks=False)
            is_plain = stat.S_ISREG(found.st_mode) and found.st_nlink == 1
            if found.st_uid == 0 and (is_plain or stat.S_ISDIR(found.st_mode)):
                os.chown(name, owner.st_uid, owner.st_gid, dir_fd=parent, follow_symlinks=False)
