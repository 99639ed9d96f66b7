"""The folders in which a child process must look for this package and its libraries.

A program may have found them through ``sys.path``, which no child inherits. Folders with the
program's own modules are withheld, since a file such as ``regex.py`` would shadow a library.
"""

import os
import site
import sys
from contextlib import suppress
from importlib.util import find_spec
from pathlib import Path
from typing import Final

__all__ = ["module_command", "python_path"]

_PACKAGES: Final = ("kotoba_server", "cluster_core", "kotoba_client")
_RUN_MODULE: Final = (
    "import os, runpy, sys; sys.path[:0] = sys.argv.pop(1).split(os.pathsep); "
    "runpy.run_module(sys.argv.pop(1), run_name='__main__', alter_sys=True)"
)


def module_command(module: str) -> list[str]:
    """Return the equivalent of ``python -m module`` that searches in the order of this process.

    ``PYTHONPATH`` would put the libraries first, and an old backport could shadow a module.
    """
    own, standard = _own_folders(), Path(os.__file__).parent
    searched = [
        folder
        for folder in _searched()
        if folder in own or Path(folder).is_relative_to(standard) or _has_libraries(folder)
    ]
    folders = [*(folder for folder in own if folder not in searched), *searched]
    return [sys.executable, "-P", "-c", _RUN_MODULE, os.pathsep.join(folders), module]


def python_path() -> str:
    """Return a ``PYTHONPATH`` with this package, and with libraries that a child would miss."""
    libraries = list(filter(_has_libraries, _searched()))
    if {*site.getsitepackages(), site.getusersitepackages()}.issuperset(libraries):
        libraries = []
    return os.pathsep.join(dict.fromkeys([*_own_folders(), *libraries]))


def _own_folders() -> list[str]:
    origins = (spec.origin for spec in map(find_spec, _PACKAGES) if spec and spec.origin)
    return list(dict.fromkeys(str(Path(origin).absolute().parents[1]) for origin in origins))


def _searched() -> list[str]:
    folders = []
    for entry in sys.path:
        with suppress(FileNotFoundError):  # the working directory was deleted
            folders.append(os.path.abspath(entry))
    return list(dict.fromkeys(folders))


def _has_libraries(folder: str) -> bool:
    try:
        return any(name.endswith(".dist-info") for name in os.listdir(folder))
    except OSError:
        return False
