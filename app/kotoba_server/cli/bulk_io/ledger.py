"""Import checkpoint ledger: a SQLite state file that makes an import resumable.

It holds the CID of every node by its name in the files (so memory does not grow with their number),
the finished chunks, and the failed rows. A chunk and its results are recorded in one transaction
after the cluster has acknowledged it. An interruption loses at most the record of the chunks in
flight. They are sent again with the same Idempotency-Key and nonces, and so create no duplicates.

A bulk load may record its nodes earlier, because it cannot finish without them.

A finished file is *reopened* for another pass if rows were appended to it, or if its edges lacked
nodes that may exist now. Tables are only ever added, so older state files open as they are.
"""

from __future__ import annotations

import math
import secrets
import sqlite3
from collections import defaultdict
from collections.abc import Container, Iterable, Iterator, Mapping, Sequence
from contextlib import closing
from hashlib import sha256
from itertools import repeat
from pathlib import Path
from typing import Any, Final, NamedTuple

from cluster_core.graph.model.cid import parse_cid
from kotoba_server.cli.bulk_io.rows import Key, Names

__all__ = ["Counts", "FileProgress", "FileRecord", "Ledger", "LedgerFailed", "Place", "RowError"]

_SCHEMA: Final = """
CREATE TABLE IF NOT EXISTS facts (name TEXT PRIMARY KEY, value TEXT NOT NULL) WITHOUT ROWID;
CREATE TABLE IF NOT EXISTS files (
    file INTEGER PRIMARY KEY AUTOINCREMENT, identity BLOB UNIQUE NOT NULL, name TEXT NOT NULL,
    chunk_rows INTEGER NOT NULL, done INTEGER NOT NULL DEFAULT 0);
CREATE TABLE IF NOT EXISTS chunks (
    file INTEGER, chunk INTEGER, rows INTEGER NOT NULL, written INTEGER NOT NULL,
    PRIMARY KEY (file, chunk)) WITHOUT ROWID;
CREATE TABLE IF NOT EXISTS errors (
    file INTEGER, line INTEGER, code TEXT NOT NULL, detail TEXT NOT NULL,
    PRIMARY KEY (file, line)) WITHOUT ROWID;
CREATE TABLE IF NOT EXISTS nodes (
    key TEXT PRIMARY KEY, file INTEGER NOT NULL, line INTEGER NOT NULL, digest BLOB) WITHOUT ROWID;
CREATE TABLE IF NOT EXISTS merges (
    file INTEGER, chunk INTEGER, created INTEGER NOT NULL, changed INTEGER NOT NULL,
    PRIMARY KEY (file, chunk)) WITHOUT ROWID;
CREATE TABLE IF NOT EXISTS merged_rows (
    identity BLOB PRIMARY KEY, file INTEGER NOT NULL, line INTEGER NOT NULL) WITHOUT ROWID;
CREATE TABLE IF NOT EXISTS sums (
    file INTEGER, chunk INTEGER, total TEXT NOT NULL, PRIMARY KEY (file, chunk)) WITHOUT ROWID;
CREATE TABLE IF NOT EXISTS witnesses (
    file INTEGER, digest BLOB, PRIMARY KEY (file, digest)) WITHOUT ROWID;
CREATE TABLE IF NOT EXISTS passes (
    file INTEGER PRIMARY KEY, pass INTEGER NOT NULL DEFAULT 0, size INTEGER, last_line INTEGER,
    node_passes INTEGER NOT NULL DEFAULT 0, appended INTEGER NOT NULL DEFAULT 0);
CREATE TABLE IF NOT EXISTS retries (
    file INTEGER, line INTEGER, PRIMARY KEY (file, line)) WITHOUT ROWID;
CREATE TABLE IF NOT EXISTS admitted (identity BLOB PRIMARY KEY) WITHOUT ROWID;
"""
_FILE_TABLES: Final = (
    *("files", "chunks", "errors", "nodes", "merges", "merged_rows", "sums"),
    *("witnesses", "passes", "retries"),
)
_TABLES: Final = ("facts", "admitted", *_FILE_TABLES)
_EARLIER_PASSES: Final = -1
"""The number of a chunk that holds the counts of a reopened file's earlier passes."""
_ALL_LINES: Final = 1 << 62
"""The last line of a file that was finished before last lines were recorded."""
_WITNESSES_MAX: Final = 1_000
"""Entities of a file that are looked up to notice deletions. The first chunk keeps this many."""
_WITNESSES_PER_CHUNK: Final = 50
_FORMAT: Final = "2"
"""Must also increase if a chunk that is sent again would get different CIDs than before."""
_VARIABLES_MAX: Final = 999
"""Variables per statement that every build of SQLite allows."""
_CACHE_KIB: Final = 65_536
"""Size of SQLite's page cache."""
_RECENT_MAX: Final = 500_000
"""Node digests that are cached in memory (about 80 MB). A look-up in the file takes as
long as all other work for one end of an edge.
"""
_RECENT_MAX_AT_FIRST: Final = 2_000_000
"""The same for a bulk load, where two look-ups take as long as all other work for an edge."""


class LedgerFailed(Exception):
    """The state file cannot be used."""


class RowError(NamedTuple):
    line: int
    code: str
    detail: str


class Place(NamedTuple):
    """The file and line of a row."""

    file: int
    name: str
    """The file's name."""
    line: int

    def seen_from(self, file: int) -> str:
        return f"line {self.line}" + ("" if self.file == file else f" of {self.name}")


class Counts(NamedTuple):
    """Row counts of a chunk or a file."""

    rows: int = 0
    written: int = 0
    """Rows that did not fail."""
    created: int = 0
    changed: int = 0
    """For an update: ``created`` rows made a new entity, ``changed`` rows a new version."""


class FileProgress(NamedTuple):
    """The recorded state of one input file."""

    file: int
    chunk_rows: int
    done: bool
    pass_: int = 0
    after_line: int = 0
    """This pass takes the rows after this line, and the retries."""
    earlier: int = 0
    """Rows that earlier passes wrote."""


class FileRecord(NamedTuple):
    """A file that was begun. ``size`` and ``last_line`` are those of its last finished pass."""

    file: int
    identity: bytes
    name: str
    done: bool
    size: int | None
    last_line: int


class Ledger:
    """The open state file. One process uses it at a time; calls block for a few milliseconds."""

    def __init__(self, path: Path) -> None:
        self.path = path
        self._recent: defaultdict[str, dict[str, bytes]] = defaultdict(dict)
        """Cached digests, by ID space and name."""
        try:
            self._db = sqlite3.connect(path, timeout=0.5, isolation_level=None)
            self._db.execute("PRAGMA locking_mode = EXCLUSIVE")
            self._db.execute("PRAGMA journal_mode = WAL")
            # A power failure (but not a process crash) may lose a commit. Its chunk is then sent
            # again, which creates no duplicates.
            self._db.execute("PRAGMA synchronous = NORMAL")
            self._db.execute(f"PRAGMA cache_size = -{_CACHE_KIB}")
            self._db.executescript(_SCHEMA)
            self._db.execute("BEGIN IMMEDIATE")
        except sqlite3.DatabaseError as error:
            busy = "locked" in str(error)
            why = "another import uses it" if busy else f"this is not a state file ({error})"
            raise LedgerFailed(f"{path}: {why}") from None
        if self._fact("format") is None:
            self._begin()
        if self._fact("format") != _FORMAT:
            raise LedgerFailed(f"{path}: written by another version of kotoba")
        self._commit()

    def _begin(self) -> None:
        self._set("format", _FORMAT)
        self._set("import", secrets.token_hex(16))

    def forget(self) -> None:
        """Reset the ledger, so that the next import starts from the beginning."""
        self._empty()
        self._commit()

    def _empty(self) -> None:
        self._recent.clear()
        for table in _TABLES:
            self._db.execute(f"DELETE FROM {table}")
        self._begin()

    def close(self) -> None:
        """Close the file, discarding whatever was not committed."""
        self._db.rollback()
        self._db.close()

    @property
    def cluster_id(self) -> str | None:
        return self._fact("cluster") or None  # Earlier releases stored "" for a forming cluster.

    @property
    def is_update(self) -> bool:
        return self._fact("update") is not None

    def require_no_update(self) -> None:
        if self.is_update:
            raise LedgerFailed(
                f"{self.path} belongs to an import with --update; use another --state"
            )

    def copy_for_cluster(self) -> Path:
        """Copy the state to a file that is named after its cluster, and return that path."""
        path = self.path.with_name(f"{self.path.name}.{(self.cluster_id or '')[:12]}")
        self._db.execute("COMMIT")
        try:
            with closing(sqlite3.connect(path)) as copy:
                self._db.backup(copy)
        finally:
            self._db.execute("BEGIN IMMEDIATE")
        return path

    def begin_again(self, identities: Sequence[bytes]) -> None:
        """Reset the ledger for ``--again``, and remember the files until :meth:`finish_again`."""
        self._empty()
        self._set("again", _digest_of(identities))
        self._commit()

    def is_resuming_again(self, cluster_id: str, identities: Sequence[bytes]) -> bool:
        """Return whether the same command with ``--again`` was interrupted."""
        return (self.cluster_id, self._fact("again")) == (cluster_id, _digest_of(identities))

    def finish_again(self) -> None:
        self._db.execute("DELETE FROM facts WHERE name = 'again'")
        self._commit()

    def bind(self, cluster_id: str) -> None:
        """Bind the ledger to a cluster. Raises LedgerFailed if it belongs to another."""
        self.require_no_update()
        known = self.cluster_id
        if known is not None and known != cluster_id:
            raise LedgerFailed(
                f"{self.path} belongs to an import into another cluster ({known[:12]}). To import "
                "into this one from the start, add --again; to merge into it, add --update"
            )
        self._set("cluster", cluster_id)

    def begin_update(self, update: str, now: str) -> str:
        """Resume the update that the text ``update`` identifies, or start it ``now``.

        Returns its start time. The state of a different update is discarded, since merges can be
        repeated.
        """
        if self._fact("update") is None and self._fact("cluster") is not None:
            raise LedgerFailed(
                f"{self.path} belongs to an import without --update; use another --state"
            )
        if self._fact("update") != update:
            self.forget()
            self._set("update", update)
            self._set("began", now)
            self._commit()
        began = self._fact("began")
        assert began is not None
        return began

    def require_no_other_import(self) -> None:
        """Raise LedgerFailed if an import without --bulk has used this ledger."""
        has_files = self._db.execute("SELECT 1 FROM files").fetchone() is not None
        if has_files and self._fact("initial") is None:
            raise LedgerFailed(
                f"{self.path} belongs to an import without --bulk, and --bulk needs a new cluster"
            )

    @property
    def next_import_id(self) -> str:
        """The id for a new bulk load.

        The cluster is asked before the id is stored, because it may refuse. The id is
        deterministic, so a client that missed the response derives the same one again.
        """
        return sha256(self.import_id.encode()).hexdigest()[:32]

    def begin_bulk_load(self) -> None:
        """Reset the ledger for a bulk load that the cluster has accepted."""
        import_id = self.next_import_id
        self._empty()
        self._set("import", import_id)
        self._set("initial", "begun")
        self._commit()

    def finish_bulk_load(self) -> None:
        self._set("initial", "done")
        self._commit()

    @property
    def _is_bulk_load(self) -> bool:
        """True while a bulk load is unfinished."""
        return self._fact("initial") == "begun"

    @property
    def is_finished_bulk_load(self) -> bool:
        return self._fact("initial") == "done"

    def require_no_bulk_load(self) -> None:
        """Raise LedgerFailed during an unfinished bulk load, whose rows may yet be discarded."""
        if not self._is_bulk_load:
            return
        if self._db.execute("SELECT 1 FROM files").fetchone() is None:
            self.forget()  # it has sent nothing
        else:
            raise LedgerFailed(
                f"{self.path} belongs to an unfinished bulk load: resume it with --bulk or, if "
                "that was given up, add --again"
            )

    def sums(self) -> Iterator[int]:
        """Yield the checksums of a bulk load's finished chunks."""
        return (int(total, 16) for (total,) in self._db.execute("SELECT total FROM sums"))

    @property
    def import_id(self) -> str:
        """A random id that is part of every Idempotency-Key."""
        value = self._fact("import")
        assert value is not None
        return value

    def _fact(self, name: str) -> str | None:
        found = self._db.execute("SELECT value FROM facts WHERE name = ?", (name,)).fetchone()
        return None if found is None else found[0]

    def _set(self, name: str, value: str) -> None:
        self._db.execute("INSERT OR REPLACE INTO facts VALUES (?, ?)", (name, value))

    def _commit(self) -> None:
        self._db.execute("COMMIT")
        self._db.execute("BEGIN IMMEDIATE")

    # Files and chunks

    def open_file(
        self, identity: bytes, name: str, chunk_rows: int, *, retries: bool = True
    ) -> FileProgress:
        """Return the progress of the file with ``identity``, registering it if it is new.

        A file keeps its chunk size once begun, because the Idempotency-Keys depend on it. A
        finished file in which every row failed starts again under a new number: what its rows
        lacked, such as the end nodes of edges, may exist now. Without ``retries``, no file is
        reopened just for its failed edges.
        """
        self._forget_failed(identity)
        self._reopen(identity, retries)
        made = self._db.execute(
            "INSERT OR IGNORE INTO files (identity, name, chunk_rows) VALUES (?, ?, ?)",
            (identity, name, chunk_rows),
        )
        if made.rowcount:
            self._db.execute("INSERT INTO passes (file) VALUES (?)", (made.lastrowid,))
        file, chunk_rows, done, *progress = self._db.execute(
            "SELECT file, chunk_rows, done, coalesce(pass, 0), coalesce(last_line, 0), "
            "coalesce((SELECT written FROM chunks WHERE file = files.file AND chunk = ?), 0) "
            "FROM files LEFT JOIN passes USING (file) WHERE identity = ?",
            (_EARLIER_PASSES, identity),
        ).fetchone()
        self._commit()
        return FileProgress(file, chunk_rows, bool(done), *progress)

    def _reopen(self, identity: bytes, may_retry: bool) -> None:
        """Begin another pass over a finished file, if it has new rows or edges to retry."""
        found = self._db.execute(
            "SELECT file FROM files LEFT JOIN passes USING (file) WHERE identity = ? "
            "AND (appended OR coalesce(node_passes, 0) < ? AND EXISTS "
            "(SELECT 1 FROM errors WHERE file = files.file AND code = 'unknown_key'))",
            (identity, self._node_passes if may_retry else 0),
        ).fetchone()
        if found is None or self._is_bulk_load or self.has_unfinished_file():
            return
        (file,) = found
        counts, unknown = self.counts(file), "FROM errors WHERE file = ? AND code = 'unknown_key'"
        for table in ("chunks", "merges", "retries"):
            self._db.execute(f"DELETE FROM {table} WHERE file = ?", found)
        self._db.execute(f"INSERT INTO retries SELECT file, line {unknown}", found)
        retries = self._db.execute(f"DELETE {unknown}", found).rowcount
        self._db.execute(
            "INSERT INTO chunks VALUES (?, ?, ?, ?)",
            (file, _EARLIER_PASSES, counts.rows - retries, counts.written),
        )
        self._db.execute(
            "INSERT INTO passes (file, pass, last_line) VALUES (?, 1, ?) "
            "ON CONFLICT (file) DO UPDATE SET pass = pass + 1, appended = 0",
            (file, _ALL_LINES),
        )
        self._db.execute("UPDATE files SET done = 0 WHERE file = ?", found)

    @property
    def _node_passes(self) -> int:
        """The number of finished passes that wrote nodes."""
        return int(self._fact("node_passes") or 0)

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

    def failed_lines(self, file: int, first: int, last: int) -> set[int]:
        return self._lines("errors", file, first, last)

    def _lines(self, table: str, *file_and_range: int) -> set[int]:
        found = self._db.execute(
            f"SELECT line FROM {table} WHERE file = ? AND line BETWEEN ? AND ?", file_and_range
        )
        return {line for (line,) in found}

    def files(self) -> list[FileRecord]:
        found = self._db.execute(
            "SELECT file, identity, name, done, size, coalesce(last_line, 0) "
            "FROM files LEFT JOIN passes USING (file) ORDER BY file"
        )
        return list(map(FileRecord._make, found))

    def is_unfinished_legacy(self, identity: bytes) -> bool:
        """Return whether a release without layout detection began this file and did not end it."""
        found = self._db.execute(
            "SELECT 1 FROM files WHERE identity = ? AND NOT done "
            "AND file NOT IN (SELECT file FROM passes)",
            (identity,),
        )
        return found.fetchone() is not None

    def files_with_ids(self) -> set[int]:
        return {file for (file,) in self._db.execute("SELECT DISTINCT file FROM nodes")}

    def has_unfinished_file(self) -> bool:
        return self._db.execute("SELECT 1 FROM files WHERE done = 0").fetchone() is not None

    def mark_appended(self, file: int, identity: bytes) -> None:
        """Record that a finished file has grown, and now has ``identity``."""
        self._db.execute("UPDATE files SET identity = ? WHERE file = ?", (identity, file))
        self._db.execute("UPDATE passes SET appended = 1 WHERE file = ?", (file,))

    def admit(self, identities: Iterable[bytes]) -> None:
        """Record that these files passed the duplicate check. A resumed import must not repeat
        it, because it would find the import's own rows.
        """
        self._db.execute("DELETE FROM admitted")
        self._db.executemany("INSERT OR IGNORE INTO admitted VALUES (?)", zip(identities))
        self._commit()

    def is_admitted(self, identity: bytes) -> bool:
        found = self._db.execute(
            "SELECT 1 FROM admitted WHERE identity = ?1 "
            "UNION SELECT 1 FROM files WHERE identity = ?1",
            (identity,),
        )
        return found.fetchone() is not None

    def witnesses(self, file: int) -> list[bytes]:
        """Return a sample of the entities that the file wrote. State files of earlier releases
        know only the nodes with an ID.
        """
        for table in ("witnesses", "nodes"):
            found = self._db.execute(
                f"SELECT digest FROM {table} WHERE file = ? AND digest IS NOT NULL LIMIT ?",
                (file, _WITNESSES_MAX),
            )
            if digests := [digest for (digest,) in found]:
                return digests
        return []

    def forget_file(self, file: int) -> None:
        """Forget a file, and release the IDs of its nodes."""
        self._recent.clear()
        self._db.execute(
            "DELETE FROM admitted WHERE identity = (SELECT identity FROM files WHERE file = ?)",
            (file,),
        )
        for table in _FILE_TABLES:
            self._db.execute(f"DELETE FROM {table} WHERE file = ?", (file,))

    def _forget_failed(self, identity: bytes) -> None:
        """Forget the file if all its rows failed.

        This is skipped while any file is unfinished, because new nodes would change that file's
        chunks.
        """
        found = self._db.execute(
            "SELECT file FROM files WHERE identity = ? "
            "AND NOT EXISTS (SELECT 1 FROM files WHERE done = 0)",
            (identity,),
        ).fetchone()
        if found is None:
            return
        counts = self.counts(found[0])
        if counts.rows and not counts.written:
            self.forget_file(found[0])

    def check_order(self, identities: Sequence[bytes]) -> None:
        """Raise LedgerFailed if a new file would be imported before an unfinished one resumes.

        Its nodes would change the operations in the unfinished file's chunks.
        """
        found = self._db.execute("SELECT identity, name FROM files WHERE done = 0").fetchone()
        if found is None:
            return
        unfinished, name = found
        for identity in identities:
            if identity == unfinished:
                return
            known = self._db.execute(
                "SELECT 1 FROM files LEFT JOIN passes USING (file) "
                "WHERE identity = ? AND NOT coalesce(appended, 0)",
                (identity,),
            )
            if known.fetchone() is None:
                break
        instead = "restart with --again"
        if not self._is_bulk_load:
            instead = "add --update to merge the files into the graph, or --again for a second copy"
        raise LedgerFailed(
            f"{self.path}: the import of {name} is unfinished; resume it with the same files and "
            f"options, or {instead}"
        )

    def finish_file(self, file: int, size: int, last_line: int, *, wrote_nodes: bool) -> None:
        if wrote_nodes:
            self._set("node_passes", str(self._node_passes + 1))
        self._db.execute("UPDATE files SET done = 1 WHERE file = ?", (file,))
        self._db.execute("INSERT OR IGNORE INTO passes (file) VALUES (?)", (file,))
        self._db.execute(
            "UPDATE passes SET size = ?, last_line = ?, node_passes = ? WHERE file = ?",
            (size, last_line, self._node_passes, file),
        )
        self._db.execute("DELETE FROM admitted WHERE identity IN (SELECT identity FROM files)")
        self._commit()

    def finished_chunks(self, file: int) -> set[int]:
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

    def finish_chunk(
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
        self._db.executemany(
            "UPDATE nodes SET digest = ? WHERE key = ?",
            [(digest, _text(key)) for key, digest in nodes],
        )
        self._remember(nodes)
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
        self._commit()

    def add_witnesses(self, file: int, chunk: int, entities: Sequence[str | bytes]) -> None:
        """Keep a sample of the CIDs or digests of a chunk that is about to be finished."""
        wanted = _WITNESSES_PER_CHUNK if chunk else _WITNESSES_MAX
        sample = entities[:: max(1, math.ceil(len(entities) / wanted))]
        kept = (parse_cid(one) if isinstance(one, str) else one for one in sample)
        self._db.executemany(
            "INSERT OR IGNORE INTO witnesses VALUES (?, ?)", zip(repeat(file), kept)
        )

    def _remember(self, nodes: Iterable[tuple[Key, bytes]]) -> None:
        if self._has_room():
            for (space, name), digest in nodes:
                self._recent[space][name] = digest

    def _has_room(self) -> bool:
        count = sum(map(len, self._recent.values()))
        return count < (_RECENT_MAX_AT_FIRST if self._is_bulk_load else _RECENT_MAX)

    # Rows

    def claim(self, key: Key, file: int, line: int) -> bool:
        """Claim the name ``key`` for this row, and return whether the row holds it.

        The first row wins. If it failed, a row of a later file may take the name. A row of the same
        file may not, because the first may still be in flight and every attempt must decide alike.
        All other files are finished; see :meth:`check_order`.
        """
        text = _text(key)
        made = self._db.execute(
            "INSERT INTO nodes (key, file, line) VALUES (?, ?, ?) ON CONFLICT (key) DO UPDATE "
            "SET file = excluded.file, line = excluded.line "
            "WHERE digest IS NULL AND file != excluded.file",
            (text, file, line),
        )
        if made.rowcount:
            return True
        found = self._db.execute("SELECT file, line FROM nodes WHERE key = ?", (text,)).fetchone()
        return bool(found == (file, line))

    def claim_new(self, lines: Mapping[Key, int], file: int) -> set[Key]:
        """Claim the names that no row has claimed, and return those that these lines hold."""
        texts = {_text(key): key for key in lines}
        self._db.executemany(
            "INSERT OR IGNORE INTO nodes (key, file, line) VALUES (?, ?, ?)",
            zip(texts, repeat(file), lines.values()),
        )
        return {
            texts[text]
            for text, holder, line in self._select_nodes("key, file, line", list(texts))
            if (holder, line) == (file, lines[texts[text]])
        }

    def _select_nodes(self, columns: str, keys: Sequence[str]) -> Iterator[Any]:
        for at in range(0, len(keys), _VARIABLES_MAX):
            some = keys[at : at + _VARIABLES_MAX]
            marks = ",".join("?" * len(some))
            yield from self._db.execute(f"SELECT {columns} FROM nodes WHERE key IN ({marks})", some)

    def has_space(self, space: str) -> bool:
        """Return whether any row has claimed a name in this ID space."""
        found = self._db.execute(
            "SELECT 1 FROM nodes WHERE key >= ? AND key < ?", (f"{space}\0", f"{space}\1")
        )
        return found.fetchone() is not None

    def enter_all(
        self, named: Names, file: int, lines: Sequence[int], digests: Sequence[bytes]
    ) -> bool:
        """Claim names and record their digests at once, for a bulk load, where a valid node is
        certain to be written.

        If any name is taken, change nothing and return False; :meth:`claim` then decides each row.
        """
        rows = zip(map("\0".join, named.keys), repeat(file), lines, digests)
        self._db.execute("SAVEPOINT entering")
        made = self._db.executemany("INSERT OR IGNORE INTO nodes VALUES (?, ?, ?, ?)", rows)
        are_new = made.rowcount == len(lines)
        if not are_new:
            self._db.execute("ROLLBACK TO entering")
        elif self._has_room():
            self._recent[named.space].update(zip(named.names, digests, strict=True))
        self._db.execute("RELEASE entering")
        return are_new

    def holder(self, key: Key) -> Place:
        """Return the row that holds this name."""
        found = self._db.execute(
            "SELECT file, name, line FROM nodes JOIN files USING (file) WHERE key = ?",
            (_text(key),),
        )
        return Place(*found.fetchone())

    def first_of(self, identity: bytes, file: int, line: int) -> Place | None:
        """Register this row's merge identity; return an earlier row that has it, if any."""
        made = self._db.execute(
            "INSERT OR IGNORE INTO merged_rows VALUES (?, ?, ?)", (identity, file, line)
        )
        return None if made.rowcount else self._other_with(identity, file, line)

    def take_all(self, identities: Sequence[bytes], file: int, line: int) -> Place | None:
        """Like :meth:`first_of`, for a row that takes all of the identities or none."""
        others = (self._other_with(identity, file, line) for identity in identities[1:])
        firsts = (self.first_of(identity, file, line) for identity in identities)
        return next(filter(None, others), None) or next(filter(None, firsts), None)

    def _other_with(self, identity: bytes, file: int, line: int) -> Place | None:
        found = self._db.execute(
            "SELECT file, name, line FROM merged_rows JOIN files USING (file) "
            "WHERE merged_rows.identity = ?",
            (identity,),
        ).fetchone()
        return None if found is None or (found[0], found[2]) == (file, line) else Place(*found)

    def is_claimed(self, key: Key) -> bool:
        """Return whether any row has claimed this name, written or not."""
        found = self._db.execute("SELECT 1 FROM nodes WHERE key = ?", (_text(key),))
        return found.fetchone() is not None

    def digest(self, key: Key) -> bytes | None:
        """Return the digest of the node named ``key``, once it is written or certain to be."""
        if (recent := self._recent[key[0]].get(key[1])) is not None:
            return recent
        found = self._db.execute("SELECT digest FROM nodes WHERE key = ?", (_text(key),)).fetchone()
        return None if found is None else found[0]

    def digests(self, named: Names) -> list[bytes | None]:
        """Batched :meth:`digest`, twice as fast."""
        recent = list(map(self._recent[named.space].get, named.names))
        if all(recent):
            return recent
        missing = {name for name, digest in zip(named.names, recent, strict=True) if not digest}
        names = {_text((named.space, name)): name for name in sorted(missing)}
        found = self._select_nodes("key, digest", list(names))
        known = {names[text]: digest for text, digest in found if digest}
        if self._has_room():
            self._recent[named.space].update(known)
        return list(map(known.get, named.names, recent))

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

    def keyed_nodes(self) -> Iterator[tuple[Key, bytes]]:
        """Yield all written nodes that have a name."""
        found = self._db.execute("SELECT key, digest FROM nodes WHERE digest IS NOT NULL")
        for text, digest in found:
            space, _, name = text.partition("\0")
            yield (space, name), digest


def _text(key: Key) -> str:
    return "\0".join(key)


def _digest_of(identities: Sequence[bytes]) -> str:
    return sha256(b"".join(identities)).hexdigest()
