"""Tests that the operations of a batch on one entity keep their order when one is put off."""

import asyncio
from contextlib import suppress
from itertools import count
from random import Random

import pytest

from cluster_core.coordinator.write import merges
from cluster_core.coordinator.write.delivery import Delivery
from cluster_core.errors import Conflict, KotobaError, NoLeader, OutcomeUnknown, Overloaded
from cluster_core.graph.evaluation.keyed_operations import (
    FindingOperation,
    MergeEdge,
    MergeNode,
    NodeKey,
)
from cluster_core.graph.model.cid import parse_cid
from cluster_core.graph.requests.operations import (
    BatchOperation,
    DeleteNode,
    OperationResult,
    UpdateNode,
)
from cluster_core.replication.replica import Replica
from cluster_core.txn import executor as executor_module
from cluster_core.txn.attempt import Transaction
from cluster_core.txn.key_owners import KeyOwners
from cluster_core.txn.two_phase_commit import TwoPhaseCommit
from tests.simulation.harness.chaos import Chaos
from tests.simulation.harness.loop import ProcessDied
from tests.simulation.harness.world import play
from tests.simulation.schedules.batches import batch, with_emails, with_users
from tests.simulation.schedules.lock_waits import waiting
from tests.simulation.schedules.open_transactions import Session
from tests.simulation.schedules.progress import cypher

pytestmark = pytest.mark.simulation

RESERVE_NAMES = """MATCH (u:User {name: 'new'}) WITH count(u) AS users
    UNWIND range(0, 100) AS i CREATE (:Report {users: users})"""
FIRST = {"name": "new", "state": "first"}
ONLY_STATE = {"state": "second"}


def key(number):
    return NodeKey("User", {"id": number})


def merge(number, properties):
    return FindingOperation(MergeNode(label="User", key={"id": number}, properties=properties))


def update_by_key(number, properties):
    return FindingOperation(UpdateNode(b"", properties), {"cid": key(number)})


def merge_edge(properties):
    ends = {"source_cid": key(1), "target_cid": key(2)}
    return FindingOperation(MergeEdge(label="KNOWS", properties=properties), ends)


DELETE_FIRST = FindingOperation(DeleteNode(b""), {"cid": key(1)})
BLOCKED_FIRST = {
    "merges": lambda _: [merge(2, FIRST), merge(2, ONLY_STATE)],
    "merges that create": lambda _: [merge(9, FIRST), merge(9, ONLY_STATE)],
    "updates": lambda x: [BatchOperation(UpdateNode(x, new)) for new in (FIRST, ONLY_STATE)],
    "updates by key": lambda _: [update_by_key(2, FIRST), update_by_key(2, ONLY_STATE)],
}


@pytest.mark.parametrize("idempotency_key", [None, "key"])
@pytest.mark.parametrize("operations", BLOCKED_FIRST.values(), ids=BLOCKED_FIRST)
def test_an_operation_does_not_overtake_one_that_a_reservation_blocks(operations, idempotency_key):
    async def scenario(world):
        x = await with_users(world)
        holder = Session(world.nodes[0])
        await holder.run(RESERVE_NAMES)
        sent = await waiting(batch(world.nodes[1], operations(x), idempotency_key=idempotency_key))
        await holder.commit()
        assert all(isinstance(outcome, OperationResult) for outcome in await sent)
        states = await cypher(world.nodes[2], "MATCH (u:User {name: 'new'}) RETURN u.state")
        assert states == [["second"]]

    play(1, scenario)


@pytest.mark.parametrize("idempotency_key", [None, "key"])
def test_an_operation_fails_with_an_earlier_one_that_the_client_may_repeat(idempotency_key):
    async def scenario(world):
        await with_users(world)
        await Session(world.nodes[0]).run(RESERVE_NAMES)
        operations = [merge(2, FIRST), merge(2, ONLY_STATE), merge(1, ONLY_STATE)]
        before_lapse = {"timeout_ms": 3_000, "idempotency_key": idempotency_key}
        done = await batch(world.nodes[1], operations, **before_lapse)
        assert [isinstance(outcome, Conflict) for outcome in done] == [True, True, False]
        states = "MATCH (u:User) RETURN u.state ORDER BY u.id"
        assert await cypher(world.nodes[2], states) == [["second"], [None]]

    play(1, scenario)


@pytest.mark.parametrize("idempotency_key", [None, "key"])
@pytest.mark.parametrize(
    ("operations", "read"),
    [
        ([merge_edge({"n": n}) for n in range(6)], "MATCH ()-[r:KNOWS]->() RETURN r.n"),
        (
            [(merge, update_by_key)[n % 3 == 1](9, {"n": n}) for n in range(6)],
            "MATCH (u:User {id: 9}) RETURN u.n",
        ),
        (
            [
                update_by_key(2, {"n": n, "email": str(n)} if n % 2 == 0 else {"n": n})
                for n in range(6)
            ],
            "MATCH (u:User {id: 2}) RETURN u.n",
        ),
        (
            [merge(1, {}), DELETE_FIRST, merge(1, {}), merge_edge({"n": 5})],
            "MATCH ()-[r:KNOWS]->() RETURN r.n",
        ),
    ],
    ids=["edge merges", "merges and updates", "updates that move a key", "a node made again"],
)
def test_the_last_operation_on_an_entity_wins(operations, read, idempotency_key):
    async def scenario(world):
        await with_users(world)
        await cypher(world.nodes[0], "CREATE CONSTRAINT FOR (u:User) REQUIRE u.email IS UNIQUE")
        await asyncio.sleep(1)
        await batch(world.nodes[1], operations, idempotency_key=idempotency_key)
        assert await cypher(world.nodes[2], read) == [[5]]

    play(1, scenario)


@pytest.mark.parametrize("jobs_per_turn", [1, 500])
@pytest.mark.parametrize("email", [2, 3, 4], ids=["same key", "new key", "another new key"])
def test_an_unconfirmed_no_op_is_not_repeated_behind_a_write(monkeypatch, jobs_per_turn, email):
    """A deposed leader cannot confirm its reads, but its successor may commit its entries."""

    async def deposed(_replica):
        raise NoLeader("this server has stepped down")

    async def scenario(world):
        await with_emails(world)
        ((cid,),) = await cypher(world.nodes[0], "MATCH (u:User {id: 2}) RETURN elementId(u)")
        monkeypatch.setattr(executor_module, "confirm", deposed)
        monkeypatch.setattr(executor_module, "JOBS_PER_TURN", jobs_per_turn)
        changes = {"name": "old"}, {"name": "new", "email": email}
        updates = [BatchOperation(UpdateNode(parse_cid(cid), change)) for change in changes]
        no_op, write = await batch(world.nodes[1], updates)
        assert await cypher(world.nodes[2], "MATCH (u:User {id: 2}) RETURN u.name") == [["new"]]
        assert no_op.timestamp < write.timestamp

    play(1, scenario)


def test_a_batch_of_repeated_no_ops_needs_no_log_entry(monkeypatch):
    async def scenario(world):
        no_op = BatchOperation(UpdateNode(await with_users(world), {"name": "old"}))
        await asyncio.sleep(1)
        with monkeypatch.context() as patch:
            patch.delattr(Replica, "propose")
            done = await batch(world.nodes[1], [no_op] * 3)
        assert all(isinstance(outcome, OperationResult) for outcome in done)

    play(1, scenario)


REPEATED = {
    "edges": [merge_edge({"n": 1})],
    "parents": [merge(1, {}), merge(2, {}), merge(1, {"n": 1}), update_by_key(2, {"n": 1})],
    "failures": [merge(9, {"email": 1}), merge(9, {"email": 2}), merge(1, {"email": 2})],
}


@pytest.mark.parametrize("idempotency_key", [None, "key"])
@pytest.mark.parametrize("kind", REPEATED)
def test_repeats_need_no_lookups_or_commits_of_their_own(monkeypatch, kind, idempotency_key):
    lookups, attempts = [], []

    def counted(calls, method):
        return lambda *arguments: calls.append(method) or method(*arguments)

    async def scenario(world):
        await with_emails(world)
        monkeypatch.setattr(Transaction, "__init__", counted(attempts, Transaction.__init__))
        monkeypatch.setattr(KeyOwners, "each", counted(lookups, KeyOwners.each))
        done = await batch(world.nodes[1], REPEATED[kind] * 40, idempotency_key=idempotency_key)
        codes = {getattr(outcome, "code", "ok") for outcome in done}
        assert codes == {"already_exists" if kind == "failures" else "ok"}
        assert 0 < len(lookups) < 30
        assert len(attempts) < 30

    play(1, scenario)


@pytest.mark.parametrize("lost", [None, 5])
def test_changes_of_an_edge_are_pipelined_in_order(monkeypatch, lost):
    prepare, rounds, losses = TwoPhaseCommit._prepare, [], {lost}

    async def lossy_prepare(coordinator, transactions, deadline):
        await prepare(coordinator, transactions, deadline)
        rounds.append(len(transactions))
        if lost and losses and len(transactions) > lost:
            transactions[losses.pop()].fail(Conflict("a lock is held"))

    async def scenario(world):
        await with_users(world)
        monkeypatch.setattr(TwoPhaseCommit, "_prepare", lossy_prepare)
        done = await batch(world.nodes[1], [merge_edge({"n": n}) for n in range(40)])
        timestamps = [result.timestamp for result in done]
        assert timestamps == sorted(set(timestamps))
        assert await cypher(world.nodes[2], "MATCH ()-[r:KNOWS]->() RETURN r.n") == [[39]]
        assert len(rounds) < 12 <= max(rounds)

    play(1, scenario)


def test_a_retry_executes_no_repeat_again():
    async def scenario(world):
        await with_users(world)
        operations = [merge_edge({"n": 1})] * 6
        first = await batch(world.nodes[1], operations, idempotency_key="key")
        await cypher(world.nodes[0], "MATCH ()-[r:KNOWS]->() SET r.n = 2")
        assert await batch(world.nodes[2], operations, idempotency_key="key") == first
        assert await cypher(world.nodes[0], "MATCH ()-[r:KNOWS]->() RETURN r.n") == [[2]]

    play(1, scenario)


@pytest.mark.parametrize("idempotency_key", [None, "key"])
def test_an_update_fails_with_an_earlier_merge_that_the_client_may_repeat(
    monkeypatch, idempotency_key
):
    keys_of = merges._keys_of

    async def failing_for_merges(keyed, *arguments):
        if isinstance(keyed.operation, MergeNode):
            raise Overloaded("too many requests")
        return await keys_of(keyed, *arguments)

    async def scenario(world):
        await with_users(world)
        monkeypatch.setattr(merges, "_keys_of", failing_for_merges)
        operations = [merge(2, FIRST), update_by_key(2, ONLY_STATE), update_by_key(1, ONLY_STATE)]
        done = await batch(world.nodes[1], operations, idempotency_key=idempotency_key)
        assert [isinstance(outcome, Overloaded) for outcome in done] == [True, True, False]

    play(1, scenario)


def test_a_stored_response_answers_no_repeat_that_has_yet_to_run(monkeypatch):
    send, sent = Delivery.transaction, set()

    async def send_first_three(delivery, item, deadline):
        if item.dedupe not in sent and len(sent) == 4:  # the batch itself has a record too
            raise Conflict("a lock is held")
        sent.add(item.dedupe)
        return await send(delivery, item, deadline)

    async def scenario(world):
        await with_users(world)
        operations = [merge(1, {"n": 1})] * 5
        with monkeypatch.context() as patch:
            patch.setattr(Delivery, "transaction", send_first_three)
            first = await batch(world.nodes[1], operations, idempotency_key="key")
        assert [isinstance(outcome, Conflict) for outcome in first] == [False] * 3 + [True] * 2
        await cypher(world.nodes[0], "MATCH (u:User {id: 1}) DELETE u")
        await batch(world.nodes[2], operations, idempotency_key="key")
        assert await cypher(world.nodes[0], "MATCH (u:User {id: 1}) RETURN u.n") == [[1]]

    play(1, scenario)


@pytest.mark.parametrize("idempotency_key", [None, "key"])
def test_a_repeat_takes_a_unique_value_that_the_batch_has_released(idempotency_key):
    async def scenario(world):
        await with_emails(world)
        await batch(world.nodes[1], [merge(number, {}) for number in range(3, 8)])
        for heir in range(3, 8):
            taking, release = update_by_key(heir, {"email": 2}), merge(heir - 1, {"email": None})
            options = {"idempotency_key": idempotency_key and f"key {heir}"}
            done = await batch(world.nodes[1], [taking, release, taking], **options)
            assert isinstance(done[2], OperationResult), heir

    play(1, scenario)


@pytest.mark.full
@pytest.mark.parametrize("idempotency_key", [None, "key"])
@pytest.mark.parametrize("seed", range(3))
def test_a_batch_with_repeats_equals_its_operations_one_by_one(seed, idempotency_key):
    random, histories = Random(seed), []
    changes = [{}, {"n": 1}, {"n": 1.0}, {"email": 2}, {"email": 2, "n": 3}, {"email": 7}]
    choices = [make(1, change) for make in (merge, update_by_key) for change in changes]
    creation = MergeNode(label="User", key={"id": 1}, properties={"n": 1}, on_create={"n": 0})
    choices += [FindingOperation(creation), merge(1, {"email": 2})]
    operations = []
    for _ in range(3):
        for operation in random.choices(choices, k=10):
            operations += [operation] * random.choice([1, 1, 4])
        operations += [merge(1, {}), DELETE_FIRST, DELETE_FIRST, merge(1, {"email": 2})]

    async def scenario(world):
        await with_emails(world)
        node, versions = world.nodes[1], {}
        if histories:
            done = [(await batch(node, [operation]))[0] for operation in operations]
        else:
            done = await batch(node, operations, idempotency_key=idempotency_key, timeout_ms=60_000)
        histories.append(
            [
                (outcome.created, versions.setdefault(outcome.version, len(versions)))
                if isinstance(outcome, OperationResult)
                else outcome.code
                for outcome in done
            ]
        )

    play(seed, scenario)
    play(seed, scenario)
    assert histories[0] == histories[1]


FAULTS = (
    *("crash", "pause", "isolate", "cut_one_way", "lose_frames", "break_streams"),
    *("transfer_leaderships", "depose_leaders", "slow_disk"),
)
ENTITIES = "MATCH (a)-[r:KNOWS]->(b)"
EDGE = 0
"""The other entities are the users 1 and 2."""


def assignment(chance, entity, name, value):
    """One value also changes a unique key, which takes another partition."""
    if entity == EDGE:
        return merge_edge({name: value})
    unique = {"email": f"{entity}@example.org"} if value == 9 else {}
    return chance.choice((merge, update_by_key))(entity, {name: value, **unique})


def check_order(values, outcomes, stored):
    """Successes are in order, and only a later unknown outcome may have overwritten the last.

    The first outcome alone may be unknown before a success: a merge begins as a creation, which
    overwrites nothing however late it arrives.
    """
    succeeded = [n for n, outcome in enumerate(outcomes) if isinstance(outcome, OperationResult)]
    unknown = [n for n, outcome in enumerate(outcomes) if isinstance(outcome, OutcomeUnknown)]
    first, last = int(0 in unknown), max(succeeded, default=-1)
    assert sorted(succeeded, key=lambda n: outcomes[n].timestamp) == [*range(first, last + 1)]
    acknowledged = values[last] if succeeded else None
    assert stored in {acknowledged, *(values[n] for n in unknown if n > last)}


@pytest.mark.slow
@pytest.mark.full
@pytest.mark.parametrize("seed", range(6))
def test_the_last_acknowledged_value_of_a_batch_is_stored_under_faults(seed):
    chance, numbers, answered = Random(seed), count(), []

    async def send_batch(server):
        entity, name = chance.randrange(3), f"batch{next(numbers)}"
        values = [value for value in range(14) for _ in range(chance.choice((1, 1, 1, 4)))]
        operations = [assignment(chance, entity, name, value) for value in values]
        key = name if chance.random() < 0.2 else None
        outcomes = await batch(server, operations, timeout_ms=1500, idempotency_key=key)
        answered.append((entity, name, values, list(outcomes)))

    async def interfere(server):
        await cypher(server, f"{ENTITIES} SET r.x = rand(), a.x = rand(), b.x = rand()")

    async def scenario(world):
        async def client(act):
            while world.loop.time() < until:
                await asyncio.sleep(chance.random() / 2)
                if (server := chance.choice(world.nodes)).alive:
                    with suppress(KotobaError, ProcessDied):
                        await act(server)

        await with_emails(world)
        await batch(world.nodes[0], [merge_edge({})])
        chaos, until = Chaos(world, pace=0.5, only=FAULTS), world.loop.time() + 7
        await asyncio.gather(chaos.run(until), *map(client, (send_batch, send_batch, interfere)))
        await chaos.end()
        await world.until_ready()
        await asyncio.sleep(6)  # for the commits whose outcome was unknown
        read = f"{ENTITIES} RETURN properties(r), properties(a), properties(b)"
        (stored,) = await cypher(world.nodes[0], read)
        assert answered
        for entity, name, values, outcomes in answered:
            check_order(values, outcomes, stored[entity].get(name))

    play(seed, scenario)
