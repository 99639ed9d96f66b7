"""The hybrid logical clock: timestamps that follow wall time and never go back.

A timestamp is 64 bits: 48 of wall milliseconds, 16 of counter (Kulkarni et al., *Logical Physical
Clocks*, 2014, with both parts in one integer). The rules:

1. ``now()`` is above every timestamp that this clock gave or merged before. While the wall stands
   still or went back, it counts; the counter carries into the milliseconds.
2. Where the wall is ahead it is followed, however far it jumped: whether it is to be believed is
   for the port ``Clock`` to say (``replication/clock_skew.py``).
3. A peer's timestamp is merged only up to ``AHEAD_MS_MAX`` ahead of what the nodes' walls show: one
   faulty peer would take the timestamps of the whole cluster along, and for good. What is above is
   refused, and with it all that its sender says in the same breath: a promise that was not taken
   note of must not be answered.
4. Nothing above the *ceiling* is ever given, and the ceiling is durable before it is used. A
   restarted clock starts above the ceiling that it finds, so it never gives a timestamp twice and
   never one below what it promised: a promise is made only once ``is_covered`` says so.

The clock does no I/O. Its owner asks ``wanted_ceiling()`` at every flush, persists what it gets,
and says so with ``ceiling_persisted()``.

How far honest clocks are ahead of the walls: a ceiling, 3 s, after a restart, and half a second
each for the offset that is believed and for the moments of snapshots. Nodes that all followed wrong
walls may be further, and go on from there when the walls are right again: what was shown once
counts, and so does the ceiling that a node starts with.
"""

from __future__ import annotations

import logging
import re
from datetime import UTC, datetime, timedelta
from typing import Final

from cluster_core.common.ports import Clock
from cluster_core.common.types import Timestamp
from cluster_core.errors import ClockCeiling, InvalidRequest, Refused

__all__ = [
    "AHEAD_MS_MAX",
    "COUNTER_BITS",
    "TIMESTAMP_MAX",
    "HybridClock",
    "first_of_ms",
    "format_timestamp",
    "last_of_ms",
    "parse_timestamp",
    "rfc3339",
    "wall_of",
]

log = logging.getLogger("kotoba.clock")

COUNTER_BITS: Final = 16
COUNTER_MAX: Final = (1 << COUNTER_BITS) - 1
WALL_MS_MAX: Final = (1 << 48) - 1
TIMESTAMP_MAX: Final = (1 << 64) - 1

AHEAD_MS_MAX: Final = 60_000
"""More than ten times what honest clocks come to, and far below the times after which retries,
transactions and history are forgotten: those would pass too early."""

FIRST_STEP: Final = 500 << COUNTER_BITS
"""How far a process that begins at an earlier one's ceiling sets its own above it, as long as it
only counts. Hardly any lives so shortly: a node that is restarted again and again does not run away
from the wall."""

COMPLAIN_EVERY_S: Final = 10.0

_EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)
_RFC3339_MS_MAX: Final = 253_402_300_799_999
"""The last millisecond of the year 9999, where RFC 3339 ends; our 48 bits go on to 10889."""

_OWN_FORM: Final = re.compile(r"([0-9]{1,15})\.([0-9]{5})")
_RFC3339_FORM: Final = re.compile(
    r"[0-9]{4}-[0-9]{2}-[0-9]{2}[Tt ][0-9]{2}:[0-9]{2}:[0-9]{2}(\.[0-9]+)?"
    r"([Zz]|[+-][0-9]{2}:[0-9]{2})"
)


class HybridClock:
    """The clock of one cluster node. See the rules of this module.

    ``ceiling`` is the one that was persisted last, 0 on an empty disk: the clock then gives nothing
    until its first ceiling is durable. ``ahead_ms`` is how far ahead of its use a ceiling is set.
    Until somebody vouches for a wall (:meth:`vouch`), every timestamp is merged.
    """

    __slots__ = (
        "_ahead",
        "_ceiling",
        "_clock",
        "_first",
        "_highest",
        "_quiet_until",
        "_refused",
        "_vouched_ms",
        "_wall_ms",
        "latest",
    )

    def __init__(self, clock: Clock, *, ceiling: Timestamp = 0, ahead_ms: int = 3_000) -> None:
        assert 0 <= ceiling <= TIMESTAMP_MAX
        assert ahead_ms > 0
        self._clock = clock
        self._wall_ms = clock.wall_ms
        self._ahead = ahead_ms << COUNTER_BITS
        self._ceiling = ceiling
        self._first = ceiling
        self.latest = ceiling  # an earlier life may have given everything up to it
        """The highest timestamp given or merged so far; ``now()`` will be above it. For reading."""
        self._highest = TIMESTAMP_MAX
        """Up to it timestamps are merged without another look at the time."""
        self._vouched_ms: int | None = None
        """The wall that was vouched for, less the steady time that has passed since."""
        self._refused = 0
        self._quiet_until = 0.0

    @property
    def ceiling(self) -> Timestamp:
        """The highest timestamp that may be given or promised: durable on this node's disk."""
        return self._ceiling

    def now(self) -> Timestamp:
        """A timestamp above all before it.

        Raises :class:`~cluster_core.errors.ClockCeiling`, and changes nothing, where that would
        pass the durable ceiling.
        """
        timestamp = max(self.latest + 1, self._wall())
        if timestamp > self._ceiling:
            why = "waits for its ceiling to be on disk"
            if timestamp > TIMESTAMP_MAX:
                why = "has come to the end of time, where a faulty peer took it: it writes no more"
            ceiling = format_timestamp(self._ceiling)
            raise ClockCeiling(f"this node's clock {why}", ceiling=ceiling)
        self.latest = timestamp
        return timestamp

    def merge(self, timestamp: Timestamp, sender: str = "a peer") -> None:
        """Take note of a peer's timestamp, so that ``now()`` will be above it.

        It may lie above the ceiling: then nothing is given until a higher ceiling is durable, and
        whoever promises ``timestamp`` to others waits for :meth:`is_covered`. Raises
        :class:`~cluster_core.errors.Refused`, and changes nothing, where it is too far ahead.
        """
        if timestamp > self.latest:
            if timestamp > self._highest:
                self._judge(timestamp, sender)
            self.latest = timestamp

    def resume(self, latest: Timestamp) -> None:
        """Go on above ``latest``, which this very process had come to."""
        self.latest = max(self.latest, latest)

    def vouch(self, wall_ms: int) -> None:
        """It is ``wall_ms``, by clocks that can be believed: from now on a peer's timestamps may be
        ``AHEAD_MS_MAX`` ahead of it, and of every wall that was vouched for before."""
        vouched_ms = wall_ms - self._steady_ms()
        if self._vouched_ms is None:
            self._vouched_ms = max(vouched_ms, wall_of(self.latest) - self._steady_ms())
        self._vouched_ms = max(self._vouched_ms, vouched_ms)
        self._look_ahead()

    def beyond(self, margin: int, lead: int) -> Timestamp:
        """A timestamp ``margin`` above all before it, and ``lead`` ahead of wall time: for a moment
        that others have to agree to. It is neither given nor merged."""
        return min(max(self.latest + margin, self._wall() + lead), TIMESTAMP_MAX)

    def ahead(self, timestamp: Timestamp) -> int:
        """How far ahead of wall time ``timestamp`` is; 0 when it is not."""
        return max(0, timestamp - self._wall())

    def require_come(self, timestamp: Timestamp, *, margin_ms: int, where: str) -> None:
        """Raise InvalidRequest for a time of a client's that is more than ``margin_ms`` to come.

        A clock whose wall knows no time yet cannot say so, for others may have gone on meanwhile:
        then it raises ClockCeiling."""
        wall = self._wall()
        if wall_of(timestamp) - wall_of(max(self.latest, wall)) <= margin_ms:
            return
        if not wall:
            raise ClockCeiling(
                "this node does not know the time yet", ceiling=format_timestamp(self._ceiling)
            )
        why = "is in the future"
        raise InvalidRequest(f"{where} {why}", errors=[{"where": where, "why": why}])

    def is_covered(self, timestamp: Timestamp) -> bool:
        """Whether a restart of this node would still be above ``timestamp``."""
        return timestamp <= self._ceiling

    def wanted_ceiling(self) -> Timestamp | None:
        """The ceiling to persist next, or None while the durable one is far enough ahead.

        Wall time counts, used or not: so a node that was idle can write at once. Asking again
        while a persist is under way is harmless. A new clock whose wall knows no time yet wants
        none, and so gives nothing.
        """
        latest, wall = self.latest, self._wall()
        if not latest and not wall:
            return None
        step = FIRST_STEP if latest - self._first < FIRST_STEP // 2 else self._ahead
        if max(latest + step // 2, wall + self._ahead // 2) <= self._ceiling:
            return None
        wanted = min(max(latest + step, wall + self._ahead), TIMESTAMP_MAX)
        return wanted if wanted > self._ceiling else None

    def ceiling_persisted(self, ceiling: Timestamp) -> None:
        """``ceiling`` is on disk for good: it survives any crash from here on."""
        self._ceiling = max(self._ceiling, ceiling)

    def _judge(self, timestamp: Timestamp, sender: str) -> None:
        """Raise Refused when ``timestamp`` is too far ahead."""
        self._look_ahead()
        if timestamp <= self._highest:
            return
        self._refused += 1
        now = self._clock.steady_s()
        if now >= self._quiet_until:
            log.warning(
                "%s says that it is %s: that is too far ahead, and refused (%d times so far)",
                sender,
                rfc3339(timestamp),
                self._refused,
            )
            self._quiet_until = now + COMPLAIN_EVERY_S
        raise Refused(f"the timestamp {format_timestamp(timestamp)} is too far ahead of wall time")

    def _look_ahead(self) -> None:
        assert self._vouched_ms is not None
        wall_ms = self._vouched_ms + self._steady_ms() + AHEAD_MS_MAX
        self._highest = last_of_ms(min(max(wall_ms, 0), WALL_MS_MAX))

    def _steady_ms(self) -> int:
        return int(self._clock.steady_s() * 1000)

    def _wall(self) -> Timestamp:
        return min(max(self._wall_ms(), 0), WALL_MS_MAX) << COUNTER_BITS


def wall_of(timestamp: Timestamp) -> int:
    """The wall milliseconds of ``timestamp``."""
    return timestamp >> COUNTER_BITS


def first_of_ms(wall_ms: int) -> Timestamp:
    """The lowest timestamp of a millisecond."""
    return wall_ms << COUNTER_BITS


def last_of_ms(wall_ms: int) -> Timestamp:
    """The highest timestamp of a millisecond."""
    return wall_ms << COUNTER_BITS | COUNTER_MAX


def format_timestamp(timestamp: Timestamp) -> str:
    """``"<milliseconds, at least 13 digits>.<counter, 5 digits>"``.

    Until the year 2286, when milliseconds take a 14th digit, these texts sort as the numbers do.
    """
    return "%013d.%05d" % (timestamp >> COUNTER_BITS, timestamp & COUNTER_MAX)  # noqa: UP031 (half the time)


def rfc3339(timestamp: Timestamp) -> str:
    """The wall time of ``timestamp``, in UTC with milliseconds: ``2026-11-23T14:36:40.123Z``."""
    wall = _EPOCH + timedelta(milliseconds=min(wall_of(timestamp), _RFC3339_MS_MAX))
    return wall.isoformat(timespec="milliseconds").replace("+00:00", "Z")


def parse_timestamp(text: str, *, where: str = "timestamp") -> Timestamp:
    """The timestamp that ``text`` stands for: our own form, or an RFC 3339 time with an offset.

    An RFC 3339 time means the end of its millisecond, so a read as of it sees all that happened
    then. Raises :class:`~cluster_core.errors.InvalidRequest`, which names ``where``.
    """
    if own := _OWN_FORM.fullmatch(text):
        wall_ms, counter = int(own[1]), int(own[2])
        if wall_ms <= WALL_MS_MAX and counter <= COUNTER_MAX:
            return wall_ms << COUNTER_BITS | counter
    elif _RFC3339_FORM.fullmatch(text):
        wall_ms = _wall_ms_of_rfc3339(text)
        if 0 <= wall_ms <= WALL_MS_MAX:
            return last_of_ms(wall_ms)
    why = 'must be "<milliseconds>.<counter, 5 digits>" or an RFC 3339 time with an offset'
    raise InvalidRequest(f"{where} {why}", errors=[{"where": where, "why": why}])


def _wall_ms_of_rfc3339(text: str) -> int:
    """Milliseconds since the epoch, rounded down; -1 for a time that no calendar has."""
    try:
        return (datetime.fromisoformat(text.upper()) - _EPOCH) // timedelta(milliseconds=1)
    except (ValueError, OverflowError):
        return -1
