"""Finished chunks in the ledger: their counts, failed rows, checksums and witnesses.

A witness is an entity that a file wrote. A rerun looks it up to notice deletions.
"""

import math
from collections.abc import Container, Iterable, Iterator, Sequence
from itertools import repeat
from typing import Final, NamedTuple

from cluster_core.graph.model.cid import parse_cid
from kotoba_server.importer.ledger.names import NodeNames
from kotoba_server.importer.ledger.state_file import StateFile
from kotoba_server.importer.model.rows import Key

__all__ = ["Chunks", "Counts", "RowError"]

_WITNESSES_MAX: Final = 1_000
"""Entities of a file that are looked up to notice deletions. The first chunk keeps this many."""
_WITNESSES_PER_CHUNK: Final = 50


class RowError(NamedTuple):
    line: int
    code: str
    detail: str


class Counts(NamedTuple):
    """Row counts of a chunk or a file."""

    rows: int = 0
    written: int = 0
    """Rows that did not fail."""
    created: int = 0
    changed: int = 0
    """For an update: ``created`` rows made a new entity, ``changed`` rows a new version."""


class Chunks:
    """The results of the chunks that the cluster has acknowledged."""

    def __init__(self, db: StateFile, names: NodeNames) -> None:
        self._db = db
        self._names = names

    def finish(
        self,
        file: int,
        chunk: int,
        counts: Counts,
        nodes: Sequence[tuple[Key, bytes]],
        errors: Sequence[RowError],
        total: int = 0,
    ) -> None:
        """Record an acknowledged chunk, the digests of its named ``nodes`` and, for a bulk load,
        its checksum ``total``.
        """
        if total:
            self._db.execute(
                "INSERT OR REPLACE INTO sums VALUES (?, ?, ?)", (file, chunk, f"{total:x}")
            )
        self._names.record(nodes)
        self._db.executemany(
            "INSERT OR REPLACE INTO errors VALUES (?, ?, ?, ?)",
            [(file, *error) for error in errors],
        )
        rows, written, created, changed = counts
        self._db.execute(
            "INSERT OR REPLACE INTO chunks VALUES (?, ?, ?, ?)", (file, chunk, rows, written)
        )
        self._db.execute(
            "INSERT OR REPLACE INTO merges VALUES (?, ?, ?, ?)", (file, chunk, created, changed)
        )
        self._db.commit()

    def finished(self, file: int) -> set[int]:
        found = self._db.execute("SELECT chunk FROM chunks WHERE file = ?", (file,))
        return {chunk for (chunk,) in found}

    def counts(self, file: int) -> Counts:
        """Return the totals of the file's finished chunks."""
        found = self._db.execute(
            "SELECT coalesce(sum(rows), 0), coalesce(sum(written), 0), coalesce(sum(created), 0), "
            "coalesce(sum(changed), 0) FROM chunks LEFT JOIN merges USING (file, chunk) "
            "WHERE file = ?",
            (file,),
        ).fetchone()
        return Counts(*found)

    def sums(self) -> Iterator[int]:
        """Yield the checksums of a bulk load's finished chunks."""
        return (int(total, 16) for (total,) in self._db.execute("SELECT total FROM sums"))

    def add_witnesses(self, file: int, chunk: int, entities: Sequence[str | bytes]) -> None:
        """Keep a sample of the CIDs or digests of a chunk that is about to be finished."""
        wanted = _WITNESSES_PER_CHUNK if chunk else _WITNESSES_MAX
        sample = entities[:: max(1, math.ceil(len(entities) / wanted))]
        kept = (parse_cid(entity) if isinstance(entity, str) else entity for entity in sample)
        self._db.executemany(
            "INSERT OR IGNORE INTO witnesses VALUES (?, ?)", zip(repeat(file), kept)
        )

    def witnesses(self, file: int) -> list[bytes]:
        """Return a sample of the entities that the file wrote."""
        found = self._db.execute(
            "SELECT digest FROM witnesses WHERE file = ? LIMIT ?", (file, _WITNESSES_MAX)
        )
        return [digest for (digest,) in found]

    def error_count(self) -> int:
        count: int = self._db.execute("SELECT count(*) FROM errors").fetchone()[0]
        return count

    def errors(self, only: Container[bytes] | None = None) -> Iterator[tuple[str, RowError]]:
        """Yield the failed rows with their file names; ``only`` selects files by identity."""
        found = self._db.execute(
            "SELECT identity, name, line, code, detail FROM errors JOIN files USING (file) "
            "ORDER BY file, line"
        )
        for identity, name, line, code, detail in found:
            if only is None or identity in only:
                yield name, RowError(line, code, detail)

    def failed_lines(self, file: int, first: int, last: int) -> set[int]:
        return self._lines("errors", file, first, last)

    def may_retry(self, file: int) -> bool:
        """Return whether another pass over this finished file would retry edges."""
        found = self._db.execute(
            "SELECT 1 FROM errors JOIN files USING (file) "
            "WHERE file = ? AND done AND code = 'unknown_key'",
            (file,),
        )
        return found.fetchone() is not None

    def cancel_retries(self, file: int, lines: Iterable[int]) -> None:
        """Record that the graph has the edges of these failed rows."""
        self._db.executemany(
            "UPDATE errors SET code = 'already_exists', detail = 'the edge was added later' "
            "WHERE file = ? AND line = ? AND code = 'unknown_key'",
            zip(repeat(file), lines),
        )

    def retries(self, file: int, first: int, last: int) -> set[int]:
        """Return the lines of this range that the current pass sends again."""
        return self._lines("retries", file, first, last)

    def _lines(self, table: str, *file_and_range: int) -> set[int]:
        found = self._db.execute(
            f"SELECT line FROM {table} WHERE file = ? AND line BETWEEN ? AND ?", file_and_range
        )
        return {line for (line,) in found}
