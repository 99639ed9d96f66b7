"""Tests of backup verification for faults that file hashes cannot detect."""

import asyncio
from random import Random

import pytest
from msgspec.structs import replace

from cluster_core.errors import BackupDamaged
from cluster_core.graph.model.cid import cid_text
from cluster_core.jobs.archive import link_check, spill
from cluster_core.jobs.archive.chains import Chain
from cluster_core.jobs.archive.repository import BackupRepository
from cluster_core.jobs.archive.rows import Row, content_of, hash_of, sum_of
from cluster_core.jobs.archive.verify import Verified, verify
from tests.cluster_core.jobs.archive.examples import deleted, edge, listed, shelve, updated, vertex
from tests.cluster_core.jobs.archive.memory_target import MemoryTarget
from tests.seeds import reported_seed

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


def random_rows(random: Random) -> list[Row]:
    """A history from time 1 to 30, in which a row may be lost, repeated or lack an endpoint."""
    rows, live = [ADA, BOB], [ADA, BOB]
    for time in range(3, 31):
        nodes = [row for row in live if content_of(row).ends is None or random.random() < 0.01]
        if random.random() < 0.6 or len(nodes) < 2:
            is_edge = nodes and random.random() < 0.3
            row = edge(*random.choices(nodes, k=2), time) if is_edge else vertex(str(time), time)
        else:
            change = random.choice((updated, updated, deleted))
            row = change(live.pop(random.randrange(len(live))), time)
        live += [row] if row.version else []
        rows += [row] * random.choices((0, 1, 2), (2, 200, 1))[0]
    return rows


async def modelled(repository: BackupRepository, chain: Chain) -> Verified | str:
    """Replay the rows into a dictionary."""
    live: dict[bytes, Row] = {}
    for backup in chain.backups:
        pages = [await repository.page(backup.span, name) for name in backup.pages]
        for row in (row for page in pages for row in page.rows if row.written <= chain.as_of):
            before = live.pop(row.entity, None)
            if row.replaced != (before and hash_of(before)):
                which = f"in {backup.span.folder}, a version of {cid_text(row.entity)}"
                return f"{which} is missing, or there twice"
            if row.version:
                live[row.entity] = replace(row, replaced=None)
    edges = {entity: ends for entity, row in live.items() if (ends := content_of(row).ends)}
    for entity, ends in edges.items():
        for end in ends[1:]:
            if end not in live or end in edges:
                return f"the edge {cid_text(entity)} lacks its node {cid_text(end)}"
    return Verified(len(live) - len(edges), len(edges), sum_of(live.values()))


async def test_findings_agree_with_a_model_in_any_amount_of_memory(monkeypatch) -> None:
    random, outcomes, fractions = Random(reported_seed()), set(), []
    for _ in range(60):
        monkeypatch.setattr(spill, "BUFFER_BYTES", random.choice((1, 500, 9_000)))
        monkeypatch.setattr(link_check, "BUCKET_ROWS", random.choice((7, 12, 100)))
        monkeypatch.setattr(link_check, "JOINED_VERTICES", random.choice((6, 100)))
        rows, repository, backups = random_rows(random), BackupRepository(MemoryTarget()), []
        for after in (0, 10, 20):
            own = [row for row in rows if after < row.written <= after + 10]
            backups.append(await shelve(repository, after or None, after + 10, own))
        chain = Chain(tuple(backups), random.randint(21, 30))
        try:
            found = await verify(repository, chain, lambda done, _: fractions.append(done))
            assert fractions[-1] == pytest.approx(1)
        except BackupDamaged as error:
            found = error.detail
        assert found == await modelled(repository, chain)
        outcomes.add(found.split()[0] if isinstance(found, str) else "whole")
    assert len(outcomes) == 3


async def test_a_repeated_page_is_reported_before_the_checksum_that_it_breaks() -> None:
    repository = BackupRepository(MemoryTarget())
    full = await shelve(repository, None, 10, [ADA, BOB])
    with pytest.raises(BackupDamaged, match="there twice"):
        await verify(repository, Chain((replace(full, pages=full.pages * 2),), 10))
