"""The export folder: divides ``--export-dir`` among the databases.

The default database has the folder itself, except for ``databases``, in which each other one has a
subfolder. A database sees its own part in place of the whole, also when it reads from an import
folder that overlaps the export folder.
"""

import os
from contextlib import suppress
from pathlib import Path
from typing import Final, NamedTuple

from cluster_core.common.config import ImportConfig

__all__ = ["ExportFolder"]

_DATABASES: Final = "databases"


class ExportFolder(NamedTuple):
    """One database's part of the export folder. Its methods block, and raise OSError."""

    root: str
    subfolder: str
    """Empty for the default database."""

    @classmethod
    def of(cls, config: ImportConfig, subfolder: str) -> ExportFolder | None:
        return None if config.export_folder is None else cls(config.export_folder, subfolder)

    def own(self) -> Path:
        root = Path(os.path.realpath(self.root))
        return root / _DATABASES / self.subfolder if self.subfolder else root

    def create(self) -> None:
        """Create the subfolder. The root is the operator's to create."""
        if self.subfolder:
            for folder in ((own := self.own()).parent, own):
                folder.mkdir(exist_ok=True)

    def check(self, relative: Path) -> None:
        """Refuse a path without links, relative to :meth:`own`, that is another database's."""
        if not self.subfolder and relative.parts and relative.parts[0].casefold() == _DATABASES:
            raise PermissionError(0, f"`{_DATABASES}` is reserved for the other databases' exports")

    def relative(self, path: Path) -> Path | None:
        """Return ``path``, which has no links, relative to the root, or None if it is outside."""
        for parent in path.parents:
            with suppress(OSError):
                if parent.samefile(self.root):  # names may differ in case, or by a bind mount
                    return path.relative_to(parent)
        return None
