"""The leader of a partition writes what was gathered as table files, once for all replicas.

Each file is an entry of the log, which a replica takes into its store as a whole when it applies
it. So a file is where any entry is, and no replica without it wins an election. Files follow each
other without overlap, and nothing lies in their way: no store has to merge them.

Who asks says behind which key to go on. A leader that has just been there has kept its place; any
other finds it again. What is written twice is the same.
"""

from __future__ import annotations

import asyncio
from typing import Annotated, Final, NamedTuple

import msgspec

from cluster_core.common.ports import Engine
from cluster_core.common.types import GroupId, NodeId
from cluster_core.errors import NoLeader, Unavailable
from cluster_core.jobs.ingest.external_sort import STRETCHES, Merge, Stretch
from cluster_core.jobs.ingest.partitions import TIMEOUT_S, DataGroup, IngestPartitions
from cluster_core.jobs.ingest.step_cache import StepCache
from cluster_core.replication.evaluation import Evaluation
from cluster_core.replication.router import confirm

__all__ = ["SstBuilder"]

TABLE_BYTES: Final = 3 << 20
"""Keys and values in a file, and one turn's more. It has about half of that, and holds up the loop
of a replica for some milliseconds and four syncs."""

TURNS_MAX: Final = 300
"""For one file. Who has to read far before he comes to a key says that he is still there."""

TABLES_MAX: Final = 3
"""Under way from this node: less than the queue to a peer holds."""

CROWDED_S: Final = 0.1
"""Between two looks at a store that has to merge before it takes more."""


class _Write(msgspec.Struct, array_like=True, frozen=True):
    """One file of a stretch, with keys behind ``last``. The answer is its own last key; empty
    where there are no more."""

    group: DataGroup
    turn: int
    stretch: Annotated[int, msgspec.Meta(ge=0, lt=len(STRETCHES))]
    last: bytes = b""


class _Place(NamedTuple):
    """Where a merge goes on, in the leadership that began it."""

    asked: _Write
    evaluation: Evaluation
    merge: Merge


_decode_write: Final = msgspec.msgpack.Decoder(_Write).decode


class SstBuilder:
    """See the module."""

    def __init__(self, partitions: IngestPartitions, engine: Engine) -> None:
        self._partitions = partitions
        self._engine = engine
        self._under_way = asyncio.Semaphore(TABLES_MAX)
        self._places: StepCache[_Place] = StepCache()
        partitions.serve("restore.table", self._serve_write)

    async def write(self, group: GroupId, turn: int, stretch: Stretch) -> None:
        """Return when all that was gathered of ``stretch`` before is in the partition's tables."""
        asked = _Write(group, turn, STRETCHES.index(stretch))
        while last := await self._partitions.insist(group, "restore.table", asked):
            asked = msgspec.structs.replace(asked, last=last)

    async def _serve_write(self, peer: NodeId, body: bytes) -> bytes:
        asked = _decode_write(body)
        await self._until_uncrowded()
        async with self._under_way:
            place = self._place(asked)
            table, is_last = await self._next_table(place.merge)
            replica, evaluation = self._partitions.restoring(asked.group, asked.turn)
            _require_same(evaluation, place.evaluation)
            if table:
                await self._partitions.propose(asked.group, asked.turn, lambda to: to.ingest(table))
            else:
                await confirm(replica)
        if is_last:
            return b""
        then = msgspec.structs.replace(asked, last=place.merge.last)
        self._places.keep(asked.group, place._replace(asked=then))
        return then.last

    async def _until_uncrowded(self) -> None:
        """A store that gets files faster than it can merge them would hold up the whole node."""
        for _ in range(int(TIMEOUT_S / 2 / CROWDED_S)):
            if not self._engine.is_crowded():
                return
            await asyncio.sleep(CROWDED_S)
        raise Unavailable("the store of a node has to merge its files before it takes more")

    def _place(self, asked: _Write) -> _Place:
        replica, evaluation = self._partitions.restoring(asked.group, asked.turn)
        replica.require_room()
        kept = self._places.take(asked.group)
        if kept is not None and (kept.asked, kept.evaluation) == (asked, evaluation):
            return kept
        merge = Merge(self._engine, asked.group, STRETCHES[asked.stretch], asked.last)
        return _Place(asked, evaluation, merge)

    async def _next_table(self, merge: Merge) -> tuple[bytes, bool]:
        """Empty where no key was reached; and whether nothing is left behind it."""
        began, is_last = merge.taken_bytes, False
        with self._engine.table() as draft:
            for _ in range(TURNS_MAX):
                if (pairs := merge.take()) is None:
                    is_last = True
                    break
                draft.add(pairs)
                if merge.taken_bytes >= began + TABLE_BYTES:
                    break
                await asyncio.sleep(0)
            return draft.finish() if merge.taken_bytes > began else b"", is_last


def _require_same(leading: Evaluation, began: Evaluation) -> None:
    """A leader that was deposed when it began to read may have lacked pages."""
    if leading is not began:
        raise NoLeader("the leader changed while a table file was written; ask again")
