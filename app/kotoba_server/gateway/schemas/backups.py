"""Backups and pins as administrators ask for them, and see them."""

from __future__ import annotations

from typing import Annotated, Any, Final, Literal

from pydantic import Field, TypeAdapter

from cluster_core.jobs.archive.targets import TARGET_BYTES_MAX
from cluster_core.jobs.backup.jobs import EVERY_S_MAX
from cluster_core.jobs.backup.pins import LEASE_S_MAX
from cluster_core.jobs.backup.segment_reader import POSITION_BYTES_MAX
from cluster_core.jobs.backup.throttle import SHARE_MIN
from kotoba_server.gateway.schemas.reads import NoParameters
from kotoba_server.gateway.schemas.status import Pin
from kotoba_server.gateway.schemas.values import (
    AnswerModel,
    InstantText,
    Omissible,
    PastTimeText,
    RequestModel,
    TimestampText,
)

__all__ = [
    "BACKUP_EXAMPLES",
    "BACKUP_REQUEST",
    "PIN_EXAMPLES",
    "PIN_REQUEST",
    "ArchiveParameters",
    "Backup",
    "BackupJob",
    "BackupJobsAnswer",
    "BackupRequest",
    "PinRequest",
    "PinsAnswer",
]

_Every = Annotated[int, Field(ge=1, le=EVERY_S_MAX)]


class BackupRequest(RequestModel):
    """Where to, and how often."""

    target: Annotated[
        str,
        Field(
            max_length=TARGET_BYTES_MAX,
            description="A folder that all nodes share, or `s3://`, `gs://` or `az://` with a "
            "bucket; at or below one of `--backup-targets`.",
            examples=["s3://backups/graph"],
        ),
    ]
    full: Annotated[bool, Field(description="Also where an increment would do.")] = False
    after: Annotated[
        PastTimeText | None, Field(description="Only what has changed since, beside any chain.")
    ] = None
    every_s: Annotated[
        _Every | None, Field(description="And again so often. Null: a schedule stays as it is.")
    ] = None
    full_every_s: Annotated[
        _Every | None, Field(description="With `every_s`: so often it is a full one.")
    ] = None
    share: Annotated[
        Annotated[float, Field(ge=SHARE_MIN, le=1)] | None,
        Field(description="Of a core, on each node. Null: as before, at first 0.2."),
    ] = None


BACKUP_REQUEST: Final[TypeAdapter[BackupRequest]] = TypeAdapter(BackupRequest)

BACKUP_EXAMPLES: Final[dict[str, Any]] = {
    "once": {"value": {"target": "s3://backups/graph"}},
    "every minute": {"value": {"target": "/var/backups", "every_s": 60, "full_every_s": 86_400}},
}


class Backup(AnswerModel):
    """One backup. What it is, and up to when, is known once it is `copying`."""

    number: int
    state: Literal["queued", "starting", "copying", "done", "failed"]
    kind: Literal["full", "increment"] | None
    after: TimestampText | None
    upto: TimestampText | None
    asked_at: InstantText
    ended_at: InstantText | None
    partitions_done: int
    partition_count: int
    rows: int
    bytes: int
    detail: Annotated[str | None, Field(description="What it waits for, or why it failed.")]


class BackupJob(AnswerModel):
    """The backups to one target."""

    id: Annotated[str, Field(examples=["5f0c9a1e"])]
    target: str
    every_s: int | None
    full_every_s: int | None
    share: float
    next_at: InstantText | None
    upto: Annotated[TimestampText | None, Field(description="The newest moment that was saved.")]
    age_s: Annotated[int | None, Field(description="Of `upto`.")]
    doubt: Annotated[
        str | None,
        Field(description="Where increments did not add up to the full backup that followed."),
    ]
    backups: Annotated[list[Backup], Field(description="The last ones, newest first.")]


class BackupJobsAnswer(AnswerModel):
    jobs: list[BackupJob]
    targets: Annotated[list[str], Field(description="What the node that answers allows.")]


class PinRequest(RequestModel):
    """From when on, and for how long."""

    timestamp: Annotated[PastTimeText | None, Field(description="Null: now.")] = None
    lease_s: Annotated[
        Annotated[int, Field(ge=1, le=LEASE_S_MAX)] | None,
        Field(description="It ends unless it is put again within this time. Null: a day."),
    ] = None


PIN_REQUEST: Final[TypeAdapter[PinRequest]] = TypeAdapter(PinRequest)

PIN_EXAMPLES: Final[dict[str, Any]] = {"from now on, for a week": {"value": {"lease_s": 604_800}}}


class PinsAnswer(AnswerModel):
    pins: list[Pin]


class ArchiveParameters(NoParameters):
    partition: Annotated[int, Field(ge=0, le=1023, examples=[0])]
    after: Annotated[
        Omissible[PastTimeText], Field(description="Every change since; else all that there is.")
    ] = None
    upto: Annotated[
        Omissible[PastTimeText], Field(description="At most `Kotoba-Closed`, which is the default.")
    ] = None
    cursor: Annotated[
        Omissible[str],
        Field(
            pattern=f"^([0-9a-f]{{2}}){{1,{POSITION_BYTES_MAX}}}$",
            description="`Kotoba-Cursor` of the page before; goes with its `upto`.",
        ),
    ] = None
