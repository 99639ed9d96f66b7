"""Tests of the advisory locks of one leader."""

import asyncio

import pytest

from cluster_core.replication.locking import writer_queue
from cluster_core.replication.locking.writer_queue import WriterQueue


@pytest.fixture(autouse=True)
def _endless_leases(monkeypatch):
    monkeypatch.setattr(writer_queue, "LEASE_S", 3_600)


async def queued(queue, *owners):
    assert queue.try_lock(b"x", 1)
    waiters = [asyncio.ensure_future(queue.lock(b"x", owner)) for owner in owners]
    await asyncio.sleep(0)
    return waiters


async def test_waiters_get_the_lock_in_the_order_of_their_arrival():
    queue = WriterQueue()
    second, third = await queued(queue, 2, 3)
    queue.written([(b"y", b""), (b"x", b"new")])
    await second
    assert (third.done(), queue.try_lock(b"x", 4), queue.try_lock(b"x", 2)) == (False, False, True)
    queue.release(b"x", 2)
    await third
    queue.release(b"x", 3)
    assert not queue.held


async def test_only_the_owner_releases_a_lock():
    queue = WriterQueue()
    (waiter,) = await queued(queue, 2)
    queue.release(b"x", 2)
    assert queue.held[b"x"].owner == 1
    queue.abandon()
    await waiter
    assert not queue.held


async def test_a_cancelled_waiter_is_skipped_even_if_it_has_just_got_the_lock():
    queue = WriterQueue()
    second, third, fourth = await queued(queue, 2, 3, 4)
    second.cancel()
    queue.release(b"x", 1)
    third.cancel()
    await fourth
    assert queue.held[b"x"].owner == 4
    queue.abandon()
