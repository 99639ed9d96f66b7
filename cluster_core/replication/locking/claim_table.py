"""Claim table: the claims (``claims.py``) on the partitions of one database that a server leads.

The table is only in memory. Every commit validates its reads regardless, so a lost claim costs at
most a conflict. A granted claim blocks the writes of others, and the claims that conflict with it.
Reads never consult the table.

Requests are granted whole, oldest first. What an owner has is in one of three states::

    wanted ──no conflict──▶ granted ──its statement responds──▶ kept
       ▲                       │                                  │
       └───────────────────────┴──────────── demote ──────────────┘

Demotion breaks a deadlock. No client has seen a claim that is only granted, so its transaction can
give it up unnoticed.
"""

import asyncio
from bisect import insort
from collections.abc import Callable, Collection, Iterable, Iterator
from enum import IntEnum
from itertools import chain, count, islice
from operator import attrgetter
from typing import Final, NamedTuple

import msgspec

from cluster_core.common.partitions import Partitions
from cluster_core.common.types import GroupId, NodeId, Timestamp
from cluster_core.graph.evaluation.read_set import PredicateRead, ReadSetMatcher
from cluster_core.replication.locking.claims import Claim, Keys, Writes, covering_keys, group_of_key
from cluster_core.replication.locking.precision_locks import (
    FilterCompiler,
    PrecisionMatcher,
    StoredState,
)
from cluster_core.storage import keys

__all__ = ["Blocker", "ClaimOwner", "ClaimTable", "Holder", "Tier"]

BLOCKERS_MAX: Final = 16
"""A waiter learns of so many at a time."""

PRECISION_LOCKS_MAX: Final = 64
"""Further ones are ignored, because every write is tested against each."""

COMMITS_MAX: Final = 1_024
"""The table remembers the last commit under so many released locks."""


class ClaimOwner(msgspec.Struct, array_like=True, frozen=True):
    """A transaction, with the server that coordinates it. Its age outlasts its attempts."""

    number: int
    server: NodeId
    began: Timestamp
    relies_on_locks: bool = False
    """True under read committed, where a lock takes the place of validating what it protects."""

    @property
    def age(self) -> tuple[int, int]:
        """The smaller is the older."""
        return self.began, self.number


class Blocker(msgspec.Struct, array_like=True, frozen=True):
    """An edge of the wait-for graph: a claim that a request has to wait for."""

    owner: ClaimOwner
    statement: int
    """The number of the statement that made the claim, or 0 for one that has responded."""
    held_ms: int | None
    """For how long the owner has had claims here. None if the claim is ahead in the queue."""
    is_precision_lock: bool = False


class Tier(IntEnum):
    """The parts of the queue, from its head."""

    DEADLOCK_WINNER = 0
    """Another member of a deadlock has given way to the request. The latest winner is first."""
    URGENT = 1
    """The request's owner is out of patience."""
    NORMAL = 2


class _Rank(NamedTuple):
    """A place in the queue."""

    tier: Tier
    age: tuple[int, int]


class Holder:
    """The claims of one owner in one table."""

    __slots__ = (
        "_matchers",
        "abandoned",
        "changed",
        "granted",
        "held_back",
        "is_broken",
        "kept",
        "owner",
        "rank",
        "since",
        "statement",
        "wanted",
    )

    def __init__(self, owner: ClaimOwner) -> None:
        self.owner: Final = owner
        self.statement = 0
        self.kept, self.granted = Claim(), Claim()
        self.wanted: Claim | None = None
        self.held_back: set[bytes] = set()
        """A key of each write that its precision lock has blocked, on which the writer waits."""
        self.rank = _Rank(Tier.NORMAL, owner.age)
        self.since = asyncio.get_running_loop().time()
        """When it first held a claim, or else first asked for one."""
        self.is_broken = False
        """True if this server has stopped leading a partition in which it had a lock."""
        self.abandoned: set[GroupId] = set()
        """The groups that this server has stopped leading while the owner had a reservation."""
        self.changed: asyncio.Future[None] | None = None
        self._matchers: list[ReadSetMatcher] | None = None

    def forget_matchers(self) -> None:
        self._matchers = None

    def wake(self) -> None:
        if self.changed is not None and not self.changed.done():
            self.changed.set_result(None)

    def holds_against(self, claim: Claim) -> bool:
        return self.holds_back(claim) or any(map(claim.waits_for, (self.granted, self.kept)))

    def holds_back(self, claim: Claim) -> bool:
        return bool(self.held_back) and not self.held_back.isdisjoint(claim.writes)

    def reserves(self, writes: Writes, before: Callable[[bytes], bytes], *, detaches: bool) -> bool:
        if self._matchers is None:
            self._matchers = list(
                map(ReadSetMatcher, self.kept.reserved() + self.granted.reserved())
            )
        return any(
            (detaches and matcher.read_set.has_edge_predicate)
            or matcher.is_touched_by_any(writes, before)
            for matcher in self._matchers
        )

    def begin_statement(self, statement: int) -> None:
        if statement != self.statement:
            self.statement = statement
            if self.granted:
                self.kept.add(self.granted)
                self.granted = Claim()


class ClaimTable:
    """Grants claims, and tells which writes they block."""

    def __init__(self, partitions: Partitions | None = None) -> None:
        self._partitions = partitions
        self.holders: Final[dict[int, Holder]] = {}
        self._locked: dict[bytes, Holder] = {}
        self._reserving: dict[Holder, None] = {}
        self._precision_locks: dict[Holder, PrecisionMatcher] = {}
        self.compile_filter: FilterCompiler | None = None
        """Set by the layer that knows Cypher."""
        self.writing: Final[dict[bytes, dict[Holder, None]]] = {}
        """The holders that write each key without a lock."""
        self._queue: list[Holder] = []
        self._promotions = count(0, -1)
        self._committed: dict[bytes, Timestamp] = {}

    def blocks(self, writes: Writes, state: StoredState, owner: int, *, detaches: bool) -> bool:
        """Return True if another than ``owner`` holds a claim against ``writes``."""
        locked, own = self._locked, self.holders.get(owner)
        if locked and any(locked[key] is not own for key in locked.keys() & covering_keys(writes)):
            return True
        for holder in self._reserving:
            if holder is not own and holder.reserves(writes, state.record, detaches=detaches):
                lock = self._precision_locks.get(holder)
                if lock is None or not lock.refines or detaches or lock.blocked_key(writes, state):
                    return True
        return False

    def hold_back(self, writes: Writes, state: StoredState, owner: int) -> Claim | None:
        """If precision locks of others block ``writes``, return a claim that waits for them."""
        blocked: Keys = {}
        for holder, matcher in self._precision_locks.items():
            if holder.owner.number != owner and (key := matcher.blocked_key(writes, state)):
                holder.held_back.add(key)
                blocked[key] = None
        return Claim(writes=blocked) if blocked else None

    def has_held(self, owner: int, locks: Iterable[bytes]) -> bool:
        """Return True if ``owner`` has held one of ``locks`` without a change of leader.

        The locks of one partition are lost together. Others may be covered by a lock on a label.
        """
        holder = self.holders.get(owner)
        if holder is None or holder.is_broken:
            return False
        return any(self._locked.get(key) is holder for key in locks)

    def relied_on(self, locks: Iterable[bytes], owner: int) -> list[bytes]:
        """Return those of ``locks`` that another than ``owner`` holds, and relies on."""
        held = ((key, self._locked.get(key)) for key in locks)
        return [key for key, holder in held if holder and _relies(holder, besides=owner)]

    def lists_being_extended(self, writes: Writes, owner: int) -> list[bytes]:
        """Return the adjacency lists of the vertices that ``writes`` delete, if a transaction that
        relies on its locks is adding to them."""
        lists = (
            prefix(group_of_key(key), keys.entity_id(key))
            for key, value in writes
            if not value and keys.is_entity(key)
            for prefix in (keys.out_prefix, keys.in_prefix)
        )
        return [
            key
            for key in lists
            if any(_relies(holder, besides=owner) for holder in self.writing.get(key, ()))
        ]

    def last_commit(self, locks: Iterable[bytes]) -> Timestamp:
        """Return the timestamp of the latest known commit that held one of ``locks``, or 0."""
        return max(filter(None, map(self._committed.get, locks)), default=0)

    # Requests.

    def request(self, owner: ClaimOwner, statement: int, claim: Claim) -> Holder:
        """Grant ``claim``, or else queue it as ``wanted`` of the returned holder."""
        if (holder := self.holders.get(owner.number)) is None:
            holder = self.holders[owner.number] = Holder(owner)
        holder.begin_statement(statement)
        if claim:
            self._enqueue(holder, claim)
            if next(self._blockers(holder), None) is None:
                self._grant(holder)
        return holder

    def withdraw(self, holder: Holder) -> None:
        """Drop the request that is queued."""
        self._dequeue(holder)
        self._grant_next()

    def prioritize(self, holder: Holder) -> None:
        """Move a request ahead of those that have more time."""
        if holder.wanted is not None and holder.rank.tier is Tier.NORMAL:
            self._move(holder, _Rank(Tier.URGENT, holder.owner.age))
            self._grant_next()

    def demote(self, number: int, statement: int, waiter: int, *, with_kept: bool) -> None:
        """Queue the claims of the owner ``number`` behind the request of ``waiter``, if any."""
        holder, favoured = self.holders.get(number), self.holders.get(waiter)
        if holder is None or favoured is None or favoured.wanted is None:
            return
        holder.begin_statement(statement)
        self._unindex(holder)
        demoted = Claim()  # oldest first, since a later search replaces one of its shape
        if with_kept:
            demoted, holder.kept = holder.kept, Claim()
        demoted.add(holder.granted)
        holder.granted = Claim()
        self._index(holder, holder.kept)
        if holder.wanted is not None:
            demoted.add(holder.wanted)
            holder.wanted = demoted
        elif demoted:
            self._enqueue(holder, demoted)
        self._move(favoured, _Rank(Tier.DEADLOCK_WINNER, (next(self._promotions), 0)))
        self._grant_next()

    def narrow(
        self, number: int, searches: list[PredicateRead], reads: Collection[bytes] = ()
    ) -> None:
        """Apply ``Claim.narrow`` to all that an owner holds or has queued."""
        if (holder := self.holders.get(number)) is None:
            return
        self._unindex(holder)
        for claim in (holder.kept, holder.granted):
            claim.narrow(searches, reads)
            self._index(holder, claim)
        if holder.wanted is not None:
            holder.wanted.narrow(searches, reads)
        self._grant_next()

    def lift(self, number: int) -> None:
        """Drop the precision lock of an owner, which keeps its other claims."""
        if (holder := self.holders.get(number)) is not None:
            self._precision_locks.pop(holder, None)
            holder.held_back.clear()
            self._grant_next()

    def release(self, number: int, commit: Timestamp = 0) -> None:
        """Drop all that an owner has. ``commit`` is the timestamp of its changes, if any."""
        if (holder := self.holders.pop(number, None)) is None:
            return
        self._dequeue(holder)
        self._unindex(holder)
        self._precision_locks.pop(holder, None)
        committed = self._committed
        for key in islice(_locks_of(holder), COMMITS_MAX) if commit else ():
            committed.pop(key, None)
            committed[key] = commit
        for key in list(islice(committed, max(0, len(committed) - COMMITS_MAX))):
            del committed[key]
        self._grant_next()

    def abandon(self, group: GroupId) -> None:
        """Note that this server no longer leads ``group``, and wake all waiters."""
        for holder in self.holders.values():
            holder.is_broken |= group in map(group_of_key, _locks_of(holder))
            holder.is_broken |= holder.owner.relies_on_locks and holder in self._reserving
            if holder in self._reserving:
                holder.abandoned.add(group)
            holder.wake()

    def blockers(self, holder: Holder) -> list[Blocker]:
        """Return what the request of ``holder`` waits for: holders, or else the queue."""
        now, blockers = asyncio.get_running_loop().time(), list[Blocker]()
        for other, claim in islice(self._blockers(holder), BLOCKERS_MAX):
            held_ms = int(1000 * (now - other.since))
            if claim is None:
                blockers.append(Blocker(other.owner, 0, held_ms, is_precision_lock=True))
            elif claim is not other.wanted:
                statement = 0 if claim is other.kept else other.statement
                blockers.append(Blocker(other.owner, statement, held_ms))
            elif not blockers or blockers[-1].held_ms is None:
                blockers.append(Blocker(other.owner, other.statement, None))
        return blockers

    # The queue.

    def _blockers(self, holder: Holder) -> Iterator[tuple[Holder, Claim | None]]:
        """None stands for a precision lock."""
        if (wanted := holder.wanted) is None:
            return
        suspects: Iterable[Holder] = self.holders.values()
        if not wanted.is_reservation:
            lockers = filter(None, map(self._locked.get, chain(wanted.locks, wanted.writes)))
            writers = filter(None, map(self.writing.get, wanted.locks if self.writing else ()))
            suspects = dict.fromkeys(chain(lockers, self._reserving, *writers))
        for other in suspects:
            for claim in (other.kept, other.granted) if other is not holder else ():
                if wanted.waits_for(claim):
                    yield other, claim
                    break
        for other in self._precision_locks:
            if other is not holder and other.holds_back(wanted):
                yield other, None
        for other in self._queue:
            if other is holder:
                break
            ahead = other.wanted
            assert ahead is not None
            if wanted.waits_for(ahead) and not holder.holds_against(ahead):
                yield other, ahead

    def _grant_next(self) -> None:
        """A grant can unblock a request behind it, but none ahead of it."""
        for holder in self._queue.copy():
            if next(self._blockers(holder), None) is None:
                self._grant(holder)

    def _grant(self, holder: Holder) -> None:
        claim = holder.wanted
        assert claim is not None
        self._dequeue(holder)
        if not (holder.kept or holder.granted):
            holder.since = asyncio.get_running_loop().time()
        if holder.granted:
            holder.granted.add(claim)
        else:
            holder.granted = claim
        self._index(holder, claim)
        matchers = self._precision_locks
        if claim.precision and (holder in matchers or len(matchers) < PRECISION_LOCKS_MAX):
            assert self._partitions is not None
            matchers[holder] = PrecisionMatcher(
                claim.precision, self.compile_filter, self._partitions, matchers.get(holder)
            )

    def _enqueue(self, holder: Holder, claim: Claim) -> None:
        if holder.wanted is None:
            holder.wanted = claim
            insort(self._queue, holder, key=attrgetter("rank"))
        else:
            holder.wanted.add(claim)

    def _move(self, holder: Holder, rank: _Rank) -> None:
        self._queue.remove(holder)
        holder.rank = rank
        insort(self._queue, holder, key=attrgetter("rank"))

    def _dequeue(self, holder: Holder) -> None:
        if holder.wanted is not None:
            self._queue.remove(holder)
            holder.wanted, holder.rank = None, _Rank(Tier.NORMAL, holder.owner.age)
        holder.wake()

    def _index(self, holder: Holder, claim: Claim) -> None:
        self._locked |= dict.fromkeys(claim.locks, holder)
        if claim.is_reservation:
            self._reserving[holder] = None
            holder.forget_matchers()
        for key in claim.writes:
            self.writing.setdefault(key, {})[holder] = None

    def _unindex(self, holder: Holder) -> None:
        for key in _locks_of(holder):
            self._locked.pop(key, None)
        self._reserving.pop(holder, None)
        for key in holder.kept.writes | holder.granted.writes:
            del (writers := self.writing[key])[holder]
            if not writers:
                del self.writing[key]
        holder.forget_matchers()
        holder.wake()


def _relies(holder: Holder, *, besides: int) -> bool:
    return holder.owner.relies_on_locks and holder.owner.number != besides


def _locks_of(holder: Holder) -> Iterator[bytes]:
    return chain(holder.kept.locks, holder.granted.locks)
