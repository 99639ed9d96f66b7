"""Backup copier: the meta leader copies all partitions of one backup, segment by segment.

One replica reads a segment and writes it to the target, and a second computes the checksum of the
same range. The segment counts if they agree. If they differ or one fails, the next pair is tried,
so a dead server's work resumes from its last segment and a corrupt replica is outvoted. Followers
are preferred, and among them the least used.
"""

import asyncio
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from typing import Final

from msgspec.structs import replace

from cluster_core.common.scheduling.deadlines import now, within
from cluster_core.common.types import NodeId, name_of
from cluster_core.errors import (
    BackupDamaged,
    HistoryCollected,
    HistoryLost,
    KotobaError,
    NotFound,
    OutcomeUnknown,
    RetryError,
    TargetFailed,
    TooLarge,
    Unavailable,
)
from cluster_core.jobs.archive.manifests import Span
from cluster_core.jobs.archive.rows import added
from cluster_core.jobs.backup.job_table import PartitionProgress
from cluster_core.jobs.backup.jobs import BackupJob
from cluster_core.jobs.backup.positions import fraction_before, fraction_of_all
from cluster_core.jobs.backup.segment_reader import SegmentReader, SegmentRequest, SegmentResult
from cluster_core.jobs.backup.sources import Part
from cluster_core.replication.router import Router

__all__ = ["AGAIN_S", "STEP_S", "STEP_S_MAX", "BackupCopier", "RetryBudget"]

STEP_S: Final = 15.0
"""The initial step timeout, which is how long a lost frame stalls a partition. A dead server is
detected much sooner.
"""
STEP_S_MAX: Final = 120.0
"""The timeout doubles on expiry up to this: enough for the smallest share and a slow target."""

AGAIN_S: Final = 0.5

SHUNNED_S: Final = 10.0
"""A server that failed a step is tried last for this long."""

PER_NODE: Final = 2
"""Concurrent partitions per server: one is read while the other waits for the target."""


class RetryBudget:
    """Retries transient cluster errors without limit, and other errors for ``seconds``."""

    def __init__(self, seconds: float) -> None:
        self._seconds = seconds
        self._deadline: float | None = None

    def bear(self, error: KotobaError) -> None:
        """Raise ``error`` unless it should be retried."""
        if isinstance(error, RetryError | OutcomeUnknown):
            return
        self._deadline = self._deadline or within(self._seconds)
        is_final = isinstance(error, HistoryCollected | HistoryLost | NotFound | TooLarge)
        if is_final or now() >= self._deadline:
            raise error


class BackupCopier:
    """Copies the partitions of one backup, resuming from ``copied`` and updating it.

    ``copied`` lists the partitions of all ``parts`` in order. Those of a part that ceases to be
    intact stay unfinished.
    """

    def __init__(
        self,
        reading: SegmentReader,
        router: Router,
        job: BackupJob,
        span: Span,
        parts: Sequence[Part],
        copied: list[PartitionProgress],
        *,
        is_intact: Callable[[Part], bool],
        patience_s: float,
    ) -> None:
        self.copied = copied
        self.troubles: dict[int, str] = {}
        """The last error of each stalled partition."""
        self._reading = reading
        self._router = router
        self._step = SegmentRequest("write", span, job.target, job.share, stored_in=span)
        self._partitions = [(part, at) for part in parts for at in range(part.partition_count)]
        self._is_intact = is_intact
        self._patience_s = patience_s
        self._step_s = STEP_S
        self._asked: Counter[NodeId] = Counter()
        self._shunned: dict[NodeId, float] = {}

    async def run(self) -> None:
        """Copy everything. Raises an error that outlasts its retry budget."""
        numbers = iter(range(len(self.copied)))
        try:
            async with asyncio.TaskGroup() as tasks:
                for _ in range(PER_NODE * len(self._reading.nodes())):
                    tasks.create_task(self._copy(numbers))
        except ExceptionGroup as errors:
            if not all(isinstance(it, KotobaError) for it in errors.exceptions):
                raise
            raise errors.exceptions[0] from None

    @property
    def progress(self) -> float:
        """The estimated fraction that is copied. It falls when a larger database begins."""
        pairs = zip(self.copied, self._partitions, strict=True)
        return fraction_of_all(
            [
                (own.rows, fraction_before(own.position, part.after, part.upto))
                for own, (part, _) in pairs
            ]
        )

    async def _copy(self, numbers: Iterator[int]) -> None:
        for number in numbers:
            part, partition = self._partitions[number]
            span = Span(self._step.span.cluster, part.after, part.upto)
            first = replace(self._step, span=span, database=part.database, partition=partition)
            while (position := self.copied[number].position) is not None:
                piece = await self._with_retries(number, replace(first, position=position))
                self.troubles.pop(number, None)
                if piece is None:
                    break
                self.copied[number] = _with(self.copied[number], piece)

    async def _with_retries(self, number: int, step: SegmentRequest) -> SegmentResult | None:
        """Return None if the part is no longer intact."""
        part, patience = self._partitions[number][0], RetryBudget(self._patience_s)
        while self._is_intact(part):
            try:
                return await self._by_any(step)
            except KotobaError as error:
                if not self._is_intact(part):
                    break
                if part.database:
                    error.detail = f"in the database `{part.name}`, {error.detail}"
                self.troubles[number] = error.detail
                patience.bear(error)
            await asyncio.sleep(AGAIN_S)
        return None

    async def _by_any(self, step: SegmentRequest) -> SegmentResult:
        """Try each pair of replicas. If all fail, raise the error least likely to be transient."""
        group = self._reading.group_of(step)
        leader, moment = self._router.leader(group), now()
        nodes = sorted(
            self._reading.readers(group),
            key=lambda node: (
                self._shunned.get(node, 0) > moment,
                node == leader,
                self._asked[node],
            ),
        )
        if len(nodes) < min(2, len(self._router.tables[group].nodes)):
            raise Unavailable(f"too few servers with partition {step.partition} are reachable")
        errors: list[KotobaError] = []
        for reader, checker in zip(nodes, [*nodes[1:], nodes[0]], strict=True):
            try:
                return await self._by(reader, checker, step)
            except KotobaError as error:
                errors.append(error)
        raise min(errors, key=lambda error: isinstance(error, RetryError | OutcomeUnknown))

    async def _by(self, reader: NodeId, checker: NodeId, step: SegmentRequest) -> SegmentResult:
        piece = await self._ask(reader, step)
        if checker != reader:
            check = await self._ask(checker, replace(step, wanted="sum", until=piece.position))
            if check.sum != piece.sum:
                raise BackupDamaged(
                    f"the copies of partition {step.partition} at {name_of(reader)} and "
                    f"{name_of(checker)} differ"
                )
        return piece

    async def _ask(self, node: NodeId, step: SegmentRequest) -> SegmentResult:
        self._asked[node] += 2 if step.wanted == "write" else 1
        step_s = self._step_s
        deadline = within(step_s)
        try:
            return await self._reading.ask(node, step, deadline)
        except KotobaError:
            self._shunned[node] = within(SHUNNED_S)
            if now() >= deadline:
                self._step_s = max(self._step_s, min(2 * step_s, STEP_S_MAX))
                if step_s == STEP_S_MAX and step.wanted == "write":
                    # Other timeouts are retried without end, which would hide a target that hangs.
                    why = f"{name_of(node)} could not write a page within {step_s:g} s"
                    raise TargetFailed(why) from None
            raise


def _with(copied: PartitionProgress, piece: SegmentResult) -> PartitionProgress:
    total = added(int.from_bytes(copied.sum, "big"), int.from_bytes(piece.sum, "big"))
    return PartitionProgress(
        copied.span,
        piece.position,
        copied.pages if piece.name is None else (*copied.pages, piece.name),
        copied.rows + piece.rows,
        copied.size + piece.size,
        total.to_bytes(32, "big"),
    )
