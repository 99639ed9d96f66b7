"""Database folders: where files derived from a database are kept. They are named by id only."""

import os
import re
from pathlib import Path
from typing import Final

__all__ = ["database_folder", "databases_in"]

_NAME: Final = re.compile(r"database-([1-9][0-9]{0,9})")


def database_folder(root: Path, database: int) -> Path:
    """Return the folder of ``database`` under ``root``. The default database uses ``root``."""
    return root / f"database-{database}" if database else root


def databases_in(root: Path) -> list[int]:
    """Return the databases that have a folder under ``root``. This blocks."""
    try:
        names = os.listdir(root)
    except OSError:
        return []
    return sorted(int(match[1]) for match in map(_NAME.fullmatch, names) if match)
