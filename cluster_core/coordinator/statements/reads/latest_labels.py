"""Latest labels: the second snapshot of a restricted user's read of the past.

A change of labels may hide a node or its properties. It must hide their earlier versions too, or
``as_of`` would undo it. A relationship never changes its type, and needs no such check.
"""

from collections.abc import Sequence
from typing import Final

from cluster_core.common.scheduling.time_slice import in_chunks
from cluster_core.common.types import EntityId, Timestamp, id_of
from cluster_core.coordinator.statements.reads.snapshot_reader import SnapshotReader
from cluster_core.errors import HistoryCollected
from cluster_core.graph.model.masking import names_of
from cluster_core.scan.host import ReadPoint
from cluster_core.scan.scatter_gather import CHUNK, ScatterGather, decode_rows, together
from cluster_core.scan.tasks import HistoryResult, HistoryTask, Stored

__all__ = ["LatestLabels"]

HISTORIES_AT_ONCE: Final = 32


class LatestLabels(SnapshotReader):
    """A reader of the present, whose results only decide what is hidden."""

    async def present(self, deadline: float) -> ReadPoint:
        self.prolong(deadline)
        return await self.point()

    async def changed_since(
        self, past: Timestamp, nodes: Sequence[EntityId], deadline: float
    ) -> dict[EntityId, tuple[str, ...]]:
        """Return the last labels of those ``nodes`` that have a version after ``past``.

        All must have existed then. A deleted node has the labels that it was deleted with.
        """
        if (await self.present(deadline)).timestamp <= past:
            return {}
        gather, done = await self._reading(), 0
        labels: dict[EntityId, tuple[str, ...]] = {}
        deleted: list[EntityId] = []
        while chunk := nodes[done : done + CHUNK]:
            records = await gather.records(chunk)  # fewer, if they are large
            done += len(records)
            live = {stored.id: stored for stored in records if stored and stored.record}
            deleted += (node for node in chunk[: len(records)] if node not in live)
            labels |= await _labels_after(past, list(live.values()))
        for chunk in in_chunks(deleted, HISTORIES_AT_ONCE):
            versions = await together([_last_version(gather, node) for node in chunk])
            labels |= await _labels_after(past, versions)
        return labels


async def _labels_after(
    past: Timestamp, versions: Sequence[Stored]
) -> dict[EntityId, tuple[str, ...]]:
    later = await decode_rows([stored for stored in versions if stored.timestamp > past])
    return {id_of(node.digest): names_of(node) for node in later}


async def _last_version(gather: ScatterGather, node: EntityId) -> Stored:
    """Return the version before a node's deletion."""
    home = gather.home(node)
    history = await gather.ask(gather.node_of(home), HistoryTask(home, node, 2), HistoryResult)
    for stored in history.versions:
        if stored.record:
            return stored
    raise HistoryCollected("the versions at as_of were collected while the statement ran")
