"""Compiles what ``modules.txt`` lists, always in a copy of the sources.

Python prefers an extension to the source beside it, however old it is. So none is ever written
beside sources that somebody edits.

``python -m compiling.build FOLDER`` brings a copy in that folder up to date, for ``PYTHONPATH``.
"""

from __future__ import annotations

import ast
import shutil
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Final

__all__ = ["ROOT", "CannotCompile", "build", "listed", "obstacles"]

ROOT: Final = Path(__file__).resolve().parents[1]
_PACKAGES: Final = ("app", "cluster_core")

# Asserts stay. Without the symbols for debuggers, which Python's own flags ask for, the compiler
# needs less time and memory.
_SETUP: Final = """\
import os
from mypyc.build import mypycify
from setuptools import setup

extensions = mypycify(
    ["--config-file=", "--ignore-missing-imports", *{modules!r}],
    opt_level=os.environ.get("MYPYC_OPT_LEVEL", "2"),
    debug_level="0",
    group_name="cluster_core.compiled",
)
setup(name="compiled", packages=[], ext_modules=extensions)
"""


class CannotCompile(Exception):
    """Says why, and what to do."""


def listed() -> list[str]:
    """The files to compile, from the root of the project."""
    lines = Path(__file__).with_name("modules.txt").read_text().splitlines()
    return [line for line in lines if line and not line.startswith("#")]


def obstacles(source: str) -> Iterator[str]:
    """The classes that mypyc would compile without a word, to something else: it drops keywords
    such as ``tag``, and the types of fields, by which msgspec and pydantic check what comes in."""
    for node in ast.walk(ast.parse(source)):
        if isinstance(node, ast.ClassDef):
            bases = {ast.unparse(base).rpartition(".")[2] for base in node.bases}
            if node.keywords or bases & {"Struct", "BaseModel"}:
                yield node.name


def build(folder: Path) -> list[Path]:
    """Copy the packages to ``folder`` and compile them there; the extensions. The C compiler runs
    only where the C has changed since the last time. Raises CannotCompile."""
    if (folder / "pyproject.toml").exists():
        raise CannotCompile(f"{folder} has sources: name a folder for a copy of them")
    for module in listed():
        if names := ", ".join(obstacles((ROOT / module).read_text())):
            raise CannotCompile(f"move {names} out of {module}, or take it out of modules.txt")
    for package in _PACKAGES:
        shutil.rmtree(folder / package, ignore_errors=True)
        shutil.copytree(ROOT / package, folder / package)
    if (ROOT / "openapi").exists():  # ``app`` looks for these documents beside itself
        shutil.copytree(ROOT / "openapi", folder / "openapi", dirs_exist_ok=True)
    (folder / "setup.py").write_text(_SETUP.format(modules=listed()))
    command = [sys.executable, "setup.py", "--quiet", "build_ext", "--inplace"]
    if subprocess.run(command, cwd=folder, check=False).returncode:
        raise CannotCompile(
            "compiling failed, as said above. It needs a C compiler and Python's headers (Debian: "
            "gcc and python3-dev); without KOTOBA_COMPILE neither is needed."
        )
    return sorted(path for package in _PACKAGES for path in (folder / package).rglob("*.so"))


if __name__ == "__main__":
    try:
        build(Path(sys.argv[1]))
    except CannotCompile as error:
        sys.exit(str(error))
