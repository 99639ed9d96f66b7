"""Invariant: Raft voters never lose their state.

- A replica becomes a voter only after it has caught up.
- No server removes a replica that is still a voter of its group.
- A replica id exists on only one disk.
- A removed replica never returns.
"""

from cluster_core.catalog.servers.replica_records import read_replica_record
from cluster_core.common.types import META_GROUP, GroupId, ReplicaId
from tests.simulation.checks.invariants.configuration_chain import ConfigurationChain
from tests.simulation.checks.invariants.view import ReplicaView

__all__ = ["VotersRemember"]


class VotersRemember:
    """Checks voters against the configurations in ``chain``, which must be checked first."""

    def __init__(self, chain: ConfigurationChain) -> None:
        self._chain = chain
        self._homes: dict[tuple[GroupId, ReplicaId], str] = {}
        self._had_log: set[tuple[GroupId, ReplicaId]] = set()

    def check(self, replicas: list[ReplicaView]) -> None:
        for view in replicas:
            home = self._homes.setdefault((view.group, view.replica.id), view.store)
            assert home == view.store, (
                f"group {view.group}: replica {view.replica.id} is on two disks of {view.node}"
            )
            self._look_for_log(view)
        for node in replicas:
            if node.group == META_GROUP:
                self._look_at(node)

    def _look_for_log(self, view: ReplicaView) -> None:
        """Assert that an added voter has a log: it caught up first, and no crash may undo that."""
        configuration = self._chain.current.get(view.group)
        if view.last_written:
            self._had_log.add((view.group, view.replica.id))
        elif configuration is not None:
            is_new = not view.term or (view.group, view.replica.id) not in self._had_log
            if is_new and view.replica.id in self._chain.founders[view.group]:
                return  # it has voted from the start, and no entry has reached it yet
            votes = configuration.is_voter(view.replica.id) and self._chain.changed(view.group)
            assert not votes, f"group {view.group}: {view.node} votes, and has nothing"

    def _look_at(self, node: ReplicaView) -> None:
        for group, configuration in self._chain.current.items():
            replica_record = read_replica_record(node.engine, group)
            for voter in (*configuration.voters, *configuration.outgoing):
                if self._homes.get((group, voter)) == node.store:
                    assert voter > replica_record.removed, (
                        f"group {group}: {node.node} removed replica {voter}, which votes"
                    )
            assert not replica_record.here or replica_record.here > replica_record.removed, (
                f"group {group}: {node.node} has replica {replica_record.here}, "
                "which it had removed"
            )
