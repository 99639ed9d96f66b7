"""A source that was down hears its followers first: one may have been promoted meanwhile.

A follower asks all the time, for windows, or that its old source give way. So the source needs no
address of it and no key: it only has to take no write before that question has come. A node that
knows of a follower *holds* the writes of its leaders when it starts, and when the meta group has
lost its leader: it may be all that is left. It lets them go when

1. most members hold none: the cluster has gone on; or, since the meta group has a leader again,
2. each follower has asked some node for anything but to give way; or
3. ``PATIENCE_S`` have passed: a dead follower does not keep its source down.

But not while the cluster is being fenced; afterwards its logs refuse writes by themselves.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable
from contextlib import suppress
from typing import Final

import msgspec

from cluster_core.catalog.meta_group import MetaGroup
from cluster_core.common.deadlines import Ticker, within
from cluster_core.common.status import OF_FOLLOWERS
from cluster_core.common.types import NodeId
from cluster_core.common.wire import UNREADABLE
from cluster_core.jobs.backup.pins import PINS_MAX, Pins
from cluster_core.jobs.standby.state import StandbyStateTable
from cluster_core.replication.host import ReplicationHost

__all__ = ["PATIENCE_S", "RestartFence"]

log = logging.getLogger("kotoba.follow")

PATIENCE_S: Final = 10.0
"""A follower asks more than once a second, and spends two on each address that is still dark."""

LEADERLESS_S: Final = 2.0
"""Longer than an election, and shorter than anybody takes to promote."""

LOOK_EVERY_S: Final = 0.1
ANSWERS_S: Final = 0.5


class _Heard(msgspec.Struct, array_like=True, frozen=True):
    """What a node tells the others: how many seconds ago each follower asked, by its pin."""

    is_holding: bool
    ages_s: dict[str, float]


_decode_heard: Final = msgspec.msgpack.Decoder(_Heard).decode


class RestartFence:
    """See the module. ``size`` says how many members there are."""

    def __init__(
        self,
        meta: MetaGroup,
        standby_states: StandbyStateTable,
        pins: Pins,
        host: ReplicationHost,
        size: Callable[[], int],
    ) -> None:
        self._meta = meta
        self._standby_states = standby_states
        self._pins = pins
        self._host = host
        self._size = size
        self._asked_at: dict[str, float] = {}
        """The latest last."""
        self._led_at = 0.0
        self._led_since: float | None = None
        self._is_leaderless = asyncio.Event()
        meta.serve("follow.heard", self._serve_heard)

    def hear(self, pin: str) -> None:
        """The follower with that pin has not been promoted."""
        self._asked_at.pop(pin, None)
        self._asked_at[pin] = within(0)
        if len(self._asked_at) > PINS_MAX:
            del self._asked_at[next(iter(self._asked_at))]

    def look(self) -> None:
        """Whether the meta group has a leader. Some times a second."""
        replica, now = self._meta.replica, within(0)
        if replica is not None and replica.leader:
            self._led_at, self._led_since = now, self._led_since or now
        elif now - self._led_at >= LEADERLESS_S:
            self._led_since = None
            self._is_leaderless.set()

    async def run(self) -> None:
        """From the start of the node, until cancelled."""
        self._host.hold_writes(are_held=bool(self._followers()))
        while True:
            if followers := self._followers():
                await self._hear(followers)
            self._is_leaderless.clear()
            await self._is_leaderless.wait()

    def _followers(self) -> set[str]:
        return {pin.name for pin in self._pins.known() if pin.name.startswith(OF_FOLLOWERS)}

    async def _hear(self, followers: set[str]) -> None:
        """Also those whose pins end meanwhile: after a long time down, they do so at once."""
        looks = Ticker(LOOK_EVERY_S)
        while True:
            await looks.next()
            peers = await self._ask_peers()
            self.look()
            state = self._standby_states.applied().state
            has_gone_on = 2 * sum(not peer.is_holding for peer in peers) > self._size()
            is_over = self._led_since is not None and (
                has_gone_on or state == "fenced" or self._has_waited(followers, peers)
            )
            self._host.hold_writes(are_held=state == "fencing" or not (is_over or has_gone_on))
            if is_over and state != "fencing":
                return

    def _has_waited(self, followers: set[str], peers: list[_Heard]) -> bool:
        waited_s = within(0) - (self._led_since or within(0))
        ages = (item for one in (self._heard(), *peers) for item in one.ages_s.items())
        unheard = followers - {pin for pin, age_s in ages if age_s <= waited_s}
        if unheard and waited_s >= PATIENCE_S:
            log.warning("%s is not heard, and no longer waited for", ", ".join(sorted(unheard)))
        return not unheard or waited_s >= PATIENCE_S

    async def _ask_peers(self) -> list[_Heard]:
        peers: list[_Heard] = []
        for answer in await self._meta.ask_peers("follow.heard", b"", within(ANSWERS_S)):
            with suppress(*UNREADABLE):
                peers.append(_decode_heard(answer))
        return peers

    def _heard(self) -> _Heard:
        now = within(0)
        ages_s = {pin: now - at for pin, at in self._asked_at.items()}
        return _Heard(self._host.holds_writes, ages_s)

    async def _serve_heard(self, peer: NodeId, body: bytes) -> bytes:
        return msgspec.msgpack.encode(self._heard())
