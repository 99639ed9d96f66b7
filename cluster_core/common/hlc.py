"""Hybrid logical clock (HLC): monotonic timestamps that follow wall time.

A timestamp has 64 bits: 48 of wall milliseconds and 16 of counter (Kulkarni et al., *Logical
Physical Clocks*, 2014, with both parts in one integer). The rules:

1. ``now()`` is above every timestamp that this clock has issued or merged. While the wall clock
   stands still or is behind, the counter advances and carries into the milliseconds.
2. A wall clock that is ahead is followed, however far it jumped. The ``Clock`` port decides
   whether to trust it (``replication/clock_skew.py``).
3. A peer's timestamp is merged only up to ``AHEAD_MS_MAX`` ahead of the servers' wall clocks.
   Otherwise one faulty peer would permanently advance the timestamps of the whole cluster. A later
   one is refused together with the messages that carry it, because a promise that was not recorded
   must not be acknowledged.
4. No timestamp above the *ceiling* is issued, and a ceiling is durable before it is used. A
   restarted clock starts above the stored ceiling, so it never repeats a timestamp or goes below
   one that it promised. A promise is made only once ``is_covered`` holds.

The clock does no I/O. Its owner calls ``wanted_ceiling()`` at every flush, persists the result, and
then calls ``ceiling_persisted()``.

A correct clock can be ahead of wall time by a ceiling (3 s) after a restart, plus half a second
each for the tolerated offset and for snapshot timestamps. Servers that all followed wrong wall
clocks may be further ahead, and continue from there once these are corrected: the limit of rule 3
counts from the highest wall time ever trusted, and from the ceiling at startup.
"""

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
"""More than ten times the lead of a correct clock, and far below the retention times of idempotency
records, transactions and history, which a jump would make expire early.
"""

FIRST_STEP: Final = 500 << COUNTER_BITS
"""How far a process that starts at the previous ceiling raises it, while only its counter advances.
Few processes live shorter than this, so repeated restarts do not run ahead of wall time.
"""

TIME_OF_DAY_LEAD_MS: Final = 500
"""How far the time of day follows timestamps beyond wall time: the usual bound on clock offsets."""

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
    """The hybrid logical clock of one server.

    ``ceiling`` is the last one persisted, or 0 on an empty disk: the clock then issues nothing
    until its first ceiling is durable. ``ahead_ms`` is how far ahead a new ceiling is set. Until
    :meth:`vouch` is first called, every timestamp is merged.
    """

    __slots__ = (
        "_agreed_ms",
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
        self.latest = ceiling  # an earlier process may have issued all up to it
        """The highest timestamp issued or merged so far; ``now()`` is above it. Read-only."""
        self._highest = TIMESTAMP_MAX
        """Timestamps up to this one are merged without reading the time again."""
        self._vouched_ms: int | None = None
        """The trusted wall time minus the monotonic time at which it was vouched for."""
        self._agreed_ms: int | None = None
        """Like ``_vouched_ms``, but the latest instead of the highest."""
        self._refused = 0
        self._quiet_until = 0.0

    @property
    def ceiling(self) -> Timestamp:
        """The highest timestamp that may be issued or promised. It is durable."""
        return self._ceiling

    def now(self) -> Timestamp:
        """Issue a timestamp above all earlier ones.

        Raises :class:`~cluster_core.errors.ClockCeiling`, and changes nothing, if it would exceed
        the durable ceiling.
        """
        timestamp = max(self.latest + 1, self._wall())
        if timestamp > self._ceiling:
            why = "waits for its ceiling to be on disk"
            if timestamp > TIMESTAMP_MAX:
                why = "was advanced to its maximum by a faulty peer, so it cannot write"
            ceiling = format_timestamp(self._ceiling)
            raise ClockCeiling(f"this server's clock {why}", ceiling=ceiling)
        self.latest = timestamp
        return timestamp

    def merge(self, timestamp: Timestamp, sender: str = "a peer") -> None:
        """Merge a peer's timestamp, so that ``now()`` is above it.

        If it exceeds the ceiling, nothing is issued until a higher ceiling is durable, and a caller
        that promises ``timestamp`` to others must wait for :meth:`is_covered`. Raises
        :class:`~cluster_core.errors.Refused`, and changes nothing, if it is too far ahead.
        """
        if timestamp > self.latest:
            if timestamp > self._highest:
                self._judge(timestamp, sender)
            self.latest = timestamp

    def resume(self, latest: Timestamp) -> None:
        """Continue above ``latest``, which an earlier clock of this process reached."""
        self.latest = max(self.latest, latest)

    def vouch(self, wall_ms: int) -> None:
        """Record a trusted wall time. Peers' timestamps may then be at most ``AHEAD_MS_MAX`` ahead
        of the highest one recorded, plus the time elapsed since.
        """
        vouched_ms = self._agreed_ms = wall_ms - self._steady_ms()
        if self._vouched_ms is None:
            self._vouched_ms = max(vouched_ms, wall_of(self.latest) - self._steady_ms())
        self._vouched_ms = max(self._vouched_ms, vouched_ms)
        self._look_ahead()

    def time_of_day_ms(self) -> int:
        """Return the time that users see, which goes back when the wall clocks are corrected.

        It follows timestamps that are slightly ahead, so that causes precede their effects across
        servers. Those that are far ahead stand still until wall time reaches them.
        """
        own_ms = wall_of(self._wall())
        agreed_ms = 0 if self._agreed_ms is None else self._agreed_ms + self._steady_ms()
        return max(own_ms, min(wall_of(self.latest), max(own_ms, agreed_ms) + TIME_OF_DAY_LEAD_MS))

    def beyond(self, margin: int, lead: int) -> Timestamp:
        """Return a timestamp ``margin`` above all earlier ones and ``lead`` ahead of wall time, to
        propose to other servers. It is neither issued nor merged.
        """
        return min(max(self.latest + margin, self._wall() + lead), TIMESTAMP_MAX)

    def ahead(self, timestamp: Timestamp) -> int:
        """How far ahead of wall time ``timestamp`` is; 0 when it is not."""
        return max(0, timestamp - self._wall())

    def require_come(self, timestamp: Timestamp, *, margin_ms: int, where: str) -> None:
        """Raise InvalidRequest if a client's timestamp is more than ``margin_ms`` in the future.

        Raises ClockCeiling instead while the wall time is unknown, because other servers may have
        advanced meanwhile.
        """
        wall = self._wall()
        if wall_of(timestamp) - wall_of(max(self.latest, wall)) <= margin_ms:
            return
        if not wall:
            raise ClockCeiling(
                "this server does not know the time yet", ceiling=format_timestamp(self._ceiling)
            )
        why = "is in the future"
        raise InvalidRequest(f"{where} {why}", errors=[{"where": where, "why": why}])

    def is_covered(self, timestamp: Timestamp) -> bool:
        """Return whether this clock would still be above ``timestamp`` after a restart."""
        return timestamp <= self._ceiling

    def wanted_ceiling(self) -> Timestamp | None:
        """Return the next ceiling to persist, or None while the durable one is far enough ahead.

        The ceiling follows wall time even while idle, so that an idle server can write at once.
        Calling this during a persist is harmless. A new clock without a wall time requests no
        ceiling, and so issues nothing.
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
        """Record that ``ceiling`` is durable."""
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
                "refused a timestamp from %s: %s is too far ahead (%d times so far)",
                sender,
                rfc3339(timestamp),
                self._refused,
            )
            self._quiet_until = now + COMPLAIN_EVERY_S
        raise Refused(f"the timestamp {format_timestamp(timestamp)} is too far ahead of wall time")

    def _look_ahead(self) -> None:
        assert self._vouched_ms is not None
        wall_ms = max(self._vouched_ms + self._steady_ms(), self._wall_ms()) + AHEAD_MS_MAX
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
    """Parse the form of :func:`format_timestamp`, or an RFC 3339 time with an offset.

    An RFC 3339 time means the end of its millisecond, so a read as of that time sees everything in
    it. Raises :class:`~cluster_core.errors.InvalidRequest`, which names ``where``.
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
    """Return milliseconds since the epoch, rounded down, or -1 for an invalid date."""
    try:
        return (datetime.fromisoformat(text.upper()) - _EPOCH) // timedelta(milliseconds=1)
    except ValueError, OverflowError:
        return -1
