"""Ingest job state: a restore or bulk load as stored in the meta group, for any leader to resume.

::

    preparing ─▶ indexing ─▶ loading ─▶ checking ─────────▶ waiting ─▶ opening ─▶ done
                              ▲   │         └─▶ differs ─force──▲
            repaired, or force└ damaged
    any of these before opening ─give up─▶ emptying ─▶ given_up

Every step is idempotent, on any leader. Keys end in their version's timestamp and garbage
collection is suspended, so neither the order nor the number of attempts affects what is stored.

Each database has its own job. To restore a cluster, the job of ``neo4j`` begins ``loading`` by
running one *part* job for each other database (``new_databases.py``).
"""

from typing import Final

import msgspec

from cluster_core.catalog.access.denials import Denial
from cluster_core.catalog.credentials import NO_ACCOUNTS, PUBLIC, Accounts, ApiKey, Credentials
from cluster_core.catalog.database_table import DatabaseId
from cluster_core.common.hlc import format_timestamp, rfc3339
from cluster_core.common.reports.status import RestoreNote, RestoreState, RestoreStatus
from cluster_core.common.types import Digest, Timestamp
from cluster_core.graph.indexes.definitions import IndexDefinition
from cluster_core.jobs.archive.rows import added
from cluster_core.replication.evaluation import Evaluation

__all__ = [
    "JOB",
    "CloneSource",
    "Copy",
    "IngestJob",
    "OtherDatabases",
    "Tally",
    "decode_job",
    "encode_job",
    "newest_job",
    "sum_bytes",
]

JOB: Final = b"restore"
"""The name of the state key that holds a database's latest job."""

_BALANCE: Final = 1 << 62


def sum_bytes(total: int) -> bytes:
    """Encode a checksum (``archive/rows.py``) for storage or the wire."""
    return added(total).to_bytes(32, "big")


class Tally(msgspec.Struct, array_like=True, frozen=True):
    """Counters and checksums from loading and verification. Tallies can be added in any order."""

    rows: int = 0
    """Rows loaded."""
    request_keys: int = 0
    """Idempotency records from the hour before the restored time."""
    passed_over: int = 0
    """Damaged segments that were skipped."""
    total: Digest = bytes(32)
    """The checksum of the live stored rows, plus the backup's rows after the restored time."""
    vertices: int = 0
    edges: int = 0
    balance: int = 0
    """The checksum of the adjacency entries that edge records imply, minus that of those found."""
    dangling: int = 0
    """Adjacency entries whose vertex is missing."""
    duplicates: tuple[int, ...] = ()
    """Unique indexes with duplicate keys, and constraints that a record violates."""

    def __add__(self, other: Tally) -> Tally:
        return Tally(
            self.rows + other.rows,
            self.request_keys + other.request_keys,
            self.passed_over + other.passed_over,
            sum_bytes(int.from_bytes(self.total, "big") + int.from_bytes(other.total, "big")),
            self.vertices + other.vertices,
            self.edges + other.edges,
            (self.balance + other.balance) % _BALANCE,
            self.dangling + other.dangling,
            tuple(sorted({*self.duplicates, *other.duplicates})),
        )

    def differences(self, total: bytes) -> str:
        """Describe how this differs from an intact graph with checksum ``total``; empty if not."""
        found = {
            f"damaged pages were skipped ({self.passed_over:,})": self.passed_over,
            "the checksum of the nodes and edges does not match": (self.total != total),
            "the adjacency entries do not match the edge records": self.balance,
            f"edges end at nodes that are not there ({self.dangling:,} ends)": self.dangling,
        }
        return "; ".join(what for what, differs in found.items() if differs)


class OtherDatabases(msgspec.Struct, array_like=True, frozen=True):
    """The databases besides ``neo4j`` in the restore of a cluster."""

    names: tuple[str, ...] = ()
    keeps_keys: bool = False
    wait_until: Timestamp = 0
    """Both as in :class:`IngestJob`."""
    created: tuple[DatabaseId, ...] = ()
    """The databases that were created for the first of ``names``."""
    running: tuple[DatabaseId, ...] = ()
    """Those of ``created`` whose jobs are not in ``tally`` yet."""
    tally: Tally = Tally()
    differences: str = ""
    """How the first database that failed its verification differs from its backup."""

    @property
    def done(self) -> int:
        return len(self.created) - len(self.running)

    def without(self, dropped: DatabaseId) -> OtherDatabases:
        """Forget a database that was dropped while its job ran."""
        at = self.created.index(dropped)
        return msgspec.structs.replace(
            self,
            names=self.names[:at] + self.names[at + 1 :],
            created=self.created[:at] + self.created[at + 1 :],
            running=tuple(database for database in self.running if database != dropped),
        )


class Copy(msgspec.Struct, array_like=True, frozen=True):
    """The progress of a snapshot copy (``jobs/standby/snapshot_copy.py``)."""

    cursors: tuple[bytes | None, ...] = ()
    """For each partition of the source, the next cursor, or None when done. Empty until the
    timestamp is chosen.
    """
    rows: int = 0
    total: Digest = bytes(32)


class CloneSource(msgspec.Struct, array_like=True, frozen=True):
    """The live database that a clone reads (``jobs/clones.py``)."""

    database: DatabaseId
    copy: Copy


class IngestJob(msgspec.Struct, array_like=True, frozen=True):
    """The replicated state of a restore, a bulk load, a clone or a standby's initial copy."""

    as_of: Timestamp
    """The timestamp of the graph. For a bulk load, it is the start time."""
    target: str = ""
    cluster: str = ""
    """For a restore: the location of the backups, and the cluster that wrote them."""
    initial: str = ""
    """For a bulk load: the name chosen by the client, which sends the segments."""
    indexes: tuple[IndexDefinition, ...] = ()
    """The indexes to declare; from ``indexing`` on, the declared ones with their ids."""
    api_keys: tuple[ApiKey, ...] = ()
    """The API keys to add when the cluster opens."""
    keeps_keys: bool = False
    """True if idempotency records are loaded."""
    wait_until: Timestamp = 0
    """If retries could not find the backup's idempotency records: the time when those expire."""
    turn: int = 0
    """The turn of the job's mode. Partitions reject requests from any other turn."""
    state: RestoreState = "preparing"
    began: Timestamp = 0
    chain: bytes = b""
    """Identifies the backup chain being counted, since several chains may cover the same time."""
    total: Digest = b""
    """The expected checksum."""
    done: int = 0
    count: int = 0
    """Segments while loading, partitions while checking. The first ``done`` are in the tally."""
    tally: Tally = Tally()
    is_loaded: bool = False
    """True if segments may have reached a partition."""
    passes_over: bool = False
    """True if the operator chose to skip damaged segments."""
    problem: str = ""
    source: str = ""
    """For an initial copy (``jobs/standby/initial_copy.py``): the address of the primary."""
    base: Timestamp = 0
    """The time of the full backup that loading started from. A later one is never substituted,
    because it lacks the deletions of rows already loaded.
    """
    accounts: Accounts = NO_ACCOUNTS
    """The users, roles and limited keys to add with ``api_keys``."""
    archived: str = ""
    """The name of the database in the backups. It is empty in the restore of a cluster."""
    is_copy: bool = False
    """True if no client has seen this graph under this database's name."""
    owns_database: bool = False
    """True if the database was created for the job, and is dropped if that is given up."""
    part_of: int = 0
    """For a part job: the turn of the job of ``neo4j``."""
    others: OtherDatabases = OtherDatabases()
    retired_level: int = 0
    """Unused. It stays because fields are read by position."""
    is_unprotected: bool = False
    """True if the backup's cluster required credentials, and the job leaves this one without."""
    notes: tuple[RestoreNote, ...] = ()
    denials: tuple[Denial, ...] = ()
    """The denials to add when the database opens, besides those in ``accounts``."""
    clone: CloneSource | None = None
    """For a clone. ``archived`` is the name of its source."""
    estimated_bytes: int = 0
    """For a restore: the approximate size of one replica of all that it loads."""
    partly_done: float = 0
    """While checking: the finished fractions of the partitions after ``done``, added up."""
    is_past: bool = False
    """True if the source's labels may have changed since ``as_of`` (``access/denials.py``)."""
    has_adopted: bool = False
    """True once the credentials are added. A leader of 0.9.0 adds them only after ``opening``."""

    @property
    def is_over(self) -> bool:
        return self.state in ("done", "given_up")

    @property
    def is_bulk_load(self) -> bool:
        """An initial copy also has a name, but uses the checksum kind of a backup."""
        return bool(self.initial) and not self.source

    @property
    def credentials(self) -> Credentials:
        return Credentials(self.api_keys, self.accounts)

    def sources(self, name: str) -> dict[str, str]:
        """Return the source of each database that opens with this job of the database ``name``."""
        return {name: self.archived or name} | {other: other for other in self.others.names}

    @property
    def opens_at(self) -> Timestamp:
        """The earliest time to open: new writes must be later than everything restored."""
        waits = (it.wait_until for it in (self, self.others) if it.tally.request_keys)
        return max([self.as_of, *waits])

    def status(self) -> RestoreStatus:
        api_keys = (*self.api_keys, *(limited.key for limited in self.accounts.limited_keys))
        tally = self.tally + self.others.tally
        return RestoreStatus(
            state=self.state,
            target=self.target or None,
            cluster=self.cluster or None,
            initial=self.initial or None,
            as_of=format_timestamp(self.as_of),
            began_at=rfc3339(self.began),
            done=self.done,
            count=self.count,
            rows=tally.rows,
            nodes=tally.vertices,
            edges=tally.edges,
            opens_at=rfc3339(self.opens_at) if self.state == "waiting" else None,
            api_keys=[f"{key.id} {key.name} ({key.role})" for key in api_keys]
            + [
                f"user {user.name} ({', '.join(user.roles) or PUBLIC})"
                for user in self.accounts.users
            ],
            problem=self.problem or None,
            source_database=self.archived or None,
            other_databases=list(self.others.names),
            other_databases_done=self.others.done,
            is_unprotected=self.is_unprotected,
            notes=list(self.notes),
            estimated_bytes=self.estimated_bytes,
            partly_done=self.partly_done,
        )


decode_job: Final = msgspec.msgpack.Decoder(IngestJob).decode


def encode_job(job: IngestJob) -> bytes:
    return msgspec.msgpack.encode(job)


def newest_job(evaluation: Evaluation) -> IngestJob | None:
    """Return the latest job of the evaluation's database, applied or in flight."""
    value = evaluation.plain(evaluation.state_key(JOB))
    return None if value is None else decode_job(value)
