"""Divergence count: how often the consistency check has withdrawn a replica, in the meta group.

The column cache and the search indexes may have read that replica. Their files name the count, so a
server discards them even if it was down from the verdict until the repair. The count is raised when
the replica no longer serves, and before it is rebuilt. Raising it twice does no harm.
"""

from contextlib import suppress
from typing import Final

from cluster_core.catalog.meta_group import MetaGroup
from cluster_core.common.types import META_GROUP, NodeId
from cluster_core.errors import StorageDamaged
from cluster_core.replication.messaging.methods import EMPTY, Method
from cluster_core.storage import keys

__all__ = ["Divergences"]

_STATE: Final = b"divergences"
_RECORD: Final = Method("divergences.record", EMPTY, EMPTY)


class Divergences:
    """Reads and raises the count."""

    def __init__(self, meta: MetaGroup) -> None:
        self._meta = meta
        self._count = 0
        self._read_at = -1
        """The applied index at which the count was read."""
        meta.serve(_RECORD, self._serve_record)

    def count(self) -> int:
        """Return the locally applied count. It stays while the local replica is replaced."""
        if (replica := self._meta.replica) is not None and replica.applied != self._read_at:
            with suppress(StorageDamaged):  # the engine reports it
                self._count = max(self._count, int.from_bytes(replica.state(_STATE) or b""))
                self._read_at = replica.applied
        return self._count

    async def record(self, deadline: float) -> None:
        """Raise the count. Raises a KotobaError."""
        await self._meta.ask(_RECORD, None, deadline)

    async def _serve_record(self, peer: NodeId, request: None) -> None:
        replica, evaluation = self._meta.leading()
        key, draft = keys.state(META_GROUP, _STATE), self._meta.draft(replica)
        draft.put(key, (int.from_bytes(evaluation.plain(key) or b"") + 1).to_bytes(8))
        await self._meta.propose(replica, draft)
