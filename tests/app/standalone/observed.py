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
