"""Checks whether a server sees its cluster as settled, which is more than being ready.

A ready server may lack a meta leader and a tenth of the partition leaders, and its replicas may be
behind. In a settled cluster nothing changes by itself: it is healthy, no replica moves, and every
partition is led by its preferred server, so the leader balancer has nothing left to transfer.
"""

from __future__ import annotations

from kotoba_client import Client

__all__ = ["why_unsettled"]


def why_unsettled(server: Client) -> str | None:
    """Return what is not settled in the view of one server, or None. Raises KotobaError."""
    if reasons := server.request("GET", "/v1/health")["reasons"]:
        return "; ".join(reasons)
    status = server.status()
    if status.partitions.moving:
        return f"{status.partitions.moving} partitions are moving"
    for partition in server.request("GET", "/v1/partitions")["partitions"]:
        holders = partition["preferred"]
        # A server without a replica may not learn of a new leader until it sends a request there.
        if status.node_id in holders and partition["leader"] != holders[0]:
            return f"partition {partition['partition']} is not led by {holders[0]} yet"
    return None
