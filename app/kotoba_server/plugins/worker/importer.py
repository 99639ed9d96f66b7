"""The import hook for the sources that the server has sent, in a worker and its process pools.

A pool pickles a function by its module's name. With the start methods ``spawn`` and ``forkserver``,
its processes import that module again. They get no import hooks from their parent, but they do get
a pickle of ``sys.path``. So an entry of that list carries the sources.
"""

import sys
from importlib.abc import Loader, MetaPathFinder
from importlib.machinery import ModuleSpec
from types import ModuleType
from typing import Final

__all__ = ["PREFIX", "SourceImporter"]

PREFIX: Final = "kotoba_plugin_"
"""Precedes the module name of a plugin, so that ``networkx.py`` can import ``networkx``."""


class SourceImporter(MetaPathFinder, Loader):
    def __init__(self, root: str, sources: dict[str, bytes]) -> None:
        self._root, self._sources = root, sources

    def install(self) -> None:
        sys.meta_path.append(self)
        entry = _PathEntry("<kotoba plugins>")
        entry.importer = self
        sys.path.append(entry)

    def find_spec(self, fullname: str, path: object, target: object = None) -> ModuleSpec | None:
        stem = fullname.removeprefix(PREFIX).replace(".", "/")
        is_package = any(file.startswith(f"{stem}/") for file in self._sources)
        file = f"{stem}/__init__.py" if is_package else f"{stem}.py"
        if fullname.startswith((PREFIX, "_")) and (is_package or file in self._sources):
            return ModuleSpec(fullname, self, loader_state=file, is_package=is_package)
        return None

    def exec_module(self, module: ModuleType) -> None:
        assert module.__spec__ is not None
        file = module.__spec__.loader_state
        path = module.__file__ = self._root + file
        exec(compile(self._sources.get(file, b""), path, "exec", dont_inherit=True), vars(module))


class _PathEntry(str):
    """Names no folder. Unpickling it adds its importer to the import hooks."""

    __slots__ = ("importer",)
    importer: SourceImporter

    def __getstate__(self) -> SourceImporter:
        return self.importer

    def __setstate__(self, importer: SourceImporter) -> None:
        self.importer = importer
        if not any(isinstance(finder, SourceImporter) for finder in sys.meta_path):
            sys.meta_path.append(importer)
