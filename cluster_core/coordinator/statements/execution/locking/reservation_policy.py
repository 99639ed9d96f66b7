"""Reservation policy: which reads a serializable transaction reserves, and for how long.

A transaction that has responded cannot start again at its commit, unless a replay gives the same
results. A reservation protects its reads, but delays other writers. :func:`decide` is a pure
function that weighs the two. ``write_locks.py`` calls it before a statement responds, and carries
out the decision. In each table, the first row that applies decides.

===========================================================  ===================
The transaction                                              Coverage
===========================================================  ===================
Asks for read locks, or has changes and is contended         ``REQUIRED``
Has a reservation, and yet its statement had to run again    ``REQUIRED``
Has no changes                                               ``NOTHING``
Has no reservation, while ``RESERVATIONS_MAX`` others do     ``NOTHING``
Would get a lease, but has let one lapse                     ``MERGES``
Is large (:func:`is_large`)                                  ``READS``
Any other                                                    ``READS_IF_MISSED``
===========================================================  ===================

===========================================================  ===================
The transaction                                              Duration
===========================================================  ===================
Asks for read locks, or has changes and is contended         ``UNREFINED``
Has changed or locked over ``CHANGES_MAX`` elements          ``UNREFINED``
Has changes, and cannot be replayed                          ``UNREFINED``
Has changes, and has aggregated or ranked a search           ``REFINED``
Any other                                                    ``LEASE``
===========================================================  ===================
"""

from enum import Enum, auto
from typing import Final, NamedTuple

__all__ = ["CHANGES_MAX", "Coverage", "Duration", "Facts", "decide", "is_large"]

SCANNED_MAX: Final = 200
"""A transaction that scans more entries is likely to meet a concurrent write."""
CHANGES_MAX: Final = 100
"""A transaction that changes more elements is costly to replay, and to claim in detail."""
RESERVATIONS_MAX: Final = 16
"""Every write is tested against each reservation, so those that are not required are bounded."""


class Facts(NamedTuple):
    """A transaction whose statement has run, and is about to respond."""

    changed: int
    locked: int
    """The elements that it has locked explicitly."""
    is_large: bool
    has_read_locks: bool
    is_contended: bool
    """An earlier transaction with this statement has had a conflict (``contention.py``)."""
    has_run_again: bool
    can_replay: bool
    has_summarized: bool
    has_reserved: bool
    has_lapsed: bool
    reservations: int
    """The transactions of its server and database that have one."""


class Coverage(Enum):
    """The reserved reads. A search has *missed* if it would find what the statement created."""

    NOTHING = auto()
    MERGES = auto()
    """The missed searches that play the part of locks, as those of ``MERGE`` do."""
    READS_IF_MISSED = auto()
    READS = auto()
    """All reads. The wait for a first reservation ends with its lease."""
    REQUIRED = auto()
    """All reads, with the transaction's whole footprint."""


class Duration(Enum):
    """How long all that the transaction reserves lasts. No later statement shortens it."""

    LEASE = auto()
    """Until it lapses, and leaves a precision lock (``reservation_lease.py``)."""
    REFINED = auto()
    """Until the transaction ends or is idle. Writes pass unless they match its precision lock."""
    UNREFINED = auto()
    """As long, against every write that it covers. Read locks outlast an idle time."""


def is_large(scanned: int, last_changes: int) -> bool:
    """Judge a transaction by the entries scanned, and by the changes of its latest statement."""
    return scanned > SCANNED_MAX or last_changes > CHANGES_MAX


def decide(facts: Facts) -> tuple[Coverage, Duration]:
    if facts.has_read_locks or (facts.changed and facts.is_contended):
        return Coverage.REQUIRED, Duration.UNREFINED
    duration = _duration(facts)
    if facts.has_reserved and facts.has_run_again:
        return Coverage.REQUIRED, duration
    if not facts.changed or (not facts.has_reserved and facts.reservations >= RESERVATIONS_MAX):
        return Coverage.NOTHING, duration
    if duration is Duration.LEASE and facts.has_lapsed:
        return Coverage.MERGES, duration
    return Coverage.READS if facts.is_large else Coverage.READS_IF_MISSED, duration


def _duration(facts: Facts) -> Duration:
    if facts.changed + facts.locked > CHANGES_MAX or (facts.changed and not facts.can_replay):
        return Duration.UNREFINED
    return Duration.REFINED if facts.changed and facts.has_summarized else Duration.LEASE
