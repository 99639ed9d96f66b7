"""Backup repository: the layout of backups in a target.

::

    <cluster>/<time>-full/job.json          written first, never overwritten
    <cluster>/<time>-full/<root>.car.zst    segments, not shared with other backups
    <cluster>/<time>-full/backup.json       written last, never overwritten; commits the backup
    <cluster>/<time>-increment/…
"""

import asyncio
import re
from contextlib import suppress
from typing import Final, NamedTuple

from cluster_core.catalog.manifest_file import CLUSTER_PATTERN
from cluster_core.common.hlc import COUNTER_BITS, COUNTER_MAX, TIMESTAMP_MAX, parse_timestamp
from cluster_core.common.ports import Target
from cluster_core.common.types import Digest, Timestamp
from cluster_core.errors import BackupDamaged, NotFound, TargetFailed, TooLarge
from cluster_core.graph.model.cid import cid_text
from cluster_core.jobs.archive.chains import Chain, chain_to, expired, of_cluster, of_database
from cluster_core.jobs.archive.manifests import (
    MANIFEST_BYTES_MAX,
    Manifest,
    Span,
    decode_manifest,
    encode_job,
    encode_manifest,
)
from cluster_core.jobs.archive.segments import PACKED_BYTES_MAX, Segment, decode_page
from cluster_core.migrations import migrate_manifest

__all__ = ["BackupRepository", "Catalogue", "time_of"]

JOB: Final = "job.json"
MANIFEST: Final = "backup.json"

AT_ONCE: Final = 16
"""The number of manifests fetched concurrently."""

UNFINISHED_KEPT: Final = 7 * 86_400_000 << COUNTER_BITS
"""An unfinished backup is kept for a week, since it may still be running."""

_FOLDER: Final = re.compile(r"[0-9]{13}\.([0-9]{5})-(full|increment)")


class Catalogue(NamedTuple):
    """The contents of a target, oldest first within each cluster."""

    backups: list[Manifest]
    unfinished: list[str]
    """Folders without ``backup.json``: running or abandoned backups."""
    damaged: dict[str, str]
    """Folders with an unreadable ``backup.json``, and the reason for each."""

    def chain(self, as_of: Timestamp | None = None, database: str | None = None) -> Chain:
        """Like :func:`~cluster_core.jobs.archive.chains.chain_to`, with no silent fallback if the
        newest backup is damaged. Raises BackupDamaged, NotFound and InvalidRequest.

        With ``database``, the chain has its parts. By default it ends where that database was last
        backed up, even if it was dropped since.
        """
        having = (one for one in self.backups if database is None or database in one.databases)
        newest = max((one.span.upto for one in having), default=0)
        for folder, why in self.damaged.items():
            if not self.backups or (as_of is None and time_of(folder) > newest):
                raise BackupDamaged(f"the newest backup, {folder}, cannot be used: {why}")
        backups = of_cluster(self.backups, None)
        return chain_to(backups if database is None else of_database(backups, database), as_of)

    def expired(self, before: Timestamp, now: Timestamp) -> list[str]:
        """Return the folders not needed for any time from ``before`` on, in a safe deletion order.

        Raises BackupDamaged if a manifest is unreadable, because its dependencies are unknown.
        """
        for folder, why in self.damaged.items():
            raise BackupDamaged(f"nothing can expire while {folder} is damaged: {why}")
        given_up = [one for one in self.unfinished if time_of(one) < now - UNFINISHED_KEPT]
        return [one.span.folder for one in expired(self.backups, before)] + given_up


class BackupRepository:
    """Reads and writes the backups in one target. Every method may raise TargetFailed."""

    def __init__(self, target: Target) -> None:
        self.target = target

    # Reading.

    async def catalogue(self, cluster: str | None = None) -> Catalogue:
        """List the backups of clusters whose id starts with ``cluster``. Other files are
        ignored.
        """
        return await self._read(await self._folders(cluster))

    async def chain(
        self,
        cluster: str | None = None,
        as_of: Timestamp | None = None,
        base: Timestamp = 0,
        database: str | None = None,
    ) -> Chain:
        """Like :meth:`Catalogue.chain`, but avoids reading every manifest.

        A month of increments may be 100,000 backups, so the first attempt reads only those between
        the two full backups around ``as_of``. With ``base``, the chain does not start at a full
        backup later than that time.
        """
        moment = TIMESTAMP_MAX if as_of is None else as_of
        folders = [
            folder
            for folder in await self._folders(cluster)
            if not (base and folder.endswith("-full") and base < time_of(folder) <= moment)
        ]
        if len({folder.partition("/")[0] for folder in folders}) == 1:
            fulls = [time_of(folder) for folder in folders if folder.endswith("-full")]
            begin = max((time for time in fulls if time <= moment), default=0)
            end = min((time for time in fulls if time > moment), default=TIMESTAMP_MAX)
            near = [folder for folder in folders if begin <= time_of(folder) <= end]
            with suppress(NotFound, BackupDamaged):
                return (await self._read(near)).chain(as_of, database)
        return (await self._read(folders)).chain(as_of, database)

    async def newest(self, known: Manifest) -> tuple[Manifest, bool]:
        """Return the newest readable backup of the cluster that has made ``known``, and whether a
        later one is damaged.
        """
        is_damaged = False
        for folder in sorted(await self._folders(known.span.cluster), key=time_of, reverse=True):
            if time_of(folder) <= known.span.upto:
                break
            try:
                found = await self.manifest(folder)
            except BackupDamaged:
                is_damaged = True
            else:
                if found is not None and found.span.cluster == known.span.cluster:
                    return found, is_damaged
        return known, is_damaged

    async def since(self, known: Manifest) -> list[Manifest]:
        """Return ``known`` and all later readable backups of its cluster."""
        cluster, upto = known.span.cluster, known.span.upto
        later = [folder for folder in await self._folders(cluster) if time_of(folder) > upto]
        return [known, *(await self._read(later)).backups]

    async def _folders(self, cluster: str | None) -> list[str]:
        return [
            f"{name}/{folder}"
            for name in await self.target.folders("")
            if name.startswith(cluster or "") and re.match(CLUSTER_PATTERN, name)
            for folder in await self.target.folders(name)
            if (match := _FOLDER.fullmatch(folder)) and int(match[1]) <= COUNTER_MAX
        ]

    async def _read(self, folders: list[str]) -> Catalogue:
        found = Catalogue([], [], {})
        for at in range(0, len(folders), AT_ONCE):
            some = folders[at : at + AT_ONCE]
            answers = await asyncio.gather(*map(self.manifest, some), return_exceptions=True)
            for folder, answer in zip(some, answers, strict=True):
                if isinstance(answer, BackupDamaged):
                    found.damaged[folder] = answer.detail
                elif isinstance(answer, BaseException):
                    raise answer
                elif answer is None:
                    found.unfinished.append(folder)
                else:
                    found.backups.append(answer)
        return found

    async def manifest(self, folder: str) -> Manifest | None:
        """Read a folder's manifest, or return None if it has none. Raises BackupDamaged."""
        content = await self.target.get(f"{folder}/{MANIFEST}", MANIFEST_BYTES_MAX)
        if content is None:
            return None
        manifest = decode_manifest(migrate_manifest(content))
        if manifest.span.folder != folder:
            raise BackupDamaged(f"{MANIFEST} belongs to {manifest.span.folder}")
        return manifest

    async def page(self, span: Span, name: Digest, stored_in: Span | None = None) -> Segment:
        """Read a segment. Raises BackupDamaged, also if it has timestamps outside ``span``.

        The segments of a part are in the folder of the backup ``stored_in``.
        """
        folder = (stored_in or span).folder
        packed = await self.target.get(f"{folder}/{_file(name)}", PACKED_BYTES_MAX)
        if packed is None:
            raise BackupDamaged(f"page {cid_text(name)} is missing")
        page = decode_page(packed, name)
        times = [row.written for row in page.rows] + [key.written for key in page.keys]
        if times and not (span.after or 0) < min(times) <= max(times) <= span.upto:
            raise BackupDamaged(f"page {cid_text(name)} has timestamps outside its backup")
        return page

    # Writing.

    async def begin(self, span: Span) -> None:
        """Write ``job.json``. Idempotent."""
        await self._create(span, JOB, encode_job(span))

    async def require_shared(self, span: Span) -> None:
        """Check that the backup was started in this target, and that create does not overwrite."""
        name, job = f"{span.folder}/{JOB}", encode_job(span)
        if await self.target.get(name, MANIFEST_BYTES_MAX) != job:
            raise TargetFailed(
                f"{JOB} of this backup is not in {self.target.url}: all servers must see the same "
                "folder or bucket there"
            )
        if await self.target.create(name, job):
            raise TargetFailed(
                f"{self.target.url} overwrites existing files: it must support create-if-absent"
            )

    async def put_page(self, span: Span, name: Digest, packed: bytes) -> None:
        await self.target.put(f"{span.folder}/{_file(name)}", packed)

    async def finish(self, manifest: Manifest) -> None:
        """Commit the backup. Idempotent. Raises BackupDamaged if written files have vanished, and
        TooLarge if readers would refuse the manifest.
        """
        there = set(await self.target.files(manifest.span.folder))
        missing = {JOB, *map(_file, manifest.pages)} - there
        if missing:
            raise BackupDamaged(
                f"{len(missing)} of the files that were written to {self.target.url} are gone"
            )
        if len(content := encode_manifest(manifest)) > MANIFEST_BYTES_MAX:
            raise TooLarge(
                f"a backup cannot list {len(manifest.pages):,} pages; choose fewer --databases",
                limit=MANIFEST_BYTES_MAX,
            )
        await self._create(manifest.span, MANIFEST, content)

    async def _create(self, span: Span, file: str, content: bytes) -> None:
        name = f"{span.folder}/{file}"
        if await self.target.create(name, content):
            return
        if await self.target.get(name, MANIFEST_BYTES_MAX) != content:
            raise BackupDamaged(f"{self.target.url} has another {name} already")

    async def remove(self, folder: str) -> None:
        """Delete a backup, starting with its manifest. Servers never call this."""
        for file in sorted(await self.target.files(folder), key=lambda file: file != MANIFEST):
            await self.target.delete(f"{folder}/{file}")


def time_of(folder: str) -> Timestamp:
    """Return the ``upto`` of the backup in a catalogue folder."""
    return parse_timestamp(folder.rpartition("/")[2].partition("-")[0])


def _file(name: Digest) -> str:
    return f"{cid_text(name)}.car.zst"
