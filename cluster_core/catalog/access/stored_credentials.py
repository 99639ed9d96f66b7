"""Stored credentials: the one value in the meta group, its invariants and its successor.

``credential_table.py`` replicates the value, and proposes each change.
"""

from collections.abc import Callable
from typing import Final

import msgspec

from cluster_core.catalog import journal
from cluster_core.catalog.credentials import NO_ACCOUNTS, Accounts, ApiKey, Credentials, User
from cluster_core.common.types import META_GROUP
from cluster_core.errors import InvalidRequest, TooLarge
from cluster_core.replication.evaluation import Draft, Evaluation
from cluster_core.storage import keys

__all__ = [
    "ACCOUNTS_BYTES_MAX",
    "REMOVALS_MAX",
    "STATE_NAME",
    "Table",
    "decode_table",
    "keeps_invariants",
    "require_allowed",
    "require_room",
    "size_of",
    "table_in",
    "write_table",
]

ACCOUNTS_BYTES_MAX: Final = 512 << 10
"""Bounds the privileges and memberships, of 20 to 50 bytes each, which have no other limit."""

REMOVALS_MAX: Final = 1_000
"""The table remembers so many removed entries, and as many dropped aliases."""

STATE_NAME: Final = b"api-keys"
_KEY: Final = keys.state(META_GROUP, STATE_NAME)


class Table(msgspec.Struct, array_like=True, frozen=True):
    version: int
    keys: tuple[ApiKey, ...]
    accounts: Accounts = NO_ACCOUNTS
    inert_users: tuple[User, ...] = ()
    removed: tuple[str, ...] = ()
    """The labels of the entries that were removed last, for a standby with copies of its own."""
    dropped_aliases: tuple[tuple[str, str], ...] = ()
    """Each name with its last target, since creating the alias again is a switch."""

    @property
    def credentials(self) -> Credentials:
        return Credentials(self.keys, self.accounts)

    def followed_by(self, after: Credentials, inert_users: tuple[User, ...] | None) -> Table:
        """Return the next version. None leaves the inert users unchanged."""
        inert = self.inert_users if inert_users is None else inert_users
        present, known = {*after.labels()}, (*self.removed, *self.credentials.labels())
        removed = tuple(label for label in known if label not in present)
        names = {alias.name for alias in after.accounts.aliases}
        targets = (*self.dropped_aliases, *((it.name, it.target) for it in self.accounts.aliases))
        dropped = tuple((name, target) for name, target in targets if name not in names)
        return Table(
            self.version + 1,
            after.keys,
            after.accounts,
            inert if after.is_open else (),
            removed[-REMOVALS_MAX:],
            dropped[-REMOVALS_MAX:],
        )


_encode: Final = msgspec.msgpack.Encoder().encode
decode_table: Final = msgspec.msgpack.Decoder(Table).decode


def table_in(get: Callable[[bytes], bytes | None]) -> Table | None:
    """Return the table in a store's data, or None if that of the founding is unchanged."""
    value = get(_KEY)
    return None if value is None else decode_table(value)


def write_table(
    draft: Draft,
    evaluation: Evaluation,
    before: Table,
    after: Credentials,
    inert_users: tuple[User, ...] | None = None,
    *,
    dropped: str = "",
) -> Table:
    """Put the next version and its journal record into ``draft``, which drops ``dropped``."""
    table = before.followed_by(after, inert_users)
    draft.put(_KEY, _encode(table))
    labels = set(before.credentials.labels())
    added = tuple(label for label in after.labels() if label not in labels)
    replaced = before.credentials.without(after)
    change = journal.CredentialsChanged(draft.timestamp, replaced, added, dropped)
    journal.record(draft, evaluation, change, b"credentials/" + table.version.to_bytes(8, "big"))
    return table


def size_of(accounts: Accounts) -> int:
    """Return the stored size in bytes."""
    return len(_encode(accounts))


def keeps_invariants(before: Credentials, after: Credentials) -> bool:
    """Return True if an administrator remains, or the cluster stays open."""
    return after.has_administrator or (before.is_open and after.is_open)


def require_allowed(before: Credentials, after: Credentials) -> None:
    """Raise InvalidRequest or TooLarge."""
    if not keeps_invariants(before, after):
        raise InvalidRequest(
            "This would leave the cluster without an administrator. First give another active "
            "user the role admin, or create an admin key that does not expire"
        )
    require_room(before.accounts, after.accounts)


def require_room(before: Accounts, after: Accounts) -> None:
    """Raise TooLarge if the accounts grow beyond their bound."""
    size = size_of(after)
    if size > ACCOUNTS_BYTES_MAX and size > size_of(before):
        raise TooLarge(
            f"Users, roles and grants may take at most {ACCOUNTS_BYTES_MAX} bytes; drop some",
            limit=ACCOUNTS_BYTES_MAX,
        )
