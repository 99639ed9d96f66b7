"""Tests of backup verification for faults that file hashes cannot detect."""

from __future__ import annotations

import asyncio

import pytest
from msgspec.structs import replace

from cluster_core.errors import BackupDamaged
from cluster_core.graph.model.cid import cid_text
from cluster_core.jobs.archive.chains import Chain
from cluster_core.jobs.archive.repository import BackupRepository
from cluster_core.jobs.archive.rows import Row
from cluster_core.jobs.archive.verify import verify
from tests.cluster_core.jobs.archive.examples import deleted, edge, listed, shelve, updated, vertex
from tests.cluster_core.jobs.archive.memory_target import MemoryTarget

ADA, BOB = vertex("Ada", 1), vertex("Bob", 2)


@pytest.mark.parametrize(
    ("changes", "told"),
    [
        ([updated(updated(ADA, 11), 12)], "is missing, or there twice"),
        ([vertex("Ada", 11)], "is missing, or there twice"),
        ([deleted(BOB, 11)], "lacks its node"),
    ],
)
async def test_links_are_checked(changes: list[Row], told: str) -> None:
    repository = BackupRepository(MemoryTarget())
    full = await shelve(repository, None, 10, [ADA, BOB, edge(ADA, BOB, 3)])
    with pytest.raises(BackupDamaged, match=told):
        await verify(repository, Chain((full, await shelve(repository, 10, 20, changes)), 20))


async def test_a_page_missing_from_the_manifest_fails_the_checksum() -> None:
    repository = BackupRepository(MemoryTarget())
    full = await shelve(repository, None, 10, [ADA, BOB])
    with pytest.raises(BackupDamaged, match="do not match its checksum"):
        await verify(repository, Chain((replace(full, pages=full.pages[1:]),), 10))


async def test_no_read_is_left_in_flight_when_a_page_is_damaged() -> None:
    """With a real target, ``kotoba verify`` then ended by SIGABRT instead of with 1."""
    answered: list[str] = []

    class Damaged(MemoryTarget):
        async def get(self, name: str, bytes_max: int) -> bytes:
            await asyncio.sleep(0 if cid_text(full.pages[0]) in name else 0.01)
            answered.append(name)
            return b"no page"

    full = replace(listed(None, 10), pages=(b"1" * 32, b"2" * 32))
    with pytest.raises(BackupDamaged, match="is damaged"):
        await verify(BackupRepository(Damaged()), Chain((full,), 10))
    assert len(answered) == 2
