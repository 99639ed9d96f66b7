"""Schedules in which a holder loses its lock, and a rival gets it. Only one of them may commit.

The rival changes nothing, so no validation can fail them: the lock protects work elsewhere.
"""

import asyncio
from unittest.mock import patch

from cluster_core.coordinator.statements.execution.locking.write_locks import WriteLocks
from cluster_core.errors import Conflict, KotobaError
from cluster_core.txn.claims.claimant import IDLE_S
from tests.simulation.harness.lost_claims import drop_all_claims
from tests.simulation.schedules.lock_waits import LOCK, outcome_of, transaction, waiting
from tests.simulation.schedules.open_transactions import Session, prepared
from tests.simulation.schedules.steps import hand_over, leading, read, replica_of, set_links

__all__ = ["LOSSES", "keep_a_lock_while_idle"]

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


LOSSES = [
    lose_a_lock_with_its_server,
    lose_a_lock_without_notice,
    lose_a_lock_and_take_it_again,
    lose_a_lock_while_its_leader_is_away,
    lose_a_lock_at_a_deposed_leader,
    lose_a_lock_before_the_response,
]
