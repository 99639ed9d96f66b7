"""Standby service: operator requests to follow, switch over, promote, stop and empty.

Every request is safe to retry after a lost response.
"""

import asyncio
from collections.abc import Callable
from contextlib import suppress
from typing import Final, Literal

import msgspec
from msgspec.structs import replace

from cluster_core.catalog.access.credential_table import CredentialTable
from cluster_core.catalog.credentials import NO_ACCOUNTS, Accounts, ApiKey, Credentials
from cluster_core.catalog.database_table import DatabaseInfo
from cluster_core.catalog.databases import Databases
from cluster_core.catalog.meta_group import MetaGroup
from cluster_core.catalog.schema.expiry_policies import set_policies_in
from cluster_core.common.config import ClusterConfig
from cluster_core.common.hlc import AHEAD_MS_MAX, HybridClock, format_timestamp, wall_of
from cluster_core.common.ports import Engine, OtherCluster
from cluster_core.common.reports.status import (
    STANDBY_PIN_PREFIX,
    DatabaseFollowStatus,
    FollowState,
    FollowStatus,
)
from cluster_core.common.types import NodeId, Timestamp
from cluster_core.errors import AlreadyExists, InvalidRequest, KotobaError, NotFound, ReadOnly
from cluster_core.jobs.backup.backups import Backups
from cluster_core.jobs.backup.definitions import archived_expiry
from cluster_core.jobs.ingest.job import JOB, encode_job, newest_job
from cluster_core.jobs.ingest.notes import policy_command
from cluster_core.jobs.ingest.restores import given_up
from cluster_core.jobs.standby.changes import Changes
from cluster_core.jobs.standby.credentials import borrow, disown
from cluster_core.jobs.standby.databases import ClusterStateTable, OpenDatabase, OtherDatabases
from cluster_core.jobs.standby.driver import StandbyDriver
from cluster_core.jobs.standby.initial_copy import begin_copy
from cluster_core.jobs.standby.mirrors import needed_since
from cluster_core.jobs.standby.primary import Primary, pin_of
from cluster_core.jobs.standby.protocol import PrimaryLink
from cluster_core.jobs.standby.restart_fence import RestartFence
from cluster_core.jobs.standby.state import StandbyState, state_in
from cluster_core.replication.closed_timestamps import ClosedTimestamps
from cluster_core.replication.evaluation import Draft, Evaluation
from cluster_core.replication.messaging.methods import Codec, Method
from cluster_core.replication.router import Router
from cluster_core.topology.membership.bootstrap import InitialCluster

__all__ = ["Standby", "Wish"]

FAREWELL_S: Final = 2.0
"""The timeout for asking the primary to drop its pin. Otherwise the pin's lease expires."""

_REPLICATING: Final = ("copying", "following", "switching")

Wish = Literal["show", "switch", "promote", "stop", "empty"]


class _Begin(msgspec.Struct, array_like=True, frozen=True):
    other: str
    address: str
    api_keys: list[ApiKey]
    accounts: Accounts = NO_ACCOUNTS
    has_databases: bool = False
    removed: list[str] = []


_BEGIN: Final = Method("follow.begin", _Begin, StandbyState)
_WISH: Final[Method[Wish, StandbyState]] = Method("follow.wish", Codec.msgpack(Wish), StandbyState)


class Standby:
    """Composes the standby and primary roles on one server."""

    def __init__(
        self,
        *,
        initial_cluster: InitialCluster,
        meta: MetaGroup,
        router: Router,
        closed: ClosedTimestamps,
        engine: Engine,
        clock: HybridClock,
        config: ClusterConfig,
        other: OtherCluster,
        backups: Backups,
        catalog: Databases,
        open_database: Callable[[DatabaseInfo], OpenDatabase],
        credentials: CredentialTable,
        size: Callable[[], int],
        on_change: Callable[[FollowState], None],
    ) -> None:
        self._others = others = OtherDatabases(meta, catalog, open_database)
        self.standby_states = ClusterStateTable(meta, others)
        self._meta = meta
        self._clock = clock
        self._pins = backups.pins
        self._restores = open_database(catalog.default).restores
        self._credentials = credentials
        self._link = PrimaryLink(
            other,
            initial_cluster.cluster_id,
            catalog.default.partitions,
            cluster_version=router.cluster_version,
            needed=self._needed_since,
        )
        self.restart_fence = RestartFence(
            meta, self.standby_states, backups.pins, router.host, size
        )
        self.source = Primary(
            meta,
            self.standby_states,
            Changes(router.host, closed, engine, backups, page_rows=config.backup.page_rows),
            closed,
            clock,
            cluster_id=initial_cluster.cluster_id,
            others=others,
            backups=backups,
            credentials=credentials,
            restart_fence=self.restart_fence,
            address=next(iter(other.addresses), ""),
        )
        self.driver = StandbyDriver(
            meta,
            self.standby_states,
            self._link,
            others,
            closed=closed,
            pins=backups.pins,
            credentials=credentials,
            clock=clock,
            limits=config.limits,
            on_change=on_change,
        )
        catalog.creation_guards.append(_require_primary)
        meta.serve(_BEGIN, self._serve_begin)
        meta.serve(_WISH, self._serve_wish)

    async def follow(self, address: str, deadline: Callable[[], float]) -> FollowStatus:
        """Start following. ``deadline`` is called again after the primary responds."""
        standby_state = await self._ask("show", deadline())
        if standby_state.state in ("copying", "following") and standby_state.address == address:
            return self._status(standby_state)
        _require_free(standby_state)
        await self._require_empty()
        self._require_no_others()
        answer = await self._link.greet(address)
        if wall_of(self._clock.ahead(answer.now)) > AHEAD_MS_MAX:
            raise InvalidRequest(
                "the clocks of the primary are ahead of those here: synchronize them"
            )
        begin = _Begin(
            answer.cluster,
            address,
            answer.api_keys,
            answer.accounts,
            answer.has_databases,
            answer.removed,
        )
        return self._status(await self._meta.ask(_BEGIN, begin, deadline()))

    def _needed_since(self) -> Timestamp:
        states = [(0, self.standby_states.applied())]
        states += [(info.id, state) for info, state in self._others.states()]
        times = (needed_since(self._meta.for_database(key), state) for key, state in states)
        return min(filter(None, times), default=0)

    def _require_no_others(self) -> None:
        if self._others.list():
            raise AlreadyExists(
                "this cluster has databases other than neo4j, and only an empty one can follow: "
                "drop them, or create a new cluster"
            )

    async def _require_empty(self) -> None:
        try:
            await self._restores.partitions.require_empty()
        except AlreadyExists:
            how = "create a new one"
            if any(pin.name.startswith(STANDBY_PIN_PREFIX) for pin in self._pins.known()):
                how = "this cluster has a standby; kotoba standby switch there swaps their roles"
            raise AlreadyExists(
                f"this cluster has nodes, or their history, and only an empty one can follow: {how}"
            ) from None

    async def wish(self, wish: Wish, deadline: float) -> FollowStatus:
        """Run an operator command. Raises InvalidRequest, or NotFound if there is no other
        cluster.
        """
        before, standby_state = self.standby_states.applied(), await self._ask(wish, deadline)
        if not (standby_state.other or standby_state.problem) and wish == "show":
            raise NotFound("this cluster follows no other, and has not handed over to any")
        if wish in ("stop", "empty") and before.state in ("copying", "following"):
            with suppress(KotobaError, TimeoutError):
                async with asyncio.timeout(FAREWELL_S):
                    await self._link.ask(before, "end")
        return self._status(standby_state)

    async def _ask(self, wish: Wish, deadline: float) -> StandbyState:
        return await self._meta.ask(_WISH, wish, deadline)

    def known(self) -> FollowStatus | None:
        """Return the locally applied status, which may be stale. It names no database."""
        standby_state = self.standby_states.applied()
        return self._status(standby_state, with_names=False) if standby_state.other else None

    def _status(self, standby_state: StandbyState, *, with_names: bool = True) -> FollowStatus:
        """Report the cluster as only as far as its slowest database."""
        state = _shown(standby_state)
        others = [(info, own) for info, own in self._others.states() if own.other]
        applied = min([standby_state.applied, *(own.applied for _, own in others if own.applied)])
        problems = [standby_state.databases_problem] if state in _REPLICATING else []
        problems += [f"`{info.name}`: {own.problem}" for info, own in others if own.problem]
        problem = next(filter(None, problems), "")
        if problem and not with_names:
            problem = "a database is held up; kotoba standby status has the cause"
        is_behind = state in ("following", "switching", "stopped")
        now = self._clock.beyond(margin=0, lead=0)
        return FollowStatus(
            state=state,
            cluster=standby_state.other or None,
            source=standby_state.address or None,
            applied=_text(applied),
            lag_ms=max(0, wall_of(now) - wall_of(applied)) if is_behind else None,
            source_seen=_text(standby_state.seen),
            rows_copied=standby_state.copy.rows + sum(own.copy.rows for _, own in others),
            fenced_at=_text(standby_state.fenced_at),
            unplanned=standby_state.is_final,
            switch_refused=standby_state.refusal or None,
            problem=standby_state.problem or problem or None,
            databases=[
                DatabaseFollowStatus(name=info.name, state=_shown(own), applied=_text(own.applied))
                for info, own in [(self._others.catalog.default, standby_state), *others]
                if with_names
            ],
            expiry_commands=[
                policy_command(*policy) for policy in standby_state.ended_policies if with_names
            ],
            own_credentials=list(standby_state.own_credentials if with_names else ()),
        )

    # At the leader of the meta group.

    async def _serve_begin(self, peer: NodeId, request: _Begin) -> StandbyState:

        def changed(
            standby_state: StandbyState, evaluation: Evaluation, draft: Draft
        ) -> StandbyState:
            if (
                standby_state.state in ("copying", "following")
                and standby_state.other == request.other
            ):
                return standby_state
            _require_free(standby_state)
            self._require_no_others()
            begin_copy(request.address, evaluation, draft)
            credentials = Credentials(tuple(request.api_keys), request.accounts)
            return StandbyState(
                "copying",
                request.other,
                request.address,
                awaits_databases=request.has_databases,
                own_credentials=borrow(
                    self._credentials, draft, evaluation, credentials, request.removed
                ),
            )

        return await self.standby_states.change(changed)

    def _require_whole_mirrors(self) -> None:
        """The primary would stay fenced for as long as a copy takes."""
        for info, state in self._others.states():
            if not state.is_whole:
                raise InvalidRequest(f"the database `{info.name}` is still being copied")

    async def _serve_wish(self, peer: NodeId, wish: Wish) -> StandbyState:
        wished = _WISHES[wish]

        def changed(before: StandbyState, evaluation: Evaluation, draft: Draft) -> StandbyState:
            if (wish, before.state) == ("switch", "following") and before.is_whole:
                self._require_whole_mirrors()
            standby_state = wished(before, evaluation, draft)
            if standby_state.state == "emptying":  # no history is left to keep for a standby
                self._pins.write(draft, evaluation, pin_of(standby_state.other), None)
                if before.is_superseded:
                    disown(self._credentials, draft, evaluation)
            if wish == "promote" and standby_state != before:
                return self._end_policies(standby_state, evaluation, draft)
            return standby_state

        return await self.standby_states.change(changed)

    def _end_policies(
        self, promoted: StandbyState, evaluation: Evaluation, draft: Draft
    ) -> StandbyState:
        """End expiry in the entry that opens the databases: the lost writes may be renewals."""
        ended: list[tuple[str, str, int]] = []
        for info in self._others.catalog.list():
            own = evaluation.for_database(info.id)
            if state_in(own).is_whole:  # a partial copy is dropped
                ended += [(info.name, index, after_ms) for index, after_ms in archived_expiry(own)]
                set_policies_in(draft.for_database(info.id), own, ())
        return replace(promoted, ended_policies=tuple(ended))


def _text(timestamp: Timestamp) -> str | None:
    return format_timestamp(timestamp) if timestamp else None


def _shown(standby_state: StandbyState) -> FollowState:
    """Report ``following`` only once reads, switchover and promotion are possible."""
    is_early = standby_state.state == "following" and not standby_state.is_whole
    return "copying" if is_early else standby_state.state


def _require_primary(_name: str, evaluation: Evaluation) -> None:
    """Refuse the creation of a database, also by a restore, unless this cluster takes writes."""
    state = state_in(evaluation).state
    if state not in ("open", "opening", "promoting", "promoted"):
        if evaluation.mode.name in ("following", "fenced"):
            raise evaluation.mode.refusal()
        raise ReadOnly(f"this standby cluster is {state}, and has only its primary's databases")


def _require_free(standby_state: StandbyState) -> None:
    if standby_state.state != "open":
        raise AlreadyExists(
            f"this cluster is {standby_state.state} (kotoba standby status); before it follows "
            "another, delete its data with kotoba standby stop --empty"
        )


def _require_copy(standby_state: StandbyState, *states: FollowState) -> None:
    """Raise InvalidRequest unless the state is in ``states`` and the graph is readable."""
    if standby_state.state == "copying" or (
        standby_state.state in states and not standby_state.is_whole
    ):
        raise InvalidRequest("the initial copy is not complete: this cluster has no graph to open")
    if standby_state.state not in states:
        raise InvalidRequest(
            f"this cluster is {standby_state.state}: send this request to the standby"
        )


def _switched(standby_state: StandbyState, evaluation: Evaluation, draft: Draft) -> StandbyState:
    if standby_state.state in ("switching", "opening"):
        return standby_state
    _require_copy(standby_state, "following")
    return replace(
        standby_state,
        state="switching",
        switch=max(draft.timestamp, standby_state.switch + 1),
        refusal="",
    )


def _promoted(standby_state: StandbyState, evaluation: Evaluation, draft: Draft) -> StandbyState:
    """Promote this standby. A stopped one does not fence its primary.

    The primary's writes after the last window are missing here, and are recorded as a gap.
    """
    if standby_state.state in ("promoting", "promoted", "opening") or (
        standby_state.state == "open" and standby_state.applied
    ):
        return standby_state
    _require_copy(standby_state, "following", "switching", "stopped")
    draft.enter(evaluation.mode.promoted((standby_state.applied, draft.timestamp)))
    state: FollowState = "opening" if standby_state.state == "stopped" else "promoting"
    return replace(standby_state, state=state, is_final=True, fenced_at=0, problem="")


def _stopped(standby_state: StandbyState, evaluation: Evaluation, draft: Draft) -> StandbyState:
    match standby_state.state:
        case "copying":
            job = newest_job(evaluation)
            assert job is not None
            draft.put(evaluation.state_key(JOB), encode_job(given_up(job, evaluation, draft)))
            return standby_state
        case "following" if not standby_state.is_whole:
            return _emptied(standby_state, evaluation, draft)
        case "following":
            return replace(standby_state, state="stopped", problem="")
        case "promoted":
            return replace(standby_state, state="open", problem="the old cluster was not fenced")
        case "fencing" | "fenced" if not standby_state.is_final:
            draft.enter(evaluation.mode.next("open"))
            return replace(standby_state, state="opening", fenced_at=0)
        case "stopped" | "opening" | "open":
            return standby_state
        case "switching":
            raise InvalidRequest(
                "a switch is under way: kotoba standby stop at the primary cancels it, and kotoba "
                "standby promote here continues without the primary"
            )
        case "fencing" | "fenced":
            raise InvalidRequest(
                f"the cluster {standby_state.other} was promoted in the place of this one, which "
                "never opens again with its data: kotoba standby stop --empty deletes that"
            )
        case _:
            raise InvalidRequest(f"this cluster is {standby_state.state}; ask again in a moment")


def _emptied(standby_state: StandbyState, evaluation: Evaluation, draft: Draft) -> StandbyState:
    if standby_state.state in ("copying", "emptying"):
        return (
            standby_state
            if standby_state.state == "emptying"
            else _stopped(standby_state, evaluation, draft)
        )
    if not (standby_state.state in ("following", "stopped") or standby_state.is_superseded):
        raise InvalidRequest(
            f"this cluster is {standby_state.state}: only a standby, or a cluster fenced by a "
            "promotion, can be emptied"
        )
    draft.enter(evaluation.mode.restored((0, draft.timestamp)))
    return StandbyState("emptying", standby_state.other)


_WISHES: Final[dict[Wish, Callable[[StandbyState, Evaluation, Draft], StandbyState]]] = {
    "show": lambda standby_state, *_: standby_state,
    "switch": _switched,
    "promote": _promoted,
    "stop": _stopped,
    "empty": _emptied,
}
