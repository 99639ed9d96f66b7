"""Tests how tenants share slots and memory."""

from contextlib import suppress

import pytest

from cluster_core.common.resources import memory
from cluster_core.common.resources.memory import Ceiling, MemoryBudget
from cluster_core.common.resources.tenants import (
    Owner,
    Shortage,
    Shortages,
    Slots,
    Tenant,
    owned_by,
)
from cluster_core.errors import Overloaded

NORTH, SOUTH = Tenant("north", "nora"), Tenant("south", "sam")
MIB = 1 << 20


@pytest.fixture(autouse=True)
def separate_requests(monkeypatch):
    monkeypatch.setattr(memory, "_current_task", lambda: None)


def take_all(slots, tenant):
    before = slots.used
    with suppress(Overloaded):
        while True:
            slots.acquire(tenant)
    return slots.used - before


def reserve(budget, tenant, mib, preempt=None, ceiling=None):
    with owned_by(Owner(tenant, preempt)):
        return budget.reserve("statements", mib * MIB, ceiling)


@pytest.mark.parametrize(("limit", "reserved"), [(1, 1), (3, 1), (256, 64)])
async def test_one_tenant_gets_the_limit_and_the_next_half_of_the_reserve(limit, reserved):
    slots = Slots("setting", limit, "statements", "in flight", shortages := Shortages())
    assert take_all(slots, NORTH) == limit
    assert shortages.recent() == [Shortage("setting", "slots for statements", *NORTH, 100)]
    assert take_all(slots, SOUTH) == reserved
    slots.release(NORTH, limit)
    slots.release(SOUTH, reserved)
    assert take_all(slots, SOUTH) == limit


@pytest.mark.parametrize("field", Tenant._fields)
async def test_the_many_tenants_of_one_database_or_user_leave_slots(field):
    slots = Slots("setting", 256, "statements", "in flight", Shortages())
    for number in range(100):
        take_all(slots, NORTH._replace(**{field: f"name{number}"}))
    assert take_all(slots, SOUTH) >= 16
    assert slots.used <= 384


async def test_a_full_ceiling_admits_only_other_tenants():
    budget, ceiling = MemoryBudget(), Ceiling("setting", 40 * MIB)
    _held = reserve(budget, NORTH, 40, ceiling=ceiling)
    for tenant, mib in ((NORTH, 2), (SOUTH, 11)):
        with pytest.raises(Overloaded, match="setting"):
            reserve(budget, tenant, mib, ceiling=ceiling)
    assert reserve(budget, SOUTH, 10, ceiling=ceiling).size_bytes == 10 * MIB


@pytest.mark.parametrize("other", [SOUTH, Tenant("north", "sam"), Tenant("south", "nora")])
async def test_the_largest_work_of_a_dominant_tenant_is_preempted(other):
    budget, aborted = MemoryBudget(2048 * MIB), []
    held = [
        reserve(budget, NORTH, mib, lambda mib=mib: not aborted.append(mib))
        for mib in (300, 500, 400)
    ]
    for tenant, mib in ((NORTH, 200), (other, 700), (Tenant("north"), 200)):
        with pytest.raises(Overloaded):
            reserve(budget, tenant, mib)
    assert aborted == []
    reserve(budget, other, 200)
    assert (aborted, [work.size_bytes // MIB for work in held]) == ([500], [300, 0, 400])


@pytest.mark.parametrize("has_expired", [False, True])
async def test_work_that_cannot_be_aborted_is_not_replaced_for_a_while(monkeypatch, has_expired):
    monkeypatch.setattr(memory, "RESTRAINT_S", -1 if has_expired else 1_000)
    budget = MemoryBudget(2048 * MIB)
    held = [reserve(budget, NORTH, 400, lambda: False) for _ in range(3)]
    with pytest.raises(Overloaded):
        reserve(budget, SOUTH, 200)
    held.pop().release()
    with suppress(Overloaded):
        held.append(reserve(budget, NORTH, 400))
    assert len(held) == 2 + has_expired
