"""The SQLite file of the ledger: its schema, its transaction, and a table of named facts."""

import secrets
import sqlite3
from collections.abc import Iterable, Sequence
from contextlib import ExitStack, closing
from pathlib import Path
from typing import Final

__all__ = ["FILE_TABLES", "LedgerFailed", "StateFile"]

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
CREATE TABLE IF NOT EXISTS types (file INTEGER PRIMARY KEY, types TEXT NOT NULL);
CREATE TABLE IF NOT EXISTS admitted (identity BLOB PRIMARY KEY) WITHOUT ROWID;
"""
FILE_TABLES: Final = (
    *("files", "chunks", "errors", "nodes", "merges", "merged_rows", "sums"),
    *("witnesses", "passes", "retries", "types"),
)
_TABLES: Final = ("facts", "admitted", *FILE_TABLES)
_FORMAT: Final = "2"
"""Must also increase if a chunk that is sent again would get different CIDs than before."""
_CACHE_KIB: Final = 65_536
"""Size of SQLite's page cache."""


class LedgerFailed(Exception):
    """The state file cannot be used."""


class StateFile:
    """The exclusive connection. A transaction is always open; :meth:`commit` begins the next."""

    def __init__(self, path: Path) -> None:
        self.path = path
        with ExitStack() as on_failure:
            self._open(path, on_failure)
            on_failure.pop_all()

    def _open(self, path: Path, on_failure: ExitStack) -> None:
        try:
            self._db = sqlite3.connect(path, timeout=0.5, isolation_level=None)
            on_failure.callback(self._db.close)
            self._db.execute("PRAGMA locking_mode = EXCLUSIVE")
            self._db.execute("PRAGMA journal_mode = WAL")
            # A power failure (but not a process crash) may lose a commit. Its chunk is then sent
            # again, which creates no duplicates.
            self._db.execute("PRAGMA synchronous = NORMAL")
            self._db.execute(f"PRAGMA cache_size = -{_CACHE_KIB}")
            self._db.executescript(_SCHEMA)
            self._db.execute("BEGIN IMMEDIATE")
        except sqlite3.DatabaseError as error:
            if error.sqlite_errorcode & 0xFF in (sqlite3.SQLITE_FULL, sqlite3.SQLITE_IOERR):
                raise
            busy = error.sqlite_errorcode & 0xFF == sqlite3.SQLITE_BUSY  # of any extended code
            why = "another import uses it" if busy else f"this is not a state file ({error})"
            raise LedgerFailed(f"{path}: {why}") from None
        if self.fact("format") is None:
            self._begin()
        if not self._is_resumable():
            raise LedgerFailed(
                f"{path}: another release of kotoba began this import, and this one cannot resume "
                "it. Finish it with that release, or delete this file and add --update to merge "
                "the files into the graph. An unfinished bulk load must first be given up, with "
                "kotoba restore --give-up"
            )
        self.commit()

    def _is_resumable(self) -> bool:
        """Test for what this release records. Without it, rows could be repeated or lost."""
        unknown = self.execute("SELECT 1 FROM files WHERE file NOT IN (SELECT file FROM passes)")
        return (
            self.fact("format") == _FORMAT
            and unknown.fetchone() is None
            and (not self.is_bulk_load or self.fact("key_claims") == "ordered")
        )

    def execute(self, statement: str, parameters: Sequence[object] = ()) -> sqlite3.Cursor:
        try:
            return self._db.execute(statement, parameters)
        except sqlite3.OperationalError:
            self._stop_writing()
            raise

    def executemany(self, statement: str, rows: Iterable[Sequence[object]]) -> sqlite3.Cursor:
        try:
            return self._db.executemany(statement, rows)
        except sqlite3.OperationalError:
            self._stop_writing()
            raise

    def _stop_writing(self) -> None:
        """Keep the last commit as the final state.

        On a full disk SQLite may roll back, and with that go the names of all chunks in flight.
        None of them may then be recorded as finished.
        """
        self._db.rollback()
        self._db.execute("PRAGMA query_only = ON")

    def _begin(self) -> None:
        self.set_fact("format", _FORMAT)
        self.set_fact("import", secrets.token_hex(16))
        self.set_fact("marked_rows", "stored")

    def empty(self) -> None:
        for table in _TABLES:
            self.execute(f"DELETE FROM {table}")
        self._begin()

    def close(self) -> None:
        """Close the file, discarding whatever was not committed."""
        self._db.rollback()
        self._db.close()

    def commit(self) -> None:
        self.execute("COMMIT")
        self.execute("BEGIN IMMEDIATE")

    def insert_all(self, into: str, rows: Iterable[tuple[object, ...]], count: int) -> bool:
        """Insert all ``count`` rows, or none if any key is taken. Return True for all."""
        self.execute("SAVEPOINT inserting")
        are_new = self.executemany(f"INSERT OR IGNORE INTO {into}", rows).rowcount == count
        if not are_new:
            self.execute("ROLLBACK TO inserting")
        self.execute("RELEASE inserting")
        return are_new

    def copy_to(self, path: Path) -> None:
        self._db.execute("COMMIT")
        try:
            with closing(sqlite3.connect(path)) as copy:
                self._db.backup(copy)
        finally:
            self._db.execute("BEGIN IMMEDIATE")

    def fact(self, name: str) -> str | None:
        found = self.execute("SELECT value FROM facts WHERE name = ?", (name,)).fetchone()
        return None if found is None else found[0]

    def set_fact(self, name: str, value: str) -> None:
        self.execute("INSERT OR REPLACE INTO facts VALUES (?, ?)", (name, value))

    @property
    def is_bulk_load(self) -> bool:
        """True while a bulk load is unfinished."""
        return self.fact("initial") == "begun"
