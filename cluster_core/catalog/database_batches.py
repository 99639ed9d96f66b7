"""Database batches: drops and creations of databases, and a swap of the accounts, in one log entry.

The sender has validated the batch against one version of both tables (``staged_catalog.py``). The
leader commits it only if they still have those versions.

The name of a dropped database stays taken until its drop is fenced. If the batch creates that name
again, the row of the drop records the *successor*, which the entry that frees the name creates
(``database_drops.py``).
"""

from collections.abc import Iterable
from typing import Final

import msgspec
from msgspec.structs import replace

from cluster_core.catalog.access.credential_table import CredentialTable, Swap
from cluster_core.catalog.access.stored_credentials import Table
from cluster_core.catalog.database_drops import DatabaseDrops
from cluster_core.catalog.database_table import (
    Counters,
    DatabaseId,
    DatabaseInfo,
    DatabaseRow,
    valid_name,
)
from cluster_core.catalog.databases import Databases, PartitionCount, require_writable
from cluster_core.catalog.meta_group import MetaGroup
from cluster_core.catalog.servers.placements import Placements
from cluster_core.common.types import NodeId
from cluster_core.errors import InvalidRequest, KotobaError, OutcomeUnknown
from cluster_core.replication.evaluation import Evaluation
from cluster_core.replication.messaging.methods import Codec, Method
from cluster_core.replication.router import confirm

__all__ = ["DatabaseBatch", "DatabaseBatches"]


class DatabaseBatch(msgspec.Struct, array_like=True, frozen=True):
    version: int
    """That of the database table's counters."""
    swap: Swap
    dropped: tuple[DatabaseId, ...]
    created: dict[str, PartitionCount]


_COMMIT: Final = Method("databases.batch", DatabaseBatch, Codec.optional(Table))


class DatabaseBatches:
    def __init__(
        self,
        meta: MetaGroup,
        placements: Placements,
        databases: Databases,
        drops: DatabaseDrops,
        credentials: CredentialTable,
    ) -> None:
        self._meta = meta
        self._placements = placements
        self._databases = databases
        self._drops = drops
        self._credentials = credentials
        meta.serve(_COMMIT, self._serve_commit)

    async def commit(self, batch: DatabaseBatch, deadline: float) -> bool:
        """Return False if a table has another version. Raises as :meth:`MetaGroup.ask` does."""
        table = await self._meta.ask(_COMMIT, batch, deadline)
        self._credentials.learn(table)
        return table is not None

    async def await_effects(
        self, dropped: Iterable[DatabaseInfo], created: Iterable[str], deadline: float
    ) -> None:
        """Wait after a commit, as :meth:`Databases.drop` and :meth:`Databases.create` do."""
        try:
            for info in dropped:
                await self._databases.complete_drop(info, deadline)
            for name in created:
                await self._databases.await_start(name, deadline)
        except KotobaError as error:
            reason = error.detail.replace(OutcomeUnknown.ADVICE, "")
            raise OutcomeUnknown(f"the transaction is committed: {reason}", committed=1) from None

    async def _serve_commit(self, peer: NodeId, batch: DatabaseBatch) -> Table | None:
        replica, evaluation = await self._placements.leading()
        is_current = self._placements.databases.counters.version == batch.version
        try:
            is_accepted = is_current and self._credentials.accepts(evaluation, batch.swap)
            changes = self._changes(peer, evaluation, batch) if is_accepted else None
        except KotobaError:
            await confirm(replica)
            raise
        if changes is None:
            await confirm(replica)
            return None
        draft = self._placements.draft_rows(replica, *changes)
        table = self._credentials.swap_in(draft, evaluation, batch.swap)
        await self._meta.propose(replica, draft)
        return table

    def _changes(
        self, peer: NodeId, evaluation: Evaluation, batch: DatabaseBatch
    ) -> tuple[dict[DatabaseId, DatabaseRow], Counters]:
        require_writable(evaluation.mode)
        table = self._placements.databases.copy()
        rows: dict[str, DatabaseRow] = {}
        for database in batch.dropped:
            if (row := table.rows.get(database)) is None or not row.info.is_live:
                raise InvalidRequest(f"there is no database with the id {database}")
            rows[row.info.name] = self._drops.dropping_row(evaluation, row, table)
        for name, partition_count in batch.created.items():
            for guard in self._databases.creation_guards:
                guard(name, evaluation)
            if name in rows:
                rows[name] = replace(rows[name], successor=partition_count)
            elif name in table.named or name != valid_name(name):
                raise InvalidRequest(f"the name `{name}` is not free")
            else:
                rows[name] = self._databases.add_row(table, peer, name, partition_count)
        return {row.info.id: row for row in rows.values()}, table.counters
