"""Invariant: no version touches a committed read set between its snapshot and its commit.

The read sets are taken from the intents in the logs, or from the coordinators if they are unlocked,
and compared with the stores at quiescence. A predicate read applies to all partitions. An entity
may have matched it in between, but neither in the snapshot nor just before the commit.
"""

from bisect import bisect_left
from functools import partial
from typing import Any

from cluster_core.common.types import GroupId, Timestamp
from cluster_core.graph.evaluation.read_set import ReadSet, ReadSetMatcher
from cluster_core.replication.locking.intents import decode_intent
from cluster_core.storage import keys, mvcc
from cluster_core.txn.attempt import Transaction
from cluster_core.txn.two_phase_commit import TwoPhaseCommit
from tests.simulation.checks.invariants.view import ReplicaView, command_of
from tests.simulation.harness.world import World

__all__ = ["ReadSetStability"]


class ReadSetStability:
    def __init__(self, world: World) -> None:
        self._world = world
        self._coordinators: dict[str, TwoPhaseCommit] = {}
        self._unlocked: dict[bytes, list[ReadSet]] = {}
        self.committed: list[tuple[ReadSet, Timestamp]] = []
        self._prepared: dict[tuple[GroupId, bytes], ReadSet] = {}
        self._followed: dict[GroupId, int] = {}

    def check(self, replicas: list[ReplicaView]) -> None:
        """Collect the read sets of newly applied entries."""
        self._follow_coordinators()
        for view in replicas:
            for index in range(self._followed.get(view.group, 0) + 1, view.applied + 1):
                self._followed[view.group] = index
                if (command := command_of(view.entry(index) or b"")) is None:
                    continue
                for transaction, commit in command.resolved:
                    read_set = self._prepared.pop((view.group, transaction), None)
                    if read_set is not None and commit:
                        read_sets = [read_set, *self._unlocked.pop(transaction, ())]
                        self.committed += [(reads, commit) for reads in read_sets]
                for transaction in command.prepared:
                    at = command.puts.index(keys.intent(view.group, transaction))
                    if (read_set := decode_intent(command.puts[at + 1]).read_set) is not None:
                        self._prepared[view.group, transaction] = read_set

    def _follow_coordinators(self) -> None:
        for node in self._world.nodes:
            if node.database is not None:
                coordinator = node.database.executor._transactions
                if self._coordinators.get(node.name) is not coordinator:
                    self._coordinators[node.name] = coordinator
                    coordinator.begin = partial(self._begin, coordinator.begin)

    def _begin(self, begin: Any, *arguments: Any) -> Transaction:
        """Note the unlocked keys. The home's intent has the predicate reads."""
        transaction = begin(*arguments)
        unlocked = transaction.request.unlocked
        if listed := [reads for _, reads in unlocked if reads.entries or reads.lists]:
            self._unlocked[transaction.id] = listed
        return transaction

    def at_rest(self, replicas: list[ReplicaView]) -> None:
        self.check(replicas)
        for view in {view.group: view for view in replicas if self.committed}.values():
            versions = sorted(
                keys.split_version(key)[::-1]
                for table in (keys.ENTITY, keys.OUT, keys.IN, keys.UNIQUE)
                for key, _ in view.table(table)
            )
            for read_set, commit in self.committed:
                if read_set.since >= view.replica.kept_since:
                    begin, end = (
                        bisect_left(versions, (at,)) for at in (read_set.since + 1, commit)
                    )
                    _require_untouched(view, read_set, commit, versions[begin:end])


def _require_untouched(
    view: ReplicaView, read_set: ReadSet, commit: Timestamp, versions: list[tuple[Timestamp, bytes]]
) -> None:
    def value_at(user_key: bytes, timestamp: Timestamp) -> bytes:
        return (mvcc.read_at(view.engine, user_key, timestamp) or (0, b""))[1]

    footprint = ReadSetMatcher(read_set)
    for timestamp, user_key in versions:
        value = value_at(user_key, commit - 1)
        assert not footprint.is_touched(
            user_key, value, lambda key: value_at(key, read_set.since)
        ), (
            f"{user_key.hex()} was read at {read_set.since} and written at {timestamp}, "
            f"before the reader committed at {commit}"
        )
