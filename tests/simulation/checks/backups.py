"""Backup checker: each backup must hold exactly the graph that was committed at its timestamp."""

from collections.abc import Mapping

from cluster_core.common.ports import Target
from cluster_core.common.types import Digest, Timestamp
from cluster_core.errors import BackupDamaged
from cluster_core.jobs.archive.chains import Chain, stretches, sums_of
from cluster_core.jobs.archive.manifests import Manifest
from cluster_core.jobs.archive.repository import BackupRepository
from cluster_core.jobs.archive.rows import Row, added
from cluster_core.jobs.archive.verify import verify

__all__ = ["Versions", "compare_backups", "rows_of"]

Versions = Mapping[tuple[Timestamp, Digest], Digest | None]
"""The version that each entity got at each commit timestamp. None is a deletion."""


async def compare_backups(target: Target, versions: Versions) -> list[Manifest]:
    """Check every backup in ``target`` against ``versions``, and return the manifests."""
    repository = BackupRepository(target)
    found = await repository.catalogue()
    assert not found.damaged, found.damaged
    try:
        for backup in found.backups:
            _compare(backup, await rows_of(repository, backup), versions)
        for chain in stretches(found.backups):
            verified = await verify(repository, Chain(tuple(chain), chain[-1].span.upto))
            assert verified.total == added(*sums_of(chain)), "the sums are not those of the graph"
    except BackupDamaged as error:
        raise AssertionError(error.detail) from None
    return found.backups


async def rows_of(repository: BackupRepository, backup: Manifest) -> list[Row]:
    return [row for name in backup.pages for row in (await repository.page(backup.span, name)).rows]


def _compare(backup: Manifest, rows: list[Row], versions: Versions) -> None:
    span = backup.span
    archived = {(row.written, row.entity): row.version for row in rows}
    committed = {at: one for at, one in versions.items() if (span.after or 0) < at[0] <= span.upto}
    assert len(archived) == len(rows), f"{span.folder} has a row twice"
    assert archived.items() <= committed.items(), f"{span.folder} has what was never committed"
    assert _graph(archived) == _graph(committed), f"{span.folder} has another graph"
    if span.after is not None:
        # An entity that is created and deleted in one transaction has no row.
        missing = [at for at in committed.keys() - archived.keys() if _matters(at, versions)]
        assert not missing, f"{span.folder} lacks {len(missing)} changes"


def _graph(versions: Versions) -> dict[Digest, tuple[Timestamp, Digest]]:
    newest = {entity: (written, versions[written, entity]) for written, entity in sorted(versions)}
    return {entity: (written, one) for entity, (written, one) in newest.items() if one is not None}


def _matters(at: tuple[Timestamp, Digest], versions: Versions) -> bool:
    return versions[at] is not None or any(one < at and one[1] == at[1] for one in versions)
