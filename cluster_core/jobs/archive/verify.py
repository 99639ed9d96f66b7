"""Offline verification of a backup chain, from its files alone.

- *Hashes*: every segment matches its manifest, every block matches its segment, and every block
  is a valid node or edge.
- *Checksums*: the rows of each partition add up to the checksum in the manifest.
- *Links*: every row replaces exactly the preceding live row, and every edge has both endpoints at
  the requested time.

Each segment is read once. Links are checked afterwards, one database at a time (``link_check.py``).
"""

import asyncio
from collections import deque
from collections.abc import AsyncGenerator, Callable
from contextlib import aclosing, closing
from itertools import compress
from typing import Final, NamedTuple

from cluster_core.common.partitions import Partitions
from cluster_core.common.types import Digest
from cluster_core.errors import BackupDamaged
from cluster_core.graph.model.cid import cid_text
from cluster_core.jobs.archive.block_check import validated_ends
from cluster_core.jobs.archive.chains import Chain
from cluster_core.jobs.archive.link_check import LinkCheck, RowPlace
from cluster_core.jobs.archive.manifests import Manifest
from cluster_core.jobs.archive.repository import BackupRepository
from cluster_core.jobs.archive.rows import Row, added, content_of, hash_of
from cluster_core.jobs.archive.segments import PAGE_ROWS_MAX, Segment

__all__ = ["Verified", "verify"]

AHEAD: Final = 4
"""The number of segments to prefetch."""

LINK_SHARE: Final = 0.1
"""The link check's share of the time, for estimates."""

OnProgress = Callable[[float, int], None]
"""Gets the fraction of all work that is done, and the number of rows read since the last call."""


class Verified(NamedTuple):
    """A summary of the graph at the chain's timestamp."""

    vertices: int
    edges: int
    total: int
    """The checksum of the graph."""


async def verify(
    repository: BackupRepository, chain: Chain, on_progress: OnProgress = lambda done, rows: None
) -> Verified:
    """Verify each database of ``chain``, and return the totals.

    Raises BackupDamaged, TargetFailed, and NotFound as :meth:`Chain.databases` does.
    """
    chains = [chain.of(name) for name in chain.databases()]
    progress = _Progress(sum(map(_rows_in, chains)), on_progress)
    graphs = [await _Verifier(repository, own, progress).run() for own in chains]
    return Verified(
        sum(graph.vertices for graph in graphs),
        sum(graph.edges for graph in graphs),
        added(*(graph.total for graph in graphs)),
    )


def _rows_in(chain: Chain) -> int:
    """Return the declared number of rows, as far as the segments can hold them."""
    return sum(min(part.rows, len(part.pages) * PAGE_ROWS_MAX) for part in chain.backups)


class _Progress:
    def __init__(self, rows: int, on_progress: OnProgress) -> None:
        self._rows = max(rows, 1)
        self._on_progress = on_progress
        self._done = 0.0

    def add(self, *, read: int = 0, linked: float = 0) -> None:
        self._done += (read * (1 - LINK_SHARE) + linked * LINK_SHARE) / self._rows
        self._on_progress(self._done, read)


class _Verifier:
    """Verifies the chain of one database, and reports the first damage in the order of its rows."""

    def __init__(self, repository: BackupRepository, chain: Chain, progress: _Progress) -> None:
        self._repository = repository
        self._chain = chain
        self._progress = progress
        rows = _rows_in(chain)
        self._links = LinkCheck(rows, lambda share: progress.add(linked=share * rows))
        self._pages: list[tuple[Manifest, Digest]] = []
        self._total = 0

    async def run(self) -> Verified:
        with closing(self._links) as links:
            for part in self._chain.backups:
                try:
                    await self._read(part)
                except BackupDamaged as error:
                    await self._check_versions()
                    raise _damage_in(part, error.detail) from None
            await self._check_versions()
            await self._check_ends()
        return Verified(links.vertices, links.edges, added(self._total))

    async def _read(self, part: Manifest) -> None:
        sums, count, names = [0] * part.partition_count, 0, iter(part.pages)
        async with aclosing(_pages(self._repository, part)) as pages:
            async for page in pages:
                self._add(page.rows, sums)
                self._pages.append((part, next(names)))
                count += len(page.rows)
                self._progress.add(read=len(page.rows))
        for partition, (found, declared) in enumerate(zip(sums, part.sums, strict=True)):
            if added(found) != declared:
                raise BackupDamaged(f"the rows of partition {partition} do not match its checksum")
        if count != part.rows:
            raise BackupDamaged(f"there are {count} rows instead of {part.rows}")

    def _add(self, rows: list[Row], sums: list[int]) -> None:
        """Add rows to ``sums``, and those up to the chain's time to the graph."""
        ends = validated_ends(rows)
        hashes = [hash_of(row) if row.version else b"" for row in rows]
        terms = list(map(int.from_bytes, hashes))
        # An edge is stored with its source.
        owners = [joined or row.entity for row, joined in zip(rows, ends, strict=True)]
        for at, home in enumerate(Partitions(0, len(sums)).of_each(owners)):
            if replaced := rows[at].replaced:
                terms[at] -= int.from_bytes(replaced)
            sums[home] += terms[at]
        mask = self._are_visible(rows)
        self._total += sum(compress(terms, mask))
        visible = [*compress(rows, mask)], [*compress(hashes, mask)], [*compress(ends, mask)]
        self._links.add(len(self._pages), *visible)

    def _are_visible(self, rows: list[Row]) -> list[bool]:
        as_of = self._chain.as_of
        return [row.written <= as_of for row in rows]

    async def _check_versions(self) -> None:
        if place := await self._links.broken_chain():
            part, row = await self._row_at(place)
            why = f"a version of {cid_text(row.entity)} is missing, or there twice"
            raise _damage_in(part, why) from None

    async def _check_ends(self) -> None:
        if dangling := await self._links.dangling_edge():
            place, end = dangling
            _, row = await self._row_at(place)
            vertex = getattr(content_of(row).ends, end)
            raise BackupDamaged(
                f"the edge {cid_text(row.entity)} lacks its node {cid_text(vertex)}"
            )

    async def _row_at(self, place: RowPlace) -> tuple[Manifest, Row]:
        part, name = self._pages[place.page]
        rows = (await self._repository.page(part.span, name, part.stored_in)).rows
        return part, [*compress(rows, self._are_visible(rows))][place.row]


def _damage_in(part: Manifest, detail: str) -> BackupDamaged:
    where = part.span.folder
    if part.stored_in is not None:
        where = f"the database `{part.database}` of {part.stored_in.folder}"
    return BackupDamaged(f"in {where}, {detail}")


async def _pages(repository: BackupRepository, manifest: Manifest) -> AsyncGenerator[Segment]:
    asked: deque[asyncio.Future[Segment]] = deque()
    try:
        for name in manifest.pages:
            page = repository.page(manifest.span, name, manifest.stored_in)
            asked.append(asyncio.ensure_future(page))
            if len(asked) > AHEAD:
                yield await asked.popleft()
        while asked:
            yield await asked.popleft()
    finally:
        # Cancelling would not stop their threads, so wait for them.
        await asyncio.gather(*asked, return_exceptions=True)
