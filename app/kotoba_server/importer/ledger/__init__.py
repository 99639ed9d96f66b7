"""Import checkpoint ledger: a SQLite state file that makes an import resumable.

It holds the CID of every node by its name in the files (so memory does not grow with their number),
the finished chunks, and the failed rows. A chunk and its results are recorded in one transaction
after the cluster has acknowledged it. An interruption loses at most the record of the chunks in
flight. They are sent again with the same Idempotency-Key and nonces, and so create no duplicates.

A bulk load may record its nodes earlier, because it cannot finish without them.
"""

from collections.abc import Sequence
from hashlib import sha256
from pathlib import Path

from kotoba_server.importer.ledger.chunks import Chunks, Counts, RowError
from kotoba_server.importer.ledger.files import Begun, FileProgress, FileRecord, Files
from kotoba_server.importer.ledger.names import MergeIdentities, NodeNames, Place
from kotoba_server.importer.ledger.state_file import LedgerFailed, StateFile

__all__ = [
    "Begun",
    "Counts",
    "FileProgress",
    "FileRecord",
    "Ledger",
    "LedgerFailed",
    "Place",
    "RowError",
]


class Ledger:
    """The open state file, and the import that it belongs to: its cluster, id and mode.

    One process uses it at a time; calls block for a few milliseconds. The id of a bulk load
    begins with ``load_prefix``.
    """

    def __init__(self, path: Path, load_prefix: str = "") -> None:
        self.path = path
        self._load_prefix = load_prefix
        self._db = StateFile(path)
        self.names = NodeNames(self._db)
        self.merges = MergeIdentities(self._db)
        self.chunks = Chunks(self._db, self.names)
        self.files = Files(self._db, self.names, self.chunks)

    def forget(self) -> None:
        """Reset the ledger, so that the next import starts from the beginning."""
        self._empty()
        self._db.commit()

    def _empty(self) -> None:
        self.names.clear_cache()
        self._db.empty()

    def close(self) -> None:
        """Close the file, discarding whatever was not committed."""
        self._db.close()

    @property
    def import_id(self) -> str:
        """A random id that is part of every Idempotency-Key."""
        value = self._db.fact("import")
        assert value is not None
        return value

    @property
    def cluster_id(self) -> str | None:
        """The ``graph_id`` of the target, which for ``neo4j`` is its cluster's id."""
        return self._db.fact("cluster")

    def bind(self, cluster_id: str) -> None:
        """Bind the ledger to a cluster. Raises LedgerFailed if it belongs to another."""
        self.require_no_update()
        known = self.cluster_id
        if known is not None and known != cluster_id:
            raise LedgerFailed(
                f"{self.path} belongs to an import into another cluster or database "
                f"({known[:12]}). To import into this one from the start, add --again; to merge "
                "into it, add --update"
            )
        self._db.set_fact("cluster", cluster_id)

    def copy_for_cluster(self) -> Path:
        """Copy the state to a file that is named after its cluster, and return that path."""
        path = self.path.with_name(f"{self.path.name}.{(self.cluster_id or '')[:12]}")
        self._db.copy_to(path)
        return path

    # --again

    def begin_again(self, identities: Sequence[bytes]) -> None:
        """Reset the ledger for ``--again``, and remember the files until :meth:`finish_again`."""
        self._empty()
        self._db.set_fact("again", _digest_of(identities))
        self._db.commit()

    def is_resuming_again(self, cluster_id: str, identities: Sequence[bytes]) -> bool:
        """Return whether the same command with ``--again`` was interrupted."""
        return (self.cluster_id, self._db.fact("again")) == (cluster_id, _digest_of(identities))

    def finish_again(self) -> None:
        self._db.execute("DELETE FROM facts WHERE name = 'again'")
        self._db.commit()

    # --update

    @property
    def is_update(self) -> bool:
        return self._db.fact("update") is not None

    def require_no_update(self) -> None:
        if self.is_update:
            raise LedgerFailed(
                f"{self.path} belongs to an import with --update; use another --state"
            )

    def begin_update(self, update: str, now: str) -> str:
        """Resume the update that the text ``update`` identifies, or start it ``now``.

        Returns its start time. The state of a different update is discarded, since merges can be
        repeated.
        """
        if self._db.fact("update") is None and self._db.fact("cluster") is not None:
            raise LedgerFailed(
                f"{self.path} belongs to an import without --update; use another --state"
            )
        if self._db.fact("update") != update:
            self.forget()
            self._db.set_fact("update", update)
            self._db.set_fact("began", now)
            self._db.commit()
        began = self._db.fact("began")
        assert began is not None
        return began

    # --bulk

    def require_no_other_import(self) -> None:
        """Raise LedgerFailed if an import without --bulk has used this ledger."""
        if self.files.records() and self._db.fact("initial") is None:
            raise LedgerFailed(
                f"{self.path} belongs to an import without --bulk, and --bulk needs a new cluster"
            )

    @property
    def next_import_id(self) -> str:
        """The id for a new bulk load.

        The cluster is asked before the id is stored, because it may refuse. The id is
        deterministic, so a client that missed the response derives the same one again.
        """
        return self._load_prefix + sha256(self.import_id.encode()).hexdigest()[:32]

    def begin_bulk_load(self) -> None:
        """Reset the ledger for a bulk load that the cluster has accepted."""
        import_id = self.next_import_id
        self._empty()
        self._db.set_fact("import", import_id)
        self._db.set_fact("initial", "begun")
        self._db.set_fact("key_claims", "ordered")
        self._db.commit()

    def finish_bulk_load(self) -> None:
        self._db.set_fact("initial", "done")
        self._db.commit()

    @property
    def stores_marked_rows(self) -> bool:
        """False if a release that took more rows for comments began the import."""
        return self._db.fact("marked_rows") == "stored"

    @property
    def is_unfinished_bulk_load(self) -> bool:
        return self._db.is_bulk_load

    @property
    def is_finished_bulk_load(self) -> bool:
        return self._db.fact("initial") == "done"

    def require_no_bulk_load(self) -> None:
        """Raise LedgerFailed during an unfinished bulk load, whose rows may yet be discarded."""
        if not self._db.is_bulk_load:
            return
        if not self.files.records():
            self.forget()  # it has sent nothing
        else:
            raise LedgerFailed(
                f"{self.path} belongs to an unfinished bulk load: resume it with --bulk or, if "
                "that was given up, add --again"
            )


def _digest_of(identities: Sequence[bytes]) -> str:
    return sha256(b"".join(identities)).hexdigest()
