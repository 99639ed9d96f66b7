"""Migration of a format-1 data folder, whose keys name entities by whole digests.

Each server converts its own folder, offline, without its peers. ``old_store.py`` reads it,
``records.py`` converts its contents, and ``folder.py`` replaces the files safely.

They are imported on demand: they need POSIX, and ``kotoba`` reads backups on Windows too.
"""

from pathlib import Path

__all__ = ["migrate", "needs_migration"]


def needs_migration(path: Path) -> bool:
    from cluster_core.migrations.format_1 import folder

    return folder.needs_migration(path)


def migrate(path: Path) -> None:
    from cluster_core.migrations.format_1 import folder

    folder.migrate(path)
