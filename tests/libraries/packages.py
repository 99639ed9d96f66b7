"""Installs pinned packages under ``.venv/libraries/`` on first use."""

import fcntl
import os
import shutil
import subprocess
from contextlib import contextmanager

from tests.documents import ROOT

NODE_BIN = ROOT / ".venv/clients/bin"


@contextmanager
def exclusively(folder):
    """Keep other xdist workers from installing into ``folder``."""
    folder.parent.mkdir(parents=True, exist_ok=True)
    with folder.with_name(f"{folder.name}.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        yield


def node_modules(project, name):
    """Return the folder of the packages in the lock file of ``project``."""
    folder = ROOT / ".venv/libraries" / name
    pins, installed = project / "package-lock.json", folder / "installed.json"
    with exclusively(folder):
        if not installed.exists() or installed.read_text() != pins.read_text():
            shutil.copytree(project, folder, dirs_exist_ok=True)
            npm = [NODE_BIN / "npm", "ci", "--ignore-scripts", "--no-audit", "--no-fund"]
            path = f"{NODE_BIN}{os.pathsep}{os.environ['PATH']}"
            subprocess.run(npm, cwd=folder, env={**os.environ, "PATH": path}, check=True)
            installed.write_text(pins.read_text())
    return folder / "node_modules"
