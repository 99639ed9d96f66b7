# Written by `make clients` from _async/administration.py; do not edit.

"""Client methods that administer the cluster."""

from collections.abc import Sequence
from typing import Any
from urllib.parse import quote

import msgspec

from kotoba_client._sync.base import Base, untimed
from kotoba_client.database_paths import database_path
from kotoba_client.errors import KotobaError
from kotoba_client.models import (
    BackupJob,
    ClusterStatus,
    Database,
    Index,
    Restore,
    RunningTransactions,
    StatementsReset,
    StatementStatistics,
    Termination,
)

__all__ = ["Administration"]


class Administration(Base):
    """Status, databases, running transactions, indexes and backups."""

    def status(self) -> ClusterStatus:
        """Return the cluster status as seen by one server."""
        return self._answer(untimed("GET", "/v1/status"), ClusterStatus)

    def databases(self) -> list[Database]:
        """List the databases that this client may access."""
        return (self._answer(untimed("GET", "/v1/databases"), _Databases)).databases

    def create_database(self, name: str, *, partition_count: int = 1) -> Database:
        """Create an empty database. Raises AlreadyExists."""
        body = {"name": name, "partition_count": partition_count}
        return self._answer(untimed("POST", "/v1/databases", body), Database)

    def clone_database(
        self,
        source: str,
        name: str,
        *,
        as_of: str | None = None,
        partition_count: int | None = None,
    ) -> Restore:
        """Create ``name`` as a copy of ``source``, by default as of now. Raises AlreadyExists.

        Returns once the clone is accepted. It serves requests when :meth:`restoring`, on a client
        of ``name``, reports ``done``.
        """
        body = {"name": name, "as_of": as_of, "partition_count": partition_count}
        return self._answer(untimed("POST", f"{database_path(source)}/clone", body), Restore)

    def drop_database(self, name: str) -> None:
        """Delete a database with all its data and history. Raises NotFound.

        The request is not repeated once it may have been executed, because the name may by then
        belong to a new database.
        """
        self.ask(untimed("DELETE", database_path(name)))

    def running_transactions(self) -> RunningTransactions:
        """List the running Cypher transactions: all for an admin, else those of this API key."""
        return self._answer(untimed("GET", "/v1/cypher/transactions"), RunningTransactions)

    def terminate_transaction(self, id: str) -> Termination:
        """Roll back a running Cypher transaction. Raises NotFound if it has ended."""
        path = f"/v1/cypher/transactions/{quote(id, safe='')}"
        return self._answer(untimed("DELETE", path), Termination)

    def statement_statistics(self, limit: int = 500) -> StatementStatistics:
        """List the statements with the most time, and the indexes that they lack."""
        request = untimed("GET", "/v1/cypher/statements", parameters={"limit": str(limit)})
        return self._answer(request, StatementStatistics)

    def reset_statement_statistics(self) -> StatementsReset:
        return self._answer(untimed("DELETE", "/v1/cypher/statements"), StatementsReset)

    def indexes(self) -> list[Index]:
        return (self._answer(untimed("GET", "/v1/indexes"), _Indexes)).indexes

    def create_index(self, label: str, *properties: str, unique: bool = False) -> Index:
        """Create an index. It is built in the background without blocking writes.

        Queries use the index once its ``state`` is ``ready``. A ``unique`` index allows one node
        per value; see :meth:`merge_node`.
        """
        body: dict[str, Any] = {"label": label}
        body |= {"property": properties[0]} if len(properties) == 1 else {"properties": properties}
        body |= {"unique": True} if unique else {}
        return self._answer(untimed("POST", "/v1/indexes", body, repeatable=True), Index)

    def drop_index(self, label: str, *properties: str, unique: bool = False) -> None:
        names = ",".join(quote(name, safe="") for name in properties)
        parameters = {"unique": "true"} if unique else {}
        path = f"/v1/indexes/{quote(label, safe='')}/{names}"
        self.request("DELETE", path, parameters=parameters)

    def back_up(
        self,
        target: str,
        *,
        full: bool = False,
        every_s: int | None = None,
        full_every_s: int | None = None,
        share: float | None = None,
        databases: Sequence[str] | None = None,
    ) -> BackupJob:
        """Start a backup job, which repeats if ``every_s`` is given.

        It covers all databases, unless this or an earlier request has chosen ``databases``.

        Returns once the job is accepted. The new backup is the first entry of ``backups``, and
        :meth:`backup_jobs` reports its progress.
        """
        schedule = {"every_s": every_s, "full_every_s": full_every_s}
        body: dict[str, Any] = {"target": target, "full": full, "share": share, **schedule}
        if databases is not None:
            body["databases"] = list(databases)
        return self._answer(untimed("POST", "/v1/backups", body), BackupJob)

    def backup_jobs(self) -> list[BackupJob]:
        return (self._answer(untimed("GET", "/v1/backups"), _BackupJobs)).jobs

    def stop_backup_job(self, id: str) -> None:
        self.request("DELETE", f"/v1/backups/{quote(id, safe='')}")

    def restore(
        self,
        target: str,
        *,
        as_of: str | None = None,
        cluster: str | None = None,
        with_keys: bool = False,
        without_keys: bool = False,
        forget_keys: bool = False,
        source_database: str | None = None,
        partition_count: int | None = None,
    ) -> Restore:
        """Restore a backup into an empty cluster.

        With ``source_database``, or on a client of a database besides ``neo4j``, only the client's
        database is restored. It is created with ``partition_count``, or else must be empty.

        A cluster without credentials gets the backup's, unless ``without_keys`` is true. As it
        opens, :meth:`restoring` then raises Unauthorized for a client without them. Any other
        cluster gets them only with ``with_keys``.

        Returns once the restore is accepted. The cluster serves requests again when
        :meth:`restoring` reports ``done``.
        """
        keys = {"with_keys": with_keys, "forget_keys": forget_keys}
        newer = {
            "without_keys": without_keys or None,
            "source_database": source_database,
            "partition_count": partition_count,
        }
        given = {name: value for name, value in newer.items() if value is not None}
        body = {"target": target, "as_of": as_of, "cluster": cluster, **keys, **given}
        restore = self._answer(untimed("POST", "/v1/restore", body), Restore)
        if restore.is_unprotected and not without_keys:
            cause = "this server's release opens the restored data to every client"
            try:
                self.request("DELETE", "/v1/restore")
            except KotobaError as error:
                raise KotobaError(f"{cause}: create a user or key now") from error
            raise KotobaError(f"given up, because {cause}: upgrade it, or create a user first")
        return restore

    def restoring(self) -> Restore:
        """Return the most recent restore. Raises NotFound if there has been none."""
        return self._answer(untimed("GET", "/v1/restore"), Restore)


class _BackupJobs(msgspec.Struct):
    jobs: list[BackupJob]


class _Databases(msgspec.Struct):
    databases: list[Database]


class _Indexes(msgspec.Struct):
    indexes: list[Index]
