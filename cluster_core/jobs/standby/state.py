"""Standby replication state machine, stored in each cluster's meta group.

::

    standby      copying ─▶ following ─┬─▶ switching ─▶ opening ─────────────▶ open
                                       ├─▶ promoting ─▶ promoted (it fences) ─▶ open
                                       └─▶ stopped ─promote─▶ opening
    primary      fencing ─▶ fenced ─┬─▶ handing_over ─▶ following
                                    └─cancelled─▶ opening
    either       emptying ─▶ open

The entry that changes the state also sets the meta group's mode. The meta leader then moves the
partitions to that mode (``driver.py``). This is also the state of ``neo4j``; the other databases
have one each (``databases.py``).
"""

from collections.abc import Callable
from typing import Final

import msgspec

from cluster_core.catalog.database_table import DatabaseId
from cluster_core.catalog.meta_group import MetaGroup
from cluster_core.common.reports.status import FollowState
from cluster_core.common.types import Timestamp
from cluster_core.errors import Conflict, KotobaError
from cluster_core.jobs.ingest.job import Copy
from cluster_core.replication.evaluation import Draft, Evaluation
from cluster_core.replication.router import confirm

__all__ = ["Change", "StandbyState", "StandbyStateTable", "state_in", "write_state"]

_STANDBY_STATE: Final = b"tie"


class StandbyState(msgspec.Struct, array_like=True, frozen=True):
    """A cluster's relation to its primary or standby. The default means that it never had one."""

    state: FollowState = "open"
    other: str = ""
    """The id of the other cluster."""
    address: str = ""
    applied: Timestamp = 0
    """The end of the last window that all partitions have. Reads see this timestamp."""
    indexes: tuple[int, ...] = ()
    """For each partition, the log index that a replica must have applied to have that window."""
    window: Timestamp = 0
    """The end of the window being written, or 0."""
    seen: Timestamp = 0
    """The primary's clock at the last contact."""
    switch: int = 0
    """The number of the last planned switchover. Later ones have higher numbers."""
    fenced_at: Timestamp = 0
    """The fenced cluster has no writes after this time."""
    is_final: bool = False
    """True after an unplanned promotion: the primary's writes after ``applied`` are lost."""
    copy: Copy = Copy()
    refusal: str = ""
    """The reason why the last switchover failed."""
    problem: str = ""
    source: DatabaseId = 0
    """The id that this database has at the primary."""
    has_databases: bool = False
    """True if the primary had databases other than ``neo4j`` at the last window."""
    awaits_databases: bool = False
    """True until each database that the primary had at the start has been copied."""
    databases_problem: str = ""
    """The problem that keeps the primary's databases from being listed, created or dropped here."""
    ended_policies: tuple[tuple[str, str, int], ...] = ()
    """The expiry policies that an unplanned promotion ended: database, index and milliseconds."""
    own_credentials: tuple[str, ...] = ()
    """The keys, users and roles that the standby had at the last window, and the primary lacked."""

    @property
    def is_superseded(self) -> bool:
        """True for a former primary that holds its data, and whose standby was promoted."""
        return self.is_final and self.state in ("fenced", "stopped")

    @property
    def is_whole(self) -> bool:
        """True if the standby is readable.

        After the initial copy, that takes the indexes and a first window. A former primary already
        has everything.
        """
        return bool(self.indexes or self.fenced_at) and not self.awaits_databases


Change = Callable[[StandbyState, Evaluation, Draft], StandbyState]
"""Returns the next state, and adds any writes that must share its log entry. It must write nothing
if it changes nothing or raises.
"""

_encode: Final = msgspec.msgpack.Encoder().encode
_decode: Final = msgspec.msgpack.Decoder(StandbyState).decode


class StandbyStateTable:
    """Reads and updates the standby state of the database of ``meta``."""

    def __init__(self, meta: MetaGroup) -> None:
        self._meta = meta
        self._seen = (-1, StandbyState())
        self._value: bytes | None = None

    def applied(self) -> StandbyState:
        """Return the locally applied state, which is committed but may be stale."""
        replica = self._meta.replica
        if replica is not None and replica.applied != self._seen[0]:
            before, self._value = self._value, self._meta.state(_STANDBY_STATE)
            state = self._seen[1] if self._value == before else _standby_state_in(self._value)
            self._seen = replica.applied, state
        return self._seen[1]

    async def change(self, change: Change) -> StandbyState:
        """Commit ``change`` on the leader. If it changes nothing, confirm leadership instead."""
        replica, evaluation = self._meta.leading()
        before, draft = state_in(evaluation), self._meta.draft(replica)
        try:
            standby_state = change(before, evaluation, draft)
        except KotobaError:
            await confirm(replica)
            raise
        if standby_state == before and not draft:
            await confirm(replica)
        else:
            write_state(evaluation, draft, standby_state)
            await self._meta.propose(replica, draft)
        return standby_state

    async def go_on(self, seen: StandbyState, change: Change) -> StandbyState:
        """Like :meth:`change`, but raises Conflict if the state is no longer ``seen``."""

        def if_the_same(
            standby_state: StandbyState, evaluation: Evaluation, draft: Draft
        ) -> StandbyState:
            if standby_state != seen:
                raise Conflict("the following has changed meanwhile")
            return change(standby_state, evaluation, draft)

        return await self.change(if_the_same)

    async def note(self, seen: StandbyState, then: StandbyState) -> StandbyState:
        return await self.go_on(seen, lambda *_: then)


def state_in(evaluation: Evaluation) -> StandbyState:
    """Return the state of the database of ``evaluation``, including changes in flight."""
    return _standby_state_in(evaluation.plain(evaluation.state_key(_STANDBY_STATE)))


def write_state(evaluation: Evaluation, draft: Draft, standby_state: StandbyState) -> None:
    draft.put(evaluation.state_key(_STANDBY_STATE), _encode(standby_state))


def _standby_state_in(value: bytes | None) -> StandbyState:
    return StandbyState() if value is None else _decode(value)
