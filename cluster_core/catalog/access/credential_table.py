"""Credential table: the API keys, users, roles and aliases that the meta group replicates.

The table is one value (``stored_credentials.py``), so a change is atomic across keys and users. The
leader validates each change against the newest table, including changes in flight.

Every server reads its own replica, which receives a change within a heartbeat, and checks that
replica's staleness bound twice a second (``coordinator/read/staleness.py``). If the bound is high
or unknown, it asks the leader for a newer table, or all peers if that is unreachable. A server
that has not confirmed its table within ``trusted_ms`` cannot know what was revoked, and refuses
requests.

Two invariants hold from the first key or user on:

- An administrator exists: an active user with the role ``admin``, or an ``admin`` key that does not
  expire. So administrators cannot be locked out.
- Every request needs credentials. The cluster cannot become open again.

A server with ``stay_open`` stores the users of an open cluster as *inert users*, beside the
credentials. Only its commands and listings see them: they authenticate nobody, and reach no backup
or standby. The first credential discards them, since anyone may have created them. Authentication
never reads the setting, which therefore cannot open a cluster.

Principals always come from converted accounts (``dormant_grants.py``). Commands and the stored
table get the conversion only with the cluster version, since earlier servers would drop its marks.
"""

import asyncio
import logging
from collections.abc import Awaitable, Callable, Iterable, Mapping
from contextlib import suppress
from functools import partial
from typing import Final

import msgspec
from msgspec.structs import replace

from cluster_core.catalog.access.borrowing import require_borrowed_unchanged
from cluster_core.catalog.access.denials import (
    Denial,
    denials_for_copy,
    denials_for_past,
    denials_in,
    joined,
    united,
)
from cluster_core.catalog.access.dormant_grants import marked, needs_conversion, with_generated
from cluster_core.catalog.access.principals import Principals
from cluster_core.catalog.access.stored_credentials import (
    STATE_NAME,
    Table,
    decode_table,
    keeps_invariants,
    require_allowed,
    require_room,
    table_in,
    write_table,
)
from cluster_core.catalog.credentials import Accounts, Alias, ApiKey, Credentials, User
from cluster_core.catalog.meta_group import MetaGroup
from cluster_core.common.config import KeyConfig
from cluster_core.common.scheduling.deadlines import within
from cluster_core.common.types import NodeId
from cluster_core.common.versioning.versions import V0_10_GRANTS_COUNT
from cluster_core.errors import (
    KotobaError,
    ReadOnly,
    StorageFull,
    Unavailable,
)
from cluster_core.replication.evaluation import Draft, Evaluation
from cluster_core.replication.messaging.methods import Codec, Method
from cluster_core.replication.router import confirm

__all__ = ["ASK_TIMEOUT_S", "CredentialTable", "Swap"]

log = logging.getLogger("kotoba.keys")


ASK_EVERY_S: Final = 0.5
ASK_TIMEOUT_S: Final = 2.0

NEW_MS: Final = 2_000
"""A replica of the meta group that is at most this stale need not ask the leader."""

OPEN_AFTER_S: Final = 5.0
"""The longest that a starting server without credentials waits to learn whether any exist."""


class Swap(msgspec.Struct, array_like=True, frozen=True):
    """Replace the accounts if the table still has this version."""

    version: int
    accounts: Accounts
    inert_users: tuple[User, ...] | None = None
    """None leaves them unchanged."""


class _Outdated(KotobaError):
    """The table has changed since the proposer of a swap read it."""


_NEWEST: Final = Method("keys.table", Codec.unsigned(8), Codec.optional(Table))
_KNOWN: Final = Method("keys.known", Codec.unsigned(8), Codec.optional(Table))
_SWAP: Final = Method("accounts.swap", Swap, Codec.optional(Table))


class CredentialTable:
    """Keeps this server's copy of the table current, and changes it through the meta group.

    ``founded`` has the credentials given at bootstrap. ``age_ms`` returns the staleness bound of
    the local meta replica, or None if it is unknown. ``convert`` turns dormant grants into denials.
    """

    alias_validator: Callable[[], Awaitable[Callable[[Alias], None]]]
    """Set by ``Aliases``. The check that it returns holds for the current turn."""

    def __init__(
        self,
        meta: MetaGroup,
        config: KeyConfig,
        founded: Credentials,
        age_ms: Callable[[], int | None],
        local_keys: tuple[ApiKey, ...] = (),
        *,
        convert: Callable[..., Accounts],
    ) -> None:
        self._convert = convert
        self._meta = meta
        self._trusted_s = config.trusted_ms / 1000
        self._stay_open = config.stay_open
        self._age_ms = age_ms
        self._founded = Table(0, founded.keys, founded.accounts)
        self._applied = -1
        """The meta group's applied index that ``_table`` reflects."""
        self._stored: bytes | None = None
        self._table = self._founded
        self._alias_epoch = 0
        self._local_keys = local_keys
        self._principals = self.resolved(founded)
        self._started = asyncio.get_running_loop().time()
        self._current_at: float | None = None
        """An event-loop time before which every committed change is in ``_table``."""
        self.swapping: Final = asyncio.Lock()
        """Held from reading the table until its swap, so that local commands do not collide."""
        self.enforcers: Final[list[Callable[[Principals], None]]] = []
        """Each ends the work that has lost its privileges. It is called after each change, and
        periodically for work that was authorized just before one, or whose key has expired.
        """
        meta.serve(_NEWEST, self._serve_table)
        meta.serve(_KNOWN, self._serve_known)
        meta.serve(_SWAP, self._serve_swap)

    def resolved(self, credentials: Credentials) -> Principals:
        """Return the principals of ``credentials``, under the settings of this server."""
        return Principals(self.converted(credentials), self._local_keys)

    def converted(self, credentials: Credentials, *, has_tokens: bool = False) -> Credentials:
        """Return ``credentials``, which an earlier release may have written, in today's meaning.

        ``has_tokens`` also converts for single sign-on if this server has none.
        """
        convert = partial(self._convert, has_tokens=lambda: True) if has_tokens else self._convert
        return Credentials(credentials.keys, convert(credentials.accounts))

    @property
    def grants_count(self) -> bool:
        """False while a command could still make a grant dormant, or wake it."""
        return self._meta.cluster_version() >= V0_10_GRANTS_COUNT

    def kept_dormant(self, before: Accounts, after: Accounts) -> Accounts:
        """Return ``after``, the result of a change that must give nobody more.

        Until the conversion is stored, the change can end the cause of a generated denial. That
        denial is then stored ahead of the others.
        """
        if self.grants_count:
            return after
        old, new = (denials_in(self._convert(accounts)) for accounts in (before, after))
        return with_generated(after, old - new - denials_in(before))

    # The local copy.

    def principals(self, *, may_be_old: bool = False) -> Principals:
        """Return the local copy. Raises Unavailable if it may be stale, unless ``may_be_old``."""
        self._refresh()
        if not (may_be_old or self._is_current()):
            is_full = isinstance(self._meta.storage_error, StorageFull)
            cause = "a full disk" if is_full else "just started or is cut off from the others"
            raise Unavailable(
                f"this server has {cause}, so it cannot know which API keys and users exist"
            )
        return self._principals

    @property
    def is_current(self) -> bool:
        """True if the table is recent enough to authenticate requests."""
        self._refresh()
        return self._is_current()

    @property
    def version(self) -> int:
        self._refresh()
        return self._table.version

    def alias_epoch(self) -> int:
        """Return a number that grows whenever the local copy may have passed an alias's switch."""
        self._refresh()
        return self._alias_epoch

    def last_target_of(self, name: str) -> str | None:
        """Return the target that a dropped alias had, by the local copy."""
        return dict(self._table.dropped_aliases).get(name)

    def _is_current(self) -> bool:
        now = asyncio.get_running_loop().time()
        if self._current_at is not None and now - self._current_at <= self._trusted_s:
            return True
        if self._applied < 0:
            return False  # only the initial table is known
        # An open cluster has nothing to revoke; only its first credential may have been missed.
        return self._principals.is_open and now - self._started > OPEN_AFTER_S

    def _refresh(self) -> None:
        """Load the table from the local meta replica, if that has advanced."""
        replica = self._meta.replica
        if replica is not None and replica.applied != self._applied:
            self._applied = replica.applied
            value = replica.state(STATE_NAME)
            if value is not None and value != self._stored:
                self._stored = value
                self.learn(decode_table(value))

    def learn(self, table: Table | None) -> None:
        """Adopt a committed table if it is newer. A response has None for an unchanged one."""
        if table is not None and table.version > self._table.version:
            self._alias_epoch += _may_switch_aliases(self._table, table)
            self._table, self._principals = table, self.resolved(table.credentials)
            self._enforce()

    def _enforce(self) -> None:
        if not self._principals.is_open:
            for enforcer in self.enforcers:
                enforcer(self._principals)

    async def run(self) -> None:
        """Keep the table current, until cancelled."""
        loop = asyncio.get_running_loop()
        while True:
            asked = loop.time()
            await self._ask_for_news(asked)
            self._enforce()
            if self.grants_count and (replica := self._meta.replica) and replica.is_leader:
                with suppress(KotobaError):  # until the next round
                    await self.store_conversion()
            await asyncio.sleep(max(0.0, asked + ASK_EVERY_S - loop.time()))

    async def store_conversion(self) -> None:
        """Store the denials, so that they no longer depend on the settings of a server.

        A standby gets those of its borrowed users with its next poll.
        """
        self._refresh()
        while needs_conversion((table := self._table).accounts):
            accounts = self._principals.credentials.accounts
            try:
                is_stored = await self.swap(Swap(table.version, accounts), within(ASK_TIMEOUT_S))
            except ReadOnly:
                return
            if not is_stored:
                await self.read(within(ASK_TIMEOUT_S))
            elif added := len(accounts.roles) - len(table.accounts.roles):
                log.warning(
                    "grants that were dormant are now denied by %d roles named dormant-…; SHOW "
                    "PRIVILEGES lists the denials, and DROP ROLE lifts them",
                    added,
                )

    async def _ask_for_news(self, now: float) -> None:
        age_ms = self._age_ms()
        if age_ms is not None and age_ms <= NEW_MS:
            self._refresh()
            self._current_at = now - age_ms / 1000
            return
        try:
            await self.read(within(ASK_TIMEOUT_S))
            self._current_at = now
        except KotobaError as error:
            log.debug("asking peers for credentials, because the leader failed: %s", error.detail)
            soon = within(ASK_TIMEOUT_S)
            for table in await self._meta.ask_peers(_KNOWN, self._table.version, soon):
                self.learn(table)

    async def _serve_known(self, peer: NodeId, version: int) -> Table | None:
        self._refresh()
        return _unless_known(self._table, version)

    # Through the meta leader.

    async def read(self, deadline: float) -> Credentials:
        """Return the credentials with every change that was committed before this call."""
        self.learn(await self._meta.ask(_NEWEST, self._table.version, deadline))
        return self._table.credentials

    def removed_labels(self) -> list[str]:
        """Return the labels of the last removed entries, and of the founding ones that are gone."""
        table = self._table
        return sorted(
            {*table.removed, *self._founded.credentials.labels()} - {*table.credentials.labels()}
        )

    async def listed(self, deadline: float) -> Credentials:
        """Like :meth:`read`, with the inert users that this server shows. Only for listings."""
        credentials = await self.read(deadline)
        return Credentials(credentials.keys, self.listed_accounts)

    @property
    def stays_open(self) -> bool:
        """True if a new user would be inert."""
        return self._stay_open and self._principals.is_open

    @property
    def listed_accounts(self) -> Accounts:
        """The accounts of the local copy, as commands and listings see them."""
        if not self.stays_open:
            return self._accounts
        inert = Credentials(accounts=Accounts(self._table.inert_users))
        return Credentials(accounts=self._accounts).overlaid(inert).accounts

    @property
    def _accounts(self) -> Accounts:
        return (self._principals.credentials if self.grants_count else self._table).accounts

    @property
    def is_closed_by_user(self) -> bool:
        """True if the cluster was founded open, and only users make it require credentials."""
        table = self._table
        return self._founded.credentials.is_open and bool(table.accounts.users) and not table.keys

    async def change_accounts(
        self, change: Callable[[Credentials], Accounts], deadline: float
    ) -> bool:
        """Commit the result of ``change`` by compare-and-swap. Returns False if nothing changed.

        ``change`` runs again whenever another change came first, so one of them always succeeds.
        """
        async with self.swapping:
            while True:
                await self.read(deadline)
                if (swap := self._swap_by(change)) is None:
                    return False
                if await self.swap(swap, deadline):
                    return True

    def _swap_by(self, change: Callable[[Credentials], Accounts]) -> Swap | None:
        """Return the swap that makes ``change`` to the local copy, or None if it has no effect."""
        accounts = change(Credentials(self._table.keys, self._accounts))
        if marked(accounts) == marked(self.listed_accounts):
            return None
        if self.grants_count:
            accounts = marked(accounts)
        if self.stays_open and (accounts.users or self._table.inert_users):
            return Swap(self._table.version, replace(accounts, users=()), accounts.users)
        return Swap(self._table.version, accounts)

    async def swap(self, swap: Swap, deadline: float) -> bool:
        """Commit ``swap``, or return False if the table has another version."""
        table = await self._meta.ask(_SWAP, swap, deadline)
        self.learn(table)
        return table is not None

    def _swapped(
        self, table: Table, swap: Swap, validate: Callable[[Alias], None] | None
    ) -> Credentials:
        """Return the credentials after ``swap``, or raise the reason why it is not allowed."""
        if validate is not None:
            for alias in sorted({*swap.accounts.aliases} - {*table.accounts.aliases}):
                validate(alias)
        after = Credentials(table.keys, swap.accounts)
        require_allowed(self.converted(table.credentials), after)
        if swap.inert_users:
            before = replace(table.accounts, users=table.inert_users)
            require_room(before, replace(swap.accounts, users=swap.inert_users))
        return after

    def _require_own(self, before: Accounts, after: Accounts) -> None:
        """Like the leader's check on a standby, by the local replica."""
        if (replica := self._meta.replica) is not None:
            require_borrowed_unchanged(replica.mode, replica.get, before, after)

    # At the meta leader.

    async def _serve_table(self, peer: NodeId, version: int) -> Table | None:
        """Return the newest table, or None if the caller has it."""
        replica, evaluation = self._meta.leading()
        table = self._newest(evaluation)
        await confirm(replica)
        return _unless_known(table, version)

    async def _serve_swap(self, peer: NodeId, swap: Swap) -> Table | None:
        validate = await self.alias_validator() if swap.accounts.aliases else None

        def swapped(table: Table) -> tuple[None, Credentials]:
            if table.version != swap.version:
                raise _Outdated("the credentials have changed")
            return None, self._swapped(table, swap, validate)

        try:
            return (await self.commit(swapped, swap.inert_users))[1]
        except _Outdated:
            return None

    def accepts(self, evaluation: Evaluation, swap: Swap) -> bool:
        """Return False if ``swap`` is outdated. Raises if it is not allowed, apart from aliases."""
        table = self._newest(evaluation)
        if table.version == swap.version:
            self._swapped(table, swap, None)
        return table.version == swap.version

    def swap_in(self, draft: Draft, evaluation: Evaluation, swap: Swap) -> Table:
        """Make an accepted ``swap`` part of ``draft``, and return the table after it."""
        before = self._newest(evaluation)
        if (swap.accounts, swap.inert_users) == (before.accounts, before.inert_users):
            return before
        after = Credentials(before.keys, swap.accounts)
        return write_table(draft, evaluation, before, after, swap.inert_users)

    async def commit[T](
        self,
        change: Callable[[Table], tuple[T, Credentials]],
        inert_users: tuple[User, ...] | None = None,
    ) -> tuple[T, Table]:
        """Propose ``change``, which returns a result and the new credentials."""
        replica, evaluation = self._meta.leading()
        before = self._newest(evaluation)
        try:
            result, after = change(before)
            require_borrowed_unchanged(
                evaluation.mode, evaluation.plain, before.accounts, after.accounts
            )
        except KotobaError:
            await confirm(replica)
            raise
        draft = self._meta.draft(replica)
        table = write_table(draft, evaluation, before, after, inert_users)
        await self._meta.propose(replica, draft)
        return result, table

    def proposed_aliases(self, evaluation: Evaluation) -> tuple[Alias, ...]:
        return self._newest(evaluation).accounts.aliases

    def adopt(
        self,
        draft: Draft,
        evaluation: Evaluation,
        restored: Credentials,
        denials: Iterable[Denial] = (),
        *,
        sources: Mapping[str, str],
        is_past: bool = False,
    ) -> list[Denial]:
        """Add the credentials and denials of restored data, as part of ``draft``, which opens it.

        ``sources`` has the source of each restored database. A copy under another name inherits the
        denials that its source has now. Returns the denials that were added for ``is_past``.
        """
        before, needed = self._newest(evaluation), set(denials)
        own = with_generated(before.accounts, denials_in(self._convert(before.accounts)))
        for name, source in sources.items():
            if source != name:
                needed |= denials_for_copy(own, source, name)
        after = joined(Credentials(before.keys, own), restored)
        accounts = united(after.accounts, needed)
        barred = denials_for_past(accounts, sources) if is_past else []
        after = Credentials(after.keys, united(accounts, barred))
        if after.entries() != before.credentials.entries():
            write_table(draft, evaluation, before, after)
        return barred

    def proposed(self, evaluation: Evaluation) -> Credentials:
        """Return the credentials with the changes in flight."""
        return self._newest(evaluation).credentials

    def put(self, draft: Draft, evaluation: Evaluation, after: Credentials) -> bool:
        """Replace the credentials as part of ``draft``, unless no administrator would remain."""
        before = self._newest(evaluation)
        if after.entries() == before.credentials.entries():
            return True
        if is_allowed := keeps_invariants(before.credentials, after):
            write_table(draft, evaluation, before, after)
        return is_allowed

    def revoke_database(self, draft: Draft, evaluation: Evaluation, name: str) -> None:
        """Remove the grants, keys and aliases of a database in ``draft``, which drops it."""
        before = self._newest(evaluation)
        accounts = before.accounts.without_database(name)
        if accounts != before.accounts:
            write_table(draft, evaluation, before, Credentials(before.keys, accounts), dropped=name)

    def _newest(self, evaluation: Evaluation) -> Table:
        return table_in(evaluation.plain) or self._founded


def _may_switch_aliases(before: Table, after: Table) -> bool:
    """The versions in between may have switched an alias away and back."""
    return after.version > before.version + 1 or before.accounts.aliases != after.accounts.aliases


def _unless_known(table: Table, version: int) -> Table | None:
    return None if table.version == version else table
