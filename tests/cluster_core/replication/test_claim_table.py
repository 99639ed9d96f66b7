"""Tests of the claim table: which claims conflict, and in what order they are granted."""

from types import SimpleNamespace

import pytest

from cluster_core.common.partitions import Partitions
from cluster_core.graph.evaluation.node_usage import NodeUsage
from cluster_core.graph.evaluation.read_set import PredicateRead
from cluster_core.graph.indexes.definitions import value_key
from cluster_core.graph.model.records import VERTEX, first_record
from cluster_core.graph.requests.nonces import create
from cluster_core.graph.requests.operations import CreateNode
from cluster_core.replication.locking.claim_table import ClaimOwner, ClaimTable
from cluster_core.replication.locking.claims import Claim, Image, claim_of_writes
from cluster_core.storage import keys

A, B = keys.entity(1, b"a" * 8), keys.entity(1, b"b" * 8)
EDGE_KEY = keys.out_edge(1, b"a" * 8, "T", b"b" * 8, b"e" * 8)
PEOPLE = PredicateRead(VERTEX, ("Person",))
AGE, SEEN = NodeUsage((), ("age",)), NodeUsage((), ("seen",))


def lock(*locked, changed=AGE):
    return Claim(dict.fromkeys(locked), images=[Image(VERTEX, ("Person",))], changed=changed)


def person(**properties):
    made = create(CreateNode(("Person",), properties), bytes(16), Partitions(0, 1))
    return first_record(VERTEX, made.digest, made.block)


def request(table, number, claim, statement=1):
    """A lower number is older."""
    return table.request(ClaimOwner(number, "server", number), statement, claim)


def granted(table):
    return [number for number, holder in table.holders.items() if holder.wanted is None]


def named(name):
    key = value_key(name)
    search = PredicateRead(VERTEX, ("Person",), {"name": ((key, key + b"\0"),)})
    return Claim(images=[Image(VERTEX, ("Person",), True, (("name", key),))], predicates=[search])


@pytest.mark.parametrize(
    ("first", "second", "conflict"),
    [
        (lock(A), lock(A), True),
        (lock(A), lock(B), False),
        (lock(A), Claim(reads={A: None}, usage=AGE), True),
        (lock(A), Claim(reads={A: None}, usage=SEEN), False),
        (lock(A), Claim(reads={A: None}, usage=None), True),
        (lock(A), Claim(predicates=[PEOPLE], usage=AGE), True),
        (lock(A), Claim(predicates=[PEOPLE], usage=SEEN), False),
        (lock(A), Claim(classes=[PEOPLE]), True),
        (Claim(predicates=[PEOPLE]), Claim(predicates=[PEOPLE]), False),
        (named("Ada"), named("Ada"), True),
        (named("Ada"), named("Bob"), False),
        (Claim(writes={A: None}), Claim(writes={A: None}), False),
    ],
)
def test_claims_conflict_if_one_writes_what_the_other_holds(first, second, conflict):
    assert first.conflicts_with(second) == second.conflicts_with(first) == conflict


@pytest.mark.parametrize(
    ("held", "write", "is_blocked"),
    [
        (lock(A), (A, person(age=1, seen=2)), True),
        (lock(A), (EDGE_KEY, b"x"), False),
        (lock(EDGE_KEY[:-8]), (EDGE_KEY, b"x"), True),
        (Claim(reads={EDGE_KEY[:11]: None}), (EDGE_KEY, b""), True),
        (Claim(reads={A: None}, usage=AGE), (A, person(age=1, seen=2)), False),
        (Claim(reads={A: None}, usage=AGE), (A, person(age=1.0)), True),
        (Claim(reads={A: None}, usage=AGE), (A, b""), True),
        (Claim(predicates=[PEOPLE], usage=AGE), (A, person(age=1, seen=2)), False),
        (Claim(predicates=[PEOPLE], usage=AGE), (B, person()), True),
        (Claim(classes=[PEOPLE]), (A, person(age=1, seen=2)), True),
    ],
)
async def test_a_blocked_write_can_wait_for_its_blocker(held, write, is_blocked):
    table, before = ClaimTable(), lambda key: person(age=1) if key == A else b""
    request(table, 1, held)
    state = SimpleNamespace(record=before)
    assert table.blocks([write], state, 2, detaches=False) == is_blocked
    assert not table.blocks([write], state, 1, detaches=False)
    assert not is_blocked or claim_of_writes([write], before).conflicts_with(held)


async def test_the_oldest_waiter_goes_first_and_no_later_request_overtakes_it():
    table = ClaimTable()
    for number, claim in (5, lock(A)), (3, lock(A)), (2, lock(A, B)), (4, lock(B)):
        request(table, number, claim)
    order = []
    while table.holders:
        order.append(sorted(granted(table)))
        for number in order[-1]:
            table.release(number)
    assert order == [[5], [2], [3, 4]]


async def test_a_holder_does_not_queue_behind_a_request_that_waits_for_it():
    table = ClaimTable()
    request(table, 2, lock(A))
    request(table, 1, lock(A, B))
    request(table, 2, lock(B), statement=2)
    assert granted(table) == [2]


async def test_writers_that_one_holder_has_blocked_go_on_together():
    table = ClaimTable()
    request(table, 1, lock(A))
    for number in 2, 3:
        request(table, number, claim_of_writes([(A, b"")], lambda _: b""))
    request(table, 4, lock(A))
    table.release(1)
    assert granted(table) == [2, 3]


async def test_a_demotion_spares_the_claims_of_statements_that_have_responded():
    table = ClaimTable()
    request(table, 1, lock(A))
    request(table, 1, lock(B), statement=2)
    waiters = [request(table, 2, lock(A)), request(table, 3, lock(B))]
    assert [table.blockers(waiter)[0].statement for waiter in waiters] == [0, 2]
    table.demote(1, 2, 3, with_kept=False)
    assert granted(table) == [3]
    table.release(3, commit=7)
    assert granted(table) == [1]
    assert (table.last_commit([A]), table.last_commit([A, B])) == (0, 7)
