"""Runs the servers of an earlier commit, from git's history.

They run with today's dependencies, except those of the group ``earlier`` in ``pyproject.toml``.
"""

import io
import shlex
import shutil
import subprocess
import sys
import tarfile
from pathlib import Path
from typing import Final

from tests.documents import ROOT

__all__ = [
    "PREVIOUS",
    "PREVIOUS_CLUSTER_VERSION",
    "PREVIOUS_REPORTS",
    "CommitMissing",
    "extract",
    "python_path",
    "start_from",
]

PREVIOUS: Final = "9af240f"
PREVIOUS_REPORTS: Final = "0.9.0"
PREVIOUS_CLUSTER_VERSION: Final = 13


class CommitMissing(RuntimeError):
    """The machine lacks git, or the clone lacks the commit."""


def extract(commit, folder, paths=("app", "cluster_core", "clients/python/kotoba_client")):
    """Write the server's source, or ``paths``, at ``commit`` into ``folder``, and return that."""
    command = ["git", "archive", commit, *paths]
    try:
        archive = subprocess.run(command, cwd=ROOT, capture_output=True, check=True).stdout
    except (OSError, subprocess.CalledProcessError) as error:
        raise CommitMissing(f"git cannot read the commit {commit}") from error
    with tarfile.open(fileobj=io.BytesIO(archive)) as files:
        files.extractall(folder)
    if "cluster_core" in paths:
        shutil.copytree(Path(sys.prefix, "earlier"), folder, dirs_exist_ok=True)
    return folder


def python_path(source):
    """Return the argument of ``env`` that makes a program import from a source tree."""
    return f"PYTHONPATH={source}:{source}/app:{source}/clients/python"


def start_from(source, cluster):
    """Make all servers run an extracted source. Return their commands for it and for this tree."""
    path = python_path(source)
    current = {name: node.command for name, node in cluster.nodes.items()}
    previous = {name: ["env", path, *command] for name, command in current.items()}
    for name, node in cluster.nodes.items():
        node.command = previous[name]
    locate = "import kotoba_server; print(kotoba_server.__file__)"
    probe = ["env", path, sys.executable, "-P", "-c", locate]
    assert str(source) in subprocess.getoutput(shlex.join(probe))
    return previous, current
