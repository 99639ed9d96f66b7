"""The file ``backup.json``: its layout in the current format, and the hashes that protect it.

``sha256`` covers the file without its *extensions*: the fields that were added without a new
format. Each of those has a hash of its own. Times, CIDs and hashes are text, except in the history.
``jobs/archive/manifests.py`` gives the fields their meaning, and ``migrations/`` converts earlier
formats.
"""

from collections.abc import Sequence
from typing import Annotated, Any, Final, Literal

import msgspec
from msgspec import UNSET, Meta, UnsetType
from msgspec.structs import astuple, replace

from cluster_core.catalog.credentials import Accounts
from cluster_core.errors import BackupDamaged
from cluster_core.graph.indexes.definitions import ExpiryMs, SearchSchema
from cluster_core.graph.indexes.kinds import kind_named
from cluster_core.graph.model.blocks import digest_of

__all__ = [
    "CLUSTER_PATTERN",
    "MANIFEST_FORMAT",
    "ArchivedIndex",
    "ArchivedKey",
    "Count",
    "Extensions",
    "Head",
    "Hex",
    "ManifestFile",
    "Part",
    "Policies",
    "decode",
    "encode",
    "format_in",
    "hash_of",
    "hashed_accounts",
    "require",
    "sealed",
    "verified",
]

MANIFEST_FORMAT: Final = 4

CLUSTER_PATTERN: Final = r"^[A-Za-z0-9_-]{1,64}\Z"

Hex = Annotated[str, Meta(pattern=r"^[0-9a-f]{64}\Z")]
_Name = Annotated[str, Meta(pattern=r"^[^\x00]+\Z", max_length=4096)]
_OptionalName = Annotated[str, Meta(pattern=r"^[^\x00]*\Z", max_length=4096)]
Count = Annotated[int, Meta(ge=0)]
Policies = tuple[tuple[str, ExpiryMs], ...]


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
    sha256: Hex
    created_at: str
    expires_at: str | None = None


class _Format(msgspec.Struct):
    format: int


class Head(_Format):
    """The fields that identify a backup. They are also the whole of ``job.json``."""

    cluster: Annotated[str, Meta(pattern=CLUSTER_PATTERN)]
    after: str | None
    upto: str


class Extensions(Head, kw_only=True):
    """The optional fields, each with its hash."""

    level: int | UnsetType = UNSET
    """The compatibility level, which 0.9.0 adopts in a restore."""
    level_sha256: str | UnsetType = UNSET
    history: dict[str, Any] | UnsetType = UNSET
    """Untyped, so that its hash stays the same when a later release adds a field."""
    history_sha256: str | UnsetType = UNSET
    uids_sha256: str | UnsetType = UNSET
    """Covers each ``User.uid``."""
    expiry: dict[str, Policies] | UnsetType = UNSET
    """By database."""
    expiry_sha256: str | UnsetType = UNSET
    converted_sha256: str | UnsetType = UNSET
    """Covers each ``is_converted``."""


class Part(msgspec.Struct):
    """A full backup or an increment of one database."""

    database: Annotated[str, Meta(pattern=r"^[a-z0-9][a-z0-9.-]{2,62}\Z")]
    after: str | None
    upto: str
    partition_count: Annotated[int, Meta(ge=1, le=1024)]
    rows: Count
    bytes: Count
    indexes: tuple[ArchivedIndex, ...]
    sums: list[Hex]
    pages: list[str]


class ManifestFile(Extensions):
    api_keys: tuple[ArchivedKey, ...]
    accounts: Accounts
    parts: Annotated[list[Part], Meta(min_length=1)]
    sha256: str = ""


def sealed(file: ManifestFile) -> ManifestFile:
    """Return ``file`` with all its hashes computed."""
    head = file.format, file.cluster, file.after, file.upto
    core = ManifestFile(*head, file.api_keys, file.accounts, file.parts)
    uids = {user.name: user.uid for user in file.accounts.users if user.uid}
    marks = [user.is_converted for user in file.accounts.users]
    marks += (role.is_converted for role in file.accounts.roles)
    return replace(
        file,
        sha256=hash_of(replace(core, accounts=hashed_accounts(file.accounts))),
        level_sha256=hash_of(file.level),
        history_sha256=hash_of(file.history),
        uids_sha256=hash_of(uids or UNSET),
        expiry_sha256=hash_of(file.expiry),
        converted_sha256=hash_of(marks if any(marks) else UNSET),
    )


def verified(content: bytes) -> ManifestFile:
    """Decode a file, and check its hashes. Raises BackupDamaged."""
    file = decode(content, ManifestFile)
    require(sealed(file) == file, "its hash does not match")
    return file


def hashed_accounts(accounts: Accounts) -> tuple[object, ...]:
    """Return what a hash covers of ``accounts``: the shortest layout that holds all their rules."""
    users, roles = accounts.users, accounts.roles
    if accounts.aliases or any(role.action_rules for role in roles):
        whole = _cut(users, "is_converted"), _cut(roles, "is_converted")
        return *whole, accounts.limited_keys, accounts.aliases
    if any(role.rules or role.impersonates for role in roles):
        return _cut(users, "is_converted"), _cut(roles, "action_rules"), accounts.limited_keys
    return _cut(users, "uid"), _cut(roles, "rules"), accounts.limited_keys


def _cut(entries: Sequence[msgspec.Struct], field: str) -> tuple[tuple[Any, ...], ...]:
    """Return each entry's values before ``field``."""
    return tuple(astuple(entry)[: entry.__struct_fields__.index(field)] for entry in entries)


def hash_of(value: object) -> str | UnsetType:
    return UNSET if value is UNSET else digest_of(msgspec.json.encode(value)).hex()


def format_in(content: bytes) -> int:
    """Return the format that a file states. Raises BackupDamaged."""
    return decode(content, _Format).format


def encode(content: msgspec.Struct) -> bytes:
    return msgspec.json.format(msgspec.json.encode(content), indent=1) + b"\n"


def decode[T](content: bytes, shape: type[T]) -> T:
    try:
        return msgspec.json.decode(content, type=shape)
    except (msgspec.MsgspecError, ValueError, RecursionError) as error:
        raise BackupDamaged(f"backup.json is damaged: {str(error)[:200]}") from None


def require(holds: bool, otherwise: str) -> None:
    if not holds:
        raise BackupDamaged(f"backup.json is damaged: {otherwise}")
