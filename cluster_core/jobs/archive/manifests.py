"""Backup manifests: ``job.json`` marks the start of a backup, ``backup.json`` its completion.

A *full* backup contains what a read at ``upto`` sees. For each entity deleted in the preceding
hour it also contains the last version and the deletion, which a retried creation must find. An
*increment* contains every change in ``(after, upto]``.

A backup of ``neo4j`` alone has format 1. Any other has format 2, which earlier releases refuse, and
consists of *parts*. A part is a full backup or an increment of one database. A database that is new
to a chain has two parts in one increment: its earliest state, and the changes since.

A backup in which a role has rules, if only in the history, has format 3, or 4 for those of
cluster version 13 and for aliases. Their layout is that of format 2. Releases that would ignore a
rule or an alias refuse it.

Outside the history, timestamps, CIDs and hashes are text in the files, and numbers or bytes in
memory.
"""

from collections.abc import Sequence
from typing import Annotated, Any, Final, Literal

import msgspec
from msgspec import UNSET, Meta, UnsetType
from msgspec.structs import astuple, replace

from cluster_core.catalog.credentials import NO_ACCOUNTS, Accounts
from cluster_core.catalog.database_table import DEFAULT_NAME
from cluster_core.catalog.journal import CredentialsChanged, LevelRaised
from cluster_core.common.hlc import format_timestamp, parse_timestamp
from cluster_core.common.types import Digest, Timestamp
from cluster_core.common.versioning import levels, versions
from cluster_core.errors import BackupDamaged, InvalidRequest
from cluster_core.graph.indexes.definitions import ExpiryMs, SearchSchema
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

_FORMATS_WITH_PARTS: Final = {0: 2, versions.ROLE_RULES: 3, versions.ACTION_RULES: 4}
"""The format for each value of :attr:`Manifest.needed_version`."""

CLUSTER_PATTERN: Final = r"^[A-Za-z0-9_-]{1,64}\Z"

_Hex = Annotated[str, Meta(pattern=r"^[0-9a-f]{64}\Z")]
_Name = Annotated[str, Meta(pattern=r"^[^\x00]+\Z", max_length=4096)]
_OptionalName = Annotated[str, Meta(pattern=r"^[^\x00]*\Z", max_length=4096)]
_Count = Annotated[int, Meta(ge=0)]
_Policies = tuple[tuple[str, ExpiryMs], ...]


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
    levels: tuple[LevelRaised, ...] = ()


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
    recorded_level: int = levels.UNRECORDED
    history: History | None = None
    """Missing before cluster version 11."""
    expiry: _Policies = ()
    """The expiry policies, as index names and milliseconds. A restore only reports them."""

    @property
    def level(self) -> int:
        """The compatibility level. Only its databases or accounts reveal a backup of 0.4.0."""
        is_administered = self.parts or self.stored_in or self.accounts != NO_ACCOUNTS
        implied = levels.ADMINISTRATION if is_administered else levels.SINGLE_DATABASE
        return self.recorded_level or implied

    @property
    def needed_version(self) -> int:
        """The cluster version below which a restore would silently ignore a part, or 0."""
        changes = self.history.credentials if self.history else ()
        states = self.accounts, *(change.replaced.accounts for change in changes)
        return max(accounts.needed_version for accounts in states)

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
    level: int = levels.UNRECORDED,
    history: History | None = None,
) -> Manifest:
    """Return the manifest of the backup that consists of ``parts``, in format 1 if possible."""
    parts = [
        replace(part, api_keys=api_keys, accounts=accounts, recorded_level=level, history=history)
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
        recorded_level=level,
        history=history,
        parts=tuple(replace(part, stored_in=span) for part in parts),
    )


class _Format(msgspec.Struct):
    format: int


class _JobFile(_Format):
    cluster: Annotated[str, Meta(pattern=CLUSTER_PATTERN)]
    after: str | None
    upto: str


class _ExtendedFile(_JobFile, kw_only=True):
    """Earlier releases ignore the compatibility level and the history, so each has its own hash."""

    level: Annotated[int, Meta(ge=levels.SINGLE_DATABASE, le=levels.CEILING)] | UnsetType = UNSET
    level_sha256: str | UnsetType = UNSET
    history: dict[str, Any] | UnsetType = UNSET
    """Untyped, so that its hash stays the same when a later release adds a field."""
    history_sha256: str | UnsetType = UNSET
    uids_sha256: str | UnsetType = UNSET
    """They also ignore ``User.uid``, which the other hashes therefore omit."""
    expiry: dict[str, _Policies] | UnsetType = UNSET
    """By database. They ignore this too."""
    expiry_sha256: str | UnsetType = UNSET


class _ManifestFile(_ExtendedFile):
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


class _Part(msgspec.Struct):
    database: Annotated[str, Meta(pattern=r"^[a-z0-9][a-z0-9.-]{2,62}\Z")]
    after: str | None
    upto: str
    partition_count: Annotated[int, Meta(ge=1, le=1024)]
    rows: _Count
    bytes: _Count
    indexes: tuple[ArchivedIndex, ...]
    sums: list[_Hex]
    pages: list[str]


class _FileWithParts(_ExtendedFile):
    api_keys: tuple[ArchivedKey, ...]
    accounts: Accounts
    parts: Annotated[list[_Part], Meta(min_length=1)]
    sha256: str = ""
    """The hash of the file without this field."""


def encode_job(span: Span) -> bytes:
    """Encode ``job.json``."""
    return _written(_JobFile(FORMAT, span.cluster, *_times(span)))


def encode_manifest(manifest: Manifest) -> bytes:
    """Encode ``backup.json``."""
    if manifest.parts or manifest.needed_version:
        return _encode_with_parts(manifest)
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
        backup.accounts_sha256 = _seal_of_field(_as_sealed(manifest.accounts))
    backup.sha256 = _seal(backup)
    return _written_with_extensions(backup, manifest)


def _encode_with_parts(manifest: Manifest) -> bytes:
    parts = [
        _Part(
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
    span = manifest.span
    format_ = _FORMATS_WITH_PARTS[manifest.needed_version]
    backup = _FileWithParts(
        format_, span.cluster, *_times(span), manifest.api_keys, manifest.accounts, parts
    )
    backup.sha256 = _seal_with_parts(backup)
    return _written_with_extensions(backup, manifest)


def _written_with_extensions(backup: _ExtendedFile, manifest: Manifest) -> bytes:
    expiry = {part.database: part.expiry for part in manifest.contents if part.expiry}
    level, history = manifest.recorded_level, manifest.history
    return _written(_extended(backup, level, history, manifest.accounts, expiry))


def _extended(
    backup: _ExtendedFile,
    level: int = levels.UNRECORDED,
    history: History | dict[str, Any] | None = None,
    accounts: Accounts = NO_ACCOUNTS,
    expiry: dict[str, _Policies] | None = None,
) -> _ExtendedFile:
    uids = {user.name: user.uid for user in accounts.users if user.uid}
    return replace(
        backup,
        level=level or UNSET,
        level_sha256=_seal_of_field(level or UNSET),
        history=msgspec.to_builtins(history) or UNSET,
        history_sha256=_seal_of_field(history or UNSET),
        uids_sha256=_seal_of_field(uids or UNSET),
        expiry=expiry or UNSET,
        expiry_sha256=_seal_of_field(expiry or UNSET),
    )


def _extensions_of(backup: _ExtendedFile, accounts: Accounts) -> tuple[int, History | None]:
    level, history = backup.level or levels.UNRECORDED, backup.history or None
    expected = _extended(backup, level, history, accounts, backup.expiry or None)
    _require(expected == backup, "its hash does not match")
    return level, _read(msgspec.json.encode(history), History) if history else None


def decode_manifest(content: bytes) -> Manifest:
    """Decode and validate ``backup.json``. Raises BackupDamaged."""
    format_ = _read(content, _Format).format
    try:
        if format_ == FORMAT:
            manifest = _decode_plain(_read(content, _ManifestFile))
        elif format_ in _FORMATS_WITH_PARTS.values():
            manifest = _decode_with_parts(_read(content, _FileWithParts))
        else:
            known = f"this program reads {FORMAT} to {max(_FORMATS_WITH_PARTS.values())}"
            raise BackupDamaged(f"backup.json has format {format_}, and {known}")
        for key in manifest.api_keys:
            parse_timestamp(key.created_at, where="created_at")
            parse_timestamp(key.expires_at or key.created_at, where="expires_at")
    except InvalidRequest as error:
        raise BackupDamaged(f"backup.json is damaged: {error.detail}") from None
    return manifest


def _decode_plain(backup: _ManifestFile) -> Manifest:
    accounts = NO_ACCOUNTS if backup.accounts is UNSET else backup.accounts
    sealed = UNSET if backup.accounts is UNSET else _as_sealed(accounts)
    seals = _seal(backup), _seal_of_field(sealed)
    _require((backup.sha256, backup.accounts_sha256) == seals, "its hash does not match")
    part = _contents(backup, backup, DEFAULT_NAME)
    return combined(part.span, [part], backup.api_keys, accounts, *_extensions_of(backup, accounts))


def _decode_with_parts(backup: _FileWithParts) -> Manifest:
    _require(backup.sha256 == _seal_with_parts(backup), "its hash does not match")
    span = _span(backup.cluster, backup)
    parts = [_contents(backup, part, part.database) for part in backup.parts]
    _require(all(_is_within(part.span, span) for part in parts), "it contradicts itself")
    extensions = _extensions_of(backup, backup.accounts)
    return combined(span, parts, backup.api_keys, backup.accounts, *extensions)


def _contents(backup: _ExtendedFile, part: _ManifestFile | _Part, database: str) -> Manifest:
    _require(len(part.sums) == part.partition_count, "it contradicts itself")
    return Manifest(
        span=_span(backup.cluster, part),
        database=database,
        partition_count=part.partition_count,
        pages=tuple(parse_cid(page, "pages") for page in part.pages),
        sums=tuple(int(total, 16) for total in part.sums),
        rows=part.rows,
        size=part.bytes,
        indexes=part.indexes,
        expiry=(backup.expiry or {}).get(database, ()),
    )


def _span(cluster: str, times: _JobFile | _Part) -> Span:
    after = None if times.after is None else parse_timestamp(times.after, where="after")
    span = Span(cluster, after, parse_timestamp(times.upto, where="upto"))
    _require((after or 0) < span.upto, "it contradicts itself")
    return span


def _is_within(part: Span, backup: Span) -> bool:
    if backup.after is None:
        return part == backup
    return backup.after <= (part.after or part.upto) and part.upto <= backup.upto


def _require(holds: bool, otherwise: str) -> None:
    if not holds:
        raise BackupDamaged(f"backup.json is damaged: {otherwise}")


def _times(span: Span) -> tuple[str | None, str]:
    return None if span.after is None else format_timestamp(span.after), format_timestamp(span.upto)


def _seal(backup: _ManifestFile) -> str:
    """Omits the fields that earlier releases can ignore, since they must compute the same hash."""
    indexes = tuple(
        replace(
            one,
            for_relationships=one.for_relationships and bool(one.unique),
            composite=() if one.unique else one.composite,
        )
        for one in backup.indexes
    )
    sealed = replace(backup, indexes=indexes, sha256="", accounts=UNSET, accounts_sha256=UNSET)
    return digest_of(msgspec.json.encode(_extended(sealed))).hex()


def _seal_with_parts(backup: _FileWithParts) -> str:
    sealed = _extended(replace(backup, sha256="", accounts=_as_sealed(backup.accounts)))
    return digest_of(msgspec.json.encode(sealed)).hex()


def _as_sealed(accounts: Accounts) -> tuple[object, ...]:
    """Return a value that is encoded as the oldest release that reads these accounts would."""
    users, roles = accounts.users, accounts.roles
    match accounts.needed_version:
        case 0:
            return _cut(users, "uid"), _cut(roles, "rules"), accounts.limited_keys
        case versions.ROLE_RULES:
            return users, _cut(roles, "action_rules"), accounts.limited_keys
    return astuple(accounts)


def _cut(entries: Sequence[msgspec.Struct], field: str) -> tuple[tuple[Any, ...], ...]:
    """Return each entry's values before ``field``."""
    return tuple(astuple(entry)[: entry.__struct_fields__.index(field)] for entry in entries)


def _seal_of_field(value: object) -> str | UnsetType:
    return UNSET if value is UNSET else digest_of(msgspec.json.encode(value)).hex()


def _written(content: msgspec.Struct) -> bytes:
    return msgspec.json.format(msgspec.json.encode(content), indent=1) + b"\n"


def _read[T](content: bytes, shape: type[T]) -> T:
    try:
        return msgspec.json.decode(content, type=shape)
    except (msgspec.MsgspecError, ValueError, RecursionError) as error:
        raise BackupDamaged(f"backup.json is damaged: {str(error)[:200]}") from None
