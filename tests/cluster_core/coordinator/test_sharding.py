"""Tests of the decision to shard, the choice of holders, and the retries of a scatter."""

import asyncio
from itertools import chain
from types import SimpleNamespace

import pytest

from cluster_core.common.partitions import Partitions
from cluster_core.common.types import group_of
from cluster_core.coordinator.derived import sharding
from cluster_core.coordinator.derived.sharding import Sharding
from cluster_core.errors import InvalidRequest, NoLeader, OutcomeUnknown, Unavailable
from tests.simulation.harness.world import play

PARTITIONS = Partitions(8, 12)


def sharding_at(here="n0", *, servers=6, down=(), rounds=0):
    """Three replicas of each partition, on consecutive servers."""
    names = [f"n{it}" for it in range(servers)]
    tables = {}
    for partition in PARTITIONS:
        nodes = [names[(partition + it) % servers] for it in range(3)]
        tables[group_of(partition)] = SimpleNamespace(nodes=nodes, members=dict(enumerate(nodes)))
    retries = iter([True] * rounds)
    router = SimpleNamespace(
        node_id=here,
        partitions=PARTITIONS,
        tables=tables,
        nodes_of=lambda group: tables[group].nodes,
        rpc=SimpleNamespace(peers=frozenset(names) - {here, *down}),
        may_try_again=lambda _: next(retries, False),
    )
    return Sharding(router)


def test_sharding_begins_above_the_budget_and_ends_at_half_of_it():
    subject, held = sharding_at(), []
    for size in (100, 101, 51, 50, 100):
        subject.weigh("columns", size, 100)
        held.append(subject.held())
    own = {10, 11, 12, 16, 17, 18}
    assert held == [None, own, own, None, None]


def test_one_oversized_structure_is_enough():
    subject = sharding_at()
    subject.weigh("search", 101, 100)
    subject.weigh("columns", 0, 100)
    assert subject.held() is not None


def test_a_server_with_every_partition_keeps_everything():
    subject = sharding_at(servers=3)
    subject.weigh("columns", 101, 100)
    assert subject.held() is None


def test_holders_are_even_and_the_same_for_every_server_and_subset():
    holders = sharding_at().holders(PARTITIONS)
    assert [len(it) for it in holders.values()] == [2] * 6
    assert sharding_at("n4").holders(PARTITIONS) == holders
    for server, partitions in holders.items():
        assert sharding_at().holders(partitions[1:]) == {server: partitions[1:]}


def test_a_partition_without_a_connected_replica_has_no_holder():
    holders = sharding_at(down=["n1", "n2", "n3"]).holders(PARTITIONS)
    assert set(holders) == {"n0", "n4", "n5"}
    assert set(PARTITIONS) - set(chain(*holders.values())) == {13, 19}


def asking(errors):
    async def ask(server, partitions):
        if server in errors:
            raise errors[server]
        return partitions

    return ask


async def test_each_partition_is_answered_once_although_holders_fail():
    ask = asking({"n1": NoLeader("refused"), "n2": OutcomeUnknown("late")})
    assert sorted(chain(*await sharding_at().scatter(PARTITIONS, ask))) == list(PARTITIONS)


async def test_unanswered_partitions_go_to_the_fallback_or_are_an_error():
    ask = asking(dict.fromkeys(["n1", "n2", "n3"], NoLeader("refused")))
    with pytest.raises(Unavailable, match="partition 5 has answered: refused"):
        await sharding_at().scatter(PARTITIONS, ask)
    answers = await sharding_at().scatter(PARTITIONS, ask, fallback=lambda it: ask("n0", it))
    assert (answers[-1], sorted(chain(*answers))) == ([13, 19], list(PARTITIONS))


async def test_failed_replicas_are_asked_again_while_there_is_time(monkeypatch):
    monkeypatch.setattr(sharding, "ROUND_PAUSE_S", 0)
    asked = []

    async def ask(server, partitions):
        asked.append(server)
        if len(asked) <= 3:
            raise NoLeader("building")
        return partitions

    assert await sharding_at(rounds=1).scatter([13], ask) == [[13]]
    assert asked == ["n1", "n2", "n3", "n1"]


async def test_a_server_that_has_failed_is_asked_last():
    asked, errors, suspects = [], {"n1": NoLeader("refused")}, set()

    async def ask(server, partitions):
        asked.append(server)
        return await asking(errors)(server, partitions)

    for _ in range(2):
        assert await sharding_at().scatter([13], ask, suspects=suspects) == [[13]]
    assert (asked, suspects) == (["n1", "n2", "n2"], {"n1"})
    errors = dict.fromkeys(["n2", "n3"], NoLeader("refused"))
    assert await sharding_at().scatter([13], ask, suspects=suspects) == [[13]]
    assert (asked[3:], suspects) == (["n2", "n3", "n1"], {"n2", "n3"})


async def test_an_error_of_the_request_is_not_retried():
    with pytest.raises(InvalidRequest):
        await sharding_at().scatter(PARTITIONS, asking({"n3": InvalidRequest("wrong")}))


def timed_scatters(delays_s, statements=1):
    """Scatter concurrently in virtual time. Return the number of requests, and the seconds."""
    asked, elapsed_s, subject = [], [], sharding_at()

    async def ask(server, partitions):
        asked.append(server)
        await asyncio.sleep(delays_s(server, len(asked)))
        return partitions

    async def scenario(world):
        began = world.loop.time()
        scatters = (subject.scatter(PARTITIONS, ask) for _ in range(statements))
        for answers in await asyncio.gather(*scatters):
            assert sorted(chain(*answers)) == list(PARTITIONS), "a partition is not counted once"
        elapsed_s.append(world.loop.time() - began)

    play(0, scenario, nodes=0)
    return len(asked), elapsed_s[0]


@pytest.mark.parametrize("hung", [{"n1"}, {"n1", "n2"}])
def test_waiting_statements_leave_holders_that_hang(hung):
    _, elapsed_s = timed_scatters(lambda server, _: 999 if server in hung else 0.1, statements=50)
    assert elapsed_s < 4 * len(hung)


def test_nothing_is_hedged_while_all_holders_are_slow():
    assert timed_scatters(lambda server, _: 10 + int(server[1]), statements=50)[0] == 6 * 50


def test_a_useless_hedge_is_not_repeated_for_other_statements():
    def delays_s(server, number):
        return 2.9 if number > 6 * 50 else 5 if server == "n1" else 0.1

    assert 6 * 50 < timed_scatters(delays_s, statements=50)[0] <= 6 * 50 + 2


def test_an_answer_that_overlaps_that_of_a_hedge_is_dropped(monkeypatch):
    def delays_s(server, _):
        return {"n1": 4, "n2": 0.1, "n3": 2}[server]

    def holders(self, partitions, failed):
        first, *others = sorted(partitions)
        return {"n2": [first], "n3": others} if failed else {"n1": [first, *others]}

    monkeypatch.setattr(Sharding, "holders", holders)
    assert timed_scatters(delays_s)[0] == 3

    def accept_all(self, answer, part):
        self.answers.append(answer)
        self.missing.difference_update(part)

    monkeypatch.setattr(sharding._Scatter, "_accept", accept_all)
    with pytest.raises(AssertionError, match="not counted once"):
        timed_scatters(delays_s)


def test_a_late_holder_is_asked_again_if_no_other_can_answer(monkeypatch):
    async def ask(server, partitions):
        if server != "n1" or next(is_building, False):
            raise NoLeader("building")
        await asyncio.sleep(4)
        return partitions

    async def scenario(world):
        subject._hedges.avoid("n1")
        assert await subject.scatter([13], ask) == [[13]]

    subject, is_building = sharding_at(rounds=20), iter([True])
    monkeypatch.setattr(subject._hedges, "allows", lambda _: False)
    play(0, scenario, nodes=0)
