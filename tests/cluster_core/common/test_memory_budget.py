"""Tests of the memory budget: who gives way, and how work is refused."""

import asyncio
from dataclasses import dataclass

import pytest

from cluster_core.common.config import MEMORY_BYTES_MIN
from cluster_core.common.resources import memory
from cluster_core.common.resources.memory import Ceiling, MemoryBudget
from cluster_core.errors import Overloaded, TooLarge

MIB = 1 << 20


class Cache:
    def __init__(self, budget, share, size):
        self.reservation = budget.register(share, self.shrink)
        self.reservation.record(size)

    def shrink(self, size):
        self.reservation.record(size)


@pytest.fixture
def budget():
    return MemoryBudget(2048 * MIB)


async def of_another_request(budget, size, share="transactions"):
    async def reserve():
        return budget.reserve(share, size)

    return await asyncio.create_task(reserve())


@pytest.mark.parametrize("total", [MEMORY_BYTES_MIN, 300 * MIB, 2048 * MIB, 1 << 40])
def test_the_shares_fit_any_total_and_leave_room_for_work(total):
    budget = MemoryBudget(total)
    assert total // 4 < budget.capacity_bytes < total - sum(budget.used_bytes.values())


@pytest.mark.parametrize("total", [None, 4096 * MIB])
def test_a_large_machine_gives_the_store_its_full_caches(total):
    budget = MemoryBudget(total)
    assert (budget.block_cache_bytes, budget.write_buffer_bytes) == (128 * MIB, 64 * MIB)


def test_the_block_cache_grows_with_the_budget():
    assert MemoryBudget(64 << 30).block_cache_bytes == 2 << 30


async def test_caches_shrink_only_as_far_as_needed_the_smallest_first(budget, caplog):
    large = Cache(budget, "column_cache", budget.capacity_bytes - 60 * MIB).reservation
    small = Cache(budget, "record_cache", 60 * MIB).reservation
    work = budget.reserve("statements", 40 * MIB)
    assert (small.size_bytes, small.room_bytes) == (20 * MIB, 20 * MIB)
    work.resize(100 * MIB)
    assert (small.size_bytes, large.size_bytes) == (0, budget.capacity_bytes - 100 * MIB)
    assert dict(budget.metrics().evicted_bytes)["column_cache"] == 40 * MIB
    assert caplog.text.count("The record cache gave up memory") == 1
    work.release()
    assert small.room_bytes == 100 * MIB


async def test_a_refusal_names_the_cause_and_spares_the_caches(budget, caplog):
    cache = Cache(budget, "column_cache", 100 * MIB).reservation
    held = await of_another_request(budget, 1000 * MIB)
    for _ in range(2):
        with pytest.raises(Overloaded, match=r"memory_bytes_max\): transactions 1,000 MiB"):
            budget.reserve("statements", 400 * MIB)
    assert cache.size_bytes == 100 * MIB
    assert dict(budget.metrics().refusals)["statements"] == 2
    assert caplog.text.count("no memory left for statements") == 1
    del held
    await asyncio.sleep(0)  # the loop still refers to the task
    assert budget.reserve("statements", 400 * MIB).size_bytes == 400 * MIB


@pytest.mark.parametrize("share", ["search_indexes", "parameters"])
async def test_work_is_too_large_beside_the_indexes_or_its_own_request(budget, share):
    held = budget.reserve(share)
    (held.resize if share == "parameters" else held.record)(400 * MIB)
    with pytest.raises(TooLarge, match="memory_bytes_max"):
        budget.reserve("transactions", budget.capacity_bytes - 399 * MIB)
    assert budget.reserve("transactions", budget.capacity_bytes - 400 * MIB).size_bytes


async def test_small_work_has_a_margin_of_its_own_which_is_bounded(budget):
    _held = await of_another_request(budget, budget.capacity_bytes)
    with pytest.raises(Overloaded):
        budget.reserve("statements", 2 * MIB)
    small = [budget.reserve("statements", MIB) for _ in range(64)]
    with pytest.raises(Overloaded):
        small.append(budget.reserve("statements", MIB))


async def test_small_work_uses_its_margin_before_it_evicts_a_cache(budget):
    cache = Cache(budget, "column_cache", budget.capacity_bytes).reservation
    held = [budget.reserve("statements", MIB) for _ in range(64)]
    assert cache.size_bytes == budget.capacity_bytes
    held.append(budget.reserve("statements", MIB))
    assert cache.size_bytes == budget.capacity_bytes - MIB


async def test_a_ceiling_limits_only_the_large_work_of_its_share():
    budget, ceiling = MemoryBudget(), Ceiling("some_setting", 10 * MIB)
    held = [budget.reserve("statements", size * MIB, ceiling) for size in (1, 1, 8, 2, 1)]
    with pytest.raises(Overloaded, match="some_setting"):
        held[0].resize(2 * MIB)
    assert budget.reserve("transactions", 1 << 40).size_bytes == 1 << 40


async def test_new_work_waits_for_memory_but_not_for_long(budget, monkeypatch):
    monkeypatch.setattr(memory, "_POLL_S", 0.001)
    held = await of_another_request(budget, budget.capacity_bytes)
    with pytest.raises(Overloaded):
        await budget.admit("bodies", 10 * MIB, patience_s=0.003)
    asyncio.get_running_loop().call_soon(held.release)
    await budget.admit("bodies", 10 * MIB)
    with pytest.raises(StopIteration):  # without pressure it does not yield
        budget.admit("bodies", 10 * MIB).send(None)


async def test_small_work_does_not_make_a_hopeless_request_look_retryable(budget):
    _small, growing = budget.reserve("parameters", MIB), budget.reserve("statements")
    growing.resize(budget.capacity_bytes)
    with pytest.raises(TooLarge):
        growing.resize(budget.capacity_bytes + 1)


@dataclass
class Process:
    used: int
    freed: int = 0

    def resident_bytes(self):
        return self.used + self.freed

    def trim(self):
        self.freed = 0


async def test_freed_memory_is_returned_before_anything_is_evicted(budget):
    cache = Cache(budget, "column_cache", 50 * MIB).reservation
    budget.process = Process(used=900 * MIB, freed=800 * MIB)
    budget.reserve("parameters", 10 * MIB)
    assert budget.process.freed
    budget.reserve("parameters", 400 * MIB)
    assert (budget.process.freed, cache.size_bytes) == (0, 50 * MIB)


async def test_only_work_that_runs_alone_may_use_the_slack_and_not_all_of_it(budget):
    cache = Cache(budget, "column_cache", 50 * MIB).reservation
    budget.process = Process(used=1900 * MIB)
    held = await of_another_request(budget, 10 * MIB)
    assert cache.size_bytes == 0
    with pytest.raises(Overloaded):
        budget.reserve("statements", 10 * MIB)
    held.resize(20 * MIB)
    with pytest.raises(Overloaded):
        held.resize(140 * MIB)
    assert budget.reserve("statements", MIB).size_bytes == MIB


async def test_a_loan_takes_what_caches_can_give_and_is_returned(budget):
    cache = Cache(budget, "column_cache", 500 * MIB).reservation
    async with budget.lending(MIB, 100 * MIB) as size:
        assert (size, cache.size_bytes) == (100 * MIB, 500 * MIB)
    async with budget.lending(MIB, 2048 * MIB) as size:
        assert (size, cache.size_bytes, budget.free_bytes) == (budget.capacity_bytes, 0, 0)
    assert budget.free_bytes == budget.capacity_bytes


async def test_a_loan_first_takes_what_the_fixed_shares_do_not_use():
    budget = MemoryBudget(512 * MIB)
    budget.process, before = Process(used=100 * MIB), dict(budget.used_bytes)
    async with budget.lending(200 * MIB, 200 * MIB):
        assert budget.free_bytes == budget.capacity_bytes < 200 * MIB
        await of_another_request(budget, 100 * MIB)
        budget.process.used = 200 * MIB
        with pytest.raises(Overloaded):  # the worker counts as resident
            await of_another_request(budget, 120 * MIB)
    budget.process.used = 100 * MIB
    async with budget.lending(MIB, 512 * MIB) as size:
        assert 350 * MIB < size < 400 * MIB
    assert budget.used_bytes == before


async def test_a_loan_waits_for_other_work_only_if_that_can_help(budget, monkeypatch):
    async def borrow(size):
        async with budget.lending(size, size) as lent:
            return lent

    monkeypatch.setattr("cluster_core.common.resources.memory._POLL_S", 0.001)
    monkeypatch.setattr("cluster_core.common.resources.memory.PATIENCE_S", 0.01)
    held = await of_another_request(budget, 1000 * MIB)
    with pytest.raises(TooLarge):
        await borrow(budget.capacity_bytes + 1)
    with pytest.raises(Overloaded):
        await borrow(500 * MIB)
    asyncio.get_running_loop().call_soon(held.release)
    assert await borrow(500 * MIB) == 500 * MIB
