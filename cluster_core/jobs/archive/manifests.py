"""Backup manifests: ``job.json`` marks the start of a backup, ``backup.json`` its completion.

A *full* backup contains what a read at ``upto`` sees. For each entity deleted in the preceding
hour it also contains the last version and the deletion, which a retried creation must find. An
*increment* contains every change in ``(after, upto]``.

Timestamps, CIDs and hashes are text in the files, and numbers or bytes in memory.
"""

from __future__ import annotations

from typing import Annotated, Final, Literal, TypeVar

import msgspec
from msgspec import UNSET, Meta, UnsetType

from cluster_core.catalog.credentials import NO_ACCOUNTS, Accounts
from cluster_core.common.hlc import format_timestamp, parse_timestamp
from cluster_core.common.types import Digest, Timestamp
from cluster_core.errors import BackupDamaged, InvalidRequest
from cluster_core.graph.indexes.definitions import SearchSchema
from cluster_core.graph.indexes.kinds import kind_named
from cluster_core.graph.model.blocks import digest_of
from cluster_core.graph.model.cid import cid_text, parse_cid
from cluster_core.jobs.archive.rows import added
from cluster_core.jobs.archive.segments import FORMAT

__all__ = [
    "CLUSTER_PATTERN",
    "MANIFEST_BYTES_MAX",
    "ArchivedIndex",
    "ArchivedKey",
    "Manifest",
    "Span",
    "decode_manifest",
    "encode_job",
    "encode_manifest",
]

MANIFEST_BYTES_MAX: Final = 32 << 20
"""Enough for half a million segments, or more than two billion rows."""

CLUSTER_PATTERN: Final = r"^[A-Za-z0-9_-]{1,64}\Z"

_T = TypeVar("_T")
_Hex = Annotated[str, Meta(pattern=r"^[0-9a-f]{64}\Z")]
_Name = Annotated[str, Meta(pattern=r"^[^\x00]+\Z", max_length=4096)]
_OptionalName = Annotated[str, Meta(pattern=r"^[^\x00]*\Z", max_length=4096)]
_Count = Annotated[int, Meta(ge=0)]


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


class ArchivedIndex(msgspec.Struct, frozen=True, omit_defaults=True):
    """An index definition. For a unique index, ``unique`` lists all its properties."""

    label: _OptionalName
    property: _OptionalName
    unique: tuple[_Name, ...] = ()
    name: Annotated[str, Meta(max_length=4096)] = ""
    for_relationships: bool = False
    kind: _Name = "range"
    composite: tuple[_Name, ...] = ()
    property_type: _OptionalName = ""
    search: SearchSchema | None = None

    def __post_init__(self) -> None:
        is_search = kind_named(self.kind).is_search
        if self.search is not None or is_search:
            is_complete = self.search and self.search.labels and self.composite
            if self.label or self.unique or not is_search or not is_complete:
                raise ValueError("a vector or full-text index has labels, properties and options")
        elif {bool(self.label), bool(self.property)} != {self.kind != "lookup"}:
            raise ValueError("an index has a label and a property, unless it is a lookup index")


class ArchivedKey(msgspec.Struct, frozen=True):
    """An API key, with its SHA-256 in hex and its times formatted as in the API."""

    name: Annotated[str, Meta(pattern=r"^[A-Za-z0-9._@-]{1,64}\Z")]
    role: Literal["reader", "writer", "admin"]
    sha256: _Hex
    created_at: str
    expires_at: str | None = None


class Manifest(msgspec.Struct, frozen=True, kw_only=True):
    """The metadata of a completed backup."""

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

    @property
    def total(self) -> int:
        """The change of the whole graph's checksum."""
        return added(*self.sums)


class _Format(msgspec.Struct):
    format: int


class _JobFile(_Format):
    cluster: Annotated[str, Meta(pattern=CLUSTER_PATTERN)]
    after: str | None
    upto: str


class _ManifestFile(_JobFile):
    partition_count: Annotated[int, Meta(ge=1, le=1024)]
    rows: _Count
    bytes: _Count
    indexes: tuple[ArchivedIndex, ...]
    api_keys: tuple[ArchivedKey, ...]
    sums: list[_Hex]
    pages: list[str]
    sha256: str = ""
    """The hash of the file without this field. No other hash covers the indexes and API keys."""
    accounts: Accounts | UnsetType = UNSET
    """Users, roles and limited keys. Earlier releases ignore them, so they have their own hash."""
    accounts_sha256: str | UnsetType = UNSET


def encode_job(span: Span) -> bytes:
    """Encode ``job.json``."""
    return _written(_JobFile(FORMAT, span.cluster, *_times(span)))


def encode_manifest(manifest: Manifest) -> bytes:
    """Encode ``backup.json``."""
    backup = _ManifestFile(
        FORMAT,
        manifest.span.cluster,
        *_times(manifest.span),
        manifest.partition_count,
        manifest.rows,
        manifest.size,
        manifest.indexes,
        manifest.api_keys,
        [f"{one:064x}" for one in manifest.sums],
        [cid_text(page) for page in manifest.pages],
    )
    if manifest.accounts != NO_ACCOUNTS:
        backup.accounts = manifest.accounts
        backup.accounts_sha256 = _seal_of_accounts(manifest.accounts)
    return _written(msgspec.structs.replace(backup, sha256=_seal(backup)))


def decode_manifest(content: bytes) -> Manifest:
    """Decode and validate ``backup.json``. Raises BackupDamaged."""
    format_ = _read(content, _Format).format
    if format_ != FORMAT:
        raise BackupDamaged(f"backup.json has format {format_}, and this program reads {FORMAT}")
    backup = _read(content, _ManifestFile)
    if (backup.sha256, backup.accounts_sha256) != (
        _seal(backup),
        _seal_of_accounts(backup.accounts),
    ):
        raise BackupDamaged("backup.json is damaged: its hash does not match")
    try:
        after = None if backup.after is None else parse_timestamp(backup.after, where="after")
        span = Span(backup.cluster, after, parse_timestamp(backup.upto, where="upto"))
        pages = tuple(parse_cid(page, "pages") for page in backup.pages)
        for key in backup.api_keys:
            parse_timestamp(key.created_at, where="created_at")
            parse_timestamp(key.expires_at or key.created_at, where="expires_at")
    except InvalidRequest as error:
        raise BackupDamaged(f"backup.json is damaged: {error.detail}") from None
    if len(backup.sums) != backup.partition_count or (after or 0) >= span.upto:
        raise BackupDamaged("backup.json is damaged: it contradicts itself")
    return Manifest(
        span=span,
        partition_count=backup.partition_count,
        pages=pages,
        sums=tuple(int(one, 16) for one in backup.sums),
        rows=backup.rows,
        size=backup.bytes,
        indexes=backup.indexes,
        api_keys=backup.api_keys,
        accounts=NO_ACCOUNTS if backup.accounts is UNSET else backup.accounts,
    )


def _times(span: Span) -> tuple[str | None, str]:
    return None if span.after is None else format_timestamp(span.after), format_timestamp(span.upto)


def _seal(backup: _ManifestFile) -> str:
    """Omits the fields that earlier releases can ignore, since they must compute the same hash."""
    replace = msgspec.structs.replace
    indexes = tuple(
        replace(
            one,
            for_relationships=one.for_relationships and bool(one.unique),
            composite=() if one.unique else one.composite,
        )
        for one in backup.indexes
    )
    sealed = replace(backup, indexes=indexes, sha256="", accounts=UNSET, accounts_sha256=UNSET)
    return digest_of(msgspec.json.encode(sealed)).hex()


def _seal_of_accounts(accounts: Accounts | UnsetType) -> str | UnsetType:
    return UNSET if accounts is UNSET else digest_of(msgspec.json.encode(accounts)).hex()


def _written(content: msgspec.Struct) -> bytes:
    return msgspec.json.format(msgspec.json.encode(content), indent=1) + b"\n"


def _read(content: bytes, shape: type[_T]) -> _T:
    try:
        return msgspec.json.decode(content, type=shape)
    except (msgspec.MsgspecError, ValueError, RecursionError) as error:
        raise BackupDamaged(f"backup.json is damaged: {str(error)[:200]}") from None
