"""Restore API: restore, bulk load, and the backup segments of one database."""

from cluster_core.catalog.databases import DEFAULT_NAME, PARTITIONS_MAX
from cluster_core.common.reports.status import Obstacle, RestoreStatus
from cluster_core.common.types import Timestamp
from cluster_core.errors import NotFound
from cluster_core.facade.base import FacadeBase, invalid_argument
from cluster_core.jobs.archive.record_pages import RecordKind
from cluster_core.jobs.backup.backups import ArchivePage
from cluster_core.jobs.ingest.planning import RestoreRequest
from cluster_core.jobs.ingest.restores import Restores

__all__ = ["RestoreApi"]


class RestoreApi(FacadeBase):
    """Copies a database from and to backup segments."""

    @property
    def _name(self) -> str:
        """The name of the database that this object serves. A restore may have to create it."""
        return DEFAULT_NAME

    async def _restores(self) -> Restores:
        return (await self.node.databases.named(self._name, self._deadline(None))).restores

    async def archive_page(
        self,
        partition: int,
        *,
        after: Timestamp | None = None,
        upto: Timestamp | None = None,
        cursor: bytes = b"",
        records: RecordKind | None = None,
    ) -> ArchivePage:
        """Return a segment of ``partition`` as of ``upto``, or of its changes since ``after``.

        ``upto`` must be a closed timestamp in all partitions, and defaults to the latest one.
        With ``records``, it is a record page of ``nodes``, ``edges`` or ``all`` instead.
        Raises NotFound, InvalidRequest, HistoryCollected or Unavailable.
        """
        database, deadline = self._open.id, self._deadline(None)
        return await self.node.backups.page(
            partition, after, upto, cursor, deadline, database=database, records=records
        )

    # Restore.

    async def restore(
        self,
        target: str,
        *,
        cluster: str | None = None,
        as_of: Timestamp | None = None,
        with_keys: bool = False,
        without_keys: bool = False,
        forget_keys: bool = False,
        source_database: str | None = None,
        partition_count: int | None = None,
    ) -> RestoreStatus:
        """Restore every database in ``target`` into this cluster, which must be empty.

        With ``source_database``, or on the handle of a database besides ``neo4j``, restore only
        that one (default: the one of the same name) into this database, while the others serve.
        It is created with ``partition_count`` (default: the backup's), or else must be empty.

        ``as_of`` defaults to the latest time that the backups cover. ``cluster`` selects one
        cluster if the target holds several. ``forget_keys`` skips the wait for the expiry of
        idempotency records that retries would not find here.

        A cluster without credentials gets the backup's API keys, users and roles, and refuses one
        database that needed any; ``without_keys`` opens the data to every client instead. Any other
        cluster gets them only with ``with_keys``.

        Returns once the request is committed. Reads and writes are refused until :meth:`restoring`
        reports ``done``. Raises AlreadyExists if the database has data, NotFound if no complete
        chain covers ``as_of``, and InvalidRequest.
        """
        is_one = source_database is not None or self._name != DEFAULT_NAME
        archived = (source_database or self._name).lower()
        if is_one and with_keys:
            raise invalid_argument("with_keys", "applies only to the restore of a whole cluster")
        if with_keys and without_keys:
            raise invalid_argument("without_keys", "contradicts with_keys")
        if partition_count is not None and not 1 <= partition_count <= PARTITIONS_MAX:
            raise invalid_argument("partition_count", f"must be 1 to {PARTITIONS_MAX}")
        request = RestoreRequest(target, cluster, as_of, forget_keys, without_keys)
        try:
            existing = await self.node.databases.named(self._name, self._deadline(None))
        except NotFound:
            return await self.node.new_databases.restore(
                request, archived, self._name, partition_count, lambda: self._deadline(None)
            )
        if partition_count not in (None, count := existing.partitions.count):
            why = f"cannot change the existing database, which has {count}; restore to a new name"
            raise invalid_argument("partition_count", why)
        return await existing.restores.restore(
            request,
            with_keys=with_keys,
            archived=archived if is_one else None,
            deadline=lambda: self._deadline(None),
        )

    async def restoring(self) -> RestoreStatus:
        """Return the progress of the last restore or bulk load. Raises NotFound."""
        database = await self.node.databases.named(self._name, self._deadline(None))
        status = await database.restores.status(self._deadline(None))
        has_cache = database.config.storage.column_cache_bytes_max > 0
        if status.state == "done" and has_cache:
            # Only an import waits for the build. That of a restore keeps yielding to clients.
            progress = await database.statements.columns.warm_up(is_awaited=bool(status.initial))
            status.cache_percent = None if progress is None else min(round(100 * progress, 1), 99.0)
        if status.state == "done" and database.indexes.cache().searches:
            status.search_percent = database.searches.build_percent(is_awaited=bool(status.initial))
        return status

    async def insist_on_restore(self, state: Obstacle) -> RestoreStatus:
        """Force a restore past ``state``: damaged segments, a checksum mismatch, or unexpired
        idempotency records. Raises InvalidRequest if the restore is in another state.
        """
        restores = await self._restores()
        return await restores.insist(state, self._deadline(None))

    async def give_up_restore(self) -> RestoreStatus:
        """Abort the restore, delete its data and open the database.

        A database that the restore has created is dropped. Raises InvalidRequest if it is done.
        """
        restores = await self._restores()
        return await restores.give_up(self._deadline(None))

    # Bulk load.

    async def begin_load(self, initial: str) -> RestoreStatus:
        """Begin a bulk load named ``initial``: a restore whose segments the caller supplies."""
        restores = await self._restores()
        return await restores.load(initial, self._deadline(None))

    async def load_page(self, initial: str, page: bytes) -> int:
        """Load one encoded segment (``jobs/archive/segments.py``) and return its row count.

        Its rows must be first versions, written at the load's ``as_of``. The call is idempotent.
        Raises BackupDamaged.
        """
        restores = await self._restores()
        return await restores.add_page(initial, page, self._deadline(None))

    async def finish_load(self, initial: str, total: int) -> RestoreStatus:
        """End a bulk load. The database opens once its data matches the checksum ``total``
        (``jobs/archive/rows.py``).
        """
        restores = await self._restores()
        return await restores.finish(initial, total, self._deadline(None))
