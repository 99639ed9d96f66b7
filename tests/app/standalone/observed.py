"""The files and the server process of a folder, as seen from outside."""

import os
from contextlib import suppress
from pathlib import Path


def contents(folder):
    paths = (folder, *folder.rglob("*"))
    return {path: (path.stat().st_mode, path.is_file() and path.read_bytes()) for path in paths}


def servers_of(folder):
    """Return the ids of the processes that log into a folder. Needs Linux."""
    found = []
    for process in Path("/proc").glob("[0-9]*"):
        with suppress(OSError):
            if os.readlink(process / "fd/2").startswith(f"{folder}/kotoba-open/server.log"):
                found.append(int(process.name))
    return found


def descendants(pid="self"):
    """Return the ids of the processes below one, with zombies. Needs Linux."""
    found = set()
    for children in Path(f"/proc/{pid}/task").glob("*/children"):
        with suppress(OSError):
            found.update(map(int, children.read_text().split()))
    return found.union(*map(descendants, found))


def is_running(pid):
    """Return False for a zombie too, which only its parent can remove. Needs Linux."""
    with suppress(OSError):
        return Path(f"/proc/{pid}/stat").read_text().rpartition(") ")[2][0] != "Z"
    return False
