"""Synthetic history of another cluster: its rows, its backups and its graph at any time."""

from collections.abc import Sequence
from itertools import pairwise
from random import Random
from typing import Any, Final

from msgspec.structs import replace

from cluster_core.catalog.credentials import NO_ACCOUNTS, Accounts
from cluster_core.catalog.manifest_file import ArchivedIndex, ArchivedKey
from cluster_core.common.partitions import Partitions
from cluster_core.common.types import Digest, Timestamp
from cluster_core.graph.model.blocks import (
    decode_block,
    digest_of,
    first_edge_block,
    first_node_block,
    next_block,
)
from cluster_core.graph.model.records import VERTEX
from cluster_core.jobs.archive.manifests import Manifest, Span
from cluster_core.jobs.archive.repository import BackupRepository
from cluster_core.jobs.archive.rows import Row, content_of, hash_of, home_of, sum_of
from cluster_core.jobs.archive.segments import Segment, encode_page
from tests.cluster_core.jobs.archive.examples import created, deleted

__all__ = ["INDEXES", "PARTITIONS", "Past", "shelve"]

PARTITIONS: Final = 2
INDEXES: Final = (ArchivedIndex("Thing", "n"), ArchivedIndex("Thing", "key", ("key",)))
PAGE_ROWS: Final = 7


class Past:
    """A random history of ``changes`` steps, one millisecond apart, that ends at ``end``.

    Unique keys pass between vertices, and labels are added and removed.
    """

    def __init__(self, random: Random, end: Timestamp, changes: int = 90) -> None:
        self.rows: list[Row] = []
        self.times = [end - ((changes - step) << 16) for step in range(1, changes + 1)]
        self._random = random
        self._living: dict[Digest, Row] = {}
        for at in self.times:
            self._change(at)

    def graph(self, at: Timestamp) -> dict[Digest, Row]:
        """Return the rows that are live at ``at``."""
        newest = {row.entity: row for row in self.rows if row.written <= at}
        return {entity: row for entity, row in newest.items() if row.version is not None}

    async def back_up(
        self, repository: BackupRepository, ends: Sequence[Timestamp]
    ) -> list[Manifest]:
        """Write a full backup at the first of ``ends``, and incremental ones at the rest."""
        full = [replace(row, replaced=None) for row in self.graph(ends[0]).values()]
        backups = [await shelve(repository, None, ends[0], full)]
        for after, upto in pairwise(ends):
            rows = [row for row in self.rows if after < row.written <= upto]
            backups.append(await shelve(repository, after, upto, rows))
        return backups

    def _change(self, at: Timestamp) -> None:
        random, living = self._random, list(self._living.values())
        vertices = [row for row in living if content_of(row).kind == VERTEX]
        what = random.choice("vvveeeuuudd") if len(vertices) > 3 else "v"
        if what == "v":
            block = first_node_block(self._labels(), self._values(), random.randbytes(16))
            self._write(created(block, at))
        elif what == "e":
            ends = [row.entity for row in random.choices(vertices, k=2)]
            label = random.choice(["Thing", "TO"])
            block = first_edge_block(label, ends[0], ends[1], {"n": 1}, random.randbytes(16))
            self._write(created(block, at))
        elif what == "u":
            self._update(random.choice(living), at)
        else:
            gone = random.choice(living)
            for row in living:
                if row is gone or gone.entity in (content_of(row).ends or ()):
                    self._write(deleted(row, at))

    def _labels(self) -> list[str]:
        return self._random.choice([["Thing"], ["Thing"], ["Other", "Thing"], ["Other"], []])

    def _values(self) -> dict[str, Any]:
        taken = {content_of(row).properties.get("key") for row in self._living.values()}
        key = next(number for number in range(1_000) if number not in taken)
        return {"key": key, "n": self._random.randrange(5)}

    def _update(self, row: Row, at: Timestamp) -> None:
        assert row.version is not None
        content = decode_block(row.block) | {"properties": self._values()}
        if "labels" in content:
            content["labels"] = self._labels()
        block = next_block(content, row.entity, row.version)
        self._write(Row(row.entity, digest_of(block), at, row.created, block, None, hash_of(row)))

    def _write(self, row: Row) -> None:
        self.rows.append(row)
        self._living.pop(row.entity, None)
        if row.version is not None:
            self._living[row.entity] = row


async def shelve(
    repository: BackupRepository,
    after: Timestamp | None,
    upto: Timestamp,
    rows: Sequence[Row],
    *keys: ArchivedKey,
    accounts: Accounts = NO_ACCOUNTS,
) -> Manifest:
    """Write a backup of ``rows`` in small segments."""
    span = Span("past", after, upto)
    homes: list[list[Row]] = [[] for _ in range(PARTITIONS)]
    for row in rows:
        ends = row.ends if row.version is None else content_of(row).ends
        homes[home_of(row.entity, ends, Partitions(0, PARTITIONS))].append(row)
    pages = dict(
        encode_page(Segment(some[at : at + PAGE_ROWS]))
        for some in homes
        for at in range(0, len(some), PAGE_ROWS)
    )
    manifest = Manifest(
        span=span,
        partition_count=PARTITIONS,
        pages=tuple(pages),
        sums=tuple(map(sum_of, homes)),
        rows=len(rows),
        indexes=INDEXES,
        api_keys=keys,
        accounts=accounts,
    )
    await repository.begin(span)
    for name, packed in pages.items():
        await repository.put_page(span, name, packed)
    await repository.finish(manifest)
    return manifest
