"""Input files in the ledger: which were begun or finished, and in which order they may resume.

A finished file is *reopened* for another pass if rows were appended to it, or if its edges lacked
nodes that may exist now.
"""

from collections.abc import Iterable, Sequence
from typing import Final, NamedTuple

from kotoba_server.importer.ledger.chunks import Chunks
from kotoba_server.importer.ledger.names import NodeNames
from kotoba_server.importer.ledger.state_file import FILE_TABLES, LedgerFailed, StateFile

__all__ = ["Begun", "FileProgress", "FileRecord", "Files"]

_EARLIER_PASSES: Final = -1
"""The number of a chunk that holds the counts of a reopened file's earlier passes."""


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


class Begun(NamedTuple):
    """How the rows of a file were read."""

    done: bool
    types: str | None
    """The inferred types. None under ``--no-infer-types``, and if 0.9.0 began the file."""


class Files:
    """The files of an import. Each has a number, and is recognized by its identity, a hash."""

    def __init__(self, db: StateFile, names: NodeNames, chunks: Chunks) -> None:
        self._db = db
        self._names = names
        self._chunks = chunks

    def open(
        self,
        identity: bytes,
        name: str,
        chunk_rows: int,
        *,
        retries: bool = True,
        types: str | None = None,
    ) -> FileProgress:
        """Return the progress of the file with ``identity``, registering it if it is new.

        A file keeps its chunk size and types once begun, because its requests depend on them. A
        finished file in which every row failed starts again under a new number: what its rows
        lacked, such as the end nodes of edges, may exist now. Without ``retries``, no file is
        reopened just for its failed edges.
        """
        self._forget_failed(identity)
        is_new = self.begun(identity) is None
        self._reopen(identity, retries)
        made = self._db.execute(
            "INSERT OR IGNORE INTO files (identity, name, chunk_rows) VALUES (?, ?, ?)",
            (identity, name, chunk_rows),
        )
        if made.rowcount:
            self._db.execute("INSERT INTO passes (file) VALUES (?)", (made.lastrowid,))
        file, chunk_rows, done, *progress = self._db.execute(
            "SELECT file, chunk_rows, done, pass, coalesce(last_line, 0), "
            "coalesce((SELECT written FROM chunks WHERE file = files.file AND chunk = ?), 0) "
            "FROM files JOIN passes USING (file) WHERE identity = ?",
            (_EARLIER_PASSES, identity),
        ).fetchone()
        if is_new:
            self._db.execute("DELETE FROM types WHERE file = ?", (file,))
        if is_new and types is not None:
            self._db.execute("INSERT INTO types VALUES (?, ?)", (file, types))
        self._db.commit()
        return FileProgress(file, chunk_rows, bool(done), *progress)

    def begun(self, identity: bytes) -> Begun | None:
        """Return None if no row of the file is written, or none of those that were appended."""
        found = self._db.execute(
            "SELECT file, done, types FROM files JOIN passes USING (file) "
            "LEFT JOIN types USING (file) WHERE identity = ? AND NOT appended",
            (identity,),
        ).fetchone()
        if found is None or (found[1] and not self._chunks.counts(found[0]).written):
            return None
        return Begun(bool(found[1]), found[2])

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
        counts = self._chunks.counts(found[0])
        if counts.rows and not counts.written:
            self.forget(found[0])

    def _reopen(self, identity: bytes, may_retry: bool) -> None:
        """Begin another pass over a finished file, if it has new rows or edges to retry."""
        found = self._db.execute(
            "SELECT file FROM files JOIN passes USING (file) WHERE identity = ? "
            "AND (appended OR node_passes < ? AND EXISTS "
            "(SELECT 1 FROM errors WHERE file = files.file AND code = 'unknown_key'))",
            (identity, self._node_passes if may_retry else 0),
        ).fetchone()
        if found is None or self._db.is_bulk_load or self.has_unfinished():
            return
        (file,) = found
        counts = self._chunks.counts(file)
        unknown = "FROM errors WHERE file = ? AND code = 'unknown_key'"
        for table in ("chunks", "merges", "retries"):
            self._db.execute(f"DELETE FROM {table} WHERE file = ?", found)
        self._db.execute(f"INSERT INTO retries SELECT file, line {unknown}", found)
        retries = self._db.execute(f"DELETE {unknown}", found).rowcount
        self._db.execute(
            "INSERT INTO chunks VALUES (?, ?, ?, ?)",
            (file, _EARLIER_PASSES, counts.rows - retries, counts.written),
        )
        self._db.execute("UPDATE passes SET pass = pass + 1, appended = 0 WHERE file = ?", found)
        self._db.execute("UPDATE files SET done = 0 WHERE file = ?", found)

    def finish(self, file: int, size: int, last_line: int, *, wrote_nodes: bool) -> None:
        if wrote_nodes:
            self._db.set_fact("node_passes", str(self._node_passes + 1))
        self._db.execute("UPDATE files SET done = 1 WHERE file = ?", (file,))
        self._db.execute(
            "UPDATE passes SET size = ?, last_line = ?, node_passes = ? WHERE file = ?",
            (size, last_line, self._node_passes, file),
        )
        self._db.execute("DELETE FROM admitted WHERE identity IN (SELECT identity FROM files)")
        self._db.commit()

    @property
    def _node_passes(self) -> int:
        """The number of finished passes that wrote nodes."""
        return int(self._db.fact("node_passes") or 0)

    def mark_appended(self, file: int, identity: bytes) -> None:
        """Record that a finished file has grown, and now has ``identity``."""
        self._db.execute("UPDATE files SET identity = ? WHERE file = ?", (identity, file))
        self._db.execute("UPDATE passes SET appended = 1 WHERE file = ?", (file,))

    def forget(self, file: int) -> None:
        """Forget a file, and release the IDs of its nodes."""
        self._names.clear_cache()
        self._db.execute(
            "DELETE FROM admitted WHERE identity = (SELECT identity FROM files WHERE file = ?)",
            (file,),
        )
        for table in FILE_TABLES:
            self._db.execute(f"DELETE FROM {table} WHERE file = ?", (file,))

    def records(self) -> list[FileRecord]:
        found = self._db.execute(
            "SELECT file, identity, name, done, size, coalesce(last_line, 0) "
            "FROM files JOIN passes USING (file) ORDER BY file"
        )
        return list(map(FileRecord._make, found))

    def has_unfinished(self) -> bool:
        return self._db.execute("SELECT 1 FROM files WHERE done = 0").fetchone() is not None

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
                "SELECT 1 FROM files JOIN passes USING (file) WHERE identity = ? AND NOT appended",
                (identity,),
            )
            if known.fetchone() is None:
                break
        instead = "restart with --again"
        if not self._db.is_bulk_load:
            instead = "add --update to merge the files into the graph, or --again for a second copy"
        raise LedgerFailed(
            f"{self._db.path}: the import of {name} is unfinished; resume it with the same files "
            f"and options, or {instead}"
        )

    def admit(self, identities: Iterable[bytes]) -> None:
        """Record that these files passed the duplicate check. A resumed import must not repeat
        it, because it would find the import's own rows.
        """
        self._db.execute("DELETE FROM admitted")
        self._db.executemany("INSERT OR IGNORE INTO admitted VALUES (?)", zip(identities))
        self._db.commit()

    def is_admitted(self, identity: bytes) -> bool:
        found = self._db.execute(
            "SELECT 1 FROM admitted WHERE identity = ?1 "
            "UNION SELECT 1 FROM files WHERE identity = ?1",
            (identity,),
        )
        return found.fetchone() is not None
