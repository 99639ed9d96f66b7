"""SST builder: a partition's leader merges the sorted runs into SST files, once for all replicas.

Each file is a log entry, which a replica ingests whole when it applies it. Files are therefore as
durable as any entry, and a replica without one cannot win an election. They overlap neither each
other nor existing data, so they need no compaction.

The caller names the key to continue after. The same leader resumes its cached merge, and any other
seeks to that key. Writing a file twice is harmless.

After the last file of a table range, a further entry drops its runs. That entry follows the files
in the log, so every replica has each pair in a run or in a file, and a repeated merge misses none.
"""

import asyncio
from typing import Annotated, Final, NamedTuple

import msgspec

from cluster_core.common.ports import Engine
from cluster_core.common.scheduling.scheduler import give_way
from cluster_core.common.types import GroupId, NodeId
from cluster_core.errors import NoLeader, Unavailable
from cluster_core.jobs.ingest.external_sort import STRETCHES, Merge, Stretch, range_of
from cluster_core.jobs.ingest.partitions import TIMEOUT_S, DataGroup, IngestPartitions
from cluster_core.jobs.ingest.step_cache import StepCache
from cluster_core.replication.evaluation import Evaluation
from cluster_core.replication.gc_journal import GarbageFinder
from cluster_core.replication.messaging.methods import EMPTY, RAW, Method
from cluster_core.replication.router import confirm

__all__ = ["SstBuilder"]

TABLE_BYTES: Final = 3 << 20
"""Key and value bytes per file, plus one time slice's worth. The file is about half that size, and
stalls a replica's event loop for a few milliseconds and four syncs.
"""

TURNS_MAX: Final = 150
"""Time slices per file, so that a long scan for the first key still responds in time."""

TABLES_MAX: Final = 3
"""The most files in flight from this server. They fit in the queue to a peer."""

CROWDED_S: Final = 0.1
"""The polling interval while the store waits for compaction."""


class _Write(msgspec.Struct, array_like=True, frozen=True):
    """A request for one SST file of a table range, with keys after ``last``.

    The response is the file's last key, or empty if no keys remain.
    """

    group: DataGroup
    turn: int
    stretch: Annotated[int, msgspec.Meta(ge=0, lt=len(STRETCHES))]
    last: bytes = b""


class _Place(NamedTuple):
    """A suspended merge, valid only in the leadership that started it."""

    asked: _Write
    evaluation: Evaluation
    merge: Merge


_WRITE: Final = Method("restore.table", _Write, RAW)
_DROP_RUNS: Final = Method("restore.drop_runs", _Write, EMPTY)


class SstBuilder:
    """Requests and builds the SST files of partitions."""

    def __init__(self, partitions: IngestPartitions, engine: Engine) -> None:
        self._partitions = partitions
        self._engine = engine
        self._under_way = asyncio.Semaphore(TABLES_MAX)
        self._places: StepCache[_Place] = StepCache()
        partitions.serve(_WRITE, self._serve_write)
        partitions.serve(_DROP_RUNS, self._serve_drop)

    async def write(self, group: GroupId, turn: int, stretch: Stretch) -> None:
        """Write all runs stored so far for ``stretch`` into the partition's SST files."""
        asked = _Write(group, turn, STRETCHES.index(stretch))
        while last := await self._partitions.insist(group, _WRITE, asked):
            asked = msgspec.structs.replace(asked, last=last)

    async def drop_runs(self, group: GroupId, turn: int, stretch: Stretch) -> None:
        """Drop the runs of ``stretch``. A :meth:`write` that saw them all must have returned."""
        request = _Write(group, turn, STRETCHES.index(stretch))
        await self._partitions.insist(group, _DROP_RUNS, request)

    async def _serve_drop(self, peer: NodeId, request: _Write) -> None:
        runs = range_of(request.group, STRETCHES[request.stretch])
        await self._partitions.clear(request.group, request.turn, *runs)

    async def _serve_write(self, peer: NodeId, request: _Write) -> bytes:
        await self._until_uncrowded()
        async with self._under_way:
            place = self._place(request)
            garbage = GarbageFinder(request.last)
            table, is_last = await self._next_table(place.merge, garbage)
            replica, evaluation = self._partitions.restoring(request.group, request.turn)
            _require_same(evaluation, place.evaluation)
            if table:
                await self._partitions.propose(
                    request.group, request.turn, lambda to: to.ingest(table, garbage.prefixes)
                )
            else:
                await confirm(replica)
        if is_last:
            return b""
        then = msgspec.structs.replace(request, last=place.merge.last)
        self._places.keep(request.group, place._replace(asked=then))
        return then.last

    async def _until_uncrowded(self) -> None:
        """Wait for compaction. Ingesting faster than the store compacts would stall the server."""
        for _ in range(int(TIMEOUT_S / 2 / CROWDED_S)):
            if not self._engine.has_l0_backlog():
                return
            await asyncio.sleep(CROWDED_S)
        raise Unavailable("a server must finish compaction before it can ingest more files")

    def _place(self, asked: _Write) -> _Place:
        replica, evaluation = self._partitions.restoring(asked.group, asked.turn)
        replica.require_room()
        kept = self._places.take(asked.group)
        if kept is not None and (kept.asked, kept.evaluation) == (asked, evaluation):
            return kept
        merge = Merge(self._engine, asked.group, STRETCHES[asked.stretch], asked.last)
        return _Place(asked, evaluation, merge)

    async def _next_table(self, merge: Merge, garbage: GarbageFinder) -> tuple[bytes, bool]:
        """Return the next file (empty if no key was reached) and whether it is the last."""
        began, is_last = merge.taken_bytes, False
        with self._engine.table() as draft:
            for _ in range(TURNS_MAX):
                if (pairs := merge.take()) is None:
                    is_last = True
                    break
                if pairs:
                    draft.add(pairs)
                    garbage.add(pairs.garbage_candidates())
                if merge.taken_bytes >= began + TABLE_BYTES:
                    break
                await give_way()
            return draft.finish() if merge.taken_bytes > began else b"", is_last


def _require_same(leading: Evaluation, began: Evaluation) -> None:
    """A leader that was already deposed when it started reading may have missed segments."""
    if leading is not began:
        raise NoLeader("the leader changed while an SST file was written; retry")
