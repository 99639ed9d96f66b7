"""What pip runs to build the project: the dashboard always, mypyc with ``KOTOBA_COMPILE=1``."""

from __future__ import annotations

import os
import shutil
import sys
import tempfile
from pathlib import Path
from typing import Any, Final

# Hatch runs this file by itself, and takes one such file for a wheel.
sys.path.insert(0, str(Path(__file__).parents[1]))

from clients.dashboard.hatch_build import DashboardHook
from compiling.build import CannotCompile, build

TOOLS: Final = ("mypy==2.4.1", "setuptools>=65")
"""Exactly the compiler that the tests ran over: another one makes other code."""


class CompilingHook(DashboardHook):
    _folder: Path | None = None

    def dependencies(self) -> list[str]:
        """mypyc checks types first, so it needs those of the libraries."""
        own = [*TOOLS, *self.metadata.core.dependencies] if _is_wanted() else []
        return [*super().dependencies(), *own]

    def initialize(self, version: str, build_data: dict[str, Any]) -> None:
        """An editable installation is never compiled: edits would have no effect."""
        super().initialize(version, build_data)
        if version == "editable" or not _is_wanted():
            return
        self._folder = Path(tempfile.mkdtemp(prefix="kotoba-compiling-"))
        try:
            for made in build(self._folder):
                build_data["force_include"][str(made)] = str(made.relative_to(self._folder))
        except CannotCompile as error:
            shutil.rmtree(self._folder)
            sys.exit(str(error))
        build_data.update(pure_python=False, infer_tag=True)

    def finalize(self, version: str, build_data: dict[str, Any], artifact_path: str) -> None:
        if self._folder is not None:
            shutil.rmtree(self._folder)


def _is_wanted() -> bool:
    return os.environ.get("KOTOBA_COMPILE") == "1"


def get_build_hook() -> type[CompilingHook]:
    return CompilingHook
