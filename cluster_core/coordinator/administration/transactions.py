"""Administration commands in an explicit transaction, by optimistic concurrency control.

The commands run on a private copy of the catalog (``catalog/staged_catalog.py``), which the commit
swaps in. If the catalog has changed meanwhile, they are *replayed* on a new copy. The transaction
conflicts if one of them then fails, drops another database, or has an effect that it had not.
"""

from collections.abc import Callable, Mapping, Sequence
from typing import Any, NamedTuple

from cluster_core.catalog.staged_catalog import StagedCatalog
from cluster_core.common.reports.activity import ClientInfo
from cluster_core.common.reports.deployment import Notice
from cluster_core.common.security.passwords import PasswordHash
from cluster_core.common.security.principals import Principal
from cluster_core.common.versioning.versions import V0_10_COMMAND_BATCHES, require_version
from cluster_core.coordinator.administration.commands import execute
from cluster_core.coordinator.administration.context import Catalog, Request, Row
from cluster_core.coordinator.administration.listings import LISTINGS
from cluster_core.errors import Conflict, Forbidden, OutcomeUnknown, RequestError

__all__ = ["StagedAdministration"]


class _Step(NamedTuple):
    command: str
    arguments: Mapping[str, Any]
    hashes: dict[str, PasswordHash]
    """A replay does not hash its password again."""


class _Attempt:
    """One run of the commands, on one copy."""

    def __init__(self, live: Catalog) -> None:
        self.staged = staged = StagedCatalog(live.credentials, live.databases, live.aliases)
        self.after_commit: list[Callable[[], None]] = []
        first_new_id = live.databases.next_id
        self.catalog = live._replace(
            credentials=staged.credentials,
            databases=staged.databases,
            aliases=staged.aliases,
            is_writable=lambda database: database >= first_new_id or live.is_writable(database),
        )

    def request(self, step: _Step, request: Request) -> Request:
        users = self.catalog.users.staged(
            self.staged.credentials, step.hashes, self.after_commit.append
        )
        return request._replace(catalog=self.catalog._replace(users=users))


class StagedAdministration:
    """Implements ``reports.deployment.AdministrationTransaction``."""

    def __init__(self, live: Catalog) -> None:
        self._live = live
        self._attempt: _Attempt | None = None
        self._steps: list[tuple[_Step, bool]] = []
        """Each command, and whether it has changed anything."""
        self._is_in_catalog = False
        """True if the client's credentials are entries of the catalog, and so can be revoked."""

    async def execute(
        self,
        command: str,
        arguments: Mapping[str, Any],
        client: ClientInfo,
        deadline: float,
        notify: Callable[[Notice, str], None],
    ) -> bool:
        if self._attempt is None:
            await self._live.databases.catch_up_for_lookup(deadline)
            self._attempt = _Attempt(self._live)
            self._is_in_catalog = self._current(client) is not None
        step, request = _Step(command, arguments, {}), Request(self._live, client, deadline, notify)
        is_changed = await execute(command, arguments, self._attempt.request(step, request))
        self._steps.append((step, is_changed))
        if self._attempt.staged.changes_databases and len(self._changing_steps()) > 1:
            feature = "a transaction that creates or drops a database beside another change"
            require_version(self._live.cluster_version(), V0_10_COMMAND_BATCHES, feature)
        return is_changed

    async def show(
        self, subject: str, arguments: Sequence[Any], client: ClientInfo, deadline: float
    ) -> list[Row]:
        catalog = self._live if self._attempt is None else self._attempt.catalog
        return await LISTINGS[subject](Request(catalog, client, deadline), *arguments)

    def _changing_steps(self) -> list[_Step]:
        return [step for step, is_changed in self._steps if is_changed]

    def _current(self, client: ClientInfo) -> Principal | None:
        return self._live.credentials.principals(may_be_old=True).current(client.principal)

    # The commit.

    async def commit(
        self, client: ClientInfo, deadline: float, authorize: Callable[[Principal], None]
    ) -> None:
        live, attempt = self._live, self._attempt
        if attempt is None or not self._changing_steps():
            return
        request = Request(live, client, deadline)
        if attempt.staged.changes_databases and live.cluster_version() < V0_10_COMMAND_BATCHES:
            await self._validated(attempt, request, authorize)
            (step,) = self._changing_steps()
            await execute(step.command, step.arguments, request)
            return
        async with live.credentials.swapping:
            while True:
                attempt = await self._validated(attempt, request, authorize)
                if await attempt.staged.commit(live.batches, deadline):
                    break
        for action in attempt.after_commit:
            action()
        databases = attempt.staged.databases
        await live.batches.await_effects(databases.dropped, databases.created, deadline)

    async def _validated(
        self, attempt: _Attempt, request: Request, authorize: Callable[[Principal], None]
    ) -> _Attempt:
        """Return an attempt on the present catalog. Raises Conflict or Forbidden."""
        await self._live.databases.catch_up_for_lookup(request.deadline)
        if attempt.staged.is_current:
            return attempt
        replay = _Attempt(self._live)
        if self._is_in_catalog:
            principal = self._current(request.client)
            if principal is None or (request.client.is_admin and not principal.is_admin):
                raise Forbidden("Permission denied: your privileges were revoked before the commit")
            authorize(principal)
        dropped = {info.id for info in attempt.staged.databases.dropped}
        for step, was_changed in self._steps:
            try:
                is_changed = await execute(
                    step.command, step.arguments, replay.request(step, request)
                )
            except (RequestError, OutcomeUnknown) as error:
                raise _conflict(step, f"would now fail: {error.detail.removesuffix('.')}") from None
            if any(info.id not in dropped for info in replay.staged.databases.dropped):
                raise _conflict(step, "would now drop another database of that name")
            if is_changed and not was_changed:
                raise _conflict(step, "changed nothing, but would now")
        return replay


def _conflict(step: _Step, why: str) -> Conflict:
    return Conflict(
        f"a concurrent command is in the way of this transaction, whose {step.command} {why}. "
        "None of its commands was committed; try again"
    )
