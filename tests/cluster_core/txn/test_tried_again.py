"""Tests that a retry discards the error of the previous attempt."""

from collections.abc import Sequence

import pytest

from cluster_core.common.config import ClusterConfig
from cluster_core.common.types import Digest, partition_of
from cluster_core.errors import Conflict, StorageFull
from cluster_core.graph.requests.operations import CreateEdge, CreateNode, DeleteEdge, DeleteNode
from cluster_core.txn.attempt import Transaction
from cluster_core.txn.two_phase_commit import TwoPhaseCommit
from tests.cluster_core.single_node import single_node

PARTITIONS = 4


async def test_a_deletion_whose_second_try_needs_no_transaction_succeeds(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """Of its first one a participant had no room, and another one a lock in the way."""
    async with single_node(ClusterConfig(partition_count=PARTITIONS)) as cluster:
        made: dict[int, Digest] = {}
        while len(made) < PARTITIONS:
            digest = (await cluster.execute_operation(CreateNode())).digest
            made[partition_of(digest, PARTITIONS)] = digest
        edge = await cluster.execute_operation(CreateEdge("KNOWS", made[0], made[1]))
        run = TwoPhaseCommit.run

        async def fail(
            self: TwoPhaseCommit, transactions: Sequence[Transaction], deadline: float
        ) -> None:
            monkeypatch.setattr(TwoPhaseCommit, "run", run)
            await cluster.execute_operation(DeleteEdge(edge.digest, made[0]))
            transactions[0].refuse(2, StorageFull("there is no room"))
            transactions[0].refuse(3, Conflict("a lock is in the way"))

        monkeypatch.setattr(TwoPhaseCommit, "run", fail)
        deleted = await cluster.execute_operation(DeleteNode(made[0], detach=True))
        assert deleted.digest == made[0]
