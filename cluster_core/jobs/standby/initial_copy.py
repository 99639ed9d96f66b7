"""Initial copy of a standby: an ingest job (``jobs/ingest/``) fed with the primary's segments.

It is verified like any ingest, by checksum and adjacency, and ends in the mode ``following``. Its
timestamp is chosen after all partitions have stopped closing timestamps, and above all of those, so
this cluster's closed timestamp never moves back.
"""

import asyncio
from typing import Final

from msgspec.structs import replace

from cluster_core.catalog.meta_group import MetaGroup
from cluster_core.common.hlc import AHEAD_MS_MAX, HybridClock, wall_of
from cluster_core.errors import BackupDamaged, Conflict, Unavailable
from cluster_core.jobs.ingest.job import (
    JOB,
    Copy,
    IngestJob,
    decode_job,
    encode_job,
    newest_job,
)
from cluster_core.jobs.ingest.planning import begun
from cluster_core.jobs.ingest.restores import Restores
from cluster_core.jobs.standby.protocol import PrimaryLink
from cluster_core.jobs.standby.snapshot_copy import copy_round
from cluster_core.jobs.standby.state import StandbyState, StandbyStateTable
from cluster_core.replication.evaluation import Draft, Evaluation

__all__ = ["InitialCopy", "begin_copy"]

AT_ONCE: Final = 4
"""Segments copied between two progress checkpoints."""

WAIT_S: Final = 0.1


def begin_copy(address: str, evaluation: Evaluation, draft: Draft) -> None:
    """Write the ingest job of the database of ``evaluation``."""
    job = IngestJob(
        0, initial=f"a copy of {address}", source=address, owns_database=bool(evaluation.database)
    )
    job = begun(job, newest_job(evaluation), evaluation, draft)
    draft.put(evaluation.state_key(JOB), encode_job(job))


class InitialCopy:
    """Copies a snapshot of one of the primary's databases into its empty counterpart."""

    def __init__(
        self,
        meta: MetaGroup,
        standby_states: StandbyStateTable,
        link: PrimaryLink,
        restores: Restores,
        clock: HybridClock,
    ) -> None:
        self._meta = meta
        self._standby_states = standby_states
        self._link = link
        self._pages = restores.pages
        self._clock = clock
        self._count = restores.partitions.partitions.count
        self._tried = Copy()
        """The progress at the last attempt. Only progress renews the pin on the primary."""

    async def step(self, standby_state: StandbyState) -> None:
        """Run one step on the meta leader."""
        value = self._meta.leading()[0].state(JOB, self._meta.database)
        assert value is not None
        job: IngestJob = decode_job(value)
        if job.state == "done":
            await self._standby_states.note(
                standby_state, replace(standby_state, state="following", applied=job.as_of)
            )
        elif job.state == "given_up" or not job.source:
            await self._standby_states.note(standby_state, StandbyState(problem=job.problem))
        elif job.state != "loading":
            if job.problem:
                raise Unavailable(f"{job.problem}; see kotoba restore")
            await asyncio.sleep(WAIT_S)
        elif not standby_state.copy.cursors:
            answer = await self._link.ask(standby_state, "begin")
            if wall_of(self._clock.ahead(answer.now)) > AHEAD_MS_MAX:
                raise Unavailable(
                    "the clocks of the primary are ahead of those here: synchronize them"
                )
            chosen = replace(job, as_of=max(answer.now, self._clock.now()))
            cursors = (b"",) * (answer.partition_count or self._count)
            await self._note(standby_state, Copy(cursors), job, chosen)
        elif any(cursor is not None for cursor in standby_state.copy.cursors):
            await self._note(standby_state, await self._copy_some(standby_state, job), job, job)
        else:
            checked = replace(
                job, state="checking", total=standby_state.copy.total, count=self._count
            )
            await self._note(standby_state, standby_state.copy, job, checked)

    async def _copy_some(self, standby_state: StandbyState, job: IngestJob) -> Copy:
        is_further, self._tried = standby_state.copy != self._tried, standby_state.copy

        async def read(partition: int, cursor: bytes) -> tuple[bytes, bytes | None]:
            place, renews = (partition, cursor), is_further and self._link.is_renewal_due()
            answer = await self._link.ask(
                standby_state, "copy", upto=job.as_of, place=place, renews=renews
            )
            if len(answer.pages) != 1:
                raise BackupDamaged("the primary did not send the requested page")
            return answer.pages[0], answer.place and answer.place[1]

        return await copy_round(
            job, standby_state.copy, read, self._pages, segments=AT_ONCE, lingers=False
        )

    async def _note(
        self, standby_state: StandbyState, copy: Copy, seen: IngestJob, job: IngestJob
    ) -> None:
        def noted(
            standby_state: StandbyState, evaluation: Evaluation, draft: Draft
        ) -> StandbyState:
            if newest_job(evaluation) != seen:
                raise Conflict("the initial copy has changed meanwhile")
            draft.put(evaluation.state_key(JOB), encode_job(job))
            return replace(standby_state, copy=copy, problem="")

        await self._standby_states.go_on(standby_state, noted)
