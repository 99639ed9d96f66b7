"""Database aliases: further names for databases, which can be switched to other targets.

Aliases are stored with the accounts. A home database may be an alias, so the privileges on it must
move in the same version of the credential table. Backups and standbys carry them the same way.

A name is resolved once for a transaction, before it is authorized. Everything after that sees only
the target: :class:`Databases` finds no alias, so a path that forgets to resolve one fails closed.

Resolution is linearizable, because it first catches up with the meta leader. Otherwise a client
could write to the new target at one server, and then read the old one at another.
"""

import re
from collections.abc import Callable, Iterable, Mapping
from functools import partial
from typing import Final

from msgspec.structs import replace

from cluster_core.catalog.access.alias_switch import require_same_denials
from cluster_core.catalog.access.credential_table import CredentialTable
from cluster_core.catalog.credentials import (
    ALIAS_PATTERN,
    ALIASES_MAX,
    Accounts,
    Alias,
    Credentials,
)
from cluster_core.catalog.database_table import DEFAULT_NAME, SYSTEM_NAME, folded
from cluster_core.catalog.databases import Databases, not_found, require_writable
from cluster_core.catalog.meta_group import MetaGroup
from cluster_core.common.scheduling.deadlines import within
from cluster_core.errors import AlreadyExists, InvalidRequest, NotFound, RetryError, TooLarge
from cluster_core.replication.mode import Mode

__all__ = ["Aliases"]

UNKNOWN_NAME_WAIT_S: Final = 1.0

_NAME_RULE: Final = (
    "An alias has 1 to 63 ASCII letters, digits, dots, dashes, underscores or spaces. It begins "
    f"and ends with a letter or a digit, and does not begin with `{SYSTEM_NAME}`"
)


class Aliases:
    """Resolves and changes aliases. A command returns False if it changed nothing."""

    def __init__(
        self,
        meta: MetaGroup,
        credentials: CredentialTable,
        databases: Databases,
        has_tokens: Callable[[], bool],
    ) -> None:
        self._has_tokens = has_tokens
        self._meta = meta
        self._credentials = credentials
        self._databases = databases
        credentials.alias_validator = self._validator

    def staged(self, credentials: CredentialTable, databases: Databases) -> Aliases:
        """Return the aliases in a transaction's own tables, which validate each change at once."""
        view = Aliases(self._meta, credentials, databases, self._has_tokens)

        async def validator() -> Callable[[Alias], None]:
            return partial(view._validate_in, self._meta.mode())

        credentials.alias_validator = validator
        return view

    # Lookups in the local copy, which may be stale.

    @property
    def known(self) -> Mapping[str, Alias]:
        return self._credentials.principals(may_be_old=True).aliases

    def target_of(self, name: str) -> str:
        """Return the target of an alias, and any other name in lower case."""
        alias = self.known.get(name := folded(name))
        return name if alias is None else alias.target

    def names_of(self, database: str) -> list[str]:
        return sorted(name for name, alias in self.known.items() if alias.target == database)

    def may_be_alias(self, name: str) -> bool:
        """False for the lower-case name of a known database, which needs no :meth:`resolve`."""
        if name in (DEFAULT_NAME, SYSTEM_NAME):
            return False
        return name in self.known or self._databases.find(name) is None

    # Through the meta leader.

    async def resolve(self, names: Iterable[str], deadline: float) -> list[str]:
        """Return :meth:`target_of` each name, after every command that has returned.

        The local credentials are then as recent as the aliases. Raises a RetryError.
        """
        names = [folded(name) for name in names]
        if any(map(self.may_be_alias, names)):
            await self._databases.catch_up_for_lookup(deadline)
        return [self.target_of(name) for name in names]

    async def resolve_for_session(self, name: str, deadline: float) -> str:
        """Like :meth:`resolve`, but during an outage an unknown name stands for itself.

        A refusal and a statement without a graph then need no leader. That reads no wrong graph:
        :meth:`Databases.resolve` finds none of this name.
        """
        if (name := folded(name)) in self.known or not self.may_be_alias(name):
            return (await self.resolve([name], deadline))[0]
        try:
            return (await self.resolve([name], min(deadline, within(UNKNOWN_NAME_WAIT_S))))[0]
        except RetryError:
            if name in self.known:  # it has arrived meanwhile, perhaps with an old target
                raise
            return name

    async def create(self, alias: Alias, deadline: float, *, or_replace: bool = False) -> bool:
        """Raises AlreadyExists if an alias or a database has the name."""
        if not re.fullmatch(ALIAS_PATTERN, alias.name) or alias.name.startswith(SYSTEM_NAME):
            raise InvalidRequest(_NAME_RULE)

        def created(before: Alias | None) -> Alias:
            if before is not None and not or_replace:
                raise AlreadyExists("Database alias already exists")
            return alias

        return await self._change(alias.name, created, deadline)

    async def alter(
        self, name: str, changes: Mapping[str, object] | None, deadline: float, *, if_exists: bool
    ) -> bool:
        """Change fields of an alias, or drop it if ``changes`` is None. Raises NotFound."""

        def altered(before: Alias | None) -> Alias | None:
            if before is None and not if_exists:
                raise NotFound("Database alias does not exist")
            return None if before is None or changes is None else replace(before, **changes)

        return await self._change(folded(name), altered, deadline)

    async def _change(
        self, name: str, change: Callable[[Alias | None], Alias | None], deadline: float
    ) -> bool:
        def changed(_before: Credentials) -> Accounts:
            alias = change(self.known.get(name))
            kept = tuple(filter(None, {**self.known, name: alias}.values()))
            self._require_same_denials(name, alias)
            if len(kept) > max(ALIASES_MAX, len(self.known)):
                raise TooLarge(f"At most {ALIASES_MAX} aliases are allowed", limit=ALIASES_MAX)
            accounts = self._credentials.listed_accounts
            return self._credentials.kept_dormant(accounts, replace(accounts, aliases=kept))

        return await self._credentials.change_accounts(changed, deadline)

    def _require_same_denials(self, name: str, alias: Alias | None) -> None:
        accounts = self._credentials.principals(may_be_old=True).credentials.accounts
        require = partial(require_same_denials, accounts, name, has_tokens=self._has_tokens())
        try:
            require(
                self.target_of(name), name if alias is None else alias.target, was_dropped=False
            )
            if alias is not None and (last := self._credentials.last_target_of(name)):
                require(last, alias.target, was_dropped=True)
        except InvalidRequest:
            if alias is not None:  # a wrong name or target is the better explanation
                self._validate_in(self._meta.mode(), alias)
            raise

    # At the meta leader.

    async def _validator(self) -> Callable[[Alias], None]:
        """Return the check of a new or changed alias, in a turn that sees every proposed drop."""
        await self._databases.leading()
        return self._validate

    def _validate(self, alias: Alias) -> None:
        self._validate_in(self._meta.leading()[1].mode, alias)

    def _validate_in(self, mode: Mode, alias: Alias) -> None:
        require_writable(mode)
        if (namesake := self._databases.taken.get(alias.name)) is not None:
            advice = "" if namesake.is_live else ", until its drop is committed and complete"
            raise AlreadyExists(f"Database exists with that name{advice}")
        if alias.target in self.known or alias.target == SYSTEM_NAME:
            raise InvalidRequest(f"The target cannot be an alias, or `{SYSTEM_NAME}`")
        if (target := self._databases.find(alias.target)) is None:
            raise not_found(alias.target)
        if target.state != "online":  # a restore that is given up drops it
            raise InvalidRequest(f"The database `{target.name}` is still being restored")
