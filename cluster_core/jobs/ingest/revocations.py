"""Later revocations: a restore revives no credential and no right that the newest backup lacks.

``DROP DATABASE`` is the exception. It removes the grants on its database, and a restore of that
database is meant to undo it. Only a drop that the journal has recorded counts: two backups alone
cannot show that a grant was not revoked first.
"""

from collections.abc import Collection, Iterable, Iterator
from typing import NamedTuple

from msgspec.structs import replace

from cluster_core.catalog.access.common_rights import common_accounts
from cluster_core.catalog.access.denials import Denial, denials_in, united
from cluster_core.catalog.access.role_rules import changed, rules_of
from cluster_core.catalog.credentials import Accounts, ApiKey, Credentials, LimitedKey, User
from cluster_core.common.types import Timestamp
from cluster_core.jobs.archive.manifests import Manifest

__all__ = ["Revoked", "may_have_dropped", "revoked", "with_drops_undone"]


class Revoked(NamedTuple):
    """Credentials, with the later revocations applied."""

    credentials: Credentials
    keys: list[LimitedKey]
    """Those that have expired or lost a database, as they were. An unlimited one has none."""
    suspended: list[User]
    with_later_password: list[User]


def revoked(credentials: Credentials, newest: Credentials, moment: Timestamp) -> Revoked:
    """Remove what ``newest`` lacks. A key expires at ``moment``, and a user is suspended.

    A user keeps a later password, unless it is that of a namesake.
    """
    result = Revoked(credentials, [], [], [])
    accounts = common_accounts(credentials.accounts, newest.accounts)
    accounts = united(accounts, _of_later_targets(credentials.accounts, newest.accounts))
    later_keys = {key.id: LimitedKey(key, ()) for key in newest.keys}
    later_keys |= {limited.key.id: limited for limited in newest.accounts.limited_keys}
    later_users = {user.effective_uid: user for user in newest.accounts.users}

    def key(given: LimitedKey) -> LimitedKey:
        later, expires_at = later_keys.get(given.key.id), given.key.expires_at
        if later == given or (expires_at is not None and expires_at <= moment):
            return given
        left = tuple(name for name in given.databases if later and name in later.databases)
        if later and left == given.databases:
            return given
        result.keys.append(given)
        if left:
            return replace(given, databases=left)
        return replace(given, key=replace(given.key, expires_at=moment))

    def unlimited(given: ApiKey) -> ApiKey:
        return key(LimitedKey(given, ())).key

    def user(given: User) -> User:
        later = later_users.get(given.effective_uid)
        if later is not None and later.password != given.password:
            must_change = later.must_change_password
            given = replace(given, password=later.password, must_change_password=must_change)
            result.with_later_password.append(given)
        elif later is not None and later.must_change_password:
            given = replace(given, must_change_password=True)
        if (later is None or later.is_suspended) and not given.is_suspended:
            result.suspended.append(given := replace(given, is_suspended=True))
        return given

    keys, users = tuple(map(unlimited, credentials.keys)), tuple(map(user, accounts.users))
    accounts = replace(accounts, users=users, limited_keys=tuple(map(key, accounts.limited_keys)))
    return result._replace(credentials=Credentials(keys, accounts))


def _of_later_targets(earlier: Accounts, newest: Accounts) -> Iterator[Denial]:
    """Yield the later denials that switching each alias back to its earlier target would lift."""
    later = {alias.name: alias.target for alias in newest.aliases}
    denials = denials_in(newest) - denials_in(earlier)
    for source, target in {(later.get(it.name), it.target) for it in earlier.aliases}:
        yield from (denial.on(target) for denial in denials if denial.rule.database == source)


def may_have_dropped(earlier: Accounts, newest: Accounts, databases: Collection[str]) -> bool:
    """True if ``newest`` lacks something that the drop of one of ``databases`` removes."""

    def removable(accounts: Accounts) -> set[tuple[object, ...]]:
        grants = ((it.database, role.name, it) for role in accounts.roles for it in rules_of(role))
        keys = ((name, it.key.id) for it in accounts.limited_keys for name in it.databases)
        aliases = ((alias.target, alias.name) for alias in accounts.aliases)
        return {entry for entry in (*grants, *keys, *aliases) if entry[0] in databases}

    return not removable(earlier) <= removable(newest)


def with_drops_undone(
    newest: Accounts, backups: Iterable[Manifest], databases: Collection[str], moment: Timestamp
) -> Accounts:
    """Return ``newest`` with what the first drop of each database after ``moment`` has removed."""
    changes = (change for it in backups if it.history for change in it.history.credentials)
    drops: dict[str, Accounts] = {}
    for change in sorted(changes, key=lambda change: change.at):
        if change.at > moment and change.dropped_database in databases:
            drops.setdefault(change.dropped_database, change.replaced.accounts)
    for name, before in reversed(drops.items()):
        newest = _with_database(newest, name, before)
    return newest


def _with_database(accounts: Accounts, name: str, before: Accounts) -> Accounts:
    """The inverse of ``without_database``, for the roles and keys that were not removed since."""
    known, roles = accounts.roles_by_name(), {role.name: role for role in accounts.roles}
    for role in before.roles:
        if role.name in known:
            grants = [it for it in rules_of(role) if it.database == name and not it.is_denial]
            roles[role.name] = changed(known[role.name], grants, revokes=False)
    keys = {limited.key.id: limited for limited in accounts.limited_keys}
    for limited in before.limited_keys:
        if (later := keys.get(limited.key.id)) is not None:
            keys[limited.key.id] = replace(later, databases=(*later.databases, name))
        elif limited.databases == (name,):
            keys[limited.key.id] = limited
    aliases = {alias.name: alias for alias in (*before.aliases, *accounts.aliases)}
    return Accounts(accounts.users, (*roles.values(),), (*keys.values(),), (*aliases.values(),))
