"""Restart fence: a restarted primary refuses writes until it knows that no standby was promoted.

A standby polls constantly, for windows or to fence its old primary. The primary therefore needs no
address or key for it, and only has to wait for that request. A server that knows of a standby
*holds* the writes of its leaders when it starts, and when the meta group loses its leader, since
it may be the last server left. It releases them when:

1. a majority of members hold none, so the cluster has continued; or
2. since the meta group regained a leader, every standby has sent some server a request other than
   ``give_way``; or
3. ``PATIENCE_S`` has passed since then, so that a dead standby cannot keep its primary down.

Writes stay held while the cluster is being fenced. After that, its logs refuse them.
"""

import asyncio
import logging
from collections.abc import Callable
from typing import Final

import msgspec

from cluster_core.catalog.meta_group import MetaGroup
from cluster_core.common.reports.status import STANDBY_PIN_PREFIX
from cluster_core.common.scheduling.deadlines import Ticker, now, within
from cluster_core.common.types import NodeId
from cluster_core.jobs.backup.pins import PINS_MAX, Pins
from cluster_core.jobs.standby.state import StandbyStateTable
from cluster_core.replication.host import ReplicationHost
from cluster_core.replication.messaging.methods import EMPTY, Method

__all__ = ["PATIENCE_S", "RestartFence"]

log = logging.getLogger("kotoba.standby")

PATIENCE_S: Final = 10.0
"""A standby polls more than once a second, and spends 2 s on each unreachable address."""

LEADERLESS_S: Final = 2.0
"""Longer than an election, and shorter than any operator takes to promote a standby."""

LOOK_EVERY_S: Final = 0.1
ANSWERS_S: Final = 0.5


class _Heard(msgspec.Struct, array_like=True, frozen=True):
    """A server's report to its peers: seconds since each standby's last request, by pin name."""

    is_holding: bool
    ages_s: dict[str, float]


_HEARD: Final = Method("follow.heard", EMPTY, _Heard)


class RestartFence:
    """Holds and releases this server's writes. ``size()`` returns the number of members."""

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
        """The time of each standby's last request, oldest first."""
        self._led_at = 0.0
        self._led_since: float | None = None
        self._is_leaderless = asyncio.Event()
        meta.serve(_HEARD, self._serve_heard)

    def hear(self, pin: str) -> None:
        """Record that the standby with this pin has not been promoted."""
        self._asked_at.pop(pin, None)
        self._asked_at[pin] = now()
        if len(self._asked_at) > PINS_MAX:
            del self._asked_at[next(iter(self._asked_at))]

    def look(self) -> None:
        """Check whether the meta group has a leader. Call this several times a second."""
        replica, moment = self._meta.replica, now()
        if replica is not None and replica.leader:
            self._led_at, self._led_since = moment, self._led_since or moment
        elif moment - self._led_at >= LEADERLESS_S:
            self._led_since = None
            self._is_leaderless.set()

    async def run(self) -> None:
        """Run from server start until cancelled."""
        self._host.hold_writes(are_held=bool(self._followers()))
        while True:
            if followers := self._followers():
                await self._hear(followers)
            self._is_leaderless.clear()
            await self._is_leaderless.wait()

    def _followers(self) -> set[str]:
        return {pin.name for pin in self._pins.known() if pin.name.startswith(STANDBY_PIN_PREFIX)}

    async def _hear(self, followers: set[str]) -> None:
        """Wait for the standbys, even if their pins expire, as they do after a long outage."""
        looks = Ticker(LOOK_EVERY_S)
        while True:
            await looks.next()
            peers = await self._meta.ask_peers(_HEARD, None, within(ANSWERS_S))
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
        waited_s = now() - (self._led_since or now())
        ages = (item for one in (self._heard(), *peers) for item in one.ages_s.items())
        unheard = followers - {pin for pin, age_s in ages if age_s <= waited_s}
        if unheard and waited_s >= PATIENCE_S:
            log.warning("no longer waiting for the silent standby %s", ", ".join(sorted(unheard)))
        return not unheard or waited_s >= PATIENCE_S

    def _heard(self) -> _Heard:
        moment = now()
        ages_s = {pin: moment - at for pin, at in self._asked_at.items()}
        return _Heard(self._host.holds_writes, ages_s)

    async def _serve_heard(self, peer: NodeId, request: None) -> _Heard:
        return self._heard()
