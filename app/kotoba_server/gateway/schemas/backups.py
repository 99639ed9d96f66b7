"""API schemas for backups, backup schedules and history pins."""

from typing import Annotated, Any, Final

from pydantic import Field

from cluster_core.catalog.databases import DATABASES_MAX
from cluster_core.common.reports import status
from cluster_core.jobs.archive.record_pages import RecordKind
from cluster_core.jobs.archive.targets import TARGET_BYTES_MAX
from cluster_core.jobs.backup.jobs import EVERY_S_MAX, SHARE_MIN
from cluster_core.jobs.backup.pins import LEASE_S_MAX
from cluster_core.jobs.backup.segment_reader import POSITION_BYTES_MAX
from kotoba_server.gateway.schemas.derived import derived_from
from kotoba_server.gateway.schemas.reads import NoParameters
from kotoba_server.gateway.schemas.status import Pin
from kotoba_server.gateway.schemas.values import (
    InstantText,
    Omissible,
    PastTimeText,
    RequestModel,
    ResponseModel,
    TimestampText,
)

__all__ = [
    "BACKUP_EXAMPLES",
    "PIN_EXAMPLES",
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
    """A request for a backup, optionally with a schedule."""

    target: Annotated[
        str,
        Field(
            max_length=TARGET_BYTES_MAX,
            description="A folder shared by all servers, or an `s3://`, `gs://` or `az://` URL. "
            "It must be at or below one of `--backup-targets`.",
            examples=["s3://backups/graph"],
        ),
    ]
    full: Annotated[
        bool, Field(description="Take a full backup even if an incremental one is possible.")
    ] = False
    after: Annotated[
        PastTimeText | None,
        Field(description="Back up only the changes after this time, outside any backup chain."),
    ] = None
    every_s: Annotated[
        _Every | None,
        Field(description="Repeat at this interval. Null keeps the current schedule."),
    ] = None
    full_every_s: Annotated[
        _Every | None,
        Field(
            description="With `every_s`: the interval between full backups. Null keeps the current "
            "value, initially a day."
        ),
    ] = None
    share: Annotated[
        Annotated[float, Field(ge=SHARE_MIN, le=1)] | None,
        Field(
            description="Fraction of a core to use on each server. Null keeps the current value, "
            "initially 0.2."
        ),
    ] = None
    databases: Annotated[
        Annotated[list[str], Field(min_length=1, max_length=DATABASES_MAX)] | None,
        Field(
            description='The databases to back up, or `["*"]` for all. Null keeps the current '
            "choice, initially all."
        ),
    ] = None


BACKUP_EXAMPLES: Final[dict[str, Any]] = {
    "once": {"value": {"target": "s3://backups/graph"}},
    "every minute": {"value": {"target": "/var/backups", "every_s": 60}},
}


@derived_from(status.BackupStatus)
class Backup(ResponseModel):
    """One backup. Its kind and time range are known once it is `copying`."""

    after: TimestampText | None
    upto: TimestampText | None
    asked_at: InstantText
    ended_at: InstantText | None


@derived_from(status.BackupJobStatus)
class BackupJob(ResponseModel):
    """The backup schedule and recent backups of one target."""

    id: Annotated[str, Field(examples=["5f0c9a1e"])]
    next_at: InstantText | None
    upto: TimestampText | None
    databases: list[str] | None = None


class BackupJobsAnswer(ResponseModel):
    jobs: list[BackupJob]
    targets: Annotated[list[str], Field(description="The targets that this server allows.")]


class PinRequest(RequestModel):
    """The timestamp and lease of a history pin."""

    timestamp: Annotated[PastTimeText | None, Field(description="Null means now.")] = None
    lease_s: Annotated[
        Annotated[int, Field(ge=1, le=LEASE_S_MAX)] | None,
        Field(
            description="The pin expires unless it is renewed within this time. Null means one day."
        ),
    ] = None


PIN_EXAMPLES: Final[dict[str, Any]] = {"from now on, for a week": {"value": {"lease_s": 604_800}}}


class PinsAnswer(ResponseModel):
    pins: list[Pin]


class ArchiveParameters(NoParameters):
    partition: Annotated[int, Field(ge=0, le=1023, examples=[0])]
    after: Annotated[
        Omissible[PastTimeText],
        Field(description="Return every change after this time. By default, return all data."),
    ] = None
    upto: Annotated[
        Omissible[PastTimeText], Field(description="At most `Kotoba-Closed`, which is the default.")
    ] = None
    cursor: Annotated[
        Omissible[str],
        Field(
            pattern=f"^([0-9a-f]{{2}}){{1,{POSITION_BYTES_MAX}}}$",
            description="`Kotoba-Cursor` from the previous response. Send it with the same `upto`.",
        ),
    ] = None
    records: Annotated[
        Omissible[RecordKind],
        Field(description="Return a record page of these entities at `upto`, for an export."),
    ] = None
