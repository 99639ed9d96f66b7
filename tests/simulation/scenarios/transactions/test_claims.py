"""Tests of claims: progress beside other writers, locks that hold, and what waiters do."""

import asyncio
from random import Random

import pytest

from cluster_core.common.reports.activity import ClientInfo
from cluster_core.common.security.principals import Principal
from cluster_core.errors import Conflict, Overloaded
from cluster_core.graph.model.cid import cid_text
from cluster_core.graph.requests.operations import (
    BatchOperation,
    CreateEdge,
    CreateNode,
    DeleteNode,
    UpdateNode,
)
from cluster_core.replication.messaging.rpc import PeerRpc
from cluster_core.txn.claims.claimant import IDLE_S
from tests.simulation.harness.world import SIM_CONFIG, play
from tests.simulation.schedules import lock_waits, node_usage, progress
from tests.simulation.schedules.lock_waits import (
    LOCK,
    YIELD,
    move_leader_of,
    outcome_of,
    transaction,
    waiting,
)
from tests.simulation.schedules.open_transactions import INCREMENT, READ, Session, prepared
from tests.simulation.schedules.progress import AGGREGATE, beside, cypher, with_rows
from tests.simulation.schedules.steps import execute, read, transact, update

pytestmark = pytest.mark.simulation

X = "MATCH (x) WHERE elementId(x) = $x"


@pytest.mark.parametrize("schedule", progress.SCHEDULES)
def test_a_job_commits_beside_a_rival(schedule):
    play(1, schedule)


@pytest.mark.parametrize("schedule", node_usage.SCHEDULES)
def test_a_change_of_what_was_used_conflicts(schedule):
    play(1, schedule)


@pytest.mark.parametrize(
    ("schedule", "config"),
    [
        (lock_waits.lock_one_node_to_change_another, SIM_CONFIG),
        (lock_waits.serve_the_oldest_first, SIM_CONFIG),
        (lock_waits.read_beside_a_blocked_transaction, SIM_CONFIG),
        (lock_waits.read_beside_many_waiters, lock_waits.TWO_SLOTS),
        (lock_waits.pass_a_busy_holder, YIELD),
        (lock_waits.queue_for_longer_than_the_timeout, YIELD),
        (lock_waits.wait_in_a_chain, SIM_CONFIG),
        (lock_waits.outlive_a_holder, SIM_CONFIG),
    ],
)
def test_a_waiter_gets_its_turn(schedule, config):
    play(1, schedule, config=config)


def test_a_transaction_that_was_passed_learns_what_changed_and_what_to_do():
    async def scenario(world):
        detail = (await lock_waits.pass_an_idle_holder(world)).detail
        assert "changed the property `n` of a node" in detail
        assert "lock_waits" in detail

    play(1, scenario, config=YIELD)


@pytest.mark.parametrize("options", [{}, {"timeout_ms": 5_000}])
def test_a_client_with_two_sessions_waits_for_itself_only_once(options):
    play(1, lambda world: lock_waits.alternate_two_sessions(world, **options), config=YIELD)


def test_all_members_of_a_deadlock_commit_if_a_replay_can_follow_the_winner():
    async def scenario(world):
        assert await lock_waits.lock_in_a_ring(world) == [None] * 3

    play(1, scenario, config=YIELD)


def test_a_transaction_that_fails_after_giving_way_learns_of_the_deadlock():
    async def scenario(world):
        _, ((node, x), (other, y), _) = await prepared(world)
        older, younger = Session(node), Session(other)
        await older.run(INCREMENT, x=x)
        await younger.run(INCREMENT, x=y)
        blocked = asyncio.ensure_future(younger.run(f"{X} SET x.n = x.n + 1", x=x))
        await older.run(INCREMENT, x=y)
        await older.commit()
        await blocked
        with pytest.raises(Conflict, match="to end a deadlock"):
            await younger.commit()

    play(1, scenario, config=YIELD)


def test_a_user_who_may_not_write_blocks_no_writer():
    async def scenario(world):
        _, ((node, _), (other, x), _) = await prepared(world)
        principal = Principal("ada", "user:ada", (), {"*": frozenset({"access", "read"})})
        reader = Session(node, client=ClientInfo("ada", principal=principal))
        await reader.run(f"{X} CALL apoc.lock.read.nodes([x]) RETURN x.n", x=x)
        await asyncio.wait_for(update(other, x, n=1), 0.2)
        await reader.commit()

    play(1, scenario)


def test_a_conflict_makes_only_the_same_user_reserve():
    async def scenario(world):
        _, ((node, y), (other, _), _) = await prepared(world)
        search, create = "MATCH (r:Row) RETURN count(r)", CreateNode(("Row",), {})
        first, retry, unrelated = (
            Session(node, client=ClientInfo(user)) for user in ("ada", "ada", "bob")
        )
        await first.run(search)
        await execute(other, create)
        await first.run(INCREMENT, x=y)
        assert isinstance(await outcome_of(first.commit()), Conflict)
        await unrelated.run(search)
        await asyncio.wait_for(execute(other, create), 0.2)
        await retry.run(search)
        created = await waiting(execute(other, create))
        await retry.commit()
        await created

    play(1, scenario)


def test_only_the_youngest_member_of_a_deadlock_fails_under_hold():
    async def scenario(world):
        *older, youngest = await lock_waits.lock_in_a_ring(world)
        assert older == [None, None]
        assert youngest.extra["reason"] == "deadlock"

    play(1, scenario)


def test_a_statement_that_has_not_responded_gives_way_unnoticed():
    """The migration locks at one server after another, and meets the holder at the last."""

    async def scenario(world):
        _, led = await prepared(world)
        (_, first), _, (_, last) = sorted(led, key=lambda pair: pair[0].cluster.node.node_id)
        both = "MATCH (x) WHERE elementId(x) IN $both SET x.n = x.n + 10 RETURN sum(x.n)"
        holder = Session(world.nodes[1])
        await holder.run(INCREMENT, x=last)
        migration = Session(world.nodes[2])
        summed = await waiting(migration.run(both, both=[cid_text(first), cid_text(last)]))
        assert await holder.run(INCREMENT, x=first) == [[1]]
        await holder.commit()
        assert await summed == [[22]]
        await migration.commit()

    play(1, scenario)


def test_every_kind_of_lock_makes_every_kind_of_writer_wait():
    locks = [LOCK, f"{X} SET x.n = x.n", f"{X} REMOVE x:Absent", f"{X} CALL apoc.lock.nodes([x])"]
    locks.append(f"{X} CALL apoc.lock.read.nodes([x])")

    async def scenario(world):
        _, ((node, y), (other, x), _) = await prepared(world)
        writers = [
            lambda: update(other, x, m=1),
            lambda: transact(other, UpdateNode(y, {"m": 2}), UpdateNode(x, {"m": 2})),
            lambda: cypher(other, f"{X} SET x.m = 3", x=cid_text(x)),
            lambda: cypher(other, LOCK, x=cid_text(x)),
            lambda: transaction(other, (INCREMENT, x)),
        ]
        for lock in locks:
            for writer in writers:
                holder = Session(node)
                await holder.run(f"{lock} RETURN 1", x=x)
                written = await waiting(writer(), 0.3)
                await holder.commit()
                await asyncio.wait_for(written, 0.2)

    play(1, scenario)


def test_a_lock_delays_no_read_no_link_and_no_second_read_lock():
    async def scenario(world):
        _, ((node, y), (other, x), _) = await prepared(world)
        await Session(node).run(INCREMENT, x=x)
        shared = f"{X} CALL apoc.lock.read.nodes([x]) RETURN 1"
        await Session(node).run(shared, x=y)
        async with asyncio.timeout(0.2):
            assert await transaction(other, (READ, x)) == [[0]]
            await transaction(other, (shared, y))
            await execute(other, CreateEdge("T", x, y))
            await cypher(other, node_usage.LINK, a=cid_text(x), b=cid_text(y))

    play(1, scenario)


@pytest.mark.parametrize(
    "merge",
    [
        "MERGE (t:Tag {unique: 1})",
        "MERGE (t:Tag {plain: 1})",
        "MATCH (a), (b) WHERE elementId(a) = $a AND elementId(b) = $b MERGE (a)-[t:T]-(b)",
        "MATCH (a) WHERE elementId(a) = $x MERGE (a)-[:HAS]->(t:Address {city: 'Nara'})",
    ],
)
def test_transactions_that_merge_the_same_thing_take_turns(merge):
    async def scenario(world):
        _, ((node, a), (_, b), _) = await prepared(world)
        await cypher(node, "CREATE CONSTRAINT FOR (t:Tag) REQUIRE t.unique IS UNIQUE")

        async def get_or_create(node, ends):
            session = Session(node, eager_constraints=True)
            ((cid,),) = await session.run(f"{merge} RETURN elementId(t)", x=a, **ends)
            await asyncio.sleep(0.3)
            await session.commit()
            return cid

        directions = [{"a": a, "b": b}, {"a": b, "b": a}]
        merges = [get_or_create(node, ends) for node in world.nodes for ends in directions]
        assert len(set(await asyncio.gather(*merges))) == 1

    play(1, scenario)


def test_transactions_that_merge_different_values_stay_parallel():
    async def scenario(world):
        await prepared(world)
        sessions = [Session(node) for node in world.nodes]
        async with asyncio.timeout(1):
            for value, session in enumerate(sessions):
                await session.run("MERGE (t:Tag {plain: $value}) SET t.n = 1", value=value)
            for session in sessions:
                await session.commit()

    play(1, scenario)


def test_a_job_neither_conflicts_with_nor_delays_changes_that_it_does_not_use():
    async def scenario(world):
        _, rows = await with_rows(world)
        changes = iter(
            [UpdateNode(rows[0][0], {"seen": 1}), UpdateNode(rows[1][0], {}, ("Row", "New"))]
        )
        session = Session(world.nodes[0])
        async with (
            beside(lambda: execute(world.nodes[1], next(changes))) as runs,
            asyncio.timeout(1),
        ):
            await session.run(AGGREGATE)
            await execute(world.nodes[1], next(changes))
            await session.commit()
        assert len(runs) == 1

    play(1, scenario)


def test_the_retry_of_a_transaction_that_counts_and_then_writes_succeeds():
    async def scenario(world):
        await with_rows(world)
        node, other, _ = world.nodes

        async def attempt():
            session = Session(node)
            ((rows,),) = await session.run("MATCH (r:Row) RETURN count(r)")
            inserted = asyncio.ensure_future(execute(other, CreateNode(("Row",), {})))
            await asyncio.sleep(0.1)
            await session.run("CREATE (:Sum {total: $rows})", rows=rows)
            outcome = await outcome_of(session.commit())
            await inserted
            return outcome

        assert "it created a :Row node" in (await attempt()).detail
        assert not isinstance(await attempt(), Conflict)

    play(1, scenario)


def test_a_replay_draws_the_same_random_values():
    async def scenario(world):
        _, ((node, _), (other, x), _) = await prepared(world)
        session = Session(node)
        created = await session.run(
            "MATCH (x) WITH count(x) AS n CREATE (a:A {id: randomUUID()}) RETURN a.id"
        )
        await update(other, x, n=1)
        assert await session.run(INCREMENT, x=x) == [[2]]
        await session.commit()
        assert await cypher(node, "MATCH (a:A) RETURN a.id") == created

    play(1, scenario)


def test_a_waiter_fails_at_its_timeout_under_hold():
    async def scenario(world):
        _, ((node, _), (other, x), _) = await prepared(world)
        holder = Session(node)
        await holder.run(INCREMENT, x=x)
        writes = [
            update(other, x, n=5),
            execute(other, DeleteNode(x)),
            transaction(other, (INCREMENT, x), timeout_ms=8_000),
            other.ask(
                lambda cluster: cluster.execute_cypher(
                    INCREMENT, {"x": cid_text(x)}, timeout_ms=8_000
                )
            ),
        ]
        for refusal in await asyncio.gather(*map(outcome_of, writes)):
            assert refusal.extra == {"reason": "lock_timeout"}
        await holder.commit()
        assert await read(node, x) == [1]

    play(1, scenario)


@pytest.mark.parametrize(("config", "fails"), [(YIELD, False), (SIM_CONFIG, True)])
def test_a_lock_that_a_failover_has_ended_fails_the_commit_only_under_hold(config, fails):
    async def scenario(world):
        _, ((node, _), (other, x), (third, _)) = await prepared(world)
        holder = Session(node)
        await holder.run(LOCK, x=x)
        await move_leader_of(world, other, third)
        assert isinstance(await outcome_of(holder.commit()), Conflict) == fails

    play(1, scenario, config=config)


def test_a_revoked_lock_fails_the_commit_under_hold_even_after_further_statements():
    async def scenario(world):
        _, ((node, _), (other, x), _) = await prepared(world)
        holder = Session(node)
        await holder.run(LOCK, x=x)
        leader = other.database.claimants.leader
        await other.ask(lambda _: leader._revoke(*leader._table.holders))
        await update(other, x, n=1)
        await holder.run("RETURN 1")
        with pytest.raises(Conflict, match="lost its locks"):
            await holder.commit()

    play(1, scenario)


def test_the_next_statement_that_writes_claims_again_at_a_new_leader():
    async def scenario(world):
        _, ((node, _), (other, x), (third, _)) = await prepared(world)
        holder = Session(node)
        await holder.run(INCREMENT, x=x)
        await move_leader_of(world, other, third)
        await holder.run(INCREMENT, x=x)
        written = await waiting(update(other, x, n=5), 0.1)
        await holder.commit()
        await written

    play(1, scenario, config=YIELD)


def test_a_claim_whose_release_is_lost_ends_by_itself(monkeypatch):
    async def scenario(world):
        _, ((node, _), (other, x), _) = await prepared(world)
        holder, table = Session(node), other.database.router.scope.claims
        await holder.run(LOCK, x=x)
        monkeypatch.setattr(PeerRpc, "tell", lambda *_: None)
        await holder.commit()
        await asyncio.sleep(0.1)
        assert table.holders
        await world.until(lambda: not table.holders, IDLE_S, "the sweep")

    play(1, scenario)


def test_a_waiter_can_be_terminated():
    async def scenario(world):
        _, ((node, _), (other, x), _) = await prepared(world)
        await Session(node).run(INCREMENT, x=x)
        await asyncio.sleep(1)
        blocked = await waiting(outcome_of(cypher(other, INCREMENT, x=cid_text(x))))
        running = await node.ask(lambda cluster: cluster.running_transactions())
        ids = [one.id for one in running.transactions if one.state == "running"]
        await cypher(node, "TERMINATE TRANSACTIONS $ids", ids=ids)
        assert (await asyncio.wait_for(blocked, 0.1)).code == "terminated"
        await asyncio.sleep(0.1)
        assert len(other.database.router.scope.claims.holders) == 1

    play(1, scenario)


@pytest.mark.parametrize("kind", ["batch", "transaction", "operations"])
def test_blocked_writes_leave_their_slots_to_others(kind):
    async def scenario(world):
        _, ((node, y), (other, x), (_, z)) = await prepared(world)
        holder = Session(other)
        await holder.run(LOCK, x=x)
        updates = [UpdateNode(digest, {"n": 1}) for digest in (x, z, z, z)]
        if kind == "batch":
            blocked = node.ask(
                lambda cluster: cluster.execute_batch([*map(BatchOperation, updates)])
            )
        elif kind == "transaction":
            blocked = transact(node, *updates[:2], *[CreateNode((), {})] * 2)
        else:
            blocked = asyncio.gather(*(update(node, x, n=1) for _ in range(4)))
        blocked = await waiting(blocked)
        await update(node, y, n=1)
        await cypher(node, "CREATE (:Unrelated)")
        await holder.commit()
        await blocked
        assert await read(node, x, y) == [1, 1]
        admission = node.cluster.node.budgets.writes
        assert (admission.running.used, admission.waiting.used) == (0, 0)

    play(1, scenario, config=lock_waits.FOUR_WRITES)


def test_only_so_many_writes_wait_for_locks():
    async def scenario(world):
        _, ((node, _), (other, x), _) = await prepared(world)
        holder = Session(other)
        await holder.run(LOCK, x=x)
        blocked = await waiting(asyncio.gather(*(update(node, x, n=1) for _ in range(4))))
        with pytest.raises(Overloaded, match="queued for locks"):
            await update(node, x, n=2)
        await holder.commit()
        await blocked

    play(1, scenario, config=lock_waits.FOUR_WRITES)


@pytest.mark.parametrize("seed", [1, 11])
def test_deadlocks_of_reservations_end_without_a_preemption(seed):
    async def scenario(world):
        await prepared(world)
        random = Random(seed)

        async def tag(number):
            session = Session(world.nodes[number % 3], eager_constraints=True)
            ((post,),) = await session.run("CREATE (p:Post) RETURN elementId(p)")
            for value in random.sample(range(10), 3):
                await asyncio.sleep(random.random() / 20)
                merge = "MERGE (t:Tag {id: $value}) MERGE (x)-[:HAS]->(t) RETURN t"
                await session.run(f"{X} {merge}", x=post, value=value)
            await session.commit()

        async with asyncio.timeout(IDLE_S):
            outcomes = await asyncio.gather(*map(outcome_of, map(tag, range(8))))
        assert None in outcomes

    play(seed + 1, scenario)
