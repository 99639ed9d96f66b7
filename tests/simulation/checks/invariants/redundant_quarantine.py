"""Invariant: a damaged store is quarantined only if other disks hold every entry it had applied."""

from functools import partial

from cluster_core.common.ports import DATA, RAFT
from cluster_core.common.types import GroupId
from cluster_core.replication.replica import APPLIED_STATE
from cluster_core.storage import keys
from tests.simulation.harness.world import SimNode, World

__all__ = ["watch_quarantines"]


def watch_quarantines(world: World) -> None:
    """Check every quarantine of the servers that exist now. A violation fails the run."""
    for node in world.nodes:
        node.volume.before_quarantine = partial(_check, world, node)


def _check(world: World, damaged: SimNode) -> None:
    others = [node for node in world.nodes if node is not damaged]
    for group in world.groups:
        applied = _applied(damaged, group)
        elsewhere = max(max(_applied(node, group), _last_entry(node, group)) for node in others)
        assert elsewhere >= applied, (
            f"{damaged.name} gives up the last copy of group {group} after entry {elsewhere}"
        )


def _applied(node: SimNode, group: GroupId) -> int:
    value = node.disk.families.maps[DATA].get(keys.state(group, APPLIED_STATE), b"")
    return int.from_bytes(value[:8], "big")


def _last_entry(node: SimNode, group: GroupId) -> int:
    first, last = keys.log_entry(group, 0), keys.log_entry(group, (1 << 64) - 1)
    key = next(node.disk.families.maps[RAFT].irange(first, last, reverse=True), b"")
    return int.from_bytes(key[-8:], "big")
