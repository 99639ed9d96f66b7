"""Tests the lookup of unique keys together with the records of their owners."""

import pytest

from cluster_core.common.partitions import Partitions
from cluster_core.common.types import group_of, id_of
from cluster_core.graph.indexes.unique import partition_of_key, unique_key
from cluster_core.scan.host import ReadPoint
from cluster_core.scan.local import run_task
from cluster_core.scan.tasks import Budget, OwnersTask
from cluster_core.storage import keys
from tests.cluster_core.query.two_nodes import PARTITIONS, TwoNodes


def keyed(cluster, servers):
    """Create a vertex on each of ``servers``. Return them, and a task for their keys on alpha."""
    serving, task, owners = cluster.alpha.serving_node, OwnersTask([], [], True), []
    candidates = (unique_key(1, [number]) for number in range(1_000))
    for server in servers:
        key = next(
            it
            for it in candidates
            if serving(partition_of_key(it, Partitions(0, PARTITIONS))) == "alpha"
        )
        while serving(cluster.home(owner := cluster.add_vertex("User"))) != server:
            pass
        task.partitions.append(partition_of_key(key, Partitions(0, PARTITIONS)))
        task.keys.append(key)
        group = group_of(task.partitions[-1])
        cluster._put(group, keys.unique(group, key), owner)
        owners.append(owner)
    return owners, task


@pytest.mark.parametrize(
    ("is_settled", "covered", "delivered"),
    [(True, PARTITIONS, 2), (False, PARTITIONS, 0), (True, 0, 0)],
    ids=["up to the first remote one", "not beside intents", "not outside the snapshot"],
)
async def test_owners_come_with_the_records_that_need_no_wait(is_settled, covered, delivered):
    cluster = TwoNodes()
    owners, task = keyed(cluster, ["alpha", "alpha", "beta", "alpha"])
    cluster.alpha.is_settled = is_settled
    point = ReadPoint(cluster.now, dict.fromkeys(range(covered), 1))

    result = await run_task(task, cluster.alpha, point, Budget(100, 10_000))

    assert result.digests == owners
    assert [it.id for it in result.records] == list(map(id_of, owners[:delivered]))
