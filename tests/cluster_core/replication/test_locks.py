"""Tests of the lock table."""

import random

import pytest
from hypothesis import given
from hypothesis import strategies as st

from cluster_core.graph.evaluation.parts import LockKind
from cluster_core.replication.locking.intents import WIDE_HOLDERS_MAX, WIDE_LOCKS_MIN
from cluster_core.replication.locking.locks import LockTable

SHARED, WRITE, EXCLUSIVE = LockKind

DIGESTS = [b"a", b"b"]
TRANSACTIONS = [b"1", b"2", b"3", b"4"]
LOCKS = st.lists(st.tuples(st.sampled_from(DIGESTS), st.sampled_from(list(LockKind))), max_size=3)


def compatible(held: LockKind, wanted: LockKind) -> bool:
    """The rule as it is written: SHARED goes with SHARED and WRITE, WRITE with SHARED only."""
    return EXCLUSIVE not in (held, wanted) and SHARED in (held, wanted)


class PlainTable:
    """The rule without anything clever."""

    def __init__(self) -> None:
        self.held: dict[tuple[bytes, bytes], LockKind] = {}

    def acquire(self, locks: list[tuple[bytes, LockKind]], transaction: bytes) -> None:
        for digest, kind in locks:
            before = self.held.get((digest, transaction), kind)
            self.held[digest, transaction] = max(before, kind)

    def release(self, locks: list[tuple[bytes, LockKind]], transaction: bytes) -> None:
        for digest, _ in locks:
            self.held.pop((digest, transaction), None)

    def conflict(
        self, locks: list[tuple[bytes, LockKind]], transaction: bytes
    ) -> tuple[bytes, tuple[int, bytes]] | None:
        for digest, wanted in locks:
            against = [
                priority_of(holder)
                for (at, holder), kind in self.held.items()
                if at == digest and holder != transaction and not compatible(kind, wanted)
            ]
            if against:
                return digest, min(against)
        return None


def priority_of(transaction: bytes) -> tuple[int, bytes]:
    return 9 - int(transaction), transaction


@pytest.mark.slow
@given(
    st.lists(st.tuples(st.booleans(), st.sampled_from(TRANSACTIONS), LOCKS), max_size=20),
    LOCKS,
    st.sampled_from(TRANSACTIONS),
)
def test_blockers_follow_the_conflict_rule(
    steps: list[tuple[bool, bytes, list[tuple[bytes, LockKind]]]],
    wanted: list[tuple[bytes, LockKind]],
    transaction: bytes,
) -> None:
    table, plain = LockTable(), PlainTable()
    for acquires, holder, locks in steps:
        if acquires:
            table.acquire(locks, priority_of(holder))
            plain.acquire(locks, holder)
        else:
            table.release(locks, holder)
            plain.release(locks, holder)
        assert bool(table) == bool(plain.held)
    assert table.conflict(wanted, transaction) == plain.conflict(wanted, transaction)


async def test_releasing_either_kind_of_lock_wakes_a_waiter() -> None:
    for kind in (SHARED, EXCLUSIVE):
        table = LockTable()
        table.acquire([(b"a", kind)], (1, b"1"))
        waiting = table.released(b"a")
        table.release([(b"a", kind)], b"2")
        assert not waiting.done()
        table.release([(b"a", kind)], b"1")
        assert waiting.done()
        assert not table


@pytest.mark.parametrize("seed", range(3))
def test_wide_and_narrow_holders_follow_the_same_rule(seed: int) -> None:
    chance = random.Random(seed)

    def some(most: int) -> list[tuple[bytes, LockKind]]:
        kinds = chance.choices(list(LockKind), k=chance.randint(1, most))
        return [(b"%d" % chance.randrange(200), kind) for kind in kinds]

    table, plain, held = LockTable(), PlainTable(), {}
    for _ in range(500):
        holder = b"%d" % chance.randrange(4 * WIDE_HOLDERS_MAX)
        if holder in held:
            table.release(held[holder], holder)
            plain.release(held.pop(holder), holder)
        else:
            held[holder] = some(3 * WIDE_LOCKS_MIN)
            table.acquire(held[holder], priority_of(holder))
            plain.acquire(held[holder], holder)
        wanted = some(3)
        assert table.conflict(wanted, holder) == plain.conflict(wanted, holder)


async def test_a_wide_holder_wakes_only_its_own_waiters() -> None:
    table, locks = LockTable(), [(b"%d" % n, SHARED) for n in range(WIDE_LOCKS_MIN)]
    table.acquire(locks, (1, b"1"))
    own, other = table.released(b"0"), table.released(b"other")
    table.release(locks, b"1")
    assert (own.done(), other.done(), bool(table)) == (True, False, False)
