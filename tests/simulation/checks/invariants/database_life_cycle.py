"""Invariant: databases come and go without a trace in each other.

- A group is founded once: a replica id belongs to one database and one store.
- A name is free only when no quorum of the dropped database is left.
- A group number is reused only when no replica of the dropped database is left.
- At quiescence, no store has a key of a dropped database, but for the record of its removal.
"""

from collections import Counter
from collections.abc import Iterator

from cluster_core.common.ports import FAMILIES, RAFT
from cluster_core.common.types import META_GROUP, GroupId, ReplicaId
from cluster_core.raft import Configuration, VoteResult
from cluster_core.storage import keys
from tests.simulation.checks.invariants.view import ReplicaView

__all__ = ["DatabaseLifeCycle"]


class DatabaseLifeCycle:
    def __init__(self) -> None:
        self._homes: dict[tuple[GroupId, ReplicaId], tuple[int, str]] = {}
        self._seen: list[ReplicaView] = []
        self.databases_of: dict[GroupId, set[int]] = {}
        """The databases that have had each group number."""

    def check(self, replicas: list[ReplicaView]) -> None:
        if replicas is not self._seen:
            self._check_identities(replicas)
            self._seen = replicas
        self._check_fences(replicas)

    def _check_identities(self, replicas: list[ReplicaView]) -> None:
        for view in replicas:
            if not view.database:
                continue
            key, where = (view.group, view.replica.id), f"{view.node}, group {view.group}"
            home = self._homes.setdefault(key, (view.database, view.store))
            assert home == (view.database, view.store), f"{where}: {key[1]} is founded twice"
            self.databases_of.setdefault(view.group, set()).add(view.database)
        for view in replicas:
            newest = max(self.databases_of.get(view.group, [0]))
            assert view.database == newest, (
                f"group {view.group} is reused, and {view.node} has a replica of its predecessor"
            )

    def _check_fences(self, replicas: list[ReplicaView]) -> None:
        catalogs = [view.founded.placements.databases for view in replicas if not view.group]
        left: dict[GroupId, list[ReplicaView]] = {}
        for view in replicas:
            if view.database:
                left.setdefault(view.group, []).append(view)
        for group, views in left.items():
            database = views[0].database
            rows = [c.rows.get(database) for c in catalogs if database < c.counters.next_id]
            if any(row is None or row.info.state == "dropped" for row in rows):
                assert not any(
                    _is_quorum(view.replica.raft.configuration, views) for view in views
                ), f"group {group} has a quorum, and the name of its database is free"

    def at_rest(self, replicas: list[ReplicaView]) -> None:
        for view in replicas:
            if view.group == META_GROUP:
                left = Counter(key[:3] for key in _dead_keys(view))
                assert not left, f"{view.node} has keys of dropped databases: {left}"


def _is_quorum(configuration: Configuration, views: list[ReplicaView]) -> bool:
    votes = {view.replica.id: True for view in views}
    return bool(configuration.voters) and configuration.vote_result(votes) is VoteResult.WON


def _dead_keys(meta: ReplicaView) -> Iterator[bytes]:
    tables, rows = meta.founded.tables, meta.founded.placements.databases.rows
    for family in FAMILIES:
        for key, _ in meta.engine.scan(family, b"\0\0", keys.NODE_SCOPE):
            group = int.from_bytes(key[: keys.GROUP_BYTES])
            if group not in tables and (family, key) != (RAFT, keys.replica_record(group)):
                yield key
    for key, _ in meta.table(keys.PLACEMENT):
        if int.from_bytes(key[keys.TABLE_PREFIX_BYTES :]) not in tables:
            yield key
    for key, _ in meta.table(keys.CATALOG):
        if keys.split_catalog(key)[0] not in rows:
            yield key
