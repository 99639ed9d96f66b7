"""The tie of a cluster to another one, as its meta group remembers it.

::

    a follower   copying ─▶ following ─┬─▶ switching ─▶ opening ─────────────▶ open
                                       ├─▶ promoting ─▶ promoted (it fences) ─▶ open
                                       └─▶ stopped ─promote─▶ opening
    its source   fencing ─▶ fenced ─┬─▶ handing_over ─▶ following
                                    └─taken back─▶ opening
    either       emptying ─▶ open

The entry that changes the state also gives the meta group the mode that goes with it; the
partitions are brought there afterwards, by whoever leads (``driver.py``).
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

import msgspec

from cluster_core.catalog.meta_group import MetaGroup
from cluster_core.common.status import FollowState
from cluster_core.common.types import META_GROUP, Digest, Timestamp
from cluster_core.errors import Conflict, KotobaError
from cluster_core.replication.evaluation import Draft, Evaluation
from cluster_core.replication.router import confirm
from cluster_core.storage import keys

__all__ = ["Change", "Copy", "StandbyState", "StandbyStateTable"]

_STANDBY_STATE: Final = b"tie"
_STANDBY_STATE_KEY: Final = keys.state(META_GROUP, _STANDBY_STATE)


class Copy(msgspec.Struct, array_like=True, frozen=True):
    """How far the first copy is."""

    cursors: tuple[bytes | None, ...] = ()
    """Of the next page of each partition, None behind the last; empty until its time is chosen."""
    rows: int = 0
    total: Digest = bytes(32)


class StandbyState(msgspec.Struct, array_like=True, frozen=True):
    """See the module. A cluster that never had to do with another one has the default."""

    state: FollowState = "open"
    other: str = ""
    """The id of the other cluster."""
    address: str = ""
    applied: Timestamp = 0
    """The end of the last window that all partitions have: what reads see."""
    indexes: tuple[int, ...] = ()
    """For each partition, up to where a replica must have applied its log to have that."""
    window: Timestamp = 0
    """The end of the one that is being written; 0: none is."""
    seen: Timestamp = 0
    """The clock of the source when it was last heard."""
    switch: int = 0
    """Names the last planned switch between the two; later ones have higher numbers."""
    fenced_at: Timestamp = 0
    """Nothing was written to the cluster that was fenced after this time."""
    is_final: bool = False
    """The follower was promoted without its source: what that has beyond ``applied`` is lost."""
    copy: Copy = Copy()
    refusal: str = ""
    """Why the last switch came to nothing."""
    problem: str = ""

    @property
    def is_whole(self) -> bool:
        """Of a follower: after the first copy it builds the indexes, and has them with its first
        window. An old source has all from before."""
        return bool(self.indexes or self.fenced_at)


Change = Callable[[StandbyState, Evaluation, Draft], StandbyState]
"""Says what becomes of a tie, and writes what goes into one entry with that; nothing where it stays
as it is, or where it raises."""

_encode: Final = msgspec.msgpack.Encoder().encode
_decode: Final = msgspec.msgpack.Decoder(StandbyState).decode


class StandbyStateTable:
    """The tie in the meta group's log."""

    def __init__(self, meta: MetaGroup) -> None:
        self._meta = meta
        self._seen = (-1, StandbyState())

    def applied(self) -> StandbyState:
        """As this node's replica has it: decided, but there may be a newer one."""
        replica = self._meta.replica
        if replica is not None and replica.applied != self._seen[0]:
            self._seen = replica.applied, _standby_state_in(replica.state(_STANDBY_STATE))
        return self._seen[1]

    async def change(self, change: Change) -> StandbyState:
        """At the leader. Returns when it is decided, or certain that nothing was to be."""
        replica, evaluation = self._meta.leading()
        before, draft = (
            _standby_state_in(evaluation.plain(_STANDBY_STATE_KEY)),
            self._meta.draft(replica),
        )
        try:
            standby_state = change(before, evaluation, draft)
        except KotobaError:
            await confirm(replica)
            raise
        if standby_state == before and not draft:
            await confirm(replica)
        else:
            draft.put(_STANDBY_STATE_KEY, _encode(standby_state))
            await self._meta.propose(replica, draft)
        return standby_state

    async def go_on(self, seen: StandbyState, change: Change) -> StandbyState:
        """As :meth:`change`. Raises Conflict unless it is still as ``seen``: an operator, or the
        other cluster, was faster."""

        def if_the_same(
            standby_state: StandbyState, evaluation: Evaluation, draft: Draft
        ) -> StandbyState:
            if standby_state != seen:
                raise Conflict("the following has changed meanwhile")
            return change(standby_state, evaluation, draft)

        return await self.change(if_the_same)

    async def note(self, seen: StandbyState, then: StandbyState) -> StandbyState:
        return await self.go_on(seen, lambda *_: then)


def _standby_state_in(value: bytes | None) -> StandbyState:
    return StandbyState() if value is None else _decode(value)
