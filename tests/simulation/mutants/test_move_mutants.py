"""Mutation tests of replica moves, using simulated runs of five servers."""

from __future__ import annotations

import gc
from collections.abc import Iterable

import pytest
from msgspec.structs import replace

from cluster_core.catalog import placements
from cluster_core.common.ports import Engine
from cluster_core.common.types import GroupId, NodeId, ReplicaId
from cluster_core.jobs.rebalance import local_replicas, replica_mover
from cluster_core.jobs.rebalance.local_replicas import (
    LocalReplicaRecord,
    LocalReplicas,
    read_replica_record,
)
from cluster_core.raft import Change, Configuration, leadership
from cluster_core.raft.membership import changed
from cluster_core.raft.peers import Peers
from cluster_core.topology.placement.table import GroupTable, next_change, observed, with_voters
from tests.simulation.harness.broken import BROKEN_RUNS
from tests.simulation.harness.world import play
from tests.simulation.runs import Run, run
from tests.simulation.schedules.moves import leave_and_come_back

pytestmark = [*BROKEN_RUNS, pytest.mark.slow]


def moving(seed: int) -> Run:
    """Run a short simulation in which replicas move while servers crash."""
    faults = ("move_replicas", "crash")
    return run(seed, nodes=5, seconds=5, pace=0.3, clients=2, bank_clients=0, only=faults)


def assert_found(mutant: pytest.MonkeyPatch, seeds: Iterable[int], says: str) -> None:
    """Assert that some seed fails with the message ``says``, and passes without the mutant."""
    for seed in seeds:
        found = ""
        try:
            moving(seed)
        except AssertionError as failure:
            found = str(failure)
        finally:
            gc.collect()
        if found:
            assert says in found
            mutant.undo()
            moving(seed)
            return
    pytest.fail("the simulation did not find it")


def with_old_ids(table: GroupTable, nodes: list[NodeId]) -> GroupTable:
    """Like ``with_voters``, but a returning server gets its previous replica id."""
    after = with_voters(table, nodes)
    ids = {
        one: 10 + int(node.removeprefix("node")) if one >= table.next_id else one
        for one, node in after.members.items()
    }
    return replace(
        after,
        members={ids[one]: node for one, node in after.members.items()},
        voters=tuple(ids[one] for one in after.voters),
        next_id=max(table.next_id, 1_000),
    )


def test_a_reused_replica_id_is_detected(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(placements, "with_voters", with_old_ids)
    assert_found(monkeypatch, range(5), "an id that left does not return")


def test_a_replica_that_returns_without_its_votes_is_detected(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """The id is reused, and neither the server nor the group remembers its earlier use."""

    def unremembered(engine: Engine, group: GroupId) -> LocalReplicaRecord:
        return replace(read_replica_record(engine, group), removed=0)

    monkeypatch.setattr(placements, "with_voters", with_old_ids)
    monkeypatch.setattr(local_replicas, "read_replica_record", unremembered)
    monkeypatch.setattr(placements, "observed", lambda table, now, _: observed(table, now, 0))
    monkeypatch.setattr(replica_mover, "observed", lambda table, now, _: observed(table, now, 0))
    monkeypatch.setattr(
        replica_mover, "next_change", lambda table, now, _: next_change(table, now, 0)
    )
    with pytest.raises(AssertionError, match=r"came back|went back"):
        play(2, leave_and_come_back, nodes=5)


def test_a_change_of_two_voters_in_one_step_is_detected(monkeypatch: pytest.MonkeyPatch) -> None:
    def at_once(old: Configuration, change: Change) -> Configuration:
        after = changed(old, change)
        return Configuration(after.voters, (), after.learners)

    monkeypatch.setattr(leadership, "changed", at_once)
    assert_found(monkeypatch, range(5), "need not meet")


def test_promoting_a_learner_before_it_catches_up_is_detected(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    def always(peers: Peers, learner: ReplicaId, last_index: int) -> bool:
        return True

    monkeypatch.setattr(Peers, "caught_up", always)
    assert_found(monkeypatch, range(1, 6), "has nothing")


def test_deleting_a_replica_before_the_group_removes_it_is_detected(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """The group still counts on a replica that its server has removed."""
    follow = LocalReplicas._follow

    def hasty(self: LocalReplicas, group: GroupId, table: GroupTable) -> bool:
        wanted = {one: table.members[one] for one in table.wanted}
        return follow(self, group, replace(table, members=wanted))

    monkeypatch.setattr(LocalReplicas, "_follow", hasty)
    assert_found(monkeypatch, range(5), "which votes")


def test_a_table_that_drops_a_current_replica_is_detected(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    def forgetful(
        table: GroupTable, configuration: Configuration, highest: ReplicaId
    ) -> GroupTable:
        after = observed(table, configuration, highest)
        members = {one: after.members[one] for one in after.wanted}
        return replace(after, members=members, version=table.version + 1)

    monkeypatch.setattr(placements, "observed", forgetful)
    assert_found(monkeypatch, range(5), "")
