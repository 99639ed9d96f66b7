"""Invariant: a snapshot's SST file reaches a disk only after the installation marker.

Ingestion bypasses the write-ahead log. A crash must not leave a part of the new replica on top of
the old one, without the marker that makes a restart finish the installation.
"""

from functools import partial

import msgspec

from cluster_core.common.ports import RAFT
from cluster_core.replication.snapshots.staging import Manifest
from cluster_core.storage import keys
from tests.simulation.checks.invariants.view import ReplicaView
from tests.simulation.harness.world import SimNode, World

__all__ = ["MarkedIngestion"]


class MarkedIngestion:
    def __init__(self, world: World) -> None:
        self._world = world
        self._unmarked: list[tuple[str, int]] = []

    def check(self, replicas: list[ReplicaView]) -> None:
        assert not self._unmarked, f"ingested before the marker was durable: {self._unmarked}"
        for node in self._world.nodes:  # servers join, and disks are replaced
            node.disk.on_ingestion = partial(self._note, node)

    def _note(self, node: SimNode, first_key: bytes) -> None:
        group = int.from_bytes(first_key[: keys.GROUP_BYTES], "big")
        durable = node.disk.families.maps[RAFT].get(keys.staged_transfer(group))
        if durable is None or not msgspec.msgpack.decode(durable, type=Manifest).replacing:
            self._unmarked.append((node.name, group))
