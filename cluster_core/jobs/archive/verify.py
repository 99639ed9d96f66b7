"""Offline verification of a backup chain, from its files alone.

- *Hashes*: every segment matches its manifest, every block matches its segment, and every block
  is a valid node or edge.
- *Checksums*: the rows of each partition add up to the checksum in the manifest.
- *Links*: every row replaces exactly the preceding live row, and every edge has both endpoints at
  the requested time.

The live entities of one database at a time are kept in memory, at about 200 bytes each.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import AsyncGenerator, Callable
from contextlib import aclosing
from typing import Final, NamedTuple

from cluster_core.common.partitions import Partitions
from cluster_core.common.types import Digest, Timestamp
from cluster_core.errors import BackupDamaged
from cluster_core.graph.model.cid import cid_text
from cluster_core.jobs.archive.chains import Chain
from cluster_core.jobs.archive.manifests import Manifest
from cluster_core.jobs.archive.repository import BackupRepository
from cluster_core.jobs.archive.rows import Row, added, content_of, hash_of, home_of, sum_of
from cluster_core.jobs.archive.segments import Segment

__all__ = ["Verified", "verify"]

AHEAD: Final = 4
"""The number of segments to prefetch."""

_HASH_BYTES: Final = 32


class Verified(NamedTuple):
    """A summary of the graph at the chain's timestamp."""

    vertices: int
    edges: int
    total: int
    """The checksum of the graph."""


class _Graph:
    """The live entities: each maps to its row hash, followed by both endpoints for an edge."""

    def __init__(self) -> None:
        self.lives: dict[Digest, bytes] = {}

    def take(self, row: Row, ends: tuple[Digest, ...]) -> None:
        before = self.lives.pop(row.entity, None)
        if row.replaced != (before and before[:_HASH_BYTES]):
            raise BackupDamaged(f"a version of {cid_text(row.entity)} is missing, or there twice")
        if row.version is not None:
            self.lives[row.entity] = b"".join((hash_of(row), *ends))

    def verified(self) -> Verified:
        edges = total = 0
        for entity, kept in self.lives.items():
            total += int.from_bytes(kept[:_HASH_BYTES], "big")
            if len(kept) > _HASH_BYTES:
                edges += 1
                for end in (kept[_HASH_BYTES:-_HASH_BYTES], kept[-_HASH_BYTES:]):
                    if len(self.lives.get(end, b"")) != _HASH_BYTES:
                        edge, vertex = cid_text(entity), cid_text(end)
                        raise BackupDamaged(f"the edge {edge} lacks its node {vertex}")
        return Verified(len(self.lives) - edges, edges, added(total))


async def verify(
    repository: BackupRepository, chain: Chain, on_rows: Callable[[int], None] = lambda rows: None
) -> Verified:
    """Verify each database of ``chain``, reporting progress to ``on_rows``, and return the totals.

    Raises BackupDamaged, TargetFailed, and NotFound as :meth:`Chain.databases` does.
    """
    graphs = [await _verify(repository, chain.of(name), on_rows) for name in chain.databases()]
    return Verified(
        sum(graph.vertices for graph in graphs),
        sum(graph.edges for graph in graphs),
        added(*(graph.total for graph in graphs)),
    )


async def _verify(
    repository: BackupRepository, chain: Chain, on_rows: Callable[[int], None]
) -> Verified:
    graph = _Graph()
    for part in chain.backups:
        try:
            await _take(repository, part, chain.as_of, graph, on_rows)
        except BackupDamaged as error:
            where = part.span.folder
            if part.stored_in is not None:
                where = f"the database `{part.database}` of {part.stored_in.folder}"
            raise BackupDamaged(f"in {where}, {error.detail}") from None
    return graph.verified()


async def _take(
    repository: BackupRepository,
    manifest: Manifest,
    as_of: Timestamp,
    graph: _Graph,
    on_rows: Callable[[int], None],
) -> None:
    partitions, rows = Partitions(0, manifest.partition_count), 0
    sums = [0] * partitions.count
    async with aclosing(_pages(repository, manifest)) as pages:
        async for page in pages:
            for row in page.rows:
                ends = row.ends if row.version is None else content_of(row).ends
                sums[home_of(row.entity, ends, partitions)] += sum_of((row,))
                if row.written <= as_of:
                    graph.take(row, ends[1:] if ends else ())
            rows += len(page.rows)
            on_rows(len(page.rows))
    for partition, (found, told) in enumerate(zip(sums, manifest.sums, strict=True)):
        if added(found) != told:
            raise BackupDamaged(f"the rows of partition {partition} do not match its checksum")
    if rows != manifest.rows:
        raise BackupDamaged(f"there are {rows} rows instead of {manifest.rows}")


async def _pages(repository: BackupRepository, manifest: Manifest) -> AsyncGenerator[Segment, None]:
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
