"""Converts a ``backup.json`` of an earlier format, in memory. The backup itself never changes.

Format 1 describes ``neo4j`` alone, without parts. Formats 2 and 3 have the current layout: their
numbers only kept releases from reading rules that they would have ignored. Each conversion checks
the old hashes before it computes new ones.
"""

from typing import Annotated, Final

from msgspec import UNSET, Meta, UnsetType
from msgspec.structs import replace

from cluster_core.catalog.credentials import NO_ACCOUNTS, Accounts
from cluster_core.catalog.database_table import DEFAULT_NAME
from cluster_core.catalog.manifest_file import (
    ArchivedIndex,
    ArchivedKey,
    Count,
    Extensions,
    Head,
    Hex,
    ManifestFile,
    Part,
    decode,
    encode,
    hash_of,
    hashed_accounts,
    require,
    sealed,
    verified,
)

__all__ = ["add_parts", "renumber"]


class _Format1(Extensions):
    partition_count: Annotated[int, Meta(ge=1, le=1024)]
    rows: Count
    bytes: Count
    indexes: tuple[ArchivedIndex, ...]
    api_keys: tuple[ArchivedKey, ...]
    sums: list[Hex]
    pages: list[str]
    sha256: str = ""
    accounts: Accounts | UnsetType = UNSET
    accounts_sha256: str | UnsetType = UNSET


_EXTENSIONS: Final = Extensions.__struct_fields__[len(Head.__struct_fields__) :]


def add_parts(content: bytes) -> bytes:
    """Convert format 1 to format 2. Raises BackupDamaged."""
    old = decode(content, _Format1)
    accounts = NO_ACCOUNTS if old.accounts is UNSET else old.accounts
    part = Part(
        DEFAULT_NAME,
        old.after,
        old.upto,
        old.partition_count,
        old.rows,
        old.bytes,
        old.indexes,
        old.sums,
        old.pages,
    )
    extensions = {name: getattr(old, name) for name in _EXTENSIONS}
    file = ManifestFile(
        2, old.cluster, old.after, old.upto, old.api_keys, accounts, [part], **extensions
    )
    new = sealed(file)
    is_whole = (
        old.sha256 == _hash_of_core(old)
        and old.accounts_sha256 == hash_of(old.accounts and hashed_accounts(accounts))
        and replace(new, sha256="") == file
    )
    require(is_whole, "its hash does not match")
    return encode(new)


def _hash_of_core(old: _Format1) -> str | UnsetType:
    """Hash the fields that the first writers of the format knew, also within each index."""
    indexes = tuple(
        replace(
            index,
            for_relationships=index.for_relationships and bool(index.unique),
            composite=() if index.unique else index.composite,
        )
        for index in old.indexes
    )
    omitted = dict.fromkeys((*_EXTENSIONS, "accounts", "accounts_sha256"), UNSET)
    return hash_of(replace(old, indexes=indexes, sha256="", **omitted))


def renumber(content: bytes) -> bytes:
    """Convert to the next format, which has the same layout. Raises BackupDamaged."""
    old = verified(content)
    return encode(sealed(replace(old, format=old.format + 1)))
