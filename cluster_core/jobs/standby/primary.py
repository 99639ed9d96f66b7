"""Primary side of standby replication: serves segments, and handles switchover and fencing.

Any server serves segments. The primary keeps only a pin per standby, until one asks it to stop
writing. It then commits each step of a planned switchover in its meta group, under the switchover's
number: it is fenced once, and then either cancels or hands over, never both.
"""

from collections.abc import Callable
from contextlib import suppress
from typing import Final

from msgspec.structs import replace

from cluster_core.catalog.access.credential_table import CredentialTable
from cluster_core.catalog.credentials import Accounts
from cluster_core.catalog.database_table import DatabaseInfo
from cluster_core.catalog.meta_group import MetaGroup
from cluster_core.common.hlc import HybridClock
from cluster_core.common.release import VERSION
from cluster_core.common.reports.status import STANDBY_PIN_PREFIX
from cluster_core.common.scheduling.deadlines import within
from cluster_core.common.types import NodeId
from cluster_core.common.versioning.versions import FLOOR, V0_10_VECTORS_AND_UUIDS
from cluster_core.errors import InvalidRequest, NotFound, Unavailable
from cluster_core.graph.model.blocks import may_hold_vector_or_uuid
from cluster_core.graph.model.value_gate import ValueGate
from cluster_core.jobs.archive.manifests import Span
from cluster_core.jobs.archive.segments import decode_page, decompressed
from cluster_core.jobs.backup.backups import Backups
from cluster_core.jobs.standby.changes import Changes
from cluster_core.jobs.standby.credentials import mark_all_borrowed
from cluster_core.jobs.standby.databases import OtherDatabases
from cluster_core.jobs.standby.listing import Listing
from cluster_core.jobs.standby.protocol import (
    ASK_TIMEOUT_S,
    PrimaryResponse,
    StandbyRequest,
    decode_asked,
    encode,
)
from cluster_core.jobs.standby.restart_fence import RestartFence
from cluster_core.jobs.standby.state import StandbyState, StandbyStateTable
from cluster_core.replication.closed_timestamps import ClosedTimestamps
from cluster_core.replication.evaluation import Draft, Evaluation
from cluster_core.replication.messaging.methods import EMPTY, RAW, Method

__all__ = ["Primary", "pin_of"]


_CHANGE: Final = Method("follow.asked", RAW, StandbyState)
_RECORD: Final = Method("follow.current", str, EMPTY)
"""A server of 0.9.0 serves a new standby only after the meta leader has acknowledged this."""


def pin_of(follower: str) -> str:
    """Return the name of the pin that keeps history for a standby cluster."""
    return (STANDBY_PIN_PREFIX + follower)[:64]


class Primary:
    """Serves standby requests. ``address`` is where this cluster finds its new primary after a
    handover.
    """

    def __init__(
        self,
        meta: MetaGroup,
        standby_states: StandbyStateTable,
        changes: Changes,
        closed: ClosedTimestamps,
        clock: HybridClock,
        *,
        cluster_id: str,
        others: OtherDatabases,
        backups: Backups,
        credentials: CredentialTable,
        restart_fence: RestartFence,
        address: str,
    ) -> None:
        self._meta = meta
        self._standby_states = standby_states
        self._changes = changes
        self._closed = closed
        self._clock = clock
        self._cluster_id = cluster_id
        self._others = others
        self._backups = backups
        self._listing = Listing(others, closed, clock)
        self._credentials = credentials
        self._restart_fence = restart_fence
        self._address = address
        meta.serve(_CHANGE, self._serve_change)
        meta.serve(_RECORD, _serve_nothing)

    async def answer(self, body: bytes) -> bytes:
        """Serve one request. Raises NotFound if it is for another cluster, or a specific
        refusal.
        """
        asked, deadline = decode_asked(body), within(ASK_TIMEOUT_S * 0.8)
        self._require_meant(asked)
        if asked.what not in ("give_way", "end"):
            _require_supported(asked)
            await self._note_version(asked, asked.cluster_version, deadline)
        if asked.what != "give_way":
            self._restart_fence.hear(pin_of(asked.follower))
        count = 0 if asked.database else self._others.catalog.default.partitions.count
        answer = PrimaryResponse(self._cluster_id, 0, self._meta.mode().name, partition_count=count)
        match asked.what:
            case "begin":
                answer = await self._begin(asked, answer, deadline)
            case "copy":
                answer = await self._copy(asked, answer, deadline)
            case "window":
                answer = await self._window(asked, answer, deadline)
            case "databases":
                self._require_source(asked)
                listed = await self._listing.databases(deadline)
                # The state is read after the listing has caught up, and in the same turn.
                fence = StandbyState(fenced_at=self._standby_states.applied().fenced_at)
                roles = (await self._credentials.read(deadline)).accounts.roles
                with_rules = Accounts(
                    roles=tuple(role for role in roles if role.rules or role.action_rules)
                )
                answer = replace(answer, databases=listed, standby_state=fence, accounts=with_rules)
            case "credentials":
                self._require_source(asked)
                answer = await self._with_credentials(answer, deadline)
            case "end":
                with suppress(NotFound):
                    await self._backups.pins.remove(pin_of(asked.follower), deadline)
            case _:
                standby_state = await self._meta.ask(_CHANGE, body, deadline)
                answer = replace(answer, standby_state=standby_state)
                if asked.what == "fence" and standby_state.state == "following":
                    answer = await self._with_credentials(answer, deadline)
        await self._require_readable(asked, answer, deadline)
        version = self._meta.cluster_version()
        return encode(replace(answer, now=self._clock.now(), cluster_version=version))

    async def _note_version(self, asked: StandbyRequest, version: int, deadline: float) -> None:
        """Record a version in the standby's pin, from which the value gate reads it."""
        if self._meta.cluster_version() >= V0_10_VECTORS_AND_UUIDS:  # an older leader drops it
            await self._backups.pins.note_version(pin_of(asked.follower), version, deadline)

    async def _require_readable(
        self, asked: StandbyRequest, answer: PrimaryResponse, deadline: float
    ) -> None:
        """Withhold the vectors and UUIDs that were stored before an outdated standby came.

        Such a standby cannot go on until it is upgraded, so it stops holding the value gate closed.
        """
        if (gate := ValueGate(lambda: asked.cluster_version)).is_open:
            return
        try:
            for index in answer.indexes:
                gate.check_type(index.property_type)
            for packed in answer.pages:
                if may_hold_vector_or_uuid(decompressed(packed)):
                    gate.check_blocks(row.block for row in decode_page(packed).rows)
        except InvalidRequest:
            await self._note_version(asked, V0_10_VECTORS_AND_UUIDS, deadline)
            raise _outdated(V0_10_VECTORS_AND_UUIDS, ", which VECTOR and UUID need") from None

    def _require_meant(self, asked: StandbyRequest) -> None:
        if asked.follower == self._cluster_id:
            raise NotFound("this address leads to the same cluster, which cannot follow itself")
        if asked.source not in ("", self._cluster_id) or not (
            asked.source or asked.what == "begin"
        ):
            raise NotFound(
                f"this is the cluster {self._cluster_id}, not {asked.source}; a restored or "
                "recovered cluster has a new id, and only an empty cluster can follow it"
            )

    def _require_followable(self, asked: StandbyRequest) -> DatabaseInfo:
        """Return the database of a request for data."""
        info = self._others.catalog.by_id(asked.database)
        if info is None or (info.id and info.partitions.count != asked.partition_count):
            raise Unavailable("this server does not know the database")
        if self._meta.for_database(info.id).mode().name == "restoring":
            whole = "database" if info.id else "cluster"
            raise Unavailable(f"this {whole} is being restored or copied, and cannot be followed")
        self._require_source(asked)
        return info

    def _require_source(self, asked: StandbyRequest) -> None:
        mode, standby_state = self._meta.mode().name, self._standby_states.applied()
        is_tied = standby_state.other == asked.follower
        if mode == "following":
            whom = "the requesting cluster" if is_tied else f"the cluster {standby_state.other}"
            raise InvalidRequest(f"this cluster follows {whom}, and cannot be followed itself")
        if mode == "fenced" and standby_state.is_final:
            raise InvalidRequest(
                f"this cluster was fenced: follow the cluster {standby_state.other}"
            )
        if is_tied and standby_state.state in ("promoting", "promoted"):
            raise InvalidRequest(
                "this cluster was promoted, and has yet to fence the requesting cluster"
            )

    # Segments.

    async def _begin(
        self, asked: StandbyRequest, answer: PrimaryResponse, deadline: float
    ) -> PrimaryResponse:
        """Pin history, so that all partitions keep it from the response's timestamp on.

        The pin is older than the copy of any other database, but a new one may not have it yet.
        """
        if (info := self._require_followable(asked)).id:
            await self._backups.pins.hold_in(info, deadline)
            return answer
        pin = pin_of(asked.follower)
        answer = await self._with_credentials(answer, deadline)
        await self._backups.pins.keep(pin, None, deadline, asked.cluster_version)
        await self._others.catalog.catch_up(deadline)
        removed = self._credentials.removed_labels()
        return replace(answer, has_databases=bool(self._others.list()), removed=removed)

    async def _copy(
        self, asked: StandbyRequest, answer: PrimaryResponse, deadline: float
    ) -> PrimaryResponse:
        self._require_followable(asked)
        partition, cursor = asked.place
        page = await self._backups.page(
            partition, None, asked.upto, cursor, deadline, database=asked.database
        )
        if asked.renews:
            pin, needed = pin_of(asked.follower), min(asked.needed or asked.upto, asked.upto)
            if not await self._backups.pins.advance(pin, needed, deadline, always_renews=True):
                await self._backups.pins.keep(pin, needed, deadline, asked.cluster_version)
        place = None if page.cursor is None else (partition, page.cursor)
        return replace(answer, upto=asked.upto, pages=[page.packed], place=place)

    async def _window(
        self, asked: StandbyRequest, answer: PrimaryResponse, deadline: float
    ) -> PrimaryResponse:
        """Serve a window.

        Indexes are looked up after its end is closed, so it cannot violate a listed unique index.
        """
        info = self._require_followable(asked)
        closed = self._closed.among(info.partitions.groups)
        if asked.renews:
            needed = min(asked.needed or asked.after, asked.after)
            await self._backups.pins.advance(
                pin_of(asked.follower),
                needed if asked.after <= closed else 0,
                deadline,
                always_renews=self._listing.has_stalled_by(needed),
            )
        listed, latest = await self._listing.for_window(info, asked.after, deadline)
        upto = asked.upto or max(asked.after, min(closed, latest, asked.after + asked.span))
        if upto > asked.after:
            span = Span(self._cluster_id, asked.after, upto)
            pages, place = await self._changes.pages(info, span, asked.place, deadline)
            answer = replace(answer, pages=pages, place=place)
        indexes = [] if listed.digest == asked.indexes_digest else listed.indexes
        answer = replace(answer, upto=upto, indexes=indexes, indexes_digest=listed.digest)
        if info.id:
            return answer
        answer = await self._with_credentials(answer, deadline)
        return replace(answer, has_databases=bool(self._others.list()))

    async def _with_credentials(self, answer: PrimaryResponse, deadline: float) -> PrimaryResponse:
        credentials = await self._credentials.read(deadline)
        return replace(answer, api_keys=list(credentials.keys), accounts=credentials.accounts)

    # At the leader of the meta group.

    async def _serve_change(self, peer: NodeId, body: bytes) -> StandbyState:
        asked = decode_asked(body)

        def changed(
            standby_state: StandbyState, evaluation: Evaluation, draft: Draft
        ) -> StandbyState:
            if asked.what == "hand_over":
                return self._handed_over(asked, standby_state, evaluation, draft)
            if asked.what == "fence":
                return _fenced(asked, standby_state, evaluation, draft, self._others.obstacle)
            if evaluation.mode.name == "restoring" and self._others.list():
                raise Unavailable("the old cluster is being restored, and cannot be fenced yet")
            return _given_way(asked, standby_state, evaluation, draft)

        return await self._standby_states.change(changed)

    def _handed_over(
        self,
        asked: StandbyRequest,
        standby_state: StandbyState,
        evaluation: Evaluation,
        draft: Draft,
    ) -> StandbyState:
        if (standby_state.state, standby_state.other, standby_state.switch) != (
            "fenced",
            asked.follower,
            asked.switch,
        ):
            return standby_state
        if standby_state.is_final:
            return standby_state
        if asked.mirrors.keys() != self._others.list().keys():
            raise Unavailable("the standby does not have the same databases yet")
        draft.enter(evaluation.mode.following(self._address))
        mark_all_borrowed(self._credentials, draft, evaluation)
        self._backups.pins.write(draft, evaluation, pin_of(asked.follower), None)
        standby_state = replace(standby_state, state="handing_over", address=self._address)
        self._others.hand_over(standby_state, asked.mirrors, evaluation, draft)
        return standby_state


def _require_supported(asked: StandbyRequest) -> None:
    """Refuse a standby that would ignore some databases, privileges or aliases."""
    if asked.cluster_version < FLOOR:
        raise _outdated(FLOOR)


def _outdated(needed: int, reason: str = "") -> InvalidRequest:
    return InvalidRequest(
        f"the standby has not reached cluster version {needed}{reason}: stop all its servers, and "
        f"start {VERSION} on each"
    )


async def _serve_nothing(peer: NodeId, pin: str) -> None:
    pass


def _fenced(
    asked: StandbyRequest,
    standby_state: StandbyState,
    evaluation: Evaluation,
    draft: Draft,
    obstacle: Callable[[Evaluation], str],
) -> StandbyState:
    """Fence for a planned switchover. A refusal is recorded too, so that it cannot start later."""
    if standby_state.other == asked.follower and asked.switch <= standby_state.switch:
        return standby_state
    if evaluation.mode.name != "open":
        raise InvalidRequest(f"the primary is {evaluation.mode.name}, and cannot hand over")
    if standby_state.state != "open":
        raise Unavailable(f"the source is still {standby_state.state}")
    new = StandbyState(other=asked.follower, switch=asked.switch)
    if refusal := obstacle(evaluation):
        return replace(new, refusal=refusal)
    draft.enter(evaluation.mode.next("fenced"))
    return replace(new, state="fencing")


def _given_way(
    asked: StandbyRequest, standby_state: StandbyState, evaluation: Evaluation, draft: Draft
) -> StandbyState:
    """Fence this cluster after an unplanned promotion of its standby."""
    is_emptied = standby_state in (StandbyState(it, asked.follower) for it in ("emptying", "open"))
    if is_emptied and 0 < asked.after < evaluation.mode.begins:
        return standby_state  # the data that the sender has replicated is gone
    if standby_state.state in ("handing_over", "emptying"):
        raise Unavailable(f"the old cluster is still {standby_state.state}")
    match evaluation.mode.name:
        case "open":
            draft.enter(evaluation.mode.next("fenced"))
            return StandbyState(
                "fencing", asked.follower, applied=standby_state.applied, is_final=True
            )
        case "fenced":
            return (
                standby_state
                if standby_state.is_final
                else replace(standby_state, other=asked.follower, is_final=True)
            )
        case "following" if (standby_state.other, standby_state.switch) == (
            asked.follower,
            asked.switch or None,
        ):
            # The standby missed the handover, and may have written below our resume point.
            why = (
                "the other cluster was promoted during the switch: empty this one and let it "
                "follow again"
            )
            return replace(standby_state, state="stopped", is_final=True, problem=why)
        case _:
            return standby_state
