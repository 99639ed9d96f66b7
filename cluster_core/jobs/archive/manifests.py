"""Backup manifests: ``job.json`` marks the start of a backup, ``backup.json`` its completion.

A *full* backup contains what a read at ``upto`` sees. For each entity deleted in the preceding
hour it also contains the last version and the deletion, which a retried creation must find. An
*increment* contains every change in ``(after, upto]``.

A backup consists of *parts*. A part is a full backup or an increment of one database. A database
that is new to a chain has two parts in one increment: its earliest state, and the changes since.

``catalog/manifest_file.py`` has the layout of the files.
"""

from collections.abc import Sequence
from typing import Final, Literal

import msgspec
from msgspec import UNSET
from msgspec.structs import replace

from cluster_core.catalog import manifest_file
from cluster_core.catalog.credentials import NO_ACCOUNTS, Accounts
from cluster_core.catalog.database_table import DEFAULT_NAME
from cluster_core.catalog.journal import CredentialsChanged
from cluster_core.catalog.manifest_file import (
    MANIFEST_FORMAT,
    ArchivedIndex,
    ArchivedKey,
    Head,
    ManifestFile,
    Part,
    Policies,
    require,
)
from cluster_core.common.hlc import format_timestamp, parse_timestamp
from cluster_core.common.types import Digest, Timestamp
from cluster_core.errors import BackupDamaged, InvalidRequest
from cluster_core.graph.model.cid import cid_text, parse_cid
from cluster_core.jobs.archive.rows import added
from cluster_core.jobs.archive.segments import FORMAT

__all__ = [
    "MANIFEST_BYTES_MAX",
    "History",
    "IndexLife",
    "Manifest",
    "Span",
    "combined",
    "decode_manifest",
    "encode_job",
    "encode_manifest",
]

MANIFEST_BYTES_MAX: Final = 128 << 20
"""Enough for two million segments, or about four billion small rows."""

_LAST_LEVEL: Final = 5
"""The compatibility level whose behaviour every cluster now has."""


class Span(msgspec.Struct, array_like=True, frozen=True):
    """Identifies a backup by cluster and time range. A full backup has no ``after``."""

    cluster: str
    after: Timestamp | None
    upto: Timestamp

    @property
    def kind(self) -> Literal["full", "increment"]:
        return "full" if self.after is None else "increment"

    @property
    def folder(self) -> str:
        """The path in the target. It includes the kind, since both kinds may end at one time."""
        return f"{self.cluster}/{format_timestamp(self.upto)}-{self.kind}"


class IndexLife(msgspec.Struct, frozen=True):
    """The time in which an index existed, or a constraint was enforced."""

    database: str
    index: ArchivedIndex
    declared: Timestamp
    """0 if that was before the history begins."""
    since: Timestamp
    until: Timestamp | None

    def includes(self, moment: Timestamp) -> bool:
        return self.since <= moment and (self.until is None or moment < self.until)


class History(msgspec.Struct, frozen=True):
    """All changes of definitions from ``since`` until the manifest was written, in their order."""

    since: Timestamp
    indexes: tuple[IndexLife, ...] = ()
    credentials: tuple[CredentialsChanged, ...] = ()
    """A full backup also has those that the drop of a database has made since the last backup."""


class Manifest(msgspec.Struct, frozen=True, kw_only=True):
    """The metadata of a completed backup, or of one of its parts."""

    span: Span
    partition_count: int
    pages: tuple[Digest, ...]
    """The segments, in order, partition by partition. No segment spans two partitions."""
    sums: tuple[int, ...]
    """The change of each partition's checksum; a full backup starts from zero."""
    rows: int
    size: int = 0
    """The total size of the segments in bytes."""
    indexes: tuple[ArchivedIndex, ...] = ()
    api_keys: tuple[ArchivedKey, ...] = ()
    accounts: Accounts = NO_ACCOUNTS
    parts: tuple[Manifest, ...] = ()
    """Empty for ``neo4j`` alone. Otherwise the partitions, segments and rows are those of all."""
    database: str = DEFAULT_NAME
    stored_in: Span | None = None
    """For a part: the backup whose folder has its segments."""
    had_level: bool = False
    """True if its cluster ran at a compatibility level, which a restore does not bring back."""
    history: History | None = None
    """None if the catalog's journal does not cover the backup."""
    expiry: Policies = ()
    """The expiry policies, as index names and milliseconds. A restore only reports them."""

    @property
    def contents(self) -> tuple[Manifest, ...]:
        """The parts. A backup of ``neo4j`` alone is its own only part."""
        return self.parts or (self,)

    @property
    def databases(self) -> list[str]:
        return list(dict.fromkeys(part.database for part in self.contents))

    @property
    def total(self) -> int:
        """The change of the whole graph's checksum."""
        return added(*self.sums)


def combined(
    span: Span,
    parts: Sequence[Manifest],
    api_keys: tuple[ArchivedKey, ...] = (),
    accounts: Accounts = NO_ACCOUNTS,
    history: History | None = None,
    *,
    had_level: bool = False,
) -> Manifest:
    """Return the manifest of the backup that consists of ``parts``."""
    parts = [
        replace(part, api_keys=api_keys, accounts=accounts, had_level=had_level, history=history)
        for part in parts
    ]
    if [(part.database, part.span) for part in parts] == [(DEFAULT_NAME, span)]:
        return parts[0]
    return Manifest(
        span=span,
        partition_count=sum(part.partition_count for part in parts),
        pages=tuple(page for part in parts for page in part.pages),
        sums=tuple(total for part in parts for total in part.sums),
        rows=sum(part.rows for part in parts),
        size=sum(part.size for part in parts),
        api_keys=api_keys,
        accounts=accounts,
        had_level=had_level,
        history=history,
        parts=tuple(replace(part, stored_in=span) for part in parts),
    )


def encode_job(span: Span) -> bytes:
    """Encode ``job.json``."""
    return manifest_file.encode(Head(FORMAT, span.cluster, *_times(span)))


def encode_manifest(manifest: Manifest) -> bytes:
    """Encode ``backup.json``."""
    parts = [
        Part(
            part.database,
            *_times(part.span),
            part.partition_count,
            part.rows,
            part.size,
            part.indexes,
            [f"{total:064x}" for total in part.sums],
            [cid_text(page) for page in part.pages],
        )
        for part in manifest.contents
    ]
    file = ManifestFile(
        MANIFEST_FORMAT,
        manifest.span.cluster,
        *_times(manifest.span),
        manifest.api_keys,
        manifest.accounts,
        parts,
        level=_LAST_LEVEL,
        history=msgspec.to_builtins(manifest.history) or UNSET,
        expiry={part.database: part.expiry for part in manifest.contents if part.expiry} or UNSET,
    )
    return manifest_file.encode(manifest_file.sealed(file))


def decode_manifest(content: bytes) -> Manifest:
    """Decode and validate a ``backup.json`` of the current format. Raises BackupDamaged."""
    if (format_ := manifest_file.format_in(content)) != MANIFEST_FORMAT:
        known = f"this program reads 1 to {MANIFEST_FORMAT}"
        raise BackupDamaged(f"backup.json has format {format_}, and {known}")
    try:
        return _manifest_in(manifest_file.verified(content))
    except InvalidRequest as error:
        raise BackupDamaged(f"backup.json is damaged: {error.detail}") from None


def _manifest_in(file: ManifestFile) -> Manifest:
    span = _span(file.cluster, file)
    parts = [_contents(file, part) for part in file.parts]
    require(all(_is_within(part.span, span) for part in parts), "it contradicts itself")
    for key in file.api_keys:
        parse_timestamp(key.created_at, where="created_at")
        parse_timestamp(key.expires_at or key.created_at, where="expires_at")
    history = None
    if file.history:
        history = manifest_file.decode(msgspec.json.encode(file.history), History)
    had_level = (file.level or 0) < _LAST_LEVEL
    return combined(span, parts, file.api_keys, file.accounts, history, had_level=had_level)


def _contents(file: ManifestFile, part: Part) -> Manifest:
    require(len(part.sums) == part.partition_count, "it contradicts itself")
    return Manifest(
        span=_span(file.cluster, part),
        database=part.database,
        partition_count=part.partition_count,
        pages=tuple(parse_cid(page, "pages") for page in part.pages),
        sums=tuple(int(total, 16) for total in part.sums),
        rows=part.rows,
        size=part.bytes,
        indexes=part.indexes,
        expiry=(file.expiry or {}).get(part.database, ()),
    )


def _span(cluster: str, times: Head | Part) -> Span:
    after = None if times.after is None else parse_timestamp(times.after, where="after")
    span = Span(cluster, after, parse_timestamp(times.upto, where="upto"))
    require((after or 0) < span.upto, "it contradicts itself")
    return span


def _is_within(part: Span, backup: Span) -> bool:
    if backup.after is None:
        return part == backup
    return backup.after <= (part.after or part.upto) and part.upto <= backup.upto


def _times(span: Span) -> tuple[str | None, str]:
    return None if span.after is None else format_timestamp(span.after), format_timestamp(span.upto)
