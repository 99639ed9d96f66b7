"""Commands and words that several rules have."""

from __future__ import annotations

from collections.abc import Sequence

from cluster_core.common.types import NodeName
from cluster_core.server.diagnostics.facts import Facts, PartitionFacts

__all__ = ["another_node", "counted", "duration", "less_at", "listed"]


def another_node(facts: Facts) -> str:
    """Starts one that joins."""
    return f"kotoba-cluster --node-id=NAME --address=HOST:PORT --peers={facts.entrance}"


def less_at(facts: Facts, name: NodeName) -> str:
    """Moves data away from a node. Where there are no more nodes than copies, each has all."""
    shares = {one.node_id: one.virtual_nodes for one in facts.serving if one.role == "voter"}
    if name not in shares:  # a witness has a copy of everything, and who was lost has no share
        return "kotoba members"
    if len(shares) <= facts.replication_factor:
        return another_node(facts)
    return f"kotoba members set {name} --virtual-nodes {max(1, shares[name] // 2)}"


def counted(some: Sequence[PartitionFacts], verb: str = " is| are") -> str:
    """``partition 7 is``, ``3 partitions are``."""
    one, _, several = verb.partition("|")
    if len(some) == 1:
        return f"partition {some[0].partition}{one}"
    return f"{len(some)} partitions{several}"


def listed(some: Sequence[str], word: str = "and") -> str:
    return f" {word} ".join(filter(None, (", ".join(some[:-1]), some[-1])))


def duration(seconds: float) -> str:
    """About how long, in one unit."""
    for unit, size in (("days", 86_400), ("hours", 3_600), ("minutes", 60)):
        if seconds >= 2 * size:
            return f"{seconds / size:.0f} {unit}"
    return f"{seconds:.0f} s"
