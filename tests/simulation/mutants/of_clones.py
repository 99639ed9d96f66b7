"""Mutants of clones."""

from functools import partial
from typing import Any

import pytest
from msgspec.structs import replace

from cluster_core.jobs.clones import Clones
from cluster_core.jobs.ingest.job import IngestJob
from tests.simulation.mutants.hunt import Break, Everywhere, Mutant
from tests.simulation.schedules import clones as schedules

__all__ = ["MUTANTS"]


def clones_each_round_at_its_own_time(patch: pytest.MonkeyPatch) -> None:
    """Each round reads the newest closed state of the source."""
    copy = Clones.copy

    async def at_the_newest(self: Clones, job: IngestJob, loader: Any) -> IngestJob:
        closed = self._backups._closed.among(self._databases.find(job.archived).partitions.groups)
        return await copy(self, replace(job, as_of=max(job.as_of, closed)), loader)

    patch.setattr(Clones, "copy", at_the_newest)


def clones_the_closed_timestamp(patch: pytest.MonkeyPatch) -> None:
    """The snapshot is the newest one that is readable at once."""

    def closed(self: Clones, meta: Any, source: Any, as_of: Any) -> int:
        return self._backups._closed.among(source.info.partitions.groups)

    patch.setattr(Clones, "_timestamp", closed)


def clones_without_a_pin(patch: pytest.MonkeyPatch) -> None:
    """The pin ends as soon as the clone has begun."""
    patch.setattr(Clones, "_is_released", lambda self, pin, meta: True)


def keeps_the_pin_of_a_clone(patch: pytest.MonkeyPatch) -> None:
    """The pin lasts until its lease ends."""
    patch.setattr(Clones, "_is_released", lambda self, pin, meta: False)


def waits_for_a_dropped_source(patch: pytest.MonkeyPatch) -> None:
    """A clone retries although its source is gone."""
    patch.setattr(Clones, "_require_intact", lambda self, job, part: None)


def _mutant(
    broken: Break, rule: str, schedule: Any, message: str, checker: str = "clones"
) -> Mutant:
    return Mutant(
        broken=broken,
        area="Clones",
        rule=rule,
        scenario=Everywhere(schedule, config=schedules.CONFIG),
        checker=checker,
        message=message,
        within=3,
        quick=False,
    )


MUTANTS = [
    _mutant(
        clones_each_round_at_its_own_time,
        "a clone is one snapshot",
        partial(schedules.clone_beside_a_writer, crashes=0),
        "not the snapshot",
    ),
    _mutant(
        clones_the_closed_timestamp,
        "a clone has every write that was acknowledged before its request",
        schedules.stall_beyond_the_retention,
        "not the snapshot",
    ),
    _mutant(
        clones_without_a_pin,
        "the source keeps its history while a clone reads it",
        schedules.stall_beyond_the_retention,
        "history is kept only since",
    ),
    _mutant(
        keeps_the_pin_of_a_clone, "a pin ends with its clone", schedules.cancel, "a pin outlives"
    ),
    _mutant(
        waits_for_a_dropped_source,
        "a clone is given up if its source is dropped",
        schedules.replace_the_source,
        "the restore stays loading",
        checker="schedule",
    ),
]
