"""Tests of the decision to shard, the choice of holders, and the retries of a scatter."""

from __future__ import annotations

from itertools import chain
from types import SimpleNamespace

import pytest

from cluster_core.common.partitions import Partitions
from cluster_core.common.types import group_of
from cluster_core.common.versions import SHARDED_READS
from cluster_core.coordinator.derived import sharding
from cluster_core.coordinator.derived.sharding import Sharding
from cluster_core.errors import InvalidRequest, NoLeader, OutcomeUnknown, Unavailable

PARTITIONS = Partitions(8, 12)


def sharding_at(here="n0", *, servers=6, down=(), version=SHARDED_READS, rounds=0):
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
        cluster_version=lambda: version,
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


@pytest.mark.parametrize("how", [{"servers": 3}, {"version": SHARDED_READS - 1}])
def test_a_server_with_every_partition_or_with_older_peers_keeps_everything(how):
    subject = sharding_at(**how)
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
