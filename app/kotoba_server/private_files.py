"""File permissions: data files are accessible only to the user who runs the process."""

import os
import stat
from pathlib import Path
from typing import Final

__all__ = ["close_to_others", "give_to_owner", "write_privately"]

_OTHERS: Final = stat.S_IRWXG | stat.S_IRWXO


def write_privately() -> None:
    """Set the umask to deny group and others, which also covers files of RocksDB and SQLite."""
    os.umask(_OTHERS)


def close_to_others(*paths: Path) -> list[Path]:
    """Remove all group and other permissions from ``paths``, and return those that had any.

    Devices and links are left alone. Raises OSError if the change is not permitted.
    """
    ours = [path for path in paths if not path.is_symlink() and (path.is_file() or path.is_dir())]
    open_ones = [path for path in ours if path.stat().st_mode & _OTHERS]
    for path in open_ones:
        path.chmod(stat.S_IMODE(path.stat().st_mode) & ~_OTHERS)
    return open_ones


def give_to_owner(folder: Path) -> None:
    """Give the files that root created in another user's folder to that user.

    The user could not read them otherwise. Links are left alone, because they may lead to files
    that must remain root's.
    """
    owner = folder.stat()
    if os.geteuid() != 0 or owner.st_uid == 0:
        return
    for _, subfolders, files, parent in os.fwalk(folder.resolve()):
        for name in (*subfolders, *files):
            found = os.stat(name, dir_fd=parent, follow_symlinks=False)
            is_plain = stat.S_ISREG(found.st_mode) and found.st_nlink == 1
            if found.st_uid == 0 and (is_plain or stat.S_ISDIR(found.st_mode)):
                os.chown(name, owner.st_uid, owner.st_gid, dir_fd=parent, follow_symlinks=False)
