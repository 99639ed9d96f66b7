"""Resource usage of the servers: the result of ``GET /v1/usage``.

CPU time and statements are counters, so a client computes rates from two readings.
"""

from typing import Literal

import msgspec

from cluster_core.common.types import NodeId, NodeName

__all__ = ["ClusterUsage", "DiskState", "DurationBucket", "ServerUsage"]

DiskState = Literal["ok", "nearly_full", "full", "failed"]


class DurationBucket(msgspec.Struct, frozen=True, kw_only=True):
    upto_ms: float
    """The upper bound, which is about 9 % above the lower one."""
    count: int


class ServerUsage(msgspec.Struct, frozen=True, kw_only=True):
    """The figures of one server. Those that it does not measure are null."""

    member_id: NodeId
    node_id: NodeName
    version: str
    disk_state: DiskState
    disk_bytes: int
    """The size of the store."""
    disk_free_bytes: int
    disk_capacity_bytes: int
    """The size of the file system, which may also hold other files."""
    uptime_s: float
    cpu_s: float | None
    """The CPU time of the server's process, without its worker and plugin processes."""
    memory_bytes: int | None
    """The resident memory of that process, without mapped files."""
    memory_budget_bytes: int | None
    statements: int
    """The Cypher statements that have ended, in all databases except `system`. Those that did not
    compile are not counted.
    """
    statement_errors: int
    """Those of them that failed."""
    statement_durations: list[DurationBucket]
    """Their histogram, in ascending order. It is not cumulative, and omits empty buckets."""


class ClusterUsage(msgspec.Struct, frozen=True, kw_only=True):
    servers: list[ServerUsage]
    unreachable: list[NodeName]
    """Members that are down, or did not respond in time."""
