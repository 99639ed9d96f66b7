"""Data migrations: all that converts the stored data of earlier releases, in one ordered table.

The rest of the database knows only the current formats. Every migration is repeatable: it decides
from the data whether it applies, and may be interrupted anywhere.

Folders of formats 2 to 12 need no row, because their data is valid in format 13. Three kinds of old
data cannot be converted by one server alone, and so have readers in the engine: log entries that
were not yet applied, transactions that were staged (``txn/recovery.py``), and the stored forms of
privileges (``catalog/access/role_rules.py``).
"""

from collections.abc import Callable
from pathlib import Path
from typing import Final, NamedTuple

from cluster_core.catalog.manifest_file import format_in
from cluster_core.common.ports import Engine
from cluster_core.migrations import compatibility_level, format_1, manifests

__all__ = ["MIGRATIONS", "migrate", "migrate_manifest", "migrate_store", "needs_migration"]


class FolderMigration(NamedTuple):
    """Rewrites a data folder before its store is opened."""

    is_needed: Callable[[Path], bool]
    run: Callable[[Path], None]
    """Also called if it is not needed, to clean up after an interruption."""


class StoreMigration(NamedTuple):
    """Runs on the open store, before the server starts its replicas."""

    run: Callable[[Engine], None]


class ManifestMigration(NamedTuple):
    """Converts a ``backup.json`` from ``format`` to the next, as it is read."""

    format: int
    run: Callable[[bytes], bytes]


MIGRATIONS: Final = (
    FolderMigration(format_1.needs_migration, format_1.migrate),
    ManifestMigration(1, manifests.add_parts),
    ManifestMigration(2, manifests.renumber),
    ManifestMigration(3, manifests.renumber),
    StoreMigration(compatibility_level.report_loss),
)
"""Oldest first. Append a row for each change that needs a conversion, and never remove one."""


def needs_migration(folder: Path) -> bool:
    """Return whether ``folder`` must be rewritten. Changes no file. Raises StorageFailed."""
    return any(migration.is_needed(folder) for migration in _of_kind(FolderMigration))


def migrate(folder: Path) -> None:
    """Bring ``folder`` to the current format, durably.

    Raises StorageFailed if its store is damaged or in use, or the disk is full.
    """
    for migration in _of_kind(FolderMigration):
        migration.run(folder)


def migrate_store(engine: Engine) -> None:
    """Bring a store that has just been opened up to date. Raises storage errors."""
    for migration in _of_kind(StoreMigration):
        migration.run(engine)


def migrate_manifest(content: bytes) -> bytes:
    """Return ``backup.json`` in the current format, unless it is newer. Raises BackupDamaged."""
    format_ = format_in(content)
    for migration in _of_kind(ManifestMigration):
        if migration.format == format_:
            content, format_ = migration.run(content), format_ + 1
    return content


def _of_kind[Kind](kind: type[Kind]) -> list[Kind]:
    return [migration for migration in MIGRATIONS if isinstance(migration, kind)]
