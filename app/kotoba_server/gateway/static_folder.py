"""Serves the files of a folder, alike with every supported release of Starlette."""

import os

from starlette.staticfiles import StaticFiles

__all__ = ["StaticFolder"]


class StaticFolder(StaticFiles):
    def lookup_path(self, path: str) -> tuple[str, os.stat_result | None]:
        """Find no file for a path with a NUL, for which older releases of Starlette raise."""
        return ("", None) if "\0" in path else super().lookup_path(path)
