"""Schedules in which a holder loses its lock, and a rival gets it. Only one of them may commit.

The rival changes nothing, so no validation can fail them: the lock protects work elsewhere.
"""

import asyncio
from contextlib import contextmanager
from unittest.mock import patch

from cluster_core.coordinator.statements.execution.isolation import statement_claims
from cluster_core.coordinator.statements.execution.locking import claim_builder, reservation_policy
from cluster_core.coordinator.statements.execution.locking.write_locks import WriteLocks
from cluster_core.errors import Conflict, KotobaError
from cluster_core.txn.claims.claimant import IDLE_S
from tests.simulation.harness.lost_claims import drop_all_claims
from tests.simulation.schedules.lock_waits import LOCK, outcome_of, transaction, waiting
from tests.simulation.schedules.open_transactions import Session, prepared
from tests.simulation.schedules.progress import cypher
from tests.simulation.schedules.steps import hand_over, leading, read, replica_of, set_links

__all__ = ["LOSSES", "keep_a_lock_while_idle", "locking_labels"]

_BOTH = "both commit after holding one lock at once"


def _group_of(node, x):
    return node.database.router.partitions.group_of(x)


async def _holding(world, lock, options):
    """Return the holder, the locked vertex, its leader, and a server for the rival."""
    _, ((node, _), (leader, x), (third, _)) = await prepared(world)
    holder = Session(node, **options)
    await holder.run(lock, x=x)
    return holder, x, leader, third


async def _require_failure(holder):
    assert isinstance(await outcome_of(holder.commit()), Conflict), _BOTH


async def keep_a_lock_while_idle(world, lock=LOCK, **options):
    holder, x, _, third = await _holding(world, lock, options)
    rival = await waiting(transaction(third, (LOCK, x), **options), 3 * IDLE_S)
    await holder.commit()
    await rival


async def lose_a_lock_with_its_server(world, lock=LOCK, **options):
    holder, x, leader, third = await _holding(world, lock, options)
    await leader.crash()
    await transaction(third, (LOCK, x), **options)
    await _require_failure(holder)


async def lose_a_lock_without_notice(world, lock=LOCK, **options):
    holder, x, _, third = await _holding(world, lock, options)
    drop_all_claims(world)
    await transaction(third, (LOCK, x), **options)
    await _require_failure(holder)


async def lose_a_lock_and_take_it_again(world, lock=LOCK, **options):
    holder, x, leader, third = await _holding(world, lock, options)
    await hand_over(world, _group_of(leader, x), third)
    await transaction(third, (LOCK, x), **options)
    await holder.run(lock, x=x)
    await _require_failure(holder)


async def lose_a_lock_while_its_leader_is_away(world, lock=LOCK, **options):
    """The leader returns, with the claims of its earlier term."""
    holder, x, leader, third = await _holding(world, lock, options)
    group = _group_of(leader, x)
    with patch.object(third.founded.host, "transfer", lambda *_: False):
        await hand_over(world, group, third)
        await transaction(third, (LOCK, x), **options)
    await world.until(lambda: leading(world, group)[0] is leader, 60, "the preferred leader")
    await _require_failure(holder)


async def lose_a_lock_at_a_deposed_leader(world, lock=LOCK, **options):
    """The holder's own server leads, is cut off, and does not know of its successor yet."""
    _, ((node, x), (other, _), (third, _)) = await prepared(world)
    holder, replica = Session(node, **options), replica_of(other, _group_of(node, x))
    await holder.run(lock, x=x)
    world.network.relays = False
    set_links(world, node, other, third, cut=True)

    async def depose(cluster):
        cluster.node.host.on_peer_down(node.name)

    await asyncio.gather(other.ask(depose), third.ask(depose))
    await world.until(lambda: replica.leader not in (None, node.name), 0.4, "a new leader", 0.001)
    await Session(other, **options).run(LOCK, x=x)
    committed = asyncio.ensure_future(outcome_of(holder.commit()))
    await asyncio.sleep(0.5)
    set_links(world, node, other, third, cut=False)
    assert isinstance(await committed, KotobaError), _BOTH
    assert await read(other, x) == [0], _BOTH  # the outcome may be unknown to the holder


async def lose_a_lock_before_the_response(world, lock=LOCK, **options):
    """The holder's server stalls after the grant, so that the leader takes it for dead."""
    _, ((node, _), (_, x), (third, _)) = await prepared(world)
    holder, end_statement = Session(node, **options), WriteLocks.end_statement

    def revoked_first(locks, expires):
        drop_all_claims(world)
        locks._claimant.on_revoked()
        return end_statement(locks, expires)

    with patch.object(WriteLocks, "end_statement", revoked_first):
        await holder.run(lock, x=x)
    await transaction(third, (LOCK, x), **options)
    await _require_failure(holder)


# Locks on labels.

_ITEMS = 6
_LOCK_ITEMS = "MATCH (n:Item) WITH collect(n) AS all CALL apoc.lock.nodes(all) RETURN 1"
_LOCK_ONE = "MATCH (n {k: $k}) CALL apoc.lock.nodes([n]) RETURN 1"
_READ_COMMITTED = {"isolation": "read-committed"}


@contextmanager
def locking_labels(beyond):
    """Have a transaction lock labels if it touches more than ``beyond`` elements."""
    with (
        patch.object(claim_builder, "LOCKED_MAX", beyond),
        patch.object(statement_claims, "LOCKED_MAX", beyond),
        patch.object(reservation_policy, "CHANGES_MAX", beyond),
    ):
        yield


async def _with_items(world):
    """Create items with keys from 1, and other nodes with the keys 0 and -1. Return the servers."""
    await prepared(world)
    for k in range(-1, _ITEMS + 1):
        await cypher(world.nodes[0], f"CREATE (:{'Item' if k > 0 else 'Other'} {{k: {k}}})")
    return world.nodes


async def _holder_of(node, *keys):
    holder = Session(node, **_READ_COMMITTED)
    for k in keys:
        await holder.run(_LOCK_ONE, k=k)
    return holder


async def lock_a_label_over_a_held_element(world, **options):
    """The holder's latest lock is on another label. It may go on while the job waits for it."""
    node, other, third = await _with_items(world)
    with locking_labels(3):
        holder, job = await _holder_of(node, 1, 0), Session(other, **options)
        locking = await waiting(job.run(_LOCK_ITEMS), 2)
        await cypher(third, "MATCH (n:Other {k: -1}) SET n.seen = true")
        for k in range(2, _ITEMS + 1):
            await holder.run(_LOCK_ONE, k=k)
        assert not locking.done(), _BOTH
        await holder.commit()
        await locking
        await job.commit()


async def lock_a_label_that_a_held_element_has_just_got(world, **options):
    """The holder has asked for its lock before the element got the label."""
    node, other, third = await _with_items(world)
    with locking_labels(3):
        labeller, job = Session(third), Session(other, **options)
        await labeller.run("MATCH (n:Other {k: 0}) SET n:Item")
        holding = await waiting(_holder_of(node, 0))
        await labeller.commit()
        holder = await holding
        locking = await waiting(job.run(_LOCK_ITEMS), 2)
        await holder.commit()
        await locking
        await job.commit()


async def lock_a_label_among_busy_holders(world, **options):
    """Some item is locked at every moment, and another label throughout. The job gets its turn."""
    nodes, is_over = await _with_items(world), asyncio.Event()

    async def keep_locking(k):
        while not is_over.is_set():
            holder = await _holder_of(nodes[k % 3], k)
            await asyncio.sleep(0.2 + 0.03 * k)
            await holder.commit()

    with locking_labels(3):
        unrelated, job = await _holder_of(nodes[0], 0), Session(nodes[1], **options)
        clients = asyncio.gather(*map(keep_locking, range(1, _ITEMS + 1)))
        await asyncio.sleep(0.5)
        locking = asyncio.ensure_future(job.run(_LOCK_ITEMS))
        await world.until(locking.done, 3, "the job has its turn")
        await locking
        await job.commit()
        is_over.set()
        await clients
        await unrelated.commit()


async def retry_a_large_statement_beside_a_holder(world):
    """An auto-commit statement shows no lock to its client, and waits only for its own targets."""
    node, other, third = await _with_items(world)
    with locking_labels(3):
        untouched, touched = await _holder_of(node, 1), await _holder_of(third, 2)
        job = await waiting(cypher(other, "MATCH (n:Item) WHERE n.k > 1 SET n.seen = true"))
        await touched.commit()
        await world.until(job.done, 3, "the job passes a lock that it does not need")
        await job
        await untouched.commit()


LOSSES = [
    lose_a_lock_with_its_server,
    lose_a_lock_without_notice,
    lose_a_lock_and_take_it_again,
    lose_a_lock_while_its_leader_is_away,
    lose_a_lock_at_a_deposed_leader,
    lose_a_lock_before_the_response,
]
