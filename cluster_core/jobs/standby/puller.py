"""Window puller: fetches changes from the primary and applies them (``partitions.py``).

The entry that confirms a window records its end, and the log index that a replica of each partition
must have applied. Every server treats that as the closed timestamp, so it is what reads see.
"""

import asyncio
from typing import Final

from msgspec.structs import replace

from cluster_core.catalog import journal
from cluster_core.catalog.access.credential_table import CredentialTable
from cluster_core.catalog.meta_group import MetaGroup
from cluster_core.catalog.partition_count import note_other_count
from cluster_core.catalog.schema.expiry_policies import policies_of, set_policies_in
from cluster_core.catalog.schema.indexes import declare_in, drop_in
from cluster_core.common.config import LimitConfig
from cluster_core.common.hlc import HybridClock, first_of_ms, wall_of
from cluster_core.common.types import GroupId, Timestamp
from cluster_core.errors import Unavailable
from cluster_core.graph.indexes.definitions import IndexDefinition, IndexState, target_of
from cluster_core.jobs.archive.segments import decode_page
from cluster_core.jobs.ingest.segment_loader import in_turns
from cluster_core.jobs.standby.credentials import borrow
from cluster_core.jobs.standby.partitions import StandbyPartitions
from cluster_core.jobs.standby.protocol import PrimaryLink, PrimaryResponse
from cluster_core.jobs.standby.repartitioning import repartitioned
from cluster_core.jobs.standby.state import StandbyState, StandbyStateTable
from cluster_core.jobs.standby.windows import Loads, Window
from cluster_core.replication.evaluation import Draft, Evaluation

__all__ = ["EVERY_S", "WindowPuller"]

EVERY_S: Final = 0.25
"""The interval between windows once caught up. Each window costs an entry in most logs."""

SPAN_MIN: Final = first_of_ms(1_000)
SPAN_MAX: Final = first_of_ms(600_000)
"""The longest window. Windows stay short under load, so that a promotion has little to undo."""

AHEAD_MS_MAX: Final = 5_000
"""The longest wait for the local clock, which the primary's clock never advances."""

HELD_BYTES_MAX: Final = 4 << 20


class WindowPuller:
    """Pulls a database's windows during one meta leadership and one standby state."""

    def __init__(
        self,
        meta: MetaGroup,
        standby_states: StandbyStateTable,
        link: PrimaryLink,
        partitions: StandbyPartitions,
        credentials: CredentialTable,
        clock: HybridClock,
        limits: LimitConfig,
    ) -> None:
        self._meta = meta
        self._standby_states = standby_states
        self._link = link
        self._partitions = partitions
        self._credentials = credentials
        self._clock = clock
        self._limits = limits
        self._span = SPAN_MIN
        self._matched = b""
        """The digest of the primary's indexes, once they are all ready here."""
        """True if the primary has expiry policies that the cluster version has kept out."""
        self._knows_indexes = False
        """True if the state's log indexes cover all writes. An index backfill resets this."""

    def has_indexes(self, digest: bytes) -> bool:
        """True if these indexes of the primary are ready here, and readers wait for them."""
        return self._knows_indexes and self._matched == digest

    async def step(self, standby_state: StandbyState) -> bool:
        """Pull and confirm one window. Returns False if index definitions had to change first."""
        began, turn = asyncio.get_running_loop().time(), self._meta.mode().turn
        renews = self._link.is_renewal_due()
        answer = await self._link.ask(
            standby_state,
            "window",
            after=standby_state.applied,
            upto=standby_state.window,
            span=self._span,
            renews=renews,
            indexes_digest=self._matched,
        )
        window = Window(
            turn,
            standby_state.applied,
            standby_state.window or max(answer.upto, standby_state.applied),
        )
        if not standby_state.window:
            if not await self._match_indexes(standby_state, turn, answer):
                return False
            await self._await_clock(window.upto)
            if answer.pages or answer.place:
                standby_state = await self._standby_states.note(
                    standby_state, replace(standby_state, window=window.upto)
                )
        indexes = await self._write(standby_state, window, answer)
        await self._confirm(standby_state, window, indexes, answer)
        if window.upto - window.after < self._span:
            await asyncio.sleep(began + EVERY_S - asyncio.get_running_loop().time())
        self._span = _next_span(self._span, was_much=answer.place is not None, window=window)
        return True

    async def _await_clock(self, upto: Timestamp) -> None:
        """Wait until the local clock passes ``upto``, so that later local writes are newer."""
        while (now := self._clock.now()) <= upto:
            ahead_ms = wall_of(upto) - wall_of(now)
            if ahead_ms > AHEAD_MS_MAX:
                raise Unavailable(
                    "the clocks of the primary are ahead of those here: synchronize them"
                )
            await asyncio.sleep((ahead_ms + 1) / 1000)

    async def _write(
        self, standby_state: StandbyState, window: Window, answer: PrimaryResponse
    ) -> dict[GroupId, int]:
        indexes = await self._take(window, answer)
        while answer.place is not None:
            answer = await self._link.ask(
                standby_state,
                "window",
                after=window.after,
                upto=window.upto,
                place=answer.place,
                indexes_digest=answer.indexes_digest,
            )
            indexes |= await self._take(window, answer)
        return indexes if self._knows_indexes else await self._partitions.indexes(window)

    async def _take(self, window: Window, answer: PrimaryResponse) -> dict[GroupId, int]:
        indexes: dict[GroupId, int] = {}
        loads = Loads(window, self._partitions.partitions)
        count = self._partitions.partitions.count
        for packed in answer.pages:
            page = repartitioned(decode_page(packed), answer.partition_count or count, count)
            for request in page.keys:
                loads.add_request(request)
            async for row in in_turns(page.rows):
                loads.add_row(row, self._limits)
            if loads.size >= HELD_BYTES_MAX:
                indexes |= await self._partitions.take(window, loads)
                loads = Loads(window, self._partitions.partitions)
        return indexes | await self._partitions.take(window, loads)

    async def _confirm(
        self,
        standby_state: StandbyState,
        window: Window,
        indexes: dict[GroupId, int],
        answer: PrimaryResponse,
    ) -> None:
        known = dict(zip(self._partitions.partitions.groups, standby_state.indexes, strict=False))
        known |= indexes

        def confirmed(
            standby_state: StandbyState, evaluation: Evaluation, draft: Draft
        ) -> StandbyState:
            if not self._meta.database:
                own = borrow(self._credentials, draft, evaluation, answer.credentials)
                standby_state = replace(standby_state, own_credentials=own)
            if answer.partition_count not in (0, self._partitions.partitions.count):
                note_other_count(evaluation, draft)
            return replace(
                standby_state,
                applied=window.upto,
                indexes=tuple(known[group] for group in sorted(known)),
                window=0,
                seen=answer.now,
                has_databases=answer.has_databases,
                problem="",
            )

        await self._standby_states.go_on(standby_state, confirmed)
        self._knows_indexes = True

    async def _match_indexes(
        self, standby_state: StandbyState, turn: int, answer: PrimaryResponse
    ) -> bool:
        """Return True if the primary's indexes are all ready here; otherwise work towards that."""
        if self._matched and answer.indexes_digest == self._matched:
            return True
        wanted, self._matched = answer.indexes, b""
        _, evaluation = self._meta.leading()
        own = _alive(evaluation)
        if set(map(_meaning, own)) != set(map(_meaning, wanted)):
            await self._standby_states.go_on(
                standby_state, lambda *seen: _with_indexes(wanted, *seen)
            )
            return False
        await self._match_policies(standby_state, own, wanted)
        building = [one for one in own if one.state is IndexState.BUILDING]
        if building:
            self._knows_indexes = False
            await self._standby_states.note(
                standby_state, standby_state
            )  # make sure that the definitions are committed
            await self._partitions.build(turn, standby_state.applied, building)
            await asyncio.sleep(EVERY_S)
        else:
            self._matched = answer.indexes_digest
        return not building

    async def _match_policies(
        self, standby_state: StandbyState, own: list[IndexDefinition], wanted: list[IndexDefinition]
    ) -> None:
        def with_policies(
            state: StandbyState, evaluation: Evaluation, draft: Draft
        ) -> StandbyState:
            set_policies_in(draft, evaluation, wanted)
            return state

        if policies_of(own) != policies_of(wanted):
            await self._standby_states.go_on(standby_state, with_policies)


def _next_span(span: int, *, was_much: bool, window: Window) -> int:
    if was_much or window.upto - window.after < span:
        return SPAN_MIN
    return min(2 * span, SPAN_MAX)


def _alive(evaluation: Evaluation) -> list[IndexDefinition]:
    return [one for one in evaluation.definitions.values() if one.state < IndexState.DROPPING]


def _meaning(index: IndexDefinition) -> tuple[object, ...]:
    """Identify an index without its id, since each cluster assigns its own."""
    return *target_of(index), index.kind, index.property_type, index.name, index.search


def _with_indexes(
    wanted: list[IndexDefinition], standby_state: StandbyState, evaluation: Evaluation, draft: Draft
) -> StandbyState:
    meanings = set(map(_meaning, wanted))
    obsolete = [one for one in _alive(evaluation) if _meaning(one) not in meanings]
    journal.record_indexes(draft, evaluation, *obsolete, are_dropped=True)
    drop_in(draft, *obsolete)
    declared = declare_in(draft, evaluation, *wanted)
    journal.record_indexes(draft, evaluation, *declared, are_dropped=False)
    return standby_state
